//! Saves and restores the state of one function. The gateway only passes the bytes on.

use super::copies::{copy_name, of_copies};
use crate::api::{Binary, Problem, Restoration, Restored, StateSize};
use crate::{
    extract::{Path, Query},
    gateway::Gateway,
    problem::{WithDetail, of_replicas},
};
use axum::{
    Json,
    body::Body,
    extract::State,
    http::header,
    response::{IntoResponse, Response},
};
use futures::{StreamExt, TryStreamExt, stream};
use quorate_formats::{
    encoding::Encoded,
    function::Function,
    group::set_number,
    state::{Order, Point, Reply, RestoreReport, Status},
};
use quorate_lifecycle::Stop;
use quorate_process::retry::until;
use quorate_records::{
    deployed::{self, FunctionRecord},
    set::SetRecord,
    states::{CHECKPOINT, StateRecord, decoded, newest_set, sets_of},
    table::catch_unreadable,
};
use quorate_request::ProblemKind;
use quorate_transport::proto::RestorePart;
use serde::Deserialize;
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;
use tonic::Code;
use uuid::Uuid;

/// How long a client may pause while it sends a state.
const SILENCE: Duration = Duration::from_secs(60);

/// Query parameters.
#[derive(Clone, Debug, Default, Deserialize, utoipa::IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Saving {
    /// Takes the newest proven state in the journals, which needs no working group, and may lack the last calls.
    proven: bool,
    /// Leaves out this many replicas, after they have sent a file whose proof is wrong.
    skip: usize,
    /// Takes the state in this copy, as `/v1/states` names it. The function need not be deployed.
    copy: Option<String>,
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
    Query(Saving { proven, skip, copy }): Query<Saving>,
) -> Result<Response, Problem> {
    let file = |body: Body| ([(header::CONTENT_TYPE, "application/octet-stream")], body).into_response();
    if let Some(copy) = copy {
        return Ok(file(read_copy(&gateway, &name, copy).await?.map_err(of_copies)?));
    }
    let (deployed, function) = gateway.state_of(&name).await?;
    let (states, store) = (&gateway.states, gateway.engine.store());
    let parts = if proven {
        let saved = match read_copy(&gateway, &name, String::new()).await? {
            Ok(body) if skip == 0 => return Ok(file(body)),
            Ok(_) => Err(tonic::Status::not_found("the journals have no other one")),
            Err(status) if status.code() == Code::Unimplemented => {
                let stop =
                    StateRecord::of(store, &deployed.name).await.ok().and_then(|state| state.life.stop);
                if let Some(Stop::UnknownJournals(_)) = stop {
                    Err(tonic::Status::not_found("volumes that the store does not know may have a newer one"))
                } else {
                    async { states.saved(&states.survivors(store, function).await?, 0, skip).await }.await
                }
            }
            // A replica whose disk is gone may still run.
            Err(status) if status.code() == Code::NotFound => {
                async { states.saved(&newest_set(store, function).await?, 0, skip).await }
                    .await
                    .or(Err(status))
            }
            Err(status) => return Err(of_copies(status)),
        };
        saved.map_err(|status| {
            ProblemKind::NoState
                .with(format!("no replica has a proven state of `{name}`: {}", status.message()))
        })?
    } else {
        let checkpoint = |set| async { Ok((states.checkpoint(&set).await?, set)) };
        let patience = gateway.patience() + CHECKPOINT;
        let (sequence, set) = gateway.once_running(&deployed, function, patience, checkpoint).await?;
        // The record is from before the checkpoint, when replicas that were only starting had no address.
        let now =
            sets_of(store, function).await.unwrap_or_default().into_iter().find(|now| now.name == set.name);
        states.saved(&now.unwrap_or(set), sequence, skip).await.map_err(|status| of_replicas(&status))?
    };
    Ok(file(Body::from_stream(parts)))
}

/// The state in a copy; without its name, the newest one in the function's journals.
async fn read_copy(
    gateway: &Gateway,
    name: &str,
    copy: String,
) -> Result<Result<Body, tonic::Status>, Problem> {
    let parts = gateway.copies().await?.read(copy_name(name, copy)).await;
    Ok(parts.map(|parts| Body::from_stream(parts.into_inner().map_ok(|part| part.bytes))))
}

/// The set that is to get a state, and what the platform knows of the former state. Asks for a new group if that is necessary.
async fn receiver(
    gateway: &Gateway,
    deployed: &FunctionRecord,
    function: Function,
    how: Restoration,
) -> Result<(SetRecord, StateRecord), Problem> {
    let (store, name) = (gateway.engine.store(), &deployed.name);
    if how.new_group && catch_unreadable(StateRecord::of(store, name).await)?.is_err() {
        StateRecord::table(store).delete(name).await?;
    }
    let state = gateway.inspected(name).await?;
    let mut abandoned = deployed.abandoned.as_deref().map(set_number);
    let needs_group = match state.life.stop {
        None => how.new_group && how.force,
        // A group that only waits for a state is new already.
        Some(Stop::NoState) => !sets_of(store, function)
            .await
            .map_err(|status| of_replicas(&status))?
            .iter()
            .any(|set| set_number(&set.name) + 1 >= state.life.next_number),
        Some(stop) if how.new_group && stop != Stop::Locked => true,
        Some(_) => return Err(ProblemKind::Stopped.with(state.stopped.unwrap_or_default())),
    };
    if let Some(last) = state.life.next_number.checked_sub(1).filter(|_| needs_group) {
        deployed::abandon(store, function, &format!("{}-{last}", function.name())).await?;
        abandoned = Some(last);
    }
    let is_ready = |set: &SetRecord, status: &Status| {
        let runs = status.release.map(|release| release.version);
        let has_version =
            !status.is_waiting || runs == set.deployed.as_ref().map(|code| code.version.version);
        Some(set_number(&set.name)) > abandoned && has_version
    };
    // Replicas that can't answer this have not agreed on the newest rules yet.
    let has_rules = |set| async move {
        let (reply, _) = gateway.states.ask(&set, &Order::Lineage).await?;
        if matches!(reply, Reply::Lineage(_)) {
            Ok(set)
        } else {
            Err(tonic::Status::unavailable("they are being upgraded"))
        }
    };
    let patience = gateway.patience().max(gateway.config.timeouts.pod_start * 2);
    Ok((gateway.once_started(function, is_ready, patience, has_rules).await?, state))
}

/// Saves the state that a restore is about to replace, unless it is empty. Returns the name of the copy.
async fn set_aside(gateway: &Gateway, name: &str, function: Function) -> Result<Option<String>, Problem> {
    let copies = gateway.copies().await?;
    let save = |set| {
        let mut copies = copies.clone();
        async move {
            if matches!(gateway.states.ask(&set, &Order::Status).await?.0, Reply::Done(status) if status.bytes == 0)
            {
                return Ok(None);
            }
            let copy = copies.set_aside(copy_name(name, String::new())).await?.into_inner().copy;
            Ok(Some(copy).filter(|copy| !copy.is_empty()))
        }
    };
    let attempt = || async { save(newest_set(gateway.engine.store(), function).await?).await };
    let is_final = |saved: &Result<_, tonic::Status>| {
        saved.as_ref().err().is_none_or(|status| status.code() == Code::ResourceExhausted)
    };
    until(attempt, is_final).await.map_err(|status| {
        ProblemKind::Unavailable.with(format!(
            "nothing was restored, because the present state can't be set aside: {}",
            status.message()
        ))
    })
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
    let (set, state) = receiver(&gateway, &deployed, function, how).await?;
    let set_aside =
        if how.new_group || set.is_waiting { None } else { set_aside(&gateway, &name, function).await? };
    let first = RestorePart {
        forced: how.skip_migration,
        upload: Uuid::now_v7().as_u64_pair().1,
        first: how.new_group || set.is_waiting,
        known: state.lineage.as_ref().map(Encoded::to_bytes).unwrap_or_default(),
        function: if how.new_group && !how.use_file { deployed.name } else { String::new() },
        ..RestorePart::default()
    };
    // The worker may have restarted meanwhile.
    let is_same = |now: &SetRecord, _: &Status| now.name == set.name;
    let set = gateway.once_started(function, is_same, gateway.patience(), async |set| Ok(set)).await?;
    let (status, report) = match send(&gateway, &set, first, body).await? {
        Ok(restored) => restored,
        Err(reason) if how.new_group && set.is_waiting => {
            // Another recovery may have given it one.
            if matches!(gateway.states.ask(&set, &Order::Status).await, Ok((Reply::Done(now), _)) if !now.is_waiting)
            {
                return Err(ProblemKind::NotRestorable.with(reason));
            }
            return Err(ProblemKind::NotRestorable.with(format!(
                "{reason}; the new group waits for a state and accepts deployments, and `quorate functions recover {name}` takes what the former one can prove"
            )));
        }
        Err(reason) => {
            // The copy is superfluous, unless another restore has come between.
            let lineage = gateway.states.ask(&set, &Order::Lineage).await.ok().map(|(reply, _)| reply);
            if let Some(copy) = set_aside.filter(|_| lineage == Some(Reply::Lineage(state.lineage))) {
                let _ = gateway.copies().await?.discard(copy_name(&name, copy)).await;
            }
            return Err(ProblemKind::NotRestorable.with(reason));
        }
    };
    tracing::warn!(function = %name, entries = status.entries, "restored a state");
    // The next call must not be refused, nor a retry confirmed, for what was true before. The replicas also
    // know of the doubt if the worker's report was lost.
    let (latest, has_doubt) = match timeout(CHECKPOINT, gateway.states.ask(&set, &Order::Lineage)).await {
        Ok(Ok((Reply::Lineage(Some(lineage)), _))) => {
            (lineage.epoch, lineage.doubts(Point { epoch: lineage.epoch, position: 0 }))
        }
        _ => (state.life.epoch + 1, false),
    };
    let is_noted = |now: &Result<StateRecord, _>| {
        now.as_ref().is_ok_and(|now| now.life.epoch >= latest && now.stopped.is_none())
    };
    let _ = until(|| gateway.inspected(&name), is_noted).await;
    gateway.callees.forget();
    let size = StateSize { count: status.entries, bytes: status.bytes };
    Ok(Json(Restored {
        size,
        changed_ms: Some(status.changed_ms).filter(|changed_ms| *changed_ms > 0),
        set_aside,
        outbox: gateway
            .outbox(&name)
            .await
            .ok()
            .filter(|outbox| !(outbox.lanes.is_empty() && outbox.lost.is_empty())),
        unchecked: report.is_unchecked,
        calls_in_doubt: report.has_doubt || has_doubt,
        dropped_messages: report.dropped.any(),
        unmoved_messages: report.unmoved.any(),
    }))
}

/// Passes a file on to a worker. Returns the new status of its replicas with its report, or why they have not taken the file.
async fn send(
    gateway: &Gateway,
    set: &SetRecord,
    first: RestorePart,
    body: Body,
) -> Result<Result<(Status, RestoreReport), String>, Problem> {
    let (failed, function, upload) = (|status| of_replicas(&status), set.function, first.upload);
    let part = |bytes, last| RestorePart { bytes, last, ..RestorePart::default() };
    // Without its last part, the worker knows that the file was cut off.
    let parts = stream::unfold(Some(body.into_data_stream()), move |body| async move {
        let mut body = body?;
        Some(match timeout(SILENCE, body.next()).await.ok()? {
            Some(bytes) => (part(bytes.ok()?, false), Some(body)),
            None => (part(Default::default(), true), None),
        })
    });
    let mut report = RestoreReport::default();
    let (reply, reason) = match gateway
        .states
        .worker_of(set)
        .map_err(failed)?
        .restore(stream::iter([first]).chain(parts))
        .await
    {
        Ok(reply) => {
            // A worker of an earlier release sends none.
            report = RestoreReport::from_slice(&reply.get_ref().report).unwrap_or_default();
            decoded(reply.into_inner()).map_err(failed)?
        }
        Err(status) if status.code() == Code::InvalidArgument => return Ok(Err(status.message().into())),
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
                    return Err(ProblemKind::OutcomeUnknown.with(format!("the restore broke off ({why}), and the replicas have not confirmed it; look at the state before you repeat it")));
                }
            }
        }
    };
    Ok(if let Reply::Done(status) = reply { Ok((status, report)) } else { Err(reason) })
}
