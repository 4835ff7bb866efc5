//! The task of links: their connections and the state machines of their clients.

use std::{
    cell::{Cell, RefCell},
    collections::{BTreeMap, BTreeSet, VecDeque},
    rc::Rc,
    sync::Arc,
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    sync::{Notify, mpsc, watch},
    task::JoinSet,
    time::sleep,
};

use super::{
    AddressBook, Alarm, Clock, TransportSettings,
    call::Answered,
    client::{Caller, ClientStatus, Invocation, LinkCommand, Superseded, Suspicion},
    connection::ConnectionWriter,
    dial::{Dialler, accept_key, dial_all, same_group},
    frame::{self, Challenge, Hello, Refusal},
    tasks::Tasks,
};
use crate::{
    client::{self, ClientAction, ClientSettings, RequestId, SubmitRefused},
    crypto::{Identity, Keychain, NewKey, Principal, SeedRng, Tag},
    group::{ClientId, Configuration, Group, Incarnation, ReplicaId, Voters, quorum_of},
    membership::Succession,
    message::{Message, Unverified},
    time::Instant,
};

/// How long the first operation waits for the remaining replicas after a quorum is connected. This only spares
/// replicas that are equally near a retransmission, which is how the operation reaches a more distant one.
const STRAGGLERS: Duration = Duration::from_millis(20);
/// The shortest interval between updates of the status. Each update wakes the link, which is noticeable if many links
/// have an operation from time to time.
const STATUS_PERIOD: Duration = Duration::from_millis(100);

/// The setup of a link.
#[derive(Debug)]
pub(super) struct Start {
    pub(super) configuration: Arc<Configuration>,
    pub(super) seed: [u8; 32],
    pub(super) transport: TransportSettings,
    pub(super) peers: watch::Receiver<AddressBook>,
    pub(super) orders: mpsc::UnboundedReceiver<LinkCommand>,
    pub(super) status: watch::Sender<ClientStatus>,
}

/// Runs links until all their handles are dropped. A panic ends one link, whose callers get the error `Ended`.
pub(super) async fn run(mut starts: mpsc::UnboundedReceiver<Start>) {
    let mut links = JoinSet::new();
    while let Some(start) = starts.recv().await {
        while links.try_join_next().is_some() {} // frees finished tasks
        links.spawn_local(run_one(start));
    }
    while links.join_next().await.is_some() {}
}

/// Keeps a link's connections and drives its clients until all handles are dropped.
async fn run_one(start: Start) {
    let Start { configuration, seed, transport, peers, orders, status } = start;
    let shared = Rc::new(Shared::new(configuration, seed, transport, status));
    let mut tasks = Tasks::default();
    tasks.spawn(dial_all(Rc::clone(&shared), shared.members.subscribe(), peers));
    tasks.spawn(renew_keys(Rc::clone(&shared)));
    tasks.beside(drive(&shared, orders)).await;
}

/// The state that the tasks of a link's thread share. They run one at a time, and no borrow lasts across an
/// `await`.
struct Shared {
    inner: RefCell<Inner>,
    /// Wakes the driver after new input.
    fed: Notify,
    clock: Clock,
    /// The time of the current read. The first message sets it, so that not every message reads the clock.
    read_at: Cell<Option<Instant>>,
    /// The replicas to connect to. They include learners, so that the link has a quorum as soon as they vote.
    members: watch::Sender<Voters>,
    /// The configuration that the link started with.
    configuration: Arc<Configuration>,
    transport: TransportSettings,
}

struct Inner {
    /// The latest configuration.
    current: Configuration,
    rng: SeedRng,
    /// By index.
    clients: Vec<Option<Box<LinkClient>>>,
    /// The clients that have ended because other processes have taken over their keys.
    superseded: BTreeSet<ClientId>,
    /// By index.
    replicas: Vec<Option<ConnectedReplica>>,
    /// Since when a quorum has been connected. From then on, the link waits only briefly for the others.
    quorum_since: Option<Instant>,
    /// Whether the link was ready in the driver's last step.
    ready: bool,
    /// Clients with new input that were not polled yet.
    touched: Vec<ClientId>,
    /// The timers of the clients.
    due: BTreeSet<(Instant, ClientId)>,
    dirty: Vec<Rc<ConnectionWriter>>,
    in_flight: usize,
    suspects: BTreeMap<ReplicaId, Suspicion>,
    refused: BTreeMap<&'static str, u64>,
    /// The successions since the configuration that the link started with.
    successions: Vec<Succession>,
    status: watch::Sender<ClientStatus>,
}

/// A client on the link.
struct LinkClient {
    client: client::Client,
    /// Operations that are not submitted yet, because the window is full or no quorum is connected.
    /// Reads are at the front, because they do not depend on the window.
    queue: VecDeque<(Invocation, Caller)>,
    waiting: BTreeMap<RequestId, Caller>,
    /// When the client is woken, which may be earlier than its next timer.
    due: Option<Instant>,
    touched: bool,
    /// The replicas that have answered, and so had no later session key of this client. If they have one now, it belongs
    /// to a process that started after this one, and must not be locked out.
    answered: Voters,
}

struct ConnectedReplica {
    outgoing: Rc<ConnectionWriter>,
    challenge: Challenge,
    new_key: NewKey,
}

impl Shared {
    fn new(
        configuration: Arc<Configuration>,
        seed: [u8; 32],
        transport: TransportSettings,
        status: watch::Sender<ClientStatus>,
    ) -> Self {
        let members = watch::Sender::new(Group::new(&configuration).members().collect());
        let inner = Inner {
            current: Configuration::clone(&configuration),
            rng: SeedRng::new(seed),
            clients: configuration.clients.iter().map(|_| None).collect(),
            replicas: configuration.replicas.iter().map(|_| None).collect(),
            superseded: BTreeSet::new(),
            quorum_since: None,
            ready: false,
            touched: Vec::new(),
            due: BTreeSet::new(),
            dirty: Vec::new(),
            in_flight: 0,
            suspects: BTreeMap::new(),
            refused: BTreeMap::new(),
            successions: Vec::new(),
            status,
        };
        let (inner, fed, clock) = (inner.into(), Notify::new(), Clock::new());
        Self { inner, fed, clock, read_at: Cell::default(), members, configuration, transport }
    }

    fn add(&self, id: ClientId, identity: Identity, incarnation: Incarnation, mut settings: ClientSettings) {
        let inner = &mut *self.inner.borrow_mut();
        // The answers to several clients share the writes of a connection anyway.
        let other = inner.clients.iter_mut().flatten().next();
        let is_alone = other.map(|other| other.client.gather_answers(false)).is_none();
        let Some(slot @ None) = inner.clients.get_mut(id.index()) else { return };
        inner.superseded.remove(&id);
        let (scope, keys) = (self.configuration.scope(), self.configuration.public_keys());
        let mut keychain = Keychain::new(scope, keys, Principal::Client(id), identity);
        keychain.renew(self.clock.epoch(), inner.rng.next_seed());
        let seed = inner.rng.next_seed();
        settings.seed = u64::from_le_bytes(*seed.first_chunk().expect("32 bytes"));
        let configuration = Configuration::clone(&self.configuration);
        let mut client = client::Client::new(configuration, id, incarnation, keychain, settings);
        for succession in &inner.successions {
            client.handle_succession(self.clock.now(), succession);
        }
        for (replica, connected) in (0..).map(ReplicaId).zip(&inner.replicas) {
            let Some(ConnectedReplica { outgoing, challenge, new_key }) = connected else { continue };
            if accept_key(client.keychain_mut(), new_key).is_ok() {
                join(&client, replica, outgoing, challenge);
            } else {
                outgoing.close(); // after reconnecting, the replica sends the missing successions
            }
        }
        client.gather_answers(is_alone);
        let (queue, waiting, answered) = Default::default();
        *slot = Some(Box::new(LinkClient { client, queue, waiting, due: None, touched: false, answered }));
    }
}

impl Shared {
    /// Handles messages about the configuration, which is the same for all clients of the link. The first
    /// client handles them, and its result applies to all.
    fn on_membership(&self, message: Unverified<Message>) {
        let (inner, now) = (&mut *self.inner.borrow_mut(), self.clock.now());
        let members = inner.clients.iter_mut().zip((0..).map(ClientId));
        let mut members = members.filter_map(|(member, id)| Some((member.as_mut()?, id)));
        let Some((first, id)) = members.next() else { return };
        let mut fed = vec![id];
        let before = first.client.configuration().number;
        first.client.handle_message(now, message.clone());
        if first.client.configuration().number > before
            && let Message::Succession(succession) = message.body
        {
            for (member, id) in members {
                member.client.handle_succession(now, &succession);
                fed.push(id);
            }
            inner.go_over(now, succession);
            self.members.send_replace(Group::new(&inner.current).members().collect());
        }
        fed.into_iter().for_each(|id| inner.touch(id));
    }
}

fn join(client: &client::Client, replica: ReplicaId, outgoing: &Rc<ConnectionWriter>, challenge: &Challenge) {
    let join =
        frame::join(client.keychain(), Principal::Replica(replica), challenge, Some(client.incarnation()));
    outgoing.put_bytes(&join.expect("a client's key is renewed before it joins"));
    if let Some(greeting) = client.greeting() {
        outgoing.put(|out| frame::put_message(out, &greeting));
    }
    outgoing.flush();
}

/// Feeds, polls and flushes the clients until all handles are dropped.
async fn drive(shared: &Shared, mut orders: mpsc::UnboundedReceiver<LinkCommand>) {
    let (mut taken, mut alarm) = (Vec::new(), Alarm::new());
    let mut published = tokio::time::Instant::now();
    let mut stale = true;
    loop {
        let wake = {
            let due = shared.inner.borrow().wake().map(|due| shared.clock.at(due));
            let status = stale.then_some(published + STATUS_PERIOD);
            due.into_iter().chain(status).min()
        };
        tokio::select! {
            biased;
            count = orders.recv_many(&mut taken, 1024) => if count == 0 {
                return;
            },
            () = shared.fed.notified() => {}
            () = alarm.ring(wake) => {}
        }
        // Looks at the sockets once more, because one step for more input is cheaper than two.
        tokio::task::yield_now().await;
        for order in taken.drain(..) {
            match order {
                LinkCommand::Add { id, identity, incarnation, settings } => {
                    shared.add(id, *identity, incarnation, settings);
                }
                LinkCommand::Gather { id, gathers } => {
                    if let Some(Some(member)) = shared.inner.borrow_mut().clients.get_mut(id.index()) {
                        member.client.gather_answers(gathers);
                    }
                }
                LinkCommand::Invoke { id, asks, waiting } => {
                    shared.inner.borrow_mut().invoke(id, asks, waiting);
                }
            }
        }
        let inner = &mut *shared.inner.borrow_mut();
        inner.step(shared.clock.now());
        stale = true;
        if published.elapsed() >= STATUS_PERIOD {
            inner.publish();
            published = tokio::time::Instant::now();
            stale = false;
        }
    }
}

impl Inner {
    fn invoke(&mut self, id: ClientId, asks: Invocation, waiting: Caller) {
        if self.superseded.contains(&id) {
            return waiting.fail(Superseded { client: id, is_in_doubt: false });
        }
        // If the client could not be added, its operations are dropped, and the callers get the error
        // `Ended`.
        let Some(member) = self.clients.get_mut(id.index()).and_then(Option::as_mut) else { return };
        let end = member.queue.partition_point(|(queued, _)| queued.is_read() || !asks.is_read());
        member.queue.insert(end, (asks, waiting));
        self.in_flight += 1;
        self.touch(id);
    }

    fn touch(&mut self, id: ClientId) {
        if let Some(member) = self.clients.get_mut(id.index()).and_then(Option::as_mut)
            && !std::mem::replace(&mut member.touched, true)
        {
            self.touched.push(id);
        }
    }

    /// Replaces a client's session key, and announces the next one on all connections.
    fn renew_key(&mut self, id: ClientId, epoch: u64) {
        let Some(member) = self.clients.get_mut(id.index()).and_then(Option::as_mut) else { return };
        let keychain = member.client.keychain_mut();
        let new_key = frame::new_key(keychain.renew(keychain.next_epoch(epoch), self.rng.next_seed()));
        for connected in self.replicas.iter().flatten() {
            connected.outgoing.put_bytes(&new_key);
            connected.outgoing.note(&mut self.dirty);
        }
    }

    /// Switches all clients to the next configuration.
    fn go_over(&mut self, now: Instant, succession: Succession) {
        let next = succession.reconfigure.apply(&self.current, succession.start);
        self.replicas.resize_with(self.replicas.len().max(next.replicas.len()), || None);
        // The connections to replaced and removed replicas are no longer needed.
        for index in self.current.other_replicas(&next).iter() {
            if let Some(gone) = self.replicas[index.index()].take() {
                gone.outgoing.close();
            }
            self.suspects.remove(&index);
        }
        self.current = next;
        self.note_quorum(now);
        for (id, _) in &succession.reconfigure.clients {
            // Their callers get the error `Ended`.
            if let Some(former) = self.clients.get_mut(id.index()).and_then(Option::take) {
                tracing::warn!(client = %id, "the operator has replaced or removed this client's key");
                self.in_flight -= former.queue.len() + former.waiting.len();
            }
        }
        self.successions.push(succession);
    }

    /// When the next timer expires.
    fn wake(&self) -> Option<Instant> {
        let due = self.due.first().map(|(due, _)| *due);
        // Also if the time is already over, because the driver's last step may have lasted until then.
        let ready = self.quorum_since.filter(|_| !self.ready).map(|since| since + STRAGGLERS);
        due.into_iter().chain(ready).min()
    }

    /// The connections to the replicas that vote.
    fn voters(&self) -> &[Option<ConnectedReplica>] {
        &self.replicas[..self.current.n() as usize]
    }

    fn note_quorum(&mut self, now: Instant) {
        if self.voters().iter().flatten().count() >= quorum_of(self.voters().len()) {
            self.quorum_since.get_or_insert(now);
        }
    }

    fn is_ready(&self, now: Instant) -> bool {
        let all = self.voters().iter().all(Option::is_some);
        self.quorum_since.is_some_and(|since| all || since + STRAGGLERS <= now)
    }

    fn step(&mut self, now: Instant) {
        self.ready = self.is_ready(now);
        while let Some((due, id)) = self.due.first().copied().filter(|(due, _)| *due <= now) {
            self.due.remove(&(due, id));
            if let Some(member) = self.clients.get_mut(id.index()).and_then(Option::as_mut) {
                member.due = None;
                member.client.handle_timeout(now);
            }
            self.touch(id);
        }
        let mut touched = std::mem::take(&mut self.touched);
        for id in touched.drain(..) {
            self.poll(now, id);
            if !self.ready {
                self.touch(id); // it may have operations to submit
            }
        }
        if self.touched.is_empty() {
            self.touched = touched; // reuses the allocation
        }
        for outgoing in self.dirty.drain(..) {
            outgoing.flush();
        }
    }

    /// Polls a client. Operations wait until the link is ready, but messages about the configuration do not.
    fn poll(&mut self, now: Instant, id: ClientId) {
        let Some(member) = self.clients.get_mut(id.index()).and_then(Option::as_mut) else { return };
        member.touched = false;
        loop {
            if member.client.is_superseded() && !member.client.has_outcome() {
                return self.end_superseded(id);
            }
            if self.ready && !member.client.is_superseded() {
                member.submit(now, &mut self.in_flight);
            }
            let Some(action) = member.client.poll_action(now) else { break };
            match action {
                ClientAction::Send { to, message } => {
                    if let Some(Some(connected)) = self.replicas.get(to.index()) {
                        connected.send(&message, &mut self.dirty);
                    }
                }
                ClientAction::Broadcast { message } => {
                    // The primary comes last, so that the backups have large operations before it orders
                    // them.
                    let primary = member.client.primary().index();
                    let (before, from) = self.replicas[..self.current.n() as usize].split_at(primary);
                    for connected in from.iter().skip(1).chain(before).chain(from.first()).flatten() {
                        connected.send(&message, &mut self.dirty);
                    }
                }
                ClientAction::Succession(_) => {} // all clients switch together
                ClientAction::Disagreed { replica, sequence } => {
                    self.suspects.entry(replica).or_default().again(sequence);
                }
                ClientAction::Outcome(outcome) => {
                    for replica in outcome.disagreed.iter() {
                        self.suspects.entry(replica).or_default().again(outcome.sequence);
                    }
                    self.in_flight -= 1;
                    if let Some(waiting) = member.waiting.remove(&outcome.request) {
                        let remark = member.client.remark(outcome.request);
                        let has_checkpoint = member.client.has_checkpoint(outcome.sequence);
                        let answered = Answered { outcome, remark, has_checkpoint };
                        let _ = waiting.answer.send(Ok(answered)); // the caller may have given up
                    }
                }
            }
        }
        if let Some(due) = member.next_due() {
            if let Some(before) = member.due.replace(due) {
                self.due.remove(&(before, id));
            }
            self.due.insert((due, id));
        }
    }

    /// Ends a client whose key another process has taken over, and tells its callers.
    fn end_superseded(&mut self, client: ClientId) {
        let Some(member) = self.clients[client.index()].take() else { return };
        tracing::warn!(%client, in_doubt = member.waiting.len(), "another process has taken over this client's key");
        self.superseded.insert(client);
        self.in_flight -= member.queue.len() + member.waiting.len();
        member.waiting.into_values().for_each(|caller| caller.fail(Superseded { client, is_in_doubt: true }));
        member
            .queue
            .into_iter()
            .for_each(|(_, caller)| caller.fail(Superseded { client, is_in_doubt: false }));
    }

    fn publish(&mut self) {
        let connected = (0..).map(ReplicaId).zip(&self.replicas);
        let status = ClientStatus {
            connected: connected.filter(|(_, slot)| slot.is_some()).map(|(id, _)| id).collect(),
            suspects: self.suspects.clone(),
            in_flight: self.in_flight,
            refused: self.refused.clone(),
            successions: self.successions.clone(),
        };
        self.status.send_if_modified(|known| {
            let changed = *known != status;
            *known = status;
            changed
        });
    }
}

impl LinkClient {
    /// The client's next timer, if it is earlier than the time at which the client is woken anyway. Each
    /// operation postpones the timer, and most are answered in time. An occasional unnecessary wake-up is
    /// cheaper than updating the timer.
    fn next_due(&self) -> Option<Instant> {
        self.client.poll_timeout().filter(|due| self.due.is_none_or(|before| *due < before))
    }

    /// Abandons the oldest operation if its caller has given up. Otherwise it would block the window until it
    /// is answered.
    fn give_up_oldest(&mut self, now: Instant) -> bool {
        let Some(oldest) = self.client.oldest() else { return false };
        let is_given_up = self.waiting.get(&oldest).is_none_or(|waiting| waiting.answer.is_closed());
        if is_given_up {
            self.waiting.remove(&oldest);
            self.client.abandon(now, oldest);
            let client = self.client.keychain().me();
            tracing::warn!(
                ?client,
                operation = oldest.0.0,
                "cancelled an operation without a result, because it blocked later ones"
            );
        }
        is_given_up
    }

    fn submit(&mut self, now: Instant, in_flight: &mut usize) {
        while self.client.is_blocked() && self.give_up_oldest(now) {
            *in_flight -= 1;
        }
        while let Some((asks, waiting)) = self.queue.pop_front() {
            let submitted = match &asks {
                Invocation::Operation(operation, options) => {
                    self.client.submit(now, operation.clone(), *options)
                }
                Invocation::Reconfigure(order) => self.client.submit_reconfigure(now, order),
            };
            match submitted {
                Ok(request) => _ = self.waiting.insert(request, waiting),
                Err(SubmitRefused::WindowFull { .. }) => {
                    self.queue.push_front((asks, waiting));
                    if !self.give_up_oldest(now) {
                        return; // an outcome will make room
                    }
                    *in_flight -= 1;
                }
                Err(refused) => {
                    *in_flight -= 1;
                    waiting.fail(refused);
                }
            }
        }
    }
}

impl ConnectedReplica {
    fn send(&self, message: &Unverified<Message>, dirty: &mut Vec<Rc<ConnectionWriter>>) {
        self.outgoing.put(|out| frame::put_message(out, message));
        self.outgoing.note(dirty);
    }
}

impl Dialler for Shared {
    fn transport(&self) -> &TransportSettings {
        &self.transport
    }

    fn frame_bytes_max(&self) -> usize {
        self.transport.frame_bytes_max(&self.inner.borrow().current)
    }

    fn seed(&self) -> [u8; 32] {
        self.inner.borrow_mut().rng.next_seed()
    }

    fn hello(&self) -> Bytes {
        frame::hello(&self.configuration, &[0; 32], None)
    }

    fn check_hello(&self, hello: &Hello) -> Result<(), Refusal> {
        same_group(hello, &self.configuration)
    }

    fn on_hello(
        &self,
        peer: ReplicaId,
        outgoing: &Rc<ConnectionWriter>,
        challenge: Challenge,
        new_key: NewKey,
    ) -> Result<(), Refusal> {
        let later = |member: &LinkClient| member.client.keychain().later_key(&new_key).map(frame::new_key);
        if let Some(later) = self.inner.borrow().clients.iter().flatten().find_map(|member| later(member)) {
            // The replica's clock was set back. It greets the next connection with a key that follows this one.
            outgoing.put_bytes(&later);
            outgoing.flush();
            return Err(Refusal::Greeting);
        }
        self.on_new_key(new_key.clone())?;
        let inner = &mut *self.inner.borrow_mut();
        for member in inner.clients.iter_mut().flatten() {
            join(&member.client, peer, outgoing, &challenge);
            member.client.on_connected(peer);
        }
        let outgoing = Rc::clone(outgoing);
        inner.replicas[peer.index()] = Some(ConnectedReplica { outgoing, challenge, new_key });
        inner.note_quorum(self.clock.now());
        self.fed.notify_one();
        Ok(())
    }

    fn on_new_key(&self, new_key: NewKey) -> Result<(), Refusal> {
        let inner = &mut *self.inner.borrow_mut();
        let mut members = inner.clients.iter_mut().flatten();
        members.try_for_each(|member| accept_key(member.client.keychain_mut(), &new_key).map(drop))?;
        // Clients that are added later need the key, too.
        if let Principal::Replica(id) = new_key.sender
            && let Some(Some(connected)) = inner.replicas.get_mut(id.index())
        {
            connected.new_key = new_key;
        }
        Ok(())
    }

    fn on_former_key(&self, peer: Option<ReplicaId>, former: &NewKey) {
        let (Some(peer), Principal::Client(id)) = (peer, former.sender) else { return };
        let inner = &mut *self.inner.borrow_mut();
        let Some(member) = inner.clients.get_mut(id.index()).and_then(Option::as_mut) else { return };
        let later = member.client.keychain().epoch_after(former);
        if member.answered.has(peer) {
            if later.is_some() {
                member.client.note_superseded(peer);
                inner.touch(id);
                self.fed.notify_one();
            }
            return;
        }
        if let Some(epoch) = later {
            tracing::warn!(
                client = %id,
                "the replicas know a later session of this client: another process uses its key, or the clock was set back"
            );
            inner.renew_key(id, epoch);
            self.fed.notify_one();
        }
        // Another replica may have shown the key before, but this one still waits for a JOIN.
        if let (Some(member), Some(connected)) = (&inner.clients[id.index()], &inner.replicas[peer.index()]) {
            join(&member.client, peer, &connected.outgoing, &connected.challenge);
        }
    }

    fn on_taken(&self, peer: ReplicaId, id: ClientId, tag: Tag) {
        let inner = &mut *self.inner.borrow_mut();
        let Some(member) = inner.clients.get_mut(id.index()).and_then(Option::as_mut) else { return };
        let voter = inner.replicas[peer.index()].as_ref().filter(|_| peer.0 < inner.current.n());
        let Some(connected) = voter else { return };
        let claim = frame::claim(&connected.challenge.nonce, Some(member.client.incarnation()));
        if member.client.keychain().check_tag(Principal::Replica(peer), frame::JOINING, &claim, tag).is_ok() {
            member.client.note_superseded(peer);
            inner.touch(id);
            self.fed.notify_one();
        }
    }

    fn on_message(&self, message: Unverified<Message>) -> bool {
        let client = match &message.body {
            Message::Reply(reply) => reply.client,
            Message::Busy(busy) => busy.client,
            Message::Seal(seal) => seal.client,
            Message::Configured(_) | Message::Succession(_) => {
                self.on_membership(message);
                return true;
            }
            _ => return false,
        };
        let inner = &mut *self.inner.borrow_mut();
        if let Some(Some(member)) = inner.clients.get_mut(client.index()) {
            let now = self.read_at.get().unwrap_or_else(|| self.clock.now());
            self.read_at.set(Some(now));
            if let Principal::Replica(from) = message.sender
                && from.0 < inner.current.n()
                && !member.answered.has(from)
                && message.clone().verify(member.client.keychain()).is_ok()
            {
                member.answered.insert(from);
            }
            member.client.handle_message(now, message);
            if member.client.has_actions() || member.next_due().is_some() || member.client.is_superseded() {
                inner.touch(client);
            }
        }
        true // one of four replies comes late, and it is unknown which
    }

    fn configuration(&self) -> u64 {
        self.inner.borrow().current.number
    }

    fn configured(&self) -> Option<Unverified<Message>> {
        // All clients are in the same configuration.
        self.inner.borrow().clients.iter().flatten().next()?.client.greeting()
    }

    fn on_read(&self, _: bool) {
        self.read_at.set(None);
        if !self.inner.borrow().touched.is_empty() {
            self.fed.notify_one();
        }
    }

    fn on_end(&self, peer: ReplicaId, outgoing: &Rc<ConnectionWriter>, refusal: Option<&Refusal>) {
        self.read_at.set(None);
        let inner = &mut *self.inner.borrow_mut();
        if let Some(refusal) = refusal {
            tracing::debug!(%peer, %refusal, "connection refused");
            *inner.refused.entry(refusal.kind()).or_default() += 1;
        }
        let slot = &mut inner.replicas[peer.index()];
        if slot.as_ref().is_some_and(|known| Rc::ptr_eq(&known.outgoing, outgoing)) {
            *slot = None;
        }
        self.fed.notify_one();
    }
}

/// Renews the clients' session keys periodically and invalidates the old ones later.
async fn renew_keys(shared: Rc<Shared>) {
    loop {
        sleep(shared.transport.key_period).await;
        for id in (0..).map(ClientId).take(shared.configuration.clients.len()) {
            shared.inner.borrow_mut().renew_key(id, shared.clock.epoch());
        }
        shared.fed.notify_one();
        sleep(shared.transport.key_grace).await;
        for member in shared.inner.borrow_mut().clients.iter_mut().flatten() {
            member.client.keychain_mut().expire_old();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The link must not wait for other input, because with one replica missing, no more will connect.
    #[test]
    fn stragglers_whose_time_ran_out_during_a_step_are_not_waited_for_longer() {
        let configuration = Arc::new(Configuration::fixture(1, 0));
        let status = watch::channel(ClientStatus::default()).0;
        let shared = Shared::new(configuration, [1; 32], TransportSettings::default(), status);
        let inner = &mut *shared.inner.borrow_mut();
        assert_eq!(inner.wake(), None);
        let since = Instant(1);
        inner.quorum_since = Some(since);
        inner.step(since);
        // The result does not depend on how late the driver asks.
        assert_eq!(inner.wake(), Some(since + STRAGGLERS));
        inner.step(since + STRAGGLERS);
        assert!(inner.ready);
        assert_eq!(inner.wake(), None);
    }
}
