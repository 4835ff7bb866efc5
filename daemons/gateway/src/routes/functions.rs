//! The routes that list deployed functions, and select and remove their versions.

use super::{actions::Trace, changes::Described, requests::unknown};
use crate::api::{
    Chosen, DeployedFunction, FunctionEnvironment, FunctionVersion, MessageCounts, ModuleFunction, Problem,
    Removed,
};
use crate::{
    extract::{Path, Query},
    gateway::Gateway,
    grant::Grant,
    problem::WithDetail,
};
use axum::{
    Json,
    body::Body,
    extract::State,
    http::{HeaderMap, StatusCode},
    response::{IntoResponse, Response},
};
use quorate_records::{
    deployed::{self, FunctionRecord, Removal, Version},
    function_log,
    states::newest_set,
};
use quorate_request::ProblemKind;
use quorate_transport::pod::Switch;
use serde::Deserialize;
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// How long a removal waits for the replicas to count their messages. They may have to wake up.
const COUNTING: Duration = Duration::from_secs(10);

impl From<Version> for FunctionVersion {
    fn from(version: Version) -> Self {
        Self {
            version: version.version,
            export: version.function.shape.export,
            signature: version.function.signature,
            functions: version
                .functions
                .into_iter()
                .map(|function| ModuleFunction { name: function.shape.export, signature: function.signature })
                .collect(),
            settings: version.settings,
            untried: false,
            limits: version.limits,
            rule: version.rule,
            environment: version.environment.map(|environment| FunctionEnvironment {
                variables: environment.variables,
                digest: environment.digest,
            }),
            sha256: version.sha256,
            bytes: version.bytes,
            deployed_ms: version.deployed_ms,
        }
    }
}

impl From<FunctionRecord> for DeployedFunction {
    fn from(deployed: FunctionRecord) -> Self {
        let FunctionRecord { name, current, previous, versions, next, refused, untried, stopped, .. } =
            deployed;
        let shown = |version: Version| FunctionVersion {
            untried: untried.contains(&version.version),
            ..version.into()
        };
        Self {
            name,
            current,
            previous,
            versions: versions.into_iter().map(shown).collect(),
            next,
            refused,
            stopped,
            would_keep: None,
            removed: Vec::new(),
            changed: Vec::new(),
        }
    }
}

/// The response about a function after a change. If the replicas have not decided about it yet, it was only accepted.
pub(super) fn after_change(status: StatusCode, function: DeployedFunction) -> Response {
    let status = if function.next.is_some() { StatusCode::ACCEPTED } else { status };
    (status, Json(function)).into_response()
}

/// Lists all deployed functions.
#[utoipa::path(
    get, path = "/v1/functions", security(("token" = ["deploy"]), ("token" = ["read"])), tag = "functions",
    responses((status = 200, description = "All functions, sorted by name", body = [DeployedFunction])),
)]
pub(super) async fn functions(
    State(gateway): State<Arc<Gateway>>,
    grant: Grant,
) -> Result<Json<Vec<DeployedFunction>>, Problem> {
    let all = gateway.all_deployed().await?;
    Ok(Json(all.into_iter().filter(|function| grant.has(&function.name)).map(Into::into).collect()))
}

/// Returns a deployed function with its versions.
#[utoipa::path(
    get, path = "/v1/functions/{function}", security(("token" = ["deploy"]), ("token" = ["read"])), tag = "functions",
    params(("function" = String, Path, description = "Its name")),
    responses(
        (status = 200, description = "The function", body = DeployedFunction),
        (status = 404, description = "No such function", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn function(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
) -> Result<Json<DeployedFunction>, Problem> {
    gateway.deployed(&name).await?.map(|deployed| Json(deployed.into())).ok_or_else(|| unknown(&name))
}

/// Makes another version current: new requests call it.
#[utoipa::path(
    put, path = "/v1/functions/{function}/current", security(("token" = ["deploy"])),
    tag = "functions",
    params(("function" = String, Path, description = "Its name")),
    request_body = Chosen,
    responses(
        (status = 202, description = "The replicas of its state have not switched to the version in `next` yet, nor refused it", body = DeployedFunction),
        (status = 200, description = "The function", body = DeployedFunction),
        (status = 404, description = "No such function or version", body = Problem, content_type = "application/problem+json"),
        (status = 422, description = "The replicas of its state have refused the version, or run another one", body = Problem, content_type = "application/problem+json"),
        (status = 500, description = "Another version was chosen meanwhile, and the replicas of its state have not decided about both", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn choose(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    grant: Grant,
    trace: Trace,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Problem> {
    let body = gateway.bodies.read_small(&headers, body).await?;
    let Chosen { version, skip_migration } = serde_json::from_slice(&body)
        .map_err(|error| ProblemKind::MalformedBody.with(format!("{error}; expected {{\"version\": 1}}")))?;
    let store = gateway.engine.store();
    let unknown =
        || ProblemKind::UnknownVersion.with(format!("there is no version {version} of `{name:.80}`"));
    let deployed = gateway.deployed(&name).await?.ok_or_else(unknown)?;
    if deployed.state().is_some() && deployed.version(version).is_some_and(|version| version.state.is_none())
    {
        return Err(ProblemKind::KeepsState
            .with(format!("`{name}` keeps state, which version {version} can't continue")));
    }
    grant.check_version(&deployed, &deployed.version(version).ok_or_else(unknown)?.settings.send_to)?;
    let is_bare = gateway.lacks_state(&deployed).await?;
    let described = |number| deployed.version(number).map(Described::of);
    let changed =
        described(deployed.current).zip(described(version)).map(|(from, to)| from.changes(&to, |_| false));
    let deployed = deployed::choose(store, &name, version, Switch { is_forced: skip_migration })
        .await?
        .ok_or_else(unknown)?;
    gateway.callees.forget();
    trace.note_version(&deployed, changed.as_deref().unwrap_or_default());
    let function = gateway.decided(deployed, is_bare).await?.into();
    Ok(after_change(StatusCode::OK, DeployedFunction { changed: changed.unwrap_or_default(), ..function }))
}

/// Query parameters of a removal.
#[derive(Clone, Copy, Debug, Default, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct RemovalOptions {
    /// Deletes the state, too. Without this, a function that keeps state is not removed.
    #[serde(default)]
    delete_state: bool,
}

/// Removes a function with all its versions. Accepted requests that have not started fail.
#[utoipa::path(
    delete, path = "/v1/functions/{function}", security(("token" = ["deploy"])), tag = "functions",
    params(
        ("function" = String, Path, description = "Its name"), RemovalOptions,
        ("Prefer" = Option<String>, Header, description = "`return=representation` asks what was deleted"),
    ),
    responses(
        (status = 200, description = "The function was removed, and the request has asked what was deleted", body = Removed),
        (status = 204, description = "The function or version was removed"),
        (status = 404, description = "No such function", body = Problem, content_type = "application/problem+json"),
        (status = 409, description = "The function keeps state", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn remove(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    Query(RemovalOptions { delete_state }): Query<RemovalOptions>,
    headers: HeaderMap,
) -> Result<Response, Problem> {
    let store = gateway.engine.store();
    let stateful = gateway.deployed(&name).await?.filter(|deployed| deployed.state().is_some());
    let mut preferences =
        headers.get_all("prefer").iter().flat_map(|value| value.to_str().unwrap_or_default().split(','));
    let is_asked =
        preferences.any(|preference| preference.trim().eq_ignore_ascii_case("return=representation"));
    let messages = match &stateful {
        Some(deployed) if is_asked || !delete_state => count_messages(&gateway, deployed).await,
        _ => Some(MessageCounts::default()),
    };
    if !delete_state && stateful.is_some() {
        let outbox = match messages.map(MessageCounts::any) {
            Some(Some(messages)) => format!(" with {messages} in its outbox"),
            Some(None) => String::new(),
            None => " with any messages in its outbox".into(),
        };
        return Err(ProblemKind::KeepsState.with(format!(
            "`{name}` keeps state, which would be lost{outbox}; `delete_state=true` (`--delete-state`) deletes it"
        )));
    }
    let removal = deployed::remove(&gateway.engine, &name, None).await?;
    gateway.callees.forget();
    function_log::remove(store, &name).await?;
    match removal {
        Removal::Gone if is_asked => Ok(Json(Removed { dropped_messages: messages }).into_response()),
        Removal::Gone => Ok(StatusCode::NO_CONTENT.into_response()),
        _ => Err(unknown(&name)),
    }
}

/// The messages in the outbox of a function that keeps state; `None` if it may have some, and its replicas don't tell.
async fn count_messages(gateway: &Gateway, deployed: &FunctionRecord) -> Option<MessageCounts> {
    let has_all_versions = u32::try_from(deployed.versions.len()) == Ok(deployed.latest);
    let may_have_sent =
        !has_all_versions || deployed.versions.iter().any(|version| !version.settings.send_to.is_empty());
    // A sleeper's record has the time of its next delayed message, and a backlog if it has any other one.
    let function = deployed.function()?;
    let has_none = match newest_set(gateway.engine.store(), function).await {
        Ok(set) => set.sleep.is_some_and(|sleep| sleep.alarm_ms.is_none()) && set.backlog.is_none(),
        Err(_) => !may_have_sent,
    };
    if has_none {
        return Some(MessageCounts::default());
    }
    match timeout(COUNTING, gateway.lanes(deployed, function)).await {
        Ok(Ok(all)) => Some(MessageCounts::of(&all.lanes)),
        _ => (!may_have_sent).then(MessageCounts::default),
    }
}

/// Removes one version that is not current.
#[utoipa::path(
    delete, path = "/v1/functions/{function}/versions/{version}", security(("token" = ["deploy"])),
    tag = "functions",
    params(
        ("function" = String, Path, description = "Its name"),
        ("version" = u32, Path, description = "The version's number"),
    ),
    responses(
        (status = 204, description = "The function or version was removed"),
        (status = 404, description = "No such function or version", body = Problem, content_type = "application/problem+json"),
        (status = 409, description = "The version is current", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn remove_version(
    State(gateway): State<Arc<Gateway>>,
    Path((name, version)): Path<(String, u32)>,
) -> Result<StatusCode, Problem> {
    let removal = match gateway.deployed(&name).await? {
        Some(_) => deployed::remove(&gateway.engine, &name, Some(version)).await?,
        None => Removal::Unknown,
    };
    match removal {
        Removal::Gone => Ok(StatusCode::NO_CONTENT),
        Removal::Unknown => {
            Err(ProblemKind::UnknownVersion.with(format!("there is no version {version} of `{name:.80}`")))
        }
        Removal::Current => Err(ProblemKind::VersionInUse.with(format!(
            "new requests call version {version} of `{name}`; make another one current, or remove the function"
        ))),
    }
}
