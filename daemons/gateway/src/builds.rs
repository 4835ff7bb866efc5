//! Finds out which builds the workers and replicas run. Each incarnation of a pod is asked until it has responded once.

use crate::replicas::PATIENCE;
use futures::future::join_all;
use quorate_process::build_info::BuildInfo;
use quorate_records::set::{Member, MemberState, SetRecord};
use quorate_transport::{build_info, network::Network, tls::Name};
use std::{
    collections::HashMap,
    sync::{Mutex, PoisonError},
};

/// A pod's name, address and incarnation.
type Process = (String, String, u64);

/// The responses of the pods that were running at the last request.
#[derive(Default)]
pub(super) struct Builds(Mutex<HashMap<Process, Option<BuildInfo>>>);

impl Builds {
    /// The known builds of these sets' members, by pod.
    pub(super) async fn of(&self, network: &Network, sets: &[SetRecord]) -> HashMap<String, BuildInfo> {
        let running =
            sets.iter().flat_map(SetRecord::members).filter(|member| member.state == MemberState::Ready);
        let responses = join_all(running.map(|member| self.response(network, member))).await;
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *known = responses.into_iter().flatten().collect();
        known.iter().filter_map(|((pod, ..), build)| Some((pod.clone(), build.clone()?))).collect()
    }

    async fn response(&self, network: &Network, member: &Member) -> Option<(Process, Option<BuildInfo>)> {
        let address = member.address.as_ref()?;
        let process = (member.pod.clone(), address.clone(), member.incarnation);
        if let Some(known) = self.0.lock().unwrap_or_else(PoisonError::into_inner).get(&process) {
            return Some((process, known.clone()));
        }
        let channel = network.channel(address, Name::of_pod(&member.pod), PATIENCE).ok()?;
        Some((process, tokio::time::timeout(PATIENCE, build_info::ask(channel)).await.ok()?.ok()?))
    }
}
