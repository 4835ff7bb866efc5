//! TLS between the replicas, with the keys that the directory has at the time of each connection.

use crate::{
    Directory,
    tls::{Pinned, client, server},
};
use quorate_pbft::{
    ReplicaId,
    runtime::{Secure, Session},
};
use quorate_transport::network::TlsSessions;
use rustls::sign::CertifiedKey;
use std::sync::Arc;
use tokio::sync::watch;

/// The protection of the connections between members.
#[derive(Debug)]
pub(super) struct Peers {
    pub(super) own: Arc<CertifiedKey>,
    pub(super) directory: watch::Receiver<Arc<Directory>>,
    pub(super) sessions: TlsSessions,
}

impl Secure for Peers {
    fn dial(&self, peer: ReplicaId) -> Box<dyn Session> {
        let key = self.directory.borrow().chain().latest().replicas.get(peer.index()).map(|key| key.to_der());
        let (config, name) = client(key, Some(&self.own));
        self.sessions.dial(config, name, format!("replica {peer}"))
    }

    fn accept(&self) -> Box<dyn Session> {
        let directory = Arc::clone(&self.directory.borrow());
        // Those who have just left may still hold the state, or have to hear that they have left.
        let latest = directory.chain().latest().number;
        let recent = (latest.saturating_sub(1)..=latest).filter_map(|number| directory.chain().get(number));
        let members =
            Pinned::new(recent.flat_map(|configuration| &configuration.replicas).map(|key| key.to_der()));
        self.sessions.accept(server(&self.own, Some(members)))
    }
}
