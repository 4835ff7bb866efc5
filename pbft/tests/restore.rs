//! Tests groups that begin with the state of another group.
#![cfg(feature = "sim")]

use std::{io::Read as _, time::Duration};

use bytes::Bytes;
use quorate_pbft::{
    Backup, BackupFailed, ClientId, Context, GroupId, InvalidBackup, Options, Readiness, Record,
    RecoveryFailed, Replica, ReplicaId, Sequence, Service, State,
    membership::Chain,
    sim::{Cluster, Ledger, Setup},
};

use crate::fixtures::operation;
use crate::net::{Journal, Net, SECOND};
use crate::upgrades::{Sum, add, setup, sum};

/// A state of version 1 after 40 additions.
fn exported() -> State {
    let mut former = Net::new(setup(), [(); 4].map(|()| sum(0..=1)), None);
    former.run_for(3 * SECOND);
    (1..=40).for_each(|number| assert_eq!(add(&mut former, SECOND), Some(number)));
    former.run_for(SECOND);
    let backup = former.replicas[2].backup().expect("there is a checkpoint");
    assert_eq!((backup.sequence(), backup.version()), (Sequence(40), Some(1)));
    backup.into_state()
}

/// A new group that begins with a state.
fn group(state: &State) -> Net<Sum> {
    let mut setup = setup();
    setup.configuration.group = GroupId(*b"another group...");
    Net::new(setup, [(); 4].map(|()| sum(0..=1)), Some(state))
}

/// A replica of the new group that starts with this journal, and the state unless it is `None`.
fn start(
    net: &mut Net<Sum>,
    journal: &Journal,
    state: Option<&State>,
) -> Result<Replica<Sum>, RecoveryFailed> {
    net.initial = state.cloned();
    net.recover(2, sum(0..=1), journal)
}

#[test]
fn a_group_continues_with_the_state_and_the_version_of_another_one() {
    let mut net = group(&exported());
    (41..=60).for_each(|number| assert_eq!(add(&mut net, SECOND), Some(number)));
    for id in 0..4 {
        assert_eq!(net.replicas[id].version(), 1);
        net.restart(id, sum(0..=1));
    }
    assert_eq!(add(&mut net, SECOND), Some(61));
}

/// A crash can occur after any record, also while the state is being written.
#[test]
fn a_new_group_never_loses_the_state_that_it_begins_with() {
    let mut state = exported();
    (2..200).for_each(|page| state.write(page, &[7; 1 << 13]));
    let mut net = group(&state);
    (41..=43).for_each(|number| assert_eq!(add(&mut net, SECOND), Some(number)));
    let mut journal = net.journals[2].clone();
    assert!(journal.values().filter(|record| matches!(record, Record::SnapshotPages { .. })).count() > 3);
    let mut is_written = true;
    while let Some((_, last)) = journal.pop_last() {
        is_written &= !matches!(last, Record::SnapshotEnd(_));
        let restarted = start(&mut net, &journal, Some(&state)).expect("it is what the replica wrote");
        assert_eq!((restarted.version(), restarted.state().page(199)), (1, &[7; 1 << 13][..]));
        // Without the state, an incomplete journal is refused.
        let alone = start(&mut net, &journal, None).map(|replica| replica.version());
        let incomplete = RecoveryFailed::Snapshot { sequence: Sequence(0) };
        match journal.is_empty() {
            true => assert_eq!(alone, Ok(0), "a member of a group that begins without a state"),
            false => assert_eq!(alone, if is_written { Ok(1) } else { Err(incomplete) }),
        }
    }
}

/// The pages that nobody has written since the beginning are transferred, too.
#[test]
fn a_replica_can_fetch_the_state_that_its_group_began_with() {
    let mut state = exported();
    (2..200).for_each(|page| state.write(page, &[7; 100]));
    // Another group has signed the digests of these pages.
    let mut former = Net::new(setup(), [(); 4].map(|()| sum(0..=1)), Some(&state));
    (41..=56).for_each(|number| assert_eq!(add(&mut former, SECOND), Some(number)));
    former.run_for(SECOND);
    let mut net = group(&former.replicas[2].backup().expect("there is a checkpoint").into_state());
    // The operator has forgotten to give the state to this replica.
    net.replicas[2] = start(&mut net, &Journal::new(), None).expect("it is new");
    net.journals[2] = Journal::new();
    net.is_suspicious = true;
    (57..=76).for_each(|number| assert_eq!(add(&mut net, SECOND), Some(number)));
    net.run_for(5 * SECOND);
    assert_eq!(net.replicas[2].readiness(net.now), Readiness::Ready);
    assert_eq!(net.replicas[2].state().page(199), [7; 100]);
}

/// A backup as earlier builds wrote it, without the version of the service.
fn in_format_1(bytes: &[u8]) -> Vec<u8> {
    let length = |at: usize| u32::from_be_bytes(bytes[at..at + 4].try_into().expect("4 bytes")) as usize;
    let summary = 17 + length(13) + 32;
    let branches = summary + 4 + length(summary);
    let pages = (0..bytes[branches]).fold(branches + 1, |at, _| at + 2 + 33 * usize::from(bytes[at + 1]));
    [b"QRTB\x01", &bytes[5..summary], &bytes[pages..]].concat()
}

/// A group that has just replaced a member can be saved before it orders anything.
#[test]
fn a_state_can_be_exported_at_any_time_of_a_replacement() {
    let mut setup = Setup::new(1, 1).with_real_keys();
    setup.with_operator();
    (setup.configuration.limits.checkpoint_period, setup.configuration.limits.window) = (2, 4);
    let mut cluster = Cluster::new(setup, Ledger);
    for name in 0..2u64 {
        cluster.submit(ClientId(0), operation(name), Options::default()).expect("there is room");
        cluster.run_for(Duration::from_millis(100));
    }
    let export = |cluster: &Cluster<Ledger>| {
        let replica = cluster.replica(ReplicaId(0)).expect("it is up");
        (replica.backup().expect("a checkpoint is stable").to_bytes(), replica.configuration().number)
    };
    let first = export(&cluster).0;
    let former = Backup::from_bytes(&cluster.chain_beside(ReplicaId(3)), &in_format_1(&first));
    let former = former.expect("earlier formats can be read");
    assert_eq!((former.sequence(), former.version()), (Sequence(2), None));
    assert_eq!(former.to_bytes(), in_format_1(&first));
    cluster.order_replacement(ClientId(0), &[ReplicaId(3)]).expect("there is room");
    let mut configurations = Vec::new();
    let end = cluster.now() + SECOND;
    while cluster.now() < end && cluster.step() {
        let (backup, number) = export(&cluster);
        Backup::from_bytes(&cluster.chain_beside(ReplicaId(3)), &backup).expect("the group signed it");
        configurations.push(number);
    }
    configurations.dedup();
    assert_eq!(configurations, [0, 1]);
}

/// At no point of the journal may a build skip the step from the initial state's version.
#[test]
fn a_restored_group_needs_the_version_of_its_initial_state_until_a_copy_has_a_later_one() {
    let mut net = Net::new(setup(), [(); 4].map(|()| sum(1..=2)), Some(&exported()));
    net.run_for(3 * SECOND);
    net.initial = None;
    let mut outcomes = Vec::new();
    for number in 41..=90u64 {
        let next = net.recover(0, sum(2..=2), &net.journals[0]);
        let next = next.map(|replica| replica.state().page(2).to_vec());
        match net.replicas[0].oldest_version() {
            1 => assert_eq!(next, Err(RecoveryFailed::Version { version: 1 })),
            _ => assert_eq!(next, Ok((number - 1).to_be_bytes().to_vec())),
        }
        outcomes.push(next.is_ok());
        assert_eq!(add(&mut net, SECOND), Some(number));
        net.run_for(Duration::from_millis(10));
    }
    outcomes.dedup();
    assert_eq!(outcomes, [false, true]);
}

/// The bytes of a backup with real signatures, after 8 additions in version 1.
fn signed_backup() -> (Chain, Bytes) {
    let mut cluster = Cluster::new(setup().with_real_keys(), sum(0..=1));
    cluster.run_for(3 * SECOND);
    for name in 0..8 {
        cluster.submit(ClientId(0), operation(name), Options::default()).expect("there is room");
        cluster.run_for(Duration::from_millis(100));
    }
    let backup = cluster.replica(ReplicaId(0)).expect("it is up").backup().expect("a checkpoint is stable");
    (cluster.chain_beside(ReplicaId(3)), backup.to_bytes())
}

#[test]
fn the_version_of_a_backup_is_never_guessed() {
    let (chain, bytes) = signed_backup();
    let read = |bytes: &[u8]| Backup::from_bytes(&chain, bytes).expect("the group signed it");
    let (whole, stripped) = (read(&bytes), read(&in_format_1(&bytes)));
    let mut net = group(&whole.clone().into_state());
    let refused = start(&mut net, &Journal::new(), Some(&stripped.clone().into_state())).map(drop);
    assert_eq!(refused, Err(RecoveryFailed::Version { version: Backup::UNKNOWN_VERSION }));
    for (state, versions) in [
        (whole.into_state_of(0), 0..=1),
        (stripped.clone().into_state_of(1), 0..=1),
        (stripped.into_state(), 1..=1),
    ] {
        let mut net = Net::new(setup(), [(); 4].map(|()| sum(versions.clone())), Some(&state));
        net.run_for(3 * SECOND);
        assert_eq!(add(&mut net, SECOND), Some(9));
    }
}

#[test]
fn a_reader_of_a_backup_takes_a_limited_number_of_unproven_pages() {
    const LIMIT: u64 = 1 << 20;
    let (chain, bytes) = signed_backup();
    // Returns the error, and how much of the further pages was read.
    let read = |beginning: &[u8], length: u32, stride: u64| {
        let page = |n: u64| {
            [&(2 + n * stride).to_be_bytes()[..], &length.to_be_bytes(), &vec![7; length as usize]].concat()
        };
        let pages = (0..4 * LIMIT / u64::from(length + 12)).map(page).collect::<Vec<_>>().concat();
        let mut rest = &pages[..];
        let failed =
            Backup::read_within(&chain, beginning.chain(&mut rest), LIMIT).expect_err("nobody signed them");
        assert!(rest.len() > pages.len() / 2, "{} of {} bytes are left", rest.len(), pages.len());
        failed
    };
    for (length, stride) in [(1 << 16, 1), (1, 1), (1, 256)] {
        let failed = read(&bytes, length, stride);
        assert!(matches!(failed, BackupFailed::TooLarge { bytes_max: LIMIT }), "{failed}");
    }
    let repeated = read(&bytes, 100, 0);
    assert!(matches!(repeated, BackupFailed::Invalid(InvalidBackup::Malformed { .. })), "{repeated}");
    let beyond = read(&bytes, 100, (1 << 30) - 2); // the first index that no page has
    assert!(matches!(beyond, BackupFailed::Invalid(InvalidBackup::Malformed { .. })), "{beyond}");
    let mut forged = bytes.to_vec();
    forged[200] ^= 1; // in the first signature
    let unsigned = read(&forged, 1 << 16, 1);
    assert!(matches!(unsigned, BackupFailed::Invalid(InvalidBackup::Unproven)), "{unsigned}");
}

#[test]
fn neighbouring_pages_of_a_backup_share_the_memory_of_their_partition() {
    let (chain, bytes) = signed_backup();
    let pages = (2..1000u64).flat_map(|index| [&index.to_be_bytes()[..], &1u32.to_be_bytes(), &[7]].concat());
    let longer: Vec<_> = bytes.into_iter().chain(pages).collect();
    let failed = Backup::read_within(&chain, &longer[..], 1 << 20).expect_err("nobody signed them");
    assert!(matches!(failed, BackupFailed::Invalid(InvalidBackup::Unproven)), "{failed}");
}

/// Answers with the agreed time.
#[derive(Clone, Copy)]
struct Time;

impl Service for Time {
    fn execute(&self, context: &Context, _: &[u8], _: &mut State) -> Bytes {
        operation(context.time)
    }
}

#[test]
fn time_does_not_go_back_in_a_restore() {
    let now = |net: &mut Net<Time>| {
        u64::from_be_bytes(
            net.ask(b"now", SECOND).expect("the group answers")[..].try_into().expect("8 bytes"),
        )
    };
    let mut ahead = setup();
    ahead.settings.unix_at_zero = 86_400_000_000_000;
    let mut former = Net::new(ahead, [Time; 4], None);
    let mut last = (0..8).map(|_| now(&mut former)).max().expect("eight");
    former.run_for(SECOND);
    let state = former.replicas[0].backup().expect("there is a checkpoint").into_state();
    let mut net = Net::new(setup(), [Time; 4], Some(&state));
    for id in (0..4).cycle().take(20) {
        let next = now(&mut net);
        assert!(next > last, "{next} follows {last}");
        last = next;
        net.run_for(SECOND);
        net.restart(id, Time);
    }
    assert!(net.replicas.iter().all(|replica| replica.view().0 == 0));
}
