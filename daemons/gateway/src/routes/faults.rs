//! The routes for faults.

use crate::api::{FaultStatus, Problem};
use crate::{extract::Path, gateway::Gateway, problem::WithDetail};
use axum::{
    Json,
    extract::State,
    http::header,
    response::{IntoResponse, Response},
};
use quorate_formats::group::keeps_state;
use quorate_records::{
    fault::{FAULTS, FailureMode, Fault, PROOFS, Repair},
    set::{Journal, SetRecord},
};
use quorate_request::ProblemKind;
use std::sync::Arc;
use uuid::Uuid;

/// Lists the latest faults, at most a thousand, oldest first.
#[utoipa::path(
    get, path = "/v1/faults", security(("token" = ["read"])), tag = "platform",
    responses(
        (status = 200, description = "One entry for each fault", body = Vec<FaultStatus>),
        (status = 503, description = "The store is not available", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn faults(State(gateway): State<Arc<Gateway>>) -> Result<Json<Vec<FaultStatus>>, Problem> {
    let faults = Fault::table(gateway.engine.store()).list().await?;
    let sets = SetRecord::table(gateway.engine.store()).list().await?.readable;
    Ok(Json(faults.readable.into_values().map(|fault| status(sets.get(&fault.set), fault)).collect()))
}

/// Returns the proof that a replica lied, for `quorate verify --fault`.
#[utoipa::path(
    get, path = "/v1/faults/{id}/proof", security(("token" = ["read"])), tag = "platform",
    params(("id" = Uuid, Path, description = "The fault's id")),
    responses(
        (status = 200, description = "The proof, with the genesis of the replica's group", body = Object),
        (status = 404, description = "The fault does not exist or has no proof", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn proof(
    State(gateway): State<Arc<Gateway>>,
    Path(id): Path<String>,
) -> Result<Response, Problem> {
    let id: Uuid =
        id.parse().map_err(|_| ProblemKind::MalformedId.with(format!("`{id:.80}` is not a UUID")))?;
    let store = gateway.engine.store();
    if let Some(proof) = store.get(&format!("{PROOFS}{id}")).await? {
        return Ok(([(header::CONTENT_TYPE, "application/json")], proof.value).into_response());
    }
    Err(match store.get(&format!("{FAULTS}{id}")).await? {
        Some(_) => ProblemKind::NoProof.with(format!("fault {id} has no proof")),
        None => ProblemKind::UnknownFault.with(format!("there is no fault {id}")),
    })
}

fn status(record: Option<&SetRecord>, fault: Fault) -> FaultStatus {
    let Fault { id, kind, set, pod, mut seen, how, lie, replaced_ms, repair, incarnation } = fault;
    let member = record.and_then(|set| set.member(&pod)).filter(|member| member.incarnation == incarnation);
    let is_lost = member.is_some_and(|member| matches!(member.journal, Journal::Missing | Journal::Damaged));
    if is_lost && lie.is_none() {
        seen = "its journal is lost".into();
    }
    let (seconds, nanos) = id.get_timestamp().map_or((0, 0), |time| time.to_unix());
    let convicted = lie.as_ref().is_some_and(|lie| lie.convicted);
    // Until the repair is known, this is the one that the platform tries.
    let (done, alone) = match (repair, how) {
        (Some(Repair::ReplacedAlone), _) => ("replaced", true),
        (Some(Repair::ReplacedWhole), _) => ("replaced", false),
        (Some(Repair::Removed), _) => ("removed", false),
        (None, FailureMode::Lying) if convicted => ("replaced", keeps_state(&set)),
        (None, FailureMode::Lying) => ("noted", false),
        (None, _) if member.is_some() && record.is_some_and(|set| set.stopped.is_some()) => {
            ("waiting", false)
        }
        (None, _) if is_lost => ("replaced", true),
        (None, _) if record.is_none() && keeps_state(&set) => ("replaced", false),
        (Some(Repair::Restarted) | None, _) => ("restarted", false),
    };
    let how = match how {
        FailureMode::Killed => "killed",
        FailureMode::Stopped => "stopped",
        FailureMode::Lying => "lying",
    };
    let needed = lie.as_ref().map(|lie| lie.needed);
    let (kinds, accusers, proven_by) =
        lie.map(|lie| (lie.kinds, lie.accusers, lie.proven_by)).unwrap_or_default();
    FaultStatus {
        alone,
        id,
        at_ms: seconds * 1000 + u64::from(nanos / 1_000_000),
        kind,
        set,
        pod,
        how: how.into(),
        seen,
        kinds,
        accusers,
        needed,
        proven_by,
        done: done.into(),
        replaced_ms,
    }
}
