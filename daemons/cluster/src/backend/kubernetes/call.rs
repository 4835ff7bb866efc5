//! Requests to the API server with a time limit and clear errors.

use crate::backend::Stop;
use kube::{Api, api::DeleteParams};
use quorate_engines::error_causes::{causes, with_causes};
use serde::de::DeserializeOwned;
use std::{fmt::Debug, time::Duration};

/// The time limit for an answer of the API server.
pub(super) const PATIENCE: Duration = Duration::from_secs(5);

/// A request: the action, the resource and the namespace.
#[derive(Clone, Copy, Debug)]
pub(super) struct Call<'a> {
    pub(super) verb: &'static str,
    pub(super) resource: &'static str,
    pub(super) namespace: &'a str,
}

/// Why a request to the API server failed.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// The API server did not answer in time.
    #[error("the API server did not answer within {0:?}")]
    Silent(Duration),
    /// This process lacks the permission.
    #[error("this process has no permission to {verb} {resource} in namespace {namespace}: {message}")]
    Forbidden {
        /// The action.
        verb: &'static str,
        /// The resource.
        resource: &'static str,
        /// The namespace.
        namespace: String,
        /// The API server's message.
        message: String,
    },
    /// The API server rejected the request.
    #[error("the API server refused to {verb} {resource} in namespace {namespace}: {message}")]
    Refused {
        /// The HTTP status.
        code: u16,
        /// The action.
        verb: &'static str,
        /// The resource.
        resource: &'static str,
        /// The namespace.
        namespace: String,
        /// The API server's message.
        message: String,
    },
    /// The API server can't be reached.
    #[error("the API server can't be reached: {0}")]
    Unreachable(String),
}

impl CallError {
    /// Whether the request is invalid or not admitted, so that retrying does not help.
    pub(super) fn is_final(&self) -> bool {
        matches!(self, Self::Refused { code: 400 | 403 | 413 | 422, .. })
    }

    /// Whether only an operator can solve the problem, by changing the object, the role or the API server.
    pub(super) fn is_lasting(&self) -> bool {
        self.is_final() || self.is_not_found() || matches!(self, Self::Forbidden { .. })
    }

    /// Whether the object or the namespace does not exist.
    pub(super) fn is_not_found(&self) -> bool {
        matches!(self, Self::Refused { code: 404, .. })
    }

    /// Whether another writer was faster.
    pub(super) fn is_conflict(&self) -> bool {
        matches!(self, Self::Refused { code: 409, .. })
    }
}

impl Call<'_> {
    /// Waits for the answer until the time limit.
    pub(super) async fn answer<T>(
        self,
        asked: impl Future<Output = Result<T, kube::Error>>,
    ) -> Result<T, CallError> {
        match tokio::time::timeout(PATIENCE, asked).await {
            Ok(answer) => answer.map_err(|error| self.error(&error)),
            Err(_) => Err(CallError::Silent(PATIENCE)),
        }
    }

    pub(super) fn error(self, error: &kube::Error) -> CallError {
        let Self { verb, resource, namespace } = self;
        match error {
            kube::Error::Api(status) => self.refused(status.code, &status.message),
            kube::Error::SerdeError(source) => CallError::Refused {
                code: 500,
                verb,
                resource,
                namespace: namespace.into(),
                message: format!("malformed response: {source}"),
            },
            other => CallError::Unreachable(with_causes(other.to_string(), causes(other))),
        }
    }

    fn refused(self, code: u16, message: &str) -> CallError {
        let Self { verb, resource, namespace } = self;
        let (namespace, message) = (namespace.to_owned(), message.to_owned());
        // Missing permissions are reported with "cannot". Quotas and admission describe the problem of the
        // object.
        let is_role = code == 401 || code == 403 && message.contains("cannot ");
        if is_role {
            CallError::Forbidden { verb, resource, namespace, message }
        } else {
            CallError::Refused { code, verb, resource, namespace, message }
        }
    }
}

/// Deletes an object and returns whether it existed.
pub(super) async fn delete<K>(
    objects: &Api<K>,
    call: Call<'_>,
    object: &str,
    how: Stop,
) -> Result<bool, CallError>
where
    K: Clone + DeserializeOwned + Debug,
{
    let parameters = match how {
        // The object specifies the grace period.
        Stop::Gently => DeleteParams::default(),
        Stop::Now => DeleteParams::default().grace_period(0),
    };
    match call.answer(objects.delete(object, &parameters)).await {
        Ok(_) => Ok(true),
        Err(error) if error.is_not_found() => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_distinguish_permissions_quotas_and_missing_objects() {
        let call = Call { verb: "create", resource: "pods", namespace: "quorate" };
        let role = "pods is forbidden: User \"system:serviceaccount:quorate:reader\" cannot create resource \
                    \"pods\" in API group \"\" in the namespace \"quorate\"";
        let quota = "pods \"quorate-add-0-worker-1\" is forbidden: exceeded quota: small";
        let cases = [
            (
                403,
                role,
                "has no permission to create pods in namespace quorate: pods is forbidden: User",
                false,
            ),
            (
                401,
                "Unauthorized",
                "has no permission to create pods in namespace quorate: Unauthorized",
                false,
            ),
            (403, quota, "refused to create pods in namespace quorate: pods \"quorate-add-0", true),
            (422, "spec.containers: Required value", "refused to create pods", true),
            (404, "namespaces \"quorate\" not found", "refused to create pods", false),
            (409, "object has been modified", "refused to create pods", false),
            (500, "etcdserver: leader changed", "refused to create pods", false),
        ];
        for (code, message, expected, is_final) in cases {
            let error = call.refused(code, message);
            assert!(error.to_string().contains(expected), "{error}");
            assert_eq!(error.is_final(), is_final, "{error}");
            assert_eq!(error.is_lasting(), [401, 403, 404, 422].contains(&code), "{error}");
        }
    }
}
