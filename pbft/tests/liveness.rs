//! Tests that a group blames the right machine and leaves no replica behind, in a simulation under load.
#![cfg(feature = "sim")]
#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking, as tests do")]

mod early;
mod echoes;
mod far_replica;
mod lost_proposal;
mod migration;
mod own_disk;
mod rewind;
mod sick_primary;
mod takeover;

use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Options, Service,
    sim::{Cluster, Setup},
};

use crate::{fixtures::replica, net::SECOND};

const MS: Duration = Duration::from_millis(1);

/// A group whose clients always have operations in flight.
struct Load<S> {
    cluster: Cluster<S>,
    /// For each client, the number of its operations in flight and their size.
    clients: Vec<(usize, usize)>,
    names: u64,
}

impl<S: Service + Clone> Load<S> {
    fn new(setup: Setup, service: S, clients: &[(usize, usize)]) -> Self {
        let mut cluster = Cluster::new(setup, service);
        cluster.run_for(2 * SECOND); // the replicas measure their round trips
        Self { cluster, clients: clients.into(), names: 0 }
    }

    fn submit(&mut self, client: u32, size: usize) {
        self.names += 1;
        let mut operation = vec![0; size];
        operation[..8].copy_from_slice(&self.names.to_be_bytes());
        self.cluster.submit(ClientId(client), Bytes::from(operation), Options::default()).unwrap();
    }

    /// Returns the number of answers to client 0 in this time.
    fn work(&mut self, time: Duration) -> usize {
        let (end, mut answers) = (self.cluster.now() + time, 0);
        while self.cluster.now() < end {
            for (client, (count, size)) in (0..).zip(self.clients.clone()) {
                (self.cluster.client(ClientId(client)).in_flight()..count)
                    .for_each(|_| self.submit(client, size));
            }
            self.cluster.run_for(MS);
            answers += self.cluster.take_outcomes().iter().filter(|(client, _)| client.0 == 0).count();
        }
        assert_eq!(self.cluster.violation(), None);
        answers
    }

    /// How long one operation of client 0 takes, up to ten minutes.
    fn ask(&mut self, size: usize) -> Duration {
        let began = self.cluster.now();
        self.submit(0, size);
        while self.cluster.client(ClientId(0)).in_flight() > 0 && self.cluster.now() < began + 600 * SECOND {
            self.cluster.run_for(MS);
        }
        self.cluster.take_outcomes();
        assert_eq!(self.cluster.violation(), None);
        self.cluster.now().since(began)
    }

    fn view(&self) -> u64 {
        self.cluster
            .replica_ids()
            .filter_map(|id| self.cluster.replica(id))
            .map(|one| one.view().0)
            .max()
            .unwrap()
    }
}
