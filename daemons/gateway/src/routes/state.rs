//! The state of modules that keep one: the route that reads it, and the change to another version.

use super::requests::unknown;
use crate::api::{Problem, StateEntry, StatePart, StateSize};
use crate::{
    extract::{Path, Query},
    gateway::Gateway,
    problem::{MALFORMED_QUERY, NO_STATE, NOT_DEPLOYABLE, STOPPED, UNAVAILABLE, of_replicas},
};
use axum::{Json, extract::State};
use bytes::Bytes;
use quorate_formats::{
    function::Function,
    hex,
    state::{Code, Install, Order, Release, Reply, StateEntries},
};
use quorate_process::retry::AGAIN;
use quorate_records::{
    deployed::{self, FunctionRecord, NewVersion},
    states::within,
};
use quorate_transport::proto::ScaleRequest;
use serde::Deserialize;
use std::{sync::Arc, time::Duration};

/// How long a deployment waits until the replicas have agreed on the new version. They may have to migrate their state.
const SETTLED: Duration = Duration::from_secs(15);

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
        Some(from) => {
            hex::decode(from).ok_or_else(|| MALFORMED_QUERY.with("`from` is no `next` of an answer"))?
        }
    };
    match gateway.ask(&deployed, function, &Order::List(from.into())).await? {
        (Reply::Entries(listed), _) => Ok(Json(part(listed, prefix.as_bytes()))),
        _ => Err(UNAVAILABLE.with("the replicas have no state yet")),
    }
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
    pub(super) async fn state_of(&self, name: &str) -> Result<(FunctionRecord, Function), Problem> {
        let deployed = deployed::find(self.engine.store(), name).await?.ok_or_else(|| unknown(name))?;
        let function = deployed.function().filter(|function| function.keeps_state());
        Ok((deployed, function.ok_or_else(|| NO_STATE.with(format!("`{name:.80}` keeps no state")))?))
    }

    /// Asks the cluster service for the set of a state. Until its first use, it has none.
    pub(super) async fn wake(&self, function: Function) {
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

    /// The reply to an order that changes nothing, as soon as the replicas have a module.
    pub(super) async fn ask(
        &self,
        deployed: &FunctionRecord,
        function: Function,
        order: &Order,
    ) -> Result<(Reply, String), Problem> {
        refuse_if_stopped(deployed)?;
        let ask = async |order| self.states.ask(self.engine.store(), function, order).await;
        let asked = async {
            loop {
                // A deployment may restart the worker between the two questions.
                if matches!(ask(&Order::Status).await, Ok((Reply::Done(status), _)) if status.release.is_some())
                    && let Ok(reply) = ask(order).await
                {
                    return Ok(reply);
                }
                self.wake(function).await;
                tokio::time::sleep(AGAIN).await;
            }
        };
        within(self.config.timeouts.wait.max(SETTLED), asked).await.map_err(|status| of_replicas(&status))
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
            release: Release { version, code, keep_s: 0, answer_bytes_max: 0 },
            module: new.module.clone(),
            variables: Bytes::new(),
            is_forced: new.switch.is_forced,
            is_successor: false,
        };
        match self.ask(deployed, function, &Order::Try(install)).await? {
            (Reply::Done(status), _) => Ok(Some(StateSize { count: status.entries, bytes: status.bytes })),
            (_, reason) => {
                Err(NOT_DEPLOYABLE.with(format!("this module could not continue the state: {reason}")))
            }
        }
    }

    /// Waits until the replicas of a module with state have agreed on its next version, or refused it.
    pub(super) async fn settled(&self, mut deployed: FunctionRecord) -> Result<FunctionRecord, Problem> {
        let Some(next) = deployed.next else { return Ok(deployed) };
        let (store, name) = (self.engine.store(), deployed.name.clone());
        let again = async || deployed::find(store, &name).await?.ok_or_else(|| unknown(&name));
        let mut changes = deployed::watch(store).await?;
        deployed = again().await?;
        let waiting = async {
            while deployed.next == Some(next) && deployed.stopped.is_none() {
                // The end of the watch, such as a lost connection, only costs the news.
                if changes.recv().await.is_none() {
                    break;
                }
                deployed = again().await?;
            }
            Ok::<_, Problem>(())
        };
        if let Ok(settled) = tokio::time::timeout(SETTLED, waiting).await {
            settled?;
        }
        self.callees.forget();
        match &deployed.refused {
            Some(refused) if refused.version == next => Err(NOT_DEPLOYABLE.with(format!(
                "version {next} can't continue the state, and version {} stays current: {}",
                deployed.current, refused.reason
            ))),
            _ if deployed.next != Some(next) && deployed.current != next => {
                Err(NOT_DEPLOYABLE.with(format!(
                    "version {next} is not current, because version {} was chosen meanwhile",
                    deployed.next.unwrap_or(deployed.current)
                )))
            }
            _ => Ok(deployed),
        }
    }
}

/// Refuses what needs the replicas of a function that waits for an operator.
pub(super) fn refuse_if_stopped(deployed: &FunctionRecord) -> Result<(), Problem> {
    deployed.stopped.as_ref().map_or(Ok(()), |why| Err(STOPPED.with(why)))
}
