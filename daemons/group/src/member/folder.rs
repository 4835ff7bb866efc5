//! A member's folder: its private keys, its card, and a subfolder for each group that it has run.

use crate::{
    Archive, Card, Directory, Error, GroupFile, Key, PublicKey,
    card::split,
    debut::Debut,
    disk::{read_json, read_pem, write_file, write_pem},
    text::{now_ms, pretty},
};
use bytes::Bytes;
use quorate_formats::hex;
use quorate_pbft::{
    Configuration, ReplicaId,
    crypto::{Identity, SeedRng},
    runtime::{JournalFailed, ServeFailed, create_journal},
};
use std::{
    fs::{DirBuilder, File, TryLockError},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

const CARD: &str = "card.json";
const REPLICA: &str = "replica.key";
const RELAY: &str = "relay.key";
const READER: &str = "reader.key";
const DEBUT: &str = "debut.json";

/// Where a member keeps all that it has. Never restore it from a backup: its replica could vote twice.
#[derive(Clone, Debug)]
pub struct Folder(PathBuf);

/// Where a member can be reached.
#[derive(Clone, Debug)]
pub struct Whereabouts {
    /// For clients, as `host:port`.
    pub address: String,
    /// For other members; `None` is the next port.
    pub peer_address: Option<String>,
    /// For browsers; `None` is `http://` and the address.
    pub url: Option<String>,
}

pub(super) struct Keys {
    pub(super) replica: Identity,
    pub(super) relay: Identity,
    pub(super) reader: Key,
}

fn create(folder: &Path) -> Result<(), Error> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(Error::at(folder))
}

impl Folder {
    /// The folder at this path, which need not exist yet.
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self(path.into())
    }

    /// Makes the member's keys unless it has some, and returns its card. A member that exists can only get other addresses.
    ///
    /// # Errors
    /// When the name or an address is invalid, the folder is another member's, or it can't be written.
    pub fn init(&self, name: &str, at: Whereabouts, voter: PublicKey) -> Result<Card, Error> {
        let Whereabouts { address, peer_address, url } = at;
        let next = || Some(format!("{}:{}", address.rsplit_once(':')?.0, split(&address)?.1.checked_add(1)?));
        let peer_address = peer_address.or_else(next).unwrap_or_default();
        Card::check_words(name, [&address, &peer_address], url.as_deref()).map_err(Error::Invalid)?;
        let former = self.0.join(CARD).exists().then(|| self.card()).transpose()?;
        if let Some(former) = former.as_ref().filter(|former| (&*former.name, former.voter) != (name, voter))
        {
            return Err(Error::Invalid(format!(
                "{} has the member {} with the voter {}; another name or voter needs another folder, which --data names. \
                 To move this member, leave out --voter; to replace its voter, use `quorate group approve --voter`",
                self.0.display(),
                former.name,
                former.voter.thumbprint()
            )));
        }
        create(&self.0)?;
        let missing = |name| Some(self.0.join(name)).filter(|path| former.is_none() && !path.exists());
        for path in [REPLICA, RELAY].into_iter().filter_map(missing) {
            let identity = Identity::generate(&mut SeedRng::from_os()).expect("the default size is valid");
            write_pem(&path, &identity.to_pkcs8())?;
        }
        missing(READER).map(|path| Key::generate().write(&path)).transpose()?;
        let keys = self.keys()?;
        let card = Card {
            name: name.to_owned(),
            address,
            peer_address,
            url,
            replica: keys.replica.public_key().to_der(),
            relay: keys.relay.public_key().to_der(),
            reader: keys.reader.public(),
            voter,
            issued_ms: former.as_ref().map_or(0, |former| former.issued_ms),
            signature: Bytes::new(),
        };
        // Votes are equal only if their cards are.
        if let Some(same) = former.filter(|former| *former == card.clone().signed(&keys.replica)) {
            return Ok(same);
        }
        let card = Card { issued_ms: now_ms().max(card.issued_ms + 1), ..card }.signed(&keys.replica);
        self.check_owner()?;
        write_file(&self.0.join(CARD), card.to_json().as_bytes(), true)?;
        Ok(card)
    }

    /// Keeps root from writing files that the member's own user could not read.
    fn check_owner(&self) -> Result<(), Error> {
        quorate_transport::check_owner(&self.0.join(CARD)).map_err(Error::at(&self.0))
    }

    /// The member's latest card.
    ///
    /// # Errors
    /// When the folder has none.
    pub fn card(&self) -> Result<Card, Error> {
        let path = self.0.join(CARD);
        if matches!(path.try_exists(), Ok(false)) {
            let folder = self.0.display();
            return Err(Error::Invalid(format!(
                "{folder} has no member; `quorate member init` makes one, and --data names its folder"
            )));
        }
        Card::read(&path)
    }

    /// The key with which the member reads the log.
    ///
    /// # Errors
    /// When the folder has none.
    pub fn reader(&self) -> Result<Key, Error> {
        Key::read(&self.0.join(READER))
    }

    /// The member's archive of a group's log, for reading.
    ///
    /// # Errors
    /// When it has none.
    pub fn archive(&self, group: &GroupFile) -> Result<Archive, Error> {
        Archive::open(&self.home(group), group.fingerprint(), false)
    }

    /// The file in which the member keeps the members of a group, for [`Client::recall`](crate::Client::recall).
    #[must_use]
    pub fn directory(&self, group: &GroupFile) -> PathBuf {
        self.home(group).join("directory.json")
    }

    pub(super) fn keys(&self) -> Result<Keys, Error> {
        let identity = |name| {
            let path = self.0.join(name);
            Identity::from_pkcs8(&read_pem(&path)?)
                .map_err(|error| Error::Invalid(format!("{}: {error}", path.display())))
        };
        Ok(Keys { replica: identity(REPLICA)?, relay: identity(RELAY)?, reader: self.reader()? })
    }

    /// The subfolder for a group. A party that has started with the wrong group file can start again with the right one.
    pub(super) fn home(&self, group: &GroupFile) -> PathBuf {
        self.0.join(hex::encode(&group.fingerprint()[..8]))
    }

    /// Creates the subfolder, and keeps other processes from running in it.
    pub(super) fn lock(&self, home: &Path) -> Result<File, Error> {
        self.check_owner()?;
        create(home)?;
        let lock = File::open(home).map_err(Error::at(home))?;
        match lock.try_lock() {
            Err(TryLockError::WouldBlock) => {
                Err(Error::Invalid(format!("the member in {} is running already", self.0.display())))
            }
            // Some network file systems can't lock a folder.
            Ok(()) | Err(TryLockError::Error(_)) => Ok(lock),
        }
    }

    /// The path of the journal, which is created once. A file beside the keys says that it was.
    pub(super) fn journal(
        &self,
        home: &Path,
        joined: &Configuration,
        index: ReplicaId,
    ) -> Result<PathBuf, Error> {
        let (journal, begun) = (home.join("journal"), home.with_extension("begun"));
        if !begun.exists() {
            match create_journal(&journal, joined, index) {
                Ok(()) | Err(JournalFailed::Exists { .. }) => write_file(&begun, b"", true)?,
                Err(error) => return Err(ServeFailed::from(error).into()),
            }
        }
        if journal.read_dir().is_ok_and(|mut files| files.next().is_some()) {
            return Ok(journal);
        }
        Err(amnesia(&format!("the journal in {} is gone", journal.display())))
    }
}

fn amnesia(cause: &str) -> Error {
    Error::Invalid(format!(
        "{cause}, so this member could contradict its own votes; make a new one in another folder with `quorate member init`, \
         and let the parties approve its card in place of this one"
    ))
}

/// The member's statement about the journal in its subfolder, if it has made one.
pub(super) fn debut(home: &Path) -> Result<Option<Debut>, Error> {
    let path = home.join(DEBUT);
    path.exists().then(|| read_json(&path, "what the member has written")).transpose()
}

pub(super) fn make_debut(home: &Path, replica: &Identity, group: &[u8; 32]) -> Result<Debut, Error> {
    let debut = Debut::new(replica, group, SeedRng::from_os().next_seed());
    write_file(&home.join(DEBUT), pretty(&debut).as_bytes(), false).map(|()| debut)
}

/// Fails if the member with this card is known to have begun another journal than its `own`.
pub(super) fn check_debut(directory: &Directory, card: &Card, own: Option<&Debut>) -> Result<(), Error> {
    if directory.debuts(&card.replica).all(|known| own.is_some_and(|own| own.repeats(known))) {
        return Ok(());
    }
    Err(amnesia(
        "the other members prove that these keys have run before, with a journal that is not in this folder",
    ))
}
