//! Tests the rules for upgrading the service of a group to a new version.
#![cfg(feature = "sim")]

use std::{collections::BTreeSet, ops::RangeInclusive, time::Duration};

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Context, Input, JournalPosition, Limits, Readiness, Record, RecoveryFailed, Replica, Service,
    State, View, group::Group, message::Message, sim::Setup,
};

use crate::fixtures::replica;
use crate::net::{DELAY, Net, SECOND};

/// A sum. Each version keeps it in a page of its own.
#[derive(Clone, Debug)]
pub(crate) struct Sum {
    versions: RangeInclusive<u32>,
    /// The version whose step of migration panics.
    broken: Option<u32>,
}

pub(crate) const fn sum(versions: RangeInclusive<u32>) -> Sum {
    Sum { versions, broken: None }
}

impl Service for Sum {
    fn versions(&self) -> RangeInclusive<u32> {
        self.versions.clone()
    }

    fn migrate(&self, from: u32, to: u32, state: &mut State) {
        let number = state.page(from.into()).to_vec();
        state.write(from.into(), &[]);
        assert_ne!(self.broken, Some(to), "this step is broken");
        state.write(to.into(), &number);
    }

    fn execute(&self, context: &Context, _: &[u8], state: &mut State) -> Bytes {
        let page = context.version.into();
        let next = state.page(page).try_into().map_or(0, u64::from_be_bytes) + 1;
        state.write(page, &next.to_be_bytes());
        Bytes::copy_from_slice(&next.to_be_bytes())
    }
}

pub(crate) fn setup() -> Setup {
    let mut setup = Setup::new(1, 1);
    setup.configuration.limits = Limits { checkpoint_period: 8, window: 32, ..Limits::default() };
    setup
}

/// Adds one; returns the sum if the group answers in time.
pub(crate) fn add(net: &mut Net<Sum>, time: Duration) -> Option<u64> {
    Some(u64::from_be_bytes(net.ask(b"+1", time)?[..].try_into().expect("8 bytes")))
}

fn versions(net: &Net<Sum>) -> BTreeSet<u32> {
    net.replicas.iter().map(Replica::version).collect()
}

/// The operator upgrades three replicas, goes back to the former build on one of them, and then another
/// primary is elected. Only two replicas support version 1, so it must not be ordered.
#[test]
fn a_build_that_was_taken_back_does_not_count_as_support() {
    for pause in [Duration::ZERO, SECOND, 20 * SECOND] {
        for back in 1..4 {
            let mut net = Net::new(setup(), [(); 4].map(|()| sum(0..=0)), None);
            for id in 1..4 {
                net.restart(id, sum(0..=1));
                net.run_for(3 * SECOND);
            }
            net.restart(back, sum(0..=0));
            net.run_for(pause);
            for down in 0..4 {
                net.fate =
                    Box::new(move |from, to, _| (![from, to].contains(&replica(down))).then_some(DELAY));
                net.run_for(SECOND);
                assert!(
                    add(&mut net, 60 * SECOND).is_some(),
                    "{back} was taken back, {down} is disconnected"
                );
                net.fate = Box::new(|_, _, _| Some(DELAY));
                net.run_for(5 * SECOND);
            }
            assert_eq!(versions(&net), [0].into());
            [0, back].into_iter().for_each(|id| net.restart(id, sum(0..=1)));
            net.run_for(5 * SECOND);
            assert!(add(&mut net, 60 * SECOND).is_some());
            net.run_for(5 * SECOND);
            assert_eq!(versions(&net), [1].into());
        }
    }
}

/// With fewer, the group would wait for their votes in vain.
#[test]
fn a_version_needs_three_replicas_that_support_it_now() {
    let mut net = Net::new(setup(), [0..=1, 0..=1, 0..=1, 0..=0].map(sum), None);
    net.run_for(3 * SECOND);
    net.restart(2, sum(0..=0));
    net.run_for(20 * SECOND);
    (1..=5).for_each(|number| assert_eq!(add(&mut net, SECOND), Some(number)));
    assert!(net.replicas.iter().all(|replica| (replica.version(), replica.view()) == (0, View(0))));
}

#[test]
fn a_supporter_that_fails_just_before_the_switch_costs_one_view() {
    for (old, down) in (0..4).flat_map(|old| (1..4).map(move |step| (old, (old + step) % 4))) {
        let mut net = Net::new(setup(), [0, 1, 2, 3].map(|id| sum(0..=u32::from(id != old))), None);
        net.run_for(3 * SECOND);
        net.filter(move |from, to, _| ![from, to].contains(&down));
        assert_eq!(add(&mut net, 60 * SECOND), Some(1));
        let group = Group::new(&net.configuration);
        let next = (1..4).map(View).find(|view| group.primary(*view).0 != down).unwrap();
        assert!(net.replicas[old as usize].view() <= next, "{old} is old, {down} is down");
    }
}

#[test]
fn a_build_that_was_just_taken_back_does_not_vote_for_the_version() {
    let mut net = Net::new(setup(), [0..=1, 0..=1, 0..=1, 0..=0].map(sum), None);
    net.run_for(3 * SECOND);
    net.restart(2, sum(0..=0));
    assert_eq!(add(&mut net, 60 * SECOND), Some(1));
    assert_eq!(versions(&net), [0].into());
}

/// Whatever build a replica voted with, its vote stays true: the former build refuses the journal.
#[test]
fn a_journal_with_a_vote_for_a_version_needs_that_version() {
    let mut net = Net::new(setup(), [(); 4].map(|()| sum(0..=1)), None);
    net.run_for(3 * SECOND);
    // No replica gets enough COMMITs, so the batch with version 1 is not executed.
    net.fate = Box::new(|_, _, message| (!matches!(message, Message::Commit(_))).then_some(DELAY));
    assert_eq!(add(&mut net, Duration::from_millis(100)), None);
    for id in 0..4 {
        assert_eq!(net.replicas[id].version(), 0);
        let back = net.recover(id, sum(0..=0), &net.journals[id]).map(drop);
        assert_eq!(back, Err(RecoveryFailed::Version { version: 1 }));
        net.recover(id, sum(0..=1), &net.journals[id]).expect("it was written by this build");
    }
}

/// The checkpoints become stable late, so the next copy may have a state from before the switch.
#[test]
#[ignore = "slow: tests/all seeds"]
fn journals_soon_need_only_the_current_version() {
    for late in 0..24 {
        let mut setup = setup();
        setup.settings.snapshot_bytes_min = 1 << 30; // no copy is due for another reason
        let mut net = Net::new(setup, [(); 4].map(|()| sum(0..=0)), None);
        net.fate = Box::new(move |_, _, message| match message {
            Message::Checkpoint(_) => Some(DELAY * late),
            _ => Some(DELAY),
        });
        (0..10 + late).for_each(|_| assert!(add(&mut net, SECOND).is_some()));
        (0..4).for_each(|id| net.restart(id, sum(0..=1)));
        net.run_for(3 * SECOND);
        for _ in 0..80 {
            add(&mut net, SECOND).expect("the group goes on");
            for id in 0..4 {
                let oldest = net.replicas[id].oldest_version();
                let next = net.recover(id, sum(1..=1), &net.journals[id]).map(drop);
                assert_eq!(
                    next,
                    if oldest == 1 { Ok(()) } else { Err(RecoveryFailed::Version { version: 0 }) }
                );
            }
        }
        let oldest: Vec<_> = net.replicas.iter().map(Replica::oldest_version).collect();
        assert_eq!(oldest, [1; 4], "late by {late} messages");
    }
}

/// All replicas transform their pages in the same batch, also those that restart there or fetch the state.
#[test]
fn a_step_of_migration_happens_once_on_every_replica() {
    let mut net = Net::new(setup(), [(); 4].map(|()| sum(0..=0)), None);
    (1..=20).for_each(|number| assert_eq!(add(&mut net, SECOND), Some(number)));
    (0..4).for_each(|id| net.restart(id, sum(0..=1)));
    net.run_for(3 * SECOND);
    // One replica is away when the version changes, and has to fetch the state.
    net.fate = Box::new(|from, to, _| (![from, to].contains(&replica(3))).then_some(DELAY));
    for number in 21..=80 {
        assert_eq!(add(&mut net, SECOND), Some(number));
        let restarted = net.recover(1, sum(0..=1), &net.journals[1]).expect("the build knows the versions");
        let behind = net.replicas[1].executed().0 - restarted.executed().0;
        let page = restarted.state().page(restarted.version().into());
        assert_eq!(page, (number - behind).to_be_bytes(), "after a restart");
    }
    net.fate = Box::new(|_, _, _| Some(DELAY));
    net.run_for(20 * SECOND);
    assert_eq!(add(&mut net, SECOND), Some(81));
    net.run_for(SECOND);
    for replica in &net.replicas {
        assert_eq!((replica.version(), replica.state().page(0)), (1, &[][..]));
        assert_eq!(replica.state().page(1), 81u64.to_be_bytes());
    }
}

/// The group keeps the former version, and the next one can do better.
#[test]
fn a_step_of_migration_that_panics_changes_nothing() {
    let mut net = Net::new(setup(), [(); 4].map(|()| sum(0..=0)), None);
    assert_eq!(add(&mut net, SECOND), Some(1));
    (0..4).for_each(|id| net.restart(id, Sum { versions: 0..=1, broken: Some(1) }));
    net.run_for(3 * SECOND);
    (2..=20).for_each(|number| assert_eq!(add(&mut net, SECOND), Some(number)));
    assert_eq!(versions(&net), [0].into());
    (0..4).for_each(|id| net.restart(id, Sum { versions: 0..=2, broken: Some(1) }));
    net.run_for(3 * SECOND);
    (21..=40).for_each(|number| assert_eq!(add(&mut net, SECOND), Some(number)));
    assert_eq!(versions(&net), [2].into());
}

/// Journals of earlier builds contain marks of former configurations, which new members do not know.
#[test]
fn a_client_that_only_the_primary_has_marked_is_served_while_a_replica_is_down() {
    let mut net = Net::new(setup(), [(); 4].map(|()| sum(0..=0)), None);
    let marks = Record::Marks { bound: vec![ClientId(0)], suspected: vec![] };
    net.journals[0].insert(JournalPosition(1), marks);
    net.restart(0, sum(0..=0));
    assert!(net.replicas[0].is_primary() && net.replicas[0].has_marked(ClientId(0)));
    net.fate = Box::new(|from, to, _| (![from, to].contains(&replica(1))).then_some(DELAY));
    assert_eq!(add(&mut net, 5 * SECOND), Some(1));
}

#[test]
fn a_replica_without_the_version_is_outdated_and_continues_with_a_newer_build() {
    let mut net = Net::new(setup(), [0..=1, 0..=1, 0..=1, 0..=0].map(sum), None);
    net.run_for(3 * SECOND);
    (1..=4).for_each(|number| assert_eq!(add(&mut net, SECOND), Some(number)));
    net.run_for(SECOND);
    assert_eq!(net.replicas[3].missing_version(), Some(1));
    assert!(net.recover(3, sum(0..=0), &net.journals[3]).is_err());
    net.restart(3, sum(0..=1));
    net.run_for(SECOND);
    assert_eq!(net.replicas[3].readiness(net.now), Readiness::Ready);
    assert_eq!(versions(&net), [1].into());
}

/// A restart executes the batch with the failed step again, whether or not a checkpoint has followed it.
#[test]
fn every_build_with_the_former_version_starts_after_a_failed_step() {
    for last in [2, 3, 9, 20] {
        let mut net = Net::new(setup(), [(); 4].map(|()| sum(0..=0)), None);
        assert_eq!(add(&mut net, SECOND), Some(1));
        let broken = Sum { versions: 0..=1, broken: Some(1) };
        (0..4).for_each(|id| net.restart(id, broken.clone()));
        net.run_for(3 * SECOND);
        (2..=last).for_each(|number| assert_eq!(add(&mut net, SECOND), Some(number)));
        net.run_for(SECOND);
        // A crash can take the record of the failure, and earlier builds wrote none.
        let is_failure =
            |record: &Record| matches!(record, Record::Checkpoint { state, .. } if state.0 == [0; 32]);
        let failure = net.journals[3].iter().find(|(_, record)| is_failure(record)).expect("it is recorded");
        let failure = *failure.0;
        net.journals[3].split_off(&failure);
        // The others have to forget how long that journal was.
        net.filter(|_, _, _| false);
        net.run_for(2 * DELAY);
        net.filter(|_, _, _| true);
        (0..4).for_each(|id| net.restart(id, broken.clone()));
        net.run_for(3 * SECOND);
        for (id, versions) in (0..4).flat_map(|id| [0..=0, 0..=1, 0..=2].map(|versions| (id, versions))) {
            let started = net.recover(id, sum(versions), &net.journals[id]).expect("it has version 0");
            assert_eq!((started.version(), started.state().page(0)), (0, &last.to_be_bytes()[..]));
        }
        (0..4).for_each(|id| net.restart(id, sum(0..=2)));
        net.run_for(3 * SECOND);
        (last + 1..last + 20).for_each(|number| assert_eq!(add(&mut net, SECOND), Some(number)));
        assert_eq!(versions(&net), [2].into());
    }
}

#[test]
fn an_empty_batch_switches_the_version_only_for_builds_that_support_it() {
    let mut net = Net::new(setup(), [(); 4].map(|()| sum(0..=0)), None);
    assert_eq!(add(&mut net, SECOND), Some(1));
    (0..3).for_each(|id| net.restart(id, sum(0..=1)));
    net.run_for(3 * SECOND);
    net.replicas[0].handle(net.now, Input::HurryCheckpoint);
    net.run_for(5 * SECOND);
    assert_eq!(net.replicas[0].version(), 1);
    assert_eq!((net.replicas[3].version(), net.replicas[3].missing_version()), (0, Some(1)));
    net.restart(3, sum(0..=1));
    assert_eq!(add(&mut net, SECOND), Some(2));
    net.run_for(5 * SECOND);
    assert_eq!(net.replicas[3].state().page(1), 2u64.to_be_bytes());
}

/// Three replicas have executed a step that panics, and the fourth one does not have its version.
fn after_a_failed_step(mut lose: impl FnMut(u32, u32, &Message) -> bool + 'static) -> Net<Sum> {
    let mut net = Net::new(setup(), [(); 4].map(|()| sum(0..=0)), None);
    assert_eq!(add(&mut net, SECOND), Some(1));
    net.filter(move |from, to, message| !lose(from, to, message));
    (0..3).for_each(|id| net.restart(id, Sum { versions: 0..=1, broken: Some(1) }));
    net.run_for(3 * SECOND);
    assert_eq!(add(&mut net, SECOND), Some(2));
    net.run_for(10 * SECOND);
    net
}

#[test]
fn a_replica_with_the_former_build_goes_on_after_a_failed_step() {
    let mut net = after_a_failed_step(|_, _, _| false);
    assert_eq!(net.replicas[3].readiness(net.now), Readiness::Ready);
    net.restart(3, sum(0..=0));
    net.filter(|from, to, _| from != 1 && to != 1);
    assert_eq!(add(&mut net, 5 * SECOND), Some(3));
}

#[test]
fn one_replica_cannot_make_another_one_leave_out_a_step() {
    let net = after_a_failed_step(|from, to, message| {
        matches!(message, Message::Versions(_)) && from > 0 && to == 3
    });
    assert_eq!(net.replicas[3].missing_version(), Some(1));
}

/// Replicas that have gone on to a later version prove nothing about the step before it.
#[test]
fn a_replica_stays_outdated_when_a_later_step_has_worked() {
    let mut net = after_a_failed_step(|_, to, message| matches!(message, Message::Versions(_)) && to == 3);
    (0..3).for_each(|id| net.restart(id, sum(0..=2)));
    net.run_for(3 * SECOND);
    assert_eq!(add(&mut net, 5 * SECOND), Some(3));
    net.filter(|_, _, _| true);
    net.run_for(10 * SECOND);
    assert_eq!((net.replicas[0].version(), net.replicas[3].missing_version()), (2, Some(1)));
}

/// Its step works, so it must not execute the batch.
#[test]
fn a_mended_build_agrees_with_the_group_although_it_has_missed_the_failed_step() {
    for is_away in [false, true] {
        let mut net = after_a_failed_step(move |from, to, _| is_away && (from == 3 || to == 3));
        net.restart(3, sum(0..=2));
        net.filter(|_, _, _| true);
        net.run_for(10 * SECOND);
        assert_eq!(versions(&net), [0].into());
        net.filter(|from, to, _| from != 1 && to != 1);
        assert_eq!(add(&mut net, 5 * SECOND), Some(3));
    }
}
