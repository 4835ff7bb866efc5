//! The history of a key, and the search for it, as a state machine without I/O.
//!
//! The records of a key have numbered slots, and their ids follow from the key, so each duplicate finds the same ones. A slot
//! has an attempt or a verdict. It is written once, and only by a gateway that has seen what precedes it. So two gateways
//! never both decide what comes next.
//!
//! An attempt that has failed without an effect stays so, but a restore can undo an effect, and another one can bring it
//! back. So an attempt with an effect ends a *round*, and each search looks at the end of every round. The next restore
//! may come before the new attempt runs, so that names the epochs in which the earlier ones were undone.

use quorate_request::Verdict;
use std::{collections::BTreeMap, mem};
use uuid::Uuid;

/// See [`quorate_request::Request::epochs`].
pub(super) type Epochs = BTreeMap<String, u64>;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Slot {
    pub(super) round: u32,
    pub(super) number: u32,
}

/// What a slot has.
#[derive(Clone, Debug)]
pub(super) enum Entry {
    Attempt(Attempt),
    Verdict(Verdict),
    Expired,
}

/// A request that a message has caused.
#[derive(Clone, Debug)]
pub(super) struct Attempt {
    pub(super) id: Uuid,
    pub(super) fate: Fate,
    /// Whether that message had the content of the one that is being delivered.
    pub(super) is_same: bool,
    /// The latest verdict before it. A search skips most slots, so each attempt passes this on.
    pub(super) verdict: Option<Verdict>,
}

/// What has become of an attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// It has no outcome yet.
    Open,
    Done,
    /// It has failed, but has or may have an effect.
    FailedWithEffect,
    /// It had an effect, which its states lack in these epochs.
    Undone(Epochs),
    /// It has failed without an effect.
    Failed,
    /// The same, but for a trouble of the platform that will pass.
    Hindered,
    /// It was not executed, because a restore came after the epochs that it names.
    Cancelled,
}

/// What a search has found.
#[derive(Debug, Default)]
pub(super) struct History {
    /// The first attempt that has or may have an effect now.
    pub(super) effective: Option<Attempt>,
    /// What precedes `next` in its round.
    pub(super) last: Option<Entry>,
    /// The first free slot. The search ends before it if the message has succeeded.
    pub(super) next: Slot,
    /// The latest verdict.
    pub(super) verdict: Option<Verdict>,
    pub(super) epochs: Epochs,
}

impl History {
    /// Whether it is certain that no attempt has an effect.
    pub(super) fn is_clean(&self) -> bool {
        self.effective.is_none()
            && !matches!(self.last, Some(Entry::Expired | Entry::Attempt(Attempt { fate: Fate::Open, .. })))
    }

    /// The request with which the message has succeeded.
    pub(super) fn success(&self) -> Option<Uuid> {
        self.effective
            .as_ref()
            .filter(|first| first.fate == Fate::Done && first.is_same)
            .map(|first| first.id)
    }
}

/// Its owner reads [`Search::slot`] and passes the result to [`Search::found`], until that returns the history.
#[derive(Debug, Default)]
pub(super) struct Search {
    /// All slots of the present round before its `next` are taken.
    history: History,
    /// The lowest number in that round that was seen to be free.
    free: Option<u32>,
}

impl Search {
    pub(super) fn slot(&self) -> Slot {
        // A message can fail thousands of times. So this doubles its steps, and then halves them.
        let Slot { round, number: taken } = self.history.next;
        Slot { round, number: self.free.map_or((2 * taken).max(1) - 1, |free| u32::midpoint(taken, free)) }
    }

    /// `None` stands for a free slot.
    pub(super) fn found(&mut self, entry: Option<Entry>) -> Option<History> {
        let number = self.slot().number;
        // A key whose window has ended begins again at its first slot, and later ones may still be left from before.
        if let Some(Entry::Attempt(Attempt {
            fate: Fate::Done | Fate::FailedWithEffect | Fate::Undone(_),
            ..
        })) = &entry
        {
            self.free = Some(number + 1);
        }
        if entry.is_some() {
            self.history.next.number = number + 1;
            self.history.last = entry;
        } else {
            self.free = Some(number);
        }
        if self.free != Some(self.history.next.number) {
            return None;
        }
        self.free = None;
        if self.take_last() && self.history.success().is_none() {
            self.history.next = Slot { round: self.history.next.round + 1, number: 0 };
            self.history.last = None;
            return None;
        }
        Some(mem::take(&mut self.history))
    }

    /// Adds the last entry of a round to the history. Returns whether it ends the round.
    fn take_last(&mut self) -> bool {
        let History { effective, last, verdict, epochs, .. } = &mut self.history;
        let attempt = match last {
            Some(Entry::Attempt(attempt)) => attempt,
            Some(Entry::Verdict(latest)) => {
                *verdict = Some(latest.clone());
                return false;
            }
            Some(Entry::Expired) | None => return false,
        };
        *verdict = attempt.verdict.clone().or(verdict.take());
        match &attempt.fate {
            Fate::Done | Fate::FailedWithEffect => _ = effective.get_or_insert_with(|| attempt.clone()),
            Fate::Undone(lacking) => {
                for (module, epoch) in lacking {
                    epochs.entry(module.clone()).or_insert(*epoch);
                }
            }
            Fate::Open | Fate::Failed | Fate::Hindered | Fate::Cancelled => return false,
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_success_counts_although_slots_of_an_earlier_window_follow_it() {
        let attempt = |fate| Entry::Attempt(Attempt { id: Uuid::nil(), fate, is_same: true, verdict: None });
        let (slots, mut search) = ([Fate::Done, Fate::Failed, Fate::Failed].map(attempt), Search::default());
        let history = (0..9).find_map(|_| search.found(slots.get(search.slot().number as usize).cloned()));
        assert!(history.is_some_and(|history| history.success().is_some()));
    }
}
