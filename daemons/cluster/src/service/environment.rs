//! Sends the environment variables of deployed functions to their pods.

use super::{Cluster, ClusterError};
use quorate_formats::environment::EnvironmentKey;
use quorate_records::set::SetRecord;
use quorate_transport::pod::ToPod;

impl Cluster {
    /// Sends a pod that has just started the environment variables of its function, and the key for those in its state.
    pub(super) async fn tell_secrets(&self, set: &SetRecord, pod: &str) -> Result<(), ClusterError> {
        let Some(code) = &set.deployed else { return Ok(()) };
        let environment = code.version.environment.as_ref().filter(|_| needs_variables(set, pod));
        if environment.is_none() && !set.function.keeps_state() {
            return Ok(());
        }
        // This is tried again as long as the pod waits.
        let failed = |error: &dyn std::fmt::Display| {
            tracing::error!(function = %set.function, %pod, %error, "can't send environment variables");
            Ok(())
        };
        let key = match self.backend.private_key(&self.identities).await {
            Ok(key) => EnvironmentKey::new(&key),
            Err(error) => return failed(&error),
        };
        if set.function.keeps_state() {
            self.backend.tell(pod, ToPod::Key(key.for_state(set.function.name()))).await?;
        }
        let Some(environment) = environment else { return Ok(()) };
        // Another cluster service may have started the pod.
        self.provide(&code.version).await?;
        let sealed = tokio::fs::read(self.content_file(&environment.sha256))
            .await
            .map_err(|source| ClusterError::Module { sha256: environment.sha256.clone(), source })?;
        match key.open(&environment.digest, &sealed) {
            Ok(environment) => Ok(self.backend.tell(pod, ToPod::Environment(environment)).await?),
            Err(error) => failed(&error),
        }
    }
}

/// Whether a pod is sent the variables. The replicas of a state find them there.
pub(super) fn needs_variables(set: &SetRecord, pod: &str) -> bool {
    !set.function.keeps_state() || set.worker.pod == pod
}
