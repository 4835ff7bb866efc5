//! What people hand to each other. The harness makes most signatures.

use bytes::Bytes;
use quorate_fuzz::{
    harness::{
        input::SEPARATOR,
        keys::{genesis, identities},
    },
    pbft_membership,
};
use quorate_pbft::{
    ClientId, Configuration, Incarnation, ReplicaId, Sequence, Timestamp,
    crypto::{Digest, Kind, PublicKey, Signature},
    membership::{Chain, Reconfigure, Succession},
    message::{Ending, Leaf},
    receipt::Receipt,
};

use crate::{messages::samples, part, write};

/// All four replicas sign.
pub(crate) const ALL: u8 = 0b1111;
const UNSIGNED: Signature = Signature(Bytes::new());

fn quorum() -> impl Iterator<Item = (ReplicaId, Signature)> {
    (1..4).map(|id| (ReplicaId(id), UNSIGNED))
}

pub(crate) fn order(
    number: u64,
    replacements: Vec<(ReplicaId, PublicKey)>,
    clients: Vec<(ClientId, PublicKey)>,
) -> Reconfigure {
    Reconfigure { number, replaces: Digest::ZERO, replacements, clients, signature: UNSIGNED }
}

/// An order with many of the shortest keys.
pub(crate) fn dense_order() -> Bytes {
    order(1, Vec::new(), vec![(ClientId(0), PublicKey::NOBODY); 129]).to_bytes()
}

/// A learner joins, a client is removed, and the learner leaves.
pub(crate) fn successions() -> [Vec<u8>; 3] {
    let [.., operator, newcomer] = identities().each_ref().map(|identity| identity.public_key().clone());
    let orders = [
        order(1, vec![(ReplicaId(4), newcomer)], Vec::new()),
        order(2, Vec::new(), vec![(ClientId(1), operator.clone())]),
        order(3, vec![(ReplicaId(1 << 30 | 4), operator)], Vec::new()),
    ];
    orders.map(|reconfigure| {
        let (start, votes) = (Sequence(2 * reconfigure.number), quorum().collect());
        Succession { reconfigure, start, protocol: Digest::ZERO, service: Digest::ZERO, votes }
            .to_bytes()
            .into()
    })
}

fn receipt(position: u64, signatures: impl Iterator<Item = (ReplicaId, Signature)>) -> Vec<u8> {
    let (sequence, operation, result) = (Sequence(1), Digest::ZERO, Digest::ZERO);
    let (client, incarnation, timestamp) = (ClientId(0), Incarnation(1), Timestamp(1));
    let leaf = Leaf { sequence, client, incarnation, timestamp, ending: Ending::Done, operation, result };
    let (path, signatures) = (vec![Digest::ZERO], signatures.collect());
    Receipt { group: genesis().group, configuration: 0, leaf, position, size: 2, sequence, path, signatures }
        .to_bytes()
}

fn evidence() {
    let body = |kind| {
        samples().iter().find(|it| it.body.kind() == kind).expect("there is one of each").bytes.to_vec()
    };
    let dense = [&b"\x12\x20"[..], &[0; 32], &b"\x1a\x00".repeat(127)].concat();
    for (name, kind, number, blobs) in [
        ("two-view-changes", 1, 1u64, vec![body(Kind::ViewChange), vec![], vec![8, 1], vec![]]),
        ("view-change", 2, 1, vec![body(Kind::ViewChange), vec![]]),
        ("two-new-views", 3, 1, vec![vec![], vec![], vec![8, 1], vec![]]),
        ("new-view", 4, 1, vec![body(Kind::NewView), vec![]]),
        ("two-states", 5, 2, vec![vec![0; 32], vec![], vec![1; 32], vec![]]),
        ("state", 6, 0, vec![vec![0; 32], vec![], body(Kind::Stable)]),
        ("dense", 6, 0, vec![vec![0; 32], vec![], dense]),
        ("two-receipts", 7, 0, vec![receipt(0, quorum()), receipt(1, quorum())]),
    ] {
        let head = [&[ALL, 1][..], &genesis().group.0, &[0; 11], &[1, kind], &number.to_be_bytes()].concat();
        write("pbft_evidence", name, [head].into_iter().chain(blobs));
    }
}

/// A group with the shortest keys.
pub(crate) fn keyless(clients: usize) -> Configuration {
    Configuration::genesis(genesis().group, vec![PublicKey::NOBODY; 4], vec![PublicKey::NOBODY; clients])
}

pub(crate) fn write_all() {
    write("pbft_receipt", "one", [part(&[ALL], &receipt(0, quorum()))]);
    write("pbft_receipt", "two", [part(&[ALL], &receipt(0, quorum())), receipt(1, quorum())]);
    write("pbft_receipt", "dense", [part(&[0], &receipt(0, (0..129).map(|id| (ReplicaId(id), UNSIGNED))))]);
    evidence();

    let steps = successions().join(SEPARATOR);
    let abridged = pbft_membership::signed(ALL, &steps).abridged(2).expect("all steps are valid");
    for (name, decoder, bytes) in [
        ("configuration", 0, genesis().to_bytes()),
        ("short-configuration", 0, keyless(1).to_bytes()),
        ("dense-configuration", 0, keyless(257).to_bytes()),
        ("order", 1, abridged.last().expect("it has a step").reconfigure.to_bytes()),
        ("refusal", 1, vec![8].into()),
        ("dense-order", 1, dense_order()),
        ("abridged", 2, abridged.to_bytes()),
        ("short-chain", 2, Chain::new(keyless(1)).to_bytes()),
        ("dense-chain", 2, Chain::new(keyless(257)).to_bytes()),
        ("step", 3, part(&[ALL], &successions()[0]).into()),
        ("steps", 3, part(&[ALL], &steps).into()),
    ] {
        write("pbft_membership", name, [part(&[decoder], &bytes)]);
    }
}
