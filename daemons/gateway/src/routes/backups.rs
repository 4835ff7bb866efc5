//! Saves and restores the state of one function. The gateway only passes the bytes on.

mod upload;

use super::{
    actions::{Subject, Trace},
    copies::{copy_name, of_copies},
};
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
use futures::TryStreamExt;
use quorate_formats::{
    encoding::Encoded,
    function::Function,
    group::set_number,
    state::{Order, Point, Reply, Status},
};
use quorate_lifecycle::Stop;
use quorate_process::retry::until;
use quorate_records::{
    deployed::{self, FunctionRecord},
    set::SetRecord,
    states::{CHECKPOINT, StateRecord, WARNING, newest_set, sets_of},
    table::catch_unreadable,
};
use quorate_request::ProblemKind;
use quorate_transport::proto::RestorePart;
use serde::Deserialize;
use std::{mem::DropGuard, sync::Arc, time::Duration};
use tokio::time::timeout;
use tonic::Code;
use upload::{Sent, send};
use uuid::Uuid;

/// How long a recovery waits for a group that may not work any more.
const LAST_CHECKPOINT: Duration = Duration::from_secs(5);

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
    if let Some(copy) = copy {
        return read_copy(&gateway, &name, copy).await?.map_err(of_copies);
    }
    let (deployed, function) = gateway.state_of(&name).await?;
    let (states, store) = (&gateway.states, gateway.engine.store());
    let parts = if proven {
        let saved = match read_copy(&gateway, &name, String::new()).await? {
            Ok(file) if skip == 0 => return Ok(file),
            Ok(_) => Err(tonic::Status::not_found("the journals have no other one")),
            // A replica whose disk is gone may still run, so ask it for its checkpoint. A function that has not stopped also gets
            // that checkpoint if some of its volumes can't be read, because its recovery was forced. A cluster service of 0.1.4
            // reads no volumes.
            Err(status)
                if matches!(status.code(), Code::NotFound | Code::Unimplemented)
                    || status.code() == Code::Aborted && deployed.stopped.is_none() =>
            {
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

fn file(body: Body) -> Response {
    ([(header::CONTENT_TYPE, "application/octet-stream")], body).into_response()
}

/// The state in a copy; without its name, the newest one in the function's journals.
async fn read_copy(
    gateway: &Gateway,
    name: &str,
    copy: String,
) -> Result<Result<Response, tonic::Status>, Problem> {
    let parts = gateway.copies().await?.read(copy_name(name, copy)).await;
    Ok(parts.map(|parts| {
        let (metadata, parts, _) = parts.into_parts();
        let mut file = file(Body::from_stream(parts.map_ok(|part| part.bytes)));
        if let Some(warning) = metadata.into_headers().remove(WARNING) {
            file.headers_mut().insert(WARNING, warning);
        }
        file
    }))
}

/// The set that is to get a state, and what the platform knows of the former state. Asks for a new group if that is necessary.
async fn receiver(
    gateway: &Gateway,
    deployed: &FunctionRecord,
    function: Function,
    (how, trace): (Restoration, &Trace),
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
    // A group that still works proves all its calls, and takes no further one.
    let last_checkpoint = async {
        let set =
            newest_set(store, function).await.ok().filter(|_| needs_group && state.life.stop.is_none())?;
        let hold = gateway.states.hold(&set).await.ok()?;
        gateway.states.checkpoint(&set).await.ok().map(|_| hold)
    };
    let _hold = timeout(LAST_CHECKPOINT, last_checkpoint).await;
    if let Some(last) = state.life.next_number.checked_sub(1).filter(|_| needs_group) {
        trace.note(Subject::Abandoned);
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
    let attempt = || async {
        let set = newest_set(gateway.engine.store(), function).await?;
        let status = gateway.states.ask(&set, &Order::Status).await?.0;
        if matches!(status, Reply::Done(status) if status.bytes == 0)
            && !matches!(gateway.states.ask(&set, &Order::Lanes).await?.0, Reply::Lanes(it) if !it.lanes.is_empty())
        {
            return Ok(None);
        }
        let copy = copies.clone().set_aside(copy_name(name, String::new())).await?.into_inner().copy;
        Ok(Some(copy).filter(|copy| !copy.is_empty()))
    };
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

/// Keeps the last proven state of a group that a recovery has given up, as far as its replicas still have one.
async fn set_former_group_aside(gateway: &Gateway, name: &str) -> Option<String> {
    let copy = gateway.copies().await.ok()?.set_aside(copy_name(name, String::new())).await;
    let copy = copy.inspect_err(|status| {
        tracing::warn!(function = name, error = status.message(), "made no copy of a former group's state")
    });
    Some(copy.ok()?.into_inner().copy).filter(|copy| !copy.is_empty())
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
    trace: Trace,
    body: Body,
) -> Result<Json<Restored>, Problem> {
    let (deployed, function) = gateway.state_of(&name).await?;
    let (set, state) = receiver(&gateway, &deployed, function, (how, &trace)).await?;
    let is_first = how.new_group || set.is_waiting;
    let inherited = if set.is_waiting { set_former_group_aside(&gateway, &name).await } else { None };
    let first = RestorePart {
        forced: how.skip_migration,
        upload: Uuid::now_v7().as_u64_pair().1,
        first: is_first,
        known: state.lineage.as_ref().map(Encoded::to_bytes).unwrap_or_default(),
        function: if how.new_group && !how.use_file { deployed.name } else { String::new() },
        ..RestorePart::default()
    };
    // The worker may have restarted meanwhile.
    let is_same = |now: &SetRecord, _: &Status| now.name == set.name;
    let set = gateway.once_started(function, is_same, gateway.patience(), async |set| Ok(set)).await?;
    let copying = async { if is_first { Ok(inherited) } else { set_aside(&gateway, &name, function).await } };
    // The replicas may switch although the client leaves. The record must then not go on confirming the undone calls.
    let if_cut_off = DropGuard::new((Arc::clone(&gateway), name.clone()), |(gateway, name)| {
        tokio::spawn(async move {
            let _ = gateway.inspected(&name).await;
            gateway.callees.forget();
        });
    });
    let Sent { end, set_aside } = send(&gateway, &set, first, body, copying).await?;
    let (status, report) = match end {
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
    DropGuard::dismiss(if_cut_off);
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
