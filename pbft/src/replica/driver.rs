//! What passes between a replica and its driver.

use super::{Action, Finished, Replica, Task};
use crate::crypto::Principal;
use crate::entry::Entry;
use crate::journal::{JournalPosition, PageAction};
use crate::message::{Message, Unverified, Verified};
use crate::service::Service;
use crate::time::Instant;

/// An event that the driver passes to [`Replica::handle`].
#[derive(Debug)]
#[non_exhaustive]
pub enum Input {
    /// A message from the network. An invalid one is counted and ignored.
    Message(Unverified<Message>),
    /// A message that the driver has verified with the replica's keys, on another thread for example. Pass those that
    /// fail the check or have [no proof](crate::message::Form::Nothing) as [`Input::Message`], because replicas in
    /// different configurations find each other through them.
    Verified(Verified<Message>),
    /// A part of a message above 64 KiB has arrived on a connection of this replica or client, and the rest is missing
    /// ([`Start::arrivals`](super::Start::arrivals)). If clients share the connection, name any of them.
    Arriving(Principal),
    /// The time of [`Replica::poll_timeout`] has come.
    Timeout,
    /// The system's clock shows this many nanoseconds since the Unix epoch. Pass it whenever the driver wakes up,
    /// because that clock can be set, and goes on while the machine is suspended. Without it, the replica relies on
    /// [`Settings::unix_at_zero`](super::Settings::unix_at_zero).
    Clock(u64),
    /// Every record up to this position is durable.
    Durable(JournalPosition),
    /// The page store has made the copy at this position durable. Repeating it does no harm.
    Stored(JournalPosition),
    /// A task has ended.
    Finished(Finished),
    /// Requests a copy of the state at one of the next stable checkpoints. A restart begins from the last copy, so
    /// this keeps restarts short. The replica also makes copies by itself
    /// ([`Settings::snapshot_bytes_min`](super::Settings::snapshot_bytes_min)).
    CopyState,
    /// Begins a copy of the last stable checkpoint at once, unless another copy is being written, or the replica no
    /// longer has that state.
    CopyStateNow,
    /// Brings the next checkpoint forward, if this replica is the primary ([`Service::wants_checkpoint`]). Only the state at a
    /// checkpoint can be copied, so this helps if the operations since the last one took long.
    HurryCheckpoint,
}

/// Work that [`Replica::poll`] gives to the driver. A driver gets only [`Output::Action`], and the variants that it has
/// enabled in [`Start`](super::Start). That also holds for those that later versions add.
#[derive(Debug)]
#[non_exhaustive]
#[must_use = "the replica waits until it is carried out"]
pub enum Output {
    /// Work for the network or the journal.
    Action(Action),
    /// Work for the page store ([`Start::pages`](super::Start::pages)).
    Pages(PageAction),
    /// Work for the service ([`Start::tasks`](super::Start::tasks)).
    Task(Task),
    /// Executed operations ([`Start::entries`](super::Start::entries)). Look at their positions: a restart repeats those since the
    /// last copy of the state, and a state transfer skips some. The module `node` makes a log without gaps of them.
    Entries(Vec<Entry>),
}

impl<S: Service> Replica<S> {
    /// Handles an event. `now` must never go back.
    #[inline]
    pub fn handle(&mut self, now: Instant, input: Input) {
        self.now = now;
        match input {
            Input::Message(message) => self.on_message(now, message),
            Input::Verified(message) => self.on_verified(now, message),
            Input::Arriving(from) => self.on_arriving(from),
            Input::Timeout => self.on_timeout(now),
            Input::Clock(unix) => self.on_clock(now, unix),
            Input::Durable(position) => self.on_synced(now, position),
            Input::Stored(position) => self.on_stored(now, position),
            Input::Finished(finished) => self.on_finished(now, finished),
            Input::CopyState => self.copy_in_turn(),
            Input::CopyStateNow => self.copy_stable(),
            Input::HurryCheckpoint => self.hurry_to_next_checkpoint(),
        }
    }

    /// The next piece of work. Call it until it returns `None`.
    #[inline]
    pub fn poll(&mut self, now: Instant) -> Option<Output> {
        if let Some(action) = self.next_action(now) {
            return Some(Output::Action(action));
        }
        let entries = self.execution.entries.as_mut().map(std::mem::take).unwrap_or_default();
        if !entries.is_empty() && !self.checkpoints.has_diverged() {
            self.count_results(entries.iter().map(|entry| entry.result.len() as u64).sum());
            return Some(Output::Entries(entries));
        }
        self.next_page_action().map(Output::Pages).or_else(|| self.next_task(now).map(Output::Task))
    }
}
