//! One way to do each thing: a service that is not `Sync` over TCP, a driver of one's own, and slow simulated links.

use crate::Checked;
use bytes::Bytes;
use quorate_pbft::{
    Action, ClientId, Configuration, Context, Finished, Group, GroupId, Incarnation, Input, Instant,
    JournalPosition, NotReadOnly, Options, Output, Record, RecoveryFailed, Replica, ReplicaId, Sequence,
    Service, Settings, Start, State, Task,
    crypto::{Keychain, Principal, SeedRng},
    group::Voters,
    journal::{PageAction, PageFile, PageFiles, PageFolder, PageStore, StateCopy},
    membership::Chain,
    message::{Ending, Message, Unverified, Verified},
    receipt::Receipt,
    runtime::{
        self, AddressBook, Call, Client, ClientFailed, ClientSetup, Exclusive, ReplicaHandle, ReplicaSetup,
        Response, ServeFailed,
    },
    sim::{Cluster, Ledger, Random, Setup, files::Files, schedule::Event},
};
use std::{cell::Cell, marker::PhantomData, time::Duration};
use tokio::{net::TcpListener, sync::watch};

type Own = Replica<Notebook>;

fields! {
    Response { result: Bytes, receipt: Option<Receipt>, remark: Bytes, ending: Ending, sequence: Sequence }
    Response { agreed: Voters, disagreed: Voters }
}

signatures! {
    Call::new: fn(Bytes) -> Call;
    Call::read_only: fn(Call) -> Call;
    Call::receipt: fn(Call) -> Call;
    Call::options: fn(Call, Options) -> Call;
    Call::deadline: fn(Call, Duration) -> Call;
    Call::allow_failure: fn(Call) -> Call;
    Cluster::set_rate: fn(&mut Cluster<Ledger>, Principal, Principal, u32);
    Cluster::take_traffic: fn(&mut Cluster<Ledger>) -> u64;
    Event::Rate: fn(u32) -> Event;
    Event::Rot: fn(ReplicaId) -> Event;
    Event::Budgets: Event;
    Exclusive::new: fn(Notebook) -> Exclusive<Notebook>;
    Files::flip_bit: fn(&Files, &mut Random);
    Input::Message: fn(Unverified<Message>) -> Input;
    Input::Verified: fn(Verified<Message>) -> Input;
    Input::Timeout: Input;
    Input::Clock: fn(u64) -> Input;
    Input::Durable: fn(JournalPosition) -> Input;
    Input::Stored: fn(JournalPosition) -> Input;
    Input::Finished: fn(Finished) -> Input;
    Input::CopyState: Input;
    Input::CopyStateNow: Input;
    Input::HurryCheckpoint: Input;
    Ledger::sized: fn(u64, u32, u32, bool) -> Bytes;
    Output::Action: fn(Action) -> Output;
    Output::Pages: fn(PageAction) -> Output;
    Output::Task: fn(Task) -> Output;
    PageFiles::evict: fn(&mut PageFolder, PageFile);
    PageStore::is_damaged: fn(&PageStore<PageFolder>) -> bool;
    PageStore::scrub: fn(&mut PageStore<PageFolder>);
    PageStore::file_count: fn(&PageStore<PageFolder>) -> usize;
    Replica::open: fn(Start, Notebook) -> Result<Own, RecoveryFailed>;
    Replica::handle: fn(&mut Own, Instant, Input);
    Replica::poll: fn(&mut Own, Instant) -> Option<Output>;
    Response::require_receipt: fn(&Response) -> Result<&Receipt, ClientFailed>;
    Start::new: fn(Chain, ReplicaId, Keychain, Vec<(JournalPosition, Record)>) -> Start;
    Start::settings: fn(Start, Settings) -> Start;
    Start::pages: fn(Start, StateCopy) -> Start;
    Start::initial: fn(Start, State) -> Start;
    Start::initial: fn(Start, Option<State>) -> Start;
    Start::tasks: fn(Start) -> Start;
    State::PAGES_MAX: u64;
    Task::reader: fn(&Task) -> Option<ClientId>;
}

awaited! {
    (client: &Client, call: Call) => client.call(call) => Result<Response, ClientFailed>;
    (setup: ReplicaSetup) => setup.start(Ledger) => Result<ReplicaHandle, ServeFailed>;
}

const _: fn(ClientId, u64, u32, u32, bool) -> Event =
    |client, name, size, result, is_read| Event::Large { client, name, size, result, is_read };

const ME: ClientId = ClientId(0);
const PATIENCE: Duration = Duration::from_secs(60);

/// Keeps the last note, and answers with the former one. It is not `Sync`.
#[derive(Default)]
struct Notebook(PhantomData<Cell<()>>);

fn note(state: &State) -> Bytes {
    state.pages().next().map(|(_, page): (u64, Bytes)| page).unwrap_or_default()
}

impl Service for Notebook {
    fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
        let former = note(state);
        if !operation.is_empty() {
            state.write(0, operation);
        }
        former
    }

    fn read(&self, _: &Context, operation: &[u8], state: &State) -> Result<Bytes, NotReadOnly> {
        operation.is_empty().then(|| note(state)).ok_or(NotReadOnly)
    }

    fn wants_checkpoint(&self, operation: &[u8]) -> bool {
        operation == b"important"
    }
}

#[tokio::test]
async fn a_service_that_is_not_sync_is_called_and_asks_for_a_checkpoint() -> Checked {
    let mut rng = SeedRng::from_os();
    let mut identities = runtime::generate_identities(5, &mut rng)?;
    let keys: Vec<_> = identities.iter().map(|identity| identity.public_key().clone()).collect();
    let genesis = Configuration::new(GroupId([1; 16]), keys[..4].to_vec(), keys[4..].to_vec());
    let mine = identities.pop().expect("five were made");
    let (book, peers) = watch::channel(AddressBook::default());
    let mut replicas: Vec<ReplicaHandle> = Vec::new();
    for (id, identity) in Group::new(&genesis).members().zip(identities) {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        book.send_modify(|book| book.set(id, listener.local_addr().expect("it is bound")));
        let setup =
            ReplicaSetup::new(genesis.clone(), id, identity, listener, peers.clone(), rng.next_seed());
        replicas.push(setup.start(Exclusive::new(Notebook::default())).await?);
    }
    let client = Client::connect(ClientSetup::new(
        genesis,
        ME,
        mine,
        Incarnation::from_clock(),
        peers,
        rng.next_seed(),
    ))?;

    let first = client.call(Call::from("first").deadline(PATIENCE)).await?;
    assert!(matches!(first.require_receipt(), Err(ClientFailed::NoReceipt(_))));
    let read = client.call(Call::new("").read_only().deadline(PATIENCE)).await?;
    assert_eq!(read.result, "first");
    let second = client.call(Call::new("important").receipt().allow_failure().deadline(PATIENCE)).await?;
    second.require_receipt()?;
    assert_eq!((second.ending, second.disagreed.count()), (Ending::Done, 0));
    let mut status = replicas[0].status();
    tokio::time::timeout(PATIENCE, status.wait_for(|status| status.stable >= second.sequence)).await??;
    for replica in replicas {
        replica.shutdown().await?;
    }
    Ok(())
}

#[test]
fn a_replica_gives_its_driver_messages_for_the_others() -> Checked {
    let (configuration, me) = (Setup::new(1, 1).configuration, ReplicaId(1));
    let keychain = Keychain::fast(configuration.scope(), configuration.public_keys(), Principal::Replica(me));
    let start = Start::new(Chain::new(configuration), me, keychain, []).pages(StateCopy::default()).tasks();
    let mut replica = Replica::open(start, Notebook::default())?;
    let (now, mut sent) = (replica.poll_timeout(), 0);
    replica.handle(now, Input::Timeout);
    while let Some(output) = replica.poll(now) {
        match output {
            Output::Action(Action::Append { position, .. }) => replica.handle(now, Input::Durable(position)),
            Output::Action(Action::Send { .. } | Action::Broadcast { .. }) => sent += 1,
            other => panic!("an idle replica has asked for {other:?}"),
        }
    }
    assert!(sent > 0);
    Ok(())
}

#[test]
fn a_large_operation_takes_its_time_on_slow_links() -> Checked {
    let mut cluster = Cluster::new(Setup::new(1, 1), Ledger);
    for replica in (0..4).map(ReplicaId) {
        cluster.set_rate(Principal::Client(ME), Principal::Replica(replica), 10_000);
    }
    cluster.submit(ME, Ledger::sized(1, 20_000, 100, false), Options::default())?;
    cluster.run_for(Duration::from_secs(1));
    assert!(cluster.take_outcomes().is_empty());
    cluster.run_for(Duration::from_secs(30));
    assert_eq!((cluster.take_outcomes().len(), cluster.violation()), (1, None));
    assert!(cluster.take_traffic() >= 20_000);
    Ok(())
}
