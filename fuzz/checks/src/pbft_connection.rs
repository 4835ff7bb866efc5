//! A real replica or client on a loopback socket survives any greeting, and a replica says nothing of consensus to a stranger.
//!
//! The first part of the input chooses who dials. Each other one is a frame: a byte with its kind and flags, an argument, and a
//! body. The harness writes the rest with real keys:
//!
//! | kind | argument | body |
//! | --- | --- | --- |
//! | HELLO | the genesis and the version | a NEW-KEY, or nothing |
//! | JOIN, NEW-KEY | the incarnation | a NEW-KEY |
//! | a message | its kind | its body, which the sender of the last NEW-KEY proves |
//! | TAKEN | the client | |
//!
//! In a NEW-KEY without a signature, the public key stands for the secret one.

use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream},
    time::Duration,
};

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Incarnation, ReplicaId,
    crypto::{Domain, Keychain, Kind, NewKey, Principal, TAG_BYTES},
    message::{Proof, wire},
    runtime::{AddressBook, Client, ClientSetup, ReplicaSetup},
};
use tokio::sync::watch;

use crate::harness::{
    forger::Forger,
    input::{length, parts},
    keys::{self, genesis, identities},
    story::Echo,
};

const HELLO: u8 = 1;
const JOIN: u8 = 2;
const NEW_KEY: u8 = 3;
const MESSAGE: u8 = 4;
const JOIN_AS_INCARNATION: u8 = 5;
const TAKEN: u8 = 6;
/// The frame goes to a second connection.
const SECOND: u8 = 1 << 3;
/// The body is all of the frame.
const VERBATIM: u8 = 1 << 4;

const FRAMES_MAX: usize = 10;
/// Where the nonce stands in a HELLO.
const NONCE: std::ops::Range<usize> = 22..54;
const JOINING: Domain = Domain { kind: Kind::NewKey, view: 0 };
/// Longer than any wait of the other end.
const PATIENCE: Duration = Duration::from_secs(60);

/// The fuzzer's end of a connection.
struct Peer {
    stream: TcpStream,
    /// The other end, and the session key that it has shown.
    other: Principal,
    shown: Option<NewKey>,
    nonce: Vec<u8>,
    keychain: Option<Keychain>,
    has_greeted: bool,
    has_joined: bool,
}

fn hello(nonce: [u8; 32], newest: u8) -> Vec<u8> {
    [&b"QPBF"[..], &[3, newest], &genesis().group.0, &nonce].concat()
}

impl Peer {
    fn new(stream: TcpStream, other: Principal) -> Self {
        stream.set_nodelay(true).and(stream.set_read_timeout(Some(PATIENCE))).expect("the socket is open");
        Self {
            stream,
            other,
            shown: None,
            nonce: Vec::new(),
            keychain: None,
            has_greeted: false,
            has_joined: false,
        }
    }

    fn dial(address: SocketAddr) -> Self {
        Self::new(TcpStream::connect(address).expect("the replica listens"), Principal::Replica(ReplicaId(0)))
    }

    /// Reads a frame, and returns its kind; `None` at the end of the connection.
    fn read(&mut self) -> Option<u8> {
        let mut header = [0; 4];
        let is_hung = |error: &std::io::Error| error.kind() == std::io::ErrorKind::WouldBlock;
        self.stream
            .read_exact(&mut header)
            .inspect_err(|error| assert!(!is_hung(error), "the other end hangs"))
            .ok()?;
        let mut frame = vec![0; u32::from_le_bytes(header) as usize];
        self.stream.read_exact(&mut frame).ok()?;
        let (kind, body) = (frame[0], Bytes::from(frame).slice(1..));
        let key_from = |start| wire::decode_new_key(body.slice(start..)).ok();
        match kind {
            HELLO => (self.nonce, self.shown) = (body[NONCE].into(), key_from(NONCE.end)),
            JOIN => (self.has_joined, self.shown) = (true, key_from(TAG_BYTES)),
            JOIN_AS_INCARNATION => (self.has_joined, self.shown) = (true, key_from(TAG_BYTES + 8)),
            MESSAGE => {
                let message = wire::decode(body).expect("it encodes messages well");
                assert!(self.has_joined || message.proof == Proof::Nothing, "a stranger gets {message:?}");
            }
            _ => {}
        }
        Some(kind)
    }

    fn new_key(&mut self, body: &[u8]) -> Option<Bytes> {
        let mut new_key = wire::decode_new_key(Bytes::copy_from_slice(body)).ok()?;
        // A key of the other end is from an earlier life of it, whose epoch was a time.
        new_key.epoch >>= u8::from(new_key.sender == self.other);
        let mut keychain = keys::real(genesis(), new_key.sender)?;
        if new_key.signature.0.is_empty() {
            new_key = keychain.renew(new_key.epoch, new_key.public).clone();
            self.keychain = Some(keychain);
        } else if new_key.signature.0.len() > 1 {
            new_key.signature =
                keychain.sign(JOINING, &[&new_key.epoch.to_be_bytes()[..], &new_key.public].concat());
        }
        Some(wire::encode_new_key(&new_key))
    }

    /// The keys of the last NEW-KEY, with a session if one is possible.
    fn session(&mut self) -> Option<&Keychain> {
        let keychain = self.keychain.as_mut()?;
        let _ = self.shown.as_ref().map(|shown| keychain.accept(shown));
        Some(keychain)
    }

    fn complete(&mut self, kind: u8, argument: u8, body: &[u8]) -> Option<Vec<u8>> {
        let other = self.other;
        Some(match kind {
            HELLO => {
                let nonce =
                    [[0; 32], genesis().digest().0, [1; 32], [u8::MAX; 32]][usize::from(argument % 4)];
                [hello(nonce, 4 - argument / 4 % 2), self.new_key(body).unwrap_or_default().into()].concat()
            }
            JOIN | JOIN_AS_INCARNATION => {
                let incarnation = &u64::from(argument).to_le_bytes()[..if kind == JOIN { 0 } else { 8 }];
                let (new_key, claim) = (self.new_key(body)?, [&self.nonce, incarnation].concat());
                let tag = self.session()?.tag(other, JOINING, &claim);
                self.has_joined = true;
                [&tag.0, incarnation, &new_key].concat()
            }
            NEW_KEY => self.new_key(body)?.into(),
            MESSAGE => {
                let keychain = self.session()?;
                // A quorum signs successions, so that a dialler can follow them.
                let liars = if argument == Kind::Succession as u8 { 0b1110 } else { 0b10 };
                let (body, bytes) = Forger::real(genesis(), liars).body(keychain.me(), argument, body)?;
                wire::encode(&body.proven_as(bytes, keychain, other)).into()
            }
            TAKEN => {
                let tag = self.session()?.tag(other, JOINING, &[&[0; 32][..], &1u64.to_le_bytes()].concat());
                [&u32::from(argument).to_le_bytes()[..], &tag.0].concat()
            }
            _ => return None,
        })
    }

    /// Sends a frame. After the first HELLO, it awaits the answer.
    fn send(&mut self, part: &[u8]) {
        let &[head, argument, ref body @ ..] = part else { return };
        let completed = if head & VERBATIM == 0 { self.complete(head % 8, argument, body) } else { None };
        let frame = [&[head % 8], completed.as_deref().unwrap_or(body)].concat();
        let _ = self.stream.write_all(&[&length(&frame).to_le_bytes()[..], &frame].concat()); // it may have hung up
        if head % 8 == HELLO && !std::mem::replace(&mut self.has_greeted, true) {
            while self.read() == Some(NEW_KEY) {}
        }
    }

    /// Returns when the other end has handled all frames.
    fn finish(mut self) {
        let _ = self.stream.shutdown(Shutdown::Write);
        while self.read().is_some() {}
    }
}

fn listen() -> (TcpListener, SocketAddr) {
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("a port is free");
    let address = listener.local_addr().expect("it is bound");
    (listener, address)
}

/// Plays the replica that the other end dials.
fn answer<'a>(listener: &TcpListener, other: Principal, frames: impl Iterator<Item = &'a [u8]>) {
    let mut peer = Peer::new(listener.accept().expect("it dials").0, other);
    assert_eq!(peer.read(), Some(HELLO));
    frames.for_each(|frame| peer.send(frame));
    peer.finish();
}

async fn with_replica(peers: AddressBook, talk: impl FnOnce(SocketAddr)) {
    let ((listener, address), (_book, peers)) = (listen(), watch::channel(peers));
    let listener =
        listener.set_nonblocking(true).and_then(|()| listener.try_into()).expect("the socket is open");
    let setup =
        ReplicaSetup::new(genesis().clone(), ReplicaId(0), identities()[0].clone(), listener, peers, [0; 32]);
    let replica = setup.start(Echo).await.expect("it starts");
    talk(address);
    let mut next = Peer::dial(address);
    next.send(&[HELLO, 0]);
    assert!(next.shown.is_some(), "the replica no longer greets");
    replica.shutdown().await.expect("it has not failed");
}

async fn with_client(peers: AddressBook, talk: impl FnOnce()) {
    let (book, watched) = watch::channel(AddressBook::default());
    let setup = ClientSetup::new(
        genesis().clone(),
        ClientId(0),
        identities()[4].clone(),
        Incarnation(1),
        watched,
        [0; 32],
    );
    let client = Client::connect(setup).expect("it starts");
    book.send_replace(peers);
    talk();
    let mut status = client.status();
    assert!(status.has_changed().is_ok(), "the client has ended");
    drop(client);
    while status.changed().await.is_ok() {}
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let mut parts = parts(input);
    let Some(&[who]) = parts.next() else { return };
    let (frames, (listener, address)) = (parts.take(FRAMES_MAX), listen());
    let book = AddressBook::from_iter([(ReplicaId(1), address)]);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_io().build().expect("there are descriptors");
    match who % 3 {
        0 => runtime.block_on(with_replica(AddressBook::default(), |address| {
            let mut peers = [None, None];
            for frame in frames {
                let is_second = frame.first().is_some_and(|head| head & SECOND != 0);
                peers[usize::from(is_second)].get_or_insert_with(|| Peer::dial(address)).send(frame);
            }
            peers.into_iter().flatten().rev().for_each(Peer::finish);
        })),
        1 => runtime
            .block_on(with_replica(book, |_| answer(&listener, Principal::Replica(ReplicaId(0)), frames))),
        _ => {
            runtime.block_on(with_client(book, || answer(&listener, Principal::Client(ClientId(0)), frames)))
        }
    }
}
