//! Tests the amount of data in a state transfer, the choice of sources, and malicious peers.
#![cfg(feature = "sim")]

use std::time::Duration;

use bytes::{Buf, BufMut, Bytes, BytesMut};
use quorate_pbft::{
    ClientId, Context, Evidence, Ignored, Misbehaviour, Options, Readiness, ReplicaId, Sequence, Service,
    State,
    crypto::Principal,
    message::{Data, Fetch, Message, Page, PageCursor, Proof, Space, Unverified, wire},
    sim::{Cluster, Sent, Setup, Weather},
};

use crate::fixtures::made;

const PAGE_BYTES: usize = 4096;
const LAGGARD: ReplicaId = ReplicaId(3);

/// A service whose operations fill `count` pages with pseudorandom bytes from `seed`, starting at `first`
/// with a distance of `stride`. Seed 0 clears them.
#[derive(Clone)]
struct Filler;

fn fill(seed: u64, first: u64, count: u64, stride: u64) -> Bytes {
    let mut operation = BytesMut::new();
    [seed, first, count, stride].into_iter().for_each(|number| operation.put_u64(number));
    operation.freeze()
}

impl Service for Filler {
    fn execute(&self, _: &Context, mut operation: &[u8], state: &mut State) -> Bytes {
        let [seed, first, count, stride] = std::array::from_fn(|_| operation.get_u64());
        let mut page = vec![0; PAGE_BYTES];
        for index in (0..count).map(|step| first + step * stride) {
            page[..8].copy_from_slice(&seed.to_be_bytes());
            page[8..16].copy_from_slice(&index.to_be_bytes());
            state.write(index, if seed == 0 { &[] } else { &page });
        }
        Bytes::new()
    }
}

fn setup() -> Setup {
    let mut setup = Setup::new(1, 1);
    setup.configuration.limits.checkpoint_period = 2;
    setup.configuration.limits.window = 4;
    setup
}

fn run(cluster: &mut Cluster<Filler>, operations: impl IntoIterator<Item = Bytes>) {
    for operation in operations {
        cluster.submit(ClientId(0), operation, Options::default()).expect("there is room");
        cluster.settle();
    }
}

/// Creates a group in which replica 3 has executed `before` but not `meanwhile`, and the others have already
/// deleted these batches.
fn lag(setup: Setup, before: Vec<Bytes>, meanwhile: Vec<Bytes>) -> Cluster<Filler> {
    let mut cluster = Cluster::new(setup, Filler);
    run(&mut cluster, before);
    for id in 0..3 {
        cluster.cut(Principal::Replica(ReplicaId(id)), Principal::Replica(LAGGARD));
    }
    run(&mut cluster, meanwhile);
    run(&mut cluster, (0..5).map(|number| fill(0, number, 0, 1))); // all operations are different
    cluster.take_sent();
    cluster.mend();
    cluster
}

/// Runs until replica 3 has caught up, and returns the messages.
fn catch_up(cluster: &mut Cluster<Filler>) -> Vec<Sent> {
    let goal = cluster.replica(ReplicaId(0)).expect("it is up").executed();
    let executed = |cluster: &Cluster<Filler>| cluster.replica(LAGGARD).expect("it is up").executed();
    for _ in 0..200 {
        if executed(cluster) == goal {
            break;
        }
        cluster.run_for(Duration::from_millis(50));
    }
    assert_eq!(cluster.violation(), None);
    assert_eq!(executed(cluster), goal);
    cluster.take_sent()
}

fn is_transfer(message: &Message) -> bool {
    matches!(message, Message::Fetch(_) | Message::MetaData(_) | Message::Data(_))
}

/// Returns the number of transferred bytes, including proofs and message headers.
fn moved(sent: &[Sent]) -> usize {
    let framed = |message: &Message| {
        let proof = Proof::Tag(quorate_pbft::crypto::Tag([1; 16]));
        let (sender, bytes) = (Principal::Replica(LAGGARD), wire::encode_body(message));
        wire::encode(&Unverified { sender, body: message.clone(), bytes, proof }).len()
    };
    sent.iter().map(|sent| &sent.message).filter(|message| is_transfer(message)).map(framed).sum()
}

/// Returns the transferred share of a state of 64 MiB in pages of 4 KiB, after 1 % of them changed.
fn moved_of_64_mib(change: Bytes) -> f64 {
    const PAGES: u64 = 1 << 14;
    let mut setup = setup();
    setup.settings.journal = false;
    let before = (0..8).map(|part| fill(1, part * PAGES / 8, PAGES / 8, 1)).collect();
    let mut cluster = lag(setup, before, vec![change]);
    let moved = moved(&catch_up(&mut cluster));
    #[expect(clippy::cast_precision_loss, reason = "a share of 64 MiB")]
    let share = moved as f64 / (PAGES as f64 * PAGE_BYTES as f64);
    println!("{moved} bytes moved, {:.3} % of the state", share * 100.0);
    share
}

#[test]
fn changing_one_percent_in_a_contiguous_range_transfers_little_more() {
    assert!(moved_of_64_mib(fill(2, 5000, 164, 1)) < 0.0105);
}

/// An even distribution is the worst case: no two of the pages share a partition of the lowest level.
#[test]
fn changing_one_percent_evenly_transfers_at_most_1_2_percent() {
    assert!(moved_of_64_mib(fill(2, 7, 163, 100)) < 0.012);
}

/// Each response takes longer than the initial timeout.
#[test]
fn the_state_can_be_transferred_over_a_slow_network() {
    let mut setup = setup();
    setup.settings.fetch_timeout = Duration::from_millis(100);
    let mut cluster = lag(setup, vec![], vec![fill(1, 0, 100, 3)]);
    let (delay_min, delay_max) = (Duration::from_millis(400), Duration::from_millis(450));
    cluster.set_weather(Weather { delay_min, delay_max, ..Weather::calm() });
    cluster.run_for(Duration::from_secs(30));
    catch_up(&mut cluster);
}

#[test]
fn all_sources_are_used_and_none_is_overloaded() {
    let setup = setup();
    let (all_max, each_max) = (setup.settings.fetches_max, setup.settings.fetches_per_source_max);
    let mut cluster = lag(setup, vec![], vec![fill(1, 0, 4000, 3)]);
    let sent = catch_up(&mut cluster);
    let mut open = [0; 3];
    let mut most = 0;
    for Sent { from, to, message, .. } in sent {
        match (message, from, to) {
            (Message::Fetch(_), _, Principal::Replica(source)) => open[source.index()] += 1,
            // Responses in flight count as outstanding, so this is an upper bound.
            (Message::MetaData(_) | Message::Data(_), Principal::Replica(source), _) => {
                open[source.index()] -= 1;
            }
            _ => continue,
        }
        assert!(open.iter().all(|open| *open <= each_max));
        assert!(open.iter().sum::<usize>() <= all_max);
        most = most.max(open.iter().sum());
    }
    assert_eq!(most, 3 * each_max, "all three were busy at once");
}

#[test]
fn the_transfer_rate_of_each_source_is_limited() {
    let mut setup = setup();
    setup.settings.fetch_bytes_per_second = 1 << 20;
    let mut cluster = lag(setup, vec![], vec![fill(1, 0, 1500, 1)]);
    cluster.run_for(Duration::from_secs(1));
    let given = |cluster: &mut Cluster<Filler>| moved(&cluster.take_sent());
    let first = given(&mut cluster);
    // From each of three sources: a burst, two responses in flight and the limit for a second.
    assert!((1 << 20..3 * (1_100_000 + (1 << 20) / 10 + (1 << 19))).contains(&first), "{first}");
    assert_eq!(cluster.replica(LAGGARD).expect("up").readiness(cluster.now()), Readiness::Transferring);
    catch_up(&mut cluster);
    let ignored = |id| cluster.replica(ReplicaId(id)).expect("up").ignored().collect::<Vec<_>>();
    let too_often = |id| ignored(id).iter().any(|(reason, _)| *reason == Ignored::TooOften);
    assert!(!(0..3).any(too_often), "a replica that keeps to the pace is never refused");
}

fn fetch_from(cluster: &mut Cluster<Filler>, setup: &Setup, from: ReplicaId, to: ReplicaId) {
    let (from, to) = (Principal::Replica(from), Principal::Replica(to));
    let sequence = Sequence(2);
    let body = Message::Fetch(Fetch { sequence, space: Space::Service, level: 0, indexes: vec![0; 64] });
    cluster.inject(from, to, made(&setup.configuration, from, to, body));
}

#[test]
fn a_peer_that_floods_requests_does_not_affect_others() {
    let mut setup = setup();
    setup.settings.fetch_bytes_per_second = 1 << 20;
    let mut cluster = Cluster::new(setup.clone(), Filler);
    run(&mut cluster, [fill(1, 0, 64, 1), fill(1, 64, 1, 1)]);
    cluster.take_sent();
    for _ in 0..1000 {
        fetch_from(&mut cluster, &setup, ReplicaId(3), ReplicaId(0));
    }
    fetch_from(&mut cluster, &setup, ReplicaId(2), ReplicaId(0));
    cluster.settle();
    let sent = cluster.take_sent();
    let answers = |to| {
        let to = Principal::Replica(ReplicaId(to));
        sent.iter().filter(|sent| sent.to == to && matches!(sent.message, Message::Data(_))).count()
    };
    // 64 pages take 256 KiB. Four responses use up the limit for a second, and a further one may start within
    // it.
    assert_eq!((answers(3), answers(2)), (5, 1));
    let ignored: Vec<_> = cluster.replica(ReplicaId(0)).expect("up").ignored().collect();
    assert!(ignored.contains(&(Ignored::TooOften, 995)), "{ignored:?}");
}

#[test]
fn a_replica_that_fetches_the_state_serves_none() {
    let setup = setup();
    let mut cluster =
        lag(setup.clone(), vec![fill(1, 0, 64, 1), fill(1, 64, 1, 1)], vec![fill(2, 0, 4000, 1)]);
    while !cluster.replica(LAGGARD).expect("up").is_transferring() {
        assert!(cluster.step());
    }
    cluster.take_sent();
    fetch_from(&mut cluster, &setup, ReplicaId(2), LAGGARD);
    let sent = catch_up(&mut cluster);
    let served = |sent: &Sent| sent.from == Principal::Replica(LAGGARD) && is_transfer(&sent.message);
    assert!(!sent.iter().any(|sent| served(sent) && !matches!(sent.message, Message::Fetch(_))));
}

#[test]
fn existing_and_deleted_pages_are_not_transferred() {
    let before = vec![fill(1, 0, 3000, 1)];
    let meanwhile = vec![fill(2, 100, 7, 1), fill(0, 500, 2000, 1)];
    let mut cluster = lag(setup(), before, meanwhile);
    let sent = catch_up(&mut cluster);
    let pages = sent.iter().filter_map(|sent| match &sent.message {
        Message::Data(data) => Some(data.pages.iter().filter(|page| page.at.space == Space::Service)),
        _ => None,
    });
    let mut pages: Vec<_> = pages.flatten().map(|page| page.at.index).collect();
    pages.sort_unstable();
    assert_eq!(pages, [100, 101, 102, 103, 104, 105, 106]);
    let state = cluster.replica(LAGGARD).expect("up").state();
    assert!((500..2500).all(|page| state.page(page).is_empty()));
}

#[test]
fn a_transfer_continues_from_the_disk_after_a_crash() {
    let mut cluster = lag(setup(), vec![fill(1, 0, 100, 1)], vec![fill(2, 0, 4000, 1)]);
    let data = |cluster: &mut Cluster<Filler>| {
        let sent = cluster.take_sent();
        sent.iter().filter(|sent| matches!(sent.message, Message::Data(_))).count()
    };
    let mut count = 0;
    while count < 20 {
        assert!(cluster.step());
        count += data(&mut cluster);
    }
    cluster.crash(LAGGARD);
    cluster.restart(LAGGARD);
    assert_eq!(cluster.replica(LAGGARD).expect("up").executed(), Sequence(1));
    catch_up(&mut cluster);
    cluster.crash(LAGGARD);
    cluster.restart(LAGGARD);
    assert_eq!(cluster.replica(LAGGARD).expect("up").state().page(3999).len(), PAGE_BYTES);
}

#[test]
fn a_replica_that_restarts_during_a_transfer_is_told_of_a_later_state() {
    let mut cluster = lag(setup(), vec![], vec![fill(2, 0, 400, 1)]);
    while !cluster.take_sent().iter().any(|sent| matches!(sent.message, Message::Data(_))) {
        assert!(cluster.step());
    }
    cluster.crash(LAGGARD);
    run(&mut cluster, (0..4).map(|number| fill(3, number, 1, 1)));
    cluster.restart(LAGGARD);
    let restarted = cluster.now();
    catch_up(&mut cluster);
    assert!(cluster.now().since(restarted) < Duration::from_secs(3));
}

#[test]
fn a_state_above_the_limit_is_reported_and_not_fetched() {
    let mut setup = setup();
    setup.settings.transfer_bytes_max = 1 << 20;
    let mut cluster = lag(setup, vec![], vec![fill(1, 0, 1000, 1)]);
    cluster.run_for(Duration::from_secs(5));
    let (sequence, bytes_max) = (Sequence(6), 1 << 20);
    let misbehaviour = Misbehaviour::StateTooLarge { sequence, bytes_max };
    let said = Evidence::Local { configuration: 0, misbehaviour };
    assert_eq!(cluster.take_evidence(), [(LAGGARD, said)]);
    let before = moved(&cluster.take_sent());
    assert!(before < 3 << 20, "it went on to fetch {before} bytes");
    // A later state can be smaller.
    run(&mut cluster, [fill(0, 0, 1000, 1), fill(1, 0, 1, 1), fill(1, 1, 1, 1), fill(1, 2, 1, 1)]);
    catch_up(&mut cluster);
    assert_eq!(cluster.replica(LAGGARD).expect("up").readiness(cluster.now()), Readiness::Ready);
}

#[test]
fn a_group_without_progress_is_not_ready() {
    let mut setup = setup();
    setup.settings.view_timeout_max = Duration::from_secs(2);
    let mut cluster = Cluster::new(setup, Filler);
    run(&mut cluster, [fill(1, 0, 1, 1)]);
    let readiness = |cluster: &Cluster<Filler>| {
        (0..2)
            .map(|id| cluster.replica(ReplicaId(id)).expect("up").readiness(cluster.now()))
            .collect::<Vec<_>>()
    };
    cluster.run_for(Duration::from_secs(10));
    assert_eq!(readiness(&cluster), [Readiness::Ready; 2], "nobody asks for anything");
    cluster.crash(ReplicaId(2));
    cluster.crash(ReplicaId(3));
    run(&mut cluster, [fill(1, 1, 1, 1)]);
    assert_eq!(readiness(&cluster), [Readiness::Ready; 2], "it has only begun");
    cluster.run_for(Duration::from_secs(3));
    assert_eq!(readiness(&cluster), [Readiness::Stalled; 2]);
    cluster.restart(ReplicaId(2));
    cluster.run_for(Duration::from_secs(20));
    assert_eq!(readiness(&cluster), [Readiness::Ready; 2], "three of four are enough");
}

/// An operator who restarts the replicas one after the other waits until each of them is ready.
#[test]
fn a_replica_is_ready_once_the_fetched_state_survives_a_crash() {
    for seed in 0..10 {
        let sync = (Duration::from_millis(50), Duration::from_millis(50));
        let mut cluster = lag(Setup { seed, sync, ..setup() }, vec![], vec![fill(1, 0, 100, 1)]);
        for readiness in [Readiness::Transferring, Readiness::Ready] {
            while cluster.replica(LAGGARD).expect("it is up").readiness(cluster.now()) != readiness {
                assert!(cluster.step());
            }
        }
        let fetched = cluster.replica(LAGGARD).expect("it is up").stable();
        cluster.crash(LAGGARD);
        cluster.restart(LAGGARD);
        assert!(cluster.replica(LAGGARD).expect("it is up").stable() >= fetched, "seed {seed}");
    }
}

#[test]
fn a_late_answer_to_another_fetch_is_no_lie() {
    let mut cluster = lag(setup(), vec![], vec![fill(1, 0, 2, 1)]);
    let of_pages = |sent: Sent| match sent.message {
        Message::Fetch(Fetch { sequence, space: Space::Service, level: 0, .. }) => {
            Some((sent.from, sent.to, sequence))
        }
        _ => None,
    };
    let (laggard, source, sequence) = (0..10_000)
        .find_map(|_| {
            cluster.step();
            cluster.take_sent().into_iter().find_map(of_pages)
        })
        .expect("it fetches pages 0 and 1");
    for indexes in [&[0, 2][..], &[0, 1, 2]] {
        let page = |index: &u64| Page {
            at: PageCursor { space: Space::Service, index: *index },
            bytes: vec![1].into(),
        };
        let late = Message::Data(Data { sequence, pages: indexes.iter().map(page).collect() });
        cluster.inject(source, laggard, made(&setup().configuration, source, laggard, late));
    }
    catch_up(&mut cluster);
    assert_eq!(cluster.take_evidence(), []);
}
