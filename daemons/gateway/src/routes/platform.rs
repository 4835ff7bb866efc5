//! The routes for operators: processes, queues, dead letters, scaling and probes.

use crate::api::{DeadMessage, Health, Problem, ProcessStatus, QueueStatus, Redriven, Scale};
use crate::{extract::Path, gateway::Gateway, grant::Grant, problem::WithDetail, storage::data_disk};
use axum::{Json, body::Body, extract::State, http::HeaderMap};
use futures::future::join_all;
use quorate_dag::BuiltIn;
use quorate_engines::{
    clock::millis,
    queue::{Queue, QueueName},
};
use quorate_formats::function::{Function, version_in};
use quorate_records::set::{
    AnnouncedDaemon, DaemonRecord, Member, MemberState, SetRecord, SetState, desired_sets,
};
use quorate_request::ProblemKind;
use quorate_transport::{
    calendar,
    proto::{ReplicaStatusResponse, ScaleRequest, cluster_client::ClusterClient},
    tls::Role,
};
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;
use tonic::transport::Channel;

/// Time limit for the cluster service to accept a number of worker sets. It starts and stops them later.
const SCALE_TIMEOUT: Duration = Duration::from_secs(5);

/// The agreed time may be so far ahead of a clock that is right.
const AHEAD_MIN_S: u64 = 10;

/// The most dead letters in one response.
const DEAD_LETTERS: usize = 100;

/// Lists the platform's processes: daemons, workers and replicas.
#[utoipa::path(
    get, path = "/v1/status", security(("token" = ["read"])), tag = "platform",
    responses(
        (status = 200, description = "One entry for each process", body = Vec<ProcessStatus>),
        (status = 503, description = "The store is not available", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn status(
    State(gateway): State<Arc<Gateway>>,
    grant: Grant,
) -> Result<Json<Vec<ProcessStatus>>, Problem> {
    gateway.processes(&grant).await.map(Json)
}

impl Gateway {
    pub(super) async fn processes(&self, grant: &Grant) -> Result<Vec<ProcessStatus>, Problem> {
        let store = self.engine.store();
        let (daemons, sets) = (AnnouncedDaemon::table(store), SetRecord::table(store));
        let (daemons, sets) = tokio::try_join!(daemons.list(), sets.list())?;
        let mut all: Vec<_> = daemons.readable.into_values().map(of_daemon).collect();
        let (sleepers, sets): (Vec<_>, Vec<_>) =
            sets.readable.into_values().partition(|set| set.sleep.is_some());
        self.replicas.retain(&sets);
        // Asks all replicas at the same time, so that several silent ones cost only one time-out.
        let replicas = sets.iter().flat_map(|set| {
            set.replicas.iter().zip(0..).map(move |(replica, index)| async move {
                let view = self.replicas.status(&self.network, replica).await;
                let age_ms = self.engine.records().now_ms().saturating_sub(set.joined_ms(replica));
                let key_age_s = set.function.keeps_state().then_some(age_ms / 1000);
                ProcessStatus { key_age_s, ..of_replica(set, replica, index, view.as_ref()) }
            })
        });
        let (replicas, mut builds) = tokio::join!(join_all(replicas), self.builds.of(&self.network, &sets));
        let mut replicas = replicas.into_iter();
        for set in &sets {
            for pod in std::iter::once(of_worker(set)).chain(replicas.by_ref().take(set.replicas.len())) {
                all.push(ProcessStatus {
                    build: pod.pod.as_ref().and_then(|name| builds.remove(name)),
                    ..pod
                });
            }
        }
        all.extend(sleepers.iter().map(of_sleeper));
        if grant.functions().is_some() {
            all.retain(|one| {
                one.function.as_deref().and_then(version_in).is_some_and(|(name, _)| grant.has(&name))
            });
        }
        Ok(all)
    }
}

fn of_daemon(AnnouncedDaemon { record: daemon, build, .. }: AnnouncedDaemon) -> ProcessStatus {
    ProcessStatus {
        daemon: daemon.daemon,
        pid: Some(daemon.pid),
        address: daemon.address,
        state: "ready".into(),
        build,
        ..ProcessStatus::default()
    }
}

fn of_member(daemon: &str, set: &SetRecord, member: &Member) -> ProcessStatus {
    ProcessStatus {
        daemon: daemon.into(),
        function: Some(set.function.name().into()),
        set: Some(set.name.clone()),
        pid: member.pid,
        pod: Some(member.pod.clone()),
        address: member.address.clone(),
        state: match member.state {
            // It is held back.
            MemberState::Starting if set.stopped.is_some() && !set.is_waiting && member.pid.is_none() => {
                "down"
            }
            MemberState::Starting => "starting",
            MemberState::Ready if set.replicas[set.voters().len()..].contains(member) => "learning",
            MemberState::Ready => "ready",
            MemberState::Down => "down",
        }
        .into(),
        incarnation: Some(member.incarnation),
        interprets: member.interprets.clone(),
        ..ProcessStatus::default()
    }
}

/// The status of a set's worker. A healthy worker has the state of its set.
fn of_worker(set: &SetRecord) -> ProcessStatus {
    let mut status = ProcessStatus {
        stopped: set.stopped.clone(),
        failed_alarms: set.failed_alarms,
        backlog: set.backlog,
        ..of_member("worker", set, &set.worker)
    };
    if set.worker.state == MemberState::Ready {
        status.state = match set.state {
            SetState::Starting => "starting",
            SetState::Ready => "ready",
            SetState::Paused => "paused",
            SetState::Draining => "draining",
        }
        .into();
    }
    status
}

fn of_sleeper(set: &SetRecord) -> ProcessStatus {
    ProcessStatus {
        state: "asleep".into(),
        incarnation: None,
        failed_alarms: set.failed_alarms,
        backlog: set.backlog,
        state_bytes: set.sleep.map(|sleep| sleep.bytes),
        answer_bytes: set.sleep.map(|sleep| sleep.answer_bytes),
        time_ahead_s: set
            .sleep
            .map(|sleep| sleep.time_ms.saturating_sub(calendar::now_ms()) / 1000)
            .filter(|seconds| *seconds >= AHEAD_MIN_S),
        answer_bytes_max: set.deployed.as_ref().map(|code| code.version.settings.answer_bytes_max()),
        ..of_member("worker", set, &set.worker)
    }
}

fn of_replica(
    set: &SetRecord,
    replica: &Member,
    index: u32,
    view: Option<&ReplicaStatusResponse>,
) -> ProcessStatus {
    let mut member = of_member("replica", set, replica);
    // A replica runs long before it has a large state and can vote.
    if view.is_some_and(|status| matches!(status.readiness.as_str(), "fetching a state" | "catching up")) {
        member.state = "starting".into();
    }
    ProcessStatus {
        index: Some(index),
        view: view.map(|status| status.view),
        primary: view.map(|status| status.leads),
        state_bytes: view.and_then(|status| status.state_bytes),
        answer_bytes: view.and_then(|status| status.answer_bytes),
        answer_bytes_max: view.and_then(|status| status.answer_bytes_max),
        time_ahead_s: view.map(|status| status.time_ahead_s).filter(|seconds| *seconds > 0),
        ..member
    }
}

/// Lists the queues with their numbers of messages.
#[utoipa::path(
    get, path = "/v1/queues", security(("token" = ["read"])), tag = "platform",
    responses(
        (status = 200, description = "One entry for each queue", body = Vec<QueueStatus>),
        (status = 503, description = "The queues are not available", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn queues(State(gateway): State<Arc<Gateway>>) -> Result<Json<Vec<QueueStatus>>, Problem> {
    let mut all = Vec::new();
    for name in gateway.engine.queues.names().await? {
        let depth = gateway.engine.queue(&name).await?.depth().await?;
        all.push(QueueStatus {
            queue: name.to_string(),
            waiting: depth.waiting,
            in_flight: depth.in_flight,
            oldest_ms: depth.oldest.map(millis),
            dead: depth.dead,
        });
    }
    Ok(Json(all))
}

/// Lists a queue's oldest dead letters, at most a hundred.
#[utoipa::path(
    get, path = "/v1/queues/{queue}/dead-letters", security(("token" = ["admin"])),
    tag = "platform",
    params(("queue" = String, Path, description = "The queue's name")),
    responses(
        (status = 200, description = "Dead letters, oldest first", body = Vec<DeadMessage>),
        (status = 404, description = "No such queue", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn dead_letters(
    State(gateway): State<Arc<Gateway>>,
    Path(queue): Path<String>,
) -> Result<Json<Vec<DeadMessage>>, Problem> {
    let letters = gateway.existing_queue(&queue).await?.dead_letters(DEAD_LETTERS).await?;
    let messages = letters.into_iter().map(|letter| DeadMessage {
        body: String::from_utf8_lossy(&letter.body).into_owned(),
        receives: letter.receives,
        age_ms: millis(letter.age),
    });
    Ok(Json(messages.collect()))
}

/// Returns all dead letters to their queue.
#[utoipa::path(
    post, path = "/v1/queues/{queue}/redrive", security(("token" = ["admin"])), tag = "platform",
    params(("queue" = String, Path, description = "The queue's name")),
    responses(
        (status = 200, description = "The messages are back on their queue", body = Redriven),
        (status = 404, description = "No such queue", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn redrive(
    State(gateway): State<Arc<Gateway>>,
    Path(queue): Path<String>,
) -> Result<Json<Redriven>, Problem> {
    let messages = gateway.existing_queue(&queue).await?.redrive().await?;
    Ok(Json(Redriven { messages }))
}

/// Sets a function's number of worker sets.
#[utoipa::path(
    put, path = "/v1/functions/{function}/scale", security(("token" = ["admin"])),
    tag = "platform",
    params(("function" = String, Path, description = "Its name, such as `add`")),
    request_body = Scale,
    responses(
        (status = 200, description = "The new number, limited by sets_min and sets_max", body = Scale),
        (status = 400, description = "The body is malformed", body = Problem, content_type = "application/problem+json"),
        (status = 404, description = "No such function", body = Problem, content_type = "application/problem+json"),
        (status = 409, description = "The function keeps state, and has exactly one set", body = Problem, content_type = "application/problem+json"),
        (status = 503, description = "The cluster service is not available", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn scale(
    State(gateway): State<Arc<Gateway>>,
    Path(function): Path<String>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Scale>, Problem> {
    let body = gateway.bodies.read_small(&headers, body).await?;
    let function = gateway.callable(&function).await?;
    let wanted: Scale = serde_json::from_slice(&body)
        .map_err(|error| ProblemKind::MalformedBody.with(format!("{error}; expected {{\"desired\": 2}}")))?;
    if function.keeps_state() && wanted.desired != 1 {
        return Err(ProblemKind::KeepsState.with(
            "a function with state has exactly one worker set, whose replicas order all of its calls; to divide the \
             load, deploy the module under several names, and to let it sleep sooner, lower its `keep_alive`",
        ));
    }
    let desired = timeout(SCALE_TIMEOUT, gateway.scale(function, wanted.desired))
        .await
        .map_err(|_| ProblemKind::Unavailable.with("the cluster service did not answer in time"))??;
    Ok(Json(Scale { desired }))
}

impl Gateway {
    async fn existing_queue(&self, name: &str) -> Result<Arc<dyn Queue>, Problem> {
        let name = QueueName::named(name);
        // Opening a queue creates it, which a misspelt name must not do.
        if !self.engine.queues.names().await?.contains(&name) {
            return Err(ProblemKind::UnknownQueue.with(format!("there is no queue `{:.80}`", name.as_str())));
        }
        Ok(self.engine.queue(&name).await?)
    }

    /// The function with this name in expressions.
    async fn callable(&self, name: &str) -> Result<Function, Problem> {
        if let Some(function) = BuiltIn::from_name(name) {
            return Ok(function.into());
        }
        let deployed = self.deployed(name).await?;
        deployed.and_then(|deployed| deployed.function()).ok_or_else(|| {
            ProblemKind::UnknownFunction.with(format!(
                "there are {}, and those that were deployed, but not `{name:.80}`",
                BuiltIn::names()
            ))
        })
    }

    /// Every function that has a layer queue.
    pub(super) async fn functions(&self) -> Result<Vec<Function>, Problem> {
        let wanted = desired_sets(self.engine.store()).list().await?.readable;
        let wanted = wanted.keys().filter_map(|name| Function::from_name(name));
        Ok(Function::built_in().chain(wanted.filter(|function| !function.is_built_in())).collect())
    }

    /// A client of the leading cluster service.
    pub(super) async fn cluster_service(
        &self,
        patience: Duration,
    ) -> Result<ClusterClient<Channel>, Problem> {
        Ok(ClusterClient::new(self.cluster_channel(patience).await?))
    }

    pub(super) async fn cluster_channel(&self, patience: Duration) -> Result<Channel, Problem> {
        let address = DaemonRecord::addresses(self.engine.store(), "cluster").await?.into_iter().next();
        let address =
            address.ok_or_else(|| ProblemKind::Unavailable.with("no cluster service is running"))?;
        self.network.channel(&address, Role::Control.name(), patience).map_err(|error| {
            tracing::warn!(%error, %address, "can't connect to the cluster service");
            ProblemKind::Unavailable.with("the cluster service is not available")
        })
    }

    async fn scale(&self, function: Function, desired: u32) -> Result<u32, Problem> {
        let request = ScaleRequest {
            function: function.name().into(),
            desired,
            at_least: false,
            reason: "requested at the gateway".into(),
        };
        let response = self.cluster_service(SCALE_TIMEOUT).await?.scale(request).await.map_err(|error| {
            tracing::warn!(%error, "the cluster service refused to scale");
            ProblemKind::Unavailable.with("the cluster service is not available")
        })?;
        Ok(response.into_inner().desired)
    }

    /// Checks that this gateway can accept requests.
    pub(super) async fn ready(&self) -> Result<(), Problem> {
        if *self.leaving.borrow() {
            return Err(ProblemKind::Unavailable.with("the gateway is shutting down"));
        }
        self.disk_has_room()?;
        self.readiness.check(&self.engine).await
    }

    /// Checks that the disk has room for the largest request, if requests are stored there.
    fn disk_has_room(&self) -> Result<(), Problem> {
        match data_disk(&self.config).map(|disk| disk.free_bytes) {
            Some(left) if left < self.config.limits.body_bytes as u64 => Err(ProblemKind::Unavailable.with(
                format!("the disk has only {left} bytes left; make room on the disk of the data folder"),
            )),
            _ => Ok(()),
        }
    }
}

/// Succeeds if the gateway's process answers.
#[utoipa::path(
    get, path = "/healthz", security(()), tag = "platform",
    responses((status = 200, description = "The process answers", body = Health)),
)]
pub(super) async fn healthz() -> Json<Health> {
    Json(Health { status: "ok".into() })
}

/// Succeeds if the gateway can accept requests: it is not shutting down, its disk has room, and its engine answers.
#[utoipa::path(
    get, path = "/readyz", security(()), tag = "platform",
    responses(
        (status = 200, description = "The gateway is ready", body = Health),
        (status = 503, description = "The gateway is not ready", body = Problem, content_type = "application/problem+json"),
    ),
)]
pub(super) async fn readyz(State(gateway): State<Arc<Gateway>>) -> Result<Json<Health>, Problem> {
    gateway.ready().await?;
    Ok(healthz().await)
}
