//! Copies of the state in the journal. A restart begins from the last copy, and earlier records can be
//! deleted.
//!
//! The rules, as events:
//!
//! * *when a checkpoint becomes stable, and enough was written since the last copy, or that has a former
//!   version of the service or is much larger, or the driver asks for one*: begin a copy of this state, with the certificate
//!   and the proof of the current view. Replicas take turns, so that they do not all write copies at the
//!   same time.
//! * *when the last written pages are durable*: write the next ones. Meanwhile, the replica continues its
//!   work, and only these pages need a buffer.
//! * *when the end of the copy is durable*: delete the earlier records, except those for sequence numbers
//!   above the checkpoint, which are still needed. The first record to keep is determined when the copy
//!   begins, because its slot may be empty at the end.
//!
//! A transferred state is copied at once, because the replica must not promise anything that relies on it
//! before the copy is durable.
//!
//! With a [`PageStore`](crate::journal::PageStore), the journal has only the beginning and the end of a copy. The driver
//! gets the state as a whole, which costs nothing, and the store writes the pages that differ:
//!
//! * *when the store has the copy*: write its end. After a transfer, the end has its position at once, so it and all
//!   later records are held back until then.
//! * *when the end is durable*: let the store release the former copy. Only then can the next copy begin, and a
//!   transfer that is complete waits until then.

use std::collections::VecDeque;

use super::Replica;
use super::checkpoint::PAGES_BYTES;
use super::durable::AfterDurable;
use super::execution::Image;
use super::moments::{NextConfiguration, NextState};
use crate::backup::Backup;
use crate::group::{Configuration, Sequence};
use crate::journal::{JournalPosition, PageAction, Record, StateCopy};
use crate::message::{Certificate, PageCursor};
use crate::service::{Service, State};
use crate::time::Instant;

/// With a page store, the records between two copies take at most this many times
/// [`snapshot_bytes_min`](crate::Settings::snapshot_bytes_min) before the next copy is due. Rarer copies write a page
/// that changes often less often, but make the journal longer.
const STORE_PATIENCE: u64 = 4;

/// The data written since the last copy, and the copy in progress.
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// Whether the driver asked for a copy.
    asked: bool,
    /// Approximate number of bytes written since the last copy began, without its pages.
    since: u64,
    /// The size of the results that were handed out since they last brought a checkpoint forward.
    results: u64,
    /// The size of the pages in the last copy, in bytes.
    last: u64,
    /// The version of the service in the last durable copy, from which a restart begins.
    version: u32,
    running: Option<RunningCopy>,
    /// `None` if copies have their pages in the journal.
    store: Option<Store>,
}

#[derive(Debug)]
struct RunningCopy {
    image: Image,
    certificate: Certificate,
    /// The first record that is still needed when the copy is durable.
    before: JournalPosition,
    /// The position of the next page to copy.
    cursor: PageCursor,
}

/// What the replica knows about its page store.
#[derive(Debug, Default)]
struct Store {
    /// The beginning of the copy that it is writing.
    writes: Option<JournalPosition>,
    /// Whether a copy is being written, or waits until its end is durable.
    is_busy: bool,
    /// At most the release of a copy and the next one.
    actions: VecDeque<PageAction>,
}

impl Copies {
    /// Counts a record that was appended or replayed.
    pub(super) fn count(&mut self, record: &Record) {
        match record {
            Record::SnapshotPages { .. } => {}
            _ => self.since += record.weight(),
        }
    }

    pub(super) fn version(&self) -> u32 {
        self.version
    }

    /// From now on, the pages of copies are in a page store.
    pub(super) fn use_store(&mut self) {
        self.store = Some(Store::default());
    }

    /// The replica has started from a copy of this state.
    pub(super) fn resume(&mut self, image: &Image) {
        (self.version, self.last) = (image.version, image.bytes());
    }

    /// A copy with this version of the service is durable.
    pub(super) fn complete(&mut self, version: u32) {
        self.version = version;
        if let Some(store) = &mut self.store {
            store.is_busy = false;
            store.actions.push_back(PageAction::Release);
        }
    }

    /// Whether the page store can't take another copy yet.
    pub(super) fn is_store_busy(&self) -> bool {
        self.store.as_ref().is_some_and(|store| store.is_busy)
    }

    /// Stops the copy in progress, because another configuration has begun.
    pub(super) fn stop(&mut self, _: &NextConfiguration<'_>) {
        self.running = None;
    }
}

impl<S: Service> Replica<S> {
    /// Requests a copy of the state at one of the next stable checkpoints.
    pub(super) fn copy_in_turn(&mut self) {
        self.copies.asked = true;
    }

    /// Begins a copy of the last stable checkpoint, if that is possible now.
    pub(super) fn copy_stable(&mut self) {
        // A replica that has entered a configuration without reaching its beginning has discarded its checkpoints.
        let stable = self.checkpoints.stable().and_then(|stable| self.checkpoints.image(stable.sequence));
        if self.may_copy() && stable.is_some() {
            self.begin_copy();
            self.copy_on();
        }
    }

    fn may_copy(&self) -> bool {
        self.outbox.has_journal() && self.copies.running.is_none() && !self.copies.is_store_busy()
    }

    /// The next action for the page store.
    pub(super) fn next_page_action(&mut self) -> Option<PageAction> {
        // So a file of pages beyond the end of a journal proves that records are missing.
        let is_early = |action: &PageAction| matches!(action, PageAction::Store { position, .. } if *position > self.outbox.durable);
        self.copies.store.as_mut()?.actions.pop_front_if(|action| !is_early(action))
    }

    /// The page store has made the copy at `position` durable.
    pub(super) fn on_stored(&mut self, now: Instant, position: JournalPosition) {
        let Some(store) = self.copies.store.as_mut().filter(|store| store.writes == Some(position)) else {
            return;
        };
        let held = self.outbox.release();
        // Otherwise another configuration has stopped the copy, and it never ends.
        (store.writes, store.is_busy) = (None, held.is_some() || self.copies.running.is_some());
        self.now = now;
        self.actions.extend(held.into_iter().flatten());
        self.end_copy();
        self.finish_waiting_transfer();
        self.conclude();
    }

    /// Whether the state has shrunk a lot, and checkpoints or the last copy still hold the deleted pages. Memory and disk
    /// are free after the next two checkpoints, which a driver can [bring forward](super::Input::HurryCheckpoint).
    #[must_use]
    pub fn holds_deleted_pages(&self) -> bool {
        let mut sizes = self.checkpoints.images().map(Image::bytes).chain([self.copies.last]);
        let Some(latest) = self.checkpoints.images().next_back() else { return false };
        sizes.any(|before| self.has_shrunk(before, latest.protocol.bytes() + self.state().bytes()))
    }

    fn has_shrunk(&self, before: u64, now: u64) -> bool {
        before.saturating_sub(now + now / 4) > self.settings.snapshot_bytes_min
    }

    /// The service's state at the last stable checkpoint, with a proof that it is the group's state; `None`
    /// before the first checkpoint. This works on a halted replica, too, so that a new group can start with
    /// the state.
    #[must_use]
    pub fn backup(&self) -> Option<Backup> {
        // Nobody signed the state that a group began with.
        let certificate = self.checkpoints.stable().filter(|stable| !stable.votes.is_empty())?.clone();
        let image = self.checkpoints.image(certificate.sequence)?;
        // The former members signed the state at the beginning of a configuration.
        let Configuration { number, start, .. } = self.configuration;
        let signed_in = if certificate.sequence > start { number } else { number.checked_sub(1)? };
        Some(Backup::new(signed_in, certificate, &image.protocol, image.service.clone()))
    }

    /// Takes over the initial state, and writes it into the journal. All promises have later records.
    pub(super) fn write_initial(&mut self, state: State) {
        let image = &self.execution.begin_with(&self.configuration, state);
        // The certificate needs no signatures: like the genesis, all replicas know the state from another
        // source.
        let certificate = &Certificate { sequence: image.sequence, state: image.digest, votes: [].into() };
        self.begin_state(&NextState { image, certificate, durable: true, end: None });
        self.copy_at_once();
    }

    /// A restart holds the entries since the last copy in memory, so their results count like records.
    pub(super) fn count_results(&mut self, bytes: u64) {
        self.copies.since += bytes;
        self.copies.results += bytes;
        if self.copies.results / STORE_PATIENCE > self.settings.snapshot_bytes_min {
            self.copies.results = 0;
            self.want_checkpoint(self.executed());
        }
    }

    /// Begins a copy at a new stable checkpoint, if it is time for one.
    pub(super) fn copy_if_due(&mut self, stable: Sequence) {
        let least = self.settings.snapshot_bytes_min;
        let most = if self.copies.store.is_some() { least.saturating_mul(STORE_PATIENCE) } else { u64::MAX };
        let enough = self.copies.last.clamp(least, most);
        let image = self.checkpoints.image(stable);
        let version = image.map(|image| image.version);
        let has_shrunk = image.is_some_and(|image| self.has_shrunk(self.copies.last, image.bytes()));
        let is_due = self.copies.asked || self.copies.since >= enough || version > Some(self.copies.version);
        let early = image.map_or(0, |image| image.early_checkpoints);
        let round = stable.0 / self.configuration.limits.checkpoint_period + early;
        let is_turn = (round + u64::from(self.me.0)).is_multiple_of(self.group.n().into());
        let is_late = self.copies.since / 2 >= enough;
        if (is_due && (is_turn || is_late) || has_shrunk) && self.may_copy() {
            self.begin_copy();
            self.copy_on();
        }
    }

    /// Copies the state at the low watermark as a whole.
    pub(super) fn copy_at_once(&mut self) {
        if !self.outbox.has_journal() {
            return;
        }
        self.begin_copy();
        if self.copies.store.is_some() {
            self.outbox.hold();
            self.end_copy();
        }
        while self.copy_pages() {}
    }

    fn begin_copy(&mut self) {
        let certificate =
            self.checkpoints.stable().cloned().expect("copies are made of the stable checkpoint");
        let sequence = certificate.sequence;
        let image = self.checkpoints.image(sequence).expect("the stable checkpoint is kept").clone();
        (self.copies.since, self.copies.last) = (0, image.bytes());
        let successions = self.succeeding.successions().to_vec();
        let begin = self.append(Record::SnapshotBegin { sequence, successions }, None);
        let before = self.log.first_position().map_or(begin, |first| first.min(begin));
        for record in self.recorded() {
            self.append(record, None);
        }
        if let Some(store) = &mut self.copies.store {
            assert!(!store.is_busy, "the store takes one copy at a time");
            (store.writes, store.is_busy) = (Some(begin), true);
            let copy = StateCopy::new([image.protocol.clone(), image.service.clone()]);
            store.actions.push_back(PageAction::Store { position: begin, copy });
        }
        self.copies.asked = false;
        self.copies.running = Some(RunningCopy { image, certificate, before, cursor: PageCursor::default() });
    }

    /// Continues a copy, because its last pages are durable.
    pub(super) fn copy_on(&mut self) {
        if self.copies.store.is_none() && self.copy_pages() {
            self.once_durable(AfterDurable::CopyOn);
        }
    }

    /// Writes the next pages of a copy, and its end after the last ones. Returns whether there are more.
    fn copy_pages(&mut self) -> bool {
        let Some(running) = &mut self.copies.running else { return false };
        let (pages, next) = running.image.pages(running.cursor, PAGES_BYTES);
        running.cursor = next.unwrap_or_default();
        self.append(Record::SnapshotPages { pages }, None);
        if next.is_none() {
            self.end_copy();
        }
        next.is_some()
    }

    /// Writes the end of the copy in progress, if there is one.
    fn end_copy(&mut self) {
        if let Some(RunningCopy { certificate, before, image, .. }) = self.copies.running.take() {
            let complete = AfterDurable::Truncate(before, image.version);
            self.append(Record::SnapshotEnd(certificate), Some(complete));
        }
    }
}

impl Image {
    /// The size of all pages in bytes.
    fn bytes(&self) -> u64 {
        self.protocol.bytes() + self.service.bytes()
    }
}
