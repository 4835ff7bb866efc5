//! The environment variables of a deployment. They arrive beside the module in a form, and the cluster service encrypts
//! them before anything is stored.

use crate::api::Problem;
use crate::{bodies::declared_bytes, gateway::Gateway, problem::WithDetail};
use axum::{
    body::{Body, Bytes},
    http::{HeaderMap, StatusCode, header},
};
use futures::stream;
use quorate_dag::normal_name;
use quorate_formats::environment::{SealedEnvironment, VariableChanges};
use quorate_records::deployed::{self, NewEnvironment, StoredEnvironment};
use quorate_request::ProblemKind;
use quorate_transport::proto::{SealRequest, SealResponse, VariableChange};
use quorate_wasm::{MODULE_BYTES_MAX, ModuleError};
use std::{convert::Infallible, fmt::Display, time::Duration};
use tonic::Code;

/// What a form may have besides the module. In JSON, a character can take six bytes.
const FORM_BYTES: usize = 128 << 10;

/// Time limit for the cluster service to encrypt variables. At first, it may have to create its key.
const SEAL_TIMEOUT: Duration = Duration::from_secs(10);

/// Receives a module, alone or in a form with changes of its environment variables.
pub(super) async fn read_deployment(
    gateway: &Gateway,
    headers: &HeaderMap,
    body: Body,
) -> Result<(Bytes, VariableChanges), Problem> {
    let content_type = headers.get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let boundary = content_type.and_then(|value| multer::parse_boundary(value).ok());
    let limit = match boundary {
        None => (MODULE_BYTES_MAX, "what a module may have"),
        Some(_) => (MODULE_BYTES_MAX + FORM_BYTES, "what a module and its environment variables may have"),
    };
    let body = gateway.bodies.read(headers, body, limit).await.map_err(|problem| {
        if problem.status != StatusCode::PAYLOAD_TOO_LARGE {
            return problem;
        }
        let size = declared_bytes(headers).map(|bytes| format!(" with {bytes} bytes")).unwrap_or_default();
        Problem { detail: format!("{}{size}: {}", problem.detail, ModuleError::TooLarge), ..problem }
    })?;
    match boundary {
        None => Ok((body, VariableChanges::default())),
        Some(boundary) => parse(body, boundary).await,
    }
}

async fn parse(form: Bytes, boundary: String) -> Result<(Bytes, VariableChanges), Problem> {
    let malformed = |error: multer::Error| ProblemKind::MalformedBody.with(error.to_string());
    let mut form = multer::Multipart::new(stream::iter([Ok::<_, Infallible>(form)]), boundary);
    let (mut module, mut changes) = (None, VariableChanges::default());
    while let Some(field) = form.next_field().await.map_err(malformed)? {
        match field.name() {
            Some("module") => module = Some(field.bytes().await.map_err(malformed)?),
            Some("environment") => {
                let text = field.bytes().await.map_err(malformed)?;
                changes = changes_of(serde_json::from_slice(&text).map_err(malformed_changes)?)?;
            }
            _ => {
                return Err(ProblemKind::MalformedBody
                    .with("the form has the fields `module` and `environment` only"));
            }
        }
    }
    let module = module.ok_or_else(|| ProblemKind::MalformedBody.with("the form has no field `module`"))?;
    Ok((module, changes))
}

fn malformed_changes(why: impl Display) -> Problem {
    ProblemKind::MalformedBody
        .with(format!("`environment`: {why}; expected {{\"NAME\": \"value\", \"FORMER\": null}}"))
}

/// Reads `{"NAME": "value", "FORMER": null}`. Errors contain no value.
pub(super) fn changes_of(given: serde_json::Value) -> Result<VariableChanges, Problem> {
    let serde_json::Value::Object(changes) = given else {
        return Err(malformed_changes("this is no object"));
    };
    let change = |(name, value)| match value {
        serde_json::Value::Null => Ok((name, None)),
        serde_json::Value::String(value) => Ok((name, Some(value))),
        _ => Err(malformed_changes("a value is neither a text nor null")),
    };
    changes.into_iter().map(change).collect()
}

impl Gateway {
    /// The variables of a function's new version, which has those of the current one with these changes.
    pub(super) async fn new_environment(
        &self,
        function: &str,
        current: Option<&StoredEnvironment>,
        changes: &VariableChanges,
    ) -> Result<NewEnvironment, Problem> {
        let current = match current {
            None => None,
            Some(stored) => {
                let bytes = deployed::content(&self.engine, &stored.sha256, stored.bytes).await?;
                let gone =
                    || ProblemKind::Unavailable.with("the function is being removed; try again in a second");
                let (digest, variables) = (stored.digest.clone(), stored.variables.clone());
                Some(SealedEnvironment { digest, variables, bytes: bytes.ok_or_else(gone)?.into() })
            }
        };
        let former = current.as_ref().map(|current| current.digest.clone());
        let sealed = if changes.is_empty() { current } else { self.seal(function, current, changes).await? };
        Ok(NewEnvironment { former, sealed })
    }

    async fn seal(
        &self,
        function: &str,
        current: Option<SealedEnvironment>,
        changes: &VariableChanges,
    ) -> Result<Option<SealedEnvironment>, Problem> {
        let change = |(name, value): (&str, Option<&str>)| VariableChange {
            name: name.into(),
            value: value.map(Into::into),
        };
        let (digest, sealed) = current.map(|current| (current.digest, current.bytes)).unwrap_or_default();
        let changes = changes.iter().map(change).collect();
        let request = SealRequest { function: normal_name(function).into(), digest, sealed, changes };
        let sealed = self.cluster_service(SEAL_TIMEOUT).await?.seal(request).await;
        let SealResponse { digest, sealed, variables } = match sealed {
            Ok(response) => response.into_inner(),
            Err(refused) if refused.code() == Code::InvalidArgument => {
                return Err(ProblemKind::NotDeployable.with(refused.message()));
            }
            Err(error) => {
                tracing::warn!(%error, "the cluster service can't encrypt environment variables");
                return Err(ProblemKind::Unavailable
                    .with("the cluster service, which encrypts variables, is not available"));
            }
        };
        Ok((!variables.is_empty()).then_some(SealedEnvironment { digest, variables, bytes: sealed }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MODULE: &str =
        "Content-Disposition: form-data; name=\"module\"; filename=\"f.wasm\"\r\n\r\n\0asm\r\n";

    async fn parsed(environment: &str) -> Result<(Bytes, VariableChanges), Problem> {
        let environment =
            format!("Content-Disposition: form-data; name=\"environment\"\r\n\r\n{environment}");
        parse(format!("--b\r\n{MODULE}\r\n--b\r\n{environment}\r\n--b--\r\n").into(), "b".into()).await
    }

    #[tokio::test]
    async fn a_form_has_a_module_and_changes_of_variables() {
        let (module, changes) = parsed(r#"{"A": "1\n=", "B": null}"#).await.expect("a form");
        assert_eq!(&*module, b"\0asm\r\n");
        assert_eq!(changes.iter().collect::<Vec<_>>(), [("A", Some("1\n=")), ("B", None)]);
    }

    #[tokio::test]
    async fn an_error_contains_no_value() {
        for environment in
            ["hunter2", "\"hunter2\"", "[\"hunter2\"]", "{\"A\": [\"hunter2\"]}", "{\"A\": \"hunter2}"]
        {
            let problem = parsed(environment).await.expect_err(environment);
            assert!(problem.status == 400 && !problem.detail.contains("hunter2"), "{problem:?}");
        }
    }
}
