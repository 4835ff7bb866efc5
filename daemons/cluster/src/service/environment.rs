//! Sends the environment variables of deployed functions to their pods.

use super::{Cluster, ClusterError};
use quorate_formats::environment::EnvironmentKey;
use quorate_records::set::SetRecord;
use quorate_transport::pod::ToPod;

impl Cluster {
    /// Sends a pod that has just started the environment variables of its function.
    pub(super) async fn tell_environment(&self, set: &SetRecord, pod: &str) -> Result<(), ClusterError> {
        let Some(version) = set.deployed.as_ref().map(|code| &code.version) else { return Ok(()) };
        let Some(environment) = &version.environment else { return Ok(()) };
        // Another cluster service may have started the pod.
        self.provide(version).await?;
        let path = self.content_file(&environment.sha256);
        let sealed = tokio::fs::read(path)
            .await
            .map_err(|source| ClusterError::Module { sha256: environment.sha256.clone(), source })?;
        let opened =
            match self.backend.private_key(&self.identities).await.map(|key| EnvironmentKey::new(&key)) {
                Ok(key) => key.open(&environment.digest, &sealed).map_err(|error| error.to_string()),
                Err(error) => Err(error.to_string()),
            };
        match opened {
            Ok(environment) => Ok(self.backend.tell(pod, ToPod::Environment(environment)).await?),
            // This is tried again as long as the pod waits.
            Err(error) => {
                tracing::error!(function = %set.function, %pod, %error, "can't send environment variables");
                Ok(())
            }
        }
    }
}
