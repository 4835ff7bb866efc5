//! Lists states with their identities, and the copies of them that no running group uses.

use crate::{
    api::{Problem, StateStatus},
    extract::{Path, Query},
    gateway::Gateway,
    grant::Grant,
    problem::WithDetail,
};
use axum::{Json, extract::State, http::StatusCode};
use quorate_dag::normal_name;
use quorate_formats::hex;
use quorate_records::{deployed, states::StateRecord};
use quorate_request::ProblemKind;
use quorate_transport::proto::{CopyName, copies_client::CopiesClient};
use serde::Deserialize;
use std::{sync::Arc, time::Duration};
use tonic::{Code, Status, transport::Channel};

/// The time limit for connecting to the cluster service.
const CONNECT: Duration = Duration::from_secs(5);

/// Lists the states of all functions, including those of which only journals or snapshots are left.
#[utoipa::path(
    get, path = "/v1/states", security(("token" = ["read"])), tag = "functions",
    responses((status = 200, description = "One entry for each function", body = [StateStatus])),
)]
pub(super) async fn states(
    State(gateway): State<Arc<Gateway>>,
    grant: Grant,
) -> Result<Json<Vec<StateStatus>>, Problem> {
    let mut states = gateway.all_states().await?;
    states.retain(|state| grant.has(&state.function));
    Ok(Json(states))
}

/// Query parameters.
#[derive(Clone, Copy, Debug, Default, Deserialize, utoipa::IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Discarding {
    /// Deletes it although the function may need it to run again.
    force: bool,
}

/// Deletes journals or a snapshot that no running group uses.
#[utoipa::path(
    delete, path = "/v1/functions/{function}/copies/{copy}", security(("token" = ["admin"])), tag = "functions",
    params(("function" = String, Path, description = "Its name"), ("copy" = String, Path, description = "The copy's name"), Discarding),
    responses(
        (status = 204, description = "The copy was deleted"),
        (status = 404, description = "No such copy", body = Problem, content_type = "application/problem+json"),
        (status = 409, description = "The function may need the copy", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn discard(
    State(gateway): State<Arc<Gateway>>,
    Path((name, copy)): Path<(String, String)>,
    Query(Discarding { force }): Query<Discarding>,
) -> Result<StatusCode, Problem> {
    if !force && gateway.inspected(&name).await?.copies.iter().any(|known| known.name == copy && known.needed)
    {
        return Err(ProblemKind::KeepsState.with(format!(
            "`{name}` has no running state, and this copy may be its last; `force=true` (`--force`) deletes it anyway"
        )));
    }
    gateway.copies().await?.discard(copy_name(&name, copy)).await.map_err(of_copies)?;
    Ok(StatusCode::NO_CONTENT)
}

pub(super) fn copy_name(function: &str, copy: String) -> CopyName {
    CopyName { function: normal_name(deployed::module_of(function)).into(), copy }
}

pub(super) fn of_copies(status: Status) -> Problem {
    match status.code() {
        Code::NotFound | Code::Unimplemented => ProblemKind::NoState.with(status.message()),
        Code::FailedPrecondition => ProblemKind::KeepsState.with(status.message()),
        _ => {
            ProblemKind::Unavailable.with(format!("the cluster service can't do that: {}", status.message()))
        }
    }
}

impl Gateway {
    pub(super) async fn copies(&self) -> Result<CopiesClient<Channel>, Problem> {
        // The cluster service does not answer before that.
        self.restored_store().await?;
        Ok(CopiesClient::new(self.cluster_channel(CONNECT).await?))
    }

    /// The record of a state, after the cluster service has compared it with the function and the disks.
    pub(super) async fn inspected(&self, name: &str) -> Result<StateRecord, Problem> {
        let inspect = async { self.copies().await.ok()?.inspect(copy_name(name, String::new())).await.ok() };
        // Without that service, the record is all that anybody knows.
        let _ = tokio::time::timeout(CONNECT, inspect).await;
        Ok(StateRecord::of(self.engine.store(), name).await?)
    }

    pub(super) async fn all_states(&self) -> Result<Vec<StateStatus>, Problem> {
        let records = StateRecord::table(self.engine.store()).list().await?;

        let readable = records.readable.into_iter().filter(|(_, record)| record.has_state()).map(
            |(function, record)| {
                let (id, epoch) =
                    record.lineage.map(|lineage| (hex::encode(&lineage.id), lineage.epoch)).unzip();
                StateStatus { function, id, epoch, stopped: record.stopped, copies: record.copies }
            },
        );
        let unreadable = records.unreadable.into_iter().map(|(function, error)| StateStatus {
            function,
            id: None,
            epoch: None,
            stopped: Some(error.to_string()),
            copies: Vec::new(),
        });
        Ok(readable.chain(unreadable).collect())
    }
}
