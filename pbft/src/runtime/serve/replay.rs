//! When to copy the state into the journal, so that a restart is short.
//!
//! A restart executes all operations again that followed the last copy of the state. Only the state at a stable
//! checkpoint can be copied. So at each of them, the replica looks ahead: if a restart could take too long before the
//! next one, it makes a copy now. If there is more time, it waits for its turn, because the others do the same work.
//! If operations are so slow that the next checkpoint would come too late, the primary brings it forward. It does the same
//! when the state has shrunk, because only checkpoints free the memory and the disk space of deleted pages.

use std::time::Duration;

use tokio::sync::oneshot;

use crate::{
    group::Sequence,
    journal::{JournalPosition, Record},
    replica::{Input, Replica},
    service::Service,
};

/// The work that a restart would repeat.
#[derive(Debug)]
pub(super) struct Replay {
    /// The most of it.
    max: Duration,
    /// The time for executing operations since the last complete copy of the state.
    work: Duration,
    /// Its value when the current copy began.
    copying: Option<Duration>,
    /// The last stable checkpoint, and the value of `work` at that time.
    stable: (Sequence, Duration),
    /// The checkpoint in the last complete copy, or of which one was last asked for.
    copied: Sequence,
    /// The end of the last complete copy, until that is durable.
    unsynced: Option<JournalPosition>,
    /// Those who wait for a copy of the last stable checkpoint.
    waiting: Vec<oneshot::Sender<()>>,
}

/// The checkpoint in the last complete copy of a journal.
pub(super) fn last_copy(records: &[Record]) -> Sequence {
    let end =
        |record: &Record| if let Record::SnapshotEnd(proof) = record { Some(proof.sequence) } else { None };
    records.iter().rev().find_map(end).unwrap_or(Sequence(0))
}

impl Replay {
    /// A replica that needed `work` for replaying its journal from the copy of a checkpoint.
    pub(super) fn new(max: Duration, work: Duration, copied: Sequence) -> Self {
        Self {
            max,
            work,
            copying: None,
            stable: (Sequence(0), work),
            copied,
            unsynced: None,
            waiting: Vec::new(),
        }
    }

    /// Asks for a copy of the last stable checkpoint.
    pub(super) fn ask(&mut self, done: oneshot::Sender<()>) {
        self.waiting.retain(|earlier| !earlier.is_closed());
        self.waiting.push(done);
    }

    /// Notes how far the journal is durable.
    pub(super) fn on_durable(&mut self, durable: JournalPosition) {
        self.unsynced.take_if(|end| *end <= durable);
    }

    /// The input for a copy that was asked for, once no other one is under way. If none is needed, this tells those who wait.
    pub(super) fn serve_waiting(&mut self, stable: Sequence) -> Option<Input> {
        if self.waiting.is_empty() || self.copying.is_some() || self.unsynced.is_some() {
            return None;
        }
        if std::mem::replace(&mut self.copied, stable) < stable {
            return Some(Input::CopyStateNow);
        }
        self.waiting.drain(..).for_each(|done| _ = done.send(()));
        None
    }

    /// Adds the time for executing operations.
    pub(super) fn add(&mut self, time: Duration) {
        self.work += time;
    }

    /// Notes a record that the replica appends to its journal.
    pub(super) fn note(&mut self, position: JournalPosition, record: &Record) {
        match record {
            Record::SnapshotBegin { .. } => self.copying = Some(self.work),
            Record::SnapshotEnd(proof) => {
                (self.copied, self.unsynced) = (proof.sequence, Some(position));
                let copied = self.copying.take().unwrap_or_default();
                self.work -= copied;
                self.stable.1 = self.stable.1.saturating_sub(copied);
            }
            _ => {}
        }
    }

    /// The request for a checkpoint or a copy of the state, if it is time for one.
    pub(super) fn limit<S: Service>(&mut self, replica: &Replica<S>) -> Option<Input> {
        let (last, before) = self.stable;
        if replica.stable() == last {
            // The next period may be as long before its state is copied.
            let is_due = self.work.saturating_sub(before) > self.max / 4 || replica.holds_deleted_pages();
            return is_due.then_some(Input::HurryCheckpoint);
        }
        self.stable = (replica.stable(), self.work);
        let period = self.work.saturating_sub(before);
        let is_over_after = |periods| self.work + period * periods > self.max;
        if is_over_after(1) {
            return Some(Input::CopyStateNow);
        }
        (is_over_after(replica.configuration().n() + 1) && self.copying.is_none()).then_some(Input::CopyState)
    }
}
