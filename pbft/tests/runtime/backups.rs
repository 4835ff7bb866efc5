//! Tests backups of a group and copies of the state in journals.

use std::{
    io::{self, Read, Write},
    path::Path,
    sync::atomic::Ordering,
    time::Duration,
};

use quorate_pbft::{
    Backup, BackupFailed, InvalidBackup, Readiness, Record, ReplicaId, Sequence, State, journal,
    membership::Chain, runtime::TransportSettings,
};

use super::{Cluster, add, configuration, count};

#[tokio::test]
async fn a_new_group_can_start_with_a_proven_state() {
    let mut cluster = Cluster::start(true).await;
    let client = cluster.client(0);
    assert!(cluster.replicas[1].as_ref().unwrap().backup().await.is_none(), "nothing is proven yet");
    count(&client, 1..=20).await;
    cluster.until(1, |status| status.stable == Sequence(16)).await;
    // A single replica that was restarted from its journal is sufficient.
    for index in 0..4 {
        cluster.stop(index).await;
    }
    cluster.start_replica(1, false).await;
    let status = cluster.until(1, |status| status.last_executed >= Sequence(16)).await;
    assert_eq!(status.readiness, Readiness::Transferring, "it knows nothing of the others");
    let backup = cluster.replicas[1].as_ref().unwrap().backup().await.expect("it has a stable checkpoint");
    let chain = Chain::new(configuration());
    let bytes = backup.to_bytes();
    for at in 0..bytes.len() {
        let mut damaged = bytes.to_vec();
        damaged[at] ^= 1;
        assert!(Backup::from_bytes(&chain, &damaged).is_err(), "byte {at} is covered");
        assert!(Backup::from_bytes(&chain, &bytes[..at]).is_err(), "{at} bytes are not all of it");
    }
    let mut others = configuration();
    others.replicas.rotate_left(1);
    let refused = Backup::from_bytes(&Chain::new(others), &bytes).unwrap_err();
    assert_eq!(refused, InvalidBackup::Unproven);
    let read = Backup::from_bytes(&chain, &bytes).unwrap();
    assert_eq!(read.sequence(), Sequence(16));

    let mut next = Cluster::new(true, TransportSettings::default());
    next.state = Some(read.into_state());
    next.start_all().await;
    let client = next.client(0);
    assert_eq!(add(&client, 1).await, 17);
    // The state is also in the journals.
    next.state = None;
    next.stop(3).await;
    next.start_replica(3, false).await;
    next.stop(0).await;
    count(&client, 18..=40).await;
}

/// The parts that were written.
struct Parts(Vec<Vec<u8>>);

impl Write for Parts {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.push(bytes.to_vec());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

struct Broken;

impl Read for Broken {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::Error::other("the disk is broken"))
    }
}

#[tokio::test]
async fn a_backup_is_written_and_read_in_parts() {
    let mut cluster = Cluster::new(false, TransportSettings::default());
    let mut state = State::default();
    (1..=50).for_each(|page| state.write(page, &[7; 1 << 16]));
    cluster.state = Some(state);
    cluster.start_all().await;
    let client = cluster.client(0);
    count(&client, 1..=16).await;
    cluster.until(0, |status| status.stable == Sequence(16)).await;
    let backup = cluster.replicas[0].as_ref().unwrap().backup().await.expect("it has a stable checkpoint");
    let mut parts = Parts(Vec::new());
    backup.write_to(&mut parts).unwrap();
    assert!(parts.0.iter().all(|part| part.len() < 2 << 20));
    let bytes = backup.to_bytes();
    assert!(parts.0.concat() == bytes);

    let chain = Chain::new(configuration());
    let read = Backup::read_from(&chain, &bytes[..]).unwrap().into_state();
    assert_eq!((read.page(0), read.page(50)), (&16u64.to_be_bytes()[..], &[7; 1 << 16][..]));
    for length in [0, 100, 3 << 20] {
        let broken = Backup::read_from(&chain, bytes[..length].chain(Broken));
        assert!(matches!(broken, Err(BackupFailed::Io(_))), "{broken:?}");
    }
}

#[tokio::test]
async fn a_replica_has_started_when_its_initial_state_is_on_the_disk() {
    let mut cluster = Cluster::new(true, TransportSettings::default());
    let mut state = State::default();
    (0..200).for_each(|page| state.write(page, &[7; 1 << 16]));
    cluster.state = Some(state);
    cluster.replicas.resize_with(4, || None);
    cluster.start_replica(2, true).await;
    let journal = super::journal_path(cluster.journals.as_ref().unwrap().path(), 2);
    assert!(records(&journal).iter().any(|record| matches!(record, Record::SnapshotEnd(_))));
}

/// A checkpoint period has 16 batches, and replica 0 would copy its state at every fourth checkpoint.
#[tokio::test]
async fn a_restart_repeats_few_operations_if_they_are_slow() {
    let mut cluster = Cluster::new(true, TransportSettings::default());
    cluster.replay_max = Duration::ZERO;
    cluster.start_all().await;
    let client = cluster.client(0);
    let mut stable = Sequence(0);
    for sum in 1..6 {
        assert_eq!(add(&client, 1).await, sum);
        let is_executed = || cluster.executed[0].load(Ordering::Relaxed) == sum;
        let is_proven = |status: &quorate_pbft::runtime::ReplicaStatus| {
            status.stable > stable && status.stable == status.last_executed
        };
        stable = cluster.until(0, |status| is_executed() && is_proven(status)).await.stable;
    }
    cluster.stop(0).await;
    cluster.start_replica(0, false).await;
    let repeated = cluster.executed[0].load(Ordering::Relaxed);
    assert!(repeated < 3, "{repeated} of 5 operations were executed again");
    cluster.stop(1).await;
    assert_eq!(add(&client, 1).await, 6, "it is needed");
}

#[tokio::test]
async fn a_restart_after_a_copy_of_the_state_repeats_only_what_follows_the_checkpoint() {
    let mut cluster = Cluster::start(true).await;
    let client = cluster.client(0);
    cluster.replicas[0].as_ref().unwrap().copy_state().await; // there is no checkpoint yet
    super::count(&client, 1..=20).await;
    for (index, copies) in [(0, 2), (1, 0)] {
        cluster.until(index, |status| status.stable >= Sequence(16)).await;
        for _ in 0..copies {
            cluster.replicas[index].as_ref().unwrap().copy_state().await;
        }
        cluster.stop(index).await;
        cluster.start_replica(u32::try_from(index).unwrap(), false).await;
        let repeated = cluster.executed[index].load(Ordering::Relaxed);
        assert_eq!(repeated <= 4, copies > 0, "{repeated} operations were executed again");
    }
    assert_eq!(add(&client, 1).await, 21);
}

/// The replica writes such a record together with the next one, but an idle replica has no next one.
#[tokio::test]
async fn an_idle_replica_records_what_was_committed() {
    let mut cluster = Cluster::start(true).await;
    assert_eq!(add(&cluster.client(0), 1).await, 1);
    let journal = super::journal_path(cluster.journals.as_ref().unwrap().path(), 2);
    let is_recorded = || records(&journal).iter().any(|record| matches!(record, Record::Committed { .. }));
    cluster.until(2, |_| is_recorded()).await;
}

/// Reads the journal of replica 2.
fn records(journal: &Path) -> Vec<Record> {
    let configuration = configuration();
    let (group, digest) = (configuration.group, configuration.digest());
    let owner = journal::Owner { group, configuration: digest, replica: ReplicaId(2) };
    let files = std::fs::read_dir(journal).unwrap().map(|entry| entry.unwrap().path());
    let segments = files.filter(|path| path.extension().is_some_and(|extension| extension == "journal"));
    let records = segments.flat_map(|path| {
        let bytes = std::fs::read(path).unwrap().into();
        journal::recover(&bytes, &owner, true).unwrap().records
    });
    records.collect()
}
