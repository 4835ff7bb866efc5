//! Runs a replica on its own thread.

mod crew;
mod dialler;
mod exclusive;
mod handle;
mod inquiries;
mod meter;
mod replay;
mod rewound;
mod skew;
mod status;
mod wall;

pub(crate) use self::inquiries::Inquiries;
use self::{crew::Crew, inquiries::Inquiry, meter::Meter, replay::Replay, wall::Wall};
pub use self::{
    exclusive::Exclusive,
    handle::ReplicaHandle,
    inquiries::LocalState,
    status::{ReplicaDetails, ReplicaStatus},
    wall::WallClock,
};
use std::{
    cell::RefCell, collections::BTreeMap, io, path::PathBuf, rc::Rc, sync::Arc, thread, time::Duration,
};

use thiserror::Error;
use tokio::{
    net::TcpListener,
    sync::{Notify, mpsc, oneshot, watch},
    task::LocalSet,
    time::sleep,
};

use super::{
    AddressBook, Alarm, Clock, TransportSettings,
    accept::{Incoming, accept},
    connection::ConnectionWriter,
    dial::{accept_key, dial_all},
    disk::{Disk, Progress, write_initial_state},
    frame::{self, GENESIS_UNKNOWN, Refusal},
    host::Host,
    routes::{Route, Routes},
    tasks::Tasks,
};
use crate::{
    crypto::{Digest, Identity, Keychain, NewKey, Principal, SeedRng},
    entry::Entry,
    evidence::Evidence,
    group::{Configuration, Incarnation, InvalidConfiguration, ReplicaId, Sequence, Voters},
    journal::{Journal, JournalFailed, JournalSetup, Opened, Owner, SyncPolicy},
    membership::{Chain, InvalidSuccession, Succession},
    message::{Message, Unverified, wire::added::Superseded},
    replica::{
        Action, Input, JournalPosition, Misbehaviour, Output, Readiness, Record, RecoveryFailed, Replica,
        Settings, Start, Task,
    },
    service::{Service, State},
};

/// The shortest interval between updates of the status.
const STATUS_PERIOD: Duration = Duration::from_millis(5);
/// The most pieces of evidence in the status. The first ones are kept. A replica reports each kind only once
/// for each culprit, so more would mean more faulty replicas than a group tolerates.
const EVIDENCE_MAX: usize = 256;

/// The setup of a replica.
#[derive(Debug)]
pub struct ReplicaSetup {
    /// The group's genesis. For a newcomer, it may be a later configuration ([`Chain::since`]).
    pub configuration: Configuration,
    /// The successions from there to the configuration that added the replica. They never change, and
    /// are empty for a member of the genesis. A [`Chain`] or a client's status has them.
    pub successions: Vec<Succession>,
    /// The index of this replica.
    pub index: ReplicaId,
    /// Its key pair, which belongs to its public key in the configuration.
    pub identity: Identity,
    /// The journal. Without one, the replica must not restart with the same key.
    pub journal: Option<JournalSetup>,
    /// The listening socket for peers and clients.
    pub listener: TcpListener,
    /// The addresses of the other replicas.
    pub peers: watch::Receiver<AddressBook>,
    /// 32 secret random bytes for session keys, new for every start.
    pub seed: [u8; 32],
    /// The settings of the state machine. `journal` and `unix_at_zero` are set automatically.
    pub settings: Settings,
    /// Limits and time-outs of connections.
    pub transport: TransportSettings,
    /// The initial state of the service in a new group, for example from a [`Backup`](crate::Backup). It has to be the same
    /// for all replicas. As soon as the journal contains it, it is not needed any more.
    ///
    /// For a newcomer, it is an untrusted cache, from [`cached_state`](super::cached_state) for example. The replica
    /// fetches only the pages in which the group's state differs.
    pub state: Option<State>,
    /// The longest time that a restart may execute operations before the replica listens and votes, without reading the
    /// state itself. Slow operations after the last checkpoint are executed afterwards, and until then it sends no results.
    ///
    /// The replica measures how long operations take, and copies its state in time. Smaller values make restarts shorter,
    /// but write pages that keep changing more often. Only a stable checkpoint can be copied, so a restart between a
    /// checkpoint and the end of its copy repeats all work since the copy before. Default: 5 s.
    pub replay_max: Duration,
    /// Changes the replica's messages, for tests with replicas that lie.
    #[cfg(feature = "sim")]
    pub twist: Option<Twist>,
}

/// Changes or suppresses a message to a receiver. The keychain is the replica's own.
#[cfg(feature = "sim")]
pub struct Twist(
    pub Box<dyn FnMut(&Keychain, Principal, Unverified<Message>) -> Option<Unverified<Message>> + Send>,
);

#[cfg(feature = "sim")]
impl std::fmt::Debug for Twist {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("Twist")
    }
}

impl ReplicaSetup {
    /// Creates the setup of a member of the genesis, without a journal and with default settings. You can
    /// change the fields.
    pub fn new(
        configuration: Configuration,
        index: ReplicaId,
        identity: Identity,
        listener: TcpListener,
        peers: watch::Receiver<AddressBook>,
        seed: [u8; 32],
    ) -> Self {
        let (settings, transport) = Default::default();
        let (successions, journal) = (Vec::new(), None);
        Self {
            configuration,
            successions,
            index,
            identity,
            journal,
            listener,
            peers,
            seed,
            settings,
            transport,
            state: None,
            replay_max: Duration::from_secs(5),
            #[cfg(feature = "sim")]
            twist: None,
        }
    }

    /// Starts the replica on its own thread, from its journal if it has one. Returns when the replica listens: the
    /// journal was replayed ([`replay_max`](Self::replay_max)), or the initial state is in it.
    ///
    /// The replica's thread calls the service only for what is [quick](Service::is_quick), so it always responds to its
    /// peers and clients. Other threads execute the rest, and run reads concurrently on snapshots of the state. Wrap
    /// a service that is not `Sync` in [`Exclusive`].
    ///
    /// # Errors
    /// When the setup is inconsistent, or the journal is invalid. The handle reports later failures.
    pub async fn start(
        self,
        service: impl Service + Send + Sync + 'static,
    ) -> Result<ReplicaHandle, ServeFailed> {
        self.start_in(None, None, service).await
    }

    /// [`start`](Self::start) for a replica that goes on from the time of an older clock, and not from the system's.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_with_clock(
        self,
        clock: WallClock,
        service: impl Service + Send + Sync + 'static,
    ) -> Result<ReplicaHandle, ServeFailed> {
        self.start_in(None, Some(clock), service).await
    }

    pub(crate) async fn start_in(
        self,
        host: Option<Arc<dyn Host>>,
        older: Option<WallClock>,
        service: impl Service + Send + Sync + 'static,
    ) -> Result<ReplicaHandle, ServeFailed> {
        let (out, began) = oneshot::channel();
        let handle = launch(self, service, host, older, move |outcome| drop(out.send(outcome)))?;
        began.await.map_err(|_| ServeFailed::Panicked)??;
        Ok(handle)
    }
}

/// Why a replica can't start, or has stopped.
#[derive(Debug, Error)]
pub enum ServeFailed {
    /// The configuration is invalid.
    #[error("configuration: {0}")]
    Configuration(#[from] InvalidConfiguration),
    /// The configuration is not a genesis, and no succession follows it.
    #[error("configuration {0} is not a genesis; provide the genesis and its successions")]
    Genesis(u64),
    /// A succession is invalid.
    #[error("invalid successions: {0}")]
    Succession(#[from] InvalidSuccession),
    /// The last succession did not add this replica, because it was a member before.
    #[error(
        "replica {replica} was already a member before configuration {number}; start it with its original successions"
    )]
    Member {
        /// The number of the last configuration.
        number: u64,
        /// The replica.
        replica: ReplicaId,
    },
    /// The key pair does not belong to the configuration.
    #[error("identity does not match replica {0} in the configuration")]
    Identity(ReplicaId),
    /// The journal can't be opened or written. The replica must not continue to vote.
    #[error("journal: {0}")]
    Journal(#[from] JournalFailed),
    /// The journal can't be replayed.
    #[error("journal: {0}")]
    Recovery(#[from] RecoveryFailed),
    /// The operating system refused a thread or a socket.
    #[error("the replica's thread or socket failed: {0}")]
    Io(#[from] io::Error),
    /// The replica's thread panicked, which is a defect.
    #[error("replica's thread panicked")]
    Panicked,
    /// The program is built with `panic = "abort"`.
    #[error(
        "this program ends at the first panic (`panic = \"abort\"`): an operation on which the service panics would end \
         all replicas, and again at each restart; build it with `panic = \"unwind\"`"
    )]
    Abort,
}

/// Starts the replica's thread, which reports through `began` whether it could start.
pub(super) fn launch(
    setup: ReplicaSetup,
    service: impl Service + Send + Sync + 'static,
    host: Option<Arc<dyn Host>>,
    older: Option<WallClock>,
    began: impl FnOnce(Result<(), ServeFailed>) + Send + 'static,
) -> Result<ReplicaHandle, ServeFailed> {
    if cfg!(panic = "abort") {
        return Err(ServeFailed::Abort);
    }
    setup.configuration.validate_ranges()?;
    if setup.configuration.number > 0 && setup.successions.is_empty() {
        return Err(ServeFailed::Genesis(setup.configuration.number));
    }
    let mut chain = Chain::trusting(setup.configuration.clone());
    setup.successions.iter().try_for_each(|succession| chain.extend(succession.clone()).map(drop))?;
    let (configuration, index) = (chain.latest(), setup.index);
    if chain.last().is_some_and(|succession| !succession.reconfigure.replaces(index)) {
        return Err(ServeFailed::Member { number: configuration.number, replica: index });
    }
    if configuration.replicas.get(index.index()) != Some(setup.identity.public_key()) {
        return Err(ServeFailed::Identity(index));
    }
    let (status_out, status) =
        watch::channel(ReplicaStatus { readiness: Readiness::Transferring, ..ReplicaStatus::default() });
    let (details_out, details) =
        watch::channel(ReplicaDetails { condition: "starting", ..ReplicaDetails::default() });
    let (stop, stopped) = oneshot::channel();
    let (inquiries, asked) = Inquiries::new();
    let (alive, ended) = watch::channel(());
    let thread = thread::Builder::new().name(format!("pbft-replica-{index}")).spawn(move || {
        let _alive = alive;
        let service = Arc::new(service);
        match Shared::recover(setup, &chain, Arc::clone(&service), host, older, status_out, details_out) {
            Ok((shared, listener, peers)) => {
                began(Ok(()));
                run(&Rc::new(shared), service, listener, &peers, stopped, asked)
            }
            Err(error) => {
                began(Err(error));
                Ok(())
            }
        }
    })?;
    Ok(ReplicaHandle { status, details, stop: Some(stop), inquiries, thread: Some(thread), ended })
}

/// Runs a replica on this thread until it is stopped or its disk fails.
fn run<S: Service + Send + Sync + 'static>(
    shared: &Rc<Shared<Arc<S>>>,
    service: Arc<S>,
    listener: std::net::TcpListener,
    peers: &watch::Receiver<AddressBook>,
    stopped: oneshot::Receiver<()>,
    mut asked: mpsc::UnboundedReceiver<Inquiry>,
) -> Result<(), ServeFailed> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let local = LocalSet::new();
    let ended = local.block_on(&runtime, async {
        let listener = TcpListener::from_std(listener)?;
        let mut tasks = Tasks::default();
        tasks.spawn(accept(Rc::clone(shared), listener));
        tasks.spawn(dial_all(Rc::clone(shared), shared.members.subscribe(), peers.clone()));
        tasks.spawn(renew_keys(Rc::clone(shared)));
        let giving = Rc::clone(shared);
        tasks.spawn(async move {
            while let Some(inquiry) = asked.recv().await {
                giving.answer(inquiry);
            }
        });
        tokio::select! {
            ended = tasks.beside(drive(shared, service)) => ended,
            _ = stopped => Ok(()), // stopped, or the handle was dropped
        }
    });
    drop((local, runtime));
    shared.inner.borrow_mut().write_records();
    let disk = shared.inner.borrow_mut().disk.take();
    let synced = disk.map_or(Ok(()), Disk::finish);
    ended.and(synced.map_err(ServeFailed::from))
}

/// The state that the tasks of a replica's thread share. They run one at a time, and no borrow lasts across
/// an `await`.
pub(super) struct Shared<S> {
    pub(super) inner: RefCell<Inner<S>>,
    /// Wakes the driver after new input for the state machine.
    pub(super) fed: Notify,
    pub(super) clock: Clock,
    pub(super) transport: TransportSettings,
    /// The other members of the current configuration.
    members: watch::Sender<Voters>,
    /// The digest of the group's genesis, or [`GENESIS_UNKNOWN`].
    pub(super) genesis: Digest,
    /// The directory of the journal.
    directory: Option<PathBuf>,
}

pub(super) struct Inner<S> {
    pub(super) replica: Replica<S>,
    pub(super) rng: SeedRng,
    pub(super) routes: Routes,
    disk: Option<Disk>,
    pub(super) host: Option<Arc<dyn Host>>,
    /// Executed operations that the host has not got yet.
    entries: Vec<Entry>,
    /// The state, while somebody watches it.
    watched: Option<watch::Sender<LocalState>>,
    meter: Meter,
    replay: Replay,
    wall: Wall,
    /// Whether the state machine is handling an input. After a panic, that stays so, and it must not go on.
    is_handling: bool,
    /// Records that were not passed to the journal's thread yet.
    records: Vec<(JournalPosition, Record)>,
    pub(super) incoming: Incoming,
    refused: BTreeMap<&'static str, u64>,
    dropped: u64,
    restrained: u64,
    /// The number of frames and messages that only later versions know.
    pub(super) unknown: u64,
    skew: skew::Skew,
    evidence: Arc<[Evidence]>,
    #[cfg(feature = "sim")]
    twist: Option<Twist>,
    status: watch::Sender<ReplicaStatus>,
    details: watch::Sender<ReplicaDetails>,
}

impl<S: Service> Shared<S> {
    /// Reads and replays the journal.
    fn recover(
        setup: ReplicaSetup,
        chain: &Chain,
        service: S,
        host: Option<Arc<dyn Host>>,
        older: Option<WallClock>,
        status: watch::Sender<ReplicaStatus>,
        details: watch::Sender<ReplicaDetails>,
    ) -> Result<(Self, std::net::TcpListener, watch::Receiver<AddressBook>), ServeFailed> {
        let ReplicaSetup { index, identity, journal, listener, peers, mut settings, transport, .. } = setup;
        let configuration = chain.latest();
        let listener = listener.into_std()?;
        let owner =
            Owner { group: configuration.group, configuration: configuration.digest(), replica: index };
        let directory = journal.as_ref().map(|setup| setup.path.clone());
        directory.as_deref().map_or(Ok(()), rewound::check)?;
        let is_synced = journal.as_ref().is_some_and(|setup| setup.sync == SyncPolicy::Data);
        let opened = journal
            .map(|setup| Journal::open_with_pages(&setup, owner, configuration.scope()))
            .transpose()?;
        let clock = older.map_or_else(Clock::new, |mut older| Clock::at_time(older.now()));
        let mut rng = SeedRng::new(setup.seed);
        let me = Principal::Replica(index);
        let mut keychain = Keychain::new(configuration.scope(), configuration.public_keys(), me, identity);
        keychain.renew(clock.epoch(), rng.next_seed());
        settings.journal = opened.is_some();
        settings.unix_at_zero = clock.unix_at_start;
        let (mut files, first, records, copy) = match opened {
            Some(Opened { journal, store, first, records, copy }) => {
                (Some((journal, store)), first, records, copy)
            }
            None => Default::default(),
        };
        if records.is_empty() && configuration.number == 0 {
            configuration.validate()?; // the group is new
        }
        let cut_bytes = files.as_ref().map_or(0, |(journal, _)| journal.cut_bytes());
        if cut_bytes > 0 {
            tracing::warn!(replica = %index, cut_bytes, "ignoring an incomplete record at the end of the journal");
        }
        let count = records.len();
        let copied = replay::last_copy(&records);
        let records = (first.0..).map(JournalPosition).zip(records);
        let began = std::time::Instant::now();
        let start = Start::new(chain.clone(), index, keychain, records).settings(settings).synced(is_synced);
        let start = if host.is_some() { start.entries().rehearsals() } else { start };
        let mut replica = Replica::open(start.pages(copy).initial(setup.state).tasks().arrivals(), service)?;
        if let (Some((journal, store)), Sequence(0)) = (&mut files, replica.committed()) {
            write_initial_state(&mut replica, clock.now(), journal, store)?;
        }
        let replayed = began.elapsed();
        replica.rehearse_step();
        let (executed, view) = (replica.executed(), replica.view());
        tracing::info!(replica = %index, %copied, %executed, %view, records = count, took = ?replayed, "starting the replica");
        if replica.readiness(clock.now()) == Readiness::Diverged {
            tracing::warn!(replica = %index, condition = replica.condition(clock.now()), "this replica needs the state of the others");
        }
        status.send_modify(|status| (status.view, status.primary) = (view, replica.primary()));
        let disk = files.map(|(journal, store)| Disk::start(journal, store, host.clone())).transpose()?;

        let configuration = replica.configuration();
        let routes = |count| std::iter::repeat_with(Route::default).take(count).collect();
        let routes = Routes {
            me: index,
            replicas: routes(configuration.replicas.len()),
            clients: routes(configuration.clients.len()),
            dirty: Vec::new(),
        };
        let members = watch::Sender::new(others(&replica));
        let inner = Inner {
            replica,
            rng,
            routes,
            disk,
            host,
            entries: Vec::new(),
            watched: None,
            meter: Meter::default(),
            replay: Replay::new(setup.replay_max, replayed, copied),
            wall: Wall::new(crate::Instant::default(), clock.unix_at_start, wall::suspended()),
            is_handling: false,
            records: Vec::new(),
            incoming: Incoming::default(),
            refused: BTreeMap::new(),
            dropped: 0,
            restrained: 0,
            unknown: 0,
            skew: skew::Skew::default(),
            evidence: Arc::default(),
            #[cfg(feature = "sim")]
            twist: setup.twist,
            status,
            details,
        };
        let first = chain.genesis();
        let genesis = if first.number == 0 { first.digest() } else { GENESIS_UNKNOWN };
        let (inner, fed) = (inner.into(), Notify::new());
        let shared = Self { inner, fed, clock, transport, members, genesis, directory };
        Ok((shared, listener, peers))
    }
}

/// The other members of a replica's configuration.
fn others<S: Service>(replica: &Replica<S>) -> Voters {
    let members = (0..).map(ReplicaId).take(replica.configuration().replicas.len());
    members.filter(|id| *id != replica.id()).collect()
}

/// Feeds, polls and flushes the state machine until the disk fails.
async fn drive<S: Service + Send + Sync + 'static>(
    shared: &Shared<Arc<S>>,
    service: Arc<S>,
) -> Result<(), ServeFailed> {
    let (crew, mut results) = Crew::new(service);
    let (mut done, mut was_damaged) = (Vec::new(), false);
    let mut progress = shared.inner.borrow().disk.as_ref().map(Disk::progress);
    let (mut published, mut executed) = (tokio::time::Instant::now(), Sequence(0));
    let (mut stale, mut warned, mut alarm) = (true, false, Alarm::new());
    loop {
        let due = shared.inner.borrow().replica.poll_timeout();
        let mut wake = shared.clock.at(due);
        if stale {
            wake = wake.min(published + STATUS_PERIOD);
        }
        if let Some(again) = crew.staff() {
            wake = wake.min(again.into());
        }
        let synced = async {
            match &mut progress {
                Some(progress) => progress.changed().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            synced = synced => if synced.is_err() {
                let disk = shared.inner.borrow_mut().disk.take();
                return Ok(disk.map_or(Ok(()), Disk::finish)?);
            },
            Some(result) = results.recv() => done.push(result),
            () = shared.fed.notified() => {}
            () = alarm.ring(Some(wake)) => {}
        }
        // Looks at the sockets once more, because one step for more messages is cheaper than two.
        tokio::task::yield_now().await;
        let inner = &mut *shared.inner.borrow_mut();
        if let Some(progress) = &mut progress {
            let Progress { durable, stored, is_damaged, .. } = *progress.borrow_and_update();
            inner.replica.handle(shared.clock.now(), Input::Stored(stored));
            inner.feed(&shared.clock, Input::Durable(durable));
            inner.replay.on_durable(durable);
            if !std::mem::replace(&mut was_damaged, is_damaged) && is_damaged {
                tracing::warn!(replica = %inner.replica.id(), "repairing damaged pages; check this machine's disk");
            }
            if is_damaged {
                inner.feed(&shared.clock, Input::CopyStateNow);
            }
        }
        for (finished, took) in done.drain(..).chain(std::iter::from_fn(|| results.try_recv().ok())) {
            let finished = finished.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
            inner.replay.add(took);
            inner.meter.executed_in(took);
            inner.feed(&shared.clock, Input::Finished(finished));
        }
        let now = shared.clock.now();
        inner.read_clock(now);
        if let Some(input) = inner.replay.limit(&inner.replica) {
            inner.replica.handle(now, input);
        }
        inner.step(now)?.into_iter().for_each(|task| crew.take(task));
        while let Some(input) = inner.replay.serve_waiting(inner.replica.stable()) {
            inner.replica.handle(now, input);
            inner.step(now)?.into_iter().for_each(|task| crew.take(task));
        }
        if let Some(directory) = shared.directory.as_ref().filter(|_| inner.replica.is_rewound()) {
            inner.publish(now);
            return Err(rewound::mark(directory).into());
        }
        if !inner.replica.is_retired() {
            let others = others(&inner.replica);
            shared.members.send_if_modified(|known| std::mem::replace(known, others) != others);
        }
        if inner.replica.is_retired() && !std::mem::replace(&mut warned, true) {
            let (index, configuration) = (inner.replica.id(), inner.replica.configuration().number);
            tracing::info!(%index, configuration, "this replica was replaced or removed, and no longer participates");
        }
        stale = true;
        if published.elapsed() >= STATUS_PERIOD {
            inner.publish(shared.clock.now());
            published = tokio::time::Instant::now();
            // As long as operations arrive, the next record takes the others along.
            if std::mem::replace(&mut executed, inner.replica.executed()) == executed {
                inner.write_records();
            }
            stale = !inner.records.is_empty();
        }
    }
}

impl<S: Service> Inner<S> {
    pub(super) fn refuse(&mut self, refusal: Option<&Refusal>) {
        if let Some(refusal) = refusal {
            tracing::debug!(replica = %self.replica.id(), %refusal, "connection refused");
            *self.refused.entry(refusal.kind()).or_default() += 1;
        }
    }

    /// Accepts a peer's session key; returns whether it was new.
    pub(super) fn accept_key(&mut self, new_key: &NewKey) -> Result<bool, Refusal> {
        accept_key(self.replica.keychain_mut(), new_key)
    }

    /// The same for a key that has come on an incoming connection. A client's other connections belong to former processes,
    /// which could not check any message from now on, so it tells them with their last session.
    pub(super) fn accept_key_from(
        &mut self,
        connection: &Rc<ConnectionWriter>,
        new_key: &NewKey,
    ) -> Result<bool, Refusal> {
        let Principal::Client(client) = new_key.sender else { return self.accept_key(new_key) };
        let former = self.routes.beside(new_key.sender, connection);
        let farewell = (!former.is_empty())
            .then(|| self.replica.superseded(client, Incarnation::default(), Superseded::Session));
        let is_new = self.accept_key(new_key)?;
        if let Some(farewell) = farewell.filter(|_| is_new) {
            for outgoing in former {
                outgoing.put(|out| frame::put_message(out, &farewell));
                outgoing.flush();
            }
        }
        Ok(is_new)
    }

    /// Replaces this replica's session key, and announces the next one on all connections.
    fn renew_key(&mut self, epoch: u64) {
        let (epoch, secret) = (self.replica.keychain().next_epoch(epoch), self.rng.next_seed());
        let new_key = frame::new_key(self.replica.keychain_mut().renew(epoch, secret));
        for outgoing in self.routes.replicas.iter().chain(&self.routes.clients).flat_map(Route::all) {
            outgoing.put_bytes(&new_key);
            outgoing.flush();
        }
    }

    /// Passes input to the state machine, and what the system's clock shows. Measures how long the operations take that
    /// it executes.
    fn feed(&mut self, clock: &Clock, input: Input) {
        let (now, executed) = (clock.now(), self.replica.executed());
        self.read_clock(now);
        self.assert_whole();
        self.meter.on_input(&input);
        self.is_handling = true;
        let is_result = matches!(input, Input::Finished(_));
        self.replica.handle(now, input);
        self.is_handling = false;
        if self.replica.executed() > executed {
            let took = clock.now().since(now);
            self.replay.add(took);
            if !is_result {
                self.meter.executed_in(took);
            }
        }
    }

    fn read_clock(&mut self, now: crate::time::Instant) {
        self.replica.handle(now, Input::Clock(self.wall.read(now, Clock::unix(), wall::suspended)));
    }

    fn assert_whole(&self) {
        assert!(!self.is_handling, "the state machine has panicked in another task");
    }

    /// Carries out what the state machine wants, and returns its tasks.
    fn step(&mut self, now: crate::time::Instant) -> Result<Vec<Task>, JournalFailed> {
        self.assert_whole();
        self.replica.rehearse_step();
        if self.replica.poll_timeout() <= now {
            self.replica.handle(now, Input::Timeout);
        }
        let mut tasks = Vec::new();
        while let Some(output) = self.replica.poll(now) {
            match output {
                Output::Action(action) => {
                    self.meter.on_action(now, &action);
                    self.carry_out(action);
                }
                Output::Entries(entries) => self.entries.extend(entries),
                Output::Pages(action) => {
                    self.tell_host()?;
                    self.disk.as_ref().expect("only a journal has copies").carry_out(action)
                }
                Output::Task(task) => tasks.push(task),
            }
        }
        for outgoing in self.routes.dirty.drain(..) {
            outgoing.flush();
            self.dropped += outgoing.take_dropped();
        }
        // No message waits for a `Committed`, so it is written together with the next record, which saves a third of the
        // syncs.
        if self.records.iter().any(|(_, record)| !matches!(record, Record::Committed { .. })) {
            self.write_records();
        }
        self.meter.on_step(now, &self.replica);
        self.tell_host()?;
        Ok(tasks)
    }

    fn tell_host(&mut self) -> Result<(), JournalFailed> {
        let Some(host) = &self.host else { return Ok(()) };
        host.learn(self.replica.successions());
        host.record(&std::mem::take(&mut self.entries), self.replica.history_size())?;
        self.replica.diverged_from().map_or(Ok(()), |position| host.discard_from(position))
    }

    fn carry_out(&mut self, action: Action) {
        match action {
            Action::Send { to, message } => self.send(to, &message),
            Action::Broadcast { message } => {
                for other in others(&self.replica).iter() {
                    self.send(Principal::Replica(other), &message);
                }
            }
            Action::Append { position, record } => {
                if let Some(batch) = record.failed_step() {
                    let replica = self.replica.id();
                    tracing::error!(%replica, %batch, "the migration has panicked, so the service keeps its former version");
                }
                self.replay.note(position, &record);
                self.records.push((position, record));
            }
            Action::Truncate { before } => {
                self.write_records();
                if let Some(disk) = &self.disk {
                    disk.truncate(before);
                }
            }
            Action::Evidence(evidence) => {
                let replica = self.replica.id();
                match &evidence {
                    Evidence::Local { misbehaviour: Misbehaviour::Split { .. }, .. } => {
                        tracing::error!(%replica, %evidence, "halted");
                    }
                    _ => tracing::warn!(%replica, %evidence, "evidence"),
                }
                if self.evidence.len() < EVIDENCE_MAX {
                    self.evidence = self.evidence.iter().cloned().chain([evidence]).collect();
                }
            }
        }
    }

    /// Hands all records to the journal.
    fn write_records(&mut self) {
        if let (Some(disk), false) = (&mut self.disk, self.records.is_empty()) {
            disk.append(std::mem::take(&mut self.records));
        }
    }

    fn send(&mut self, to: Principal, message: &Unverified<Message>) {
        self.meter.on_send(message);
        #[cfg(feature = "sim")]
        if let Some(Twist(twist)) = &mut self.twist {
            if let Some(lie) = twist(self.replica.keychain(), to, message.clone()) {
                self.routes.send(to, &lie);
            }
            return;
        }
        self.routes.send(to, message);
    }
}

/// Renews the session keys periodically and invalidates the old ones later.
async fn renew_keys<S: Service>(shared: Rc<Shared<S>>) {
    loop {
        sleep(shared.transport.key_period).await;
        shared.inner.borrow_mut().renew_key(shared.clock.epoch());
        sleep(shared.transport.key_grace).await;
        shared.inner.borrow_mut().replica.keychain_mut().expire_old();
    }
}
