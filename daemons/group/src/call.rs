//! A signed call: a compact JWS (RFC 7515) whose payload is the input.
//!
//! Replicas have to agree on which calls are valid, so what this file accepts must never change within a version of the rules.
//!
//! Calls are JWS because their signed bytes live on in logs and receipts, and because a browser creates one in a few
//! lines. Signatures over HTTP messages would put HTTP parsing into the replicated code.

use crate::{
    INPUT_BYTES_MAX, Key, PublicKey,
    text::{base64, digest, from_base64, sha256},
};
use bytes::Bytes;
use quorate_formats::hex;
use quorate_pbft::crypto::SeedRng;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

/// The longest payload of a vote, which may have a module.
const VOTE_BYTES_MAX: usize = crate::MODULE_BYTES_MAX + 1024;
/// The longest header, in base64.
const HEADER_BYTES_MAX: usize = 2048;
/// The longest call.
pub(crate) const CALL_BYTES_MAX: usize = VOTE_BYTES_MAX / 3 * 4 + 2 * HEADER_BYTES_MAX;

/// How far `exp` may be ahead of the group's time, and how long after it an outcome is still kept.
pub(crate) const WINDOW_S: u64 = 600;

const TYPE: &str = "quorate-call";

/// The functions of every group. A vote:
pub(crate) const APPROVE: &str = "_approve";
/// A read of the members and their votes.
pub(crate) const STATUS: &str = "_status";
/// Its input for the whole status. Any other one asks for the form of the first version of the rules.
pub(crate) const WITH_CHARTER: &[u8] = b"1";
/// No function, but the permission to read the log, which a member's front checks.
pub(crate) const LOG: &str = "_log";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Header {
    alg: String,
    jwk: Box<RawValue>,
    typ: String,
    aud: String,
    #[serde(rename = "fn")]
    function: String,
    exp: u64,
    jti: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    module: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    read: bool,
}

/// What a caller asks for.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Request {
    /// The name of the function.
    pub function: String,
    /// Its input. Numbers are texts with white space between them.
    pub input: Bytes,
    /// Whether the call must not change the state. The group then neither remembers nor logs it.
    pub is_read: bool,
    /// The SHA-256 of the only module that may execute the call.
    pub module: Option<[u8; 32]>,
}

/// A call whose signature is valid. The same call can be sent any number of times, and is executed at most once.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Call {
    /// The JWS.
    pub signed: Bytes,
    /// The SHA-256 of its header and payload. The signature is left out, because anybody can turn one of ECDSA into another.
    pub id: [u8; 32],
    /// Who has signed it.
    pub key: PublicKey,
    /// Until when it may be executed, in seconds since the Unix epoch.
    pub expires: u64,
    /// What it asks for.
    pub request: Request,
}

/// Why bytes are not a call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidCall {
    /// They are not a compact JWS.
    #[error("expected a compact JWS: three parts in base64url without padding, with dots between them")]
    Form,
    /// A field of the header is missing, repeated, unknown or wrong.
    #[error("the header of the call is invalid: {0}")]
    Header(String),
    /// The call is for another group.
    #[error("the call is for another group: `aud` is not this one's fingerprint")]
    Group,
    /// The input is too long.
    #[error("the input is over the limit of {0} bytes")]
    TooLarge(usize),
    /// The key in the header has not signed it.
    #[error("the signature of the call is invalid")]
    Signature,
}

impl Request {
    /// A call that may change the state, under any module.
    pub fn new(function: impl Into<String>, input: impl Into<Bytes>) -> Self {
        Self { function: function.into(), input: input.into(), is_read: false, module: None }
    }

    /// The same as a read.
    #[must_use]
    pub fn read(self) -> Self {
        Self { is_read: true, ..self }
    }

    pub(crate) fn is_vote(&self) -> bool {
        self.function == APPROVE && !self.is_read
    }

    /// Whether it is an ordinary read of the status. Parties need that for their votes, so no quota may block it.
    pub(crate) fn is_status(&self) -> bool {
        self.function == STATUS && self.is_read && self.input.len() <= WITH_CHARTER.len()
    }

    /// Signs a new call for the group with this fingerprint. `expires` is in seconds since the Unix epoch.
    ///
    /// # Errors
    /// When the input or the function's name is too long.
    pub fn sign(self, key: &Key, group: &[u8; 32], expires: u64) -> Result<Call, InvalidCall> {
        let header = Header {
            alg: key.public().algorithms()[0].into(),
            jwk: RawValue::from_string(key.public().to_json()).expect("it is JSON"),
            typ: TYPE.into(),
            aud: hex::encode(group),
            function: self.function.clone(),
            exp: expires,
            jti: base64(&SeedRng::from_os().next_seed()[..16]),
            module: self.module.map(|module| hex::encode(&module)),
            read: self.is_read,
        };
        let header = base64(&serde_json::to_vec(&header).expect("plain data serialises"));
        check_sizes(header.as_bytes(), &self)?;
        let content = [header, base64(&self.input)].join(".");
        let (id, signature) = (sha256(content.as_bytes()), base64(&key.sign(content.as_bytes())));
        Ok(Call {
            signed: [content, signature].join(".").into(),
            id,
            key: key.public(),
            expires,
            request: self,
        })
    }
}

fn check_sizes(header: &[u8], request: &Request) -> Result<(), InvalidCall> {
    let most = if request.function == APPROVE { VOTE_BYTES_MAX } else { INPUT_BYTES_MAX as usize };
    if header.len() > HEADER_BYTES_MAX {
        return Err(InvalidCall::Header(format!("it is over the limit of {HEADER_BYTES_MAX} bytes")));
    }
    if request.input.len() > most { Err(InvalidCall::TooLarge(most)) } else { Ok(()) }
}

/// Reads a JSON object. Serde would take a list of the values, too.
fn object<'a, T: Deserialize<'a>>(json: &'a [u8]) -> Result<T, InvalidCall> {
    if !json.trim_ascii_start().starts_with(b"{") {
        return Err(InvalidCall::Header("expected an object".into()));
    }
    serde_json::from_slice(json).map_err(|error| InvalidCall::Header(error.to_string()))
}

impl Call {
    /// Reads a call for the group with this fingerprint, and checks its signature.
    ///
    /// # Errors
    /// When it is invalid.
    pub fn verify(signed: Bytes, group: &[u8; 32]) -> Result<Self, InvalidCall> {
        let (call, content, signature) = Self::parse(signed, group)?;
        if call.key.has_signed(&content, &signature) { Ok(call) } else { Err(InvalidCall::Signature) }
    }

    /// Why a group with a list of callers has refused it.
    pub(crate) fn not_admitted(&self) -> String {
        if self.request.is_read {
            return "reads need a key that is among the callers that the group admits".into();
        }
        format!(
            "the key {} is not among the callers that the group admits; if that changes before the call expires, it may still be executed",
            self.key.thumbprint()
        )
    }

    /// The calls among these bytes, if all of their signatures are valid, and otherwise none.
    pub(crate) fn verify_all(all: Vec<Bytes>, group: &[u8; 32]) -> Vec<Self> {
        let parsed: Vec<_> = all.into_iter().filter_map(|signed| Self::parse(signed, group).ok()).collect();
        let claims = parsed.iter().map(|(call, content, signature)| (call.key, &content[..], &signature[..]));
        let are_valid = PublicKey::have_all_signed(claims);
        parsed.into_iter().filter(|_| are_valid).map(|(call, ..)| call).collect()
    }

    /// The call, what was signed, and the unchecked signature.
    pub(crate) fn parse(signed: Bytes, group: &[u8; 32]) -> Result<(Self, Bytes, Bytes), InvalidCall> {
        let parts: Vec<_> = signed.splitn(3, |byte| *byte == b'.').collect();
        let [encoded, payload, signature] = parts[..] else { return Err(InvalidCall::Form) };
        let content = signed.slice(..encoded.len() + 1 + payload.len());
        let decoded = |part| from_base64(part).ok_or(InvalidCall::Form);
        let (header, input, signature) = (decoded(encoded)?, decoded(payload)?, decoded(signature)?);
        let header: Header = object(&header)?;
        let key: PublicKey = object(header.jwk.get().as_bytes())?;
        let wrong = |what: &str| InvalidCall::Header(what.to_owned());
        if !key.algorithms().contains(&&*header.alg) {
            return Err(wrong("`alg` is not the algorithm of `jwk`"));
        }
        if header.typ != TYPE {
            return Err(wrong("`typ` is not quorate-call"));
        }
        if header.jti.is_empty() {
            return Err(wrong("`jti` is empty"));
        }
        if digest(&header.aud) != Some(*group) {
            return Err(InvalidCall::Group);
        }
        let module =
            header.module.map(|module| digest(&module).ok_or_else(|| wrong("`module` is no SHA-256")));
        let request =
            Request { function: header.function, input, is_read: header.read, module: module.transpose()? };
        check_sizes(encoded, &request)?;
        Ok((Self { id: sha256(&content), signed, key, expires: header.exp, request }, content, signature))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ring::{
        rand::SystemRandom,
        signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair},
    };

    #[test]
    fn calls_that_are_verified_together_are_valid_alone() {
        let p256 = EcdsaKeyPair::generate_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &SystemRandom::new());
        let p256 = Key::from_pkcs8(p256.expect("a key").as_ref()).expect("it is for P-256");
        let (group, keys) = ([7; 32], [Key::from_seed(&[1; 32]), p256, Key::from_seed(&[2; 32])]);
        let sign = |key: usize| Request::new("add", "1").sign(&keys[key], &group, 5).expect("it is short");
        let calls = [0, 1, 0, 2].map(sign);
        let signed = calls.clone().map(|call| call.signed);
        assert_eq!(Call::verify_all([&signed[..], &["no call".into()]].concat(), &group), calls);
        for (index, call) in signed.iter().enumerate() {
            // The last 86 letters are the signature, and the one before the dot is of the input.
            let changed = [5, 40, 80, 89].map(|back| {
                let (mut changed, place) = (call.to_vec(), call.len() - back);
                changed[place] = if changed[place] == b'A' { b'B' } else { b'A' };
                changed
            });
            for changed in changed.into_iter().chain([[call, &b"AAAA"[..]].concat()]) {
                let mut all = signed.to_vec();
                all[index] = changed.into();
                assert_eq!(Call::verify_all(all, &group), [], "call {index}");
            }
        }
    }
}
