//! Lets the replicas of modules that keep state continue with other versions.
//!
//! The set's worker is started again with the new version, and asks its replicas to install it. Each worker reports which
//! version they run, and that one becomes the function's current version. Another cluster service can continue at any point.

use super::{Cluster, ClusterError};
use quorate_formats::state::RULES;
use quorate_records::{
    deployed::{self, FunctionRecord, Version},
    set::{Code, SetRecord},
    table::catch_unreadable,
};
use quorate_transport::pod::Switch;
use quorate_wasm::Rule;

/// What members execute that start now.
pub(super) fn code(version: Version, switch: Option<Switch>) -> Code {
    // Pods refuse a rule that a later release has deployed.
    let engine =
        Rule::of(version.rule).map_or_else(|| format!("rule {}", version.rule), |rule| rule.name().into());
    Code { version, engine, rules: RULES, switch }
}

impl Cluster {
    /// Starts the workers for the next versions of all functions, and ends the sets that operators have given up.
    pub(super) async fn install_next(&mut self) -> Result<(), ClusterError> {
        for deployed in deployed::all(self.engine.store()).await? {
            self.abandon(&deployed).await?;
            self.install_version(&deployed).await?;
        }
        Ok(())
    }

    async fn install_version(&mut self, deployed: &FunctionRecord) -> Result<(), ClusterError> {
        let next = deployed.next.and_then(|next| deployed.version(next)).cloned();
        let (Some(version), Some(function)) = (next, deployed.function()) else { return Ok(()) };
        let Some(set) = self.keeper(function) else {
            let first = format!("{}-0", function.name());
            if self.making.values().any(|made| *made == function) || self.replaced.contains(&first) {
                return Ok(()); // it is installed when the set exists
            }
            // There is no state yet.
            let asked = Some((version.version, None));
            return Ok(deployed::settle(self.engine.store(), function, version.version, asked).await?);
        };
        let (number, code) = (version.version, Some(code(version, Some(deployed.switch))));
        // A group without its state could not tell whether the version can continue it.
        if set.deployed == code || set.is_waiting {
            return Ok(());
        }
        let (name, worker) = (set.name.clone(), set.worker.clone());
        tracing::info!(set = %name, version = number, "installing another version of a module that keeps state");
        self.update(&name, |set| set.deployed.clone_from(&code)).await?;
        self.start_again(&worker.pod, worker.incarnation).await
    }

    /// Makes the version that a set's replicas run the current one.
    pub(super) async fn on_installed(
        &mut self,
        set: &SetRecord,
        runs: u32,
        refused: Option<&str>,
    ) -> Result<(), ClusterError> {
        let (Some((name, _)), Some(known)) = (set.function.version(), &set.deployed) else { return Ok(()) };
        let Ok(Some(deployed)) = catch_unreadable(deployed::find(self.engine.store(), &name).await)? else {
            return Ok(());
        };
        // A worker that starts later must not try a refused version again. Messages are processed again with each comparison.
        if let Some(version) =
            deployed.version(runs).filter(|version| known.switch.is_some() || known.version != **version)
        {
            let code = Some(code(version.clone(), None));
            self.update(&set.name, |set| set.deployed.clone_from(&code)).await?;
        }
        let is_as_asked = known.switch == Some(deployed.switch) || refused.is_none();
        let asked = known.switch.filter(|_| is_as_asked).map(|_| (known.version.version, refused));
        if let Some((version, Some(reason))) = asked {
            tracing::warn!(set = %set.name, version, reason, "a version can't continue the state of the one before");
        }
        deployed::settle(self.engine.store(), set.function, runs, asked).await?;
        // Another version may have been deployed meanwhile.
        match deployed::find(self.engine.store(), &name).await? {
            Some(deployed) => self.install_version(&deployed).await,
            None => Ok(()),
        }
    }

    /// Lets the members of sets that keep state use the service of this program, and returns those that have to start again
    /// for that.
    pub(super) async fn update_rules(&mut self) -> Result<Vec<(String, u64)>, ClusterError> {
        let is_old = |code: &Code| code.rules != RULES;
        let old = self
            .sets
            .values()
            .filter(|set| set.function.keeps_state() && set.deployed.as_ref().is_some_and(is_old));
        let old: Vec<_> = old.cloned().collect();
        for set in &old {
            let renew = |known: &mut Code| *known = code(known.version.clone(), known.switch);
            self.update(&set.name, |set| set.deployed.iter_mut().for_each(renew)).await?;
        }
        Ok(old
            .iter()
            .flat_map(SetRecord::members)
            .map(|member| (member.pod.clone(), member.incarnation))
            .collect())
    }
}
