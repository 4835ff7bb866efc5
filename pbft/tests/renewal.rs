//! Tests proactive recovery: replicas get new keys in turn, and their former pages are a cache.
#![cfg(feature = "sim")]

use std::collections::HashSet;
use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::crypto::PublicKey;
use quorate_pbft::message::{Ending, Message, Space};
use quorate_pbft::sim::{Adversary, Cluster, Ledger, Setup, checker::Violation};
use quorate_pbft::{ClientId, Limits, Options, Replica, ReplicaId, Sequence};

use crate::fixtures::{made, operation, replica, reply};

const SECOND: Duration = Duration::from_secs(1);
const ME: ClientId = ClientId(0);

fn cluster(seed: u64) -> Cluster<Ledger> {
    let mut setup = Setup { seed, ..Setup::new(1, 1) };
    setup.with_operator();
    setup.configuration.limits = Limits { checkpoint_period: 2, window: 4, ..Limits::default() };
    Cluster::new(setup, Ledger)
}

fn order(cluster: &mut Cluster<Ledger>, id: ReplicaId) {
    cluster.order_replacement(ME, &[id]).expect("there is room");
    cluster.run_for(10 * SECOND);
}

/// Lets replica 2 catch up, and counts the service's pages that it fetches.
fn fetched_pages(cluster: &mut Cluster<Ledger>) -> usize {
    cluster.run_for(SECOND);
    let first = |id| cluster.replica(ReplicaId(id)).expect("it is up").state().page(0).to_vec();
    assert_eq!(first(2), first(0));
    let pages = cluster.take_sent().into_iter().flat_map(|sent| match sent.message {
        Message::Data(data) => data.pages,
        _ => Vec::new(),
    });
    pages.filter(|page| page.at.space == Space::Service).count()
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_renewed_replica_fetches_only_the_pages_that_differ() {
    let fetched = |start: fn(&mut Cluster<Ledger>, ReplicaId) -> bool| {
        let mut cluster = cluster(1);
        for page in 0..50 {
            cluster.submit(ME, operation(8 * page), Options::default()).expect("there is room");
            cluster.run_for(SECOND / 10);
        }
        order(&mut cluster, ReplicaId(2));
        cluster.take_sent();
        assert!(start(&mut cluster, ReplicaId(2)));
        fetched_pages(&mut cluster)
    };
    assert_eq!(fetched(Cluster::replace), 51);
    assert_eq!(fetched(Cluster::renew), 1, "the forged one");
}

/// The pages of a former group have other digests, as forged ones might. With these, none would seem right.
#[test]
#[ignore = "slow: tests/all slow"]
fn a_cache_is_hashed_again() {
    let mut former = Setup::new(1, 1);
    former.configuration.group.0[0] ^= 1;
    former.configuration.limits = Limits { checkpoint_period: 1, window: 2, ..Limits::default() };
    let mut former = Cluster::new(former, Ledger);
    let mut cluster = cluster(0);
    for group in [&mut former, &mut cluster] {
        group.submit(ME, operation(1), Options::default()).expect("there is room");
        group.run_for(SECOND);
    }
    let cache = former.replica(ReplicaId(0)).and_then(Replica::backup).expect("there is one").into_state();
    order(&mut cluster, ReplicaId(2));
    cluster.take_sent();
    assert!(cluster.replace_with(ReplicaId(2), Some(cache)));
    assert_eq!(fetched_pages(&mut cluster), 0);
}

/// An attacker who takes over one replica in each window, and keeps every key that it has seen.
#[derive(Default)]
struct Thief {
    keys: HashSet<PublicKey>,
}

impl Thief {
    fn take(&mut self, cluster: &Cluster<Ledger>, id: ReplicaId) {
        let victim = cluster.replica(id).expect("it is up");
        self.keys.insert(victim.configuration().replicas[id.index()].clone());
    }

    /// Lets the client submit an operation, and answers it with all keys that count for that client. The client can't
    /// reach the replicas meanwhile. Returns whether it has accepted the wrong answer.
    fn deceives(&self, cluster: &mut Cluster<Ledger>, name: u64) -> bool {
        let (client, known) = (crate::fixtures::CLIENT, cluster.client(ME).configuration().clone());
        (0..4).for_each(|id| cluster.cut(client, replica(id)));
        let request = cluster.submit(ME, operation(name), Options::default()).expect("there is room");
        for (id, _) in (0..).zip(&known.replicas).filter(|(_, key)| self.keys.contains(*key)) {
            let lie = reply(request.0, Sequence(1 << 20), Ending::Done, Bytes::from_static(b"lie"));
            cluster.inject(replica(id), client, made(&known, replica(id), client, lie));
        }
        cluster.run_for(SECOND / 10);
        cluster.mend();
        cluster.run_for(10 * SECOND);
        matches!(cluster.violation(), Some(Violation::Lost { .. }))
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_thief_who_moves_on_for_ever_deceives_nobody_if_replicas_are_renewed() {
    for (seed, kind) in (0..).zip(Adversary::ALL) {
        let (mut cluster, mut thief) = (cluster(seed), Thief::default());
        for window in 0..4 {
            let victim = ReplicaId((window + u32::try_from(seed).expect("few")) % 4);
            thief.take(&cluster, victim);
            cluster.corrupt_as(victim, kind);
            // The operator does not know the victim, and renews all.
            for id in (0..4).map(ReplicaId) {
                assert!(!thief.deceives(&mut cluster, (4 * window + id.0).into()), "{kind}");
                order(&mut cluster, id);
                assert!(cluster.renew(id), "{kind}");
                cluster.run_for(SECOND);
            }
        }
        assert_eq!((cluster.violation(), thief.keys.len()), (None, 4), "{kind}");
        assert_eq!(cluster.take_outcomes().len(), 32, "{kind}");
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn without_renewal_that_thief_deceives_a_client_with_its_third_key() {
    let (mut cluster, mut thief) = (cluster(0), Thief::default());
    let deceived = [0, 1, 2].map(|window| {
        thief.take(&cluster, ReplicaId(window));
        thief.deceives(&mut cluster, window.into())
    });
    assert_eq!(deceived, [false, false, true]);
}
