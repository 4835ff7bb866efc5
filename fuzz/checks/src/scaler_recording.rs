//! A recorded load is read or refused, and means the same as Windows saves it.

use quorate_scaler::sim::Recording;

use crate::harness::memory::RECORDING;

/// Checks one input.
pub fn check(input: &[u8]) {
    let Ok(text) = str::from_utf8(input) else { return };
    let Some(recording) = RECORDING.check(text.len(), || Recording::parse(text).ok()) else { return };
    assert!((1..=92 * 86_400).contains(&recording.trace.seconds()));
    assert!(recording.missing <= recording.trace.bins() as u64);
    // Looking at millions of empty bins again would take most of the fuzzer's time.
    if recording.trace.bins() < 10_000 && !text.contains(['\r', '\u{feff}']) {
        let saved = Recording::parse(&format!("\u{feff}{}", text.replace('\n', "\r\n")));
        assert_eq!(saved.as_ref().map(ToString::to_string), Ok(recording.to_string()));
        assert_eq!(saved, Ok(recording));
    }
}
