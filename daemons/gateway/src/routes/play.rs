//! Faults on demand, on a platform that was started with `quorate up --play`. Elsewhere, this route does not
//! exist.

use crate::api::{InjectedFault, Injection, Problem};
use crate::{gateway::Gateway, problem::WithDetail};
use axum::{Json, body::Body, extract::State, http::HeaderMap};
use futures::future::join_all;
use quorate_records::set::SetRecord;
use quorate_request::ProblemKind;
use std::{
    collections::BTreeMap,
    sync::{Arc, MutexGuard, PoisonError},
};

/// The end of a target that stands for the set's current primary.
const PRIMARY: &str = "-primary";

/// Makes a worker or a replica fail, and returns which one.
pub(super) async fn inject(
    State(gateway): State<Arc<Gateway>>,
    headers: HeaderMap,
    body: Body,
) -> Result<Json<Injection>, Problem> {
    let body = gateway.bodies.read_small(&headers, body).await?;
    let Injection { how, target } = serde_json::from_slice(&body).map_err(|error| {
        ProblemKind::MalformedBody
            .with(format!("{error}; expected {{\"how\": \"kill\", \"target\": \"add-0-primary\"}}"))
    })?;
    let sets: Vec<_> =
        SetRecord::table(gateway.engine.store()).list().await?.readable.into_values().collect();
    let named = sets.iter().find_map(|set| set.member(&target).map(|member| (set, member.pod.clone())));
    let led = sets.iter().find(|set| target.strip_suffix(PRIMARY) == Some(&*set.name));
    let found = match (named, led) {
        (Some(found), _) => Some(found),
        (None, Some(set)) => gateway.primary(set).await.map(|pod| (set, pod)),
        (None, None) => None,
    };
    let (set, pod) = found.ok_or_else(|| {
        ProblemKind::UnknownPod.with(format!(
            "there is no pod `{target:.80}`; `quorate status` lists all, and add-0-primary stands for the \
             primary of add-0"
        ))
    })?;
    if how == InjectedFault::Lie && set.index_of(&pod).is_none() {
        return Err(
            ProblemKind::NotAReplica.with(format!("{pod} is a worker; let a replica of {} lie", set.name))
        );
    }
    let injection = Injection { how, target: pod };
    tracing::warn!(pod = injection.target, ?how, "a fault is injected");
    let inject = gateway.injector.as_ref().expect("the route exists only with it");
    inject(injection.clone());
    if let Some(replica) = set.member(&injection.target).filter(|_| how == InjectedFault::Lie) {
        gateway.liars(&sets).insert(replica.pod.clone(), replica.pid);
    }
    Ok(Json(injection))
}

/// Lists the replicas that were told to lie, and have been neither replaced nor restarted since.
pub(super) async fn liars(State(gateway): State<Arc<Gateway>>) -> Result<Json<Vec<Injection>>, Problem> {
    let sets: Vec<_> =
        SetRecord::table(gateway.engine.store()).list().await?.readable.into_values().collect();
    let told = |pod: &String| Injection { how: InjectedFault::Lie, target: pod.clone() };
    Ok(Json(gateway.liars(&sets).keys().map(told).collect()))
}

impl Gateway {
    /// The replicas of these sets that were told to lie. Another process of the same name has not heard that.
    fn liars(&self, sets: &[SetRecord]) -> MutexGuard<'_, BTreeMap<String, Option<u32>>> {
        let mut liars = self.liars.lock().unwrap_or_else(PoisonError::into_inner);
        liars.retain(|pod, pid| sets.iter().filter_map(|set| set.member(pod)).any(|now| now.pid == *pid));
        liars
    }

    /// The pod that leads a set's replicas; `None` during a view change, and without replicas.
    async fn primary(&self, set: &SetRecord) -> Option<String> {
        let leads = set.replicas.iter().map(|replica| async move {
            let status = self.replicas.status(&self.network, replica).await.filter(|status| status.leads)?;
            Some((status.view, replica))
        });
        // A former primary that was cut off may still believe that it leads.
        let (_, replica) = join_all(leads).await.into_iter().flatten().max_by_key(|(view, _)| *view)?;
        Some(replica.pod.clone())
    }
}
