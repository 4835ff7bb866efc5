//! A copy of the event log of each function that somebody follows.
//!
//! All followers read only the copy, so their number costs the replicas nothing.

use bytes::Bytes;
use quorate_formats::state::outbox::{Events, Place};
use quorate_process::shares::Shares;
use std::{
    collections::{HashMap, VecDeque},
    sync::{Mutex, MutexGuard, PoisonError},
};
use tokio::sync::watch;

/// The events that a function's replicas have.
#[derive(Default)]
pub(crate) struct Log {
    /// The place before the first one.
    pub(crate) start: Place,
    /// Each with its topic, and as server-sent event.
    pub(crate) events: VecDeque<(String, Bytes)>,
    /// How often it was found to be current.
    pub(crate) checks: u64,
    /// Whether it has ever been complete in this epoch.
    pub(crate) is_loaded: bool,
    /// When the state had last changed at the last check.
    pub(crate) changed_ms: u64,
}

/// A cursor as clients see it.
pub(crate) fn cursor(Place { epoch, number }: Place) -> String {
    format!("{epoch}-{number}")
}

impl Log {
    /// The place of the last event.
    pub(crate) fn end(&self) -> Place {
        Place { number: self.start.number + self.events.len() as u64, ..self.start }
    }

    /// Adds the events that follow its end. Returns whether it has all of them now.
    pub(crate) fn extend(&mut self, Events { last, gone, changed_ms, listed }: Events) -> bool {
        if last.epoch != self.start.epoch {
            let was_empty = self.end().number == 0;
            *self = Self { start: Place { number: 0, ..last }, checks: self.checks, ..Self::default() };
            if !was_empty {
                return false;
            }
        }
        let left = usize::try_from(gone.saturating_sub(self.start.number)).unwrap_or(usize::MAX);
        self.events.drain(..left.min(self.events.len()));
        self.start.number = self.start.number.max(gone);
        for (topic, data) in listed {
            let id = cursor(Place { number: self.end().number + 1, ..last });
            let event = format!("id: {id}\nevent: {topic}\ndata: {}\n\n", data.replace('\n', "\ndata: "));
            self.events.push_back((topic, event.into()));
        }
        let is_current = self.end() >= last;
        if is_current {
            (self.checks, self.is_loaded, self.changed_ms) = (self.checks + 1, true, changed_ms);
        }
        is_current
    }
}

/// The copies by function, and who follows them.
pub(crate) struct Feeds {
    logs: Mutex<HashMap<String, watch::Sender<Log>>>,
    followers: Mutex<Shares<String>>,
    followers_max: u64,
}

impl Feeds {
    /// Followers get half of the connections at most.
    pub(crate) fn new(connections: usize) -> Self {
        metrics::describe_gauge!("quorate_event_followers", "Open streams of the events of functions");
        let followers = Mutex::new(Shares::new(400));
        Self { logs: Mutex::default(), followers, followers_max: connections as u64 / 2 }
    }

    pub(crate) fn logs(&self) -> MutexGuard<'_, HashMap<String, watch::Sender<Log>>> {
        self.logs.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Counts a follower, unless the function has its share. The error is that share.
    pub(crate) fn join(&self, name: &String) -> Result<(), u64> {
        let mut followers = self.followers.lock().unwrap_or_else(PoisonError::into_inner);
        if !followers.allows(name, 1, self.followers_max - followers.used()) {
            return Err(followers.held(name));
        }
        followers.take(name, 1);
        metrics::gauge!("quorate_event_followers").increment(1);
        Ok(())
    }

    pub(crate) fn leave(&self, name: &String) {
        self.followers.lock().unwrap_or_else(PoisonError::into_inner).give_back(name, 1);
        metrics::gauge!("quorate_event_followers").decrement(1);
    }
}
