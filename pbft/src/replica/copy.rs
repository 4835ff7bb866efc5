//! Copies of the state in the journal. A restart begins from the last copy, and earlier records can be
//! deleted.
//!
//! The rules, as events:
//!
//! * *when a checkpoint becomes stable, and enough was written since the last copy, or that has a former
//!   version of the service, or the driver asks for one*: begin a copy of this state, with the certificate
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

use super::Replica;
use super::checkpoint::PAGES_BYTES;
use super::durable::AfterDurable;
use super::execution::Image;
use super::moments::{NextConfiguration, NextState};
use crate::backup::Backup;
use crate::group::{Configuration, Sequence};
use crate::journal::{JournalPosition, Record};
use crate::message::{Certificate, PageCursor};
use crate::service::{Service, State};

/// The data written since the last copy, and the copy in progress.
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// Whether the driver asked for a copy.
    asked: bool,
    /// Approximate number of bytes written since the last copy began, without its pages.
    since: u64,
    /// Approximate size of the last copy in bytes.
    last: u64,
    /// The version of the service in the last durable copy, from which a restart begins.
    version: u32,
    running: Option<RunningCopy>,
    /// Up to here, this replica orders empty batches if it is the primary.
    hurried: Sequence,
}

#[derive(Debug)]
struct RunningCopy {
    image: Image,
    certificate: Certificate,
    /// The first record that is still needed when the copy is durable.
    before: JournalPosition,
    /// The position of the next page to copy.
    cursor: PageCursor,
    bytes: u64,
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

    /// A copy with this version of the service is durable.
    pub(super) fn complete(&mut self, version: u32) {
        self.version = version;
    }

    /// Stops the copy in progress, because another configuration has begun.
    pub(super) fn stop(&mut self, _: &NextConfiguration<'_>) {
        self.running = None;
    }
}

impl<S: Service> Replica<S> {
    /// Requests a copy of the state in the journal at one of the next stable checkpoints. A restart begins
    /// from there, so a driver can call this regularly to keep restarts short. The replica also makes copies
    /// by itself; see [`Settings::snapshot_bytes_min`](crate::Settings::snapshot_bytes_min).
    pub fn copy_state(&mut self) {
        self.copies.asked = true;
    }

    /// Begins a copy of the last stable checkpoint at once, unless another copy is being written, or the
    /// replica no longer has that state.
    pub fn copy_state_now(&mut self) {
        let may = self.outbox.has_journal() && self.copies.running.is_none();
        // A replica that has entered a configuration without reaching its beginning has discarded its checkpoints.
        let stable = self.checkpoints.stable().and_then(|stable| self.checkpoints.image(stable.sequence));
        if may && stable.is_some() {
            self.begin_copy();
            self.copy_on();
        }
    }

    /// Brings the next checkpoint forward: if this replica is the primary, it orders empty batches up to there. Only the
    /// state at a checkpoint can be copied, so a driver can call this if the operations since the last one took long.
    pub fn hurry_checkpoint(&mut self) {
        let next = Sequence(self.log.low().0 + self.configuration.limits.checkpoint_period);
        if self.copies.hurried < next && !self.is_retired() {
            self.copies.hurried = next;
            self.propose();
        }
    }

    /// Whether the batch belongs to a checkpoint that was brought forward.
    pub(super) fn is_hurried(&self, sequence: Sequence) -> bool {
        sequence <= self.copies.hurried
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

    /// Sets the initial state of a new group, for example from a [`Backup`]. Call this first, and on all
    /// replicas with the same state. A replica with a journal takes it from [`Replica::start`] instead, which
    /// also repeats what a crash has interrupted.
    ///
    /// A state that is not from a group counts as one of the oldest version that the service supports.
    ///
    /// # Panics
    /// When the replica has run before.
    pub fn begin_with(&mut self, state: State) {
        assert!(!self.outbox.has_history(), "whoever ran before has a state");
        self.write_initial(state);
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

    /// Begins a copy at a new stable checkpoint, if it is time for one.
    pub(super) fn copy_if_due(&mut self, stable: Sequence) {
        let enough = self.settings.snapshot_bytes_min.max(self.copies.last);
        let version = self.checkpoints.image(stable).map(|image| image.version);
        let is_due = self.copies.asked || self.copies.since >= enough || version > Some(self.copies.version);
        let round = stable.0 / self.configuration.limits.checkpoint_period;
        let is_turn = (round + u64::from(self.me.0)).is_multiple_of(self.group.n().into());
        let is_late = self.copies.since / 2 >= enough;
        if is_due && (is_turn || is_late) && self.copies.running.is_none() && self.outbox.has_journal() {
            self.begin_copy();
            self.copy_on();
        }
    }

    /// Copies the state at the low watermark as a whole.
    pub(super) fn copy_at_once(&mut self) {
        if self.outbox.has_journal() {
            self.begin_copy();
            while self.copy_pages() {}
        }
    }

    fn begin_copy(&mut self) {
        let certificate =
            self.checkpoints.stable().cloned().expect("copies are made of the stable checkpoint");
        let sequence = certificate.sequence;
        let image = self.checkpoints.image(sequence).expect("the stable checkpoint is kept").clone();
        self.copies.since = 0;
        let successions = self.succeeding.successions().to_vec();
        let begin = self.append(Record::SnapshotBegin { sequence, successions }, None);
        let before = self.log.first_position().map_or(begin, |first| first.min(begin));
        for record in self.recorded() {
            self.append(record, None);
        }
        let (cursor, bytes) = (PageCursor::default(), 0);
        self.copies.asked = false;
        self.copies.running = Some(RunningCopy { image, certificate, before, cursor, bytes });
    }

    /// Continues a copy, because its last pages are durable.
    pub(super) fn copy_on(&mut self) {
        if self.copy_pages() {
            self.once_durable(AfterDurable::CopyOn);
        }
    }

    /// Writes the next pages of a copy, and its end after the last ones. Returns whether there are more.
    fn copy_pages(&mut self) -> bool {
        let Some(running) = &mut self.copies.running else { return false };
        let (pages, next) = running.image.pages(running.cursor, PAGES_BYTES);
        let record = Record::SnapshotPages { pages };
        running.bytes += record.weight();
        running.cursor = next.unwrap_or_default();
        self.append(record, None);
        if next.is_some() {
            return true;
        }
        if let Some(RunningCopy { certificate, before, bytes, image, .. }) = self.copies.running.take() {
            self.copies.last = bytes;
            let complete = AfterDurable::Truncate(before, image.version);
            self.append(Record::SnapshotEnd(certificate), Some(complete));
        }
        false
    }
}
