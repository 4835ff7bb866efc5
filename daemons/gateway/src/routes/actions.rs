//! The route that lists who has done what, and what other routes add to that record.

use crate::{
    api::{Problem, RecordedAction, SettingChange},
    gateway::Gateway,
};
use axum::{
    Json,
    extract::{FromRequestParts, State},
    http::request::Parts,
};
use quorate_records::deployed::FunctionRecord;
use std::{
    convert::Infallible,
    sync::{Arc, OnceLock},
};
use uuid::Uuid;

/// What a route has done that may outlast an error, or its client.
#[derive(Clone)]
pub(crate) enum Subject {
    /// A function has got this version, or is about to.
    Version { function: String, version: u32, changed: Vec<String> },
    /// The action is this request.
    Request(Uuid),
    /// A function's group was given up.
    Abandoned,
}

/// Lets a route add to the record of its action.
#[derive(Clone, Default)]
pub(crate) struct Trace(Arc<OnceLock<Subject>>);

impl<S: Sync> FromRequestParts<S> for Trace {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(parts.extensions.get().cloned().unwrap_or_default())
    }
}

impl Trace {
    pub(crate) fn note(&self, subject: Subject) {
        let _ = self.0.set(subject);
    }

    /// Notes the version that a function was just told to run.
    pub(crate) fn note_version(&self, deployed: &FunctionRecord, changed: &[SettingChange]) {
        let changed = changed.iter().map(|change| change.setting.clone()).collect();
        let version = deployed.next.unwrap_or(deployed.current);
        self.note(Subject::Version { function: deployed.name.clone(), version, changed });
    }

    pub(crate) fn subject(&self) -> Option<&Subject> {
        self.0.get()
    }
}

/// Lists who has deployed, changed, downloaded, restored or removed something.
#[utoipa::path(
    get, path = "/v1/actions", security(("token" = ["admin"])), tag = "platform",
    responses(
        (status = 200, description = "About the last 5,000 actions, the oldest first", body = [RecordedAction]),
        (status = 503, description = "The store is not available", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn actions(
    State(gateway): State<Arc<Gateway>>,
) -> Result<Json<Vec<RecordedAction>>, Problem> {
    Ok(Json(RecordedAction::table(gateway.engine.store()).list().await?.readable.into_values().collect()))
}
