//! Tests the copies of the state in the journal, which are written in parts while the replica continues to
//! work. A restart must succeed after a crash at any time.
#![cfg(feature = "sim")]

use std::{collections::BTreeSet, time::Duration};

use bytes::Bytes;
use quorate_pbft::{
    Context, Input, JournalPosition, Record, Replica, Sequence, Service, Settings, State,
    journal::encode_record, sim::Setup,
};

use crate::net::{DELAY, Journal, Net, SECOND};

/// Fills one of 64 pages with each operation.
#[derive(Clone, Copy, Debug)]
struct Pages {
    /// The length of a page in words of 8 bytes.
    words: usize,
}

const LARGE: Pages = Pages { words: 2048 };

impl Service for Pages {
    fn execute(&self, context: &Context, _: &[u8], state: &mut State) -> Bytes {
        let number = context.sequence.0;
        state.write(number % 64, &number.to_be_bytes().repeat(self.words));
        Bytes::new()
    }

    fn wants_checkpoint(&self, operation: &[u8]) -> bool {
        operation == b"prove"
    }
}

/// A group whose disks are slow, and which copies its state after this many bytes.
fn net(service: Pages, snapshot_bytes_min: u64) -> Net<Pages> {
    let mut setup = Setup::new(1, 1);
    (setup.configuration.limits.checkpoint_period, setup.configuration.limits.window) = (4, 16);
    setup.settings = Settings { snapshot_bytes_min, ..Settings::default() };
    let mut net = Net::new(setup, [service; 4], None);
    net.sync = Duration::from_micros(50);
    net
}

/// Executes an operation on all replicas.
fn operate(net: &mut Net<Pages>) {
    net.ask(b"next", SECOND).expect("the group goes on");
    net.run_for(Duration::from_millis(1));
}

fn pages_of(journal: &Journal) -> usize {
    journal.values().filter(|record| matches!(record, Record::SnapshotPages { .. })).count()
}

/// Returns whether the state of a replica is correct after its last batch.
fn is_right(replica: &Replica<Pages>) -> bool {
    let executed = replica.executed().0;
    let last = (1..=executed).rev().take(64);
    last.into_iter()
        .all(|number| replica.state().page(number % 64) == number.to_be_bytes().repeat(LARGE.words))
}

#[test]
fn the_state_is_copied_in_parts_and_a_restart_always_succeeds() {
    let mut net = net(LARGE, u64::MAX);
    for _ in 0..70 {
        operate(&mut net);
    }
    let me = 2;
    assert_eq!(pages_of(&net.journals[me]), 0, "nobody asked for a copy");
    net.replicas[me].handle(net.now, Input::CopyState);
    let mut pieces = 0;
    // Continues until the records before the copy have been deleted.
    while net.journals[me].contains_key(&JournalPosition(1)) {
        operate(&mut net);
        let executed = net.replicas[me].executed();
        assert!(executed < Sequence(200), "the copy comes to its end");
        // A crash can occur after any record.
        let mut records = net.journals[me].clone();
        for _ in 0..12 {
            let restarted = net.recover(me, LARGE, &records).expect("it is what the replica wrote");
            assert!(restarted.executed().0 + 12 >= executed.0 && is_right(&restarted));
            // The records before the copy may be deleted when its end is durable, but not earlier.
            let last = records.pop_last().map(|(_, record)| record);
            if matches!(last, Some(Record::SnapshotEnd(_))) {
                break;
            }
        }
        pieces = pieces.max(pages_of(&net.journals[me]));
    }
    assert!(pieces >= 4, "1 MiB are several pieces: {pieces}");
}

#[test]
fn the_size_of_a_journal_is_limited() {
    const ENOUGH: u64 = 20_000;
    let mut net = net(Pages { words: 1 }, ENOUGH);
    let (mut longest, mut written) = (0, 0);
    for _ in 0..1000 {
        operate(&mut net);
        for journal in &net.journals {
            let mut bytes = Vec::new();
            for (position, record) in journal {
                encode_record(&mut bytes, *position, *position, record);
            }
            longest = longest.max(bytes.len() as u64);
        }
        let copied = |journal: &Journal| {
            journal.values().rev().find_map(|record| match record {
                Record::SnapshotBegin { sequence, .. } => Some(*sequence),
                _ => None,
            })
        };
        let copied: Vec<_> = net.journals.iter().filter_map(copied).collect();
        let different: BTreeSet<_> = copied.iter().collect();
        assert_eq!(different.len(), copied.len(), "replicas take turns: {copied:?}");
        written = net.journals[0].last_key_value().map_or(0, |(position, _)| position.0);
    }
    assert!(written > 3000, "many times as much was written: {written} records");
    assert!(longest < 4 * ENOUGH, "{longest} bytes");
}

#[test]
fn an_operation_that_wants_a_checkpoint_gets_one_in_its_own_round() {
    let mut net = Net::new(Setup::new(1, 1), [LARGE; 4], None);
    operate(&mut net);
    net.run_for(SECOND);
    assert!(net.replicas.iter().all(|replica| replica.backup().is_none()));
    net.ask(b"prove", SECOND).expect("the group answers");
    let is_proven = |replica: &Replica<Pages>| replica.stable() == Sequence(2);
    assert!(net.run_until(2 * DELAY, |net| net.replicas.iter().all(is_proven)));
    operate(&mut net);
    assert_eq!(net.replicas[0].executed(), Sequence(3), "no batch is empty");
}

/// Replaces each of 64 pages of 1 KiB with each operation.
#[derive(Clone, Copy, Debug)]
struct Rewrite;

impl Service for Rewrite {
    fn execute(&self, context: &Context, _: &[u8], state: &mut State) -> Bytes {
        (0..64).for_each(|page| state.write(page, &context.sequence.0.to_be_bytes().repeat(128)));
        Bytes::new()
    }
}

#[test]
fn replaced_pages_are_kept_only_up_to_a_limit() {
    let mut setup = Setup::new(1, 1);
    (setup.configuration.limits.checkpoint_period, setup.configuration.limits.window) = (32, 64);
    for (snapshot_bytes_min, batches, checkpoints) in [(1 << 20, 72, 2), (1 << 10, 79, 1)] {
        setup.settings = Settings { snapshot_bytes_min, ..Settings::default() };
        let mut net = Net::new(setup.clone(), [Rewrite; 4], None);
        for _ in 0..72 {
            net.ask(b"next", SECOND).expect("the group goes on");
            net.run_for(Duration::from_millis(2));
        }
        for replica in &net.replicas {
            let kept = replica.footprint().into_iter().find(|held| held.what == "own checkpoints");
            assert_eq!((replica.executed().0, kept.map(|held| held.held)), (batches, Some(checkpoints)));
        }
    }
}

/// Adds 64 pages of 1 KiB with each operation, and replaces none.
#[derive(Clone, Copy, Debug)]
struct Append;

impl Service for Append {
    fn execute(&self, context: &Context, _: &[u8], state: &mut State) -> Bytes {
        (0..64).for_each(|page| state.write(context.sequence.0 * 64 + page, &[1; 1024]));
        Bytes::new()
    }
}

#[test]
fn new_pages_that_only_an_undo_copy_would_keep_bring_a_checkpoint_forward() {
    for (snapshot_bytes_min, stable) in [(1 << 20, 0), (64 << 10, 9)] {
        let settings = Settings { snapshot_bytes_min, ..Settings::default() };
        let mut net = Net::new(Setup { settings, ..Setup::new(1, 1) }, [Append; 4], None);
        (0..8).for_each(|_| _ = net.ask(b"next", SECOND).expect("the group goes on"));
        net.run_for(SECOND);
        assert_eq!(net.replicas[0].stable(), Sequence(stable));
    }
}
