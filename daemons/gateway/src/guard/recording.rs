//! Records each request that changes the platform or downloads a state.
//!
//! The record is written before the request begins, so a crash leaves an unknown outcome, and never an action without a trace. A
//! new route needs nothing for this: it is recorded if it is no `GET`, and needs the scope `deploy` or `admin`.

use crate::{
    access::Caller,
    api::{ActionOutcome, RecordedAction},
    gateway::Gateway,
    problem::Failed,
    routes::actions::{Subject, Trace},
};
use axum::{
    body::Body,
    extract::{FromRequestParts, MatchedPath, Query, RawPathParams, Request},
    http::{Method, StatusCode, request::Parts},
    middleware::Next,
    response::Response,
};
use futures::{StreamExt, stream};
use quorate_dag::normal_name;
use quorate_engines::{clock::epoch_ms, records::Lookup, store::StoreError};
use quorate_records::{
    actions::prune,
    deployed::{self, NotSwitched},
};
use quorate_request::Consequence;
use quorate_transport::token::Scope;
use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};
use tokio::time::{sleep, timeout};
use uuid::Uuid;

/// The route with which a state is saved and restored.
const BACKUP: &str = "/v1/functions/{function}/backup";

/// The names of actions. They are those of the commands.
const NAMES: [(Method, &str, &str); 14] = [
    (Method::POST, "/v1/functions", "deploy"),
    (Method::PATCH, "/v1/functions/{function}", "set"),
    (Method::PUT, "/v1/functions/{function}/current", "roll-back"),
    (Method::DELETE, "/v1/functions/{function}", "remove"),
    (Method::DELETE, "/v1/functions/{function}/versions/{version}", "remove"),
    (Method::GET, BACKUP, "save"),
    (Method::PUT, BACKUP, "restore"),
    (Method::DELETE, "/v1/functions/{function}/copies/{copy}", "discard"),
    (Method::POST, "/v1/functions/{function}/state", "correct"),
    (Method::POST, "/v1/functions/{function}/outbox", "outbox"),
    (Method::PUT, "/v1/functions/{function}/scale", "scale"),
    (Method::POST, "/v1/queues/{queue}/redrive", "redrive"),
    (Method::DELETE, "/v1/triggers/{trigger}/failures", "forget"),
    (Method::POST, crate::problem::INJECT, "inject"),
];

/// The parameters that are recorded. No other one is, so that none can bring a secret.
const PARAMETERS: [&str; 8] =
    ["copy", "delete_state", "dry_run", "force", "new_group", "proven", "skip_migration", "use_file"];

/// How long an action waits for its record. An operator must be able to act while the store is full.
const PATIENCE: Duration = Duration::from_secs(5);
/// A gateway prunes the record at its first action, and after so many more.
const PRUNE_EVERY: u64 = 100;
/// How often and how long a gateway looks for the outcome of an action that it has only accepted.
const FOLLOW: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(3600));

/// Whether a request is recorded whose token has one of these scopes.
pub(super) fn is_action(method: &Method, route: &str, scopes: &[Scope]) -> bool {
    (!method.is_safe() || route == BACKUP)
        && scopes.iter().all(|it| matches!(it, Scope::Deploy | Scope::Admin))
}

/// An action whose outcome is open. If it is dropped, as when its client leaves, the gateway goes on looking for the outcome.
struct Open {
    gateway: Arc<Gateway>,
    action: RecordedAction,
    trace: Trace,
}

impl Open {
    fn note_subject(&mut self) {
        match self.trace.subject() {
            Some(Subject::Version { function, version, changed }) => {
                let changed = String::from_iter(changed.iter().map(|name| format!(", {name}")));
                self.action.function = Some(function.clone());
                self.action.detail = Some(format!("version {version}{changed:.500}"));
            }
            Some(Subject::Request(id)) => self.action.detail = Some(format!("request {id}")),
            Some(Subject::Abandoned) => self.action.detail = Some("gave up the former group".into()),
            None => {}
        }
    }
}

impl Drop for Open {
    fn drop(&mut self) {
        if let Some(subject) = self.trace.subject().cloned() {
            self.note_subject();
            tokio::spawn(timeout(FOLLOW.1, follow(Arc::clone(&self.gateway), self.action.clone(), subject)));
        }
    }
}

/// Passes an authorised request on to its route, and records it.
pub(super) async fn recorded(gateway: Arc<Gateway>, mut head: Parts, body: Body, next: Next) -> Response {
    let (action, is_download) = (described(&mut head).await, head.method == Method::GET);
    write(&gateway, &action).await;
    if gateway.actions.fetch_add(1, Ordering::Relaxed).is_multiple_of(PRUNE_EVERY) {
        let engine = Arc::clone(&gateway.engine);
        tokio::spawn(async move { prune(engine.store()).await });
    }
    let mut open = Open { gateway, action, trace: Trace::default() };
    head.extensions.insert(open.trace.clone());
    let response = next.run(Request::from_parts(head, body)).await;
    let (status, failed) = (response.status(), response.extensions().get::<Failed>());
    open.action.detail = failed.map(|Failed(kind)| kind.clone());
    open.note_subject();
    let outcome = match open.trace.subject() {
        _ if status.is_success() && status != StatusCode::ACCEPTED => Some(ActionOutcome::Done),
        // An error does not tell what has become of it.
        Some(subject) => {
            timeout(PATIENCE, end_of(&open.gateway, subject)).await.ok().and_then(Result::ok).flatten()
        }
        None => Some(outcome_of(failed.map_or("", |Failed(kind)| kind), status.as_u16())),
    };
    if let Some(outcome) = outcome {
        (open.action.outcome, open.trace) = (outcome, Trace::default());
    }
    if is_download && status.is_success() {
        let end = async move { write(&open.gateway, &open.action).await };
        let end = stream::once(end).filter_map(async |()| None);
        return response.map(|file| Body::from_stream(file.into_data_stream().chain(end)));
    }
    write(&open.gateway, &open.action).await;
    response
}

async fn described(head: &mut Parts) -> RecordedAction {
    let in_path = RawPathParams::from_request_parts(head, &()).await.ok();
    let query =
        Query::<Vec<(String, String)>>::try_from_uri(&head.uri).map(|query| query.0).unwrap_or_default();
    let function = in_path.iter().flatten().find(|(key, _)| *key == "function").map(|(_, name)| name);
    let function = function.or(query.iter().find(|(key, _)| key == "name").map(|(_, name)| &**name));
    let route = head.extensions.get::<MatchedPath>().map_or("", MatchedPath::as_str);
    let method = if head.method == Method::HEAD { &Method::GET } else { &head.method };
    let name =
        NAMES.iter().find(|known| (&known.0, known.1) == (method, route)).map_or("other", |known| known.2);
    let has = |flag: &str| query.iter().any(|(key, value)| key == flag && value == "true");
    let name = match name {
        "deploy" if has("dry_run") => "dry-run",
        "restore" if has("new_group") => "recover",
        name => name,
    };
    let shown = query.iter().filter(|(key, value)| PARAMETERS.contains(&&**key) && value != "false");
    let shown = Vec::from_iter(shown.map(|(key, value)| format!("{key}={value}"))).join("&");
    let (path, mark) = (head.uri.path(), if shown.is_empty() { "" } else { "?" });
    RecordedAction {
        id: Uuid::now_v7(),
        at_ms: epoch_ms(),
        token: head.extensions.get().map(|Caller(name)| name.clone()),
        action: name.into(),
        function: function.map(|name| format!("{:.80}", normal_name(name))),
        request: format!("{} {path:.300}{mark}{shown:.200}", head.method),
        outcome: ActionOutcome::Unknown,
        detail: None,
    }
}

/// That of an error. One that says to try again may come after the write that counts.
fn outcome_of(kind: &str, status: u16) -> ActionOutcome {
    match Consequence::of(kind, status) {
        Consequence::Refused | Consequence::OverRate => ActionOutcome::Refused,
        Consequence::Passing | Consequence::Unfinished | Consequence::Broken => ActionOutcome::Unknown,
    }
}

async fn write(gateway: &Gateway, action: &RecordedAction) {
    let (table, id) = (RecordedAction::table(gateway.engine.store()), action.id.to_string());
    let written = timeout(PATIENCE, table.put(&id, action)).await;
    if let Err(error) =
        written.map_err(|late| late.to_string()).and_then(|put| put.map_err(|it| it.to_string()))
    {
        tracing::error!(%error, ?action, "can't store the record of an action");
    }
}

/// Completes the record of an action that goes on after its response.
async fn follow(gateway: Arc<Gateway>, mut action: RecordedAction, subject: Subject) {
    action.outcome = loop {
        sleep(FOLLOW.0).await;
        if let Ok(Some(outcome)) = end_of(&gateway, &subject).await {
            break outcome;
        }
    };
    write(&gateway, &action).await;
}

async fn end_of(gateway: &Gateway, subject: &Subject) -> Result<Option<ActionOutcome>, StoreError> {
    Ok(match subject {
        Subject::Version { function, version, .. } => match deployed::find(gateway.engine.store(), function)
            .await?
        {
            Some(now) if now.current == *version => Some(ActionOutcome::Done),
            Some(now) if now.next.is_some() => None,
            Some(now) if now.untried.contains(version) => Some(ActionOutcome::Refused),
            // One that was overtaken may have been current for a moment.
            now => match now.and_then(|now| NotSwitched::of(*version, now.current, now.refused.as_ref())) {
                Some(NotSwitched::Refused { .. }) => Some(ActionOutcome::Refused),
                _ => Some(ActionOutcome::Unknown),
            },
        },
        Subject::Abandoned => Some(ActionOutcome::Unknown),
        Subject::Request(id) => {
            let Ok(Lookup::Found(record)) = gateway.engine.records().get(*id).await else { return Ok(None) };
            record.outcome.map(|outcome| match outcome.result {
                Ok(_) => ActionOutcome::Done,
                Err(failure) => {
                    let problem = crate::problem::of_failure(&failure);
                    outcome_of(&problem.kind, problem.status)
                }
            })
        }
    })
}
