//! Actions that have to wait until records are durable.

use std::collections::VecDeque;

use super::moments::NextConfiguration;
use super::{Action, Replica};
use crate::crypto::Digest;
use crate::group::{Sequence, View};
use crate::journal::{JournalPosition, Record};
use crate::service::Service;

/// An action that follows when a record is durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum AfterDurable {
    /// Send the PRE-PREPARE (primary) or the PREPARE (backup), unless the replica has left the view.
    SendProposal(View, Sequence),
    /// Send the COMMIT and count it, unless the replica has left the view.
    SendCommit(View, Sequence),
    /// Execute a batch that others committed. A crash must not undo it after it was answered.
    Execute(Sequence),
    /// Send the VIEW-CHANGE, and count it.
    SendViewChange(View),
    /// Allow forwarding the NEW-VIEW; as its primary, send it to all.
    SendNewView(View),
    /// Send the CHECKPOINT and count it, unless a transferred state has replaced the state.
    SendCheckpoint(Sequence, Digest),
    /// Continue the copy of the state.
    CopyOn,
    /// Delete the records that a copy of the state replaces, which has this version of the service.
    Truncate(JournalPosition, u32),
}

/// The last position in the journal, and the actions that wait for records.
#[derive(Debug)]
pub(super) struct Outbox {
    /// Whether there is a journal. Without one, actions need not wait.
    journal: bool,
    /// The position of the last record.
    last: JournalPosition,
    /// The position of the last record when this process began.
    began: JournalPosition,
    /// Whether durable records survive a crash of the machine. Otherwise only those up to `began` are known to.
    pub(super) is_synced: bool,
    /// The last position that the driver has reported as durable.
    pub(super) durable: JournalPosition,
    /// The waiting actions, by position. However long the disk takes, there are at most:
    ///
    /// * three for each slot of two windows. Each view and each checkpoint discards those of earlier views and of cleared
    ///   slots, and until the next checkpoint the low watermark rises by at most one window.
    /// * one VIEW-CHANGE and one NEW-VIEW.
    /// * one for each checkpoint of a window and for a transferred state, and as many for their copies. Nothing is
    ///   executed after a transfer until the earlier records are durable.
    waiting: VecDeque<(JournalPosition, AfterDurable)>,
    /// The records that rely on a state which the page store does not have yet. The window bounds those of each view,
    /// like all records that are not durable.
    held: Option<Vec<Action>>,
    /// The actions that were waiting when the replica halted, in case it goes on.
    put_off: Vec<AfterDurable>,
}

impl Outbox {
    pub(super) fn new(journal: bool) -> Self {
        Self {
            journal,
            last: JournalPosition(0),
            began: JournalPosition(0),
            is_synced: true,
            durable: JournalPosition(0),
            waiting: VecDeque::new(),
            held: None,
            put_off: Vec::new(),
        }
    }

    /// Holds the next records back.
    pub(super) fn hold(&mut self) {
        self.held = Some(Vec::new());
    }

    /// The records that were held back, if any were.
    pub(super) fn release(&mut self) -> Option<Vec<Action>> {
        self.held.take()
    }

    /// Continues after the existing records of a journal.
    pub(super) fn resume(&mut self, last: JournalPosition) {
        (self.began, self.last) = (last, last);
    }

    pub(super) fn began(&self) -> JournalPosition {
        self.began
    }

    /// The last position that no crash can take.
    pub(super) fn synced(&self) -> JournalPosition {
        if self.is_synced { self.durable } else { self.durable.min(self.began) }
    }

    /// Discards all waiting actions, because another configuration has begun.
    pub(super) fn forget_promises(&mut self, _: &NextConfiguration<'_>) {
        self.waiting.retain(|(_, then)| matches!(then, AfterDurable::Truncate(..)));
    }

    /// Discards the actions that would do nothing, because their view is over or their slot was cleared. The others can
    /// go through any number of views while this replica's disk does one sync.
    fn forget_outdated(&mut self, current: View, active: View, low: Sequence) {
        self.waiting.retain(|(_, then)| match *then {
            AfterDurable::SendProposal(view, sequence) | AfterDurable::SendCommit(view, sequence) => {
                view == active && sequence > low
            }
            AfterDurable::Execute(sequence) => sequence > low,
            AfterDurable::SendViewChange(view) => view == current,
            AfterDurable::SendNewView(view) => view == active,
            AfterDurable::SendCheckpoint(..) | AfterDurable::CopyOn | AfterDurable::Truncate(..) => true,
        });
    }

    /// Whether the end of a copy of the state is written and not durable yet.
    pub(super) fn awaits_copy(&self) -> bool {
        self.waiting.iter().any(|(_, then)| matches!(then, AfterDurable::Truncate(..)))
    }

    /// Whether the journal has any records.
    pub(super) fn has_history(&self) -> bool {
        self.last > JournalPosition(0)
    }

    #[cfg(feature = "sim")]
    pub(super) fn footprint(&self, most: u64) -> super::footprint::Held {
        super::footprint::Held::new("promises that wait for the journal", self.waiting.len(), most)
    }

    pub(super) fn has_journal(&self) -> bool {
        self.journal
    }
}

impl<S: Service> Replica<S> {
    /// Appends a record to the journal, with an action that has to wait until it is durable.
    pub(super) fn append(&mut self, record: Record, then: Option<AfterDurable>) -> JournalPosition {
        if self.outbox.journal {
            self.outbox.last = self.outbox.last.next();
            self.copies.count(&record);
            self.excuses.begin_sync(self.now);
            let append = Action::Append { position: self.outbox.last, record };
            match &mut self.outbox.held {
                Some(held) => held.push(append),
                None => self.actions.push_back(append),
            }
        }
        if let Some(then) = then {
            self.once_durable(then);
        }
        self.outbox.last
    }

    /// Delays an action until the last appended record is durable.
    pub(super) fn once_durable(&mut self, then: AfterDurable) {
        if !self.outbox.journal {
            return self.act(then);
        }
        if let AfterDurable::SendViewChange(_)
        | AfterDurable::SendNewView(_)
        | AfterDurable::SendCheckpoint(..) = then
        {
            self.outbox.forget_outdated(self.view, self.views.active(), self.log.low());
        }
        self.outbox.waiting.push_back((self.outbox.last, then));
    }

    pub(super) fn on_durable(&mut self, position: JournalPosition) {
        assert!(position <= self.outbox.last, "only what was appended can be durable");
        if position > self.outbox.durable {
            self.outbox.durable = position;
            self.excuses.end_sync(self.now, self.views.timer());
            if position < self.outbox.last {
                self.excuses.begin_sync(self.now);
            }
        }
        while let Some((waits_for, then)) = self.outbox.waiting.front().copied() {
            if waits_for > position {
                break;
            }
            self.outbox.waiting.pop_front();
            self.act(then);
        }
        self.finish_waiting_transfer();
    }

    /// Continues after a halt.
    pub(super) fn end_halt(&mut self) {
        std::mem::take(&mut self.outbox.put_off).into_iter().for_each(|then| self.act(then));
        self.execute_committed();
    }

    fn act(&mut self, then: AfterDurable) {
        if self.is_halted() && !matches!(then, AfterDurable::SendCheckpoint(..) | AfterDurable::Truncate(..))
        {
            return self.outbox.put_off.push(then);
        }
        match then {
            AfterDurable::SendProposal(view, sequence) => self.proposal_is_durable(view, sequence),
            AfterDurable::SendCommit(view, sequence) => self.prepared_is_durable(view, sequence),
            AfterDurable::Execute(sequence) => self.learned_is_durable(sequence),
            AfterDurable::SendViewChange(view) => self.view_change_is_durable(view),
            AfterDurable::SendNewView(view) => self.new_view_is_durable(view),
            AfterDurable::SendCheckpoint(sequence, state) => self.checkpoint_is_durable(sequence, state),
            AfterDurable::CopyOn => self.copy_on(),
            AfterDurable::Truncate(before, version) => {
                self.copies.complete(version);
                self.actions.push_back(Action::Truncate { before });
            }
        }
    }
}
