//! Brings another version to a running worker, so that a deployment interrupts none of its calls and requests.
//!
//! The record of the set has the version first, together with the number of the switch. A worker's report counts only if it names
//! that number, so this service can crash at any point. A worker that does not take the version is restarted with it.

use super::{Finished, Observations, Stored};
use crate::{backend::PodEvent, service::Cluster};
use bytes::Bytes;
use quorate_formats::environment::EnvironmentKey;
use quorate_lifecycle::{Action, Facts};
use quorate_records::set::{MemberState, SetRecord};
use quorate_transport::{pod::FromPod, proto::DeployRequest};
use std::{sync::Arc, time::Duration};

/// How long a new cluster service may need to hear from the pods that run already.
const ATTACH: Duration = Duration::from_secs(10);

/// The last [`FromPod::Installed`] of a worker.
pub(super) struct Installed {
    incarnation: u64,
    pub(super) version: u32,
    pub(super) refused: Option<String>,
    switches: Option<u64>,
    is_pending: bool,
    /// The last switch that it is known to have.
    handed: u64,
}

impl Observations {
    pub(in crate::service) fn on_report(&mut self, event: &PodEvent) {
        let PodEvent::Message { pod, incarnation, message } = event else { return };
        if let FromPod::Installed { version, ref refused, switches, is_pending, .. } = *message {
            let (incarnation, refused) = (*incarnation, refused.clone());
            let former = self.reports.get(pod).filter(|former| former.incarnation == incarnation);
            let handed = former.map(|former| former.handed).max(switches).unwrap_or(0);
            self.reports.insert(
                pod.clone(),
                Installed { incarnation, version, refused, switches, is_pending, handed },
            );
        }
    }
}

impl Cluster {
    fn last_report(&self, set: &SetRecord) -> Option<&Installed> {
        self.states.reports.get(&set.worker.pod).filter(|report| report.incarnation == set.worker.incarnation)
    }

    /// What the worker of a set has reported, unless it still owes the answer to a switch.
    pub(super) fn report_of(&self, set: &SetRecord) -> Option<&Installed> {
        let asked = set.deployed.as_ref().filter(|code| code.switch.is_some()).map(|code| code.switches);
        self.last_report(set).filter(|report| {
            !report.is_pending && report.switches.zip(asked).is_none_or(|(own, asked)| own == asked)
        })
    }

    /// Whether the worker of a set can switch to another version without a restart.
    pub(super) fn takes_versions(&self, set: &SetRecord) -> bool {
        let (pod, incarnation) = (&set.worker.pod, set.worker.incarnation);
        self.states.running.get(pod) == Some(&(incarnation, false))
            && !self.states.due.contains_key(pod)
            && !set.is_waiting
            && !self.is_draining(set)
            && self.last_report(set).is_some_and(|report| report.switches.is_some())
    }

    /// Whether a deployment has to wait until it is known if the worker takes versions. A worker that has outlived another cluster
    /// service repeats its last report soon.
    pub(super) fn awaits_report(&self, stored: &Stored, action: &Action) -> bool {
        let Action::Install { group, .. } = *action else { return false };
        let is_silent = |set: &SetRecord| {
            set.worker.state == MemberState::Ready
                && self.states.running.contains_key(&set.worker.pod)
                && !self.states.due.contains_key(&set.worker.pod)
                && self.last_report(set).is_none()
        };
        self.states.since.elapsed() < ATTACH && self.sets.get(&stored.set(group)).is_some_and(is_silent)
    }

    /// Brings the keeper's worker the version of its record, once.
    pub(super) async fn hand_over(&mut self, stored: &Stored, facts: &Facts) {
        let keeper = facts.keeper().filter(|keeper| keeper.switch.is_some() && keeper.report.is_none());
        let Some(set) = keeper.and_then(|keeper| self.sets.get(&stored.set(keeper.id))).cloned() else {
            return;
        };
        let asked = set.deployed.as_ref().map_or(0, |code| code.switches);
        if self.last_report(&set).is_none_or(|report| report.handed == asked) {
            return;
        }
        let request = match self.deploy_request(&set).await {
            Ok(request) => request,
            // Another worker would lack the same. The next comparison comes back to it.
            Err(why) => return tracing::warn!(set = set.name, why, "can't hand a version to a worker yet"),
        };
        self.states.reports.entry(set.worker.pod.clone()).and_modify(|report| report.handed = asked);
        let (name, states) = (stored.name.clone(), Arc::clone(&self.states.copies.states));
        self.states.tasks.spawn(async move {
            let Err(status) = states.deploy(&set, request).await else { return (name, Finished::HandedOver) };
            let why = status.message();
            tracing::info!(set = set.name, why, "restarting a worker that has not taken another version");
            let _ = states.drain(&set).await;
            (name, Finished::NotHandedOver(set.worker.pod, set.worker.incarnation))
        });
    }

    async fn deploy_request(&self, set: &SetRecord) -> Result<DeployRequest, String> {
        let version = &set.deployed.as_ref().ok_or("its set has no module")?.version;
        let read = async |sha256| self.content(version, sha256).await.map_err(|error| error.to_string());
        let mut variables = Bytes::new();
        if let Some(stored) = &version.environment {
            let key = self.backend.private_key(&self.identities).await.map_err(|error| error.to_string())?;
            let key = EnvironmentKey::new(&key);
            let opened =
                key.open(&stored.digest, &read(&stored.sha256).await?).map_err(|error| error.to_string())?;
            variables = key.for_state(set.function.name()).cipher().encrypt(&opened);
        }
        let spec = serde_json::to_string(&self.spec(set, &set.worker.pod)).expect("plain values serialise");
        Ok(DeployRequest { spec, module: read(&version.sha256).await?.into(), variables })
    }
}
