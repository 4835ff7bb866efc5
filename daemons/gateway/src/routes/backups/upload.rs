//! Passes a file on to a worker, and has the former state copied while the worker holds all changes back.

use crate::{
    api::Problem,
    gateway::Gateway,
    problem::{WithDetail, of_replicas},
};
use axum::body::Body;
use futures::{SinkExt, StreamExt, channel::mpsc, stream};
use quorate_formats::{
    encoding::Encoded,
    state::{Order, Reply, RestoreReport, Status},
};
use quorate_process::retry::until;
use quorate_records::{
    set::SetRecord,
    states::{decoded, newest_set},
};
use quorate_request::ProblemKind;
use quorate_transport::proto::{RestoreNews, RestorePart, StateReply};
use std::{convert::Infallible, pin::pin, time::Duration};
use tokio::time::{sleep, timeout};
use tonic::{Code, Streaming};

/// How long a client may pause while it sends a state.
const SILENCE: Duration = Duration::from_secs(60);
/// How often the worker hears that the copy is still under way.
const SIGN_OF_LIFE: Duration = Duration::from_secs(2);

/// What has become of a file.
pub(super) struct Sent {
    /// The new status of the replicas with the worker's report, or why they have not taken the file.
    pub(super) end: Result<(Status, RestoreReport), String>,
    /// The copy of the former state.
    pub(super) set_aside: Option<String>,
}

type Parts = mpsc::Sender<RestorePart>;

/// Restores a file. `copying` sets the former state aside, and the state stays if that fails.
pub(super) async fn send(
    gateway: &Gateway,
    set: &SetRecord,
    first: RestorePart,
    body: Body,
    copying: impl Future<Output = Result<Option<String>, Problem>>,
) -> Result<Sent, Problem> {
    let failed = |status| of_replicas(&status);
    let (mut worker, upload) = (gateway.states.worker_of(set).map_err(failed)?, first.upload);
    let open = || {
        let (to, parts) = mpsc::channel(1);
        (to, stream::iter([first.clone()]).chain(parts))
    };
    let ((to, parts), mut set_aside) = (open(), None);
    let reply = match worker.restore_behind_fence(parts).await {
        Ok(news) => {
            let (mut news, mut passing) = (news.into_inner(), pin!(pass_on(body, to)));
            let (mut to, mut has_passed) = (None, false);
            let heard = loop {
                tokio::select! {
                    open = &mut passing, if !has_passed => (to, has_passed) = (open, true),
                    heard = next(&mut news) => break heard,
                }
            };
            match heard {
                Ok(None) => {
                    let to = if has_passed { to } else { passing.await };
                    let mut to = to.ok_or_else(|| ProblemKind::NotRestorable.with("the file was cut off"))?;
                    set_aside = tokio::select! {
                        copy = copying => copy?,
                        never = keep_fence_up(&mut to) => match never {},
                    };
                    // The news tell if the worker has not got it.
                    let _ = to.send(RestorePart { switches: true, ..RestorePart::default() }).await;
                    next(&mut news).await.map(Option::unwrap_or_default)
                }
                heard => heard.map(Option::unwrap_or_default),
            }
        }
        // A worker of an earlier release has no fence.
        Err(status) if status.code() == Code::Unimplemented => {
            let (to, parts) = open();
            set_aside = copying.await?;
            tokio::spawn(pass_on(body, to));
            worker.restore(parts).await.map(tonic::Response::into_inner)
        }
        Err(status) => return Err(failed(status)),
    };
    let end = match reply {
        Ok(reply) => {
            // A worker of an earlier release sends none.
            let report = RestoreReport::from_slice(&reply.report).unwrap_or_default();
            match decoded(reply).map_err(failed)? {
                (Reply::Done(status), _) => Ok((status, report)),
                (_, reason) => Err(reason),
            }
        }
        Err(status) if matches!(status.code(), Code::InvalidArgument | Code::ResourceExhausted) => {
            Err(status.message().into())
        }
        Err(broken) => Ok((confirmed(gateway, set, upload, &broken).await?, RestoreReport::default())),
    };
    Ok(Sent { end, set_aside })
}

/// Returns the channel if the whole file has gone through it. Without its last part, the worker knows that the file was cut off.
async fn pass_on(body: Body, mut to: Parts) -> Option<Parts> {
    let mut body = body.into_data_stream();
    while let Some(bytes) = timeout(SILENCE, body.next()).await.ok()? {
        to.send(RestorePart { bytes: bytes.ok()?, ..RestorePart::default() }).await.ok()?;
    }
    to.send(RestorePart { last: true, ..RestorePart::default() }).await.ok().map(|()| to)
}

/// The worker's reply; `None` if it holds all changes back now.
async fn next(news: &mut Streaming<RestoreNews>) -> Result<Option<StateReply>, tonic::Status> {
    Ok(news.message().await?.ok_or_else(|| tonic::Status::unavailable("the worker has ended"))?.reply)
}

async fn keep_fence_up(to: &mut Parts) -> Infallible {
    loop {
        sleep(SIGN_OF_LIFE).await;
        let _ = to.send(RestorePart::default()).await;
    }
}

/// The worker may have ended after the switch. The replicas know.
async fn confirmed(
    gateway: &Gateway,
    set: &SetRecord,
    upload: u64,
    broken: &tonic::Status,
) -> Result<Status, Problem> {
    let store = gateway.engine.store();
    let ask = || async { gateway.states.ask(&newest_set(store, set.function).await?, &Order::Status).await };
    match until(ask, Result::is_ok).await {
        Ok((Reply::Done(status), _)) if status.restored == upload => Ok(Status { changed_ms: 0, ..status }),
        _ => Err(ProblemKind::OutcomeUnknown.with(format!(
            "the restore broke off ({}), and the replicas have not confirmed it; look at the state before you repeat it",
            broken.message()
        ))),
    }
}
