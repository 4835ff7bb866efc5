//! Tests each kind of faulty replica, alone and combined with each other kind.
//!
//! With up to f faulty replicas, all correct replicas agree, no correct replica is accused, and clients
//! receive results once the network has recovered. With more than f, safety can be violated, and the checkers
//! must detect it.
#![cfg(feature = "sim")]

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_pbft::crypto::{Domain, Kind, Principal};
use quorate_pbft::message::{Ending, Message, PrePrepare, Proof, Request, Unverified, wire};
use quorate_pbft::sim::checker::Violation;
use quorate_pbft::sim::{Adversary, Cluster, Ledger, Random, Setup, Weather};
use quorate_pbft::{ClientId, Ignored, Incarnation, Options, ReplicaId, Sequence, Timestamp, View};

use crate::fixtures::{keys, operation, request, seeds};

/// The number of clients in each group.
const CLIENTS: u32 = 2;
/// The maximum time for all results after the network has recovered.
const PATIENCE: Duration = Duration::from_secs(5);

/// A group with small windows and an unreliable network.
fn setup(f: u32, random: &mut Random) -> Setup {
    let mut setup = Setup::new(f, CLIENTS);
    setup.seed = random.number();
    setup.through_wire = random.chance(250);
    let limits = &mut setup.configuration.limits;
    limits.checkpoint_period = 1 + random.below(4);
    limits.window = limits.checkpoint_period * (2 + random.below(2));
    limits.client_window = 32;
    setup.settings.view_timeout = Duration::from_millis(40 + random.below(80));
    setup.settings.snapshot_bytes_min = random.below(10_000);
    setup.settings.fetch_timeout = Duration::from_millis(100);
    setup.client_settings.retry_max = Duration::from_secs(1);
    setup.weather = Weather {
        delay_min: Duration::from_micros(200),
        delay_max: Duration::from_millis(1 + random.below(10)),
        loss: random.below(40),
        duplication: random.below(40),
    };
    setup
}

/// A run whose only possible failures are violations and missing results.
struct Run {
    cluster: Cluster<Ledger>,
    random: Random,
    names: u64,
    submitted: usize,
    answered: usize,
}

impl Run {
    fn new(f: u32, liars: &[Adversary], seed: u64) -> Self {
        let mut random = Random::new(seed);
        let mut cluster = Cluster::new(setup(f, &mut random), Ledger);
        // The first primary is often faulty.
        let n = 3 * f + 1;
        let first = if random.chance(600) { 0 } else { random.below(n.into()) };
        for (liar, offset) in liars.iter().zip(0..) {
            let id = (u32::try_from(first).expect("small") + offset * (1 + f / 2)) % n;
            cluster.corrupt_as(ReplicaId(id), *liar);
        }
        if random.chance(400) {
            let side = random.number();
            let some: Vec<_> = cluster.replica_ids().filter(|id| side >> id.0 & 1 == 1).collect();
            cluster.withhold(ClientId(0), some);
        }
        Self { cluster, random, names: 0, submitted: 0, answered: 0 }
    }

    fn submit(&mut self) {
        let client = ClientId(u32::try_from(self.random.below(CLIENTS.into())).expect("small"));
        let mut operation = BytesMut::new();
        operation.put_u64(self.names);
        self.names += 1;
        if self.random.chance(300) {
            operation.put_bytes(b'.', 1500); // sent separately because of its size
        }
        if self.cluster.submit(client, operation.freeze(), Options::default()).is_ok() {
            self.submitted += 1;
        }
    }

    /// Causes a fault of a correct replica or its network.
    fn harm(&mut self) {
        let count = self.cluster.replica_ids().count() as u64;
        let id = ReplicaId(u32::try_from(self.random.below(count)).expect("small"));
        match self.random.below(10) {
            0 => self.cluster.crash(id),
            1 | 2 => {
                let primary = self.cluster.replica(id).map(|replica| replica.primary());
                primary.into_iter().for_each(|primary| self.cluster.crash(primary));
            }
            3 | 4 => self.cluster.replica_ids().for_each(|id| self.cluster.restart(id)),
            5 => {
                for other in self.cluster.replica_ids() {
                    self.cluster.cut(Principal::Replica(id), Principal::Replica(other));
                }
            }
            6 | 7 => self.cluster.mend(),
            _ => {}
        }
    }

    fn collect(&mut self) -> Result<(), String> {
        for (client, outcome) in self.cluster.take_outcomes() {
            self.answered += 1;
            let count = outcome.result().and_then(|result| result.get(..8)?.try_into().ok());
            let count = count.map(u64::from_be_bytes);
            if outcome.ending != Ending::Done || count.is_some_and(|count| count != 1) {
                return Err(format!("client {client} was told {outcome:?}"));
            }
        }
        self.cluster.violation().map_or(Ok(()), |violation| Err(violation.to_string()))
    }

    fn is_converged(&self) -> bool {
        let correct = self.cluster.replica_ids().filter(|id| self.cluster.is_correct(*id));
        let places = correct.map(|id| self.cluster.replica(id).map(|replica| replica.executed()));
        places.collect::<BTreeSet<_>>().len() == 1
    }

    /// Submits operations during faults, then checks that all of them are answered and all correct replicas
    /// converge after the network has recovered.
    fn whole(&mut self) -> Result<(), String> {
        for _ in 0..12 {
            for _ in 0..self.random.below(3) {
                self.submit();
            }
            self.harm();
            let pause = self.random.between(Duration::from_millis(1), Duration::from_millis(80));
            self.cluster.run_for(pause);
            self.collect()?;
        }
        self.cluster.mend();
        self.cluster.set_weather(Weather::calm());
        self.cluster.replica_ids().for_each(|id| self.cluster.restart(id));
        let until = self.cluster.now() + PATIENCE;
        let mut tenths = 0;
        while self.answered < self.submitted || !self.is_converged() {
            if self.cluster.now() >= until {
                let places = self.cluster.replica_ids().map(|id| {
                    let replica = self.cluster.replica(id).expect("all are up");
                    (replica.view().0, replica.executed().0, replica.stable().0)
                });
                let places: Vec<_> = places.collect();
                let (answered, submitted) = (self.answered, self.submitted);
                return Err(format!("{answered} of {submitted} are answered; replicas are at {places:?}"));
            }
            self.cluster.run_for(Duration::from_millis(100));
            self.collect()?;
            // A replica that was left behind may not catch up before the next request.
            tenths += 1;
            if tenths % 10 == 0 && self.answered == self.submitted {
                self.submit();
            }
        }
        Ok(())
    }
}

/// Runs a group of `3f + 1` replicas with these faulty ones. Returns the number of faulty messages of each.
fn bear(f: u32, liars: &[Adversary], seed: u64) -> Vec<u64> {
    let mut run = Run::new(f, liars, seed);
    if let Err(error) = run.whole() {
        panic!("f = {f}, {liars:?}, seed {seed}: {error}");
    }
    let ids: Vec<_> = run.cluster.replica_ids().collect();
    let lied = |kind: &Adversary| {
        let mine = ids.iter().filter(|id| run.cluster.adversary(**id) == Some(*kind));
        mine.map(|id| run.cluster.lies(*id)).sum()
    };
    liars.iter().map(lied).collect()
}

/// Tests each kind alone and checks that it was active.
fn bear_each(f: u32) {
    for kind in Adversary::ALL {
        let lies: u64 = seeds(0..12).flat_map(|seed| bear(f, &[kind], seed)).sum();
        assert!(lies > 0, "{kind} did nothing at f = {f}");
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn four_replicas_tolerate_each_adversary() {
    bear_each(1);
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn seven_replicas_tolerate_each_adversary() {
    bear_each(2);
}

/// Tests all pairs of kinds, including equal ones, in four parts.
fn bear_pairs(part: usize) {
    let pairs = Adversary::ALL.iter().enumerate();
    let pairs = pairs.flat_map(|(index, one)| Adversary::ALL[index..].iter().map(move |two| [*one, *two]));
    for (number, pair) in (0..).zip(pairs) {
        if number % 4 == part {
            for seed in seeds(0..4) {
                bear(2, &pair, seed * 1000 + number as u64);
            }
        }
    }
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn seven_replicas_tolerate_each_pair_of_adversaries_1() {
    bear_pairs(0);
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn seven_replicas_tolerate_each_pair_of_adversaries_2() {
    bear_pairs(1);
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn seven_replicas_tolerate_each_pair_of_adversaries_3() {
    bear_pairs(2);
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn seven_replicas_tolerate_each_pair_of_adversaries_4() {
    bear_pairs(3);
}

#[test]
#[ignore = "slow: tests/all slow"]
fn equal_seeds_have_equal_hashes_with_each_adversary() {
    for kind in Adversary::ALL {
        let hash = || {
            let mut run = Run::new(1, &[kind], 7);
            run.whole().expect("the run succeeds");
            run.cluster.hash()
        };
        assert_eq!(hash(), hash(), "{kind}");
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_primary_just_below_the_timeout_is_replaced_after_some_seconds() {
    let mut cluster = suffer(1, &[(0, Adversary::Slowness)], 10);
    assert_eq!(cluster.take_outcomes().len(), 10);
    assert!(cluster.lies(ReplicaId(0)) >= 20, "each batch was held back from each backup");
    assert_eq!(cluster.replica(ReplicaId(1)).expect("it is up").view(), View(1));
}

#[test]
#[ignore = "slow: tests/all slow"]
fn adversaries_have_different_names() {
    let names: BTreeSet<_> = Adversary::ALL.iter().map(|kind| kind.name()).collect();
    assert_eq!(names.len(), Adversary::ALL.len());
}

// The following tests exceed the number of tolerated faults. They check that the checkers work.

/// Runs a group with these faulty replicas on a reliable network, and submits an operation each second.
fn suffer(f: u32, liars: &[(u32, Adversary)], seconds: u64) -> Cluster<Ledger> {
    let mut setup = Setup::new(f, 1);
    setup.configuration.limits.checkpoint_period = 2;
    setup.configuration.limits.window = 4;
    let mut cluster = Cluster::new(setup, Ledger);
    for (id, kind) in liars {
        cluster.corrupt_as(ReplicaId(*id), *kind);
    }
    for name in 0..seconds {
        cluster.submit(ClientId(0), operation(name), Options::default()).expect("the window has room");
        cluster.run_for(Duration::from_secs(1));
    }
    cluster
}

fn violation(cluster: &Cluster<Ledger>) -> &Violation {
    cluster.violation().expect("a checker objects")
}

#[test]
#[ignore = "slow: tests/all slow"]
fn f_plus_1_equivocations_break_agreement() {
    use Adversary::{Equivocation, VotesForAll};
    let four = suffer(1, &[(0, Equivocation), (1, Equivocation)], 1);
    assert!(matches!(violation(&four), Violation::Order { .. }), "{}", violation(&four));
    let four = suffer(1, &[(0, Equivocation), (1, VotesForAll)], 1);
    assert!(matches!(violation(&four), Violation::Order { .. }), "{}", violation(&four));
    let seven = suffer(2, &[(0, Equivocation), (1, Equivocation), (2, Equivocation)], 1);
    assert!(matches!(violation(&seven), Violation::Order { .. }), "{}", violation(&seven));
    assert_eq!(suffer(1, &[(0, Equivocation)], 1).violation(), None, "one of four does not");
}

#[test]
#[ignore = "slow: tests/all slow"]
fn f_plus_1_faulty_replicas_can_execute_a_forged_request() {
    use Adversary::{StuffedBatches, VotesForAll};
    let cluster = suffer(1, &[(0, StuffedBatches), (1, VotesForAll)], 20);
    assert!(matches!(violation(&cluster), Violation::Unasked { .. }), "{}", violation(&cluster));
    assert_eq!(suffer(1, &[(0, StuffedBatches)], 20).violation(), None, "one of four has not");
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_wrong_result_of_2f_plus_1_replicas_is_detected() {
    let liars = [0, 1, 2].map(|id| (id, Adversary::WrongResults));
    let cluster = suffer(1, &liars, 1);
    assert!(matches!(violation(&cluster), Violation::Answer { .. }), "{}", violation(&cluster));
}

#[test]
#[ignore = "slow: tests/all slow"]
fn f_plus_1_equal_results_are_not_accepted() {
    assert_eq!(suffer(1, &[0, 1].map(|id| (id, Adversary::WrongResults)), 4).violation(), None);
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_result_with_a_wrong_batch_is_detected() {
    // The result of the second operation is correct, but the operation is not in the specified batch.
    let liars = [0, 1, 2].map(|id| (id, Adversary::WrongResults));
    let mut setup = Setup::new(1, 1);
    setup.client_settings.bundle_operations_max = 1;
    let mut cluster = Cluster::new(setup, Ledger);
    cluster.submit(ClientId(0), Bytes::from_static(b"00000000"), Options::default()).expect("room");
    cluster.settle();
    liars.into_iter().for_each(|(id, kind)| cluster.corrupt_as(ReplicaId(id), kind));
    cluster.submit(ClientId(0), Bytes::from_static(b"00000001"), Options::default()).expect("room");
    cluster.run_for(Duration::from_secs(1));
    assert!(matches!(violation(&cluster), Violation::Lost { .. }), "{}", violation(&cluster));
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_repeated_vote_is_not_a_contradiction() {
    let mut setup = Setup::new(1, 1);
    setup.weather.duplication = 500;
    let mut cluster = Cluster::new(setup, Ledger);
    let operation = Bytes::from_static(b"00000000");
    cluster.submit(ClientId(0), operation, Options::default()).expect("the window has room");
    cluster.run_for(Duration::from_secs(1));
    assert_eq!(cluster.violation(), None);
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_wrong_page_is_not_accepted() {
    let mut setup = Setup::new(1, 1);
    setup.configuration.limits.checkpoint_period = 2;
    setup.configuration.limits.window = 4;
    let mut cluster = Cluster::new(setup, Ledger);
    cluster.corrupt_as(ReplicaId(0), Adversary::WrongPages);
    for name in 0..12u64 {
        match name {
            0 => cluster.crash(ReplicaId(3)),
            6 => cluster.restart(ReplicaId(3)),
            _ => {}
        }
        cluster.submit(ClientId(0), operation(name), Options::default()).expect("the window has room");
        cluster.run_for(Duration::from_secs(1));
    }
    assert_eq!(cluster.violation(), None);
}

/// Recorded messages are useless after the keys were refreshed.
#[test]
#[ignore = "slow: tests/all slow"]
fn messages_with_tags_of_an_old_epoch_are_ignored() {
    let mut cluster = Cluster::new(Setup::new(1, 1).with_real_keys(), Ledger);
    cluster.corrupt(ReplicaId(3));
    for name in 0..8u64 {
        cluster.submit(ClientId(0), operation(name), Options::default()).expect("the window has room");
        cluster.run_for(Duration::from_millis(400));
        cluster.refresh_keys();
    }
    assert_eq!(cluster.violation(), None);
    assert_eq!(cluster.take_outcomes().len(), 8);
    assert_eq!(cluster.adversary(ReplicaId(3)), Some(Adversary::OldEpochs));
    assert!(cluster.lies(ReplicaId(3)) > 10);
    for id in (0..3).map(ReplicaId) {
        let mut ignored = cluster.replica(id).expect("it is up").ignored();
        assert!(ignored.any(|(reason, count)| reason == Ignored::Unproven && count > 3), "at {id}");
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn f_plus_1_silent_replicas_stop_the_group() {
    let mut run = Run::new(1, &[Adversary::Silence, Adversary::Silence], 0);
    let error = run.whole().expect_err("two of four cannot do without the others");
    assert!(error.contains("are answered"), "{error}");
}

/// The requests have a new incarnation each, so that none replaces another one. The group can't order them,
/// because two of four replicas are down.
#[test]
#[ignore = "slow: tests/all slow"]
fn a_client_that_floods_the_group_only_fills_its_own_queue() {
    let mut setup = Setup::new(1, 1);
    setup.settings.queue_requests_max = 16;
    let configuration = setup.configuration.clone();
    let mut cluster = Cluster::new(setup, Ledger);
    cluster.crash(ReplicaId(2));
    cluster.crash(ReplicaId(3));
    let client = Principal::Client(ClientId(0));
    let keys = keys(&configuration, client);
    for incarnation in 1..200_u64 {
        let operation = operation(incarnation);
        let body = Request { incarnation: Incarnation(incarnation), ..request(Timestamp::FIRST, operation) };
        for to in [0, 1].map(|id| Principal::Replica(ReplicaId(id))) {
            cluster.inject(client, to, Message::Request(body.clone()).proven_by(&keys, to));
        }
        cluster.run_for(Duration::from_millis(1));
    }
    assert_eq!(cluster.violation(), None);
    let held = cluster.replica(ReplicaId(1)).expect("it is up").footprint();
    let waiting = held.iter().find(|one| one.what == "waiting requests of one client").expect("counted");
    assert_eq!((waiting.held, waiting.most), (16, 16), "it was full");
}

#[test]
#[ignore = "slow: tests/all slow"]
fn backups_relay_only_some_requests_of_a_client_that_floods_all_of_them() {
    const REQUESTS: u64 = 500;
    let setup = Setup::new(1, 1);
    let configuration = setup.configuration.clone();
    let mut cluster = Cluster::new(setup, Ledger);
    cluster.take_sent();
    let client = Principal::Client(ClientId(0));
    let keys = keys(&configuration, client);
    for timestamp in (1..=REQUESTS).map(Timestamp) {
        let body = request(timestamp, operation(timestamp.0));
        for to in (0..4).map(|id| Principal::Replica(ReplicaId(id))) {
            cluster.inject(client, to, Message::Request(body.clone()).proven_by(&keys, to));
        }
    }
    cluster.run_for(Duration::from_millis(40));
    assert_eq!(cluster.violation(), None);
    let sent = cluster.take_sent().into_iter();
    let relayed = sent.filter(|sent| sent.from != client && matches!(sent.message, Message::Request(_)));
    let relayed = relayed.count() as u64;
    assert!((1..REQUESTS).contains(&relayed), "{relayed} of {} to three backups", 3 * REQUESTS);
}

#[test]
#[ignore = "slow: tests/all slow"]
fn messages_of_a_flooding_replica_are_limited() {
    let cluster = suffer(1, &[(3, Adversary::Flood)], 10);
    assert_eq!(cluster.violation(), None);
    let held = cluster.replica(ReplicaId(1)).expect("it is up").footprint();
    let votes = held.iter().find(|one| one.what == "votes for checkpoints").expect("counted");
    assert!(votes.held >= 4, "some of the flood is kept: {votes:?}");
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_replaced_checkpoint_vote_is_removed_with_its_signature() {
    // Replica 3 votes for the second checkpoint, then for many later ones, and then for the first, for which
    // there is no room. If the signature of another vote were removed instead, the second checkpoint would
    // become stable with an invalid certificate.
    for seed in 0..100 {
        let mut setup = Setup::new(1, 1);
        setup.seed = seed;
        setup.configuration.limits.checkpoint_period = 2;
        setup.configuration.limits.window = 4;
        setup.weather.delay_max = Duration::from_millis(20);
        let mut cluster = Cluster::new(setup, Ledger);
        cluster.corrupt_as(ReplicaId(3), Adversary::WrongCheckpoints);
        cluster.crash(ReplicaId(2));
        for name in 0..12u64 {
            cluster.submit(ClientId(0), operation(name), Options::default()).expect("the window has room");
            cluster.run_for(Duration::from_millis(10));
        }
        cluster.run_for(Duration::from_secs(5));
        let answered = cluster.take_outcomes().len();
        assert_eq!((cluster.violation(), answered), (None, 12), "seed {seed}");
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_replica_that_left_the_view_does_not_store_too_large_batches() {
    let mut setup = Setup::new(1, 1);
    let limits = &mut setup.configuration.limits;
    (limits.checkpoint_period, limits.window) = (2, 4);
    (limits.batch_bytes_max, limits.operation_bytes_max, limits.batch_operations_max) = (1024, 1024, 1);
    let configuration = setup.configuration.clone();
    let mut cluster = Cluster::new(setup, Ledger);
    cluster.crash(ReplicaId(0));
    cluster.submit(ClientId(0), Bytes::from_static(b"00000000"), Options::default()).expect("room");
    // By now, the three replicas have vouched for the request, but the timeout has not expired.
    cluster.run_for(Duration::from_millis(220));
    cluster.crash(ReplicaId(3)); // two replicas can leave the view, but not start the next one
    cluster.run_for(Duration::from_secs(1));
    assert!(cluster.replica(ReplicaId(1)).expect("it is up").is_changing());
    let primary = Principal::Replica(ReplicaId(0));
    let keys = keys(&configuration, primary);
    for sequence in (1..=4).map(Sequence) {
        let body = request(Timestamp::FIRST, Bytes::from(vec![7; 1 << 20]));
        let (sender, bytes) = (Principal::Client(ClientId(0)), wire::encode_request(&body));
        let proof = Proof::Authenticator(keys.authenticator(Domain::new(Kind::Request, 0), &bytes));
        let batch = wire::batch(1, false, [Unverified { sender, body, bytes, proof }].into());
        let body = Message::PrePrepare(PrePrepare { view: View(0), sequence, batch });
        let to = Principal::Replica(ReplicaId(1));
        let message = body.proven_by(&keys, to);
        // The message is repeated because the checker doesn't run after every step.
        (0..32).for_each(|_| cluster.inject(primary, to, message.clone()));
    }
    cluster.take_evidence();
    cluster.settle();
    assert_eq!(cluster.violation(), None);
    assert!(cluster.take_evidence().iter().all(|(_, what)| what.culprit() == Some(ReplicaId(0))));
}
