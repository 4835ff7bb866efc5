use super::*;
use crate::group::Configuration;

/// What a replica of four concludes from these clocks; the first one is its own.
fn span(shown: [Option<u64>; 4]) -> Span {
    let group = Group::new(&Configuration::fixture(1, 0));
    let mut clocks = Clocks::new(&group, ReplicaId(0), 0);
    for (id, unix) in group.replicas().zip(shown) {
        unix.into_iter().for_each(|unix| clocks.note(id, unix, Instant(0)));
    }
    clocks.span(&group, Instant(0))
}

#[test]
fn three_clocks_decide_whatever_the_fourth_shows() {
    for wrong in [None, Some(0), Some(100), Some(u64::MAX)] {
        let Span { earliest, latest } = span([Some(100), Some(101), Some(102), wrong]);
        assert!((100..=102).contains(&earliest) && (100..=102).contains(&latest), "{wrong:?}");
    }
    assert_eq!(span([Some(7), Some(100), None, None]), Span { earliest: 7, latest: 7 });
}

#[test]
fn a_correct_primary_is_accepted_whatever_the_clocks_show_and_a_faulty_replica_tells() {
    for (a, b, c) in (0..64).map(|clocks| (clocks / 16, clocks / 4 % 4, clocks % 4)) {
        for (to_primary, to_backup) in (0..25).map(|lies| (lies / 5, lies % 5)) {
            let primary = span([Some(a), Some(b), Some(c), Some(to_primary)]);
            let backup = span([Some(b), Some(a), Some(c), Some(to_backup)]);
            assert!(primary.earliest <= backup.latest, "clocks {a} {b} {c}, lies {to_primary} {to_backup}");
        }
    }
}

#[test]
fn three_clocks_overrule_a_wrong_one_of_its_own() {
    assert_eq!(span([Some(7), Some(100), Some(101), None]), Span { earliest: 100, latest: 100 });
}

#[test]
fn the_clocks_of_learners_do_not_count() {
    let group = Group::new(&Configuration { f: 1, ..Configuration::fixture(2, 0) });
    let mut clocks = Clocks::new(&group, ReplicaId(0), 0);
    group.members().for_each(|id| clocks.note(id, if group.has(id) { 100 } else { 900 }, Instant(0)));
    assert_eq!(clocks.span(&group, Instant(0)), Span { earliest: 100, latest: 100 });
}

const SECOND: u64 = 1000 * NANOS_PER_MS;

#[test]
fn later_readings_do_not_prolong_a_step() {
    let mut clocks = Clocks::new(&Group::new(&Configuration::fixture(1, 0)), ReplicaId(0), 0);
    let steps = [0, 2, 3].map(|second| {
        let now = Instant(second * SECOND);
        clocks.note(ReplicaId(0), (60 + second) * SECOND, now);
        clocks.readings[0].unwrap().recent_step(now) / SECOND
    });
    assert_eq!(steps, [60, 60, 0]);
}

#[cfg(feature = "sim")]
mod of_a_replica {
    use super::*;
    use crate::crypto::{Keychain, Principal};
    use crate::service::{Context, State};
    use crate::{membership::Chain, replica::Start};

    struct Idle;

    impl Service for Idle {
        fn execute(&self, _: &Context, _: &[u8], _: &mut State) -> bytes::Bytes {
            bytes::Bytes::new()
        }
    }

    /// Replica 0, which knows that all clocks show second 100.
    fn replica() -> Replica<Idle> {
        let (genesis, me) = (Configuration::fixture(1, 0), ReplicaId(0));
        let keys = Keychain::fast(genesis.scope(), genesis.public_keys(), Principal::Replica(me));
        let mut replica = Replica::open(Start::new(Chain::new(genesis), me, keys, []), Idle).unwrap();
        replica.on_clock(Instant(0), 100 * SECOND);
        (1..4).for_each(|id| replica.hear_clock(ReplicaId(id), 100_000, Freshness::Recent));
        replica
    }

    #[test]
    fn two_others_have_to_respond_after_a_pause_or_a_jump() {
        for (now, unix, is_unsure) in [(5, 105, false), (60, 160, true), (0, 160, true)] {
            let mut replica = replica();
            replica.on_clock(Instant(now * SECOND), unix * SECOND);
            let waits = [(1, Freshness::Recent), (2, Freshness::Latest), (3, Freshness::Recent)].map(
                |(id, freshness)| {
                    replica.hear_clock(ReplicaId(id), unix * 1000, freshness);
                    replica.awaits_clocks()
                },
            );
            assert_eq!(waits, [is_unsure, is_unsure, false], "second {unix} at {now}");
        }
    }

    #[test]
    fn a_status_without_a_stamp_counts_only_with_a_later_time() {
        for (second, shown) in [(99, 110), (100, 110), (101, 101)] {
            let mut replica = replica();
            replica.now = Instant(10 * SECOND);
            replica.hear_clock(ReplicaId(1), second * 1000, Freshness::Unknown);
            assert_eq!(replica.clocks.readings[1].unwrap().now(replica.now), shown * SECOND);
        }
    }

    #[test]
    fn a_time_counts_against_the_primary_beyond_half_of_the_limit() {
        let are_wrong = [94, 95, 105, 106].map(|second| replica().is_mistimed(Sequence(1), second * SECOND));
        assert_eq!(are_wrong, [true, false, false, true]);
    }
}
