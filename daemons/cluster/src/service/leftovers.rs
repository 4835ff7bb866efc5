//! Ends the worker sets of versions that were removed, and deletes what these versions leave behind, and what former
//! gateways do.
//!
//! The records of the deployed functions are the only truth: whatever belongs to a version that they no longer contain
//! is left over. So nothing is missed if the cluster service was not running when a function was removed.

use super::{Cluster, ClusterError};
use quorate_engines::{Engine, queue::QueueName};
use quorate_formats::function::{Function, version_in};
use quorate_records::{
    deployed::{self, FunctionRecord},
    set::{DaemonRecord, SCALING, SCALING_STATES, SetState},
    table::Listing,
};
use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::sync::mpsc;

/// How long changes are collected before leftovers are searched. Other daemons have noticed by then, too, that a
/// function has no worker sets, and write nothing more about it.
pub(super) const COLLECTED: Duration = Duration::from_secs(2);

/// For how many times the longest duration of a request a gateway has to be away until its queue is removed. With the
/// default, this is an hour. A gateway that returns earlier finds the notifications for its predecessor.
const AWAY: u32 = 60;

/// The pause after the store could not be reached.
const REST: Duration = Duration::from_secs(1);

/// Sends the cluster service the names of changed functions, and `None` if any may have changed. Ends with the service.
pub(super) async fn watch_functions(engine: Arc<Engine>, changed: mpsc::Sender<Option<String>>) {
    while !changed.is_closed() {
        if let Ok(mut changes) = deployed::watch(engine.store()).await {
            // A change before the watch began would wake no sleeper.
            let _ = changed.send(None).await;
            while let Some(Ok(change)) = changes.recv().await {
                let _ = changed.send(change.key().split_once('/').map(|(_, name)| name.to_owned())).await;
            }
        }
        tokio::time::sleep(REST).await;
    }
}

/// All functions that were ever deployed, by name.
struct Deployed(Listing<FunctionRecord>);

impl Deployed {
    /// Whether a name belongs to a version that was removed.
    fn is_removed(&self, function: &str) -> bool {
        let Some((name, _)) = version_in(function) else { return false };
        !self.0.unreadable.contains_key(&name)
            && self.0.readable.get(&name).is_none_or(|deployed| !deployed.has_sets_of(function))
    }

    /// Whether another version can get this name, because there is no record that continues the numbers.
    fn is_free(&self, function: &str) -> bool {
        version_in(function).is_none_or(|(name, _)| !self.0.readable.contains_key(&name))
    }
}

impl Cluster {
    /// Drains the sets of removed versions, and deletes what is left of those without sets.
    pub(super) async fn clean(&mut self) -> Result<(), ClusterError> {
        let deployed = Deployed(deployed::table(self.engine.store()).list().await?);
        let known: BTreeSet<Function> =
            self.desired.keys().copied().chain(self.sets.values().map(|set| set.function)).collect();
        for function in known.into_iter().filter(|function| deployed.is_removed(function.name())) {
            if self.desired.get(&function).is_some_and(|desired| *desired > 0) {
                tracing::info!(%function, "the function was removed; its worker sets end");
                self.set_desired(function, 0).await?;
            }
            let sets = self.sets.values().filter(|set| {
                set.function == function && set.state != SetState::Draining && !function.keeps_state()
            });
            for name in sets.map(|set| set.name.clone()).collect::<Vec<_>>() {
                self.update(&name, |set| set.state = SetState::Draining).await?;
            }
            self.forget_unused(function).await?;
        }
        let in_use: BTreeSet<&str> = self.sets.values().map(|set| set.function.name()).collect();
        let is_left = |function: &str| deployed.is_removed(function) && !in_use.contains(function);
        for queue in
            self.engine.queues.names().await?.iter().filter(|queue| queue.function().is_some_and(is_left))
        {
            // In a cloud, the daemon may lack the permission for this.
            if let Err(error) = self.engine.queues.remove(queue).await {
                tracing::warn!(%error, "can't remove the queue of a removed function");
            }
        }
        for prefix in [SCALING, SCALING_STATES] {
            let (entries, _) = self.engine.store().list(prefix).await?;
            for entry in entries.iter().filter(|entry| is_left(&entry.key[prefix.len()..])) {
                self.engine.store().delete(&entry.key).await?;
            }
        }
        // The keys of a function from before there were such records may be needed again, and so may those of journals that
        // this store does not know.
        let is_over = |function: &str| {
            is_left(function) && !deployed.is_free(function) && !self.states.has_journals(function)
        };
        if let Err(error) = self.backend.retire(&self.identities, &is_over).await {
            tracing::warn!(%error, "can't delete the private keys of a removed function");
        }
        self.remove_modules().await;
        Ok(())
    }

    /// Removes the queues of gateways that were already away at the last look.
    pub(super) async fn remove_gateways(&mut self) -> Result<(), ClusterError> {
        let gateways: Vec<_> = DaemonRecord::running(self.engine.store(), "gateway").await?.collect();
        let mut away = BTreeSet::new();
        for queue in self.engine.queues.names().await? {
            if !queue.is_outbound() || gateways.iter().any(|gateway| has_queue(gateway, &queue)) {
                continue;
            }
            if self.away.contains(&queue) {
                tracing::info!(%queue, "removing the queue of a gateway that is gone");
                if let Err(error) = self.engine.queues.remove(&queue).await {
                    tracing::warn!(%error, "can't remove the queue of a gateway that is gone");
                }
            } else {
                away.insert(queue);
            }
        }
        self.away = away;
        self.gateways_at = Instant::now() + self.config.timeouts.request * AWAY;
        Ok(())
    }

    /// Deletes the files of versions that no set uses. A set that is created later writes them again.
    async fn remove_modules(&self) {
        let codes = self.sets.values().filter_map(|set| set.deployed.as_ref());
        let used: BTreeSet<&str> =
            codes.flat_map(|code| code.version.contents()).map(|(sha256, _)| sha256).collect();
        let Ok(mut files) = tokio::fs::read_dir(self.modules()).await else { return };
        while let Ok(Some(file)) = files.next_entry().await {
            let path = file.path();
            if path.file_stem().and_then(|name| name.to_str()).is_some_and(|digest| !used.contains(digest))
                && let Err(error) = tokio::fs::remove_file(&path).await
            {
                tracing::warn!(path = %path.display(), %error, "can't delete the file of an unused module");
            }
        }
    }
}

/// Whether a queue belongs to a running gateway. The queue is named after host and port, and the instance after host and
/// process.
fn has_queue(gateway: &DaemonRecord, queue: &QueueName) -> bool {
    let name = queue.as_str().strip_prefix("outbound-").and_then(|name| name.rsplit_once('-'));
    name.is_some_and(|(host, port)| {
        let is_port = gateway.address.as_ref().is_some_and(|address| address.ends_with(&format!(":{port}")));
        is_port && gateway.instance.replace('.', "_").starts_with(&format!("{host}-"))
    })
}
