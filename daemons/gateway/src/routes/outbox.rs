//! The routes that show a function's outbox, and with which an operator pauses, retries or drops its messages.

use super::state::{PartOptions, malformed_from};
use crate::{
    api::{Action, MessagePart, OutboxChange, OutboxChanged, OutboxMessage, OutboxStatus, Problem},
    extract::{Path, Query},
    gateway::Gateway,
    problem::{WithDetail, of_call, of_replicas},
};
use axum::{Json, body::Body, extract::State, http::HeaderMap};
use bytes::Bytes;
use quorate_formats::{
    encoding::Encoded,
    function::Function,
    hex,
    state::{
        Order, Reply,
        outbox::{Death, Intervention, Lanes, Letter, Post},
    },
    target::Target,
};
use quorate_records::{
    deployed::FunctionRecord,
    states::{decoded, newest_set, within},
};
use quorate_request::ProblemKind;
use quorate_transport::proto::StateOrder;
use std::{collections::BTreeMap, sync::Arc};
use uuid::Uuid;

fn no_outbox() -> Problem {
    ProblemKind::Unavailable.with("the replicas have no state yet, or the rules of an earlier release")
}

/// Returns how many messages of a function wait for each receiver, for how long, and why.
#[utoipa::path(
    get, path = "/v1/functions/{function}/outbox", security(("token" = ["deploy"]), ("token" = ["read"])), tag = "functions",
    params(("function" = String, Path, description = "Its name")),
    responses(
        (status = 200, description = "The outbox", body = OutboxStatus),
        (status = 404, description = "No such function, or it keeps no state", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not available; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn outbox(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
) -> Result<Json<OutboxStatus>, Problem> {
    gateway.outbox(&name).await.map(Json)
}

/// Lists the messages in a function's outbox.
#[utoipa::path(
    get, path = "/v1/functions/{function}/outbox/messages", security(("token" = ["deploy"]), ("token" = ["read"])), tag = "functions",
    params(("function" = String, Path, description = "Its name"), PartOptions),
    responses(
        (status = 200, description = "The first hundred messages", body = MessagePart),
        (status = 404, description = "No such function, or it keeps no state", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not available; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn outbox_messages(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    Query(PartOptions { from }): Query<PartOptions>,
) -> Result<Json<MessagePart>, Problem> {
    let (deployed, function) = gateway.state_of(&name).await?;
    let from = hex::decode(&from.unwrap_or_default()).ok_or_else(malformed_from)?;
    let (Reply::Letters((letters, next)), _) =
        gateway.ask(&deployed, function, &Order::Letters(from.into())).await?
    else {
        return Err(no_outbox());
    };
    Ok(Json(MessagePart {
        messages: letters.into_iter().map(shown).collect(),
        next: next.map(|next| hex::encode(&next)),
    }))
}

fn shown(Letter { shelf, message, bytes, death, problem }: Letter) -> OutboxMessage {
    let reason = |Death { response, error }: &Death| match (error, String::from_utf8_lossy(&response.body)) {
        (Some(error), _) => format!("`_reply` has failed: {}", of_call(error).1),
        (None, body) if response.status != 0 => format!("status {}: {body}", response.status),
        (None, body) => response.kind().map_or_else(|| body.to_string(), |kind| format!("{body} ({kind})")),
    };
    OutboxMessage {
        id: Uuid::from_bytes(message.id),
        state: shelf,
        target: message.target,
        tag: message.tag,
        request: Uuid::from_bytes(message.cause.request),
        due_ms: message.due_ms,
        bytes,
        body: String::from_utf8_lossy(&message.body).into_owned(),
        outcome: death.as_ref().map(|death| death.response.outcome.as_str().into()),
        reason: death.as_ref().map(reason).or(problem),
    }
}

/// Pauses, resumes, retries, drops or discards messages of a function.
#[utoipa::path(
    post, path = "/v1/functions/{function}/outbox", security(("token" = ["deploy"])), tag = "functions",
    params(("function" = String, Path, description = "Its name")),
    request_body = OutboxChange,
    responses(
        (status = 200, description = "It is done", body = OutboxChanged),
        (status = 400, description = "The body is malformed", body = Problem, content_type = "application/problem+json"),
        (status = 404, description = "No such function, receiver or message", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not available; a part of it may be done", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn change_outbox(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<OutboxChanged>, Problem> {
    let body = gateway.bodies.read_small(&headers, body).await?;
    let OutboxChange { action, to, id } = serde_json::from_slice(&body).map_err(|error| {
        ProblemKind::MalformedBody.with(format!("{error}; expected such as {{\"action\": \"retry\"}}"))
    })?;
    if id.is_some() && matches!(action, Action::Pause | Action::Resume) {
        return Err(
            ProblemKind::MalformedBody.with("a pause is for all messages to a receiver, so it has no `id`")
        );
    }
    let lane =
        to.map(|to| Target::lane(&to)).transpose().map_err(|why| ProblemKind::MalformedBody.with(why))?;
    let (deployed, function) = gateway.state_of(&name).await?;
    let lanes = gateway.lanes(&deployed, function).await?.lanes;
    if let Some(lane) = lane.as_ref().filter(|lane| lanes.iter().all(|known| known.to != **lane)) {
        return Err(ProblemKind::UnknownMessage.with(format!("`{name}` sends nothing to `{lane}`")));
    }
    let (mut count, mut next) = (0, Some(Bytes::new()));
    while let Some(from) = next {
        let intervention = Intervention { action, lane: lane.clone(), id: id.map(Uuid::into_bytes), from };
        let order = StateOrder { bytes: Order::Post(Post::Intervene(intervention)).to_bytes() };
        // A repeat could retry a dead letter twice.
        let set = gateway.once_running(&deployed, function, gateway.patience(), async |set| Ok(set)).await?;
        let posted = async { decoded(gateway.states.worker_of(&set)?.post(order).await?.into_inner()) };
        let progress = match within(gateway.patience(), posted).await.map_err(|cause| of_replicas(&cause))? {
            (Reply::Progress(progress), _) => progress,
            (Reply::Migrating(_), _) => {
                let why = format!(
                    "`{name}` is migrating its state, so its messages can only be paused and resumed for now"
                );
                return Err(ProblemKind::Unavailable.with(why));
            }
            _ => return Err(no_outbox()),
        };
        (count, next) = (count + progress.count, progress.next);
    }
    if let Some(id) = id.filter(|_| count == 0) {
        let kind = match action {
            Action::Drop => "waiting or delayed message",
            Action::Discard => "dead letter",
            _ => "waiting message or dead letter",
        };
        return Err(ProblemKind::UnknownMessage.with(format!("`{name}` has no {kind} with the id {id}")));
    }
    tracing::warn!(function = %name, ?action, lane, count, "an operator has changed an outbox");
    Ok(Json(OutboxChanged { count }))
}

impl Gateway {
    pub(super) async fn lanes(
        &self,
        deployed: &FunctionRecord,
        function: Function,
    ) -> Result<Lanes, Problem> {
        match self.ask(deployed, function, &Order::Lanes).await? {
            (Reply::Lanes(all), _) => Ok(all),
            _ => Err(no_outbox()),
        }
    }

    pub(super) async fn outbox(&self, name: &str) -> Result<OutboxStatus, Problem> {
        let (deployed, function) = self.state_of(name).await?;
        let all = self.lanes(&deployed, function).await?;
        let mut reminder_bytes = BTreeMap::new();
        // A worker of an earlier release refuses the question, and has one budget for all messages.
        if all.lanes.iter().any(|lane| lane.waiting + lane.delayed > 0)
            && let Ok(set) = newest_set(self.engine.store(), function).await
            && let Ok((Reply::Load(load), _)) =
                within(self.patience(), self.states.ask(&set, &Order::Load)).await
        {
            reminder_bytes.extend(load.reminder_bytes);
        }
        Ok(OutboxStatus {
            reminder_bytes,
            lanes: all.lanes,
            lane_bytes_max: all.lane_bytes_max,
            lost: all.lost.into_iter().collect(),
        })
    }
}
