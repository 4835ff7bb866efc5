//! Reads what other daemons have published in the store.

use quorate_engines::store::Entry;

/// Parses entries of the store. Logs and skips those that another version wrote in an unknown form.
pub(super) fn parsed<T: serde::de::DeserializeOwned>(entries: &[Entry]) -> impl Iterator<Item = T> {
    entries.iter().filter_map(|entry| {
        serde_json::from_slice(&entry.value)
            .inspect_err(|error| tracing::warn!(key = entry.key, %error, "skipped an entry of the store that can't be parsed"))
            .ok()
    })
}
