//! The cluster service's API: gRPC, and REST on the same port.

use crate::{
    backend::{Backend, BackendError, PodDaemon},
    copies::CopyService,
};
use axum::{
    Json, Router,
    extract::{Path, State},
    http::StatusCode,
    response::{IntoResponse, Response},
    routing::get,
};
use quorate_engines::{Engine, store::StoreError};
use quorate_formats::{environment::EnvironmentKey, function::Function};
use quorate_process::shutdown::Shutdown;
use quorate_records::{
    deployed,
    set::{Member, MemberState, SetRecord, SetState},
};
use quorate_transport::{
    identity::Identities,
    network::Incoming,
    proto::{
        self,
        cluster_server::{Cluster as ClusterApi, ClusterServer},
        copies_server::CopiesServer,
    },
};
use serde_json::json;
use std::{collections::BTreeMap, sync::Arc, time::Duration};
use tokio::sync::{mpsc, oneshot};
use tonic::{Status, service::Routes};

/// The time limit for an answer of the service's task.
const PATIENCE: Duration = Duration::from_secs(10);

/// The largest number of named services, which limits the memory that callers can occupy.
const SERVICES_MAX: usize = 1024;

/// The prefix of named services in the store.
const SERVICES: &str = "services/";

/// A request to the service's task.
pub enum Request {
    /// Sets the number of worker sets of a function.
    Scale {
        /// The function.
        function: Function,
        /// The new number.
        desired: u32,
        /// Whether the number may only be increased.
        at_least: bool,
        /// The reason, for the log.
        reason: String,
        /// Receives the new number, which is limited by the configuration.
        answer: oneshot::Sender<u32>,
    },
    /// Creates one more set.
    Create {
        /// The function.
        function: Function,
        /// Receives the set's name, or `None` if no set can be created.
        answer: oneshot::Sender<Option<String>>,
    },
    /// Removes a set and reduces the desired number by one.
    DeleteSet {
        /// The set.
        name: String,
        /// Receives whether it existed.
        answer: oneshot::Sender<bool>,
    },
    /// Ends a pod. It is started again, because it is a member of a set.
    DeletePod {
        /// The pod.
        name: String,
        /// Receives whether it existed.
        answer: oneshot::Sender<bool>,
    },
    /// Lists all sets.
    Sets {
        /// Receives their records.
        answer: oneshot::Sender<Vec<SetRecord>>,
    },
}

/// Serves until shutdown.
pub(super) async fn serve(
    incoming: Incoming,
    ask: mpsc::Sender<Request>,
    copies: CopyService,
    shutdown: Shutdown,
) {
    let CopyService { engine, backend, identities, .. } = copies.clone();
    let api = Api { ask, engine, backend, identities };
    let (health, health_service) = tonic_health::server::health_reporter();
    health.set_serving::<ClusterServer<Api>>().await;
    let rest = Router::new()
        .route("/healthz", get(async || "ok"))
        .route("/v1/pods", get(list_pods))
        .route("/v1/pods/{name}", get(get_pod).delete(delete_pod))
        .route("/v1/sets", get(list_sets))
        .route("/v1/sets/{name}", get(get_set).delete(delete_set))
        .route("/v1/functions/{function}/sets", axum::routing::post(create_set))
        .with_state(api.clone());
    let routes = Routes::from(rest)
        .add_service(ClusterServer::new(api))
        .add_service(CopiesServer::new(copies))
        .add_service(health_service);
    if let Err(error) = incoming.serve(routes, Some(shutdown)).await {
        tracing::error!(%error, "the cluster service can't serve its API");
    }
}

#[derive(Clone)]
struct Api {
    ask: mpsc::Sender<Request>,
    /// The store maps `services/<name>` to a function. Endpoints are looked up for each request.
    engine: Arc<Engine>,
    /// The backend creates a name after the store does, and removes it before the store does.
    backend: Arc<dyn Backend>,
    /// The key that encrypts environment variables is derived from the cluster service's own.
    identities: Identities,
}

impl Api {
    async fn ask<T>(&self, request: impl FnOnce(oneshot::Sender<T>) -> Request) -> Result<T, Status> {
        let (answer, answered) = oneshot::channel();
        let gone = || Status::unavailable("the cluster service is shutting down; retry");
        let asked = async {
            self.ask.send(request(answer)).await.map_err(|_| gone())?;
            answered.await.map_err(|_| gone())
        };
        tokio::time::timeout(PATIENCE, asked)
            .await
            .map_err(|_| Status::deadline_exceeded("the cluster service is busy; retry"))?
    }

    async fn sets(&self) -> Result<Vec<SetRecord>, Status> {
        self.ask(|answer| Request::Sets { answer }).await
    }

    async fn pods(&self) -> Result<Vec<proto::Pod>, Status> {
        Ok(self.sets().await?.iter().flat_map(|set| set.members().map(|member| pod(set, member))).collect())
    }

    async fn create(&self, function: Function) -> Result<String, Status> {
        self.ask(|answer| Request::Create { function, answer }).await?.ok_or_else(|| {
            let function = function.name();
            Status::already_exists(format!(
                "no further set of {function} was begun: there are as many as functions.{function}.sets_max \
                 allows, or one is on its way already"
            ))
        })
    }

    /// The function that a name stands for.
    async fn function(&self, name: &str) -> Result<Function, Status> {
        let unknown = || Status::not_found(format!("there is no function `{name}`"));
        let function = Function::from_name(name).ok_or_else(unknown)?;
        if let Some((name, _)) = function.version() {
            let deployed = deployed::find(self.engine.store(), &name).await.map_err(unavailable)?;
            deployed.filter(|deployed| deployed.has_sets_of(function.name())).ok_or_else(unknown)?;
        }
        Ok(function)
    }

    async fn services(&self) -> Result<BTreeMap<String, Function>, Status> {
        let (entries, _) = self.engine.store().list(SERVICES).await.map_err(unavailable)?;
        let known = entries.into_iter().filter_map(|entry| {
            let function = Function::from_name(std::str::from_utf8(&entry.value).ok()?)?;
            Some((entry.key.strip_prefix(SERVICES)?.to_string(), function))
        });
        Ok(known.collect())
    }

    async fn endpoints(&self, name: String, function: Function) -> Result<proto::Service, Status> {
        let sets = self.sets().await?;
        let serving = sets.into_iter().filter(|set| set.function == function && set.state == SetState::Ready);
        let endpoints = serving.filter_map(|set| set.worker.address).collect();
        Ok(proto::Service { name, function: function.name().into(), endpoints })
    }
}

fn unavailable(error: StoreError) -> Status {
    Status::unavailable(error.to_string())
}

fn not_offered(error: BackendError) -> Status {
    match error {
        BackendError::Refused { reason } => Status::invalid_argument(reason),
        error => Status::unavailable(error.to_string()),
    }
}

fn pod(set: &SetRecord, member: &Member) -> proto::Pod {
    let index = set.index_of(&member.pod);
    proto::Pod {
        name: member.pod.clone(),
        daemon: PodDaemon::of(index).name().into(),
        function: set.function.name().into(),
        set: set.name.clone(),
        index,
        pid: member.pid,
        address: member.address.clone().unwrap_or_default(),
        state: match member.state {
            _ if set.sleep.is_some() => "asleep",
            MemberState::Starting => "starting",
            MemberState::Ready => "ready",
            MemberState::Down => "down",
        }
        .into(),
        incarnation: member.incarnation,
    }
}

#[tonic::async_trait]
impl ClusterApi for Api {
    async fn create_pod(
        &self,
        request: tonic::Request<proto::CreatePodRequest>,
    ) -> Result<tonic::Response<proto::Pod>, Status> {
        let function = self.function(&request.get_ref().function).await?;
        let set = self.create(function).await?;
        let name = format!("{set}-worker");
        let starting = proto::Pod {
            name,
            set,
            daemon: "worker".into(),
            function: function.name().into(),
            state: "starting".into(),
            incarnation: 1,
            ..proto::Pod::default()
        };
        Ok(tonic::Response::new(starting))
    }

    async fn get_pod(
        &self,
        request: tonic::Request<proto::PodName>,
    ) -> Result<tonic::Response<proto::Pod>, Status> {
        let name = &request.get_ref().name;
        let found = self.pods().await?.into_iter().find(|pod| pod.name == *name);
        found.map(tonic::Response::new).ok_or_else(|| Status::not_found(format!("there is no pod `{name}`")))
    }

    async fn list_pods(
        &self,
        request: tonic::Request<proto::ListPodsRequest>,
    ) -> Result<tonic::Response<proto::PodList>, Status> {
        let function = &request.get_ref().function;
        let mut pods = self.pods().await?;
        pods.retain(|pod| function.is_empty() || pod.function == *function);
        Ok(tonic::Response::new(proto::PodList { pods }))
    }

    async fn delete_pod(
        &self,
        request: tonic::Request<proto::PodName>,
    ) -> Result<tonic::Response<proto::Deleted>, Status> {
        let name = request.into_inner().name;
        let existed = self.ask(|answer| Request::DeletePod { name, answer }).await?;
        Ok(tonic::Response::new(proto::Deleted { existed }))
    }

    async fn create_service(
        &self,
        request: tonic::Request<proto::CreateServiceRequest>,
    ) -> Result<tonic::Response<proto::Service>, Status> {
        let request = request.into_inner();
        let function = self.function(&request.function).await?;
        let known = self.services().await?;
        if known.len() >= SERVICES_MAX && !known.contains_key(&request.name) {
            return Err(Status::resource_exhausted(format!(
                "there are {SERVICES_MAX} services already; delete one first"
            )));
        }
        let key = format!("{SERVICES}{}", request.name);
        self.engine.store().put(&key, function.name().into(), None).await.map_err(unavailable)?;
        self.backend.offer(&request.name, function.name()).await.map_err(not_offered)?;
        Ok(tonic::Response::new(self.endpoints(request.name, function).await?))
    }

    async fn get_service(
        &self,
        request: tonic::Request<proto::ServiceName>,
    ) -> Result<tonic::Response<proto::Service>, Status> {
        let name = request.into_inner().name;
        let function = self.services().await?.remove(&name);
        let function = function.ok_or_else(|| Status::not_found(format!("there is no service `{name}`")))?;
        Ok(tonic::Response::new(self.endpoints(name, function).await?))
    }

    async fn list_services(
        &self,
        _request: tonic::Request<proto::ListServicesRequest>,
    ) -> Result<tonic::Response<proto::ServiceList>, Status> {
        let known = self.services().await?;
        let mut services = Vec::with_capacity(known.len());
        for (name, function) in known {
            services.push(self.endpoints(name, function).await?);
        }
        Ok(tonic::Response::new(proto::ServiceList { services }))
    }

    async fn delete_service(
        &self,
        request: tonic::Request<proto::ServiceName>,
    ) -> Result<tonic::Response<proto::Deleted>, Status> {
        let key = format!("{SERVICES}{}", request.get_ref().name);
        self.backend.withdraw(&request.get_ref().name).await.map_err(not_offered)?;
        let existed = self.engine.store().delete(&key).await.map_err(unavailable)?;
        Ok(tonic::Response::new(proto::Deleted { existed }))
    }

    async fn create_worker_set(
        &self,
        request: tonic::Request<proto::CreateWorkerSetRequest>,
    ) -> Result<tonic::Response<proto::WorkerSet>, Status> {
        let function = self.function(&request.get_ref().function).await?;
        let name = self.create(function).await?;
        let set = proto::WorkerSet {
            name,
            function: function.name().into(),
            state: "starting".into(),
            ..proto::WorkerSet::default()
        };
        Ok(tonic::Response::new(set))
    }

    async fn delete_worker_set(
        &self,
        request: tonic::Request<proto::WorkerSetName>,
    ) -> Result<tonic::Response<proto::Deleted>, Status> {
        let name = request.into_inner().name;
        let existed = self.ask(|answer| Request::DeleteSet { name, answer }).await?;
        Ok(tonic::Response::new(proto::Deleted { existed }))
    }

    async fn scale(
        &self,
        request: tonic::Request<proto::ScaleRequest>,
    ) -> Result<tonic::Response<proto::ScaleResponse>, Status> {
        let proto::ScaleRequest { function: name, desired, at_least, reason } = request.into_inner();
        let function = self.function(&name).await?;
        let desired =
            self.ask(|answer| Request::Scale { function, desired, at_least, reason, answer }).await?;
        Ok(tonic::Response::new(proto::ScaleResponse { desired }))
    }

    /// Encrypts the environment variables of a new version.
    async fn seal(
        &self,
        request: tonic::Request<proto::SealRequest>,
    ) -> Result<tonic::Response<proto::SealResponse>, Status> {
        let proto::SealRequest { function, digest, sealed, changes } = request.into_inner();
        let key = self.backend.private_key(&self.identities).await;
        let key = EnvironmentKey::new(&key.map_err(|error| Status::unavailable(error.to_string()))?);
        let former = (!digest.is_empty()).then_some((&*digest, &*sealed));
        let changes = changes.into_iter().map(|change| (change.name, change.value)).collect();
        let sealed = key.change(&function, former, &changes);
        let sealed = sealed.map_err(|error| Status::invalid_argument(error.to_string()))?;
        let response = sealed.map(|sealed| proto::SealResponse {
            digest: sealed.digest,
            sealed: sealed.bytes,
            variables: sealed.variables,
        });
        Ok(tonic::Response::new(response.unwrap_or_default()))
    }
}

/// Converts a gRPC status to a problem document.
struct Problem(Status);

impl From<Status> for Problem {
    fn from(status: Status) -> Self {
        Self(status)
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = match self.0.code() {
            tonic::Code::NotFound => StatusCode::NOT_FOUND,
            tonic::Code::InvalidArgument => StatusCode::BAD_REQUEST,
            tonic::Code::AlreadyExists => StatusCode::CONFLICT,
            _ => StatusCode::SERVICE_UNAVAILABLE,
        };
        let body = json!({
            "type": "about:blank",
            "title": status.canonical_reason(),
            "status": status.as_u16(),
            "detail": self.0.message(),
        });
        (status, [("content-type", "application/problem+json")], body.to_string()).into_response()
    }
}

fn pod_json(pod: &proto::Pod) -> serde_json::Value {
    json!({
        "name": pod.name, "daemon": pod.daemon, "function": pod.function, "set": pod.set, "index": pod.index,
        "pid": pod.pid, "address": pod.address, "state": pod.state, "incarnation": pod.incarnation,
    })
}

fn set_json(set: &SetRecord) -> serde_json::Value {
    serde_json::to_value(set).expect("a record is plain data")
}

async fn list_pods(State(api): State<Api>) -> Result<Response, Problem> {
    Ok(Json(api.pods().await?.iter().map(pod_json).collect::<Vec<_>>()).into_response())
}

async fn get_pod(State(api): State<Api>, Path(name): Path<String>) -> Result<Response, Problem> {
    let pods = api.pods().await?;
    let found = pods.iter().find(|pod| pod.name == name);
    let found = found.ok_or_else(|| Status::not_found(format!("there is no pod `{name}`")))?;
    Ok(Json(pod_json(found)).into_response())
}

async fn delete_pod(State(api): State<Api>, Path(name): Path<String>) -> Result<Response, Problem> {
    let existed = api.ask(|answer| Request::DeletePod { name, answer }).await?;
    Ok(deleted(existed))
}

async fn list_sets(State(api): State<Api>) -> Result<Response, Problem> {
    Ok(Json(api.sets().await?.iter().map(set_json).collect::<Vec<_>>()).into_response())
}

async fn get_set(State(api): State<Api>, Path(name): Path<String>) -> Result<Response, Problem> {
    let sets = api.sets().await?;
    let found = sets.iter().find(|set| set.name == name);
    let found = found.ok_or_else(|| Status::not_found(format!("there is no worker set `{name}`")))?;
    Ok(Json(set_json(found)).into_response())
}

async fn delete_set(State(api): State<Api>, Path(name): Path<String>) -> Result<Response, Problem> {
    let existed = api.ask(|answer| Request::DeleteSet { name, answer }).await?;
    Ok(deleted(existed))
}

async fn create_set(State(api): State<Api>, Path(name): Path<String>) -> Result<Response, Problem> {
    let set = api.create(api.function(&name).await?).await?;
    Ok((StatusCode::ACCEPTED, Json(json!({ "name": set }))).into_response())
}

fn deleted(existed: bool) -> Response {
    if existed { StatusCode::ACCEPTED } else { StatusCode::NOT_FOUND }.into_response()
}
