//! What an operator has to know about a restore, or about the removal of a state.

use super::outbox::{LaneStatus, Shelf};
use crate::encoded;
use std::fmt;

encoded! {
    /// What a worker has learnt about a file while it restored it. Replicas never see this.
    #[derive(Copy, Default)]
    pub struct RestoreReport {
        /// Whether the file has lines outside the marks of an export, so that nobody can tell whether it is whole.
        pub is_unchecked: bool,
        /// Whether the restore has left the earlier calls [in doubt](super::Lineage::doubts).
        pub has_doubt: bool,
        /// The messages of the former outbox that the restored one lacks.
        pub dropped: MessageCounts,
        /// The messages in the snapshot of another function, which the restore has not taken.
        pub unmoved: MessageCounts,
    }
}

encoded! {
    /// The numbers of some messages of an outbox.
    #[derive(Copy, Default, serde::Serialize, serde::Deserialize)]
    #[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
    pub struct MessageCounts {
        /// How many are due and have no reply yet.
        pub waiting: u64,
        /// How many are not due yet.
        pub delayed: u64,
        /// How many are dead letters.
        pub dead: u64,
    }
}

impl MessageCounts {
    /// All messages in these lanes.
    #[must_use]
    pub fn of(lanes: &[LaneStatus]) -> Self {
        let sum = |count: fn(&LaneStatus) -> u64| lanes.iter().map(count).sum();
        Self {
            waiting: sum(|lane| lane.waiting),
            delayed: sum(|lane| lane.delayed),
            dead: sum(|lane| lane.dead),
        }
    }

    /// Counts one more message.
    pub const fn add(&mut self, shelf: Shelf) {
        match shelf {
            Shelf::Waiting => self.waiting += 1,
            Shelf::Delayed => self.delayed += 1,
            Shelf::Dead => self.dead += 1,
        }
    }

    /// The numbers, unless all are zero.
    #[must_use]
    pub fn any(self) -> Option<Self> {
        (self != Self::default()).then_some(self)
    }
}

/// Such as `38 messages (7 waiting, 30 delayed, 1 dead letter)`.
impl fmt::Display for MessageCounts {
    fn fmt(&self, to: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { waiting, delayed, dead } = *self;
        let all = waiting.saturating_add(delayed).saturating_add(dead);
        let [of_all, of_dead] = [all, dead].map(|count| if count == 1 { "" } else { "s" });
        write!(
            to,
            "{all} message{of_all} ({waiting} waiting, {delayed} delayed, {dead} dead letter{of_dead})"
        )
    }
}
