//! The group file, from which the first configuration and the first state follow. To run it is to consent to it.

use crate::{
    Card, Error, Limits, Rule, Seats,
    call::CALL_BYTES_MAX,
    disk::read_json,
    text::{as_hex, base64, pretty, sha256},
};
use quorate_formats::hex;
use quorate_pbft::{Configuration, GroupId, Permutation, crypto};
use serde::{Deserialize, Serialize};
use std::path::{Path, PathBuf};

pub(crate) const FORMAT: u32 = 1;

/// A file that lies beside the group file. Only its digest counts.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Attachment {
    pub(crate) file: String,
    #[serde(with = "as_hex")]
    pub(crate) sha256: [u8; 32],
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Content {
    pub(crate) format: u32,
    pub(crate) module: Attachment,
    /// Its digest is that of the lines as `founding::import` writes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) state: Option<Attachment>,
    pub(crate) engine: String,
    pub(crate) limits: Limits,
    pub(crate) members: Vec<Card>,
}

/// The founders' cards, the digests of the first module and state, and the limits. It is public, and never changes.
#[derive(Clone, Debug)]
pub struct GroupFile {
    pub(crate) content: Content,
    pub(crate) seats: Seats,
    pub(crate) rule: Rule,
    fingerprint: [u8; 32],
}

impl Attachment {
    pub(crate) fn new(path: &Path, sha256: [u8; 32]) -> Self {
        Self { file: path.file_name().unwrap_or_default().to_string_lossy().into_owned(), sha256 }
    }

    fn beside(&self, group: &Path) -> PathBuf {
        group.with_file_name(Path::new(&self.file).file_name().unwrap_or_default())
    }
}

impl GroupFile {
    /// Reads and checks a group file.
    ///
    /// # Errors
    /// When it can't be read, or is invalid.
    pub fn read(path: &Path) -> Result<Self, Error> {
        Self::of(read_json(path, "a file that `quorate group create` has printed")?)
            .map_err(|why| Error::Invalid(format!("{}: {why}", path.display())))
    }

    pub(crate) fn of(content: Content) -> Result<Self, String> {
        let rule = Rule::named(&content.engine).filter(|_| content.format == FORMAT);
        let rule = rule.ok_or("a later version of Quorate has made this group; install that one")?;
        content.limits.check()?;
        let seats = Seats::founding(&content.members)?;
        let Content { module, state, engine, limits: Limits { fuel, memory }, members, .. } = &content;
        let (module, state) =
            (hex::encode(&module.sha256), state.as_ref().map(|state| hex::encode(&state.sha256)));
        let mut text = format!(
            "quorate group {FORMAT}\nmodule {module}\nstate {}\nengine {engine}\nfuel {fuel}\nmemory {memory}\n",
            state.as_deref().unwrap_or("-")
        );
        for Card { name, replica, relay, reader, voter, .. } in members {
            let keys = [base64(replica), base64(relay), reader.thumbprint(), voter.thumbprint()];
            text += &format!("member {name} {}\n", keys.join(" "));
        }
        Ok(Self { fingerprint: sha256(text.as_bytes()), content, seats, rule })
    }

    /// The text of the file.
    #[must_use]
    pub fn to_json(&self) -> String {
        pretty(&self.content)
    }

    /// The digest of everything in the file except addresses and the names of files. Parties and users compare it.
    #[must_use]
    pub fn fingerprint(&self) -> &[u8; 32] {
        &self.fingerprint
    }

    /// The founders.
    #[must_use]
    pub fn cards(&self) -> &[Card] {
        &self.content.members
    }

    /// Where the first module and state are expected if this file is at `path`.
    #[must_use]
    pub fn attachments(&self, path: &Path) -> (PathBuf, Option<PathBuf>) {
        (self.content.module.beside(path), self.content.state.as_ref().map(|state| state.beside(path)))
    }

    /// The replicas' first configuration. All its settings are written out, because the library's defaults may change.
    pub(crate) fn genesis(&self) -> Configuration {
        let (replicas, relays) = self.cards().iter().map(|card| card.keys().into()).unzip();
        let group = GroupId(*self.fingerprint.first_chunk().expect("a digest is longer"));
        let bytes_max = u32::try_from(CALL_BYTES_MAX).expect("a call has a few MiB");
        let limits = quorate_pbft::Limits {
            checkpoint_period: 128,
            window: 256,
            batch_operations_max: 1024,
            batch_bytes_max: bytes_max,
            operation_bytes_max: bytes_max,
            reply_bytes_max: 4 << 20,
            client_window: 1024,
        };
        Configuration {
            operator: Some(crypto::PublicKey::NOBODY),
            digest: crypto::DigestAlgorithm::Sha256, // browsers have no BLAKE3
            permutation: Permutation::Seeded,
            history: true,
            limits,
            ..Configuration::genesis(group, replicas, relays)
        }
    }
}
