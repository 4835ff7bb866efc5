//! Tests a group on loopback with the default limits, and with a service of each test's own.
#![cfg(feature = "runtime")]
#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking, as tests do")]

mod damage;
mod halted;
mod moved;
mod old_copy;
mod panics;
mod refusals;
mod takeover;

use std::{fs, net::Ipv4Addr, path::PathBuf, sync::LazyLock, time::Duration};

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Configuration, Context, GroupId, Incarnation, Permutation, ReplicaId, Service, State,
    crypto::{Identity, SeedRng},
    runtime::{
        AddressBook, Call, Client, ClientSetup, JournalSetup, ReplicaHandle, ReplicaSetup, ReplicaStatus,
        ServeFailed, SyncPolicy, generate_identities,
    },
};
use tokio::{net::TcpListener, sync::watch, time::timeout};

const PATIENCE: Duration = Duration::from_secs(60);

static KEYS: LazyLock<Vec<Identity>> =
    LazyLock::new(|| generate_identities(6, &mut SeedRng::new([4; 32])).unwrap());

struct Loopback {
    replicas: [Option<ReplicaHandle>; 4],
    genesis: Configuration,
    replay_max: Duration,
    journals: Option<tempfile::TempDir>,
    book: watch::Sender<AddressBook>,
    rng: SeedRng,
}

impl Loopback {
    fn new() -> Self {
        let keys: Vec<_> = KEYS.iter().map(|identity| identity.public_key().clone()).collect();
        let mut genesis = Configuration::new(GroupId([7; 16]), keys[..4].to_vec(), keys[4..].to_vec());
        genesis.permutation = Permutation::Identity;
        Self {
            replicas: Default::default(),
            genesis,
            replay_max: Duration::from_secs(5),
            journals: Some(tempfile::tempdir().unwrap()),
            book: watch::Sender::default(),
            rng: SeedRng::new([5; 32]),
        }
    }

    /// The first start of all replicas.
    async fn begin(&mut self, service: impl Service + Clone + Send + Sync + 'static, state: Option<State>) {
        for index in 0..4 {
            let mut setup = self.setup(index).await;
            setup.state = state.clone();
            setup.journal.iter_mut().for_each(|journal| journal.create = true);
            self.replicas[index] = Some(setup.start(service.clone()).await.unwrap());
        }
        for index in 0..4 {
            self.until(index, |status| status.connected.len() == 3).await;
        }
    }

    async fn setup(&mut self, index: usize) -> ReplicaSetup {
        let id = ReplicaId(index.try_into().unwrap());
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        self.book.send_modify(|book| book.set(id, listener.local_addr().unwrap()));
        let (peers, seed) = (self.book.subscribe(), self.rng.next_seed());
        let mut setup =
            ReplicaSetup::new(self.genesis.clone(), id, KEYS[index].clone(), listener, peers, seed);
        setup.replay_max = self.replay_max;
        setup.journal = self.journals.is_some().then(|| JournalSetup::new(self.folder(index)));
        setup.journal.iter_mut().for_each(|journal| journal.sync = SyncPolicy::Process);
        setup
    }

    async fn restart(
        &mut self,
        index: usize,
        service: impl Service + Send + Sync + 'static,
    ) -> Result<(), ServeFailed> {
        self.replicas[index] = Some(self.setup(index).await.start(service).await?);
        Ok(())
    }

    async fn stop(&mut self, index: usize) {
        self.replicas[index].take().unwrap().shutdown().await.unwrap();
    }

    /// A client that is connected to all replicas.
    async fn client(&mut self, index: u32) -> Client {
        let (peers, seed) = (self.book.subscribe(), self.rng.next_seed());
        let (genesis, identity) = (self.genesis.clone(), KEYS[4 + index as usize].clone());
        let mut setup = ClientSetup::new(genesis, ClientId(index), identity, Incarnation(1), peers, seed);
        setup.settings.read_timeout = Duration::from_secs(1); // other tests keep the processors busy
        let client = Client::connect(setup).unwrap();
        client.status().wait_for(|status| status.connected.len() == 4).await.unwrap();
        for replica in 0..4 {
            self.until(replica, |status| status.clients > index as usize).await;
        }
        client
    }

    async fn until(&self, index: usize, what: impl FnMut(&ReplicaStatus) -> bool) {
        let mut status = self.replicas[index].as_ref().unwrap().status();
        timeout(PATIENCE, status.wait_for(what)).await.expect("in time").expect("the replica runs");
    }

    fn folder(&self, index: usize) -> PathBuf {
        self.journals.as_ref().unwrap().path().join(index.to_string())
    }

    /// The files of a replica that have an extension, sorted by name.
    fn files(&self, index: usize, extension: &str) -> Vec<PathBuf> {
        let paths = fs::read_dir(self.folder(index)).unwrap().map(|entry| entry.unwrap().path());
        let mut paths: Vec<_> =
            paths.filter(|path| path.extension().is_some_and(|it| it == extension)).collect();
        paths.sort();
        paths
    }
}

/// Writes the first byte of an operation into page 0, and answers with the length of page 9.
#[derive(Clone)]
struct Pages;

impl Pages {
    /// Sixteen pages of 4 KiB.
    fn state() -> State {
        let mut state = State::default();
        (0..16).for_each(|page| state.write(page, &[7; 4096]));
        state
    }

    /// Submits an operation, and returns its batch.
    async fn write(client: &Client, operation: Vec<u8>) -> u64 {
        let reply = client.call(Call::new(operation).deadline(PATIENCE)).await.unwrap();
        assert_eq!(reply.result, "4096");
        reply.sequence.0
    }
}

impl Service for Pages {
    fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
        state.write(0, &operation[..1]);
        state.page(9).len().to_string().into()
    }
}
