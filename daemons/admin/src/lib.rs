//! The admin daemon: detects pods that have failed or don't answer, classifies the fault and publishes it.
//!
//! The cluster service records which pods are down. The admin finds the kind of fault in the set's record: 1 for the worker, 2 for
//! the primary, 3 for a backup. It writes the fault to the store and publishes it on the event bus, and the cluster service then
//! replaces the member.
//!
//! Probes of the gRPC health protocol detect pods that hang. The admin itself may be cut off, so it only publishes a suspicion,
//! which changes no record. The cluster service examines it.
//!
//! The admin can't detect Byzantine replicas itself. Other pods accuse them ([`quorate_transport::witness`]), and
//! the admin decides whether the evidence suffices (`cases`). A convicted replica is published as a fault,
//! too, and its set is replaced.
//!
//! The cluster service's backend sees a pod end before a probe could. The admin still classifies and publishes that
//! fault, so that every fault takes the same path.

mod cases;
mod pod_metrics;
mod probe;
mod witnesses;

use cases::Cases;
use quorate_config::Config;
use quorate_engines::{
    Engine,
    queue::{QueueError, QueueName},
    store::StoreError,
};
use quorate_process::{
    retry::Retries,
    shutdown::{self, Running, Shutdown},
};
use quorate_records::{
    fault::{FailureMode, Fault, Repair, keep},
    set::{LOST, Member, MemberState, SetRecord, SetState},
    table::Changed,
};
use quorate_transport::network::Network;
use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::mpsc;
use witnesses::WitnessReport;

/// The fault of a pod that is still down is published again after this time, because an event is lost if its
/// receiver crashes. The cluster service recognizes repetitions by the pod's incarnation.
const REPEAT: Duration = Duration::from_secs(3);

/// A pod that is down within this time after a suspicion counts as stopped, and not as ended.
const SUSPICION: Duration = Duration::from_secs(10);

/// Why the admin's last step failed. The admin retries.
#[derive(Debug, thiserror::Error)]
enum AdminError {
    /// An error of the store.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// An error of the event bus.
    #[error(transparent)]
    Queue(#[from] QueueError),
}

/// Runs until shutdown.
pub fn run(config: Arc<Config>, engine: Arc<Engine>, network: Network, shutdown: Shutdown) -> Running {
    Box::pin(work(config, engine, network, shutdown))
}

async fn work(config: Arc<Config>, engine: Arc<Engine>, network: Network, mut shutdown: Shutdown) {
    pod_metrics::describe();
    let (missed, mut misses) = mpsc::channel(64);
    let (report, mut testimony) = mpsc::channel(64);
    let mut admin = Admin::new(&config, engine, network, missed, report);
    let mut retries = Retries::of("admin");
    while !*shutdown.borrow() {
        // Changes that were missed meanwhile are found by listing the sets again.
        let outcome = (&mut misses, &mut testimony);
        if let Err(error) = admin.follow(outcome, &mut retries, &mut shutdown).await {
            retries.pause(&error, &mut shutdown).await;
        }
    }
}

struct Admin {
    engine: Arc<Engine>,
    network: Network,
    sets: BTreeMap<String, SetRecord>,
    /// The sets that sleep. They have nothing to probe, and only their cases stay.
    sleepers: BTreeMap<String, SetRecord>,
    probes: probe::Probes,
    witnesses: witnesses::Witnesses,
    /// The cases against replicas; `None` until they are loaded from the store.
    cases: Option<Cases>,
    /// Faults of pods that are still down, and when they were last published.
    published: HashMap<(String, u64), (Instant, Fault)>,
    /// The pods that miss their probes, and when that was last published.
    suspected: HashMap<(String, u64), (Instant, Fault)>,
    /// At most one for each existing pod.
    open: Vec<OpenFault>,
}

/// A fault that is not repaired yet.
struct OpenFault {
    fault: Fault,
    /// When it was detected, and the number of its set's configuration at that time.
    since: Instant,
    configuration: u64,
}

impl Admin {
    fn new(
        config: &Config,
        engine: Arc<Engine>,
        network: Network,
        missed: mpsc::Sender<probe::MissedProbes>,
        report: mpsc::Sender<WitnessReport>,
    ) -> Self {
        Self {
            engine,
            network: network.clone(),
            sets: BTreeMap::new(),
            sleepers: BTreeMap::new(),
            probes: probe::Probes::new(&config.timeouts, network.clone(), missed),
            witnesses: witnesses::Witnesses::new(network, report),
            cases: None,
            published: HashMap::new(),
            suspected: HashMap::new(),
            open: Vec::new(),
        }
    }

    /// Lists the sets and watches them until the shutdown or until changes were missed.
    async fn follow(
        &mut self,
        (misses, testimony): (&mut mpsc::Receiver<probe::MissedProbes>, &mut mpsc::Receiver<WitnessReport>),
        retries: &mut Retries,
        shutdown: &mut Shutdown,
    ) -> Result<(), AdminError> {
        let engine = Arc::clone(&self.engine);
        if self.cases.is_none() {
            self.cases = Some(Cases::load(engine.store()).await?);
        }
        let (listing, mut changes) = SetRecord::table(engine.store()).watch().await?;
        (self.sleepers, self.sets) = listing.readable.into_iter().partition(|(_, set)| set.sleep.is_some());
        let mut again = tokio::time::interval(REPEAT);
        loop {
            self.look().await?;
            tokio::select! {
                () = shutdown::requested(shutdown) => return Ok(()),
                change = changes.next() => match change? {
                    Some(change) => self.on_change(change),
                    None => return Ok(()),
                },
                Some(miss) = misses.recv() => self.on_miss(miss).await?,
                Some(report) = testimony.recv() => self.on_testimony(report).await?,
                _ = again.tick() => {}
            }
            retries.succeeded();
        }
    }

    fn on_change(&mut self, Changed { name, record, .. }: Changed<SetRecord>) {
        self.sets.remove(&name);
        self.sleepers.remove(&name);
        if let Some(set) = record {
            if set.sleep.is_some() { &mut self.sleepers } else { &mut self.sets }.insert(name, set);
        }
    }

    /// Updates the probes and publishes the faults of pods that are down.
    async fn look(&mut self) -> Result<(), AdminError> {
        self.probes.follow(self.sets.values());
        self.witnesses.follow(self.sets.values());
        self.close().await?;
        let down: Vec<_> = self
            .sets
            .values()
            .filter(|set| set.state != SetState::Draining)
            .flat_map(|set| set.members().map(move |member| (set, member)))
            .filter(|(_, member)| member.state == MemberState::Down)
            .map(|(set, member)| (set.name.clone(), member.clone()))
            .collect();
        self.published.retain(|(pod, incarnation), (_, fault)| {
            let is_down =
                down.iter().any(|(_, member)| member.pod == *pod && member.incarnation == *incarnation);
            is_down
                || (fault.how == FailureMode::Lying && self.sets.values().any(|set| set.name == fault.set))
        });
        self.suspected.retain(|_, (at, _)| at.elapsed() < SUSPICION);
        for (set, member) in down {
            self.publish(&set, &member).await?;
        }
        self.press().await
    }

    /// Publishes convictions again if their sets still exist, because events may be lost.
    async fn press(&mut self) -> Result<(), AdminError> {
        let groups: HashMap<_, _> = self.sets.values().filter_map(|set| Some((set.group()?, set))).collect();
        if let Some(cases) = &mut self.cases {
            // A set that keeps state replaces the liar alone.
            cases.retain(|group, pod, configuration| {
                let is_its =
                    |set: &&SetRecord| set.member(pod).is_some() && set.group().as_deref() == Some(group);
                (groups.get(group).copied().or_else(|| self.sleepers.values().find(is_its)))
                    .is_some_and(|set| !set.function.keeps_state() || set.still_has(pod, configuration))
            });
        }
        let convicted = self.cases.iter().flat_map(Cases::convicted);
        let due: Vec<_> = convicted.filter(|fault| self.is_due(fault)).cloned().collect();
        for fault in due {
            self.send(fault).await?;
        }
        Ok(())
    }

    fn is_due(&self, fault: &Fault) -> bool {
        let key = (fault.pod.clone(), fault.incarnation);
        self.published.get(&key).is_none_or(|(at, _)| at.elapsed() >= REPEAT)
    }

    /// Handles an accusation against a replica.
    async fn on_testimony(&mut self, report: WitnessReport) -> Result<(), AdminError> {
        let set = self.set(&report.set);
        let Some(set) = set.filter(|set| set.group().as_ref() == Some(&report.group)).cloned() else {
            return Ok(());
        };
        let Some(cases) = &mut self.cases else { return Ok(()) };
        let Some(outcome) = cases.hear(&set, &report).filter(|outcome| outcome.news) else { return Ok(()) };
        let mut fault = outcome.fault;
        tracing::warn!(
            set = %set.name, pod = %fault.pod, accuser = %report.pod, kind = report.accusation.kind,
            proven = outcome.proof.is_some(), detail = report.accusation.detail, "a replica is accused"
        );
        if outcome.convicts {
            let culprit = set.member(&fault.pod).expect("was accused as a member");
            if fault.kind == 3 {
                fault.kind = self.classify(&set.name, culprit).await;
            }
            tracing::warn!(set = %set.name, pod = %fault.pod, kind = fault.kind, seen = %fault.seen, "fault");
        }
        if let Some(proof) = &outcome.proof {
            let text = serde_json::to_vec(proof).expect("a proof is plain data");
            self.engine.store().put(&cases::proof_key(&fault), text.into(), None).await?;
        }
        keep(&self.engine, &fault).await?;
        if let Some(cases) = &mut self.cases {
            cases.update(&fault);
        }
        if outcome.convicts {
            self.open.push(OpenFault {
                fault: fault.clone(),
                since: Instant::now(),
                configuration: set.number(),
            });
            self.send(fault).await?;
        }
        Ok(())
    }

    fn set(&self, name: &str) -> Option<&SetRecord> {
        self.sets.values().find(|set| set.name == name)
    }

    /// Closes the faults that were repaired, and records how, and how long this took.
    async fn close(&mut self) -> Result<(), AdminError> {
        let mut repaired = Vec::new();
        for open in std::mem::take(&mut self.open) {
            match self.repair(&open).await {
                Some(repair) => repaired.push((open, repair)),
                None => self.open.push(open),
            }
        }
        for (OpenFault { fault, since, .. }, repair) in repaired {
            let replaced_ms =
                u64::try_from(since.elapsed().as_millis()).ok().filter(|_| repair != Repair::Removed);
            // There may have been more accusations meanwhile. Only the store has them once the liar has left its group.
            let stored = match fault.lie {
                Some(_) => Fault::table(self.engine.store()).get(&fault.id.to_string()).await?,
                None => None,
            };
            let fault = Fault { replaced_ms, repair: Some(repair), ..stored.unwrap_or(fault) };
            keep(&self.engine, &fault).await?;
            if let Some(cases) = &mut self.cases {
                cases.update(&fault);
            }
        }
        Ok(())
    }

    /// What has become of a faulty pod; `None` while its repair goes on, or the store can't tell.
    async fn repair(&self, OpenFault { fault, configuration, .. }: &OpenFault) -> Option<Repair> {
        let set = self.set(&fault.set).or(self.sleepers.get(&fault.set));
        if let Some(lie) = fault.lie.as_ref().filter(|_| set.is_none_or(|set| !set.function.keeps_state())) {
            let function = fault.set.rsplit_once('-').map(|(function, _)| function);
            let is_successor = |set: &SetRecord| {
                Some(set.function.name()) == function
                    && set.state == SetState::Ready
                    && set.group().as_ref() != Some(&lie.group)
            };
            if self.sets.values().any(is_successor) {
                return Some(Repair::ReplacedWhole);
            }
            return set.is_none().then_some(Repair::Removed);
        }
        let staying = set.filter(|set| set.state != SetState::Draining);
        let Some((set, member)) = staying.and_then(|set| Some((set, set.member(&fault.pod)?))) else {
            let lost = self.engine.store().get(&format!("{LOST}{}", fault.set)).await.ok()?;
            return Some(if lost.is_some() { Repair::ReplacedWhole } else { Repair::Removed });
        };
        if member.state != MemberState::Ready {
            None
        } else if set.index_of(&fault.pod).is_some() && !set.still_has(&fault.pod, *configuration) {
            Some(Repair::ReplacedAlone)
        } else {
            (fault.lie.is_none() && member.incarnation > fault.incarnation).then_some(Repair::Restarted)
        }
    }

    /// Tells the cluster service that a pod misses its probes.
    async fn on_miss(&mut self, miss: probe::MissedProbes) -> Result<(), AdminError> {
        let found = self.sets.values().find_map(|set| Some((set, set.member(&miss.pod)?)));
        let Some((set, member)) = found else { return Ok(()) };
        if member.incarnation != miss.incarnation || member.state != MemberState::Ready {
            return Ok(());
        }
        let key = (miss.pod, miss.incarnation);
        let fault = match self.suspected.get(&key) {
            Some((_, fault)) => fault.clone(),
            None => {
                tracing::warn!(set = %set.name, pod = %member.pod, probes = miss.probes, "probes missed");
                self.fault(&set.name, member, FailureMode::Stopped, "probes missed").await
            }
        };
        self.emit(&fault).await?;
        self.suspected.insert(key, (Instant::now(), fault));
        Ok(())
    }

    async fn fault(&self, set: &str, member: &Member, how: FailureMode, seen: &str) -> Fault {
        Fault {
            id: uuid::Uuid::now_v7(),
            kind: self.classify(set, member).await,
            set: set.into(),
            pod: member.pod.clone(),
            incarnation: member.incarnation,
            seen: seen.into(),
            how,
            lie: None,
            replaced_ms: None,
            repair: None,
        }
    }

    /// Publishes the fault of a pod that is down.
    async fn publish(&mut self, set: &str, member: &Member) -> Result<(), AdminError> {
        let key = (member.pod.clone(), member.incarnation);
        if self.published.get(&key).is_some_and(|(at, _)| at.elapsed() < REPEAT) {
            return Ok(());
        }
        let fault = match self.published.get(&key).or(self.suspected.get(&key)) {
            Some((_, fault)) => fault.clone(),
            None => self.fault(set, member, FailureMode::Killed, "the process ended").await,
        };
        let first = !self.published.contains_key(&key);
        // First the event for the cluster service, which repairs the pod, then the record for operators.
        self.send(fault.clone()).await?;
        if first {
            tracing::warn!(%set, pod = %fault.pod, kind = fault.kind, seen = %fault.seen, "fault");
            keep(&self.engine, &fault).await?;
            let configuration = self.set(set).map_or(0, SetRecord::number);
            self.open.push(OpenFault { fault, since: Instant::now(), configuration });
        }
        Ok(())
    }

    /// Puts a fault on the event bus.
    async fn emit(&self, fault: &Fault) -> Result<(), AdminError> {
        let value = bytes::Bytes::from(serde_json::to_vec(fault).expect("a fault is plain data"));
        Ok(self.engine.queue(&QueueName::events()).await?.send(vec![value]).await?)
    }

    /// Does that for a fault that is certain.
    async fn send(&mut self, fault: Fault) -> Result<(), AdminError> {
        self.emit(&fault).await?;
        self.published.insert((fault.pod.clone(), fault.incarnation), (Instant::now(), fault));
        Ok(())
    }

    /// The kind of fault: 1 for the worker, 2 for the primary, 3 for a backup. A replica counts as the
    /// primary if it said so in its last answer or if the other replicas still say so.
    async fn classify(&self, set: &str, member: &Member) -> u8 {
        let Some(set) = self.set(set) else { return 3 };
        let Some(index) = set.index_of(&member.pod) else { return 1 };
        if self.probes.led(&member.pod) {
            return 2;
        }
        let others =
            set.replicas.iter().filter(|other| other.pod != member.pod && other.state == MemberState::Ready);
        for (pod, address) in others.filter_map(|other| Some((&other.pod, other.address.as_deref()?))) {
            if let Some(primary) = probe::primary(&self.network, pod, address).await {
                return if primary == index { 2 } else { 3 };
            }
        }
        3
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_config::Durability;
    use quorate_engines::sqlite;
    use quorate_records::fault::Testimony;

    #[tokio::test]
    async fn a_repair_keeps_the_evidence_that_has_arrived_after_the_conviction() {
        let folder = tempfile::tempdir().unwrap();
        let engine = sqlite::open(&folder.path().join("quorate.db"), Durability::Process).unwrap();
        let accused = Testimony {
            group: "07".into(),
            configuration: 0,
            kinds: vec!["wrong-answer".into()],
            accusers: vec!["bank-s1-0-worker".into()],
            needed: 2,
            proven_by: None,
            convicted: true,
        };
        let convicted = Fault {
            id: uuid::Uuid::now_v7(),
            kind: 3,
            set: "bank-s1-0".into(),
            pod: "bank-s1-0-replica-2".into(),
            incarnation: 0,
            seen: "it lied".into(),
            how: FailureMode::Lying,
            lie: Some(accused.clone()),
            replaced_ms: None,
            repair: None,
        };
        let proven = Some(Testimony { proven_by: Some("bank-s1-0-replica-0".into()), ..accused });
        keep(&engine, &Fault { lie: proven.clone(), ..convicted.clone() }).await.unwrap();

        let (missed, report) = (mpsc::channel(1).0, mpsc::channel(1).0);
        let mut admin = Admin::new(&Config::default(), Arc::clone(&engine), Network::plain(), missed, report);
        // The case was dropped when the liar left its group.
        admin.cases = Some(Cases::default());
        admin.open.push(OpenFault { fault: convicted.clone(), since: Instant::now(), configuration: 0 });
        admin.close().await.unwrap();

        let kept = Fault::table(engine.store()).get(&convicted.id.to_string()).await.unwrap().unwrap();
        assert_eq!((kept.repair, kept.lie), (Some(Repair::Removed), proven));
    }
}
