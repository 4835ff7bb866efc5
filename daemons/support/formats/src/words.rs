//! Numbers in sentences for people.

/// A number with its noun: `1 alarm`, `2 alarms`.
#[must_use]
pub fn counted(count: u64, what: &str) -> String {
    format!("{count} {what}{}", if count == 1 { "" } else { "s" })
}

/// A time in the largest unit of which it has at least two.
#[must_use]
pub fn age(seconds: u64) -> String {
    let unit = [(86_400, "d"), (3600, "h"), (60, "min")].into_iter().find(|(size, _)| seconds >= 2 * size);
    let (size, unit) = unit.unwrap_or((1, "s"));
    format!("{} {unit}", seconds / size)
}
