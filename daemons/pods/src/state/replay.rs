//! Gets a state back from the journals of a group, without running its replicas.
//!
//! The journals are only read, and no private key of a replica is used, so an old copy can't contradict a vote. One journal
//! proves the state at its last stable checkpoint. A later state counts if f + 1 journals replay to it, because one of these is
//! from a correct replica. `rescue` adds the library's salvage, for journals of which none is trusted.

use super::{Saved, StateModule};
use crate::program::Program;
use quorate_formats::{environment::StateKey, function::Function};
use quorate_pbft::{
    RecoveryFailed, Replica, ReplicaId, Sequence, Start,
    crypto::{Identity, Keychain, Principal, SeedRng},
    journal::{Journal, JournalPosition, JournalSetup, Opened, Owner, Record},
    membership::Chain,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
    sync::{Arc, OnceLock, atomic::Ordering},
};

/// The journal of one replica.
#[derive(Clone, Debug)]
pub struct JournalFolder {
    /// Its folder.
    pub path: PathBuf,
    /// The index of the replica.
    pub index: u32,
    /// The configurations up to the one that the replica has joined.
    pub chain: Chain,
}

struct Replay<'a> {
    function: Function,
    set: &'a str,
    key: &'a StateKey,
    /// A key that no group knows.
    identity: Identity,
}

/// How far one journal reaches.
struct Reach<'a> {
    journal: &'a JournalFolder,
    f: usize,
    stable: Option<Sequence>,
    executed: Sequence,
    digest: [u8; 32],
}

/// The newest state that these journals of a worker set prove. This blocks, and needs memory for one replica.
///
/// # Errors
/// When they prove none.
pub fn replay(
    function: Function,
    set: &str,
    key: &StateKey,
    journals: &[JournalFolder],
) -> io::Result<Saved> {
    // A backup reads the journals of many sets, and generating a key takes longer than reading small ones.
    static IDENTITY: OnceLock<Identity> = OnceLock::new();
    let identity = match IDENTITY.get() {
        Some(known) => known.clone(),
        None => {
            let new = Identity::generate(&mut SeedRng::from_os()).map_err(io::Error::other)?;
            IDENTITY.get_or_init(|| new).clone()
        }
    };
    let (replay, mut reaches) = (Replay { function, set, key, identity }, Vec::new());
    let mut why = "there are too few journals, and none has a checkpoint".to_owned();
    for journal in journals {
        match replay.reach(journal, Sequence(u64::MAX)) {
            Ok(reach) => reaches.push(reach),
            Err(error) => {
                tracing::warn!(journal = %journal.path.display(), %error, "can't get a state from a journal");
                why = error.to_string();
            }
        }
    }
    let stable = reaches
        .iter()
        .filter_map(|reach| Some((reach.stable?, reach.journal)))
        .max_by_key(|(stable, _)| *stable);
    let ends: BTreeSet<_> = reaches.iter().map(|reach| reach.executed).collect();
    for end in ends.into_iter().rev().take_while(|end| stable.is_none_or(|(stable, _)| *end > stable)) {
        if let Some(journal) = replay.confirmed(&reaches, end) {
            return state_of(&replay.open(journal, end)?);
        }
    }
    let backup = match stable {
        Some((stable, journal)) => replay.open(journal, stable)?.backup(),
        None => None,
    };
    let (version, backup) =
        backup.and_then(|backup| Some((backup.version()?, backup))).ok_or_else(|| io::Error::other(why))?;
    Saved::of(backup.into_state(), version)
}

fn state_of(replica: &Replica<Program>) -> io::Result<Saved> {
    Saved::of(replica.state().clone(), replica.version())
}

impl Replay<'_> {
    /// One of f + 1 journals that have the same state after a batch.
    fn confirmed<'a>(&self, reaches: &[Reach<'a>], end: Sequence) -> Option<&'a JournalFolder> {
        let f = reaches.iter().map(|reach| reach.f).max()?;
        let mut witnesses = BTreeMap::<_, BTreeSet<_>>::new();
        reaches.iter().filter(|reach| reach.executed >= end).find_map(|reach| {
            let digest = if reach.executed == end {
                reach.digest
            } else {
                self.reach(reach.journal, end).ok()?.digest
            };
            let same = witnesses.entry(digest).or_default();
            same.insert(reach.journal.index);
            (same.len() > f).then_some(reach.journal)
        })
    }

    fn reach<'a>(&self, journal: &'a JournalFolder, end: Sequence) -> io::Result<Reach<'a>> {
        let replica = self.open(journal, end)?;
        let digest = state_of(&replica)?.write(io::sink())?.sha256;
        let stable = replica.backup().map(|backup| backup.sequence());
        Ok(Reach {
            journal,
            f: replica.configuration().f as usize,
            stable,
            executed: replica.executed(),
            digest,
        })
    }

    /// Executes the batches of a journal up to `end`.
    fn open(&self, journal: &JournalFolder, end: Sequence) -> io::Result<Replica<Program>> {
        let Opened { first, records, copy, .. } = journal.read()?;
        let (joined, me) = (journal.chain.latest(), ReplicaId(journal.index));
        let keychain = Keychain::new(
            joined.scope(),
            joined.public_keys(),
            Principal::Replica(me),
            self.identity.clone(),
        );
        let records = (first.0..).map(JournalPosition).zip(committed_until(records, end));
        let start = Start::new(journal.chain.clone(), me, keychain, records).pages(copy);
        execute(self.function, self.set, self.key, |service| Replica::open(start, service))
    }
}

impl JournalFolder {
    /// Its records and pages. Its replica may still run.
    pub(super) fn read(&self) -> io::Result<Opened> {
        // A replica that waits for a quorum still has the lock of its folder. A pod has no folder for temporary files.
        let links = tempfile::tempdir().or_else(|_| tempfile::tempdir_in(self.path.join("..")))?;
        let mut segments = BTreeSet::new();
        for file in fs::read_dir(self.path.canonicalize()?)? {
            let file = file?;
            if file.file_name().as_encoded_bytes().starts_with(b".") {
                continue; // a Mac adds such files
            }
            let link = links.path().join(file.file_name());
            std::os::unix::fs::symlink(file.path(), &link)?;
            segments.extend(Some(link).filter(|link| link.extension().is_some_and(|it| it == "journal")));
        }
        let (joined, me) = (self.chain.latest(), ReplicaId(self.index));
        let owner = Owner { group: joined.group, configuration: joined.digest(), replica: me };
        let open = || Journal::open_with_pages(&JournalSetup::new(links.path()), owner, joined.scope());
        let mut opened = open();
        // An old copy may have brought back segments that the replica had deleted. Their names are positions with a fixed width.
        segments.pop_last();
        while opened.is_err()
            && let Some(oldest) = segments.pop_first()
        {
            fs::remove_file(oldest)?;
            opened = open().or(opened);
        }
        let [link, real] = [links.path(), &self.path].map(|folder| folder.display().to_string());
        opened.map_err(|error| io::Error::other(error.to_string().replace(&link, &real)))
    }
}

/// Gives a new service of a set to something that executes the batches of journals.
pub(super) fn execute<T>(
    function: Function,
    set: &str,
    key: &StateKey,
    run: impl FnOnce(Program) -> Result<T, RecoveryFailed>,
) -> io::Result<T> {
    let module = Arc::new(StateModule { key: Some(key.cipher()), ..StateModule::unloaded(set.into()) });
    let service = Program::of_state(function, Arc::clone(&module));
    // A faulty replica can have written anything, and must not keep the others from being read.
    let done = catch_unwind(AssertUnwindSafe(|| run(service)));
    if module.has_wrong_key.load(Ordering::Relaxed) {
        return Err(io::Error::other(
            "its environment variables need the identities/operator.der of its own platform",
        ));
    }
    done.map_err(|_| io::Error::other("the journal contradicts itself"))?.map_err(io::Error::other)
}

/// Lets a journal commit its batches up to `end`, and no later ones. A replica responds before it has stored that a batch is
/// committed, but not before it has stored that the batch is prepared. So the prepared batches of its last view count, too.
fn committed_until(records: Vec<Record>, end: Sequence) -> impl Iterator<Item = Record> {
    let last_view =
        records.iter().rposition(|record| matches!(record, Record::NewView(_) | Record::Succession(_)));
    let changed = records.into_iter().enumerate().flat_map(move |(place, record)| match record {
        Record::Committed { sequence, .. }
        | Record::Learned { sequence, .. }
        | Record::Checkpoint { sequence, .. }
            if sequence > end =>
        {
            [None, None]
        }
        Record::Prepared { view, sequence, digest } if sequence <= end && Some(place) > last_view => {
            [Some(record), Some(Record::Committed { view, sequence, digest })]
        }
        _ => [Some(record), None],
    });
    changed.flatten()
}
