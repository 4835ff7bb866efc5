//! The state of modules that keep one: the routes that read it, and the change to another version.

use super::requests::unknown;
use crate::api::{Alarm, AlarmPart, DRY_RUN, FailedAlarm, Problem, StateEntry, StatePart, StateSize};
use crate::{
    extract::{Path, Query},
    gateway::Gateway,
    problem::{WithDetail, of_call, of_replicas},
};
use axum::{Json, extract::State};
use bytes::Bytes;
use quorate_config::PodBackend;
use quorate_formats::{
    encoding::Encoded,
    function::Function,
    hex,
    state::{
        ALARMS_LISTED_MAX, Alarms, Code, Install, Order, Release, Reply, Rung, StateEntries,
        Status as StateStatus,
    },
};
use quorate_lifecycle::Stop;
use quorate_process::retry::AGAIN;
use quorate_records::{
    deployed::{self, FunctionRecord, NewVersion, NotSwitched},
    set::SetRecord,
    states::{StateRecord, newest_set, sets_of, within},
};
use quorate_request::ProblemKind;
use quorate_transport::proto::ScaleRequest;
use serde::Deserialize;
use std::{sync::Arc, time::Duration};
use tokio::time::{Instant, sleep, timeout, timeout_at};
use tonic::Status;

/// How long a deployment waits until the replicas have agreed on the new version. They may have to migrate their state.
const SETTLED: Duration = Duration::from_secs(15);
/// How often a request that waits for the replicas looks whether their function has stopped.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Query parameters.
#[derive(Clone, Debug, Default, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct Options {
    /// Returns only the entries whose keys begin with this.
    #[serde(default)]
    prefix: String,
    /// Continues after an earlier answer, whose `next` this is.
    #[serde(default)]
    from: Option<String>,
}

/// Returns the entries of a module's state.
#[utoipa::path(
    get, path = "/v1/functions/{function}/state", security(("token" = ["deploy"]), ("token" = ["read"])),
    tag = "functions",
    params(("function" = String, Path, description = "Its name"), Options),
    responses(
        (status = 200, description = "The first entries in the order of their keys", body = StatePart),
        (status = 404, description = "No such function, or it keeps no state", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not available; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn state(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    Query(Options { prefix, from }): Query<Options>,
) -> Result<Json<StatePart>, Problem> {
    let (deployed, function) = gateway.state_of(&name).await?;
    let from = match from.as_deref() {
        None => prefix.clone().into_bytes(),
        Some(from) => hex::decode(from).ok_or_else(malformed_from)?,
    };
    match gateway.ask(&deployed, function, &Order::List(from.into())).await? {
        (Reply::Entries(listed), _) => Ok(Json(part(listed, prefix.as_bytes()))),
        _ => Err(ProblemKind::Unavailable.with("the replicas have no state yet")),
    }
}

/// Query parameters.
#[derive(Clone, Debug, Default, Deserialize, utoipa::IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(super) struct PartOptions {
    /// Continues after an earlier answer, whose `next` this is.
    #[serde(default)]
    pub(super) from: Option<String>,
}

pub(super) fn malformed_from() -> Problem {
    ProblemKind::MalformedQuery.with("`from` is no `next` of an answer")
}

/// Returns the alarms of a module's state.
#[utoipa::path(
    get, path = "/v1/functions/{function}/alarms", security(("token" = ["deploy"]), ("token" = ["read"])),
    tag = "functions",
    params(("function" = String, Path, description = "Its name"), PartOptions),
    responses(
        (status = 200, description = "The earliest alarms", body = AlarmPart),
        (status = 404, description = "No such function, or it keeps no state", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "Not available; retry after `Retry-After`", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn alarms(
    State(gateway): State<Arc<Gateway>>,
    Path(name): Path<String>,
    Query(PartOptions { from }): Query<PartOptions>,
) -> Result<Json<AlarmPart>, Problem> {
    let (deployed, function) = gateway.state_of(&name).await?;
    let is_first = from.is_none();
    let from = from.map_or(Some(Alarm::default()), |from| Alarm::from_slice(&hex::decode(&from)?));
    let from = from.ok_or_else(malformed_from)?;
    let (Reply::Alarms(Alarms { count, can_ring, listed: mut alarms, .. }), _) =
        gateway.ask(&deployed, function, &Order::Alarms((from, ALARMS_LISTED_MAX))).await?
    else {
        return Err(ProblemKind::Unavailable.with("the replicas have no state yet"));
    };
    let is_full = alarms.len() == ALARMS_LISTED_MAX as usize;
    let next = alarms.pop_if(|_| is_full).map(|next| hex::encode(&next.to_bytes()));
    let (Reply::FailedAlarms((failures, failed)), _) =
        gateway.ask(&deployed, function, &Order::FailedAlarms).await?
    else {
        return Err(ProblemKind::Unavailable.with("the replicas have no state yet"));
    };
    let failed = failed.into_iter().filter(|_| is_first).filter_map(failure).collect();
    Ok(Json(AlarmPart { alarms, next, count, can_ring, failures, failed }))
}

fn failure(Rung { alarm: Alarm { name, at_ms }, version, error, .. }: Rung) -> Option<FailedAlarm> {
    let (kind, detail) = of_call(&error?);
    Some(FailedAlarm { name, at_ms, version, kind, detail })
}

fn part(listed: StateEntries, prefix: &[u8]) -> StatePart {
    let StateEntries { count, bytes, entries } = listed;
    let all = entries.len();
    let found: Vec<_> = entries.into_iter().take_while(|(key, _)| key.starts_with(prefix)).collect();
    // The smallest key behind the last one has another zero at its end.
    let next = found.last().filter(|_| found.len() == all).map(|(key, _)| hex::encode(key) + "00");
    let entries = found.iter().map(|(key, value)| StateEntry::new(key, value)).collect();
    StatePart { entries, next, count, bytes }
}

impl Gateway {
    /// The record of a function that keeps state, and its sets.
    pub(crate) async fn state_of(&self, name: &str) -> Result<(FunctionRecord, Function), Problem> {
        let deployed = self.deployed(name).await?.ok_or_else(|| unknown(name))?;
        let function = deployed.function().filter(|function| function.keeps_state());
        Ok((
            deployed,
            function.ok_or_else(|| ProblemKind::NoState.with(format!("`{name:.80}` keeps no state")))?,
        ))
    }

    /// Asks the cluster service for the set of a state. Until its first use, it has none.
    pub(crate) async fn wake(&self, function: Function) {
        let request = ScaleRequest {
            function: function.name().into(),
            desired: 1,
            at_least: true,
            reason: "its state is used".into(),
        };
        if let Ok(mut cluster) = self.cluster_service(SETTLED).await {
            // The caller goes on waiting for the set, and says if it does not come.
            let _ = cluster.scale(request).await;
        }
    }

    /// Makes an attempt with the newest set of a state as soon as it `is_ready` by its record and its replicas, and again if it
    /// fails, because the worker may be restarting.
    pub(super) async fn once_started<T, F: Future<Output = Result<T, Status>>>(
        &self,
        function: Function,
        is_ready: impl Fn(&SetRecord, &StateStatus) -> bool,
        patience: Duration,
        attempt: impl Fn(SetRecord) -> F,
    ) -> Result<T, Problem> {
        let store = self.engine.store();
        let once = || async {
            let set = newest_set(store, function).await?;

            match self.states.ask(&set, &Order::Status).await? {
                (Reply::Done(status), _) if status.release.is_some() && is_ready(&set, &status) => {
                    attempt(set).await
                }
                _ => Err(Status::unavailable("they have no module or no state yet")),
            }
        };
        let end = Instant::now() + patience;
        loop {
            match within(end - Instant::now(), once()).await {
                Ok(done) => return Ok(done),
                Err(cause) => {
                    let _ = timeout_at(end, self.wake(function)).await;
                    sleep(AGAIN).await;
                    if Instant::now() >= end {
                        return Err(of_replicas(&cause));
                    }
                }
            }
        }
    }

    /// The same for a set that has its state. It ends as soon as the function waits for an operator, because its replicas will
    /// not respond then.
    pub(super) async fn once_running<T, F: Future<Output = Result<T, Status>>>(
        &self,
        deployed: &FunctionRecord,
        function: Function,
        patience: Duration,
        attempt: impl Fn(SetRecord) -> F,
    ) -> Result<T, Problem> {
        refuse_if_stopped(deployed)?;
        let stopped = async {
            loop {
                sleep(LOOK_EVERY).await;
                if let Ok(Some(now)) = self.deployed(&deployed.name).await {
                    refuse_if_stopped(&now)?;
                }
            }
        };
        tokio::select! {
            done = self.once_started(function, |_, status| !status.is_waiting, patience, attempt) => done,
            refusal = stopped => refusal,
        }
    }

    /// How long a client waits for the replicas of a state.
    pub(super) fn patience(&self) -> Duration {
        self.config.timeouts.wait.max(SETTLED)
    }

    /// The reply to an order that changes nothing.
    pub(super) async fn ask(
        &self,
        deployed: &FunctionRecord,
        function: Function,
        order: &Order,
    ) -> Result<(Reply, String), Problem> {
        let ask = |set| async move { self.states.ask(&set, order).await };
        self.once_running(deployed, function, self.patience(), ask).await
    }

    /// Lets the replicas run the `migrate` of a module, and returns the size that the state would have.
    pub(super) async fn try_version(
        &self,
        deployed: &FunctionRecord,
        new: &NewVersion<'_>,
    ) -> Result<Option<StateSize>, Problem> {
        let Some(function) = deployed.function().filter(|function| function.keeps_state()) else {
            return Ok(None);
        };
        let sha256 = deployed::sha256(new.module);
        let same = deployed.versions.iter().find(|version| version.sha256 == sha256);
        let module = hex::decode(&sha256).and_then(|digest| digest.try_into().ok()).expect("it is a digest");
        let (version, code) = (
            same.map_or(deployed.latest + 1, |same| same.version),
            Code { module, environment: None, limits: new.limits },
        );
        let install = Install {
            release: Release { version, code, rule: new.rule, keep_s: 0, answer_bytes_max: 0 },
            module: new.module.clone(),
            variables: Bytes::new(),
            is_forced: new.switch.is_forced,
            is_successor: false,
        };
        // Replicas that don't respond at all are reported after the usual time.
        self.ask(deployed, function, &Order::Status).await?;
        let order = &Order::Try(install);
        let ask = |set| async move { self.states.ask(&set, order).await };
        match self.once_running(deployed, function, DRY_RUN, ask).await? {
            (Reply::Done(status), _)
                if new.settings.state_bytes_max().is_some_and(|limit| limit < status.bytes) =>
            {
                Err(ProblemKind::NotDeployable.with(format!(
                    "the state would have {} bytes, more than `state_mib` (`--state-mib`) allows",
                    status.bytes
                )))
            }
            (Reply::Done(status), _) => Ok(Some(StateSize { count: status.entries, bytes: status.bytes })),
            (_, reason) => Err(ProblemKind::NotDeployable
                .with(format!("this module could not continue the state: {reason}"))),
        }
    }

    /// Whether a function waits for a state, and no group has one that could come back. Its version can change then, because the
    /// state that it gets may need another one. Refuses every other function that has stopped.
    pub(super) async fn lacks_state(&self, deployed: &FunctionRecord) -> Result<bool, Problem> {
        let Err(refusal) = refuse_if_stopped(deployed) else { return Ok(false) };
        let (store, function) = (self.engine.store(), deployed.function());
        let life = StateRecord::of(store, &deployed.name).await?.life;
        // After a restore, the volumes may have run a version that the backup lacks. Their group never resumes.
        let is_restored = self.config.backend == PodBackend::Kubernetes
            && matches!(life.distrusted, Some((_, Stop::OldStore)));
        match (life.stop, function) {
            (Some(Stop::NoState), _) => Ok(true),
            (Some(Stop::OldStore | Stop::UnknownJournals(_)), _) if is_restored => Ok(true),
            (Some(Stop::UnknownJournals(_)), Some(function))
                if sets_of(store, function).await.is_ok_and(|sets| sets.is_empty()) =>
            {
                Ok(true)
            }
            _ => Err(refusal),
        }
    }

    /// The record after the decision about its next version. If the function [lacks its state](Self::lacks_state), that needs no
    /// replicas.
    pub(super) async fn decided(
        &self,
        deployed: FunctionRecord,
        lacks_state: bool,
    ) -> Result<FunctionRecord, Problem> {
        if let Some((function, next)) = deployed.function().zip(deployed.next).filter(|_| lacks_state) {
            deployed::settle(self.engine.store(), function, next, Some((next, None))).await?;
        }
        self.settled(deployed).await
    }

    /// Waits until the replicas of a module with state have decided about its next version. If another one is chosen meanwhile, they
    /// may still switch to this one first and refuse the other, so both have to be decided.
    pub(super) async fn settled(&self, mut deployed: FunctionRecord) -> Result<FunctionRecord, Problem> {
        let Some(next) = deployed.next else { return Ok(deployed) };
        let (store, name) = (self.engine.store(), deployed.name.clone());
        let again = async || self.deployed(&name).await?.ok_or_else(|| unknown(&name));
        let mut changes = deployed::watch(store).await?;
        deployed = again().await?;
        let waiting = async {
            while deployed.next.is_some() && deployed.stopped.is_none() {
                // The end of the watch, such as a lost connection, only costs the news.
                if changes.recv().await.is_none() {
                    break;
                }
                deployed = again().await?;
            }
            Ok::<_, Problem>(())
        };
        if let Ok(settled) = timeout(SETTLED, waiting).await {
            settled?;
        }
        self.callees.forget();
        match (NotSwitched::of(next, deployed.current, deployed.refused.as_ref()), deployed.next) {
            (Some(why @ NotSwitched::Refused { .. }), _) | (Some(why), None) => {
                Err(ProblemKind::NotDeployable.with(why.to_string()))
            }
            (_, Some(other)) if other != next => Err(ProblemKind::OutcomeUnknown.with(format!(
                "version {other} was chosen meanwhile, and the replicas have not decided; if they refuse it, version {next} may \
                 be current"
            ))),
            _ => Ok(deployed),
        }
    }
}

/// Refuses what needs the replicas of a function that waits for an operator.
fn refuse_if_stopped(deployed: &FunctionRecord) -> Result<(), Problem> {
    deployed.stopped.as_ref().map_or(Ok(()), |why| Err(ProblemKind::Stopped.with(why)))
}
