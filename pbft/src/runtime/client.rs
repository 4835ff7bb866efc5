//! Clients of a group, and the connections that they share.

use std::{collections::BTreeMap, fmt, io, sync::Arc, thread, time::Duration};

use bytes::Bytes;
use thiserror::Error;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch},
    time::timeout,
};

use super::{AddressBook, Call, Response, TransportSettings, call::Answered, link};
use crate::{
    client::{ClientSettings, Options, SubmitRefused},
    crypto::Identity,
    group::{ClientId, Configuration, Incarnation, InvalidConfiguration, ReplicaId, Sequence, Voters},
    membership::{Reconfigure, ReconfigureRefused, Succession},
};

/// The default deadline of operations.
const DEADLINE: Duration = Duration::from_secs(30);

/// The setup of a client.
#[derive(Debug)]
pub struct ClientSetup {
    /// The group's genesis, or a later configuration of it.
    pub configuration: Configuration,
    /// The index of this client among the registered ones.
    pub id: ClientId,
    /// Its key pair, which belongs to its public key in the configuration.
    pub identity: Identity,
    /// Its incarnation, which has to be higher than all former ones.
    pub incarnation: Incarnation,
    /// The addresses of the replicas.
    pub peers: watch::Receiver<AddressBook>,
    /// 32 secret random bytes, new for every start.
    pub seed: [u8; 32],
    /// The default deadline of operations.
    pub deadline: Duration,
    /// The settings of the state machine. `seed` is set automatically.
    pub settings: ClientSettings,
    /// Limits and time-outs of connections.
    pub transport: TransportSettings,
}

impl ClientSetup {
    /// Creates a setup with default settings. You can change the fields.
    pub fn new(
        configuration: Configuration,
        id: ClientId,
        identity: Identity,
        incarnation: Incarnation,
        peers: watch::Receiver<AddressBook>,
        seed: [u8; 32],
    ) -> Self {
        let (settings, transport) = Default::default();
        let deadline = DEADLINE;
        Self { configuration, id, identity, incarnation, peers, seed, deadline, settings, transport }
    }
}

/// The setup of a link.
#[derive(Debug)]
pub struct LinkSetup {
    /// The group's genesis, or a later configuration of it.
    pub configuration: Configuration,
    /// The addresses of the replicas.
    pub peers: watch::Receiver<AddressBook>,
    /// 32 secret random bytes, new for every start.
    pub seed: [u8; 32],
    /// Limits and time-outs of connections.
    pub transport: TransportSettings,
}

/// The part of a [`Response`] that [`ClientFailed::NoReceipt`] carries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The service's result.
    pub result: Bytes,
    /// The replicas that sent matching answers; at least 2f+1.
    pub agreed: Voters,
    /// The replicas that sent another answer. For an ordered operation, these replicas are faulty.
    pub disagreed: Voters,
    /// The batch that executed the operation; 0 for a read that was not ordered.
    pub sequence: Sequence,
}

/// Why an operation failed.
#[derive(Debug, Error)]
pub enum ClientFailed {
    /// The configuration is invalid.
    #[error("configuration: {0}")]
    Configuration(#[from] InvalidConfiguration),
    /// The key pair does not belong to the configuration, or the link already has this client.
    #[error("client {0} is not registered with this identity, or already uses this link")]
    Identity(ClientId),
    /// The operation was refused and not sent.
    #[error(transparent)]
    Refused(#[from] SubmitRefused),
    /// No quorum answered in time. The group may still execute the operation, or may have executed it.
    #[error("no quorum answered within {0:?}; the operation may still be executed")]
    Deadline(Duration),
    /// The service panicked on the operation, or its result is longer than
    /// [`Limits::reply_bytes_max`](crate::Limits::reply_bytes_max). Its writes were undone. [`Call::allow_failure`]
    /// tells which.
    #[error(
        "the service panicked on the operation, or the result is over reply_bytes_max; nothing was changed"
    )]
    Panicked,
    /// The operation was executed, but the replicas have already discarded its result.
    #[error("the operation was executed in batch {0}, but its result is no longer stored")]
    ResultLost(Sequence),
    /// The operation was executed, but the group could no longer create a receipt.
    #[error("the operation was executed, but its receipt is no longer available")]
    NoReceipt(Box<Reply>),
    /// The group refused the order to replace members.
    #[error("RECONFIGURE refused: {0}")]
    Reconfigure(#[from] ReconfigureRefused),
    /// The operating system refused a thread or a socket, or another process has [taken over](Self::superseded) the client's key.
    #[error(fmt = describe_io)]
    Io(#[from] io::Error),
    /// The operator has replaced or removed the client's key, or the link's thread has ended: it panicked, or
    /// the runtime is shutting down.
    #[error("the link to the group is closed, or the operator has replaced the client's key")]
    Ended,
}

impl ClientFailed {
    /// The details, if the call has failed because another process has taken over the client's key.
    #[must_use]
    pub fn superseded(&self) -> Option<Superseded> {
        let Self::Io(error) = self else { return None };
        error.get_ref()?.downcast_ref().copied()
    }
}

fn describe_io(error: &io::Error, out: &mut fmt::Formatter<'_>) -> fmt::Result {
    match error.get_ref().and_then(|inner| inner.downcast_ref::<Superseded>()) {
        Some(superseded) => write!(out, "{superseded}"),
        None => write!(out, "client's thread: {error}"),
    }
}

/// Another process uses a client's key with a higher incarnation, or has connected later with the same one. So all further calls of this one fail.
/// Give each process a key of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "another process has taken over the key of client {client}, or has used it with a higher incarnation; this operation {}",
    if *is_in_doubt { "may or may not be executed" } else { "was not sent" }
)]
#[non_exhaustive]
pub struct Superseded {
    /// The client.
    pub client: ClientId,
    /// Whether the operation had been sent, so that the group may have executed it, or may still do so.
    pub is_in_doubt: bool,
}

impl From<Superseded> for ClientFailed {
    fn from(superseded: Superseded) -> Self {
        Self::Io(io::Error::other(superseded))
    }
}

/// Answers of a replica that contradict a quorum.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Suspicion {
    /// The number of these answers.
    pub times: u64,
    /// The batch of the last such operation; 0 for a read that was not ordered.
    pub sequence: Sequence,
}

impl Suspicion {
    pub(super) fn again(&mut self, sequence: Sequence) {
        (self.times, self.sequence) = (self.times.saturating_add(1), sequence);
    }
}

/// The status of a link.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClientStatus {
    /// The connected replicas, including learners.
    pub connected: Vec<ReplicaId>,
    /// The replicas whose answers contradicted a quorum. Replaced replicas are removed.
    pub suspects: BTreeMap<ReplicaId, Suspicion>,
    /// The number of operations without an outcome.
    pub in_flight: usize,
    /// Connections that were closed because of invalid data, by kind.
    pub refused: BTreeMap<&'static str, u64>,
    /// The successions since the configuration that the link started with. Store them in a
    /// [`Chain`](crate::membership::Chain) to know the current members.
    pub successions: Vec<Succession>,
}

/// One connection to each replica, shared by any number of clients. It ends when the link and all
/// its clients are dropped.
#[derive(Clone, Debug)]
pub struct Link {
    /// The channel to the thread with the connections, which ends with its last link.
    thread: mpsc::UnboundedSender<link::Start>,
    orders: mpsc::UnboundedSender<LinkCommand>,
    status: watch::Receiver<ClientStatus>,
    configuration: Arc<Configuration>,
}

impl Link {
    /// Starts a thread with the connections.
    ///
    /// # Errors
    /// When the configuration is invalid, or the thread can't be started.
    pub fn connect(setup: LinkSetup) -> Result<Self, ClientFailed> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let (starts, starts_in) = mpsc::unbounded_channel();
        let link = Self::start(setup, starts)?;
        thread::Builder::new().name("pbft-link".into()).spawn(move || {
            tokio::task::LocalSet::new().block_on(&runtime, link::run(starts_in));
        })?;
        Ok(link)
    }

    /// Does the same on this thread: the connections are tasks of the current [`LocalSet`](tokio::task::LocalSet). That
    /// spares a program that does nothing else the way to another thread and back.
    ///
    /// # Errors
    /// When the configuration is invalid.
    ///
    /// # Panics
    /// Outside a `LocalSet`.
    pub fn connect_local(setup: LinkSetup) -> Result<Self, ClientFailed> {
        let (starts, starts_in) = mpsc::unbounded_channel();
        let link = Self::start(setup, starts)?;
        tokio::task::spawn_local(link::run(starts_in));
        Ok(link)
    }

    /// Starts another link with its own connections on the same thread. It can belong to another group, so
    /// many groups need only one thread.
    ///
    /// # Errors
    /// When the configuration is invalid, or this link's thread has ended.
    pub fn beside(&self, setup: LinkSetup) -> Result<Self, ClientFailed> {
        Self::start(setup, self.thread.clone())
    }

    fn start(setup: LinkSetup, thread: mpsc::UnboundedSender<link::Start>) -> Result<Self, ClientFailed> {
        let LinkSetup { configuration, peers, seed, transport } = setup;
        configuration.validate_ranges()?;
        let configuration = Arc::new(configuration);
        let (orders, orders_in) = mpsc::unbounded_channel();
        let (status_out, status) = watch::channel(ClientStatus::default());
        let genesis = Arc::clone(&configuration);
        let start = link::Start {
            configuration: genesis,
            seed,
            transport,
            peers,
            orders: orders_in,
            status: status_out,
        };
        thread.send(start).map_err(|_| ClientFailed::Ended)?;
        Ok(Self { thread, orders, status, configuration })
    }

    /// Adds a client to the link. `deadline` is the default for its operations.
    ///
    /// # Errors
    /// When the key pair does not belong to the configuration.
    pub fn client(
        &self,
        id: ClientId,
        identity: Identity,
        incarnation: Incarnation,
        settings: ClientSettings,
        deadline: Duration,
    ) -> Result<Client, ClientFailed> {
        if self.configuration.clients.get(id.index()) != Some(identity.public_key()) {
            return Err(ClientFailed::Identity(id));
        }
        let order = LinkCommand::Add { id, identity: Box::new(identity), incarnation, settings };
        self.orders.send(order).map_err(|_| ClientFailed::Ended)?;
        let window = self.configuration.limits.client_window as usize;
        let in_flight = Arc::new(Semaphore::new(window));
        Ok(Client { id, link: self.clone(), in_flight, deadline })
    }

    /// The link's status, which changes while it runs.
    pub fn status(&self) -> watch::Receiver<ClientStatus> {
        self.status.clone()
    }
}

/// A client of a group. Clones share the window of operations in flight.
#[derive(Clone, Debug)]
pub struct Client {
    id: ClientId,
    link: Link,
    in_flight: Arc<Semaphore>,
    deadline: Duration,
}

impl Client {
    /// Connects to a group with its own link. Returns at once; the first operation waits for a quorum.
    ///
    /// # Errors
    /// When the setup is inconsistent.
    pub fn connect(setup: ClientSetup) -> Result<Self, ClientFailed> {
        Self::connect_with(setup, Link::connect)
    }

    /// Does the same on this thread, like [`Link::connect_local`].
    ///
    /// # Errors
    /// When the setup is inconsistent.
    ///
    /// # Panics
    /// Outside a [`LocalSet`](tokio::task::LocalSet).
    pub fn connect_local(setup: ClientSetup) -> Result<Self, ClientFailed> {
        Self::connect_with(setup, Link::connect_local)
    }

    fn connect_with(
        setup: ClientSetup,
        connect: impl FnOnce(LinkSetup) -> Result<Link, ClientFailed>,
    ) -> Result<Self, ClientFailed> {
        let ClientSetup { configuration, peers, seed, transport, .. } = setup;
        let link = connect(LinkSetup { configuration, peers, seed, transport })?;
        link.client(setup.id, setup.identity, setup.incarnation, setup.settings, setup.deadline)
    }

    /// The index of this client.
    pub fn id(&self) -> ClientId {
        self.id
    }

    /// Sets whether a busy primary may [gather the answers](crate::Client::gather_answers). By default it may if this is
    /// the only client of its link. Turn it off if the replicas are far from one another.
    pub fn gather_answers(&self, gathers: bool) {
        let _ = self.link.orders.send(LinkCommand::Gather { id: self.id, gathers }); // the next operation reports it
    }

    /// Submits an operation, which the group executes exactly once, and returns the result on which 2f+1 replicas
    /// agree. Pass the operation's bytes, or a [`Call`] with options. If the client's window is full, this waits for room.
    ///
    /// # Errors
    /// When there is no result before the deadline, or the operation failed. After the deadline, the operation stays in
    /// the client's window until the group has responded or other operations need the room.
    pub async fn call(&self, call: impl Into<Call>) -> Result<Response, ClientFailed> {
        let Call { operation, options, deadline, allows_failure } = call.into();
        let answered =
            self.ask(Invocation::Operation(operation, options), deadline.unwrap_or(self.deadline)).await?;
        Response::of(answered, allows_failure)
    }

    /// Submits the operator's order to replace members; returns the batch after which it takes effect.
    ///
    /// # Errors
    /// When there is no answer before the deadline, or the group refuses the order.
    pub async fn reconfigure(&self, order: Reconfigure) -> Result<Sequence, ClientFailed> {
        let answered = self.ask(Invocation::Reconfigure(order.into()), self.deadline).await?;
        Ok(Reconfigure::outcome(&Response::of(answered, false)?.result)?)
    }

    /// A batch that follows every operation that any client has had answered. The service sees nothing of it.
    #[cfg(feature = "node")]
    pub(crate) async fn barrier(&self) -> Result<Sequence, ClientFailed> {
        let refused = Reconfigure::unsigned(&self.link.configuration);
        Ok(self.ask(Invocation::Reconfigure(refused.into()), self.deadline).await?.outcome.sequence)
    }

    /// Submits an operation, and waits for its outcome.
    pub(super) async fn ask(&self, asks: Invocation, deadline: Duration) -> Result<Answered, ClientFailed> {
        let outcome = async {
            let permit = Arc::clone(&self.in_flight).acquire_owned().await;
            let permit = permit.expect("the semaphore is never closed");
            let (answer, answered) = oneshot::channel();
            let order =
                LinkCommand::Invoke { id: self.id, asks, waiting: Caller { answer, _permit: permit } };
            self.link.orders.send(order).map_err(|_| ClientFailed::Ended)?;
            answered.await.map_err(|_| ClientFailed::Ended)?
        };
        let outcome = timeout(deadline, outcome).await;
        outcome.map_err(|_| ClientFailed::Deadline(deadline))?
    }

    /// The status of the client's link.
    pub fn status(&self) -> watch::Receiver<ClientStatus> {
        self.link.status()
    }
}

/// The messages from handles to the link's thread.
#[derive(Debug)]
pub(super) enum LinkCommand {
    Gather { id: ClientId, gathers: bool },
    Add { id: ClientId, identity: Box<Identity>, incarnation: Incarnation, settings: ClientSettings },
    Invoke { id: ClientId, asks: Invocation, waiting: Caller },
}

/// The kinds of operations.
#[derive(Debug)]
pub(super) enum Invocation {
    Operation(Bytes, Options),
    Reconfigure(Box<Reconfigure>),
}

impl Invocation {
    pub(super) fn is_read(&self) -> bool {
        matches!(self, Self::Operation(_, Options { read_only: true, receipt: false }))
    }
}

/// A caller that waits for an outcome.
#[derive(Debug)]
pub(super) struct Caller {
    pub(super) answer: oneshot::Sender<Result<Answered, ClientFailed>>,
    /// Released when the operation leaves the client's window, not when its caller gives up.
    _permit: OwnedSemaphorePermit,
}

impl Caller {
    pub(super) fn fail(self, error: impl Into<ClientFailed>) {
        let _ = self.answer.send(Err(error.into())); // the caller may have given up
    }
}
