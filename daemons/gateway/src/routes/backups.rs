//! Saves and restores the state of one function. The gateway only passes the bytes on.

use super::state::refuse_if_stopped;
use crate::api::{Binary, Problem, Restoration, Restored, StateSize};
use crate::{
    extract::{Path, Query},
    gateway::Gateway,
    problem::{NO_STATE, NOT_RESTORABLE, OUTCOME_UNKNOWN, of_replicas},
};
use axum::{
    Json,
    body::Body,
    extract::State,
    http::header,
    response::{IntoResponse, Response},
};
use futures::{StreamExt, stream};
use quorate_formats::state::{Order, Reply, Status};
use quorate_process::retry::{AGAIN, until};
use quorate_records::{
    deployed,
    set::SetRecord,
    states::{CHECKPOINT, decoded, newest_set, sets_of},
};
use quorate_transport::proto::RestorePart;
use serde::Deserialize;
use std::{sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};
use tonic::Code;
use uuid::Uuid;

/// How long a client may pause while it sends a state.
const SILENCE: Duration = Duration::from_secs(60);

/// Query parameters.
#[derive(Clone, Copy, Debug, Default, Deserialize, utoipa::IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Saving {
    /// Takes the newest proven state that a replica has, which needs no working group, and may lack the last calls.
    proven: bool,
    /// Leaves out this many replicas, after they have sent a file whose proof is wrong.
    skip: usize,
}

/// Returns the state of a function at one moment, with the proof that its replicas held it.
#[utoipa::path(
    get, path = "/v1/functions/{function}/backup", security(("token" = ["admin"])), tag = "functions",
    params(("function" = String, Path, description = "Its name"), Saving),
    responses(
        (status = 200, description = "The state with every call that was answered before", content_type = "application/octet-stream", body = inline(Binary)),
        (status = 404, description = "No such function, or no replica has a proven state of it", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "The replicas can't be asked", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn save(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    Query(Saving { proven, skip }): Query<Saving>,
) -> Result<Response, Problem> {
    let (deployed, function) = gateway.state_of(&name).await?;
    let (states, store) = (&gateway.states, gateway.engine.store());
    let parts = if proven {
        let saved = async { states.saved(&states.survivors(store, function).await?, 0, skip).await };
        saved.await.map_err(|status| {
            NO_STATE.with(format!("no replica has a proven state of `{name}`: {}", status.message()))
        })?
    } else {
        refuse_if_stopped(&deployed)?;
        let checkpoint = |set| async { Ok((states.checkpoint(&set, false).await?.sequence, set)) };
        let patience = gateway.patience() + CHECKPOINT;
        let (sequence, set) = gateway.once_started(function, None, patience, checkpoint).await?;
        // The record is from before the checkpoint, when replicas that were only starting had no address.
        let now =
            sets_of(store, function).await.unwrap_or_default().into_iter().find(|now| now.name == set.name);
        states.saved(&now.unwrap_or(set), sequence, skip).await.map_err(|status| of_replicas(&status))?
    };
    Ok(([(header::CONTENT_TYPE, "application/octet-stream")], Body::from_stream(parts)).into_response())
}

/// Replaces the state of a function. The replicas switch to the whole new state, or keep the former one.
#[utoipa::path(
    put, path = "/v1/functions/{function}/backup", security(("token" = ["admin"])), tag = "functions",
    params(("function" = String, Path, description = "Its name"), Restoration),
    request_body(content = inline(Binary), content_type = "application/octet-stream", description = "A saved state, or a line of JSON for each entry"),
    responses(
        (status = 200, description = "The new state", body = Restored),
        (status = 404, description = "No such function, or it keeps no state", body = Problem, content_type = "application/problem+json"),
        (status = 422, description = "The file is damaged, or the current version can't continue its state", body = Problem, content_type = "application/problem+json"),
        (status = 500, description = "It broke off, and may have replaced the state", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "The replicas can't be asked", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn restore(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    Query(how): Query<Restoration>,
    body: Body,
) -> Result<Json<Restored>, Problem> {
    let (deployed, function) = gateway.state_of(&name).await?;
    let failed = |status| of_replicas(&status);
    let newest = sets_of(gateway.engine.store(), function).await.map_err(failed)?.pop();
    // A group that only waits for a state is new already.
    let is_usable =
        |set: &SetRecord| set.too_many_lost().is_none() && (set.is_waiting || !(how.new_group && how.force));
    let abandoned = newest.filter(|set| !is_usable(set)).map(|set| set.name);
    match &abandoned {
        Some(set) if how.new_group => deployed::abandon(gateway.engine.store(), function, set).await?,
        Some(_) => refuse_if_stopped(&deployed)?,
        None => {}
    }
    let abandoned = abandoned.or(deployed.abandoned);
    let patience = gateway.config.timeouts.pod_start * 2;
    let set = gateway.once_started(function, abandoned.as_deref(), patience, async |set| Ok(set)).await?;
    let upload = Uuid::now_v7().as_u64_pair().1;
    let part = move |bytes, last| RestorePart {
        bytes,
        forced: how.skip_migration,
        last,
        upload,
        first: how.new_group,
    };
    // Without its last part, the worker knows that the file was cut off.
    let parts = stream::unfold(Some(body.into_data_stream()), move |body| async move {
        let mut body = body?;
        Some(match timeout(SILENCE, body.next()).await.ok()? {
            Some(bytes) => (part(bytes.ok()?, false), Some(body)),
            None => (part(Default::default(), true), None),
        })
    });
    let (reply, reason) = match gateway.states.worker_of(&set).map_err(failed)?.restore(parts).await {
        Ok(reply) => decoded(reply.into_inner()).map_err(failed)?,
        Err(status) if status.code() == Code::InvalidArgument => return Err(failed(status)),
        // The worker may have ended after the switch. The replicas know.
        Err(broken) => {
            let store = gateway.engine.store();
            let ask =
                || async { gateway.states.ask(&newest_set(store, function).await?, &Order::Status).await };
            match until(ask, Result::is_ok).await {
                Ok((Reply::Done(status), reason)) if status.restored == upload => {
                    (Reply::Done(Status { changed_ms: 0, ..status }), reason)
                }
                _ => {
                    let why = broken.message();
                    return Err(OUTCOME_UNKNOWN.with(format!("the restore broke off ({why}), and the replicas have not confirmed it; look at the state before you repeat it")));
                }
            }
        }
    };
    let Reply::Done(status) = reply else {
        let waits = format!(
            "; the new group waits for a state, and `quorate functions recover {name}` takes what the former one can prove"
        );
        return Err(NOT_RESTORABLE.with(if how.new_group { reason + &waits } else { reason }));
    };
    tracing::warn!(function = %name, entries = status.entries, "restored a state");
    // The next call must not be refused for what was true before.
    let resumed = async {
        while matches!(deployed::find(gateway.engine.store(), &name).await, Ok(Some(now)) if now.stopped.is_some())
        {
            sleep(AGAIN).await;
        }
    };
    let _ = timeout(gateway.config.timeouts.pod_start, resumed).await;
    gateway.callees.forget();
    let size = StateSize { count: status.entries, bytes: status.bytes };
    Ok(Json(Restored { size, changed_ms: Some(status.changed_ms).filter(|changed_ms| *changed_ms > 0) }))
}
