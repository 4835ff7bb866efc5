//! The state of all incarnations of pods. The inputs are the changes of objects in Kubernetes and the
//! messages of the pods. The outputs are [`PodEvent`]s and objects to be deleted.

use super::{
    labels::{INCARNATION, POD},
    manifest::{self, ATTACH_PORT},
    pod_connection::{ConnectionEvent, maintain_connection},
    status::{self, Condition},
};
use crate::backend::{PodEvent, RunningPod, Stop};
use k8s_openapi::api::core::v1::Pod;
use quorate_transport::{
    network::Network,
    pod::{FromPod, ToPod},
    tls::Name,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};
use tokio::{
    sync::{mpsc, watch},
    task::JoinSet,
};

/// The pause between two attempts to delete the object of an ended pod.
const REMOVE_AGAIN: Duration = Duration::from_secs(5);

/// A pod that is being deleted counts as ended this long after its grace period.
const OVERTIME: Duration = Duration::from_secs(3);

/// How long new pods avoid a node that has fallen silent. Kubernetes calls it ready for another 50 s (`node-monitor-grace-period`),
/// and prefers it for being empty.
const AVOID: Duration = Duration::from_secs(120);

/// A kubelet acknowledges a new pod within about a second, before it pulls an image or mounts a volume.
const ACKNOWLEDGE: Duration = Duration::from_secs(10);

/// All incarnations that have an object in Kubernetes, by the object's name.
pub(super) struct Incarnations {
    incarnations: BTreeMap<String, Incarnation>,
    /// The replicas with disks whose latest incarnations did not start in time, by the pod's name.
    unplaced: BTreeMap<String, Unplaced>,
    /// The nodes that were silent, and when that was last seen.
    silent: BTreeMap<String, Instant>,
    /// The connections to pods.
    network: Network,
    /// The time limit for starting a pod.
    pod_start: Duration,
    events: mpsc::UnboundedSender<PodEvent>,
    /// Receives the objects to be deleted.
    remove: mpsc::UnboundedSender<String>,
    /// Receives the events on the pods' connections.
    connection_events: mpsc::Sender<(String, ConnectionEvent)>,
}

/// Successive attempts to start a replica with the same disk, none of which started in time.
struct Unplaced {
    claim: String,
    /// When the first one began.
    since: Instant,
    /// When the last one was given up.
    until: Instant,
}

struct Incarnation {
    pod: String,
    incarnation: u64,
    /// The claim of its disk.
    claim: Option<String>,
    node: Option<String>,
    /// Since when it waits for the kubelet of its node; `None` if it has no better node to go to.
    unacknowledged: Option<Instant>,
    state: State,
    /// When it was first known.
    since: Instant,
    /// Whether the watch has reported it. New objects may be missing in a list.
    shown: bool,
    /// Why it is not running yet.
    why: String,
    messages: Vec<FromPod>,
    /// The latest message of each kind to the pod.
    to_pod: watch::Sender<Vec<ToPod>>,
    /// The file with the module that it needs to start, until it listens. A deployment may delete the file afterwards.
    module: watch::Sender<Option<PathBuf>>,
    /// Whether it answers.
    answers: bool,
    /// Whether Kubernetes calls it ready.
    passes_probe: bool,
    /// How this service has requested its deletion.
    stopping: Option<Stop>,
    /// Why it is being deleted, and when it counts as ended in any case.
    leaving: Option<(String, Instant)>,
    /// The task of the connection, which ends with the incarnation.
    connection: JoinSet<()>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Waits,
    Runs,
    /// It has ended, this was reported, and its object has to be deleted. Contains the time of the last
    /// attempt.
    Ended(Instant),
}

impl Incarnation {
    fn new(pod: &str, incarnation: u64, now: Instant) -> Self {
        Self {
            pod: pod.into(),
            incarnation,
            claim: None,
            node: None,
            unacknowledged: None,
            state: State::Waits,
            since: now,
            shown: false,
            why: "its node has not started it".into(),
            messages: Vec::new(),
            to_pod: watch::channel(Vec::new()).0,
            module: watch::channel(None).0,
            answers: false,
            passes_probe: false,
            stopping: None,
            leaving: None,
            connection: JoinSet::new(),
        }
    }

    fn is_over(&self) -> bool {
        matches!(self.state, State::Ended(_))
    }

    fn listens(&self) -> bool {
        self.messages.iter().any(|message| matches!(message, FromPod::Listening { .. }))
    }
}

impl Incarnations {
    pub(super) fn new(
        pod_start: Duration,
        network: Network,
        events: mpsc::UnboundedSender<PodEvent>,
        remove: mpsc::UnboundedSender<String>,
        connection_events: mpsc::Sender<(String, ConnectionEvent)>,
    ) -> Self {
        let (incarnations, unplaced, silent) = Default::default();
        Self { incarnations, unplaced, silent, network, pod_start, events, remove, connection_events }
    }

    /// Adds a pod whose object was just created.
    pub(super) fn made(
        &mut self,
        object: &str,
        (pod, incarnation): (&str, u64),
        module: Option<PathBuf>,
        now: Instant,
    ) {
        // The watch may have reported it first.
        let new = || Incarnation::new(pod, incarnation, now);
        self.incarnations.entry(object.into()).or_insert_with(new).module.send_replace(module);
    }

    /// Processes a new or changed object.
    pub(super) fn show(&mut self, object: &Pod, now: Instant) {
        let labels = object.metadata.labels.as_ref();
        let label = |name: &str| labels.and_then(|labels| labels.get(name));
        let incarnation = label(INCARNATION).and_then(|text| text.parse().ok());
        let (Some(name), Some(pod), Some(incarnation)) = (&object.metadata.name, label(POD), incarnation)
        else {
            return tracing::warn!(
                object = object.metadata.name,
                "ignored a pod that is not part of this platform"
            );
        };
        if !self.incarnations.contains_key(name) {
            self.meet(name, pod, incarnation, now);
        }
        let entry = self.incarnations.get_mut(name).expect("met above");
        entry.shown = true;
        if entry.is_over() {
            return;
        }
        if object.metadata.deletion_timestamp.is_some() && entry.leaving.is_none() {
            let why = if entry.stopping.is_some() { "stopped".into() } else { status::deletion(object) };
            let grace = object.metadata.deletion_grace_period_seconds.unwrap_or(0);
            let grace = Duration::from_secs(u64::try_from(grace).unwrap_or(0));
            entry.leaving = Some((why, now + grace + OVERTIME));
        }
        let mut volumes = object.spec.iter().flat_map(|spec| spec.volumes.iter().flatten());
        entry.claim =
            volumes.find_map(|volume| Some(volume.persistent_volume_claim.as_ref()?.claim_name.clone()));
        entry.passes_probe = status::is_ready(object);
        entry.node = object.spec.as_ref().and_then(|spec| spec.node_name.clone());
        let is_taken = object.status.as_ref().is_some_and(|status| status.start_time.is_some());
        let waits = !is_taken && entry.node.as_ref().is_some_and(|node| !manifest::avoids(object, node));
        entry.unacknowledged = waits.then(|| entry.unacknowledged.unwrap_or(now));
        let condition = status::condition(object);
        if !matches!(condition, Condition::Waiting(_)) {
            // It has got a node. If it fails there, another disk would not help.
            self.unplaced.remove(&entry.pod);
        }
        match condition {
            Condition::Ended(status) => return self.end(name, &status, now),
            Condition::Waiting(why) => entry.why = why,
            Condition::Runs(address) if entry.state == State::Waits => {
                let Ok(address) = address.parse::<IpAddr>() else {
                    return self.end(name, &format!("its address {address} is malformed"), now);
                };
                entry.state = State::Runs;
                let (pod, incarnation) = (entry.pod.clone(), entry.incarnation);
                let address = SocketAddr::new(address, ATTACH_PORT);
                let to = (self.network.clone(), Name::of_pod(&entry.pod));
                let to_pod = (entry.to_pod.subscribe(), entry.module.subscribe());
                entry.connection.spawn(maintain_connection(
                    name.clone(),
                    to,
                    address,
                    to_pod,
                    self.connection_events.clone(),
                ));
                self.tell_of(PodEvent::Started { pod, incarnation, pid: None });
            }
            Condition::Runs(_) => {}
        }
        // A pod that is being deleted and no longer answers has ended, even if its object still exists.
        if self.incarnations[name].leaving.is_some() && !self.incarnations[name].answers {
            self.end(name, "", now);
        }
    }

    /// Adds an unknown object. It replaces earlier incarnations of its pod. Of two objects with the same
    /// incarnation, the one that was known first stays.
    fn meet(&mut self, object: &str, pod: &str, incarnation: u64, now: Instant) {
        let others = self.incarnations.iter().filter(|(_, entry)| entry.pod == pod && !entry.is_over());
        let others: Vec<_> = others.map(|(name, entry)| (name.clone(), entry.incarnation)).collect();
        let mut entry = Incarnation::new(pod, incarnation, now);
        if others.iter().any(|(_, other)| *other >= incarnation) {
            entry.state = State::Ended(now);
            let _ = self.remove.send(object.into());
        }
        self.incarnations.insert(object.into(), entry);
        for (earlier, _) in others.into_iter().filter(|(_, other)| *other < incarnation) {
            self.end(&earlier, "a newer incarnation replaced it", now);
        }
    }

    /// Processes the deletion of an object.
    pub(super) fn gone(&mut self, object: &str) {
        let Some(entry) = self.incarnations.remove(object).filter(|entry| !entry.is_over()) else { return };
        let status = match (entry.stopping, entry.leaving) {
            (Some(_), _) => "stopped".into(),
            (None, Some((why, _))) => why,
            (None, None) => "deleted".into(),
        };
        self.tell_of(PodEvent::Ended { pod: entry.pod, incarnation: entry.incarnation, status });
    }

    /// Handles an object that does not exist. If the watch has not reported it yet, it never will.
    pub(super) fn missing(&mut self, object: &str) {
        if self.incarnations.get(object).is_some_and(|entry| !entry.shown) {
            self.gone(object);
        }
    }

    /// Processes a complete list of objects.
    pub(super) fn listed(&mut self, objects: &BTreeSet<String>) {
        let unseen =
            self.incarnations.iter().filter(|(object, entry)| entry.shown && !objects.contains(*object));
        let unseen: Vec<_> = unseen.map(|(object, _)| object.clone()).collect();
        for object in unseen {
            self.gone(&object);
        }
    }

    /// Processes an event on a pod's connection.
    pub(super) fn on_connection_event(&mut self, object: &str, event: ConnectionEvent, now: Instant) {
        let Some(entry) = self.incarnations.get_mut(object).filter(|entry| !entry.is_over()) else { return };
        match event {
            ConnectionEvent::Connected => {
                entry.answers = true;
                self.silent.retain(|node, _| entry.node.as_ref() != Some(node));
            }
            ConnectionEvent::Lost => {
                entry.answers = false;
                if entry.leaving.is_some() {
                    self.end(object, "", now);
                }
            }
            ConnectionEvent::Message(message) => {
                let kind = std::mem::discriminant(&message);
                entry.messages.retain(|before| std::mem::discriminant(before) != kind);
                entry.messages.push(message.clone());
                if entry.listens() {
                    entry.module.send_replace(None);
                }
                let (pod, incarnation) = (entry.pod.clone(), entry.incarnation);
                self.tell_of(PodEvent::Message { pod, incarnation, message });
            }
        }
    }

    /// Handles timeouts.
    pub(super) fn tick(&mut self, now: Instant) {
        let mut late = Vec::new();
        for (object, entry) in &mut self.incarnations {
            match &mut entry.state {
                State::Ended(tried) if now.duration_since(*tried) >= REMOVE_AGAIN => {
                    *tried = now;
                    let _ = self.remove.send(object.clone());
                }
                State::Ended(_) => {}
                State::Waits if now.duration_since(entry.since) >= self.pod_start => {
                    if let Some(claim) = entry.claim.clone() {
                        let before = self.unplaced.get(&entry.pod).filter(|before| before.claim == claim);
                        let since = before.map_or(entry.since, |before| before.since);
                        self.unplaced.insert(entry.pod.clone(), Unplaced { claim, since, until: now });
                    }
                    late.push((
                        object.clone(),
                        format!("it did not start within {:?}: {}", self.pod_start, entry.why),
                    ));
                }
                State::Waits if entry.unacknowledged.is_some_and(|since| now >= since + ACKNOWLEDGE) => {
                    self.silent.extend(entry.node.clone().map(|node| (node, now)));
                    late.push((object.clone(), format!("its node did not take it within {ACKNOWLEDGE:?}")));
                }
                _ if entry.leaving.as_ref().is_some_and(|(_, by)| now >= *by) => {
                    late.push((object.clone(), String::new()));
                }
                _ => {}
            }
        }
        for (object, status) in late {
            self.end(&object, &status, now);
        }
    }

    /// The nodes that a new pod should avoid: those with running pods of which none answers, now or a short time ago.
    pub(super) fn silent_nodes(&mut self, now: Instant) -> Vec<String> {
        let running = || self.incarnations.values().filter(|entry| entry.state == State::Runs);
        let heard = BTreeSet::from_iter(running().filter(|it| it.answers).filter_map(|it| it.node.as_ref()));
        let silent = running().filter_map(|it| it.node.as_ref()).filter(|node| !heard.contains(node));
        self.silent.extend(silent.map(|node| (node.clone(), now)));
        self.silent.retain(|_, seen| now < *seen + AVOID);
        self.silent.keys().cloned().collect()
    }

    /// Reports a pod as ended and deletes its object.
    fn end(&mut self, object: &str, status: &str, now: Instant) {
        let Some(entry) = self.incarnations.get_mut(object) else { return };
        entry.state = State::Ended(now);
        entry.connection.abort_all();
        let status = match &entry.leaving {
            Some((why, _)) if status.is_empty() => why.clone(),
            Some((why, _)) => format!("{why} ({status})"),
            None => status.to_owned(),
        };
        let (pod, incarnation) = (entry.pod.clone(), entry.incarnation);
        self.tell_of(PodEvent::Ended { pod, incarnation, status });
        let _ = self.remove.send(object.into());
    }

    /// The objects of a pod that are not already being deleted in the same or a stricter way.
    pub(super) fn to_stop(&self, pod: &str, how: Stop) -> Vec<String> {
        let asked =
            |entry: &Incarnation| entry.stopping.is_some_and(|asked| asked == how || asked == Stop::Now);
        let of_pod = self.incarnations.iter().filter(|(_, entry)| entry.pod == pod && !entry.is_over());
        of_pod.filter(|(_, entry)| !asked(entry)).map(|(object, _)| object.clone()).collect()
    }

    /// Marks an object as being deleted and returns the former mark.
    pub(super) fn stopping(&mut self, object: &str, how: Option<Stop>) -> Option<Stop> {
        std::mem::replace(&mut self.incarnations.get_mut(object)?.stopping, how)
    }

    fn latest(&self, pod: &str) -> Option<&Incarnation> {
        let of_pod = self.incarnations.values().filter(|entry| entry.pod == pod && !entry.is_over());
        of_pod.max_by_key(|entry| entry.incarnation)
    }

    /// Sends a module to the latest incarnation of a pod, unless it was started with one or has it already.
    pub(super) fn send_module(&self, pod: &str, file: &Path) {
        if let Some(entry) =
            self.latest(pod).filter(|entry| entry.module.borrow().is_none() && !entry.listens())
        {
            entry.module.send_replace(Some(file.into()));
        }
    }

    /// Sends a message to the latest incarnation of a pod.
    pub(super) fn tell(&self, pod: &str, message: &ToPod) {
        if let Some(entry) = self.latest(pod) {
            let kind = std::mem::discriminant(message);
            entry.to_pod.send_modify(|all| {
                all.retain(|before| std::mem::discriminant(before) != kind);
                all.push(message.clone());
            });
        }
    }

    /// For how long a replica has failed to start with the disk of this claim. `None` if it has not, or if the last attempt
    /// is so long ago that another one may succeed.
    pub(super) fn waited(&self, pod: &str, claim: &str, now: Instant) -> Option<Duration> {
        let unplaced = self.unplaced.get(pod).filter(|unplaced| unplaced.claim == claim)?;
        (now.duration_since(unplaced.until) < self.pod_start).then(|| unplaced.until - unplaced.since)
    }

    /// Forgets the attempts to start the replicas of a removed set.
    pub(super) fn forget(&mut self, set: &str) {
        self.unplaced
            .retain(|pod, _| !pod.strip_prefix(set).is_some_and(|rest| rest.starts_with("-replica-")));
    }

    /// Whether a pod has become ready, still answers, and is not being deleted.
    pub(super) fn is_ready(&self, pod: &str) -> bool {
        let mut of_pod = self.incarnations.values().filter(|entry| entry.pod == pod && !entry.is_over());
        of_pod
            .any(|entry| entry.answers && entry.leaving.is_none() && entry.messages.contains(&FromPod::Ready))
    }

    /// Whether a pod counts for its disruption budget.
    pub(super) fn passes_probe(&self, pod: &str) -> bool {
        self.latest(pod).is_some_and(|entry| entry.passes_probe && entry.leaving.is_none())
    }

    /// The pods that have not ended.
    pub(super) fn running(&self) -> Vec<RunningPod> {
        let running = self.incarnations.values().filter(|entry| !entry.is_over());
        let running = running.map(|entry| RunningPod {
            pod: entry.pod.clone(),
            incarnation: entry.incarnation,
            pid: None,
            messages: entry.messages.clone(),
        });
        running.collect()
    }

    fn tell_of(&self, event: PodEvent) {
        // The receiver is only gone when the service shuts down.
        let _ = self.events.send(event);
    }
}

#[cfg(test)]
mod tests;
