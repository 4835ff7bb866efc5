//! The worker sets as the event loop knows them, and the connections to their workers.

use super::{EventLoop, slots};
use crate::{
    dispatch::WorkerId,
    event::Operations,
    link::{Link, WorkerAddress},
};
use quorate_formats::function::Function;
use quorate_records::set::{MemberState, SetRecord, SetState};
use quorate_transport::{
    proto::{AlarmLog, Usage},
    tls::Name,
};
use std::{collections::BTreeSet, sync::Arc};

/// A worker set and the connection to its worker.
#[derive(Debug)]
pub(super) struct Set {
    name: Arc<str>,
    pub(super) function: Function,
    /// The address and incarnation of the worker that `link` connects to.
    address: Option<(String, u64)>,
    draining: bool,
    generation: u64,
    link: Option<Link>,
    worker: Option<WorkerId>,
}

/// A connected worker.
#[derive(Debug)]
pub(super) struct ConnectedWorker {
    pub(super) set: Arc<str>,
    pub(super) operations: Operations,
}

impl EventLoop {
    pub(super) fn on_up(
        &mut self,
        name: &Arc<str>,
        generation: u64,
        worker: WorkerId,
        operations: Operations,
    ) {
        // The event may come from a connection that was already dropped.
        let Some(set) = self.sets.get_mut(name).filter(|set| set.generation == generation) else { return };
        self.dispatch.worker_up(worker, set.function, slots(&self.context.config, set.function));
        if set.draining {
            self.dispatch.worker_drains(worker);
        }
        set.worker = Some(worker);
        let function = set.function;
        self.workers.insert(worker, ConnectedWorker { set: Arc::clone(name), operations });
        self.know(function).asked = None;
        tracing::info!(set = %name, "connected to a worker set");
    }

    pub(super) fn on_down(&mut self, worker: WorkerId) {
        self.dispatch.worker_down(worker);
        let Some(connected) = self.workers.remove(&worker) else { return };
        if let Some(set) = self.sets.get_mut(&connected.set)
            && set.worker == Some(worker)
        {
            set.worker = None;
        }
        tracing::info!(set = %connected.set, "disconnected from a worker set");
    }

    pub(super) fn on_alarm_log(&self, set: &str, log: &AlarmLog) {
        if let Some((name, _)) = self.sets.get(set).and_then(|set| set.function.version()) {
            self.context.logs.add(
                (&name, log.version),
                (log.request.parse().unwrap_or_default(), ""),
                &log.text,
            );
        }
    }

    pub(super) fn on_usage(&self, set: &str, usage: Usage) {
        if let Some((name, _)) = self.sets.get(set).and_then(|set| set.function.version()) {
            self.context.meters.accounts.add(&name, usage);
        }
    }

    pub(super) fn on_sets(&mut self, records: Vec<SetRecord>) {
        let names: BTreeSet<&str> = records.iter().map(|record| &*record.name).collect();
        let gone: Vec<Arc<str>> =
            self.sets.keys().filter(|name| !names.contains(&***name)).cloned().collect();
        gone.iter().for_each(|name| self.on_no_set(name));
        records.into_iter().for_each(|record| self.on_set(record));
    }

    /// Updates a set from its record. Only ready workers receive operations.
    pub(super) fn on_set(&mut self, record: SetRecord) {
        if record.sleep.is_some() {
            // Each round of the event loop costs time for each function that it knows.
            return self.on_no_set(&record.name);
        }
        let is_wanted = matches!(record.state, SetState::Ready | SetState::Draining)
            && record.worker.state == MemberState::Ready;
        let incarnation = record.worker.incarnation;
        let address = record.worker.address.filter(|_| is_wanted).map(|address| (address, incarnation));
        let name: Arc<str> = record.name.into();
        let set = self.sets.entry(Arc::clone(&name)).or_insert_with(|| Set {
            name,
            function: record.function,
            address: None,
            draining: false,
            generation: 0,
            link: None,
            worker: None,
        });
        set.draining = record.state == SetState::Draining;
        if set.address != address {
            let lost = set.unlink();
            if let Some((to, _)) = &address {
                self.next_generation += 1;
                set.generation = self.next_generation;
                let (ids, events) = (self.ids.clone(), self.context.events.clone());
                let network = self.context.network.clone();
                let to =
                    WorkerAddress { network, pod: Name::of_pod(&record.worker.pod), address: to.clone() };
                let courier = Arc::clone(&self.context.courier);
                set.link = Some(Link::open(Arc::clone(&set.name), set.generation, to, ids, courier, events));
            }
            set.address = address;
            if let Some(worker) = lost {
                self.dispatch.worker_down(worker);
                self.workers.remove(&worker);
            }
        } else if let (true, Some(worker)) = (set.draining, set.worker) {
            self.dispatch.worker_drains(worker);
        }
    }

    pub(super) fn on_no_set(&mut self, name: &str) {
        let Some(mut set) = self.sets.remove(name) else { return };
        if let Some(worker) = set.unlink() {
            self.dispatch.worker_down(worker);
            self.workers.remove(&worker);
        }
        self.forget_unused(set.function);
    }
}

impl Set {
    fn unlink(&mut self) -> Option<WorkerId> {
        self.link = None;
        self.generation = 0;
        self.worker.take()
    }
}
