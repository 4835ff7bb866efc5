//! The state of modules that keep one: the route that reads it, and the change to another version.

use super::requests::{submit, take_result, text_of, unknown};
use crate::api::{Problem, StateEntry, StatePart};
use crate::{
    extract::{Path, Query},
    gateway::Gateway,
    problem::{MALFORMED_QUERY, NO_STATE, NOT_DEPLOYABLE, UNAVAILABLE},
};
use axum::{Json, extract::State, http::HeaderMap};
use quorate_dag::Value;
use quorate_formats::{
    function::state::{ENTRIES, StateEntries},
    hex,
};
use quorate_records::deployed::{self, FunctionRecord};
use quorate_request::{Callee, Request};
use serde::Deserialize;
use std::{sync::Arc, time::Duration};
use tokio::time::Instant;
use uuid::Uuid;

/// How long a deployment waits until the replicas have agreed on the new version. They may have to migrate their state.
const SETTLED: Duration = Duration::from_secs(15);

/// Query parameters.
#[derive(Clone, Debug, Default, Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::IntoParams))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "openapi", into_params(parameter_in = Query))]
pub(super) struct Options {
    /// Returns only the entries whose keys begin with this.
    #[serde(default)]
    prefix: String,
    /// Continues after an earlier answer, whose `next` this is.
    #[serde(default)]
    from: Option<String>,
}

/// Returns the entries of a module's state.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/functions/{function}/state", tag = "functions",
    params(("function" = String, Path, description = "Its name"), Options),
    responses(
        (status = 200, description = "The first entries in the order of their keys", body = StatePart),
        (status = 404, description = "No such function, or it keeps no state", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not available; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
    ),
))]
pub(super) async fn state(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    Query(Options { prefix, from }): Query<Options>,
    headers: HeaderMap,
) -> Result<Json<StatePart>, Problem> {
    let arrived = Instant::now();
    let deployed = deployed::find(gateway.engine.store(), &name).await?.ok_or_else(|| unknown(&name))?;
    let callee =
        entries_of(&deployed).ok_or_else(|| NO_STATE.with(format!("`{name:.80}` keeps no state")))?;
    let from = match from.as_deref() {
        None => prefix.clone().into_bytes(),
        Some(from) => {
            hex::decode(from).ok_or_else(|| MALFORMED_QUERY.with("`from` is no `next` of an answer"))?
        }
    };
    let function = format!("{}.{ENTRIES}", deployed.name);
    let request = Request {
        expression: format!("{function}(from)"),
        parameters: [("from".to_owned(), Value::from_text(from).to_string())].into(),
        digits: None,
        receipt: false,
        functions: [(function, callee)].into(),
        caller: String::new(),
    };
    let late = || UNAVAILABLE.with("the replicas have not answered in time");
    let finished = submit(&gateway, Uuid::now_v7(), request, Some(gateway.config.timeouts.wait)).await?;
    let mut record = finished.ok_or_else(late)?;
    let result = take_result(&gateway, &headers, &mut record, arrived)?;
    let listed = text_of(&result).as_deref().and_then(StateEntries::from_bytes).ok_or_else(late)?;
    Ok(Json(part(listed, prefix.as_bytes())))
}

/// The function that every module with state has for its entries.
fn entries_of(deployed: &FunctionRecord) -> Option<Callee> {
    let version = deployed.version(deployed.current).filter(|version| version.state.is_some())?;
    Some(Callee {
        version: version.version,
        export: ENTRIES.into(),
        operands: 1,
        is_text: true,
        returns_number: false,
        state: version.state,
        content_type: None,
        sha256: version.sha256.clone(),
        environment: None,
        limits: version.limits,
    })
}

fn part(listed: StateEntries, prefix: &[u8]) -> StatePart {
    let StateEntries { count, bytes, entries } = listed;
    let all = entries.len();
    let found: Vec<_> = entries.into_iter().take_while(|(key, _)| key.starts_with(prefix)).collect();
    // The smallest key behind the last one has another zero at its end.
    let next = found.last().filter(|_| found.len() == all).map(|(key, _)| hex::encode(key) + "00");
    let entries = found.iter().map(|(key, value)| StateEntry::new(key, value)).collect();
    StatePart { entries, next, count, bytes }
}

impl Gateway {
    /// Waits until the replicas of a module with state have agreed on its next version, or refused it.
    pub(super) async fn settled(&self, mut deployed: FunctionRecord) -> Result<FunctionRecord, Problem> {
        let Some(next) = deployed.next else { return Ok(deployed) };
        let (store, name) = (self.engine.store(), deployed.name.clone());
        let again = async || deployed::find(store, &name).await?.ok_or_else(|| unknown(&name));
        let mut changes = deployed::watch(store).await?;
        deployed = again().await?;
        let waiting = async {
            while deployed.next == Some(next) {
                // The end of the watch, such as a lost connection, only costs the news.
                if changes.recv().await.is_none() {
                    break;
                }
                deployed = again().await?;
            }
            Ok::<_, Problem>(())
        };
        if let Ok(settled) = tokio::time::timeout(SETTLED, waiting).await {
            settled?;
        }
        self.callees.forget();
        match &deployed.refused {
            Some(refused) if refused.version == next => Err(NOT_DEPLOYABLE.with(format!(
                "version {next} can't continue the state, and version {} stays current: {}",
                deployed.current, refused.reason
            ))),
            _ => Ok(deployed),
        }
    }
}
