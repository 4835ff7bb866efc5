//! Asks replicas how they are, over connections that stay open. Those who want to know at the same time share one question.

use quorate_records::set::{Member, SetRecord};
use quorate_transport::{
    network::Network,
    proto::{ReplicaStatusRequest, ReplicaStatusResponse, replica_client::ReplicaClient},
    tls::Name,
};
use std::{
    collections::{HashMap, HashSet},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tonic::transport::Channel;

/// Time limit for a pod's status.
pub(super) const PATIENCE: Duration = Duration::from_millis(500);

/// The links to replicas, by pod and address.
#[derive(Default)]
pub(super) struct Replicas(Mutex<HashMap<(String, String), Arc<tokio::sync::Mutex<Link>>>>);

#[derive(Default)]
struct Link {
    channel: Option<Channel>,
    /// When the last question ended, and its answer.
    last: Option<(Instant, Option<ReplicaStatusResponse>)>,
}

impl Replicas {
    fn links(&self) -> MutexGuard<'_, HashMap<(String, String), Arc<tokio::sync::Mutex<Link>>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Closes the connections to all replicas but those of these sets.
    pub(super) fn retain(&self, sets: &[SetRecord]) {
        let replicas = sets.iter().flat_map(|set| &set.replicas);
        let current: HashSet<_> =
            replicas.filter_map(|replica| Some((&replica.pod, replica.address.as_ref()?))).collect();
        self.links().retain(|(pod, address), _| current.contains(&(pod, address)));
    }

    /// The status of a replica; `None` if it does not answer.
    pub(super) async fn status(&self, network: &Network, replica: &Member) -> Option<ReplicaStatusResponse> {
        let (asked, address) = (Instant::now(), replica.address.as_ref()?);
        let link = Arc::clone(self.links().entry((replica.pod.clone(), address.clone())).or_default());
        let mut link = link.lock().await;
        if let Some((_, status)) = link.last.as_ref().filter(|(ended, _)| *ended > asked) {
            return status.clone();
        }
        let open = || network.channel(address, Name::of_pod(&replica.pod), PATIENCE).ok();
        let channel = link.channel.take().or_else(open)?;
        let mut client = ReplicaClient::new(channel.clone());
        let answer = tokio::time::timeout(PATIENCE, client.status(ReplicaStatusRequest {})).await;
        let status = answer.ok().and_then(Result::ok).map(tonic::Response::into_inner);
        // A connection that has failed may hang.
        *link =
            Link { channel: status.as_ref().map(|_| channel), last: Some((Instant::now(), status.clone())) };
        status
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_formats::group::Replication;
    use quorate_transport::proto::replica_server::{Replica, ReplicaServer};
    use tonic::{Request, Response, Status, transport::server::TcpIncoming};

    /// Answers with the port from which the question came.
    struct Mirror;

    #[tonic::async_trait]
    impl Replica for Mirror {
        async fn status(
            &self,
            asked: Request<ReplicaStatusRequest>,
        ) -> Result<Response<ReplicaStatusResponse>, Status> {
            let view = asked.remote_addr().expect("it came over TCP").port().into();
            Ok(Response::new(ReplicaStatusResponse { view, ..ReplicaStatusResponse::default() }))
        }
    }

    #[tokio::test]
    async fn a_connection_stays_as_long_as_its_replica() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let mut set =
            SetRecord::new("add-0", quorate_dag::BuiltIn::Add.into(), Replication::Byzantine { f: 1 });
        set.replicas[0].address = Some(listener.local_addr().expect("bound").to_string());
        let server = tonic::transport::Server::builder().add_service(ReplicaServer::new(Mirror));
        tokio::spawn(server.serve_with_incoming(TcpIncoming::from(listener)));
        let (replicas, network) = (Replicas::default(), Network::plain());
        let port = async || replicas.status(&network, &set.replicas[0]).await.expect("it answers").view;
        let first = port().await;
        replicas.retain(std::slice::from_ref(&set));
        assert_eq!(port().await, first);
        replicas.retain(&[]);
        assert!(replicas.links().is_empty());
    }
}
