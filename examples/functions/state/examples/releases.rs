//! The approval of releases: a version is released once enough reviewers have approved the same digest, and never changes.
//!
//! No function appoints the reviewers, because anybody could be the first to call it. They are in the state that the group
//! begins with, which its fingerprint covers. `quorate group create --state` takes a file with such lines:
//!
//! ```json
//! {"key":"reviewer/kPrK_qmxVWaYVA9wwBF6Iuo3vVzz7TxHCTwXBygrS4k","value":"ada"}
//! {"key":"reviewer/NzbLsXh8uDCcd-6MNwXF4W_7noWXFZAfHkxZsRGC9Xs","value":"bob"}
//! {"key":"threshold","value":"2"}
//! ```

use quorate_function::{caller, export, state};
use std::num::NonZero;

export!(approve, released);

/// Takes `VERSION SHA256`. A reviewer has one approval for each version, so a later one replaces it.
fn approve(order: &str) -> Result<String, String> {
    let reviewer = caller();
    state::get(format!("reviewer/{reviewer}")).ok_or("only reviewers approve releases")?;
    let (version, digest) = parse(order)?;
    if released(version).is_ok() {
        return Err(format!("{version} is already released"));
    }
    let (approvals, threshold) = (format!("approval/{version}/"), threshold()?.get());
    state::set(format!("{approvals}{reviewer}"), &digest);
    let count = state::entries(approvals).filter(|(_, approved)| approved == digest.as_bytes()).count();
    if count < threshold {
        return Ok(format!("{version} has {count} of {threshold} approvals"));
    }
    state::set(format!("release/{version}"), digest);
    Ok(format!("{version} is released"))
}

/// Takes `VERSION`, and returns its digest. It only reads.
fn released(version: &str) -> Result<Vec<u8>, String> {
    state::get(format!("release/{version}")).ok_or_else(|| format!("{version} is not released"))
}

/// The version, and the digest in lower case. A version has no slash, so its approvals are not among those of another one.
fn parse(order: &str) -> Result<(&str, String), &'static str> {
    let (version, digest) = order.split_once(' ').ok_or("expected a version and a SHA-256")?;
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-+".contains(&byte);
    if !(1..=64).contains(&version.len()) || !version.bytes().all(is_allowed) {
        return Err("expected a version such as 1.4.0");
    }
    if digest.len() != 64 || !digest.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Err("a SHA-256 has 64 hexadecimal digits");
    }
    Ok((version, digest.to_ascii_lowercase()))
}

/// How many reviewers have to agree.
fn threshold() -> Result<NonZero<usize>, &'static str> {
    let text = state::get("threshold").and_then(|bytes| String::from_utf8(bytes).ok());
    text.and_then(|text| text.parse().ok()).ok_or("the state has no `threshold` of 1 or more")
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_function::testing::{call, set_caller};

    fn begin() {
        for name in ["ada", "bob", "cy"] {
            state::set(format!("reviewer/{name}"), name);
        }
        state::set("threshold", "2");
    }

    /// Approves the digest that consists of one digit.
    fn approval(reviewer: &str, version: &str, digit: &str) -> Result<String, String> {
        set_caller(reviewer);
        call(approve, format!("{version} {}", digit.repeat(64)))
    }

    #[test]
    fn two_reviewers_release_a_version_for_ever() {
        begin();
        assert_eq!(approval("ada", "1.0", "a").unwrap(), "1.0 has 1 of 2 approvals");
        assert_eq!(call(released, "1.0").unwrap_err(), "1.0 is not released");
        assert_eq!(approval("bob", "1.0", "A").unwrap(), "1.0 is released");
        for reviewer in ["ada", "bob", "cy"] {
            assert_eq!(approval(reviewer, "1.0", "b").unwrap_err(), "1.0 is already released");
        }
        assert_eq!(call(released, "1.0").unwrap(), "a".repeat(64));
    }

    #[test]
    fn only_reviewers_count_and_each_counts_once() {
        begin();
        assert_eq!(approval("eve", "1.0", "a").unwrap_err(), "only reviewers approve releases");
        approval("ada", "1.0", "a").unwrap();
        assert_eq!(approval("ada", "1.0", "a").unwrap(), "1.0 has 1 of 2 approvals");
    }

    #[test]
    fn approvals_of_other_digests_or_versions_do_not_add_up() {
        begin();
        approval("ada", "1.0.1", "a").unwrap();
        approval("bob", "1.0", "b").unwrap();
        assert_eq!(approval("cy", "1.0", "a").unwrap(), "1.0 has 1 of 2 approvals");
    }

    #[test]
    fn a_later_approval_replaces_the_earlier_one() {
        begin();
        approval("ada", "1.0", "a").unwrap();
        approval("ada", "1.0", "b").unwrap();
        assert_eq!(approval("bob", "1.0", "a").unwrap(), "1.0 has 1 of 2 approvals");
        assert_eq!(approval("bob", "1.0", "b").unwrap(), "1.0 is released");
    }

    #[test]
    fn malformed_approvals_are_refused() {
        begin();
        assert_eq!(approval("ada", "1.0/bob", "a").unwrap_err(), "expected a version such as 1.4.0");
        assert_eq!(approval("ada", "1.0", "g").unwrap_err(), "a SHA-256 has 64 hexadecimal digits");
        assert_eq!(call(approve, "1.0").unwrap_err(), "expected a version and a SHA-256");
    }

    #[test]
    fn nothing_is_released_without_a_threshold() {
        begin();
        state::set("threshold", "0");
        assert!(approval("ada", "1.0", "a").is_err());
        state::delete("threshold");
        assert!(approval("ada", "1.0", "a").is_err());
    }
}
