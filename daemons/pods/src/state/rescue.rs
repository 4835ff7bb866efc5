//! Gets a state back from the volumes of a group, of which up to f may be forged.
//!
//! A volume names the members of its group beside its journal. A forged one could name keys of its own, and sign any state with
//! them. So the members come from the store's record or from a majority of the volumes, and the batches from the library's
//! [`salvage`], which finds every answered call in 2f + 1 journals.

use super::{
    Saved,
    replay::{JournalFolder, execute, replay},
};
use quorate_formats::{environment::StateKey, function::Function};
use quorate_pbft::{
    Configuration, ReplicaId, Sequence,
    journal::{Opened, Record, StateCopy},
    membership::Chain,
    salvage::{Remains, salvage},
};
use std::{
    cmp::Reverse,
    collections::BTreeSet,
    fs, io, mem,
    path::{Path, PathBuf},
};

/// The file on a volume with the configurations up to the one that its replica has joined.
pub const MEMBERS: &str = "members";
/// The folder of the journal there.
pub const JOURNAL: &str = "journal";

/// The files of a volume. Whose it is comes from the name of its claim, which no replica can change.
#[derive(Clone, Debug)]
pub struct VolumeFolder {
    /// The folder with [`MEMBERS`] and [`JOURNAL`].
    pub path: PathBuf,
    /// The index of the replica.
    pub index: u32,
    /// The number of the configuration that the replica has joined.
    pub joined: u64,
}

/// What volumes prove.
pub struct Rescued {
    /// The newest state.
    pub saved: Saved,
    /// Whether it is sure to have every call that was answered.
    pub is_whole: bool,
}

/// The newest state that these volumes of a worker set prove. `known` has its members, if the store knows them. This blocks.
///
/// # Errors
/// When they prove none.
pub fn rescue(
    function: Function,
    set: &str,
    key: &StateKey,
    known: Option<&Chain>,
    volumes: &[VolumeFolder],
) -> io::Result<Rescued> {
    let named = Vec::from_iter(volumes.iter().map(|volume| (volume.index, members_in(&volume.path))));
    let chain = trusted(known, &named)
        .ok_or_else(|| io::Error::other("too few of its volumes agree on the members of their group"))?;
    let journal = |volume: &VolumeFolder| {
        let chain = until(&chain, volume.joined)?;
        Some(JournalFolder { path: volume.path.join(JOURNAL), index: volume.index, chain })
    };
    let journals = Vec::from_iter(volumes.iter().filter_map(journal));
    let mut tried = BTreeSet::new();
    while let Some(remains) = with_one_copy(&journals, &mut tried) {
        if let Ok(found) = execute(function, set, key, |service| salvage(&chain, &remains, service))
            && found.unproven.is_none()
            && found.differs_at.is_none()
        {
            return Ok(Rescued { saved: Saved::of(found.state, found.version)?, is_whole: true });
        }
    }
    Ok(Rescued { saved: replay(function, set, key, &journals)?, is_whole: false })
}

fn members_in(volume: &Path) -> Option<Chain> {
    Chain::from_abridged_bytes(&fs::read(volume.join(MEMBERS)).ok()?).ok()
}

/// The configurations after the gap of an abridged chain.
fn configurations(chain: &Chain) -> impl Iterator<Item = &Configuration> {
    let latest = chain.latest().number;
    (latest - chain.successions().len() as u64..=latest).filter_map(|number| chain.get(number))
}

/// The chain that reaches furthest from a configuration which the store knows, or which the volumes of most replicas name.
fn trusted(known: Option<&Chain>, named: &[(u32, Option<Chain>)]) -> Option<Chain> {
    let chains = || named.iter().filter_map(|(index, chain)| Some((index, chain.as_ref()?)));
    let replicas = BTreeSet::from_iter(named.iter().map(|(index, _)| index)).len();
    let liars_max = known.map_or(0, |known| known.latest().f as usize).max(replicas / 2);
    let is_agreed = |it: &&Configuration| {
        let naming = chains().filter(|(_, chain)| chain.get(it.number) == Some(it));
        BTreeSet::from_iter(naming.map(|(index, _)| index)).len() > liars_max
    };
    let agreed = chains().flat_map(|(_, chain)| configurations(chain)).filter(is_agreed);
    let mut successions = Vec::from_iter(chains().flat_map(|(_, chain)| chain.successions()));
    successions.sort_by_key(|succession| succession.reconfigure.number);
    let firsts = agreed.map(|first| Chain::trusting(first.clone())).chain(known.cloned());
    let extended = firsts.map(|mut chain| {
        for succession in &successions {
            if succession.reconfigure.number > chain.latest().number {
                let _ = chain.extend((*succession).clone()); // it may be forged
            }
        }
        chain
    });
    extended.max_by_key(|chain| (chain.latest().number, Reverse(chain.genesis().number)))
}

/// The part of a chain that ends with a configuration.
fn until(chain: &Chain, number: u64) -> Option<Chain> {
    let mut part = Chain::trusting(configurations(chain).next()?.clone());
    for succession in chain.successions().iter().take_while(|it| it.reconfigure.number <= number) {
        part.extend(succession.clone()).ok()?;
    }
    (part.latest().number == number).then_some(part)
}

/// The readable journals, with the pages of only the one that has the newest copy of the state and was not tried yet. Those of
/// all might not fit into memory. `None` if none is left, or if they are too few to decide a batch.
fn with_one_copy(journals: &[JournalFolder], tried: &mut BTreeSet<usize>) -> Option<Vec<Remains>> {
    let (mut readable, mut newest) = (Vec::new(), None::<(Sequence, usize, StateCopy)>);
    for (place, journal) in journals.iter().enumerate() {
        let Ok(Opened { records, copy, .. }) = journal.read() else { continue };
        let copied = records.iter().rev().find_map(|record| match record {
            Record::SnapshotEnd(certificate) => Some(certificate.sequence),
            _ => None,
        });
        let copied = copied.unwrap_or(Sequence(0));
        if !tried.contains(&place) && newest.as_ref().is_none_or(|(best, ..)| *best < copied) {
            newest = Some((copied, place, copy));
        }
        readable.push((place, journal, records));
    }
    let f = journals.iter().map(|journal| journal.chain.latest().f as usize).min()?;
    let (_, holder, mut copy) = newest.filter(|_| readable.len() > 2 * f)?;
    tried.insert(holder);
    let remains = readable.into_iter().map(|(place, journal, records)| {
        let pages = if place == holder { mem::take(&mut copy) } else { StateCopy::default() };
        Remains::new(journal.chain.latest(), ReplicaId(journal.index), records, pages)
    });
    Some(remains.collect())
}
