//! Keeps copies of states on the volumes of their replicas, because the cluster service has no disk in Kubernetes.
//!
//! The replicas report what they have, and a copy exists while f + 1 of them do. Its name has its digest, so a replica can't send
//! another file for it. Each newcomer gets all copies from the others.

use crate::disks::group_of;
use bytes::Bytes;
use futures::{FutureExt, StreamExt, TryStreamExt, future::join_all, stream, stream::BoxStream};
use quorate_engines::Engine;
use quorate_formats::backup::copy_suffix;
use quorate_process::retry::until;
use quorate_records::{
    set::{Member, MemberState, SetRecord},
    states::{CHECKPOINT, States, holder, patiently, sets_of, within},
};
use quorate_transport::proto::{CopyName, KeepPart};
use sha2::{Digest as _, Sha256};
use std::{future::ready, sync::Arc, time::Duration};
use tokio::sync::Mutex;
use tonic::{Code, Status};

/// The least that a replica writes of a copy in a second, or it counts as failed.
const BYTES_PER_S_MIN: u64 = 4 << 20;

type Parts = BoxStream<'static, Result<Bytes, Status>>;

#[derive(Clone)]
pub(crate) struct Volumes {
    engine: Arc<Engine>,
    states: Arc<States>,
    /// Taken while copies are spread or discarded, so that a discarded one does not come back.
    turn: Arc<Mutex<()>>,
}

fn named(copy: &str) -> CopyName {
    CopyName { function: String::new(), copy: copy.into() }
}

/// The copies of `from` that ready replicas of `to` lack, with their sizes.
fn gaps<'a>(from: &'a SetRecord, to: &'a SetRecord) -> Vec<(&'a str, u64, &'a Member)> {
    let able = to.replicas.iter().filter(|it| it.state == MemberState::Ready && it.volume.is_some());
    let lacking =
        |(copy, size)| able.clone().filter(move |it| !it.has_copy(copy)).map(move |it| (copy, size, it));
    from.copies().into_iter().flat_map(lacking).collect()
}

impl Volumes {
    pub(crate) fn new(engine: Arc<Engine>, states: Arc<States>) -> Self {
        Self { engine, states, turn: Arc::default() }
    }

    /// Lets the replicas of a set write their own state, and returns the name of the copy. That is empty if they are of an earlier
    /// release.
    pub(super) async fn save(&self, set: &SetRecord) -> Result<String, Status> {
        let (sequence, size) = (self.states.checkpoint(set).await?, self.states.size(set).await);
        let order = KeepPart { sequence, size, bytes: Bytes::new() };
        let keep = |replica| self.keep(replica, order.clone(), stream::empty().boxed());
        self.agreed(set, join_all(set.replicas.iter().map(keep)).await).await
    }

    /// Gives a new group the copies of the former one, and one more with that group's last proven state, whose name this returns.
    pub(super) async fn inherit(&self, new: &SetRecord) -> Result<String, Status> {
        let sets = sets_of(self.engine.store(), new.function).await?;
        let Some(former) = holder(&sets).filter(|former| former.name != new.name) else {
            return Ok(String::new());
        };
        let former = self.states.responding(former.clone()).await;
        let turn = self.turn.lock().await;
        self.fill(&former, new).await;
        drop(turn);
        let first = KeepPart { size: self.states.size(&former).await, ..KeepPart::default() };
        let mut skipped = 0;
        loop {
            let mut names = Vec::new();
            for replica in &new.replicas {
                let state = self.states.saved(&former, 0, skipped).await?;
                names.push(self.keep(replica, first.clone(), state.boxed()).await);
            }
            match self.agreed(new, names).await {
                Err(status) if status.code() != Code::ResourceExhausted => skipped += 1,
                end => return end,
            }
        }
    }

    async fn keep(&self, replica: &Member, first: KeepPart, file: Parts) -> Result<String, Status> {
        let mut volume = self.states.volume_of(replica)?;
        let patience = CHECKPOINT + Duration::from_secs(first.size / BYTES_PER_S_MIN);
        // The replica notices a file that ends early.
        let rest =
            file.scan((), |(), part| ready(part.ok())).map(|bytes| KeepPart { bytes, ..KeepPart::default() });
        let parts = stream::iter([first]).chain(rest);
        Ok(within(patience, volume.keep(parts).boxed()).await?.into_inner().copy)
    }

    /// The name that all but f replicas have given their copies, once the record of their set has it. Other copies are deleted.
    async fn agreed(&self, set: &SetRecord, names: Vec<Result<String, Status>>) -> Result<String, Status> {
        let enough = set.voters().len() - set.replication.faulty() as usize;
        let written = || names.iter().flatten();
        let agreed = written().find(|name| written().filter(|other| other == name).count() >= enough);
        for (replica, name) in set.replicas.iter().zip(&names) {
            if let Some(name) =
                name.as_ref().ok().filter(|name| Some(*name) != agreed && !replica.has_copy(name))
            {
                let _ = self.delete(replica, name).await; // it only takes room
            }
        }
        let failures = || names.iter().filter_map(|name| name.as_ref().err());
        let failed = |code| failures().filter(move |status| status.code() == code);
        let many = |code| failed(code).nth(set.replication.faulty() as usize);
        match (agreed, many(Code::ResourceExhausted), many(Code::Unimplemented)) {
            (Some(name), ..) => {
                self.await_record(set, |now| now.copies().contains_key(name.as_str())).await;
                Ok(name.clone())
            }
            (None, Some(full), _) => Err(full.clone()),
            (None, None, Some(_)) => Ok(String::new()),
            _ => {
                Err(failures().next().cloned().unwrap_or_else(|| Status::unavailable("their copies differ")))
            }
        }
    }

    async fn record(&self, set: &SetRecord) -> Option<SetRecord> {
        SetRecord::table(self.engine.store()).get(&set.name).await.ok()?
    }

    /// Waits a while for the reports of the replicas.
    async fn await_record(&self, set: &SetRecord, is_reached: impl Fn(&SetRecord) -> bool) {
        until(|| self.record(set), |now| now.as_ref().is_some_and(&is_reached)).await;
    }

    /// The newest set of the function whose replicas have this copy.
    pub(super) async fn set_with(&self, name: &CopyName) -> Result<Option<SetRecord>, Status> {
        let sets = SetRecord::table(self.engine.store()).list().await;
        let sets = sets.map_err(|error| Status::unavailable(error.to_string()))?.readable.into_values();
        let with_id = sets.filter_map(|set| {
            let (function, id) = group_of(&set.name, "0")?;
            (function == name.function && set.copies().contains_key(name.copy.as_str())).then_some((id, set))
        });
        Ok(with_id.max_by_key(|(id, _)| *id).map(|(_, set)| set))
    }

    /// The file of a copy, from a replica that has just sent the right one.
    pub(super) async fn read(&self, set: &SetRecord, copy: &str) -> Result<Parts, Status> {
        let mut holders = Vec::from_iter(set.replicas.iter().filter(|replica| replica.has_copy(copy)));
        // One that lies only the second time must not be the first each time.
        let first = usize::from(uuid::Uuid::now_v7().as_bytes()[15]) % holders.len().max(1);
        holders.rotate_left(first);
        let mut failed = Status::not_found("no replica has this copy");
        for replica in holders {
            match async { self.checked(replica, copy).await?.try_for_each(|_| ready(Ok(()))).await }.await {
                Ok(()) => return self.checked(replica, copy).await,
                Err(status) => failed = status,
            }
        }
        Err(failed)
    }

    /// What a replica sends. It ends with an error unless it has the digest in the name.
    async fn checked(&self, replica: &Member, copy: &str) -> Result<Parts, Status> {
        let parts = within(CHECKPOINT, self.states.volume_of(replica)?.read(named(copy))).await?;
        let parts = patiently(parts.into_inner().map_ok(|part| part.bytes)).boxed();
        let start = (parts, Sha256::new(), copy.to_owned());
        let checked =
            stream::try_unfold(start, async |(mut parts, digest, copy)| match parts.try_next().await? {
                Some(part) => Ok(Some((part.clone(), (parts, digest.chain_update(part), copy)))),
                None if copy.ends_with(&copy_suffix(&digest.finalize().into())) => Ok(None),
                None => Err(Status::data_loss("a replica has sent a damaged copy")),
            });
        Ok(checked.boxed())
    }

    async fn delete(&self, replica: &Member, copy: &str) -> Result<(), Status> {
        within(CHECKPOINT, self.states.volume_of(replica)?.discard(named(copy))).await.map(drop)
    }

    pub(super) async fn discard(&self, set: &SetRecord, copy: &str) -> Result<(), Status> {
        let _turn = self.turn.lock().await;
        let deleted = join_all(set.replicas.iter().map(|replica| self.delete(replica, copy))).await;
        let mut failures = deleted.into_iter().filter_map(Result::err);
        if let Some(failure) = failures.nth(set.replication.faulty() as usize) {
            return Err(failure);
        }
        self.await_record(set, |now| !now.copies().contains_key(copy)).await;
        Ok(())
    }

    /// Begins to give the replicas of a set the copies that they lack, unless such work is under way.
    pub(crate) fn spread(&self, set: &SetRecord) {
        if !gaps(set, set).is_empty()
            && let Ok(turn) = Arc::clone(&self.turn).try_lock_owned()
        {
            let (volumes, set) = (self.clone(), set.clone());
            tokio::spawn(async move {
                if let Some(set) = volumes.record(&set).await {
                    volumes.fill(&set, &set).await;
                }
                drop(turn);
            });
        }
    }

    async fn fill(&self, from: &SetRecord, to: &SetRecord) {
        for (copy, size, replica) in gaps(from, to) {
            if replica.volume.as_ref().is_some_and(|volume| volume.disk.room_bytes() < size) {
                continue; // the platform's health tells of such a volume
            }
            let first = KeepPart { size, ..KeepPart::default() };
            match async { self.keep(replica, first, self.read(from, copy).await?).await }.await {
                Ok(name) if name == copy => tracing::info!(pod = replica.pod, copy, "gave a replica a copy"),
                Ok(other) => drop(self.delete(replica, &other).await),
                Err(status) => {
                    tracing::warn!(
                        pod = replica.pod,
                        copy,
                        error = status.message(),
                        "can't give a replica a copy"
                    )
                }
            }
        }
    }
}
