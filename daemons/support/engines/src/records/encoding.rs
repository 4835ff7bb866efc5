//! Requests and outcomes as engines store them.
//!
//! They are JSON, so that operators can read them. A text would take up to seven times its length there, so `#` and the
//! length stand for a long one. The bytes of these texts follow the JSON, after a line break.

use quorate_dag::{Limits, Value};
use quorate_request::{Outcome, Request};
use serde::{Serialize, de::DeserializeOwned};
use std::collections::BTreeMap;

/// The length in quotes from which a text is long.
const LONG: usize = 256;

type Parameters = BTreeMap<String, String>;

/// An encoded value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Encoded {
    /// JSON alone.
    Text(String),
    /// JSON with long texts.
    Bytes(Vec<u8>),
}

impl AsRef<[u8]> for Encoded {
    fn as_ref(&self) -> &[u8] {
        match self {
            Self::Text(text) => text.as_bytes(),
            Self::Bytes(bytes) => bytes,
        }
    }
}

/// A part of a record.
pub(crate) trait Stored: Clone + Serialize + DeserializeOwned {
    /// Its values, each as [`Value`] displays it.
    fn values(&mut self) -> impl Iterator<Item = &mut String>;

    /// Whether one of them may be a long text.
    fn is_long(&self) -> bool;

    fn encode(&self) -> Encoded {
        let json =
            |value| serde_json::to_string(value).expect("texts, numbers and lists of them have a JSON form");
        if !self.is_long() {
            return Encoded::Text(json(self));
        }
        let (mut short, mut texts) = (self.clone(), Vec::new());
        for value in short.values().filter(|value| is_long(value)) {
            if let Some(text) = Value::read(value, &Limits::default()).ok().as_ref().and_then(Value::as_text)
            {
                texts.extend_from_slice(text);
                *value = format!("#{}", text.len());
            }
        }
        Encoded::Bytes([json(&short).as_bytes(), b"\n", &texts].concat())
    }

    /// `None` if the bytes are damaged.
    fn decode(bytes: &[u8]) -> Option<Self> {
        let mut parts = bytes.splitn(2, |byte| *byte == b'\n');
        let mut decoded: Self = serde_json::from_slice(parts.next()?).ok()?;
        let Some(mut texts) = parts.next() else { return Some(decoded) };
        for value in decoded.values() {
            if let Some(length) = value.strip_prefix('#') {
                *value = Value::from_text(texts.split_off(..length.parse().ok()?)?).to_string();
            }
        }
        texts.is_empty().then_some(decoded)
    }
}

fn is_long(value: &str) -> bool {
    value.len() >= LONG && value.starts_with(['"', 'x'])
}

impl Stored for Parameters {
    fn values(&mut self) -> impl Iterator<Item = &mut String> {
        self.values_mut()
    }

    fn is_long(&self) -> bool {
        self.iter().any(|(_, value)| is_long(value))
    }
}

impl Stored for Request {
    fn values(&mut self) -> impl Iterator<Item = &mut String> {
        self.parameters.values_mut()
    }

    fn is_long(&self) -> bool {
        self.parameters.is_long()
    }
}

impl Stored for Outcome {
    fn values(&mut self) -> impl Iterator<Item = &mut String> {
        self.result.iter_mut()
    }

    fn is_long(&self) -> bool {
        self.result.as_deref().is_ok_and(is_long)
    }
}

/// A request in two parts: what its record keeps, and the input, which it has only until it ends.
pub(crate) fn split(request: &Request) -> (Encoded, Option<Encoded>) {
    if request.visit.is_none() {
        return (request.encode(), None);
    }
    let mut kept = request.clone();
    let input = std::mem::take(&mut kept.parameters);
    (kept.encode(), Some(input.encode()))
}

/// The request of these two parts.
pub(crate) fn join(kept: Request, input: Option<Parameters>) -> Request {
    Request { parameters: input.unwrap_or(kept.parameters), ..kept }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*, test_runner::RngSeed};

    fn text() -> impl Strategy<Value = Vec<u8>> {
        prop_oneof![
            vec(any::<u8>(), 0..600),
            vec(0..0x30_u8, 0..600),
            "[#\n\"a-zß]{0,400}".prop_map(String::into_bytes)
        ]
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

        #[test]
        fn texts_come_back_and_take_their_own_length(texts in vec(text(), 0..4), cut in 1..40_usize) {
            let mut parameters: Parameters =
                (0..).zip(&texts).map(|(name, text)| (format!("t{name}"), Value::from_text(&**text).to_string())).collect();
            parameters.insert("number".into(), "7".repeat(LONG));
            let request = Request { expression: "a\n+ 1".into(), parameters, ..Request::default() };
            let encoded = request.encode();
            let bytes = encoded.as_ref();
            prop_assert!(bytes.len() <= 2 * LONG + texts.iter().map(|text| 20 + text.len().max(2 * LONG)).sum::<usize>());
            prop_assert_eq!(Request::decode(bytes), Some(request));
            prop_assert_eq!(Request::decode(&bytes[..bytes.len() - cut]), None);
        }
    }
}
