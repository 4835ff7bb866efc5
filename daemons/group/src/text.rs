//! Bytes, digests and times as text.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use bytes::Bytes;
use quorate_formats::hex;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use sha2::{Digest as _, Sha256};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub(crate) fn sha256(bytes: &[u8]) -> [u8; 32] {
    Sha256::digest(bytes).into()
}

pub(crate) fn base64(bytes: &[u8]) -> String {
    URL_SAFE_NO_PAD.encode(bytes)
}

/// Decodes base64url without padding. Any bytes have only one such text.
pub(crate) fn from_base64(text: impl AsRef<[u8]>) -> Option<Bytes> {
    URL_SAFE_NO_PAD.decode(text).ok().map(Bytes::from)
}

/// The system's time in milliseconds since the Unix epoch. The group's time follows its members' clocks.
pub(crate) fn now_ms() -> u64 {
    u64::try_from(SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis())
        .unwrap_or(u64::MAX)
}

/// A time as in RFC 3339, whose years end with 9999.
pub(crate) fn date(ms: u64) -> String {
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(ms.min(253_402_300_799_999)))
        .to_string()
}

/// Bytes in JSON.
pub(crate) mod as_base64 {
    use super::{Bytes, Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(bytes: &Bytes, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&super::base64(bytes))
    }

    pub(crate) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<Bytes, D::Error> {
        super::from_base64(String::deserialize(from)?)
            .ok_or_else(|| serde::de::Error::custom("expected base64url"))
    }
}

/// A digest in JSON.
pub(crate) mod as_hex {
    use super::{Deserialize, Deserializer, Serializer, hex};

    pub(crate) fn serialize<S: Serializer>(digest: &[u8; 32], to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&hex::encode(digest))
    }

    pub(crate) fn deserialize<'a, D: Deserializer<'a>>(from: D) -> Result<[u8; 32], D::Error> {
        super::digest(&String::deserialize(from)?)
            .ok_or_else(|| serde::de::Error::custom("expected a SHA-256"))
    }
}

/// Reads a digest in lower-case hexadecimal.
pub(crate) fn digest(text: &str) -> Option<[u8; 32]> {
    hex::decode(text).filter(|bytes| hex::encode(bytes) == text)?.try_into().ok()
}

pub(crate) fn pretty(value: &impl Serialize) -> String {
    serde_json::to_string_pretty(value).expect("plain data serialises") + "\n"
}
