//! The keys of users and voters: Ed25519 or P-256.

use crate::text::{base64, from_base64, sha256};
use p256::pkcs8::{DecodePrivateKey as _, EncodePrivateKey as _};
use quorate_formats::encoded;
use quorate_pbft::crypto::SeedRng;
use ring::{
    rand::SystemRandom,
    signature::{
        ECDSA_P256_SHA256_FIXED, ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _,
        UnparsedPublicKey,
    },
};
use serde::{Deserialize, Serialize};
use std::fmt;
use zeroize::Zeroizing;

/// What precedes the 32 bytes of an Ed25519 key in PKCS#8 (RFC 8410, section 10.3). OpenSSL and WebCrypto read this version.
const PKCS8_HEAD: [u8; 16] = [0x30, 0x2e, 2, 1, 0, 0x30, 5, 6, 3, 0x2b, 0x65, 0x70, 4, 0x22, 4, 0x20];
/// The first byte of a point whose two coordinates follow (SEC 1, section 2.3.3).
const UNCOMPRESSED: u8 = 4;

encoded! {
    /// The public half of a [`Key`]. In JSON, it is a JWK (RFC 7517).
    #[derive(Copy, Serialize, Deserialize)]
    #[serde(into = "Jwk", try_from = "Jwk")]
    #[non_exhaustive]
    pub enum PublicKey {
        /// A point on Curve25519.
        Ed25519(point: [u8; 32]) = 0,
        /// The two coordinates of a point on P-256.
        P256(point: [u8; 64]) = 1,
    }
}

/// The members that libraries add to a key are ignored. `d` is not among them: it would put a private key into the log.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Jwk {
    crv: String,
    kty: String,
    x: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    y: Option<String>,
    #[serde(rename = "alg", skip_serializing)]
    _alg: Option<String>,
    #[serde(rename = "kid", skip_serializing)]
    _kid: Option<String>,
    #[serde(rename = "use", skip_serializing)]
    _use: Option<String>,
    #[serde(rename = "ext", skip_serializing)]
    _ext: Option<bool>,
    #[serde(rename = "key_ops", skip_serializing)]
    _key_ops: Option<Vec<String>>,
}

impl From<PublicKey> for Jwk {
    fn from(key: PublicKey) -> Self {
        let (crv, kty, x, y) = match &key {
            PublicKey::Ed25519(point) => ("Ed25519", "OKP", base64(point), None),
            PublicKey::P256(point) => ("P-256", "EC", base64(&point[..32]), Some(base64(&point[32..]))),
        };
        Self { crv: crv.into(), kty: kty.into(), x, y, ..Self::default() }
    }
}

impl TryFrom<Jwk> for PublicKey {
    type Error = &'static str;

    fn try_from(jwk: Jwk) -> Result<Self, Self::Error> {
        let coordinate = |text: &str| <[u8; 32]>::try_from(&from_base64(text)?[..]).ok();
        let key = || match (&*jwk.kty, &*jwk.crv, &jwk.y) {
            ("OKP", "Ed25519", None) => coordinate(&jwk.x).map(Self::Ed25519),
            ("EC", "P-256", Some(y)) => {
                [coordinate(&jwk.x)?, coordinate(y)?].concat().try_into().ok().map(Self::P256)
            }
            _ => None,
        };
        key().ok_or("expected a public key for Ed25519 or P-256")
    }
}

impl PublicKey {
    /// The JWK in the form that RFC 7638 hashes.
    #[must_use]
    pub fn to_json(&self) -> String {
        serde_json::to_string(self).expect("plain data serialises")
    }

    /// The thumbprint (RFC 7638), which a function sees as its caller.
    #[must_use]
    pub fn thumbprint(&self) -> String {
        base64(&sha256(self.to_json().as_bytes()))
    }

    /// The names of its algorithm in a JWS, the preferred one first (RFC 9864).
    pub(crate) fn algorithms(&self) -> &'static [&'static str] {
        match self {
            Self::Ed25519(_) => &["Ed25519", "EdDSA"],
            Self::P256(_) => &["ES256"],
        }
    }

    /// Libraries differ on the edge cases of Ed25519, and replicas must not. So these are the rules of ZIP 215.
    pub(crate) fn has_signed(&self, message: &[u8], signature: &[u8]) -> bool {
        match self {
            Self::Ed25519(point) => signature.try_into().is_ok_and(|signature| {
                ed25519_zebra::VerificationKey::try_from(*point)
                    .and_then(|key| key.verify(&ed25519_zebra::Signature::from_bytes(signature), message))
                    .is_ok()
            }),
            Self::P256(point) => {
                UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, [&[UNCOMPRESSED], &point[..]].concat())
                    .verify(message, signature)
                    .is_ok()
            }
        }
    }

    /// Whether each key has signed its message. One equation over many signatures of Ed25519 takes about half the time, and
    /// ZIP 215 makes it accept the same ones.
    pub(crate) fn have_all_signed<'a>(all: impl IntoIterator<Item = (Self, &'a [u8], &'a [u8])>) -> bool {
        let mut equation = ed25519_zebra::batch::Verifier::new();
        let may_have_signed = |(key, message, signature): (Self, _, &[u8])| match (key, signature.try_into())
        {
            (Self::Ed25519(point), Ok(signature)) => {
                equation.queue((point.into(), ed25519_zebra::Signature::from_bytes(signature), message));
                true
            }
            _ => key.has_signed(message, signature),
        };
        all.into_iter().all(may_have_signed) && equation.verify(SeedRng::from_os()).is_ok()
    }
}

/// A private key that signs calls. `Debug` shows only its thumbprint.
pub struct Key {
    pair: Pair,
    public: PublicKey,
    pub(crate) pkcs8: Zeroizing<Vec<u8>>,
}

enum Pair {
    Ed25519(Ed25519KeyPair),
    P256(EcdsaKeyPair),
}

impl Key {
    /// Makes a new key for Ed25519.
    #[must_use]
    pub fn generate() -> Self {
        Self::from_seed(&SeedRng::from_os().next_seed())
    }

    /// The key for Ed25519 that consists of these secret bytes.
    #[must_use]
    pub fn from_seed(seed: &[u8; 32]) -> Self {
        Self::from_pkcs8(&Zeroizing::new([&PKCS8_HEAD[..], seed].concat())).expect("any 32 bytes are a key")
    }

    /// Reads a key for Ed25519 or P-256 in PKCS#8 DER, with or without its public part.
    #[must_use]
    pub fn from_pkcs8(der: &[u8]) -> Option<Self> {
        let (public, pair) = if let Ok(pair) = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der) {
            (PublicKey::Ed25519(pair.public_key().as_ref().try_into().ok()?), Pair::Ed25519(pair))
        } else {
            let secret = p256::SecretKey::from_pkcs8_der(der).ok()?;
            let whole = secret.to_pkcs8_der().ok()?;
            let pair = EcdsaKeyPair::from_pkcs8(
                &ECDSA_P256_SHA256_FIXED_SIGNING,
                whole.as_bytes(),
                &SystemRandom::new(),
            )
            .ok()?;
            (PublicKey::P256(pair.public_key().as_ref()[1..].try_into().ok()?), Pair::P256(pair))
        };
        Some(Self { pair, public, pkcs8: Zeroizing::new(der.to_vec()) })
    }

    /// The public half.
    #[must_use]
    pub fn public(&self) -> PublicKey {
        self.public
    }

    pub(crate) fn sign(&self, message: &[u8]) -> Vec<u8> {
        let signature = match &self.pair {
            Pair::Ed25519(pair) => pair.sign(message),
            Pair::P256(pair) => {
                pair.sign(&SystemRandom::new(), message).expect("the system has random numbers")
            }
        };
        signature.as_ref().to_vec()
    }
}

impl fmt::Debug for Key {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(to, "Key({})", self.public.thumbprint())
    }
}
