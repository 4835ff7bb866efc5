//! Finds out which calls of a failed request took effect, and makes sure that no other one ever does.
//!
//! The calls on state happen one after another. So the scheduler asks for each in turn, until one was refused, or the
//! replicas cancel it; if it is not the first to work on the request, it asks for all. If the replicas can't be asked, the
//! request stays without an outcome, and holds nothing but its id here. It is sent to the inbound queue again when they
//! answer.

use super::Inbound;
use crate::{event::Ticket, failure::failure, work::Work};
use quorate_dag::{NodeId, Value};
use quorate_formats::{
    function::Function,
    state::{Attempt, Order, Reply},
};
use quorate_records::{
    deployed,
    states::{States, newest_set, within},
};
use quorate_request::{Effect, Failure, ProblemKind};
use quorate_transport::{
    network::Network,
    proto::{self, Fate},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tonic::Status;
use uuid::Uuid;

/// How long the replicas may take to answer.
const PATIENCE: Duration = Duration::from_secs(5);
/// How often silent replicas are asked again.
const AGAIN: Duration = Duration::from_millis(500);
/// The most requests that are sent again at once.
const BATCH: usize = 1000;

pub(super) struct Settlement {
    states: States,
    /// The requests that wait for the replicas of each state. `limits.accepted` bounds them.
    waiting: Mutex<BTreeMap<Function, BTreeSet<Uuid>>>,
}

/// A state whose replicas can't be asked, and why.
pub(super) struct Silent(Function, Status);

impl Settlement {
    pub(super) fn new(network: Network) -> Self {
        Self { states: States::new(network), waiting: Mutex::default() }
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<Function, BTreeSet<Uuid>>> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inbound {
    /// Adds to a failure which calls took effect. If the request is a single call that was executed after all, returns its
    /// own outcome.
    pub(super) async fn settle(
        &self,
        work: &mut Box<Work>,
        mut failed: Failure,
    ) -> Result<Result<Value, Failure>, Silent> {
        let calls: Vec<_> = work.calls().collect();
        if calls.is_empty() {
            return Ok(Err(failed));
        }
        let (mut effects, mut forgotten) = (Vec::new(), BTreeSet::new());
        for (node, mut fate) in calls {
            // The call of a deleted state stays open: a copy that was saved before may have it.
            if fate == Fate::Open
                && let Some((set, outcome)) = self.last_attempt(work, node).await?
            {
                fate = outcome.fate();
                work.note_change(node, &outcome);
                let is_cancelled = matches!(&outcome.result, Some(proto::outcome::Result::Failure(said)) if said.reason == ProblemKind::Deadline);
                if work.nodes() == 1 && !is_cancelled {
                    match self.adopt(work, node, &set, outcome).await {
                        Ok(value) => return Ok(Ok(value)),
                        Err(own) => failed = own,
                    }
                }
            }
            let (function, at) = (work.graph().function_name(node).to_owned(), work.graph().position(node));
            match fate {
                Fate::Read => {}
                Fate::Changed => effects.push(Effect { function, at }),
                // An earlier attempt may have got past this call, before its state went back to a saved one.
                Fate::Stopped if work.origin().is_again() => {}
                Fate::Stopped => break,
                Fate::Open | Fate::Forgotten => _ = forgotten.insert(function),
            }
        }
        if !forgotten.is_empty() {
            let functions = Vec::from_iter(forgotten).join(", ");
            let detail = format!(
                "{functions}: the replicas have forgotten whether this call was executed, or were deleted"
            );
            let unknown = failure(ProblemKind::OutcomeUnknown, detail + &told(&effects));
            // An empty list would say that nothing has happened.
            return Ok(Err(Failure {
                effects: Some(effects).filter(|effects| !effects.is_empty()),
                ..unknown
            }));
        }
        Ok(Err(Failure { detail: failed.detail + &told(&effects), effects: Some(effects), ..failed }))
    }

    /// The outcome of a call with its set; `None` if its state was deleted.
    async fn last_attempt(
        &self,
        work: &Work,
        node: NodeId,
    ) -> Result<Option<(Arc<str>, proto::Outcome)>, Silent> {
        let function = work.function(node);
        if self.is_deleted(function).await {
            return Ok(None);
        }
        let asked = async {
            let set = newest_set(self.engine.store(), function).await?;
            let patience_ms = u32::try_from(PATIENCE.as_millis()).expect("it is short");
            let last = proto::Operation { patience_ms, ..work.state_call(node, Attempt::Last) };
            let outcome = self.settlement.states.worker_of(&set)?.settle(last).await?;
            Ok(Some((set.name.into(), outcome.into_inner())))
        };
        within(PATIENCE, asked).await.map_err(|status| Silent(function, status))
    }

    async fn is_deleted(&self, function: Function) -> bool {
        let Some((name, _)) = function.version() else { return true };
        let found = deployed::find(self.engine.store(), &name).await;
        found.is_ok_and(|found| found.is_none_or(|deployed| !deployed.has_sets_of(function.name())))
    }

    /// Begins the work anew, with the outcome of its only node.
    async fn adopt(
        &self,
        work: &mut Box<Work>,
        node: NodeId,
        set: &Arc<str>,
        outcome: proto::Outcome,
    ) -> Result<Value, Failure> {
        *work = self.plan(work.origin(), work.request(), None).await?;
        work.start_next();
        work.take(node, set, outcome)?;
        work.outcome().unwrap_or_else(|| {
            Err(failure(ProblemKind::Internal, format!("worker set {set} returned nothing")))
        })
    }

    /// Leaves a request without an outcome until the replicas of a state answer.
    pub(super) async fn put_off(&self, ticket: &Ticket, Silent(function, status): Silent) {
        let is_first = {
            let mut waiting = self.settlement.waiting();
            let requests = waiting.entry(function).or_default();
            requests.insert(ticket.id) && requests.len() == 1
        };
        if is_first {
            tracing::warn!(%function, why = status.message(), "the outcome of calls is unknown until their replicas answer");
        }
        // If this scheduler ends, the sweep of another one finds the request.
        if let Some(handle) = &ticket.handle {
            self.discard(handle).await;
        }
    }

    /// The requests that wait for replicas.
    pub(crate) fn put_off_requests(&self) -> BTreeSet<Uuid> {
        self.settlement.waiting().values().flatten().copied().collect()
    }

    /// Takes up the requests whose replicas answer again. `wake` asks for the first worker of a function. Never returns.
    pub(crate) async fn take_up(&self, wake: impl Fn(Function)) {
        loop {
            tokio::time::sleep(AGAIN).await;
            let functions: Vec<_> = self.settlement.waiting().keys().copied().collect();
            let each = async |function| {
                let ask = async {
                    let set = newest_set(self.engine.store(), function).await?;
                    self.settlement.states.ask(&set, &Order::Status).await
                };
                let status = within(PATIENCE, ask).await;
                if !matches!(status, Ok((Reply::Done(status), _)) if status.release.is_some() && !status.is_waiting)
                    && !self.is_deleted(function).await
                {
                    return wake(function);
                }
                let ids: Vec<_> = self.settlement.waiting().remove(&function).into_iter().flatten().collect();
                for some in ids.chunks(BATCH) {
                    self.send_again(some.to_vec()).await;
                }
            };
            futures::future::join_all(functions.into_iter().map(each)).await;
        }
    }
}

/// What a failure's text says about the effects.
fn told(effects: &[Effect]) -> String {
    /// The list in the failure has all of them.
    const NAMED: usize = 8;
    let mut named: Vec<_> = effects.iter().take(NAMED).map(|effect| effect.function.clone()).collect();
    if effects.len() > NAMED {
        named.push(format!("and {} more", effects.len() - NAMED));
    }
    if named.is_empty() { String::new() } else { format!("; these calls took effect: {}", named.join(", ")) }
}
