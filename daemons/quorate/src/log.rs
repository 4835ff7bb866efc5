//! Logs to standard error.

use std::io::IsTerminal;
use tracing_subscriber::{filter::Targets, fmt, layer::SubscriberExt, util::SubscriberInitExt};

/// Format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum LogFormat {
    /// For a person: coloured on a terminal.
    Text,
    /// One JSON object a line.
    Json,
}

impl std::fmt::Display for LogFormat {
    fn fmt(&self, to: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        to.write_str(match self {
            Self::Text => "text",
            Self::Json => "json",
        })
    }
}

/// The log filter is malformed.
#[derive(Debug, thiserror::Error)]
#[error(
    "log filter `{filter}` is malformed ({source}); write a level such as `info`, or `quorate=debug,h2=warn`"
)]
pub(crate) struct FilterError {
    filter: String,
    source: tracing_subscriber::filter::ParseError,
}

/// The crates with their modules. A filter may name all of them as modules of `quorate` or of `quorate_core`.
const CRATES: &[(&str, &[&str])] = &[
    ("admin", &[]),
    ("autoscaler", &[]),
    ("cluster", &["backend"]),
    ("config", &["excerpt", "expression"]),
    ("engines", &["aws", "clock", "queue", "records", "sqlite", "store"]),
    ("formats", &["backup", "environment", "function", "hex", "text"]),
    ("gateway", &["api", "client", "monitor"]),
    ("group", &[]),
    ("pods", &["replica", "worker"]),
    ("process", &["retry", "shutdown", "telemetry"]),
    ("records", &["deployed", "fault", "function_log", "progress", "receipt", "scaling", "set"]),
    ("scheduler", &[]),
    ("transport", &["file_backed", "identity", "network", "pod", "proto", "tls", "token", "witness"]),
];

/// A filter directive with the real names of the crates.
fn renamed(directive: &str) -> String {
    if let Some(level) = directive.trim().strip_prefix("quorate_core").filter(|rest| !rest.starts_with(':')) {
        let parts = ["config", "formats", "process", "records", "transport"];
        return parts.map(|part| format!("quorate_{part}{level}")).join(",");
    }
    let path = ["quorate::", "quorate_core::"].iter().find_map(|root| directive.trim().strip_prefix(root));
    let Some(path) = path else { return directive.to_owned() };
    let end = path.find(|character: char| !character.is_alphanumeric() && character != '_');
    let module = &path[..end.unwrap_or(path.len())];
    match CRATES.iter().find(|(_, modules)| modules.contains(&module)) {
        Some((name, _)) => format!("quorate_{name}::{path}"),
        None if CRATES.iter().any(|(name, _)| *name == module) => format!("quorate_{path}"),
        None => directive.to_owned(),
    }
}

/// Sends logs to standard error. `filter` is `warn`, `info`, `quorate_gateway=debug`, …
///
/// # Errors
/// When the filter is malformed. A second call changes nothing.
pub(crate) fn log(filter: &str, format: LogFormat) -> Result<(), FilterError> {
    let parsed: Targets = filter
        .split(',')
        .map(renamed)
        .collect::<Vec<_>>()
        .join(",")
        .parse()
        .map_err(|source| FilterError { filter: filter.to_owned(), source })?;
    let lines = fmt::layer().with_writer(std::io::stderr);
    let filtered = tracing_subscriber::registry().with(parsed);
    // Only a first call can set the process's subscriber.
    let _ = match format {
        LogFormat::Text => filtered.with(lines.with_ansi(std::io::stderr().is_terminal())).try_init(),
        LogFormat::Json => filtered.with(lines.json().flatten_event(true)).try_init(),
    };
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::renamed;

    #[test]
    fn a_filter_may_name_crates_as_modules_of_quorate() {
        for (written, read) in [
            ("info", "info"),
            ("quorate=debug", "quorate=debug"),
            ("quorate::gateway=debug", "quorate_gateway=debug"),
            ("quorate::gateway::serve=debug", "quorate_gateway::serve=debug"),
            ("quorate::admin", "quorate_admin"),
            ("quorate::sqlite=trace", "quorate_engines::sqlite=trace"),
            ("quorate::network=trace", "quorate_transport::network=trace"),
            ("quorate_core::tls=info", "quorate_transport::tls=info"),
            ("quorate::control=info", "quorate::control=info"),
            ("h2=warn", "h2=warn"),
        ] {
            assert_eq!(renamed(written), read);
        }
    }
}
