//! Lets the replicas of modules that keep state continue with other versions.
//!
//! The set's worker is started again with the new version, and asks its replicas to install it. It reports which version
//! they run then, and that one becomes the function's current version. Another cluster service can continue at any point.

use super::{Cluster, ClusterError};
use quorate_formats::function::Function;
use quorate_records::{
    deployed::{self, FunctionRecord},
    set::{Code, SetRecord},
};
use quorate_wasm::ENGINE;

impl Cluster {
    /// Starts the workers for the next versions of all functions.
    pub(super) async fn install_next(&mut self) -> Result<(), ClusterError> {
        let functions = deployed::all(self.engine.store()).await?;
        for deployed in functions.iter().filter(|deployed| deployed.next.is_some()) {
            self.install_version(deployed).await?;
        }
        Ok(())
    }

    async fn install_version(&mut self, deployed: &FunctionRecord) -> Result<(), ClusterError> {
        let next = deployed.next.and_then(|next| deployed.version(next)).cloned();
        let function = deployed.state().and_then(|since| Function::of_state(&deployed.name, since));
        let (Some(version), Some(function)) = (next, function) else { return Ok(()) };
        let Some(set) = self.sets.values().find(|set| set.function == function) else {
            if self.making.values().any(|made| *made == function) {
                return Ok(()); // it is installed when the set exists
            }
            // There is no state yet.
            let settled = deployed::settle(self.engine.store(), &deployed.name, version.version, None);
            return Ok(settled.await?);
        };
        if set.deployed.as_ref().is_some_and(|code| code.version == version) {
            return Ok(());
        }
        let (name, worker) = (set.name.clone(), set.worker.clone());
        tracing::info!(set = %name, version = version.version, "installing another version of a module that keeps state");
        let code = Code { version, engine: ENGINE.into() };
        self.update(&name, |set| set.deployed = Some(code.clone())).await?;
        self.start_again(&worker.pod, worker.incarnation).await
    }

    /// Makes the version that a set's replicas run the current one.
    pub(super) async fn on_installed(
        &mut self,
        set: &SetRecord,
        version: u32,
        refused: Option<&str>,
    ) -> Result<(), ClusterError> {
        let Some((name, _)) = set.function.version() else { return Ok(()) };
        deployed::settle(self.engine.store(), &name, version, refused).await?;
        let Some(deployed) = deployed::find(self.engine.store(), &name).await? else { return Ok(()) };
        if let Some(reason) = refused
            && set.deployed.as_ref().is_some_and(|code| code.version.version == version)
        {
            tracing::warn!(set = %set.name, version, reason, "a version can't continue the state of the one before");
            // A worker that starts later must not try it again.
            if let Some(version) = deployed.version(deployed.current).cloned() {
                let code = Code { version, engine: ENGINE.into() };
                self.update(&set.name, |set| set.deployed = Some(code.clone())).await?;
            }
        }
        // Another version may have been deployed meanwhile.
        self.install_version(&deployed).await
    }

    /// Lets the members of sets that keep state use the engine of this program. Other sets are replaced.
    pub(super) async fn update_engines(&mut self) -> Result<(), ClusterError> {
        let is_old = |set: &&SetRecord| set.deployed.as_ref().is_some_and(|code| code.engine != ENGINE);
        let old = self.sets.values().filter(is_old).filter(|set| set.function.keeps_state());
        for name in old.map(|set| set.name.clone()).collect::<Vec<_>>() {
            self.update(&name, |set| {
                set.deployed.iter_mut().for_each(|code| code.engine = ENGINE.into());
            })
            .await?;
        }
        Ok(())
    }
}
