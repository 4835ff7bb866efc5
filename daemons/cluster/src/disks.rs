//! The journals and snapshots of states in a platform's folder, whether or not its store knows them.
//!
//! ```text
//! sets/account-s1-0/LIFE/account-s1-0-replica-2/journal/     a replica's journal
//! sets/account-s1-0/LIFE/account-s1-0-replica-2/label.json   whose it is, and how old
//! states/account-s1.backup                                   the snapshot in a backup
//! states/account-s1.EPOCH-RANDOM.state                       a state that a restore has replaced
//! ```

use crate::label::{Label, newest_stamp};
use quorate_formats::{
    environment::EnvironmentKey,
    function::{Function, is_of_state, version_in},
    group::life,
    hex,
};
use quorate_lifecycle::{Found, GroupId, recovery};
use quorate_pbft::membership::Chain;
use quorate_pods::state::{JournalFolder, Saved, replay};
use quorate_process::machine::Disk;
use quorate_records::states::StateRecord;
use quorate_transport::pod::PodSpec;
use std::{
    fs, io,
    path::{Path, PathBuf},
};

/// The journals of one group.
#[derive(Clone, Debug)]
pub(crate) struct Journals {
    /// The function, as it was deployed.
    pub(crate) function: String,
    pub(crate) set: String,
    pub(crate) life: String,
    pub(crate) found: Found,
    /// `None` for volumes.
    pub(crate) folder: Option<PathBuf>,
    /// Why their folder can't be read.
    pub(crate) error: Option<String>,
}

/// The deployed name and the group of a stateful set.
pub(crate) fn group_of(set: &str, life: &str) -> Option<(String, GroupId)> {
    let (function, number) = set.rsplit_once('-').filter(|(function, _)| is_of_state(function))?;
    let (name, since) = version_in(function)?;
    Some((name, GroupId { since, number: number.parse().ok()?, life: u64::from_str_radix(life, 16).ok()? }))
}

/// The content of a folder, sorted. Only a folder that does not exist is empty without having been read.
pub(crate) fn entries(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let mut all = match fs::read_dir(folder) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Vec::new()
        }
        Err(error) => return Err(io::Error::new(error.kind(), format!("{}: {error}", folder.display()))),
        Ok(listed) => listed.map(|entry| Ok(entry?.path())).collect::<io::Result<_>>()?,
    };
    all.sort();
    Ok(all)
}

pub(crate) fn name_of(path: &Path) -> &str {
    path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
}

/// The size of a file, or of all files in a folder.
pub(crate) fn size(path: &Path) -> u64 {
    match path.metadata() {
        Ok(about) if about.is_file() => about.len(),
        _ => entries(path).unwrap_or_default().iter().map(|entry| size(entry)).sum(),
    }
}

/// What the cluster service leaves free in a folder because it runs in a pod. By default, a kubelet evicts pods when less than 15 % of
/// its disk is free (<https://kubernetes.io/docs/concepts/scheduling-eviction/node-pressure-eviction/>). The limit is that share of
/// the usual nodes, so that a very large disk stays usable.
pub(crate) fn spare_bytes(folder: &Path) -> u64 {
    let disk = std::env::var_os("KUBERNETES_SERVICE_HOST").and_then(|_| Disk::of(folder));
    disk.map_or(0, |disk| (disk.total_bytes / 100 * 15).min(15 << 30))
}

/// The function and the first version of the state in a snapshot, by the file's name.
pub(crate) fn state_in(snapshot: &Path) -> Option<(String, u32)> {
    name_of(snapshot).split('.').next().and_then(version_in)
}

/// The functions that have snapshots.
pub(crate) fn saved_functions(state: &Path) -> impl Iterator<Item = String> + use<> {
    entries(&state.join("states")).unwrap_or_default().into_iter().filter_map(|file| Some(state_in(&file)?.0))
}

/// The snapshots of a function.
pub(crate) fn snapshots(state: &Path, function: &str) -> io::Result<Vec<PathBuf>> {
    let mut all = entries(&state.join("states"))?;
    all.retain(|file| state_in(file).is_some_and(|(name, _)| name == function));
    Ok(all)
}

impl Journals {
    pub(crate) fn on_volumes(set: String, life: String) -> Option<Self> {
        let (function, id) = group_of(&set, &life)?;
        Some(Self { function, set, life, found: Found { id, stamp: 0, epoch: 0 }, folder: None, error: None })
    }

    /// Those of all states. A folder that can't be read counts as having some.
    pub(crate) fn find(state: &Path) -> io::Result<Vec<Self>> {
        let mut all = Vec::new();
        for set in entries(&state.join("sets"))? {
            let Some(unknown) = Self::on_volumes(name_of(&set).into(), "0".into()) else { continue };
            let lives = entries(&set)
                .inspect_err(|error| all.push(Self { error: Some(error.to_string()), ..unknown }));
            for folder in lives.unwrap_or_default() {
                let Some(mut group) = Self::on_volumes(name_of(&set).into(), name_of(&folder).into()) else {
                    continue;
                };
                let replicas = entries(&folder)
                    .inspect_err(|error| group.error = Some(error.to_string()))
                    .unwrap_or_default();
                group.found.stamp = replicas.iter().map(|replica| newest_stamp(replica)).max().unwrap_or(0);
                group.found.epoch = replicas
                    .iter()
                    .filter_map(|replica| Some(Label::read(replica)?.epoch))
                    .max()
                    .unwrap_or(0);
                if group.found.stamp > 0
                    || group.error.is_some()
                    || replicas
                        .iter()
                        .any(|replica| replica.join("journal").try_exists().unwrap_or(replica.is_dir()))
                {
                    all.push(Self { folder: Some(folder), ..group });
                }
            }
        }
        Ok(all)
    }

    /// Whether a recovery of this function may take their state.
    pub(crate) fn counts_for(&self, function: &str, record: &StateRecord) -> bool {
        self.function == function && recovery::counts(&record.life, self.found.id)
    }

    /// Their name in commands.
    pub(crate) fn name(&self) -> String {
        format!("{}.{}", self.set, self.life)
    }

    /// The newest state that they prove. This blocks.
    pub(crate) fn replay(&self, state: &Path, key: &EnvironmentKey) -> io::Result<Saved> {
        // Earlier releases wrote no labels, but the last specification of a pod has the same facts.
        let of_pod = |replica: &Path| {
            let spec =
                PodSpec::read(&state.join("pods").join(name_of(replica)).with_extension("json")).ok()?;
            Label::of(&spec).filter(|_| life(spec.genesis.as_deref()) == self.life)
        };
        let journal = |replica: &PathBuf| {
            let Label { index, chain, .. } = Label::read(replica).or_else(|| of_pod(replica))?;
            let chain = Chain::from_abridged_bytes(&hex::decode(&chain)?).ok()?;
            Some(JournalFolder { path: replica.join("journal"), index, chain })
                .filter(|journal| journal.path.exists())
        };
        let function =
            Function::of_state(&self.function, self.found.id.since).ok_or(io::ErrorKind::InvalidData)?;
        let replicas = entries(self.folder.as_ref().ok_or(io::ErrorKind::Unsupported)?)?;
        replay(
            function,
            &self.set,
            &key.for_state(function.name()),
            &Vec::from_iter(replicas.iter().filter_map(journal)),
        )
    }
}
