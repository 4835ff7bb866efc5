//! Tests new keys for clients while the group runs, and what clients wait for.
#![cfg(feature = "sim")]

use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::crypto::Principal;
use quorate_pbft::message::{Ending, Message};
use quorate_pbft::sim::{Adversary, Cluster, Ledger, Sent, Setup, Weather};
use quorate_pbft::{
    Client, ClientId, ClientSettings, Context, Incarnation, Instant, Limits, Options, ReplicaId, Sequence,
    Service, State, Timestamp,
};

use crate::fixtures::{CLIENT, keys, made, operation, replica, reply};

const OPERATOR: ClientId = ClientId(0);
const OWNER: ClientId = ClientId(1);

fn start() -> Cluster<Ledger> {
    let mut setup = Setup::new(1, 2);
    setup.with_operator();
    setup.configuration.limits = Limits { checkpoint_period: 2, window: 4, ..Limits::default() };
    Cluster::new(setup, Ledger)
}

/// Whether the group answers an operation of the client within two seconds.
fn answers(cluster: &mut Cluster<Ledger>, client: ClientId, name: u64) -> bool {
    let request = cluster.submit(client, operation(name), Options::default()).expect("there is room");
    cluster.run_for(Duration::from_secs(2));
    assert_eq!(cluster.violation(), None);
    cluster.take_outcomes().iter().any(|(of, outcome)| *of == client && outcome.request == request)
}

/// Gives the owner another key, and these clients, too.
fn give_keys(cluster: &mut Cluster<Ledger>, others: &[ClientId]) {
    let clients = [&[OWNER], others].concat();
    cluster.order_clients(OPERATOR, &clients).expect("there is room");
    cluster.run_for(Duration::from_secs(2));
    // The process with the former key learns of it when it sends something. Then the next one starts.
    assert!(!answers(cluster, OWNER, 100));
}

/// A thief used the highest incarnation, so that no other process with the stolen key is accepted.
#[test]
fn a_stolen_key_does_not_restrict_the_next_one() {
    let mut cluster = start();
    assert!(answers(&mut cluster, OWNER, 1));
    cluster.restart_client(OWNER, Incarnation(u64::MAX));
    assert!(answers(&mut cluster, OWNER, 2));
    cluster.restart_client(OWNER, Incarnation(2));
    assert!(!answers(&mut cluster, OWNER, 3));
    give_keys(&mut cluster, &[]);
    assert!(answers(&mut cluster, OWNER, 4));
}

/// The replicas restart from their journals, and one has to fetch the state at the boundary.
#[test]
fn all_replicas_know_a_new_client() {
    let mut cluster = start();
    cluster.crash(ReplicaId(3));
    give_keys(&mut cluster, &[ClientId(2)]);
    assert!(answers(&mut cluster, OWNER, 1));
    cluster.restart(ReplicaId(3));
    (0..4).for_each(|name| assert!(answers(&mut cluster, OPERATOR, 2 + name)));
    for id in (0..4).map(ReplicaId) {
        cluster.crash(id);
        cluster.restart(id);
        assert_eq!(cluster.replica(id).expect("it is up").configuration().clients.len(), 3, "{id}");
    }
    assert!(answers(&mut cluster, OWNER, 6));
    cluster.crash(ReplicaId(0));
    assert!(answers(&mut cluster, OWNER, 7), "replica 3 is needed");
}

/// An order is longer than the limits that this group has for operations and batches.
#[test]
fn the_members_of_a_group_with_short_operations_can_change() {
    let mut setup = Setup::new(1, 1);
    setup.with_operator();
    let limits = &mut setup.configuration.limits;
    (limits.checkpoint_period, limits.window) = (2, 4);
    (limits.operation_bytes_max, limits.batch_bytes_max, limits.batch_operations_max) = (8, 1024, 1);
    let mut cluster = Cluster::new(setup, Ledger);
    cluster.order_replacement(OPERATOR, &[ReplicaId(3)]).expect("the order fits");
    cluster.run_for(Duration::from_secs(2));
    cluster.order_clients(OPERATOR, &(1..=64).map(ClientId).collect::<Vec<_>>()).expect("the order fits");
    cluster.run_for(Duration::from_secs(2));
    assert_eq!(cluster.violation(), None);
    for id in (0..3).map(ReplicaId) {
        let configuration = cluster.replica(id).expect("it is up").configuration();
        assert_eq!((configuration.number, configuration.clients.len()), (2, 65));
    }
}

/// Otherwise a single faulty replica could turn all reads into ordered operations.
#[test]
fn a_read_is_ordered_if_two_replicas_say_that_it_changes_the_state() {
    let configuration = Setup::new(1, 1).configuration;
    let settings = ClientSettings::default();
    let mut client =
        Client::new(configuration.clone(), OPERATOR, Incarnation(1), keys(&configuration, CLIENT), settings);
    let options = Options { read_only: true, receipt: false };
    client.submit(Instant(1), Bytes::from_static(b"12345678"), options).expect("there is room");
    let mut sends = |from| {
        let reply = reply(Timestamp::FIRST, Sequence(0), Ending::NotReadOnly, Bytes::new());
        while client.poll_action(Instant(1)).is_some() {}
        client.handle_message(Instant(1), made(&configuration, replica(from), CLIENT, reply));
        client.poll_action(Instant(1)).is_some()
    };
    assert_eq!([3, 3, 2].map(&mut sends), [false, false, true]);
}

/// Returns the operation. Its results are longer than a digest, so only one replica sends them.
#[derive(Clone)]
struct Echo;

impl Service for Echo {
    fn execute(&self, _: &Context, operation: &[u8], _: &mut State) -> Bytes {
        Bytes::copy_from_slice(operation)
    }
}

/// The number of operations that a client completes one after the other within four seconds, and of the answers.
fn completed(fault: Option<Adversary>, seed: u64, weather: Weather) -> (u64, u64) {
    let mut setup = Setup::new(1, 1);
    (setup.seed, setup.weather) = (seed, weather);
    let mut cluster = Cluster::new(setup, Echo);
    if let Some(fault) = fault {
        cluster.corrupt_as(ReplicaId(1 + u32::try_from(seed % 3).expect("small")), fault);
    }
    cluster.take_sent();
    let (mut count, mut answers) = (0u64, 0);
    while cluster.now().0 < 4_000_000_000 {
        let operation = Bytes::from(count.to_be_bytes().repeat(5));
        cluster.submit(ClientId(0), operation, Options::default()).expect("there is room");
        while cluster.client(ClientId(0)).in_flight() > 0 {
            assert!(cluster.step());
        }
        count += 1;
        let is_answer = |sent: &&Sent| matches!(sent.message, Message::Reply(_));
        answers += cluster.take_sent().iter().filter(is_answer).count() as u64;
    }
    assert_eq!(cluster.violation(), None);
    (count, answers)
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn a_faulty_backup_costs_clients_less_than_a_tenth_of_their_time() {
    use Adversary::{HalfTruths, Silence, Slowness, WrongResults};
    let (correct, _) = completed(None, 0, Weather::calm());
    for (fault, seeds) in [(Slowness, 0..6), (HalfTruths, 0..2), (Silence, 0..1), (WrongResults, 0..1)] {
        for seed in seeds {
            let (count, _) = completed(Some(fault), seed, Weather::calm());
            assert!(
                count > correct * 9 / 10,
                "{fault}, seed {seed}: {count} operations instead of {correct}"
            );
        }
    }
}

#[test]
fn one_backup_is_silent_although_delays_vary() {
    let weather = Weather { delay_max: Duration::from_millis(10), ..Weather::calm() };
    let (count, answers) = completed(None, 0, weather);
    assert!(answers < count * 16 / 5, "{answers} answers to {count} operations");
}

/// The number of operations that a client completes one after the other within ten seconds, if the primary delays
/// those that only it has received, but for less time than the client waits before it asks the others.
fn completed_with_sly_primary(delay: Duration) -> u64 {
    let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
    let primary = Principal::Replica(ReplicaId(0));
    cluster.take_sent();
    let mut count = 0u64;
    while cluster.now().0 < 10_000_000_000 {
        cluster.submit(ClientId(0), operation(count), Options::default()).expect("room");
        let is_request = |sent: &&Sent| matches!(sent.message, Message::Request(_));
        if cluster.take_sent().iter().filter(is_request).count() == 1 {
            (1..4).for_each(|id| cluster.slow(primary, Principal::Replica(ReplicaId(id)), delay));
        }
        while cluster.client(ClientId(0)).in_flight() > 0 {
            assert!(cluster.step());
        }
        cluster.mend();
        count += 1;
    }
    assert_eq!(cluster.violation(), None);
    count
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn a_primary_that_hurries_only_observed_requests_keeps_half_of_the_speed() {
    let [correct, slightly, much] =
        [0, 4, 100].map(|ms| completed_with_sly_primary(Duration::from_millis(ms)));
    assert!(
        slightly > correct / 2 && much > correct / 2,
        "{slightly} and {much} operations instead of {correct}"
    );
}
