//! What a worker remembers about its lanes: whether a task sends their messages, and which attempts have failed.
//!
//! An operator's command ends the task, and the next one begins with what the replicas say. The failures outlast that, so
//! that the command neither shortens the pause of another message nor makes its next attempt look like its first.

use super::requests::Attempts;
use quorate_formats::state::{
    Reply,
    outbox::{Action, Intervention, Lanes, Shelf},
};
use std::{
    collections::BTreeMap,
    sync::{Mutex, MutexGuard, PoisonError},
};
use tokio::{sync::watch, time::Instant};

#[derive(Default)]
pub(super) struct Running(Mutex<BTreeMap<String, Lane>>);

#[derive(Default)]
struct Lane {
    /// Tells its task to end. It has no receivers while there is no task.
    ending: watch::Sender<bool>,
    /// Why the last batch has not reached a function.
    problem: Option<String>,
    /// The failures of messages for an origin or a queue by their ids, and whether the present task has met each message.
    failures: BTreeMap<[u8; 16], (Failure, bool)>,
}

/// The last attempt at a message.
#[derive(Clone)]
pub(super) struct Failure {
    pub(super) attempts: Attempts,
    pub(super) why: String,
    pub(super) next: Instant,
}

impl Failure {
    fn explained(&self) -> String {
        match self.next.saturating_duration_since(Instant::now()).as_secs() {
            0 => self.why.clone(),
            seconds => format!("{} (next attempt in {seconds} s)", self.why),
        }
    }
}

impl Running {
    fn lanes(&self) -> MutexGuard<'_, BTreeMap<String, Lane>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Forgets the lanes that have neither a task nor waiting messages.
    pub(super) fn tidy(&self, all: &Lanes) {
        let waits = |name: &String| all.lanes.iter().any(|lane| lane.to == *name && lane.waiting > 0);
        self.lanes().retain(|name, lane| !lane.ending.is_closed() || waits(name));
    }

    /// For a lane without a task, returns what tells its next one to end.
    pub(super) fn claim(&self, name: &str) -> Option<watch::Receiver<bool>> {
        let mut lanes = self.lanes();
        let lane = Some(lanes.entry(name.to_owned()).or_default()).filter(|lane| lane.ending.is_closed())?;
        lane.failures.values_mut().for_each(|(_, is_met)| *is_met = false);
        lane.ending.send_replace(false);
        Some(lane.ending.subscribe())
    }

    /// Ends the tasks of the lanes that an intervention concerns, or all of them.
    pub(super) fn end(&self, wish: Option<&Intervention>) {
        let (only, retry) =
            (wish.and_then(|wish| wish.lane.as_ref()), wish.filter(|it| it.action == Action::Retry));
        for (_, lane) in self.lanes().iter_mut().filter(|(name, _)| only.is_none_or(|only| only == *name)) {
            lane.ending.send_replace(true);
            for (id, (failure, _)) in &mut lane.failures {
                if retry.is_some_and(|retry| retry.id.is_none_or(|only| only == *id)) {
                    failure.next = Instant::now();
                }
            }
        }
    }

    /// Notes why the last batch has not reached a function, or that it has.
    pub(super) fn note_batch(&self, lane: &str, problem: Option<String>) {
        self.lanes().entry(lane.to_owned()).or_default().problem = problem;
    }

    /// Notes that the last attempt at a message has failed, or that it has a reply.
    pub(super) fn note(&self, lane: &str, id: [u8; 16], failure: Option<Failure>) {
        let mut lanes = self.lanes();
        let failures = &mut lanes.entry(lane.to_owned()).or_default().failures;
        match failure {
            Some(failure) => failures.insert(id, (failure, true)),
            None => failures.remove(&id),
        };
    }

    pub(super) fn recall(&self, lane: &str, id: [u8; 16]) -> Option<Failure> {
        let mut lanes = self.lanes();
        let (failure, is_met) = lanes.get_mut(lane)?.failures.get_mut(&id)?;
        *is_met = true;
        Some(failure.clone())
    }

    /// Adds to a list of lanes or of messages why they wait.
    pub(super) fn explain(&self, reply: &mut Reply) {
        let lanes = self.lanes();
        match reply {
            Reply::Lanes(all) => {
                for status in all.lanes.iter_mut().filter(|status| status.has_work()) {
                    status.problem = lanes.get(&status.to).and_then(|lane| {
                        let met = lane.failures.values().filter(|(_, is_met)| *is_met);
                        let next = met.map(|(failure, _)| failure).min_by_key(|failure| failure.next);
                        next.map(Failure::explained).or_else(|| lane.problem.clone())
                    });
                }
            }
            Reply::Letters((letters, _)) => {
                for letter in letters.iter_mut().filter(|letter| letter.shelf == Shelf::Waiting) {
                    let failure = lanes.values().find_map(|lane| lane.failures.get(&letter.message.id));
                    letter.problem = failure.map(|(failure, _)| failure.explained());
                }
            }
            _ => {}
        }
    }
}
