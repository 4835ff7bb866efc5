//! The results of `quorate check`.

use quorate_config::Kubernetes;
use quorate_engines::registry::Failure;
use serde::{Deserialize, Serialize};
use std::time::Duration;

/// The time limit for one check. A network policy drops packets without a response.
const PATIENCE: Duration = Duration::from_secs(40);

/// One thing that was tried.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Finding {
    /// Who tried it: a daemon, `worker`, `replica` or `nodes`.
    pub who: String,
    /// What was tried.
    pub what: String,
    /// Why it does not work; `None` if it does.
    pub problem: Option<String>,
    /// A risk that remains although it works.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub warning: Option<String>,
}

/// What one pod of a check prints.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Report {
    who: String,
    /// The results.
    pub findings: Vec<Finding>,
    /// The settings for workers and replicas, if it was asked for them.
    pub settings: Option<Kubernetes>,
}

/// The text of an error. The client for Kubernetes would print a whole response, and omit why a connection has failed.
pub(crate) fn described(error: impl Into<Failure>) -> String {
    let error = error.into();
    #[cfg(feature = "kubernetes")]
    if let Some(error) = error.downcast_ref::<kube::Error>() {
        use quorate_engines::error_causes::{causes, with_causes};
        return match error {
            kube::Error::Api(status) if status.code == 401 => {
                "the API server does not accept the credentials; log in again".into()
            }
            kube::Error::Api(status) => status.message.clone(),
            _ => with_causes(
                "a request to the API server of the current context has failed".into(),
                causes(error),
            ),
        };
    }
    error.to_string()
}

impl Report {
    /// An empty one.
    #[must_use]
    pub fn of(who: &str) -> Self {
        Self { who: who.into(), ..Self::default() }
    }

    /// Adds a result, and returns its value.
    pub fn note<T>(&mut self, what: &str, result: Result<T, impl Into<Failure>>) -> Option<T> {
        let result = result.map_err(described);
        self.findings.push(Finding {
            who: self.who.clone(),
            what: what.into(),
            problem: result.as_ref().err().cloned(),
            warning: None,
        });
        result.ok()
    }

    /// Adds a warning to the last result.
    pub fn warn(&mut self, warning: Option<String>) {
        if let Some(last) = self.findings.last_mut() {
            last.warning = warning;
        }
    }

    /// Notes the result of work that may hang.
    pub async fn attempt<T>(
        &mut self,
        what: &str,
        work: impl Future<Output = Result<T, impl Into<Failure>>>,
    ) -> Option<T> {
        match tokio::time::timeout(PATIENCE, work).await {
            Ok(result) => self.note(what, result),
            Err(_) => {
                let cause = "a network policy or a security group may drop the packets";
                self.note(what, Err(format!("no response within {PATIENCE:?}; {cause}")))
            }
        }
    }
}

#[cfg(all(test, feature = "kubernetes"))]
mod tests {
    use super::*;

    #[test]
    fn errors_of_kubernetes_are_short_and_name_their_cause() {
        let refusal = |code| {
            kube::Error::Api(Box::new(kube::core::Status {
                code,
                message: "ada may not".into(),
                ..Default::default()
            }))
        };
        assert_eq!(described(refusal(403)), "ada may not");
        assert!(described(refusal(401)).ends_with("log in again"));
        assert!(described(kube::Error::Service("no route".into())).ends_with("has failed: no route"));
    }
}
