//! The group file, from which the first configuration and the first state follow. To run it is to consent to it.

use crate::{
    Card, Error, INPUT_BYTES_MAX, Seats,
    call::CALL_BYTES_MAX,
    text::{as_hex, base64, pretty, read_json, sha256},
    vote::check_module,
};
use bytes::Bytes;
use quorate_formats::{
    encoded, hex,
    state::{Line, read_lines},
};
use quorate_pbft::{Configuration, GroupId, Permutation, crypto};
use quorate_request::FunctionLimits;
use quorate_wasm::{ALARM_BYTES_MAX, KEY_BYTES_MAX, Rule, VALUE_BYTES_MAX};
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};
use std::{
    fs::File,
    io::{self, BufReader},
    path::{Path, PathBuf},
};

const FORMAT: u32 = 1;
/// An imported state enters the log in parts of about this size.
const PART_BYTES: usize = 256 << 10;

encoded! {
    /// The limits of each call.
    #[derive(Copy, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    pub struct Limits {
        /// Units of fuel: most instructions take one.
        pub fuel: u32,
        /// Bytes of memory.
        pub memory: u32,
    }
}

impl Default for Limits {
    fn default() -> Self {
        let FunctionLimits { fuel, memory, .. } = FunctionLimits::default();
        Self { fuel, memory }
    }
}

impl Limits {
    /// Replicas have to agree on these, so they don't follow the platform's.
    const MOST: Self = Self { fuel: 4_000_000_000, memory: 1 << 30 };

    pub(crate) fn check(&self) -> Result<(), String> {
        let Self { fuel, memory } = Self::MOST;
        if (1..=fuel).contains(&self.fuel) && (1..=memory).contains(&self.memory) {
            return Ok(());
        }
        Err(format!("a call can have 1 to {fuel} units of fuel, and 1 to {memory} bytes of memory"))
    }

    pub(crate) fn of_function(self) -> FunctionLimits {
        FunctionLimits {
            fuel: self.fuel,
            memory: self.memory,
            input: INPUT_BYTES_MAX,
            output: INPUT_BYTES_MAX,
        }
    }
}

/// A file that lies beside the group file. Only its digest counts.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Attachment {
    file: String,
    #[serde(with = "as_hex")]
    pub(crate) sha256: [u8; 32],
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Content {
    format: u32,
    pub(crate) module: Attachment,
    /// Its digest is that of the lines as [`import`] writes them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) state: Option<Attachment>,
    engine: String,
    pub(crate) limits: Limits,
    members: Vec<Card>,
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
    fn new(path: &Path, sha256: [u8; 32]) -> Self {
        Self { file: path.file_name().unwrap_or_default().to_string_lossy().into_owned(), sha256 }
    }

    fn beside(&self, group: &Path) -> PathBuf {
        group.with_file_name(Path::new(&self.file).file_name().unwrap_or_default())
    }
}

impl GroupFile {
    /// Describes a new group. `state` is a file that `quorate state --json` has printed. The order of the cards does not matter.
    ///
    /// # Errors
    /// When a group can't run the module, the state is malformed, or the cards don't make a group.
    pub fn create(
        (path, module): (&Path, &[u8]),
        state: Option<&Path>,
        limits: Limits,
        mut members: Vec<Card>,
    ) -> Result<Self, Error> {
        check_module(module)?;
        members.sort_by(|one, other| one.name.cmp(&other.name));
        let state =
            state.map(|path| import(path, drop).map(|sha256| Attachment::new(path, sha256))).transpose()?;
        if let Some(empty) = state.as_ref().filter(|state| state.sha256 == sha256(&[])) {
            let file = &empty.file;
            return Err(Error::Invalid(format!(
                "{file} is empty; if the group is to begin without a state, name none"
            )));
        }
        let (module, engine) = (Attachment::new(path, sha256(module)), Rule::NEWEST.name().to_owned());
        Self::of(Content { format: FORMAT, module, state, engine, limits, members }).map_err(Error::Invalid)
    }

    /// Reads and checks a group file.
    ///
    /// # Errors
    /// When it can't be read, or is invalid.
    pub fn read(path: &Path) -> Result<Self, Error> {
        Self::of(read_json(path, "a file that `quorate group create` has printed")?)
            .map_err(|why| Error::Invalid(format!("{}: {why}", path.display())))
    }

    fn of(content: Content) -> Result<Self, String> {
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

/// Passes on the lines of an exported state in parts and in one spelling, and returns their digest.
pub(crate) fn import(path: &Path, mut each: impl FnMut(Bytes)) -> Result<[u8; 32], Error> {
    let (mut digest, mut part) = (Sha256::new(), String::new());
    let mut flush = |part: &mut String| {
        digest.update(&*part);
        each(std::mem::take(part).into());
    };
    let read = read_lines(BufReader::new(File::open(path).map_err(Error::at(path))?), |line| {
        let fits = match &line {
            Line::Entry(key, value) => {
                (1..=KEY_BYTES_MAX).contains(&key.len()) && value.len() <= VALUE_BYTES_MAX
            }
            Line::Alarm(alarm) => (1..=ALARM_BYTES_MAX).contains(&alarm.name.len()),
        };
        if !fits {
            return Err(io::Error::other(format!(
                "a key has 1 to {KEY_BYTES_MAX} bytes, a value up to {VALUE_BYTES_MAX}, and an alarm 1 to {ALARM_BYTES_MAX}"
            )));
        }
        part += &line.into_json();
        if part.len() >= PART_BYTES {
            flush(&mut part);
        }
        Ok(())
    });
    read.map_err(Error::at(path))?;
    if !part.is_empty() {
        flush(&mut part);
    }
    Ok(digest.finalize().into())
}
