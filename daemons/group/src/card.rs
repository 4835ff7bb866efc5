//! A party's card: its name, its addresses and its public keys.

use crate::{
    Error, PublicKey,
    disk::read_mailed,
    text::{as_base64, pretty, sha256},
};
use bytes::Bytes;
use quorate_formats::{encoded, encoding::Encoded, hex};
use quorate_pbft::crypto::{self, Identity, Signature};
use serde::{Deserialize, Serialize};
use std::path::Path;

const NAME_BYTES_MAX: usize = 32;
const ADDRESS_BYTES_MAX: usize = 255;

encoded! {
    /// What the others have to know about a member. It is public.
    ///
    /// The addresses are hints: a member can sign a later card with other ones.
    #[derive(Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    #[non_exhaustive]
    pub struct Card {
        /// Lower-case letters, digits and hyphens.
        pub name: String,
        /// Where clients reach it, as `host:port`.
        pub address: String,
        /// Where the other members reach its replica.
        pub peer_address: String,
        /// Where browsers reach it, if not at `http://` and its address.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub url: Option<String>,
        /// The RSA key of its replica in PKCS#1 DER, which is also its key for TLS.
        #[serde(with = "as_base64")]
        pub replica: Bytes,
        /// The RSA key with which it relays calls.
        #[serde(with = "as_base64")]
        pub relay: Bytes,
        /// The key with which it asks other members for the log.
        pub reader: PublicKey,
        /// The key that votes for its party. The member does not have the private half.
        pub voter: PublicKey,
        /// When it was signed, in milliseconds since the Unix epoch.
        pub issued_ms: u64,
        /// The replica's signature on all this.
        #[serde(with = "as_base64")]
        pub signature: Bytes,
    }
}

fn is_printable(text: &str) -> bool {
    text.len() <= ADDRESS_BYTES_MAX && text.bytes().all(|byte| byte.is_ascii_graphic())
}

/// The host and the port of an address.
pub(crate) fn split(address: &str) -> Option<(&str, u16)> {
    let (host, port) = address.rsplit_once(':').filter(|_| is_printable(address))?;
    let is_name =
        |host: &str| host.bytes().all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    let is_ipv6 = |host: &str| host.bytes().all(|byte| byte.is_ascii_hexdigit() || b":.".contains(&byte));
    let inside = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    let host = inside.filter(|host| is_ipv6(host)).or(Some(host).filter(|host| is_name(host)))?;
    let port = port.parse().ok().filter(|number| *number != 0 && !port.starts_with('+'))?;
    (!host.is_empty()).then_some((host, port))
}

impl Card {
    /// Reads and checks a card, also from a message in which a mail program has wrapped or quoted it.
    ///
    /// # Errors
    /// When the file can't be read, or has no valid card.
    pub fn read(path: &Path) -> Result<Self, Error> {
        let card: Self = read_mailed(path, "a card that `quorate member init` has printed")?;
        card.check().map_err(|why| Error::Invalid(format!("{}: {why}", path.display())))?;
        Ok(card)
    }

    /// A short name for exactly this card, for people to compare.
    #[must_use]
    pub fn id(&self) -> String {
        hex::encode(&sha256(&self.to_bytes())[..8])
    }

    /// The text of its file.
    #[must_use]
    pub fn to_json(&self) -> String {
        pretty(self)
    }

    /// The protocol's statements begin with the byte 1, so none of them is one about a card.
    fn statement(&self) -> Vec<u8> {
        [b"quorate card 1\n", &Self { signature: Bytes::new(), ..self.clone() }.to_bytes()[..]].concat()
    }

    pub(crate) fn signed(self, replica: &Identity) -> Self {
        Self { signature: replica.sign(&self.statement()).0, ..self }
    }

    /// Says what is wrong with the name or an address. Replicas have to agree on these words.
    pub(crate) fn check_words(name: &str, addresses: [&str; 2], url: Option<&str>) -> Result<(), String> {
        let is_allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if !(1..=NAME_BYTES_MAX).contains(&name.len())
            || name.starts_with('-')
            || !name.bytes().all(is_allowed)
        {
            return Err(format!(
                "a member's name has 1 to {NAME_BYTES_MAX} lower-case letters, digits and hyphens"
            ));
        }
        if addresses.iter().any(|address| split(address).is_none()) || addresses[0] == addresses[1] {
            return Err(format!(
                "{name} needs two addresses, each a host and a port such as {name}.example:7500"
            ));
        }
        // With a query, a member could make browsers ask for any route of any server.
        let is_plain = |url: &str| is_printable(url) && !url.contains(['?', '#', '@']);
        let is_url = |url: &str| is_plain(url) && (url.starts_with("https://") || url.starts_with("http://"));
        if url.is_none_or(is_url) {
            Ok(())
        } else {
            Err(format!("the URL of {name} has to begin with https:// or http://, and has no ?, # or @"))
        }
    }

    /// Says what is wrong with the card. Replicas have to agree on these words.
    pub(crate) fn check(&self) -> Result<(), String> {
        Self::check_words(&self.name, [&self.address, &self.peer_address], self.url.as_deref())?;
        // JavaScript has no larger whole numbers.
        if self.issued_ms >= 1 << 53 {
            return Err(format!("the card of {} is from the far future", self.name));
        }
        let key = |der: &Bytes| {
            crypto::PublicKey::from_der(der.clone()).ok().filter(|key| *key != crypto::PublicKey::NOBODY)
        };
        let (Some(replica), Some(_)) = (key(&self.replica), key(&self.relay)) else {
            return Err(format!("a key of {} is malformed", self.name));
        };
        replica.verify(&self.statement(), &Signature(self.signature.clone())).map_err(|_| {
            format!(
                "the card of {} was changed after it was signed; `quorate member init` prints a new one",
                self.name
            )
        })
    }

    /// The keys of its replica and its relay, in a card that was checked.
    pub(crate) fn keys(&self) -> [crypto::PublicKey; 2] {
        [&self.replica, &self.relay]
            .map(|der| crypto::PublicKey::from_der(der.clone()).expect("the card was checked"))
    }
}
