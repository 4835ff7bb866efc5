//! What travels on connections.

use std::collections::BTreeSet;

use bytes::Bytes;
use quorate_fuzz::{
    harness::{
        input::length,
        playback::{LIE, NAMED, PLAY, RESTART, SIGNED, WAIT},
        story::{CLIENT, Story, stories},
    },
    pbft_replica::{beginning, scenes},
};
use quorate_pbft::{
    ClientId, Incarnation, ReplicaId, Sequence, Timestamp, View,
    crypto::{Digest, Kind, NewKey, Principal, Signature},
    message::{
        Body, Busy, Doubt, Message, Proof, Request, Unverified, Versions, ViewChange, Vouch, Want, wire,
    },
};

use crate::{part, proofs, write};

const CLIENT_0: Principal = Principal::Client(CLIENT);

fn unproven(body: Message) -> Unverified<Message> {
    Unverified {
        sender: Principal::Replica(ReplicaId(2)),
        bytes: wire::encode_body(&body),
        body,
        proof: Proof::Nothing,
    }
}

/// One message of each kind. Those that no story may have are made here.
pub(crate) fn samples() -> Vec<Unverified<Message>> {
    let (sequence, digest) = (Sequence(1), Digest::ZERO);
    let rare = [
        Message::Busy(Busy { client: CLIENT, incarnation: Incarnation(1), first: Timestamp(1), sign: true }),
        Message::Vouch(Vouch { requests: vec![(CLIENT, digest)] }),
        Message::Doubt(Doubt { view: View(0), sequence, digest, checked: vec![1].into() }),
        Message::Want(Want { sequence, digest }),
        Message::Body(Body { sequence, batch: wire::batch(1, false, [].into()) }),
        Message::Versions(Versions { newest: 1 }),
    ];
    let sent = stories().iter().flat_map(|story| &story.messages).map(|(.., message)| message.clone());
    let mut kinds = BTreeSet::new();
    sent.chain(rare.map(unproven)).filter(|message| kinds.insert(message.body.kind() as u8)).collect()
}

fn lie(message: &Unverified<Message>) -> Vec<u8> {
    let Message::Request(request) = &message.body else {
        return part(&[LIE, message.body.kind() as u8], &message.bytes);
    };
    let own = Request { client: ClientId(1), named: Vec::new(), ..request.clone() };
    part(
        &[LIE | if request.named.is_empty() { SIGNED } else { NAMED }, Kind::Request as u8],
        &wire::encode_request(&own),
    )
}

/// For each kind of message that arrives after the beginning, an input in which its sender is the liar. Others play all of them.
fn playbacks(target: &str, number: u8, story: &Story, me: Principal, beginning: usize) {
    let mut kinds = BTreeSet::new();
    for (played, (_, message)) in (0..=u8::MAX).zip(&story.received_by(me)[beginning..]) {
        let liar =
            (0..4).find(|id| message.sender == Principal::Replica(ReplicaId(u32::from(*id)))).unwrap_or(2);
        if kinds.insert(message.body.kind() as u8) {
            let steps = [vec![number, liar], vec![PLAY, played], lie(message), vec![PLAY, 8]];
            write(target, &format!("{number}-{:?}", message.body.kind()), steps);
        }
    }
    write(
        target,
        &format!("{number}-whole"),
        [[number, 2], [PLAY, u8::MAX], [RESTART, 0], [WAIT, 30]].map(Vec::from),
    );
    for liar in 0..4 {
        write(target, &format!("{number}-distorted-{liar}"), [vec![number, liar], vec![PLAY, u8::MAX, 0]]);
    }
}

fn new_key(sender: Principal, epoch: u64) -> Bytes {
    wire::encode_new_key(&NewKey { sender, epoch, public: [9; 32], signature: Signature(Bytes::new()) })
}

fn frame(kind: u8, body: &[u8]) -> Vec<u8> {
    [&(1 + length(body)).to_le_bytes()[..], &[kind], body].concat()
}

fn connections() {
    let [acceptor, peer] = [0, 1].map(|id| Principal::Replica(ReplicaId(id)));
    let key = |head: [u8; 2], sender, epoch| part(&head, &new_key(sender, epoch));
    let (status, configured) = (vec![4, Kind::Status as u8], vec![4, Kind::Configured as u8]);
    let request = part(&[4, Kind::Request as u8], b"\x10\x01\x18\x01\x20\x01\x2a\x01a");
    let succession = part(&[4, Kind::Succession as u8], &proofs::successions()[0]);
    let unsigned = part(&key([1, 0], peer, 1), b"\x2a\x01x");
    for (name, who, frames) in [
        (
            "replica",
            0,
            vec![
                key([1, 1], peer, 1),
                key([2, 0], peer, 1),
                status.clone(),
                key([3, 0], peer, 2),
                vec![0, 0],
            ],
        ),
        ("client", 0, vec![vec![1, 0], key([5, 1], CLIENT_0, 1), request]),
        ("lost", 0, vec![key([1, 1], peer, 1), configured]),
        ("taken", 0, vec![vec![1, 0], key([5, 2], CLIENT_0, 1), vec![9, 0], key([13, 1], CLIENT_0, 2)]),
        ("successor", 0, vec![vec![1, 0], key([5, 1], CLIENT_0, 1), vec![9, 0], key([13, 2], CLIENT_0, 2)]),
        ("set-back", 0, vec![vec![1, 0], key([5, 1], CLIENT_0, 2), key([5, 1], CLIENT_0, 1)]),
        ("former-life", 0, vec![vec![1, 0], key([3, 0], acceptor, u64::MAX)]),
        ("question", 0, vec![vec![7, 0, 4]]),
        ("dialled-by-replica", 1, vec![key([1, 0], peer, 1), status, key([3, 0], peer, 2), succession]),
        (
            "unknown-key",
            1,
            vec![
                unsigned,
                part(&[20, 0], &wire::encode(&unproven(Message::Versions(Versions { newest: 0 })))),
            ],
        ),
        (
            "dialled-by-client",
            2,
            vec![
                key([1, 0], peer, 1),
                vec![4, Kind::Reply as u8],
                vec![6, 0],
                key([3, 0], CLIENT_0, u64::MAX),
            ],
        ),
    ] {
        write("pbft_connection", name, [vec![who]].into_iter().chain(frames));
    }
    let (key, hello) = (new_key(peer, 1), part(b"QPBF\x03\x04", &[0; 48]));
    let bodies =
        [vec![], part(&hello, &key), part(&[0; 16], &key), key.to_vec(), wire::encode(&samples()[0]).into()];
    for (kind, body) in (0..).zip(bodies.into_iter().chain([part(&[0; 24], &key), vec![0; 20], vec![4]])) {
        write("pbft_frames", &format!("kind-{kind}"), [part(&[2], &frame(kind, &body))]);
    }
    write("pbft_frames", "long", [vec![u8::MAX, 1, 0, 1, 0, 7]]);
    write("pbft_frames", "begun", [vec![0, 0, 16, 0, 0]]);
    write("pbft_frames", "dense", [part(&[9], &frame(4, &dense()))]);
    write("pbft_decode", "new-key", [part(&[3], &key)]);
}

/// A VIEW-CHANGE that marks many clients, with a field that a later version has added.
fn dense() -> Vec<u8> {
    let marks = (0..=8192).map(ClientId).collect();
    let body =
        ViewChange { view: View(1), stable: None, prepared: Vec::new(), pre_prepared: Vec::new(), marks };
    part(&wire::encode(&unproven(Message::ViewChange(body))), b"\x78\x01")
}

fn bodies() {
    for (name, decoder, body) in [
        ("dense", 0, dense()),
        ("dense-batch", 2, b"\x1a\x06\x12\x02\x2a\x00\x1a\x00".repeat(65)),
        (
            "status-fields",
            4,
            b"\x30\x01\x38\x01\x40\x01\x4a\x05\x01\0\0\0\x01\x50\x06\x58\x01\x60\x01".into(),
        ),
        ("reply-fields", 4, b"\x2a\x05\x08\x01\x12\x01r\x32\x06\x0a\x04\x08\x01\x10\x01".into()),
        ("versions-fields", 4, b"\x12\x04\x08\x01\x10\x01\x1a\x04\x08\x01\x10\x01".into()),
        ("dense-fields", 4, part(b"\x32\x84\x02\x0a\x00\x10\x00", &b"\x0a\x00".repeat(128))),
    ] {
        write("pbft_decode", name, [part(&[decoder], &body)]);
    }
    for (.., message) in stories().iter().flat_map(|story| &story.messages) {
        match &message.body {
            Message::Request(request) if !request.named.is_empty() => {
                write("pbft_decode", "named", [part(&[0], &wire::encode(message))])
            }
            Message::PrePrepare(proposal) => {
                write("pbft_decode", "batch", [part(&[2], &proposal.batch.bytes)])
            }
            _ => {}
        }
    }
}

pub(crate) fn write_all() {
    for (number, scene @ (story, me, _)) in (0..).zip(scenes()) {
        playbacks("pbft_replica", number, story, Principal::Replica(me), beginning(scene));
    }
    (0..).zip(stories()).for_each(|(number, story)| playbacks("pbft_client", number, story, CLIENT_0, 0));
    for message in samples() {
        let (kind, name) = (message.body.kind(), format!("{:?}", message.body.kind()));
        write("pbft_decode", &name, [part(&[0], &wire::encode(&message))]);
        let target = if kind == Kind::Busy { "pbft_client" } else { "pbft_replica" };
        write(target, &name, [vec![0, 2], vec![PLAY, 2], lie(&message), vec![PLAY, 8]]);
    }
    bodies();
    connections();
}
