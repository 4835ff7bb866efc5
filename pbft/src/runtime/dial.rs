//! Keeps a connection to a replica.

use std::{rc::Rc, time::Duration};

use bytes::Bytes;
use tokio::{
    net::TcpStream,
    sync::watch,
    time::{Instant, sleep, timeout},
};

use super::{
    AddressBook, Backoff, TransportSettings,
    connection::{self, ConnectionWriter, Reader},
    frame::{self, Challenge, Frame, GREETING_BYTES_MAX, Hello, Refusal, SUCCESSION_BYTES_MAX},
    tasks::Tasks,
    useful_share::UsefulShare,
};
use crate::{
    crypto::{KeyRefused, Keychain, NewKey, Principal, Tag},
    group::{ClientId, Configuration, ReplicaId, Voters},
    message::{Message, Proof, Unverified},
};

/// The owner of connections to replicas: another replica, or a link of clients.
pub(super) trait Dialler {
    fn transport(&self) -> &TransportSettings;
    fn frame_bytes_max(&self) -> usize;
    /// Random bytes.
    fn seed(&self) -> [u8; 32];
    fn hello(&self) -> Bytes;

    /// Handles the peer's greeting: accepts its key, and joins.
    fn on_hello(
        &self,
        peer: ReplicaId,
        outgoing: &Rc<ConnectionWriter>,
        challenge: Challenge,
        new_key: NewKey,
    ) -> Result<(), Refusal>;

    fn on_new_key(&self, new_key: NewKey) -> Result<(), Refusal>;

    /// Handles a key that may belong to an earlier life of one of this dialler's principals. `peer` is the replica
    /// that knows it; `None` for a client.
    fn on_former_key(&self, peer: Option<ReplicaId>, former: &NewKey);

    /// Handles a replica's refusal of a client's JOIN.
    fn on_taken(&self, _: ReplicaId, _: ClientId, _: Tag) {}

    /// Handles a message; returns whether it was useful.
    fn on_message(&self, message: Unverified<Message>) -> bool;

    /// A part of a long message has arrived on a connection of this principal.
    fn on_part(&self, _: Principal) {}

    /// Counts a message that this version does not know.
    fn on_unknown(&self) {}

    /// The number of the current configuration.
    fn configuration(&self) -> u64;

    /// The message that asks for later configurations; `None` if the group's members can't be replaced.
    fn configured(&self) -> Option<Unverified<Message>>;

    /// Called after all messages of a read. `restrained`: reading pauses for a while, because too many
    /// messages were useless.
    fn on_read(&self, restrained: bool);

    fn check_hello(&self, hello: &Hello) -> Result<(), Refusal>;

    /// The connection has ended.
    fn on_end(&self, peer: ReplicaId, outgoing: &Rc<ConnectionWriter>, refusal: Option<&Refusal>);
}

/// Keeps a connection to each of the `wanted` replicas in an endless loop.
pub(super) async fn dial_all<D: Dialler + 'static>(
    dialler: Rc<D>,
    mut wanted: watch::Receiver<Voters>,
    peers: watch::Receiver<AddressBook>,
) {
    let (mut tasks, mut dialled) = (Tasks::default(), Voters::default());
    loop {
        let now = *wanted.borrow_and_update();
        for peer in now.iter().filter(|peer| dialled.insert(*peer)) {
            tasks.spawn(dial(Rc::clone(&dialler), peer, wanted.clone(), peers.clone()));
        }
        tasks.beside(wanted.changed()).await.expect("the dialler has the sender");
    }
}

/// Connects to `peer` again and again, as long as it is wanted.
async fn dial<D: Dialler>(
    dialler: Rc<D>,
    peer: ReplicaId,
    mut wanted: watch::Receiver<Voters>,
    mut peers: watch::Receiver<AddressBook>,
) {
    let mut backoff = Backoff::new(dialler.transport());
    while wanted.wait_for(|wanted| wanted.has(peer)).await.is_ok() {
        let address = peers.borrow_and_update().get(peer).map(str::to_owned);
        if let Some(address) = &address
            && let Ok(Ok(stream)) =
                timeout(dialler.transport().greeting_timeout, TcpStream::connect(address)).await
            && let Some(lasted) =
                serve(&*dialler, peer, stream, has_moved(peers.clone(), peer, address)).await
        {
            backoff.on_connection_ended(lasted);
        }
        let wait = backoff.wait(u64::from_le_bytes(*dialler.seed().first_chunk().expect("32 bytes")));
        let moved = peers.wait_for(|book| book.get(peer) != address.as_deref());
        tokio::select! {
            // A new address resets the pause, because failures at the old one no longer matter.
            moved = moved => match moved {
                Ok(_) => backoff.reset(),
                Err(_) => sleep(wait).await, // the address book will not change any more
            },
            () = sleep(wait), if address.is_some() => {}
        }
    }
}

/// Returns when a replica has another address. Its former machine may be gone, and so never close a connection.
async fn has_moved(mut peers: watch::Receiver<AddressBook>, peer: ReplicaId, from: &str) {
    if peers.wait_for(|book| book.get(peer).is_some_and(|address| address != from)).await.is_err() {
        std::future::pending::<()>().await;
    }
}

/// Serves the connection until it ends or its peer has `moved`. Returns how long it has lasted, if the peer has greeted.
async fn serve<D: Dialler>(
    dialler: &D,
    peer: ReplicaId,
    stream: TcpStream,
    moved: impl Future<Output = ()>,
) -> Option<Duration> {
    let session = dialler.transport().protection.dial(peer);
    let (outgoing, incoming) = ConnectionWriter::new(stream, session, dialler.transport().queue_bytes_max);
    outgoing.put_bytes(&dialler.hello());
    outgoing.flush();
    let began = Instant::now();
    let mut reader = DialledConnection {
        dialler,
        outgoing: &outgoing,
        peer,
        held: None,
        greeted: false,
        patience: UsefulShare::new(began),
        due: began + dialler.transport().greeting_timeout,
    };
    let ended = tokio::select! {
        biased;
        ended = connection::run(&outgoing, incoming, &mut reader) => ended,
        () = moved => connection::Ended::Closed,
    };
    let greeted = reader.greeted;
    outgoing.close();
    dialler.on_end(peer, &outgoing, ended.refusal());
    greeted.then(|| began.elapsed())
}

struct DialledConnection<'a, D> {
    dialler: &'a D,
    outgoing: &'a Rc<ConnectionWriter>,
    peer: ReplicaId,
    held: Option<UnknownGreeting>,
    greeted: bool,
    patience: UsefulShare,
    /// When it has to have joined.
    due: Instant,
}

/// A greeting with an unknown key, which may belong to a member of a later configuration.
struct UnknownGreeting {
    challenge: Challenge,
    new_key: NewKey,
    /// The configuration whose successor was requested.
    asked: u64,
}

impl<D: Dialler> DialledConnection<'_, D> {
    /// Joins if the peer's key belongs to a member. Otherwise asks for later configurations.
    fn greet(&mut self, challenge: Challenge, new_key: NewKey) -> Result<(), Refusal> {
        match self.dialler.on_hello(self.peer, self.outgoing, challenge, new_key.clone()) {
            Ok(()) => {
                self.greeted = true;
                Ok(())
            }
            Err(refusal) => {
                let configured = self.dialler.configured().filter(|_| matches!(refusal, Refusal::Unproven));
                let configured = configured.ok_or(refusal)?;
                self.outgoing.put(|out| frame::put_message(out, &configured));
                self.outgoing.flush();
                self.held = Some(UnknownGreeting { challenge, new_key, asked: self.dialler.configuration() });
                Ok(())
            }
        }
    }

    /// Handles a message before joining. Only successions are accepted.
    fn follow(&mut self, message: Unverified<Message>) -> Result<(), Refusal> {
        let UnknownGreeting { challenge, new_key, asked } = self.held.take().ok_or(Refusal::Greeting)?;
        if message.sender == Principal::Replica(self.peer) && matches!(message.body, Message::Succession(_)) {
            self.dialler.on_message(message);
        }
        // Another connection may have updated the configuration meanwhile.
        if self.dialler.configuration() > asked {
            self.greet(challenge, new_key)
        } else {
            Err(Refusal::Unproven)
        }
    }
}

impl<D: Dialler> Reader for DialledConnection<'_, D> {
    fn on_frame(&mut self, frame: Frame) -> Result<(), Refusal> {
        let peer = Principal::Replica(self.peer);
        match frame {
            Frame::Hello(hello) if !self.greeted && self.held.is_none() => {
                self.dialler.check_hello(&hello)?;
                let challenge = hello.challenge();
                // The address may belong to another replica by now.
                let new_key = hello.new_key.filter(|new_key| new_key.sender == peer);
                self.greet(challenge, new_key.ok_or(Refusal::Greeting)?)
            }
            Frame::NewKey(former) if former.sender != peer && self.held.is_none() => {
                self.patience.put_aside_signed();
                self.dialler.on_former_key(Some(self.peer), &former);
                Ok(())
            }
            Frame::NewKey(new_key) if self.greeted && new_key.sender == peer => {
                self.dialler.on_new_key(new_key)
            }
            Frame::Message(message) if self.greeted => {
                let own = message.sender == peer;
                if message.proof == Proof::Nothing && !own {
                    return Err(Refusal::Unproven);
                }
                self.patience.hand_on(message, own, |message| self.dialler.on_message(message));
                Ok(())
            }
            Frame::Taken(client, tag) if self.greeted => {
                self.patience.put_aside(0);
                self.dialler.on_taken(self.peer, client, tag);
                Ok(())
            }
            Frame::Unknown(bytes) if self.greeted => {
                self.patience.put_aside(bytes);
                self.dialler.on_unknown();
                Ok(())
            }
            Frame::Message(message) => self.follow(message),
            _ => Err(Refusal::Greeting),
        }
    }

    fn on_part(&mut self) {
        if self.greeted {
            self.dialler.on_part(Principal::Replica(self.peer));
        }
    }

    fn on_read(&mut self) -> Option<Instant> {
        let later = self.patience.pause(Instant::now());
        self.dialler.on_read(later.is_some());
        later
    }

    fn joins_until(&self) -> Option<Instant> {
        (!self.greeted).then_some(self.due)
    }

    fn frame_bytes_max(&self) -> usize {
        match self.held {
            _ if self.greeted => self.dialler.frame_bytes_max(),
            Some(_) => SUCCESSION_BYTES_MAX,
            None => GREETING_BYTES_MAX,
        }
    }
}

/// Accepts a key; returns whether it was new. Old and repeated keys are ignored.
pub(super) fn accept_key(keychain: &mut Keychain, new_key: &NewKey) -> Result<bool, Refusal> {
    match keychain.accept(new_key) {
        Ok(news) => Ok(news),
        Err(KeyRefused::OldEpoch { .. }) => Ok(false),
        Err(_) => Err(Refusal::Unproven),
    }
}

/// Whether the peer belongs to the same group. Its configuration may differ, because the state machines
/// exchange successions.
pub(super) fn same_group(hello: &Hello, configuration: &Configuration) -> Result<(), Refusal> {
    if hello.group == configuration.group { Ok(()) } else { Err(Refusal::Greeting) }
}
