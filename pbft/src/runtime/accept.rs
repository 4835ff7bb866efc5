//! Incoming connections.
//!
//! There is room for a limited number of *strangers*: connections that have not joined. When it is used up, a new
//! connection waits until one of them is overdue, and takes its place. A dialer's first bytes travel with the end of TCP's
//! handshake, so they are due almost at once, however far away it is. Only an answer of this replica earns it the
//! time of a round trip. So silent connections make room quickly, and never at the cost of a distant peer.

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    rc::Rc,
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    net::{TcpListener, tcp::OwnedReadHalf},
    sync::{Notify, mpsc},
    time::{Instant, sleep, timeout_at},
};

use super::{
    connection::{self, ConnectionWriter, Reader},
    dial::Dialler as _,
    frame::{self, Frame, GENESIS_UNKNOWN, GREETING_BYTES_MAX, Hello, Refusal},
    serve::Shared,
    tasks::Tasks,
    useful_share::UsefulShare,
};
use crate::{
    crypto::{NewKey, Principal},
    group::Incarnation,
    message::{Message, Proof, Unverified},
    service::Service,
};

/// The most connections that have not joined. Anybody can open them, and a process often may have only 1024 open
/// files, of which the journal needs some.
const STRANGERS_MAX: usize = 256;
/// The time after which a stranger that has said nothing to answer is overdue.
const FIRST_BYTES_TIME: Duration = Duration::from_millis(100);
/// The time after which a stranger that has not responded to an answer is overdue: twice a round trip of 300 ms.
const RESPONSE_TIME: Duration = Duration::from_millis(600);

/// The incoming connections.
#[derive(Default)]
pub(super) struct Incoming {
    /// The number of connections that have joined.
    joined: usize,
    /// The others with the time of their arrival, oldest first.
    strangers: VecDeque<(Instant, Rc<ConnectionWriter>)>,
    /// Wakes the accepting task when one of them has left or joined.
    moved: Rc<Notify>,
}

impl Incoming {
    /// Makes room for a connection, unless it has to wait until the returned time, or until another one has left.
    fn make_room(&mut self, connections_max: usize) -> Option<Instant> {
        let is_full = self.strangers.len() >= STRANGERS_MAX.min(connections_max);
        if !is_full {
            return None;
        }
        let dues = self.strangers.iter().map(|(since, stranger)| {
            stranger.awaits_response().map_or(*since + FIRST_BYTES_TIME, |since| since + RESPONSE_TIME)
        });
        let (due, place) = dues.zip(0..).min()?;
        if due > Instant::now() {
            return Some(due);
        }
        self.strangers.remove(place)?.1.close();
        None
    }

    fn no_stranger(&mut self, outgoing: &Rc<ConnectionWriter>) {
        self.strangers.retain(|(_, known)| !Rc::ptr_eq(known, outgoing));
        self.moved.notify_one();
    }
}

/// Accepts connections in an endless loop.
pub(super) async fn accept<S: Service + 'static>(shared: Rc<Shared<S>>, listener: TcpListener) {
    let moved = Rc::clone(&shared.inner.borrow().incoming.moved);
    let mut tasks = Tasks::default();
    loop {
        match tasks.beside(listener.accept()).await {
            Ok((stream, _)) => {
                let connections_max = shared.transport.connections_max;
                let make_room = || shared.inner.borrow_mut().incoming.make_room(connections_max);
                while let Some(due) = make_room() {
                    let _ = timeout_at(due, moved.notified()).await;
                }
                let session = shared.transport.protection.accept();
                let (outgoing, read) =
                    ConnectionWriter::new(stream, session, shared.transport.queue_bytes_max);
                let stranger = (Instant::now(), Rc::clone(&outgoing));
                shared.inner.borrow_mut().incoming.strangers.push_back(stranger);
                tasks.spawn(came_in(Rc::clone(&shared), outgoing, read));
            }
            Err(error) => {
                // Usually the process has no more file descriptors. Some will become free again.
                tracing::warn!(%error, "accepting a connection failed");
                sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

/// Serves an incoming connection.
async fn came_in<S: Service>(shared: Rc<Shared<S>>, outgoing: Rc<ConnectionWriter>, read: OwnedReadHalf) {
    let (answers, mut answered) = mpsc::channel(1);
    let mut reader = IncomingConnection {
        answers: Some(answers),
        questions: None,
        shared: &shared,
        outgoing: &outgoing,
        nonce: None,
        epoch: 0,
        other_genesis: false,
        principals: BTreeMap::new(),
        outdated: BTreeSet::new(),
        useful_share: UsefulShare::new(Instant::now()),
        shown: None,
        due: Instant::now() + shared.transport.greeting_timeout,
    };
    let answering = async {
        while let Some(answer) = answered.recv().await {
            outgoing.put_bytes(&frame::aside(&answer));
            outgoing.flush();
        }
    };
    let ended = tokio::select! {
        biased;
        ended = connection::run(&outgoing, read, &mut reader) => ended,
        () = answering => connection::Ended::Closed,
    };
    let principals = reader.principals;
    outgoing.close();
    let inner = &mut *shared.inner.borrow_mut();
    inner.refuse(ended.refusal());
    inner.incoming.no_stranger(&outgoing);
    inner.incoming.joined -= usize::from(!principals.is_empty() || reader.questions.is_some());
    for principal in principals.into_keys() {
        inner.routes.leave(principal, &outgoing);
    }
    shared.fed.notify_one();
}

struct IncomingConnection<'a, S> {
    shared: &'a Shared<S>,
    outgoing: &'a Rc<ConnectionWriter>,
    /// Where the host sends its answers. It gets this with the first question.
    answers: Option<mpsc::Sender<Bytes>>,
    questions: Option<mpsc::Sender<Bytes>>,
    /// What this replica's HELLO contained; `None` before the peer's HELLO.
    nonce: Option<[u8; 32]>,
    /// The epoch of the key in it.
    epoch: u64,
    /// Whether the peer has another genesis.
    other_genesis: bool,
    /// The principals on this connection: one replica, or any number of clients with their incarnations.
    principals: BTreeMap<Principal, Option<Incarnation>>,
    /// The clients that were shown a key of an earlier life or refused, and have not joined since. What they send is ignored, so
    /// that the other clients of their link keep the connection.
    outdated: BTreeSet<Principal>,
    useful_share: UsefulShare,
    /// The configuration whose successor was sent last.
    shown: Option<u64>,
    /// When it has to have joined.
    due: Instant,
}

impl<S: Service> IncomingConnection<'_, S> {
    fn on_hello(&mut self, hello: &Hello) -> Result<(), Refusal> {
        self.shared.check_hello(hello)?;
        let inner = &mut *self.shared.inner.borrow_mut();
        let genesis = hello.genesis();
        if genesis.is_none() && inner.incoming.joined >= self.shared.transport.connections_max {
            return Err(Refusal::Full);
        }
        let differs = |theirs| {
            theirs != self.shared.genesis && ![theirs, self.shared.genesis].contains(&GENESIS_UNKNOWN)
        };
        self.other_genesis = genesis.is_some_and(differs);
        let keychain = inner.replica.keychain();
        if let Some(later) = hello.new_key.as_ref().and_then(|claimed| keychain.later_key(claimed)) {
            self.outgoing.put_bytes(&frame::new_key(later));
        }
        let nonce = inner.rng.next_seed();
        let new_key = inner.replica.keychain().announcement();
        self.outgoing.put_bytes(&frame::hello(inner.replica.configuration(), &nonce, new_key));
        self.outgoing.flush();
        self.outgoing.await_response();
        (self.nonce, self.epoch) = (Some(nonce), new_key.map_or(0, |new_key| new_key.epoch));
        Ok(())
    }

    /// Passes a question to the host. The peer has to read each answer before it asks again.
    fn on_aside(&mut self, question: Bytes) -> Result<(), Refusal> {
        if let Some(answers) = self.answers.take() {
            let inner = &mut *self.shared.inner.borrow_mut();
            let (host, peer) = inner.host.as_ref().zip(self.outgoing.peer()).ok_or(Refusal::Kind)?;
            if inner.incoming.joined >= self.shared.transport.connections_max {
                return Err(Refusal::Full);
            }
            self.questions = Some(host.admit(peer, answers));
            inner.incoming.joined += 1;
            inner.incoming.no_stranger(self.outgoing);
        }
        let questions =
            self.questions.as_ref().filter(|_| self.outgoing.is_written()).ok_or(Refusal::Kind)?;
        questions.try_send(question).map_err(|_| Refusal::Kind)
    }

    fn on_join(&mut self, join: &frame::Join, nonce: &[u8; 32]) -> Result<(), Refusal> {
        let inner = &mut *self.shared.inner.borrow_mut();
        let principal = join.new_key.sender;
        let keychain = inner.replica.keychain();
        let claim = frame::claim(nonce, join.incarnation);
        let answer = keychain.counter_tag(&join.new_key, frame::JOINING, &claim, join.tag);
        let answer = answer.ok_or(Refusal::Unproven)?;
        // Without a session, the operator has replaced the key that the other connection has joined with.
        if let Principal::Client(client) = principal
            && inner.routes.has_higher(principal, join.incarnation)
            && keychain.has_session(principal)
        {
            if !keychain.is_signed(&join.new_key) {
                return Err(Refusal::Unproven);
            }
            self.useful_share.put_aside_signed();
            self.outdated.insert(principal);
            self.outgoing.put_bytes(&frame::taken(client, answer));
            self.outgoing.flush();
            return Ok(());
        }
        if let Some(later) = keychain.later_key(&join.new_key) {
            if matches!(principal, Principal::Replica(_)) || !self.outdated.insert(principal) {
                return Err(Refusal::Unproven);
            }
            self.outgoing.put_bytes(&frame::new_key(later));
            self.outgoing.flush();
            self.outgoing.await_response();
            return Ok(());
        }
        let news = inner.accept_key_from(self.outgoing, &join.new_key)?;
        let keychain = inner.replica.keychain();
        keychain.check_tag(principal, frame::JOINING, &claim, join.tag).map_err(|_| Refusal::Unproven)?;
        if let Principal::Replica(peer) = principal {
            inner.compare_genesis(peer, self.other_genesis);
        }
        // A replica's connection carries only its own messages; a link may carry many clients.
        let alone = matches!(principal, Principal::Replica(_));
        let is_first = self.principals.is_empty();
        if self.other_genesis
            || !is_first && (alone || matches!(self.principals.keys().next(), Some(Principal::Replica(_))))
        {
            return Err(Refusal::Unproven);
        }
        if news {
            inner.routes.forget_dialled(principal);
        }
        if is_first {
            inner.incoming.no_stranger(self.outgoing);
            inner.incoming.joined += 1;
        }
        // Renewed keys are announced only to those who have joined.
        if let Some(renewed) = keychain.announcement().filter(|new_key| new_key.epoch > self.epoch) {
            self.epoch = renewed.epoch;
            self.outgoing.put_bytes(&frame::new_key(renewed));
            self.outgoing.flush();
        }
        self.outdated.remove(&principal);
        self.principals.insert(principal, join.incarnation);
        inner.routes.join(principal, join.incarnation, self.outgoing);
        Ok(())
    }

    /// Sends the next succession to a peer in an earlier configuration, one step at a time. Anybody can ask,
    /// so at most one answer waits for a peer that does not read.
    fn show_the_way(&mut self, message: &Unverified<Message>) -> Result<(), Refusal> {
        let Message::Configured(theirs) = &message.body else { return Err(Refusal::Unproven) };
        let inner = self.shared.inner.borrow();
        let climbs = self.shown.is_none_or(|shown| theirs.number > shown);
        if inner.replica.configuration().operator.is_none() || !self.outgoing.is_written() || !climbs {
            return Err(Refusal::Unproven);
        }
        self.shown = Some(theirs.number);
        let shown = inner.replica.way_from(theirs.number);
        self.outgoing.put(|out| frame::put_message(out, &shown));
        self.outgoing.flush();
        self.outgoing.await_response();
        Ok(())
    }
}

impl<S: Service> Reader for IncomingConnection<'_, S> {
    fn on_frame(&mut self, frame: Frame) -> Result<(), Refusal> {
        match frame {
            Frame::Aside(question) if self.nonce.is_none() => self.on_aside(question),
            _ if self.questions.is_some() => Err(Refusal::Kind),
            Frame::Hello(hello) if self.nonce.is_none() => self.on_hello(&hello),
            Frame::Join(join) => {
                let nonce = self.nonce.ok_or(Refusal::Unproven)?;
                // The members' keys may differ, too.
                let joined = self.on_join(&join, &nonce);
                joined.map_err(|refusal| if self.other_genesis { Refusal::Genesis } else { refusal })
            }
            Frame::NewKey(new_key) if self.principals.contains_key(&new_key.sender) => {
                let inner = &mut *self.shared.inner.borrow_mut();
                if inner.routes.has_higher(new_key.sender, self.principals[&new_key.sender]) {
                    self.useful_share.put_aside(0);
                    return Ok(());
                }
                inner.accept_key_from(self.outgoing, &new_key).map(drop)
            }
            Frame::NewKey(NewKey { sender, .. }) | Frame::Message(Unverified { sender, .. })
                if self.outdated.contains(&sender) =>
            {
                self.useful_share.put_aside(0);
                Ok(())
            }
            Frame::Message(message) if self.nonce.is_some() && self.principals.is_empty() => {
                self.show_the_way(&message)
            }
            Frame::Message(message) => {
                // A replica may relay authenticated messages of others; a client may send only its own.
                let from_replica = matches!(self.principals.keys().next(), Some(Principal::Replica(_)));
                let may_relay = from_replica && message.proof != Proof::Nothing;
                let own = self.principals.contains_key(&message.sender);
                if !may_relay && !own {
                    return Err(Refusal::Unproven);
                }
                self.useful_share.hand_on(message, own, |message| self.shared.on_message(message));
                Ok(())
            }
            Frame::Unknown(bytes) if !self.principals.is_empty() => {
                self.useful_share.put_aside(bytes);
                self.shared.inner.borrow_mut().unknown += 1;
                Ok(())
            }
            Frame::Hello(_) => Err(Refusal::Greeting),
            Frame::Unknown(_) | Frame::Taken(..) | Frame::Aside(_) => Err(Refusal::Kind),
            Frame::NewKey(former) => {
                // A client may know a key of this replica's earlier life. It comes back for the next one.
                self.shared.on_former_key(None, &former);
                Err(Refusal::Unproven)
            }
        }
    }

    fn on_part(&mut self) {
        if let Some(principal) = self.principals.keys().next() {
            self.shared.on_part(*principal);
        }
    }

    fn on_read(&mut self) -> Option<Instant> {
        let later = self.useful_share.pause(Instant::now());
        self.shared.on_read(later.is_some());
        later
    }

    fn joins_until(&self) -> Option<Instant> {
        (self.principals.is_empty() && self.questions.is_none()).then_some(self.due)
    }

    fn frame_bytes_max(&self) -> usize {
        if self.principals.is_empty() { GREETING_BYTES_MAX } else { self.shared.frame_bytes_max() }
    }
}
