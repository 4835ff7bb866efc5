//! Gets the states of sets that sleep on volumes, which only their own pods can read.
//!
//! A state that has not changed comes from an earlier backup. The others wake a few at a time, and go back to sleep once their
//! states are read. A file counts if its set sleeps at the moment of the backup with the same time of its last change.

use super::{
    error::{BackupError, writing},
    files::state_folder,
    listing::Listing,
    survey::{Holder, State, Survey},
    vault::Vault,
};
use crate::copies::receive;
use futures::{StreamExt, stream};
use quorate_engines::{clock, store::Store};
use quorate_formats::{
    backup, hex,
    state::{Heritage, Order, Reply},
};
use quorate_pods::state::inspect;
use quorate_records::states::{States, Summons, newest_set, within};
use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};
use tempfile::TempDir;
use tonic::Status;

/// How many sleepers wake or are downloaded at once.
const AT_ONCE: usize = 4;
/// How long a sleeper may take to get its turn, its nodes and its volumes.
const WAKE: Duration = Duration::from_secs(5 * 60);
/// The time limit for a question to a group, and the pause before the next.
const ASK: Duration = Duration::from_secs(1);
/// How far the clocks of nodes may differ. The agreed time stands still while it is ahead of the primary's clock, so only a state
/// that was read later than this after its last change gets another time with its next one.
const SKEW_MS: u64 = 2000;

/// The states that were got.
pub(super) struct Summoned<'a> {
    vault: Option<&'a Vault>,
    files: TempDir,
    /// By the deployed name.
    got: BTreeMap<String, Result<Heritage, String>>,
    /// Those of the functions that have to stay awake until the backup ends.
    kept: Vec<Summons>,
}

/// Whether a saved state is the one with which a set sleeps.
fn is_current(saved: &Heritage, State { holder, record, .. }: &State) -> bool {
    let Holder::Sleeper(set, _) = holder else { return false };
    let same_epoch = saved.lineage.as_ref().zip(record.lineage.as_ref());
    same_epoch.is_some_and(|(its, own)| (its.id, its.epoch) == (own.id, own.epoch))
        && set.sleep.is_some_and(|sleep| sleep.changed_ms == saved.origin.changed_ms)
}

impl<'a> Summoned<'a> {
    /// Its files wait in the folder of the backup until this is dropped.
    pub(super) fn new(vault: Option<&'a Vault>, backup: &Path) -> Result<Self, BackupError> {
        let files = tempfile::tempdir_in(backup).map_err(writing(backup))?;
        Ok(Self { vault, files, got: BTreeMap::new(), kept: Vec::new() })
    }

    fn file(&self, state: &State) -> PathBuf {
        self.files.path().join(state.function.name())
    }

    /// Gets those that it lacks. One that could not wake is not tried again.
    pub(super) async fn get(&mut self, survey: &Survey, store: &dyn Store, states: &States) {
        let lacks = |(name, state): &(&String, &State)| {
            matches!(state.holder, Holder::Sleeper(..))
                && self.got.get(*name).is_none_or(|got| got.as_ref().is_ok_and(|it| !is_current(it, state)))
        };
        let lacking = Vec::from_iter(survey.states.iter().filter(lacks));
        let earlier = match self.vault.filter(|_| !lacking.is_empty()) {
            Some(vault) => vault.list().await.unwrap_or_default(),
            None => Listing::new(),
        };
        let one = async |(name, state): (&String, &State)| {
            let _ = fs::remove_file(self.file(state));
            let (got, summons) = match self.download(&earlier, name, state).await {
                Some(saved) => (Ok(saved), None),
                None => self.summon(state, store, states).await,
            };
            (name.clone(), got, summons)
        };
        let all: Vec<_> = stream::iter(lacking).map(one).buffer_unordered(AT_ONCE).collect().await;
        for (name, got, summons) in all {
            self.got.insert(name, got);
            self.kept.extend(summons);
        }
    }

    async fn download(&self, earlier: &Listing, name: &str, state: &State) -> Option<Heritage> {
        let Holder::Sleeper(set, _) = &state.holder else { return None };
        let (lineage, changed_ms) = (state.record.lineage.as_ref()?, set.sleep?.changed_ms);
        let (backup, manifest) = earlier.iter().rev().find_map(|(backup, manifest)| {
            let (manifest, id) = (manifest.as_ref()?, Some(hex::encode(&lineage.id)));
            let its = manifest.states.get(name)?;
            (its.complete && (&its.id, its.epoch) == (&id, lineage.epoch)).then_some((backup, manifest))
        })?;
        let (file, to) =
            (backup::file(&state_folder(Path::new("")), state.function.name()), self.file(state));
        if manifest.taken_ms <= changed_ms + SKEW_MS
            || !self.vault?.fetch_file(backup, manifest, &file, &to).await.ok()?
        {
            return None;
        }
        File::open(to).and_then(inspect).ok()?.filter(|saved| is_current(saved, state))
    }

    /// Also returns the summons if the function has to stay awake.
    async fn summon(
        &self,
        state: &State,
        store: &dyn Store,
        states: &States,
    ) -> (Result<Heritage, String>, Option<Summons>) {
        let summons = match Summons::begin(store, state.function).await {
            Ok(summons) => summons,
            Err(error) => return (Err(error.to_string()), None),
        };
        let (end, mut skipped) = (Instant::now() + WAKE, 0);
        let (got, read_ms) = loop {
            let began_ms = clock::epoch_ms();
            match self.read(state, store, states, &mut skipped).await {
                Err(why) if Instant::now() >= end => {
                    break (Err(format!("it has not woken: {}", why.message())), began_ms);
                }
                Err(_) => tokio::time::sleep(ASK).await,
                Ok(saved) => break (Ok(saved), began_ms),
            }
        };
        if got.as_ref().is_ok_and(|saved| read_ms <= saved.origin.changed_ms + SKEW_MS) {
            return (got, Some(summons));
        }
        summons.end(store).await;
        (got, None)
    }

    /// `skipped` counts the replicas that have sent something useless.
    async fn read(
        &self,
        state: &State,
        store: &dyn Store,
        states: &States,
        skipped: &mut usize,
    ) -> Result<Heritage, Status> {
        let set = newest_set(store, state.function).await?;
        let Reply::Done(status) = within(ASK, states.ask(&set, &Order::Status)).await?.0 else {
            return Err(Status::unavailable("its replicas are starting"));
        };
        let sequence = states.checkpoint(&set).await?;
        let parts = states.saved(&set, sequence, *skipped % set.replicas.len().max(1)).await;
        *skipped += 1;
        // A replica that lies can prove an earlier state.
        let saved =
            receive(parts?, &self.file(state)).await?.filter(|it| it.origin.changed_ms >= status.changed_ms);
        saved.ok_or_else(|| Status::data_loss("a replica has sent a useless state"))
    }

    /// Puts the state of a sleeper in its place; `None` if it has changed since it was got.
    pub(super) fn take(&self, name: &str, state: &State, to: &Path) -> Option<io::Result<Heritage>> {
        match self.got.get(name)? {
            Ok(saved) if is_current(saved, state) => {
                Some(fs::hard_link(self.file(state), to).map(|()| saved.clone()))
            }
            Ok(_) => None,
            Err(why) => Some(Err(io::Error::other(why.clone()))),
        }
    }

    /// Lets all functions go back to sleep.
    pub(super) async fn release(&mut self, store: &dyn Store) {
        for summons in self.kept.drain(..) {
            summons.end(store).await;
        }
    }
}
