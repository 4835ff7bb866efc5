//! Requests whose calls a restore or a recovery has undone, or left in doubt.
//!
//! A record never changes. It has the point of each call in its state's history, and the state knows which points it lacks,
//! and about which it can't tell. So a request counts as done again if a later restore brings its calls back.

use crate::{
    api::{Problem, UndoneCall, UndonePart},
    extract::{Path, Query},
    gateway::Gateway,
    problem::WithDetail,
};
use axum::{Json, extract::State};
use quorate_engines::records::Changes;
use quorate_formats::state::{Order, Point, Reply};
use quorate_records::{deployed::module_of, states::StateRecord};
use quorate_request::{CHANGES_MAX, Change, Failure, ProblemKind, Record};
use serde::Deserialize;
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};
use uuid::Uuid;

/// The number of records that one part covers.
const PART_RECORDS: usize = 5000;

/// Query parameters.
#[derive(Clone, Copy, Debug, Default, Deserialize, utoipa::IntoParams)]
#[serde(default, deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Listing {
    /// Continues after an earlier answer, whose `next` this is.
    from: Option<Uuid>,
}

fn lacks(state: &StateRecord, &Change { epoch, position, .. }: &Change) -> bool {
    state.lineage.as_ref().is_some_and(|lineage| lineage.lacks(Point { epoch, position }))
}

fn doubts(state: &StateRecord, &Change { epoch, position, .. }: &Change) -> bool {
    state.lineage.as_ref().is_some_and(|lineage| lineage.doubts(Point { epoch, position }))
}

/// The names of the functions that were called, each once.
fn functions(calls: &[&Change]) -> String {
    Vec::from_iter(BTreeSet::from_iter(calls.iter().map(|call| &*call.effect.function))).join(", ")
}

/// Lists the answered calls of a function that its state does not contain, because of a restore or a recovery.
#[utoipa::path(
    get, path = "/v1/functions/{function}/undone", security(("token" = ["admin"])), tag = "functions",
    params(("function" = String, Path, description = "Its name"), Listing),
    responses(
        (status = 200, description = "Some calls. A part can be empty although more follow", body = UndonePart),
        (status = 404, description = "No such function, or it keeps no state", body = Problem, content_type = "application/problem+json"),
        (status = 501, description = "A gateway of 0.1.4 can't list them in DynamoDB", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn undone(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    Query(Listing { from }): Query<Listing>,
) -> Result<Json<UndonePart>, Problem> {
    let (deployed, function) = gateway.state_of(&name).await?;
    let mut state = StateRecord::of(gateway.engine.store(), &deployed.name).await?;
    if state.is_lineage_stale
        && let (Reply::Lineage(lineage), _) = gateway.ask(&deployed, function, &Order::Lineage).await?
    {
        state.lineage = lineage;
    }
    let name = deployed.name;
    let (requests, next) = gateway.engine.records().changes(from.unwrap_or_default(), PART_RECORDS).await?;
    let mut listed = Vec::new();
    for Changes { id, accepted_ms, calls } in requests {
        let own =
            calls.into_iter().filter(|call| module_of(&call.effect.function) == name && lacks(&state, call));
        listed.extend(own.map(|call| UndoneCall {
            id,
            accepted_ms,
            function: call.effect.function,
            at: call.effect.at,
        }));
    }
    Ok(Json(UndonePart { calls: listed, next }))
}

impl Gateway {
    /// Lets a stored request fail if one of its changes was undone, or is in doubt.
    pub(crate) async fn as_of_now(&self, record: Record) -> Result<Record, Problem> {
        self.as_of_epochs(record, &mut BTreeMap::new()).await
    }

    /// The same, which also notes the epoch in which each state lacks a change, unless an epoch is there already.
    pub(crate) async fn as_of_epochs(
        &self,
        mut record: Record,
        epochs: &mut BTreeMap<String, u64>,
    ) -> Result<Record, Problem> {
        let Some(outcome) = record.outcome.as_mut().filter(|outcome| !outcome.changes.is_empty()) else {
            return Ok(record);
        };
        // Before the restore, a state has no record, which would look as if it had lost nothing.
        let store = self.restored_store().await?;
        let mut states = BTreeMap::new();
        for name in BTreeSet::from_iter(outcome.changes.iter().map(|call| module_of(&call.effect.function))) {
            let state = StateRecord::of(store, name).await?;
            if state.is_lineage_stale {
                return Err(ProblemKind::Unavailable
                    .with(format!("`{name}` is being restored, which may undo this request")));
            }
            states.insert(name, state);
        }
        let state_of = |call: &Change| &states[module_of(&call.effect.function)];
        let (doubted, known): (Vec<_>, Vec<_>) =
            outcome.changes.iter().partition(|call| doubts(state_of(call), call));
        let (undone, kept): (Vec<_>, Vec<_>) =
            known.into_iter().partition(|call| lacks(state_of(call), call));
        for name in undone.iter().map(|call| module_of(&call.effect.function)) {
            epochs
                .entry(name.into())
                .or_insert(states[name].lineage.as_ref().map_or(0, |lineage| lineage.epoch));
        }
        let effects = Vec::from_iter(kept.iter().map(|call| call.effect.clone()));
        let unknown =
            outcome.result.as_ref().err().filter(|failure| failure.kind == ProblemKind::OutcomeUnknown);
        let (kind, detail, effects) = if !doubted.is_empty() {
            let before = unknown.map(|failure| format!("; besides, {}", failure.detail)).unwrap_or_default();
            let detail = format!(
                "{}: this call was executed, but an operator has since replaced the state by one that may or may not contain it; \
                 look at the state before you make it again{before}",
                functions(&doubted)
            );
            // An empty list would say that the request has no effect, and a trigger would run it again.
            (ProblemKind::OutcomeUnknown, detail, Some(effects).filter(|effects| !effects.is_empty()))
        } else if !undone.is_empty() {
            let detail = format!(
                "{}: this call was executed, but an operator has since replaced the state by one without it; to make it again, use a \
                 new Idempotency-Key",
                functions(&undone)
            );
            let is_certain = outcome.changes.len() < CHANGES_MAX && unknown.is_none();
            (ProblemKind::Undone, detail, is_certain.then_some(effects))
        } else {
            return Ok(record);
        };
        outcome.result = Err(Failure { kind: kind.name().into(), detail, span: None, log: None, effects });
        Ok(record)
    }
}
