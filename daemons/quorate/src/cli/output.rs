//! Prints results on standard output.

use super::failure::Failure;
use quorate_config::excerpt::tame;
use std::io::{IsTerminal, Write};

/// Prints a result.
pub(crate) fn print(text: &str) -> Result<(), Failure> {
    let text = tame(text);
    let mut out = std::io::stdout().lock();
    out.write_all(text.as_bytes())
        .and_then(|()| if text.ends_with('\n') { Ok(()) } else { out.write_all(b"\n") })
        .and_then(|()| out.flush())
        .map_err(Failure::Output)
}

/// Prints a result as JSON.
pub(crate) fn print_json(value: &impl serde::Serialize) -> Result<(), Failure> {
    print(&serde_json::to_string_pretty(value).expect("results are plain data"))
}

/// Prints the output of a function. A pipe receives exactly these bytes.
pub(super) fn print_bytes(bytes: &[u8]) -> Result<(), Failure> {
    if std::io::stdout().is_terminal() {
        return print(&String::from_utf8_lossy(bytes));
    }
    let mut out = std::io::stdout().lock();
    out.write_all(bytes).and_then(|()| out.flush()).map_err(Failure::Output)
}
