//! One batch asks for an early checkpoint, once all members can follow it, and not too often.

use std::{cell::Cell, collections::BTreeSet, rc::Rc, time::Duration};

use bytes::Bytes;
use quorate_pbft::{
    Context, Input, Record, ReplicaId, Sequence, Service, State, View,
    message::{Batch, Message, PrePrepare, wire},
    sim::{Adversary, Setup},
};

use super::{Load, MS, SECOND, replica};
use crate::{
    fixtures::made,
    net::{DELAY, Net},
};

/// Each operation writes another page of 4 KiB. One of 9 bytes asks for a checkpoint.
#[derive(Clone, Copy, Debug)]
struct Pages {
    is_reversible: bool,
}

const FINAL: Pages = Pages { is_reversible: false };
const REVERSIBLE: Pages = Pages { is_reversible: true };
const PROVE: &[u8; 9] = b"prove now";

impl Service for Pages {
    fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
        state.write(u16::from_be_bytes([operation[6], operation[7]]).into(), &[1; 4096]);
        Bytes::new()
    }

    fn wants_checkpoint(&self, operation: &[u8]) -> bool {
        operation.len() == PROVE.len()
    }

    fn is_reversible(&self) -> bool {
        self.is_reversible
    }
}

/// Sizes are scaled down: a batch has four operations, and the limit is 128 KiB.
#[test]
fn a_full_queue_gets_its_checkpoint() {
    let mut setup = Setup::new(1, 1);
    setup.configuration.limits.batch_operations_max = 4;
    setup.settings.snapshot_bytes_min = 32 << 10;
    let mut load = Load::new(setup, FINAL, &[(64, 8)]);
    load.cluster.set_work(MS / 100, MS / 100);
    let first = loop {
        load.work(MS);
        if let Some(backup) = load.cluster.replica(ReplicaId(0)).unwrap().backup() {
            break backup.into_state();
        }
    };
    let kib = first.pages().count() * 4;
    assert!(kib <= 3 * 128, "{kib} KiB were written before the first checkpoint, with a limit of 128 KiB");
}

#[test]
fn early_checkpoints_on_busy_machines_keep_the_primary() {
    let mut load = Load::new(Setup::new(1, 1), FINAL, &[]);
    load.cluster.set_processing(Duration::from_micros(700));
    let longest = (0..50).map(|call| load.ask(if call % 5 == 0 { PROVE.len() } else { 8 })).max().unwrap();
    let primary = load.cluster.replica(ReplicaId(0)).unwrap();
    assert_eq!((load.view(), primary.executed(), primary.stable()), (0, Sequence(50), Sequence(46)));
    assert!(longest < 50 * MS, "{longest:?}");
}

/// The checkpoints that replica 1 announces in a second, as long as the first primary leads.
fn checkpoints_in_a_second(load: &mut Load<Pages>) -> usize {
    let mut checkpoints = BTreeSet::new();
    load.cluster.take_sent();
    for _ in 0..100 {
        load.work(10 * MS);
        if load.view() > 0 {
            break;
        }
        let own = load.cluster.take_sent().into_iter().filter(|sent| sent.from == replica(1));
        checkpoints.extend(own.filter_map(|sent| match sent.message {
            Message::Checkpoint(checkpoint) => Some(checkpoint.sequence),
            _ => None,
        }));
    }
    checkpoints.len()
}

fn without_periodic_checkpoints() -> Setup {
    let mut setup = Setup { sync: (2 * MS, 2 * MS), ..Setup::new(1, 1) };
    (setup.configuration.limits.checkpoint_period, setup.configuration.limits.window) = (512, 1024);
    setup
}

#[test]
fn a_correct_primary_stays_within_the_limit_of_the_backups() {
    let mut load = Load::new(without_periodic_checkpoints(), FINAL, &[(1, PROVE.len())]);
    let checkpoints = checkpoints_in_a_second(&mut load);
    assert!((12..=20).contains(&checkpoints) && load.view() == 0, "{checkpoints} in view {}", load.view());
    load.clients.clear();
    load.work(SECOND);
    let primary = load.cluster.replica(ReplicaId(0)).unwrap();
    assert_eq!(primary.stable(), primary.executed(), "the last wish was granted, too");
}

#[test]
fn backups_limit_a_primary_that_marks_every_batch() {
    let mut load = Load::new(without_periodic_checkpoints(), FINAL, &[(1, 8)]);
    load.cluster.corrupt_as(ReplicaId(0), Adversary::WrongCheckpoints);
    let checkpoints = checkpoints_in_a_second(&mut load);
    assert!((1..=40).contains(&checkpoints), "{checkpoints}");
}

fn has_marked_batch(net: &Net<Pages>, id: usize) -> bool {
    let is_marked =
        |record: &Record| matches!(record, Record::PrePrepared(it) if it.batch.version == Batch::CHECKPOINT);
    net.journals[id].values().any(is_marked)
}

/// Asks for a checkpoint, and returns the stable one.
fn prove(net: &mut Net<Pages>) -> Sequence {
    net.ask(PROVE, 5 * SECOND).expect("the group answers");
    net.run_for(SECOND);
    net.replicas[1].stable()
}

#[test]
fn a_group_switches_only_when_all_its_members_can() {
    let mut net = Net::new(Setup::new(1, 1), [FINAL, FINAL, FINAL, REVERSIBLE], None);
    net.run_for(2 * SECOND);
    assert_eq!(prove(&mut net), Sequence(128));

    // It may go back to an earlier build while it is silent.
    net.restart(3, FINAL);
    net.run_for(2 * SECOND);
    net.filter(|from, _, _| from != 3);
    net.run_for(20 * SECOND);
    assert_eq!(prove(&mut net), Sequence(256));
    assert!(!has_marked_batch(&net, 0));

    net.filter(|_, _, _| true);
    net.run_for(2 * SECOND);
    assert_eq!(prove(&mut net), Sequence(257));

    // From now on, nobody has to say anything, even after a restart.
    net.filter(|from, _, _| from != 3);
    (0..3).for_each(|id| net.restart(id, FINAL));
    assert_eq!(prove(&mut net), Sequence(258));
}

#[test]
fn a_lying_primary_cannot_switch_a_group_with_a_member_that_has_to_stay() {
    for (last, votes) in [(FINAL, true), (REVERSIBLE, false)] {
        let mut net = Net::new(Setup::new(1, 1), [FINAL, FINAL, FINAL, last], None);
        net.run_for(2 * SECOND);
        let has_voted = Rc::new(Cell::new(false));
        let seen = Rc::clone(&has_voted);
        net.filter(move |_, to, message| {
            seen.set(seen.get() || matches!(message, Message::Prepare(_)));
            to != 0
        });
        let batch = wire::batch_of_version(Batch::CHECKPOINT, net.now.0, false, [].into());
        let lie = Message::PrePrepare(PrePrepare { view: View(0), sequence: Sequence(1), batch });
        for to in 1..4 {
            let message = made(&net.configuration, replica(0), replica(to), lie.clone());
            net.replicas[to as usize].handle(net.now, Input::Message(message));
        }
        net.run_for(10 * DELAY);
        assert_eq!(has_voted.get(), votes, "{last:?}");
    }
}

#[test]
fn a_group_that_has_to_stay_reversible_gets_its_checkpoint_in_one_round() {
    let mut net = Net::new(Setup::new(1, 1), [REVERSIBLE; 4], None);
    net.run_for(2 * SECOND);
    net.ask(PROVE, SECOND).expect("the group answers");
    assert!(
        net.run_until(2 * DELAY, |net| net.replicas.iter().all(|replica| replica.stable() == Sequence(128)))
    );
}
