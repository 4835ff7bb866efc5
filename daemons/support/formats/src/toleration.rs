//! The taints of Kubernetes nodes that pods tolerate.

use serde::Serialize;

/// A toleration, with the JSON of Kubernetes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Toleration<'a> {
    key: &'a str,
    operator: &'static str,
    value: Option<&'a str>,
    effect: Option<&'a str>,
}

impl<'a> Toleration<'a> {
    /// Reads `KEY=VALUE:EFFECT`, as `kubectl taint` does. Without the value or the effect, it matches any.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let split =
            |text: &'a str, at| text.split_once(at).map_or((text, None), |(left, right)| (left, Some(right)));
        let (taint, effect) = split(text, ':');
        let (key, value) = split(taint, '=');
        let is_valid =
            is_key(key) && matches!(effect, None | Some("NoSchedule" | "PreferNoSchedule" | "NoExecute"));
        is_valid.then_some(Self {
            key,
            operator: if value.is_some() { "Equal" } else { "Exists" },
            value,
            effect,
        })
    }

    /// Whether it tolerates a taint.
    #[must_use]
    pub fn matches(&self, key: &str, value: &str, effect: &str) -> bool {
        self.key == key
            && self.value.is_none_or(|own| own == value)
            && self.effect.is_none_or(|own| own == effect)
    }
}

/// Whether a text has the characters of the key of a label, an annotation or a taint.
#[must_use]
pub fn is_key(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_./".contains(&byte))
}
