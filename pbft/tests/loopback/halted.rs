//! A service that is not deterministic has halted its group.

use std::{collections::HashSet, fs};

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Context, Readiness, Record, ReplicaId, Sequence, Service, State, View,
    journal::{self, StateCopy},
    membership::Chain,
    message::{PrePrepare, wire},
    salvage::{Remains, Salvage, salvage},
    service::Twice,
};

use super::Loopback;

/// Page 0 has all operations so far. The operation `set` also writes a set into page 1.
#[derive(Clone, Copy)]
struct Diary {
    sorts: bool,
}

const BROKEN: Diary = Diary { sorts: false };
const MENDED: Diary = Diary { sorts: true };

impl Service for Diary {
    fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
        state.write(0, &[state.page(0), operation].concat());
        if operation == b"set" {
            let mut set = Vec::from_iter(HashSet::<u8>::from_iter(0..100));
            if self.sorts {
                set.sort_unstable();
            }
            state.write(1, &set);
        }
        Bytes::new()
    }
}

/// The operations of batches 1 to 15. The last stable checkpoint is the one after batch 8.
const DIARY: &[u8] = b"abcdefghijsetklmn";

/// A group that has halted at its second checkpoint, and whose processes have ended.
async fn halted() -> Loopback {
    let mut group = Loopback::new();
    (group.genesis.limits.checkpoint_period, group.genesis.limits.window) = (8, 16);
    group.replay_max = super::PATIENCE * 60; // no early checkpoints
    group.begin(BROKEN, None).await;
    let client = group.client(0).await;
    for (sequence, operation) in (1..).zip("a b c d e f g h i j set k l m n".split(' ')) {
        assert_eq!(client.call(operation).await.unwrap().sequence, Sequence(sequence));
    }
    let last = tokio::spawn(async move { client.call("").await });
    for id in 0..4 {
        group.until(id, |status| status.readiness == Readiness::Halted).await;
    }
    last.abort();
    for id in 0..4 {
        group.stop(id).await;
    }
    group
}

fn remains(group: &Loopback, ids: &[u32]) -> Vec<Remains> {
    let read = |id: &u32| Remains::read(&group.folder(*id as usize), &group.genesis, ReplicaId(*id)).unwrap();
    ids.iter().map(read).collect()
}

fn salvaged(group: &Loopback, journals: &[Remains]) -> Salvage {
    salvage(&Chain::new(group.genesis.clone()), journals, MENDED).unwrap()
}

/// The journal of replica 0, in which batch 13 was committed in a later view, and without its operation.
fn forged(group: &Loopback) -> Remains {
    let (genesis, replica) = (&group.genesis, ReplicaId(0));
    let owner = journal::Owner { group: genesis.group, configuration: genesis.digest(), replica };
    let read = |path| journal::recover(&fs::read(path).unwrap().into(), &owner, true).unwrap().records;
    let mut records: Vec<_> = group.files(0, "journal").into_iter().flat_map(read).collect();
    let (view, sequence, batch) = (View(9), Sequence(13), wire::batch(0, false, [].into()));
    let digest = batch.digest(&genesis.scope());
    records.push(Record::PrePrepared(PrePrepare { view, sequence, batch }));
    records
        .extend([Record::Prepared { view, sequence, digest }, Record::Committed { view, sequence, digest }]);
    Remains::new(genesis, replica, records, StateCopy::default())
}

#[tokio::test]
async fn its_replicas_start_again_and_give_the_last_stable_state() {
    let mut group = halted().await;
    for id in 0..4 {
        group.restart(id, BROKEN).await.unwrap();
        let backup = group.replicas[id].as_ref().unwrap().backup().await.unwrap();
        assert_eq!(backup.into_state().page(0), &DIARY[..8]);
    }
}

#[tokio::test]
async fn any_three_journals_have_all_operations_that_were_answered() {
    let group = halted().await;
    for ids in [&[0, 1, 2, 3][..], &[0, 1, 2], &[1, 2, 3], &[3, 0, 2]] {
        let Salvage { backup, operations, state, unproven, .. } = salvaged(&group, &remains(&group, ids));
        assert_eq!((backup.unwrap().sequence(), unproven), (Sequence(8), None), "{ids:?}");
        assert_eq!((state.page(0), state.page(1)), (DIARY, &Vec::from_iter(0..100)[..]));
        let after: Vec<_> = operations.iter().flat_map(|operation| operation.bytes.to_vec()).collect();
        assert_eq!((&after[..], operations[0].context.sequence), (&DIARY[8..], Sequence(9)));
    }
}

#[tokio::test]
async fn it_names_a_checkpoint_that_another_service_does_not_reach() {
    let group = halted().await;
    let journals = remains(&group, &[0, 1, 2]);
    let other = salvage(&Chain::new(group.genesis.clone()), &journals, super::Pages).unwrap();
    assert_eq!((other.differs_at, salvaged(&group, &journals).differs_at), (Some(Sequence(8)), None));
}

#[tokio::test]
async fn a_forged_journal_changes_nothing_that_is_called_proven() {
    let group = halted().await;
    for ids in [&[1, 2, 3][..], &[1, 2]] {
        let mut journals = remains(&group, ids);
        journals.insert(0, forged(&group));
        let found = salvaged(&group, &journals);
        match found.unproven {
            None => assert_eq!(found.state.page(0), DIARY),
            Some(_) => assert!(ids.len() == 2 && DIARY.starts_with(found.state.page(0))),
        }
    }
}

#[tokio::test]
async fn with_too_few_journals_it_says_what_is_unproven() {
    let group = halted().await;
    let found = salvaged(&group, &remains(&group, &[1]));
    let unproven = found.unproven.unwrap();
    assert_eq!((found.state.page(0), unproven.from), (&DIARY[..8], Sequence(9)));
    assert_eq!(unproven.operations[2].bytes, "set");
    assert!(unproven.to_string().contains("only 1 of the 3 journals"), "{unproven}");
    assert!(
        salvaged(&group, &remains(&group, &[1, 2])).unproven.is_some(),
        "the others may have more batches"
    );
    assert_eq!(salvaged(&group, &[]).unproven.unwrap().journals, 0);
    // A journal counts once, however often it is passed.
    assert!(salvaged(&group, &remains(&group, &[1, 1, 1])).unproven.is_some());
}

#[test]
#[should_panic = "operation \"set\" of client 0 in batch 11 has written page 1 in two ways"]
fn executing_twice_names_the_operation_and_the_page() {
    let context = Context { client: ClientId(0), time: 0, sequence: Sequence(11), version: 0 };
    let mut state = State::default();
    Twice(MENDED).execute(&Context { sequence: Sequence(9), ..context }, b"set", &mut state);
    Twice(BROKEN).execute(&context, b"a", &mut state);
    Twice(BROKEN).execute(&context, b"set", &mut state);
}
