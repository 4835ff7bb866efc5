//! Tests what replicas with large states write to their disks, and keep there.

use std::{collections::BTreeMap, fs, ops::Range, path::PathBuf};

use bytes::Buf as _;
use quorate_pbft::{
    Action, Instant, Replica, Start,
    crypto::{Keychain, Principal},
    journal::{Journal, Owner},
    runtime::Exclusive,
    runtime::ServeFailed,
};

use super::*;
use crate::fixtures::into_action;

const PAGE_BYTES: u64 = 1 << 16;
/// The pages of the state: 32 MiB.
const PAGES: u64 = 512;

/// Fills a range of pages with a byte, or deletes them with 0. Answers with the former byte of the first one.
struct Filler;

impl Service for Filler {
    fn execute(&self, _: &Context, mut operation: &[u8], state: &mut State) -> Bytes {
        let (pages, byte) = (operation.get_u64()..operation.get_u64(), operation.get_u8());
        let former = state.page(pages.start).first().copied().unwrap_or(0);
        let page = vec![byte; if byte == 0 { 0 } else { 1 << 16 }];
        pages.for_each(|index| state.write(index, &page));
        vec![former].into()
    }
}

async fn fill(client: &Client, pages: Range<u64>, byte: u8) -> u8 {
    let operation = [&pages.start.to_be_bytes()[..], &pages.end.to_be_bytes(), &[byte]].concat();
    timeout(PATIENCE, client.call(operation)).await.unwrap().unwrap().result[0]
}

fn large() -> State {
    let mut state = State::default();
    (0..PAGES).for_each(|page| state.write(page, &[7; 1 << 16]));
    state
}

impl Cluster {
    /// A group that begins with a large state, and copies it at every checkpoint.
    async fn large() -> Self {
        let mut cluster = Self::new(true, TransportSettings::default());
        (cluster.state, cluster.replay_max) = (Some(large()), Duration::ZERO);
        cluster.replicas.resize_with(4, || None);
        for index in 0..4 {
            cluster.start_filler(index, &KEYS.replicas[index as usize], &[]).await.unwrap();
        }
        cluster.state = None;
        cluster
    }

    async fn start_filler(
        &mut self,
        index: u32,
        identity: &Identity,
        successions: &[Succession],
    ) -> Result<(), ServeFailed> {
        let setup = self.member_setup(index, identity.clone(), successions, true).await;
        self.replicas[index as usize] = Some(setup.start(Exclusive::new(Filler)).await?);
        Ok(())
    }

    fn folder(&self, index: u32) -> PathBuf {
        journal_path(self.journals.as_ref().unwrap().path(), index)
    }

    /// The files of a replica that have an extension, with their sizes.
    fn files(&self, index: u32, extension: &str) -> BTreeMap<PathBuf, u64> {
        let paths = fs::read_dir(self.folder(index)).unwrap().map(|entry| entry.unwrap().path());
        let paths = paths.filter(|path| path.extension().is_some_and(|other| other == extension));
        paths.filter_map(|path| Some((path.clone(), fs::metadata(path).ok()?.len()))).collect()
    }
}

fn owner(index: u32) -> Owner {
    let configuration = configuration();
    Owner { group: configuration.group, configuration: configuration.digest(), replica: ReplicaId(index) }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_copy_writes_the_pages_that_changed_and_a_restart_reads_all() {
    let mut cluster = Cluster::large().await;
    let (client, initial) = (cluster.client(0), cluster.files(0, "pages"));
    let (mut written, mut stable) = (BTreeMap::new(), Sequence(0));
    for page in 0..10 {
        assert_eq!(fill(&client, page..page + 1, 8).await, 7);
        stable = cluster
            .until(0, |status| status.stable > stable && status.stable == status.last_executed)
            .await
            .stable;
        written.append(&mut cluster.files(0, "pages"));
    }
    cluster.stop(0).await;
    written.append(&mut cluster.files(0, "pages"));
    written.retain(|path, _| !initial.contains_key(path));
    let bytes: u64 = written.values().sum();
    assert!((PAGE_BYTES..11 * PAGE_BYTES).contains(&bytes), "{bytes} bytes in {} files", written.len());
    cluster.start_filler(0, &KEYS.replicas[0], &[]).await.unwrap();
    cluster.stop(1).await;
    assert_eq!((fill(&client, 9..10, 9).await, fill(&client, PAGES - 1..PAGES, 9).await), (8, 7));
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn an_idle_group_frees_the_space_of_deleted_pages() {
    let mut cluster = Cluster::large().await;
    cluster.replay_max = Duration::from_secs(3600);
    for index in 0..4 {
        cluster.stop(index as usize).await;
        cluster.start_filler(index, &KEYS.replicas[index as usize], &[]).await.unwrap();
    }
    assert!(cluster.until(2, |status| status.journal_bytes > 0).await.journal_bytes > PAGES * PAGE_BYTES);
    assert_eq!(fill(&cluster.client(0), 1..PAGES, 0).await, 7);
    for index in 0..4 {
        // The second checkpoint replaces the last one with the pages.
        cluster.until(index, |status| status.journal_bytes < 10 << 20 && status.stable >= Sequence(2)).await;
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_new_member_joins_while_clients_write_and_stores_the_state_once() {
    let mut cluster = Cluster::large().await;
    let (client, writer) = (cluster.client(0), cluster.client(1));
    let load = tokio::spawn(async move {
        for byte in (1..=u8::MAX).cycle() {
            fill(&writer, 0..1, byte).await;
        }
    });
    let mut chain = Chain::new(configuration());
    cluster.stop(3).await;
    fs::remove_dir_all(cluster.folder(3)).unwrap();
    give_away(&client, &mut chain, 3, &KEYS.newcomers[3]).await;
    cluster.start_filler(3, &KEYS.newcomers[3], chain.successions()).await.unwrap();
    cluster.until(3, |status| status.journal_bytes > PAGES * PAGE_BYTES).await;
    let first = cluster.files(3, "pages").pop_last().unwrap().0;
    let ready = cluster.until(3, |status| status.readiness == Readiness::Ready).await;
    assert!(ready.journal_bytes < PAGES * PAGE_BYTES * 3 / 2);
    let later = cluster.files(3, "pages").split_off(&first).into_values().skip(1).sum::<u64>();
    assert!(later < PAGES * PAGE_BYTES / 4, "{later} bytes followed the first copy");
    cluster.stop(1).await;
    assert_eq!(fill(&client, 5..6, 9).await, 7, "its vote is needed");
    load.abort();
}

/// Writes the journal of a new group's replica as a driver without a page store does.
fn write_without_store(setup: &JournalSetup, index: u32) {
    let (configuration, me) = (configuration(), ReplicaId(index));
    let identity = KEYS.replicas[index as usize].clone();
    let mut keys =
        Keychain::new(configuration.scope(), configuration.public_keys(), Principal::Replica(me), identity);
    keys.renew(1, [1; 32]);
    let start = Start::new(Chain::new(configuration), me, keys, []).initial(large());
    let mut replica = Replica::open(start, Filler).unwrap();
    let (mut journal, ..) = Journal::open(setup, owner(index)).unwrap();
    while let Some(Action::Append { position, record }) = replica.poll(Instant(0)).map(into_action) {
        journal.append(position, &record);
        journal.commit().unwrap();
    }
}

#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_journal_with_its_pages_moves_them_into_a_store_that_other_drivers_refuse() {
    let mut cluster = Cluster::new(true, TransportSettings::default());
    cluster.replay_max = Duration::ZERO;
    cluster.replicas.resize_with(4, || None);
    let setup = |cluster: &Cluster, index| JournalSetup {
        path: cluster.folder(index),
        sync: SyncPolicy::Process,
        create: true,
    };
    for index in 0..4 {
        write_without_store(&setup(&cluster, index), index);
        cluster.start_filler(index, &KEYS.replicas[index as usize], &[]).await.unwrap();
    }
    let client = cluster.client(0);
    assert_eq!(fill(&client, 3..4, 8).await, 7);
    let size = |extension| cluster.files(2, extension).into_values().sum::<u64>();
    cluster.until(2, |_| size("pages") > PAGES * PAGE_BYTES && size("journal") < 10 << 20).await;
    cluster.stop(2).await;
    let refused = Journal::open(&setup(&cluster, 2), owner(2)).unwrap_err();
    assert!(refused.to_string().contains("page store"), "{refused}");
    let last = cluster.files(2, "journal").pop_last().unwrap().0;
    assert_eq!(fs::read(last).unwrap()[..5], *b"QRTJ\x02", "earlier builds read only format 1");

    let (path, _) = cluster.files(2, "pages").into_iter().nth(1).unwrap();
    let sound = fs::read(&path).unwrap();
    fs::remove_file(&path).unwrap();
    let incomplete = cluster.start_filler(2, &KEYS.replicas[2], &[]).await.unwrap_err();
    assert!(matches!(incomplete, ServeFailed::Recovery(_)), "{incomplete}");
    fs::write(&path, &sound[..sound.len() - 1]).unwrap(); // the replica fetches the page that is cut off
    cluster.start_filler(2, &KEYS.replicas[2], &[]).await.unwrap();
    cluster.stop(1).await;
    assert_eq!(fill(&client, 3..4, 9).await, 8);
}
