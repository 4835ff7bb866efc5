//! Keeps copies of states on the volumes of their replicas, because the cluster service has no disk in Kubernetes.
//!
//! The replicas report what they have, and a copy exists while f + 1 of them do. Its name has its digest, so a replica can't send
//! another file for it. Each newcomer gets all copies from the others.

use crate::disks::group_of;
use bytes::Bytes;
use futures::{
    FutureExt, StreamExt, TryStreamExt,
    future::join_all,
    stream,
    stream::{BoxStream, FuturesUnordered},
};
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
use tokio::{sync::Mutex, time::timeout};
use tonic::{Code, Status};

/// The least that a replica writes of a copy in a second, or it counts as failed.
const BYTES_PER_S_MIN: u64 = 4 << 20;

/// How long a copy waits for the last replicas once enough have it.
const GRACE: Duration = Duration::from_secs(1);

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

/// How long a replica may take to read or write a copy.
fn time_for(size: u64) -> Duration {
    CHECKPOINT + Duration::from_secs(size / BYTES_PER_S_MIN)
}

/// Passes on no more than `size` bytes, and the last ones only if the file has the digest in the name. Otherwise, it ends with an
/// error.
fn checked(parts: Parts, copy: &str, size: u64) -> Parts {
    let start = (parts, Sha256::new(), size, copy.to_owned());
    let checked = stream::try_unfold(start, |(mut parts, mut digest, left, copy)| async move {
        if left == 0 {
            return Ok(None);
        }
        let damaged = || Status::data_loss("a replica has sent a damaged copy");
        let part = parts.try_next().await?.ok_or_else(damaged)?;
        let left = left.checked_sub(part.len() as u64).ok_or_else(damaged)?;
        digest.update(&part);
        if left == 0 && !copy.ends_with(&copy_suffix(&digest.clone().finalize().into())) {
            return Err(damaged());
        }
        Ok(Some((part, (parts, digest, left, copy))))
    });
    checked.boxed()
}

/// The name that all but f of a set's replicas have given their copies.
fn agreed_name<'a>(set: &SetRecord, names: &'a [Result<String, Status>]) -> Option<&'a String> {
    let (enough, written) =
        (set.voters().len() - set.replication.faulty() as usize, || names.iter().flatten());
    written().find(|name| written().filter(|other| other == name).count() >= enough)
}

/// The copies of `from` that ready replicas of `to` lack and have room for, with their sizes.
fn gaps<'a>(from: &'a SetRecord, to: &'a SetRecord) -> Vec<(&'a str, u64, &'a Member)> {
    let mut gaps = Vec::new();
    for (copy, size) in from.copies() {
        let has_room = |it: &&Member| it.volume.as_ref().is_some_and(|it| it.disk.room_bytes() >= size);
        let lacking = to.replicas.iter().filter(|it| it.state == MemberState::Ready && !it.has_copy(copy));
        gaps.extend(lacking.filter(has_room).map(|replica| (copy, size, replica)));
    }
    gaps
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
        let keep = |(index, replica)| {
            self.keep(replica, order.clone(), stream::empty().boxed()).map(move |name| (index, name))
        };
        let mut keeping: FuturesUnordered<_> = set.replicas.iter().enumerate().map(keep).collect();
        let mut names = vec![Err(Status::unavailable("a replica is slow")); set.replicas.len()];
        // Writes wait meanwhile, so a slow replica gets its copy from the others.
        while let Ok(Some((index, name))) =
            timeout(if agreed_name(set, &names).is_some() { GRACE } else { Duration::MAX }, keeping.next())
                .await
        {
            names[index] = name;
        }
        self.agreed(set, names).await
    }

    /// Gives a new group the copies of the former one, as far as its replicas still run.
    pub(super) async fn inherit(&self, new: &SetRecord) -> Result<(), Status> {
        let sets = sets_of(self.engine.store(), new.function).await?;
        if let Some(former) = holder(&sets).filter(|former| former.name != new.name) {
            let former = self.states.responding(former.clone()).await;
            let _turn = self.turn.lock().await;
            self.fill(&former, new).await;
        }
        Ok(())
    }

    async fn keep(&self, replica: &Member, first: KeepPart, file: Parts) -> Result<String, Status> {
        let mut volume = self.states.volume_of(replica)?;
        let patience = time_for(first.size);
        // The replica notices a file that ends early.
        let rest =
            file.scan((), |(), part| ready(part.ok())).map(|bytes| KeepPart { bytes, ..KeepPart::default() });
        let parts = stream::iter([first]).chain(rest);
        Ok(within(patience, volume.keep(parts).boxed()).await?.into_inner().copy)
    }

    /// The name that all but f replicas have given their copies, once the record of their set has it. Other copies are deleted.
    async fn agreed(&self, set: &SetRecord, names: Vec<Result<String, Status>>) -> Result<String, Status> {
        let agreed = agreed_name(set, &names);
        for (replica, name) in set.replicas.iter().zip(&names) {
            if let Some(name) =
                name.as_ref().ok().filter(|name| Some(*name) != agreed && !replica.has_copy(name))
            {
                let (volumes, replica, name) = (self.clone(), replica.clone(), name.clone());
                tokio::spawn(async move { volumes.delete(&replica, &name).await });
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
        let size = set.copies().get(copy).copied().unwrap_or(0);
        let mut holders = Vec::from_iter(set.replicas.iter().filter(|replica| replica.has_copy(copy)));
        // One that lies only the second time must not be the first each time.
        let first = usize::from(uuid::Uuid::now_v7().as_bytes()[15]) % holders.len().max(1);
        holders.rotate_left(first);
        let mut failed = Status::not_found("no replica has this copy");
        for replica in holders {
            let trial =
                async { self.checked(replica, copy, size).await?.try_for_each(|_| ready(Ok(()))).await };
            match within(time_for(size), trial).await {
                Ok(()) => return self.checked(replica, copy, size).await,
                Err(status) => failed = status,
            }
        }
        Err(failed)
    }

    async fn checked(&self, replica: &Member, copy: &str, size: u64) -> Result<Parts, Status> {
        let parts = within(CHECKPOINT, self.states.volume_of(replica)?.read(named(copy))).await?;
        Ok(checked(patiently(parts.into_inner().map_ok(|part| part.bytes)).boxed(), copy, size))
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
            let first = KeepPart { size, ..KeepPart::default() };
            match async { self.keep(replica, first, self.read(from, copy).await?).await }.await {
                Ok(_) => tracing::info!(pod = replica.pod, copy, "gave a replica a copy"),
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

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_formats::backup::copy_name;

    #[tokio::test]
    async fn the_end_of_a_file_passes_only_with_the_size_and_the_digest_of_its_copy() {
        let copy = copy_name("bank-s1", 1, &Sha256::digest("abcd").into());
        for (sent, passed, is_whole) in [
            (&["ab", "cd"][..], "abcd", true),
            (&["ab", "ce"], "ab", false),
            (&["ab", "cde"], "ab", false),
            (&["abc"], "abc", false),
        ] {
            let parts = stream::iter(sent.iter().map(|part| Ok(Bytes::from_static(part.as_bytes())))).boxed();
            let got: Vec<_> = checked(parts, &copy, 4).collect().await;
            let bytes = Vec::from_iter(got.iter().flatten().flatten().copied());
            assert_eq!((&*bytes, got.iter().all(Result::is_ok)), (passed.as_bytes(), is_whole), "{sent:?}");
        }
    }
}
