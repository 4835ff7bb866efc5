//! Fetches the journals of a group from its volumes, and gets the state out of them.
//!
//! A replica that runs sends its own files. For any other volume, the backend starts a reader.

use super::unavailable;
use crate::{
    backend::{Backend, Reader, ReplicaVolume},
    disks::{Journals, spare_bytes},
    scratch::Scratch,
};
use futures::future::join_all;
use quorate_engines::Engine;
use quorate_formats::{environment::EnvironmentKey, function::Function};
use quorate_pods::state::{JOURNAL, MEMBERS, NO_STATE, Rescued, VolumeFolder, rescue};
use quorate_process::{machine::Disk, retry::until};
use quorate_records::{
    set::{Member, MemberState, SetRecord, life},
    states::{CHECKPOINT, States, within},
    table::catch_unreadable,
};
use quorate_transport::proto::FilePart;
use std::{
    collections::BTreeMap,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};
use tokio::{
    fs::{self, File},
    io::AsyncWriteExt,
    sync::Mutex,
    task::spawn_blocking,
    time::{Instant, timeout_at},
};
use tonic::{Status, Streaming};

/// More than the files of the largest state, so that a faulty replica can't send for ever.
const BYTES_MAX: u64 = 16 << 30;
/// The least that a file counts.
const FILE_BYTES_MIN: u64 = 64 << 10;
/// The least that a pod sends in a second, on average.
const BYTES_PER_S_MIN: f64 = (1 << 20) as f64;

#[derive(Clone)]
pub(crate) struct Salvage {
    engine: Arc<Engine>,
    backend: Arc<dyn Backend>,
    states: Arc<States>,
    /// The folder for the fetched files.
    data: PathBuf,
    /// One salvage runs at a time, because it needs the memory of a replica, and a volume can be on only one node.
    turn: Arc<Mutex<()>>,
}

/// The ways to the journal of one replica.
#[derive(Default)]
struct Ways<'a> {
    member: Option<&'a Member>,
    volume: Option<&'a ReplicaVolume>,
}

/// Whether a path that a pod has sent is one of a volume's.
fn is_expected(path: &str) -> bool {
    let is_plain = |name: &str| !name.is_empty() && !name.starts_with('.') && !name.contains('/');
    path == MEMBERS || path.split_once('/').is_some_and(|(folder, name)| folder == JOURNAL && is_plain(name))
}

/// Writes the files that a pod sends to a folder, in place of what that has.
async fn receive(mut parts: Streaming<FilePart>, folder: &Path) -> Result<(), Status> {
    let _ = fs::remove_dir_all(folder).await; // it exists only after a failed attempt
    fs::create_dir_all(folder.join(JOURNAL)).await?;
    let (began, spare, mut bytes) = (Instant::now(), spare_bytes(folder), 0);
    loop {
        let end = began + CHECKPOINT + Duration::from_secs_f64(bytes as f64 / BYTES_PER_S_MIN);
        let next = timeout_at(end, within(CHECKPOINT, parts.message())).await;
        let Some(part) = next.map_err(|_| unavailable("its files arrive too slowly"))?? else {
            return Ok(());
        };
        bytes += FILE_BYTES_MIN.max(part.bytes.len() as u64);
        if bytes > BYTES_MAX || !is_expected(&part.path) {
            return Err(Status::data_loss("it has other files than a replica writes"));
        }
        if Disk::of(folder).is_some_and(|disk| disk.room_bytes() < spare + part.bytes.len() as u64) {
            return Err(Status::resource_exhausted(
                "the node of the cluster service has no room for its files",
            ));
        }
        let mut file = File::options().append(true).create(true).open(folder.join(&part.path)).await?;
        file.write_all(&part.bytes).await?;
        file.flush().await?;
    }
}

/// The state of the last of these groups that has had one. The names of the claims give their order, because a forged volume
/// of an earlier group could claim any age.
///
/// # Errors
/// As `state_of`, and if only an earlier group may be left.
pub(super) async fn newest<State, F: Future<Output = Result<io::Result<State>, Status>>>(
    mut groups: Vec<Journals>,
    state_of: impl Fn(Journals) -> F,
) -> Result<io::Result<State>, Status> {
    // A new group gets a higher number than all volumes of its function, whichever version their state began with.
    groups.sort_by_key(|group| (group.found.id.number, group.found.id.since));
    while let Some(group) = groups.pop() {
        let set = group.set.clone();
        let error = match state_of(group).await? {
            Ok(state) => return Ok(Ok(state)),
            Err(error) => error,
        };
        if groups.is_empty() {
            return Ok(Err(io::Error::other(format!("{set}: {error}"))));
        } else if error.kind() != NO_STATE {
            return Err(Status::aborted(format!(
                "{set}: {error}; `quorate functions states` lists older copies, which `quorate functions save --copy` writes to a file"
            )));
        }
    }
    Ok(Err(io::Error::other("it has no volumes")))
}

impl Salvage {
    pub(crate) fn new(
        engine: Arc<Engine>,
        backend: Arc<dyn Backend>,
        states: Arc<States>,
        data: PathBuf,
    ) -> Self {
        Self { engine, backend, states, data, turn: Arc::default() }
    }

    /// The newest state that the volumes of a group prove, or why they prove none.
    ///
    /// # Errors
    /// With the code `Aborted` if that state may lack calls which are on a volume that can't be read now.
    pub(super) async fn state_of(
        &self,
        group: &Journals,
        key: &EnvironmentKey,
    ) -> Result<io::Result<Rescued>, Status> {
        let turn = Arc::clone(&self.turn).lock_owned().await;
        let function = Function::of_state(&group.function, group.found.id.since)
            .ok_or_else(|| Status::not_found("no function has that name"))?;
        let record = catch_unreadable(SetRecord::table(self.engine.store()).get(&group.set).await);
        let record = record.map_err(unavailable)?.ok().flatten();
        let record = record.filter(|set| life(set.genesis.as_deref()) == group.life);
        let volumes = self.backend.volumes_of(&group.set, &group.life).await.map_err(unavailable)?;

        let mut replicas = BTreeMap::<_, Ways<'_>>::new();
        for volume in &volumes {
            replicas.entry((volume.index, volume.joined)).or_default().volume = Some(volume);
        }
        if let Some(set) = &record {
            for (index, member) in (0..).zip(&set.replicas).filter(|(_, it)| it.state == MemberState::Ready) {
                replicas.entry((index, set.joined(index))).or_default().member = Some(member);
            }
        }
        let scratch = Scratch::new(&self.data)?;
        let fetched = join_all(replicas.iter().map(async |(&(index, joined), ways)| {
            let path = scratch.path().join(format!("replica-{index}.{joined}"));
            Ok(self.fetch(ways, &path).await?.then_some(VolumeFolder { path, index, joined }))
        }));
        let (mut folders, mut failures) = (Vec::new(), Vec::<String>::new());
        for outcome in fetched.await {
            match outcome {
                Ok(folder) => folders.extend(folder),
                Err(why) => failures.push(why),
            }
        }

        let (set, known) = (group.set.clone(), record.as_ref().and_then(SetRecord::chain));
        let key = key.for_state(function.name());
        let rescued = spawn_blocking(move || {
            let _kept = (turn, scratch);
            rescue(function, &set, &key, known.as_ref(), &folders)
        });
        match (rescued.await.map_err(unavailable)?, failures.is_empty()) {
            (Ok(rescued), has_all) if has_all || rescued.is_whole => Ok(Ok(rescued)),
            (Err(error), _) if record.is_some_and(|set| set.is_waiting) => {
                Ok(Err(io::Error::new(NO_STATE, error)))
            }
            (Err(error), has_all) if has_all || error.kind() == NO_STATE => Ok(Err(error)),
            _ => Err(Status::aborted(format!(
                "{}; the other volumes may lack calls, so try again, or delete the claim of a volume that is lost",
                failures.join("; ")
            ))),
        }
    }

    /// Fetches the files of one replica. Returns whether it has any, or why its volume can't be read.
    async fn fetch(&self, ways: &Ways<'_>, folder: &Path) -> Result<bool, String> {
        if let Some(Member { pod, address: Some(address), .. }) = ways.member
            && let Ok(parts) = self.states.journal_at(pod, address).await
            && receive(parts, folder).await.is_ok()
        {
            return Ok(true);
        }
        let Some(volume) = ways.volume else { return Ok(false) };
        let read = async {
            let reader = self.backend.read_volume(volume).await.map_err(unavailable)?;
            let parts = until(|| self.states.journal_at(Reader::POD, &reader.address), Result::is_ok).await?;
            receive(parts, folder).await
        };
        read.await.map(|()| true).map_err(|status| {
            tracing::warn!(volume = volume.name, error = status.message(), "can't read a volume");
            format!("the volume {} can't be read ({:.300})", volume.name, status.message())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The set whose state is chosen, if the volumes of the newest one fail in this way.
    async fn chosen(failure: Option<io::ErrorKind>) -> Result<String, Status> {
        let group = |set: &str| Journals::on_volumes(set.into(), "1".into()).unwrap();
        let groups = ["bank-s3-9", "bank-s1-10", "bank-s1-2"].map(group).into();
        let state_of = async |group: Journals| match failure {
            Some(kind) if group.set == "bank-s1-10" => Ok(Err(kind.into())),
            _ => Ok(Ok(group.set)),
        };
        newest(groups, state_of).await.map(Result::unwrap)
    }

    #[tokio::test]
    async fn an_earlier_group_counts_only_if_the_newest_one_never_had_a_state() {
        assert_eq!(chosen(None).await.unwrap(), "bank-s1-10");
        assert_eq!(chosen(Some(NO_STATE)).await.unwrap(), "bank-s3-9");
        let damaged = chosen(Some(io::ErrorKind::InvalidData)).await.unwrap_err();
        assert_eq!(damaged.code(), tonic::Code::Aborted);
        assert!(damaged.message().starts_with("bank-s1-10: "), "{damaged}");
    }

    #[test]
    fn a_pod_can_write_only_to_the_folder_of_its_own_files() {
        assert!(["members", "journal/00000000000000000001.journal"].into_iter().all(is_expected));
        for path in
            ["", "journal", "journal/", "journal/..", "journal/a/b", "../members", "/members", "copies/a"]
        {
            assert!(!is_expected(path), "{path}");
        }
    }
}
