//! Recorded loads, and the names of the predictive policies.

use crate::Checked;
use quorate_scaler::{
    policy::{Name, PredictiveSettings},
    sim::{Recording, Trace, TraceError},
};

fields! {
    Recording { trace: Trace, start: Option<i64>, missing: u64 }
}

signatures! {
    Recording::parse: fn(&str) -> Result<Recording, TraceError>;
    Trace::bin_width_s: fn(&Trace) -> u64;
    Trace::bins: fn(&Trace) -> usize;
    Trace::requests: fn(&Trace) -> u64;
    PredictiveSettings::LEAN: PredictiveSettings;
    PredictiveSettings::BALANCED: PredictiveSettings;
    PredictiveSettings::STRICT: PredictiveSettings;
}

#[test]
fn the_export_of_a_spreadsheet_becomes_a_trace() -> Checked {
    let text = "time;requests\n2026-03-05 08:00;40\n2026-03-05 08:01;77\n2026-03-05 08:03;53\n";
    let Recording { trace, start, missing } = Recording::parse(text)?;
    assert_eq!((start, missing), (Some(1_772_697_600), 1));
    assert_eq!((trace.bins(), trace.bin_width_s(), trace.requests()), (4, 60, 170));
    assert_eq!(Trace::parse(text)?, trace);
    assert!(matches!(Recording::parse("{"), Err(TraceError::Json)));
    Ok(())
}

#[test]
fn predictive_policies_are_found_by_name() -> Checked {
    for (text, name) in [("lean", Name::Lean), ("balanced", Name::Balanced), ("strict", Name::Strict)] {
        assert_eq!((text.parse::<Name>()?, name.as_str()), (name, text));
        assert!(format!("candidate-{text}").parse::<Name>().is_ok());
    }
    Ok(())
}
