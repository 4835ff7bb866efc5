//! The texts that settings accept.

use crate::triggers;
use quorate_engines::{bucket, queue::external, registry::TextRule};
use quorate_formats::{function::is_free_name, toleration::Toleration};

/// A prefix for Kubernetes objects, whose names may have 63 characters.
pub(super) const OBJECT: TextRule = TextRule {
    expected: "up to 30 lower-case letters, digits and `-`, such as \"quorate-\"",
    takes: |name| is_label(name.trim_end_matches('-'), 30) && name.len() <= 30,
};

pub(super) const LABEL: TextRule = TextRule {
    expected: "up to 63 lower-case letters, digits and `-`, or empty",
    takes: |name| name.is_empty() || is_label(name, 63),
};

pub(super) const DOMAIN: TextRule = TextRule {
    expected: "a domain in small letters without `*`, scheme and port, such as \"apps.example.com\", or empty",
    takes: |name| name.is_empty() || name.split('.').all(|label| is_label(label, 63)),
};

pub(super) const BUCKET: TextRule = TextRule {
    expected: "a URL such as \"s3://example-backups/quorate\", or empty",
    takes: |url| url.is_empty() || bucket::split_url(url).is_some(),
};

pub(super) const QUEUE: TextRule = TextRule {
    expected: "the name, URL or ARN of a queue in SQS, such as \"orders.fifo\"",
    takes: |address| address.is_empty() || external::split_address(address).is_some(),
};

pub(super) const FUNCTION: TextRule = TextRule {
    expected: "the name of a deployed function, such as \"resize\" or \"shop.order\"",
    takes: |name| {
        name.is_empty() || !name.contains([' ', '*', ',']) && name.split('.').next().is_some_and(is_free_name)
    },
};

pub(super) const CALLER: TextRule = TextRule {
    expected: "up to 64 letters, digits, `-` and `_`",
    takes: |name| name.is_empty() || triggers::is_name(name),
};

pub(super) const TAINTS: TextRule = TextRule {
    expected: "a list such as [\"dedicated=quorate:NoSchedule\"]",
    takes: |taint| Toleration::parse(taint).is_some(),
};

pub(super) const QUANTITY: TextRule = TextRule {
    expected: "a quantity such as \"100m\", \"0.5\", \"128Mi\" or \"1Gi\"",
    takes: |text| quantity(text).is_some(),
};

/// Whether a text is a label in the sense of RFC 1123, such as the name of a namespace.
fn is_label(text: &str, length_max: usize) -> bool {
    let inner = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    (1..=length_max).contains(&text.len())
        && text.bytes().all(inner)
        && !text.starts_with('-')
        && !text.ends_with('-')
}

/// Parses a Kubernetes quantity, which is a number with an optional fraction and a unit. Returns `None` for
/// zero and for malformed text.
pub fn quantity(text: &str) -> Option<f64> {
    const UNITS: [(&str, f64); 10] = [
        ("", 1.0),
        ("m", 1e-3),
        ("k", 1e3),
        ("M", 1e6),
        ("G", 1e9),
        ("T", 1e12),
        ("Ki", 1024.0),
        ("Mi", 1_048_576.0),
        ("Gi", 1_073_741_824.0),
        ("Ti", 1_099_511_627_776.0),
    ];
    let number = text.trim_end_matches(|character: char| character.is_ascii_alphabetic());
    let (_, factor) = UNITS.iter().find(|(unit, _)| *unit == &text[number.len()..])?;
    let digits = |part: &str| part.bytes().all(|byte| byte.is_ascii_digit());
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let is_one = !whole.is_empty()
        && whole.len() + fraction.len() <= 20
        && digits(whole)
        && digits(fraction)
        && number.bytes().any(|byte| matches!(byte, b'1'..=b'9'));
    number.parse::<f64>().ok().filter(|_| is_one).map(|number| number * factor)
}
