//! Lets the running requests of a worker end before an upgrade replaces it.
//!
//! The worker goes on with calls meanwhile. Nothing depends on its response, because requests that are broken off are sent again.

use super::{Finished, Stored};
use crate::service::Cluster;
use quorate_lifecycle::Action;
use quorate_records::set::SetRecord;
use std::sync::Arc;

/// How far the worker with an incarnation has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Drain {
    Asked(u64),
    Over(u64),
}

impl Cluster {
    /// Whether the worker of a set was asked to drain. It then ends soon.
    pub(super) fn is_draining(&self, set: &SetRecord) -> bool {
        let background = set.function.version().and_then(|(name, _)| self.states.functions.get(&name));
        let drain = background.and_then(|background| background.drain);
        matches!(drain, Some(Drain::Asked(worker) | Drain::Over(worker)) if worker == set.worker.incarnation)
    }

    /// Whether an action has to wait for the worker that it would end. This asks the worker, once.
    pub(super) fn awaits_drain(&mut self, stored: &Stored, action: &Action) -> bool {
        let (Action::Install { group, .. } | Action::Restart(group, None)) = *action else { return false };
        let Some(set) = self.sets.get(&stored.set(group)) else { return false };
        if matches!(action, Action::Install { .. }) && self.takes_versions(set) {
            return false;
        }
        let incarnation = set.worker.incarnation;
        let is_running = self.states.running.get(&set.worker.pod) == Some(&(incarnation, false));
        let may_send = set.deployed.as_ref().is_some_and(|code| !code.version.settings.send_to.is_empty());
        let background = self.states.functions.entry(stored.name.clone()).or_default();
        if !is_running || !may_send || background.drain == Some(Drain::Over(incarnation)) {
            return false;
        }
        if background.drain.replace(Drain::Asked(incarnation)) != Some(Drain::Asked(incarnation)) {
            let (name, set, states) =
                (stored.name.clone(), set.clone(), Arc::clone(&self.states.copies.states));
            self.states.tasks.spawn(async move {
                if let Err(status) = states.drain(&set).await {
                    tracing::debug!(set = set.name, why = status.message(), "a worker has not drained");
                }
                (name, Finished::Drained(incarnation))
            });
        }
        true
    }
}
