//! What a worker remembers about its lanes. It outlasts their tasks, so that an operator's command neither shortens the pause of
//! another message nor makes its next attempt look like its first.

use super::alarms::now_ms;
use crate::{
    flow::{Flow, Time},
    relay::Relay,
};
use quorate_formats::state::{
    Reply,
    outbox::{Action, Intervention, Place, Shelf},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::{
    sync::{Notify, watch},
    time::Instant,
};

pub(super) struct Running {
    started: Instant,
    lanes: Mutex<BTreeMap<String, Arc<Lane>>>,
    /// Whether no task begins any more. It also tells when a flow may have become quiet.
    is_closed: watch::Sender<bool>,
}

pub(super) struct Lane {
    pub(super) name: String,
    /// Tells the task of a lane to a function to end. It has no receivers while there is no task.
    ending: watch::Sender<bool>,
    /// The batches of a lane to a function.
    relay: Mutex<Relay>,
    /// The requests of a lane to an origin or a queue.
    flow: Mutex<Flow>,
    /// Tell that the flow may have something for the replicas, and that it may have an attempt to begin.
    pub(super) has_news: Notify,
    pub(super) has_work: Notify,
    /// Why a reply has to wait.
    hindrance: Mutex<Option<String>>,
}

fn locked<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Lane {
    fn new(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            ending: watch::Sender::default(),
            relay: Mutex::new(Relay::new(name)),
            flow: Mutex::new(Flow::new(name)),
            has_news: Notify::new(),
            has_work: Notify::new(),
            hindrance: Mutex::default(),
        }
    }

    pub(super) fn relay(&self) -> MutexGuard<'_, Relay> {
        locked(&self.relay)
    }

    pub(super) fn note_hindrance(&self, why: Option<String>) {
        *locked(&self.hindrance) = why;
    }

    pub(super) fn flow(&self) -> MutexGuard<'_, Flow> {
        locked(&self.flow)
    }
}

impl Running {
    pub(super) fn new() -> Self {
        Self { started: Instant::now(), lanes: Mutex::default(), is_closed: watch::Sender::default() }
    }

    pub(super) fn now(&self) -> Time {
        Time {
            steady_ms: u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX),
            wall_ms: now_ms(),
        }
    }

    pub(super) fn instant_of(&self, steady_ms: u64) -> Instant {
        self.started + Duration::from_millis(steady_ms)
    }

    /// Returns a lane if it has no task. It has one until the receiver is dropped.
    pub(super) fn begin(&self, name: &str) -> Option<(Arc<Lane>, watch::Receiver<bool>)> {
        let mut lanes = locked(&self.lanes);
        let lane = lanes.entry(name.to_owned()).or_insert_with(|| Lane::new(name).into());
        (lane.ending.is_closed() && !self.is_closed()).then(|| {
            lane.ending.send_replace(false);
            lane.flow().restart();
            lane.relay().restart();
            lane.note_hindrance(None);
            (Arc::clone(lane), lane.ending.subscribe())
        })
    }

    /// Lets the lanes that an intervention concerns, or all of them, begin again with what the replicas say.
    pub(super) fn restart(&self, wish: Option<&Intervention>) {
        let only = wish.and_then(|wish| wish.lane.as_ref());
        for lane in locked(&self.lanes).values().filter(|lane| only.is_none_or(|only| *only == lane.name)) {
            lane.ending.send_replace(true);
            match wish.filter(|wish| wish.action == Action::Retry) {
                Some(retry) => lane.flow().hurry(retry.id),
                None => lane.flow().restart(),
            }
            lane.has_news.notify_one();
        }
    }

    pub(super) fn is_closed(&self) -> bool {
        *self.is_closed.borrow()
    }

    pub(super) fn is_sending(&self) -> bool {
        locked(&self.lanes).values().any(|lane| !lane.ending.is_closed())
    }

    /// Lets no lane begin another attempt.
    pub(super) fn close(&self) {
        self.is_closed.send_replace(true);
        for lane in locked(&self.lanes).values() {
            lane.ending.send_replace(true);
            lane.flow().close();
        }
    }

    /// Tells that a flow has dealt with its news.
    pub(super) fn note_settled(&self) {
        self.is_closed.send_modify(|_| ());
    }

    /// Returns when all flows are quiet.
    pub(super) async fn quiet(&self) {
        let mut settled = self.is_closed.subscribe();
        while !locked(&self.lanes).values().all(|lane| lane.flow().is_quiet()) {
            settled.changed().await.expect("this has the sender");
        }
    }

    /// The last message of each lane that may have left with an effect.
    pub(super) fn reach(&self) -> Vec<(String, Place)> {
        let reach = |lane: &Arc<Lane>| (lane.name.clone(), lane.flow().reach().max(lane.relay().reach()));
        locked(&self.lanes).values().map(reach).collect()
    }

    /// Adds to a list of lanes or of messages why they wait.
    pub(super) fn explain(&self, reply: &mut Reply) {
        let lanes = locked(&self.lanes);
        let now = self.now();
        match reply {
            Reply::Lanes(all) => {
                for status in all.lanes.iter_mut().filter(|status| status.has_work()) {
                    let Some(lane) = lanes.get(&status.to) else { continue };
                    let problem = locked(&lane.hindrance).clone().or_else(|| lane.relay().problem());
                    let closed = self
                        .is_closed()
                        .then(|| "its worker is being replaced, and lets running requests end".into());
                    status.problem = closed.or(problem).or_else(|| lane.flow().problem(None, now));
                }
            }
            Reply::Letters((letters, _)) => {
                for letter in letters.iter_mut().filter(|letter| letter.shelf == Shelf::Waiting) {
                    letter.problem =
                        lanes.values().find_map(|lane| lane.flow().problem(Some(letter.message.id), now));
                }
            }
            _ => {}
        }
    }
}
