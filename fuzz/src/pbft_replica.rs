//! A replica that receives messages of faulty replicas and clients never panics, keeps its invariants, and
//! limits its work.
//!
//! The input is a sequence of steps: the sender (u8), the kind (u8), a length (u8) and the content. Messages
//! of a faulty principal are authenticated with its own keys, so that they pass the first check. The kind 0
//! is a complete encoded message, as it arrives from a socket.

use std::sync::LazyLock;

use bytes::Bytes;
use quorate_pbft::{
    Action, ClientId, Configuration, Context, GroupId, Input, Instant, Limits, Output, Permutation, Replica,
    ReplicaId, Sequence, Service, Settings, Start, State,
    crypto::{Digest, Domain, Identity, Keychain, Kind, Principal, SeedRng, Signature},
    membership::Chain,
    message::{Certificate, Message, Proof, Unverified, state_statement, wire},
};

struct Echo;

impl Service for Echo {
    fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
        state.write(u64::from(operation.len() as u8 % 4), &operation[..operation.len().min(64)]);
        Bytes::copy_from_slice(operation)
    }
}

/// The group, whose keys take seconds to generate.
pub static CONFIGURATION: LazyLock<Configuration> = LazyLock::new(|| {
    let mut rng = SeedRng::new([1; 32]);
    let identity = Identity::generate(&mut rng).expect("2048 bits are in range");
    let key = identity.public_key();
    // All principals have the same public key, because the fast tags don't use it.
    Configuration {
        operator: Some(key.clone()),
        permutation: Permutation::Identity,
        limits: Limits { checkpoint_period: 2, window: 4, ..Limits::default() },
        ..Configuration::genesis(GroupId([5; 16]), vec![key.clone(); 4], vec![key.clone(); 2])
    }
});

fn keychain(of: Principal) -> Keychain {
    Keychain::fast(CONFIGURATION.scope(), CONFIGURATION.public_keys(), of)
}

fn message(sender: u8, kind: u8, bytes: Bytes, me: Principal) -> Option<Unverified<Message>> {
    if kind == 0 {
        return wire::decode(bytes).ok();
    }
    let sender = match sender % 5 {
        replica @ 0..3 => Principal::Replica(ReplicaId(u32::from(replica))),
        client => Principal::Client(ClientId(u32::from(client - 3))),
    };
    let mut body = wire::decode_body(u32::from(kind), bytes.clone()).ok()?;
    sign_within(sender, &mut body);
    let bytes = if body.kind() == Kind::Request { bytes } else { wire::encode_body(&body) };
    Some(body.proven_as(bytes, &keychain(sender), me))
}

/// Adds valid signatures inside a message, because a fuzzer can't guess them.
fn sign_within(sender: Principal, body: &mut Message) {
    match body {
        Message::Checkpoint(checkpoint) => {
            checkpoint.vote = vote(sender, checkpoint.sequence, &checkpoint.state);
        }
        Message::Stable(certificate) => sign_certificate(certificate),
        Message::ViewChange(view_change) => view_change.stable.iter_mut().for_each(sign_certificate),
        Message::NewView(new_view) => {
            for signed in &mut new_view.view_changes {
                signed.body.stable.iter_mut().for_each(sign_certificate);
                signed.bytes = wire::encode_view_change(&signed.body);
                let domain = Domain::new(Kind::ViewChange, signed.body.view.0);
                signed.proof = Proof::Signature(keychain(signed.sender).sign(domain, &signed.bytes));
            }
        }
        _ => {}
    }
}

fn sign_certificate(certificate: &mut Certificate) {
    let signed = |(voter, _): &(ReplicaId, Signature)| {
        let voter = ReplicaId(voter.0 % 4);
        (voter, vote(Principal::Replica(voter), certificate.sequence, &certificate.state))
    };
    certificate.votes = certificate.votes.iter().map(signed).collect();
}

fn vote(voter: Principal, sequence: Sequence, state: &Digest) -> Signature {
    keychain(voter).sign(Domain::new(Kind::Checkpoint, 0), &state_statement(sequence, state))
}

/// Checks one input.
pub fn check(data: &[u8]) {
    let Some((mode, mut data)) = data.split_first() else { return };
    // The replica is the primary of view 0 or a backup, with or without a journal.
    let me = ReplicaId(if mode & 1 == 0 { 3 } else { 0 });
    let settings = Settings { journal: mode & 2 == 0, ..Settings::default() };
    let keys = keychain(Principal::Replica(me));
    let mut replica =
        Replica::open(Start::new(Chain::new(CONFIGURATION.clone()), me, keys, []).settings(settings), Echo)
            .expect("there is nothing to replay");
    let mut now = Instant(1);
    while let [sender, kind, length, rest @ ..] = data {
        let (body, rest) = rest.split_at(usize::from(*length).min(rest.len()));
        data = rest;
        now.0 += 1_000_000;
        let bytes = Bytes::copy_from_slice(body);
        if let Some(message) = message(*sender, *kind, bytes, Principal::Replica(me)) {
            replica.handle(now, Input::Message(message));
        } else {
            now.0 += u64::from(*length) * 10_000_000;
            replica.handle(now, Input::Timeout);
        }
        let (mut durable, mut actions) = (None, 0);
        loop {
            match replica.poll(now) {
                Some(Output::Action(Action::Append { position, .. })) => durable = Some(position),
                Some(_) => {}
                None => match durable.take() {
                    Some(position) => replica.handle(now, Input::Durable(position)),
                    None => break,
                },
            }
            actions += 1;
            assert!(actions < 10_000, "one message sets off no end of actions");
        }
    }
}
