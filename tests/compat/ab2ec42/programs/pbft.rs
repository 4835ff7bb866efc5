//! A service with every method of the trait: over TCP, and in a simulated group that changes.
#![allow(deprecated, reason = "it proves that the released functions keep working")]

mod driver;

use crate::Checked;
use bytes::Bytes;
use quorate_pbft::{
    Backup, BackupFailed, ClientId, Configuration, Context, Group, GroupId, Incarnation, InvalidBackup,
    Limits, NotReadOnly, Options, Outcome, ReplicaId, RequestId, Sequence, Service, SortedMap, State,
    SubmitRefused,
    crypto::{Identity, PublicKey, SeedRng},
    membership::{Chain, InvalidSuccession, Reconfigure, ReconfigureRefused as Refused, Roster},
    receipt::{InvalidReceipt, Receipt, Verifier},
    runtime::{
        self, AddressBook, Client, ClientFailed, ClientSetup, JournalSetup, Link, LinkSetup, ReplicaDetails,
        ReplicaHandle, ReplicaSetup, ReplicaStatus, Reply,
    },
    service::{REMARK_BYTES_MAX, map},
    sim::{
        Cluster, Setup,
        run::{Reason, Report},
        schedule::{Course, Event, Scheme, Terms},
    },
};
use std::{
    borrow::Cow, collections::BTreeMap, fs::File, io, ops::RangeInclusive, path::PathBuf, time::Duration,
};
use tokio::{net::TcpListener, sync::watch};

fields! {
    Context { version: u32 }
    Course { terms: Terms, events: Vec<Event> }
    Reconfigure { clients: Vec<(ClientId, PublicKey)> }
    ReplicaDetails { other_genesis: Vec<ReplicaId>, condition: &'static str, missing_version: Option<u32> }
    ReplicaDetails { oldest_version: u32, clock_offsets_ms: BTreeMap<ReplicaId, i64>, time_ahead_s: u64 }
    ReplicaSetup { state: Option<State>, replay_max: Duration }
    ReplicaStatus { version: u32 }
    Roster { replicas: Vec<PublicKey>, clients: Vec<PublicKey> }
}

signatures! {
    REMARK_BYTES_MAX: usize;
    map::KEY_BYTES_MAX: usize;
    map::VALUE_BYTES_MAX: usize;
    Backup::UNKNOWN_VERSION: u32;
    Backup::sequence: fn(&Backup) -> Sequence;
    Backup::version: fn(&Backup) -> Option<u32>;
    Backup::into_state_of: fn(Backup, u32) -> State;
    Backup::to_bytes: fn(&Backup) -> Bytes;
    Backup::write_to: fn(&Backup, File) -> io::Result<()>;
    Backup::from_bytes: fn(&Chain, &[u8]) -> Result<Backup, InvalidBackup>;
    Backup::read_from: fn(&Chain, File) -> Result<Backup, BackupFailed>;
    Backup::read_within: fn(&Chain, File, u64) -> Result<Backup, BackupFailed>;
    Chain::since: fn(&Chain, u64) -> Option<Chain>;
    Chain::abridged: fn(&Chain, u64) -> Option<Chain>;
    Chain::from_abridged_bytes: fn(&[u8]) -> Result<Chain, InvalidSuccession>;
    Client::connect_local: fn(ClientSetup) -> Result<Client, ClientFailed>;
    Client::gather_answers: fn(&Client, bool);
    Cluster::order_size: fn(&mut Simulated, ClientId, u32) -> Result<Option<RequestId>, SubmitRefused>;
    Cluster::order_clients: fn(&mut Simulated, ClientId, &[ClientId]) -> Result<RequestId, SubmitRefused>;
    Cluster::renew: fn(&mut Simulated, ReplicaId) -> bool;
    Cluster::replace_with: fn(&mut Simulated, ReplicaId, Option<State>) -> bool;
    Cluster::install: fn(&mut Simulated, ReplicaId, RangeInclusive<u32>);
    Cluster::pause: fn(&mut Simulated, ReplicaId, Duration);
    Cluster::suspend: fn(&mut Simulated, ReplicaId, Duration);
    Cluster::set_system_clock: fn(&mut Simulated, ReplicaId, u64, bool);
    Cluster::set_slowness: fn(&mut Simulated, ReplicaId, u32);
    Cluster::take_remarks: fn(&mut Simulated) -> Vec<(ClientId, RequestId, Bytes)>;
    Configuration::voters: fn(&Configuration) -> &[PublicKey];
    Configuration::message_bytes_max: fn(&Configuration) -> u64;
    Course::draw: fn(Scheme, u64, u64) -> Course;
    Course::run: fn(&Course) -> Result<Report, Reason>;
    Incarnation::from_clock: fn() -> Incarnation;
    Incarnation::from_file: fn(PathBuf) -> io::Result<Incarnation>;
    Link::connect_local: fn(LinkSetup) -> Result<Link, ClientFailed>;
    Reconfigure::f: fn(&Reconfigure) -> Option<u32>;
    Reconfigure::members: fn(&Reconfigure) -> Option<u32>;
    Reconfigure::newcomers: fn(&Reconfigure) -> &[(ReplicaId, PublicKey)];
    Reconfigure::sign_clients:
        fn(&Configuration, Vec<(ClientId, PublicKey)>, &Identity) -> Result<Reconfigure, Refused>;
    ReplicaHandle::details: fn(&ReplicaHandle) -> watch::Receiver<ReplicaDetails>;
    Roster::order: fn(&Roster, &Configuration, &Identity) -> Result<Option<Reconfigure>, Refused>;
    Roster::proposal: fn(&Roster, &Configuration) -> Result<Option<Reconfigure>, Refused>;
    SortedMap::get: for<'a> fn(SortedMap, &'a State, &[u8]) -> Option<Cow<'a, [u8]>>;
    SortedMap::after: for<'a> fn(SortedMap, &'a State, &[u8]) -> Option<map::Entry<'a>>;
    SortedMap::remove: fn(SortedMap, &mut State, &[u8]) -> bool;
    Verifier::verify: fn(&mut Verifier, &Receipt, &Configuration, &[u8], &[u8]) -> Result<(), InvalidReceipt>;
}

const GUESTS: SortedMap = SortedMap::new(0..1000);
const ME: ClientId = ClientId(0);
const PATIENCE: Duration = Duration::from_secs(60);

/// Adds a name to a list, and answers with all names. Version 1 adds `host`. The group may change once `boss` is on it.
#[derive(Clone)]
struct Guests {
    newest: u32,
}

type Simulated = Cluster<Guests>;

fn names(state: &State) -> Bytes {
    let entries: map::Entries<'_> = GUESTS.range(state, ..);
    entries.map(|entry| entry.key()).collect::<Vec<&[u8]>>().join(&b' ').into()
}

impl Service for Guests {
    fn versions(&self) -> RangeInclusive<u32> {
        0..=self.newest
    }

    fn migrate(&self, _from: u32, _to: u32, state: &mut State) {
        GUESTS.insert(state, b"host", b"invited");
    }

    fn execute(&self, _: &Context, name: &[u8], state: &mut State) -> Bytes {
        GUESTS.insert(state, name, b"invited");
        names(state)
    }

    fn execute_with_remark(&self, context: &Context, name: &[u8], state: &mut State) -> (Bytes, Bytes) {
        (self.execute(context, name, state), "welcome".into())
    }

    fn read(&self, _: &Context, name: &[u8], state: &State) -> Result<Bytes, NotReadOnly> {
        GUESTS.get(state, name).map(|_| names(state)).ok_or(NotReadOnly)
    }

    fn read_with_remark(
        &self,
        context: &Context,
        name: &[u8],
        state: &State,
    ) -> Result<(Bytes, Bytes), NotReadOnly> {
        Ok((self.read(context, name, state)?, "welcome back".into()))
    }

    fn permits(&self, _: &Context, _current: &Configuration, _next: &Configuration, state: &State) -> bool {
        GUESTS.get(state, b"boss").is_some()
    }

    fn is_quick(&self, name: &[u8]) -> bool {
        name.len() > 3
    }

    fn prepare(&self, _names: &[&[u8]]) {}
}

fn frequent_checkpoints() -> Limits {
    Limits { checkpoint_period: 2, window: 4, ..Limits::default() }
}

/// Lets simulated time pass, and returns the last result.
fn result(cluster: &mut Simulated) -> Bytes {
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(cluster.violation(), None);
    cluster.take_outcomes().pop().expect("it is answered").1.result().expect("it has succeeded").clone()
}

fn invite(cluster: &mut Simulated, name: &'static str) -> Bytes {
    cluster.submit(ME, name.into(), Options::default()).expect("there is room");
    result(cluster)
}

#[tokio::test]
async fn a_newer_service_begins_with_the_backup_of_a_running_group() -> Checked {
    let (folder, mut rng) = (tempfile::tempdir()?, SeedRng::from_os());
    let mut identities = runtime::generate_identities(5, &mut rng)?;
    let keys: Vec<_> = identities.iter().map(|identity| identity.public_key().clone()).collect();
    let mut genesis = Configuration::new(GroupId([1; 16]), keys[..4].to_vec(), keys[4..].to_vec());
    genesis.limits = frequent_checkpoints();
    let mine = identities.pop().expect("five were made");
    let (book, peers) = watch::channel(AddressBook::default());
    let mut replicas: Vec<ReplicaHandle> = Vec::new();
    for (id, identity) in Group::new(&genesis).members().zip(identities) {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        book.send_modify(|book| book.set(id, listener.local_addr().expect("it is bound")));
        let path = folder.path().join(id.to_string());
        runtime::create_journal(&path, &genesis, id)?;
        let mut setup =
            ReplicaSetup::new(genesis.clone(), id, identity, listener, peers.clone(), rng.next_seed());
        setup.journal = Some(JournalSetup::new(path));
        replicas.push(match id {
            ReplicaId(3) => runtime::start(setup, Guests { newest: 0 }).await?,
            _ => runtime::start_parallel(setup, Guests { newest: 0 }).await?,
        });
    }
    let incarnation = Incarnation::from_file(folder.path().join("incarnation"))?;
    let client =
        Client::connect(ClientSetup::new(genesis.clone(), ME, mine, incarnation, peers, rng.next_seed()))?;

    let proven = Options { receipt: true, ..Options::default() };
    let (reply, receipt, _): (Reply, Option<Receipt>, Bytes) =
        client.invoke_with_remark("ada".into(), proven, PATIENCE).await?;
    let (receipt, mut verifier) = (receipt.expect("it was asked for"), Verifier::default());
    verifier.verify(&receipt, &genesis, b"ada", &reply.result)?;
    assert!(verifier.verify(&receipt, &genesis, b"ada", b"eve").is_err());
    // One of these two batches has a checkpoint.
    let outcome: Outcome = client.outcome("ada".into(), Options::default(), PATIENCE).await?;
    assert_eq!(outcome.result(), Some(&Bytes::from("ada")));
    let mut status = replicas[0].status();
    tokio::time::timeout(PATIENCE, status.wait_for(|status| status.stable >= reply.sequence)).await??;
    let mut file = Vec::new();
    replicas[0].backup().await.expect("it has a checkpoint").write_to(&mut file)?;
    for replica in replicas {
        replica.shutdown().await?;
    }

    let chain = Chain::new(genesis);
    assert!(matches!(
        Backup::read_within(&chain, &file[..], 1),
        Err(BackupFailed::TooLarge { bytes_max: 1_u64 })
    ));
    let backup = Backup::read_from(&chain, &file[..])?;
    assert_eq!(backup.version(), Some(0));
    let mut cluster = Cluster::begin_with(Setup::new(1, 1), Guests { newest: 1 }, Some(backup.into_state()));
    cluster.run_for(Duration::from_secs(5));
    assert_eq!(invite(&mut cluster, "bob"), "ada bob host");
    Ok(())
}

#[test]
fn a_group_grows_and_shrinks_when_its_service_permits_it() -> Checked {
    let mut setup = Setup::new(1, 1);
    (setup.configuration.operator, setup.configuration.limits) =
        (Some(PublicKey::NOBODY), frequent_checkpoints());
    let four = Roster::of(&setup.configuration);
    let mut cluster = Cluster::new(setup, Guests { newest: 0 });
    cluster.set_distance(Duration::from_millis(2));
    cluster.set_work(Duration::ZERO, Duration::from_millis(1));
    cluster.order_size(ME, 2)?;
    assert!(Reconfigure::outcome(&result(&mut cluster)).is_err());
    assert_eq!(invite(&mut cluster, "boss"), "boss");
    assert_eq!(cluster.take_remarks()[0].2, "welcome");

    while cluster.order_size(ME, 2)?.is_some() {
        Reconfigure::outcome(&result(&mut cluster))?;
        cluster.resize();
        cluster.run_for(Duration::from_secs(5));
    }
    assert_eq!(invite(&mut cluster, "ada"), "ada boss");
    let mut current = cluster.client(ME).configuration().clone();
    assert_eq!((current.f, current.voters().len()), (2, 7));
    while let Some(order) = four.proposal(&current)? {
        cluster.submit_reconfigure(ME, &order)?;
        Reconfigure::outcome(&result(&mut cluster))?;
        cluster.resize();
        let next = cluster.client(ME).configuration().clone();
        assert!(four.leads_through(&current, &next));
        current = next;
    }
    assert_eq!(Roster::of(&current), four);
    assert_eq!(invite(&mut cluster, "bob"), "ada bob boss");
    assert_eq!(cluster.chain_beside(ReplicaId(0)).since(current.number), Some(Chain::trusting(current)));
    Ok(())
}
