//! The messages of a faulty replica.

use bytes::Bytes;
use quorate_pbft::{
    Client, ClientAction, ClientId, ClientSettings, Configuration, Incarnation, Instant, Options, ReplicaId,
    Sequence, View,
    crypto::{Digest, Domain, Kind, Principal},
    message::{
        Batch, Checkpoint, Claim, Commit, Message, NewView, PrePrepare, Prepare, Proof, Reply, Unverified,
        ViewChange, wire,
    },
    sim::{Cluster, Ledger, Setup, prove},
};

use crate::fixtures::keys;

/// The first sequence number, which is the only one in most scopes.
pub(crate) const PLACE: Sequence = Sequence(1);
/// The operations of the clients.
pub(crate) const OPERATIONS: [&str; 3] = ["a", "b", "c"];

/// The client that orders a change of members.
pub(crate) const OPERATOR: ClientId = ClientId(3);

/// Returns a client that has submitted its operation, and the request.
pub(crate) fn client(configuration: &Configuration, id: ClientId) -> (Client, Unverified<Message>) {
    let keys = keys(configuration, Principal::Client(id));
    let settings = ClientSettings::default();
    let mut client = Client::new(configuration.clone(), id, Incarnation(1), keys, settings);
    let operation = Bytes::from_static(OPERATIONS[id.index()].as_bytes());
    client.submit(Instant(0), operation, Options::default()).expect("its window is empty");
    match client.poll_action(Instant(0)) {
        Some(ClientAction::Send { message, .. } | ClientAction::Broadcast { message }) => (client, message),
        other => panic!("it sends its request, not {other:?}"),
    }
}

/// Returns the batch that contains only the operation of a client, as a primary proposes it whose clock shows 0.
pub(crate) fn batch(configuration: &Configuration, id: ClientId, version: u32) -> Batch {
    let Unverified { sender, body, bytes, proof } = client(configuration, id).1;
    let Message::Request(body) = body else { panic!("a request") };
    wire::batch_of_version(version, 0, false, [Unverified { sender, body, bytes, proof }].into())
}

/// Returns the batch with the operator's order to replace a replica.
pub(crate) fn order(setup: Setup, replaced: ReplicaId) -> Batch {
    let mut cluster = Cluster::new(setup, Ledger);
    cluster.take_sent();
    cluster.order_replacement(OPERATOR, &[replaced]).expect("its window is empty");
    cluster.settle();
    let proposed = cluster.take_sent().into_iter().find_map(|sent| match sent.message {
        Message::PrePrepare(it) => Some(it.batch.requests),
        _ => None,
    });
    wire::batch(0, false, proposed.expect("it is proposed"))
}

/// Returns the empty batch.
pub(crate) fn null() -> Batch {
    wire::batch(0, false, [].into())
}

/// The faulty replica, its keys, and the sequence number that it speaks about.
#[derive(Clone, Copy)]
pub(crate) struct Liar<'a> {
    pub(crate) configuration: &'a Configuration,
    pub(crate) me: ReplicaId,
    pub(crate) place: Sequence,
}

impl Liar<'_> {
    fn says(&self, body: Message, to: ReplicaId) -> Unverified<Message> {
        body.proven_by(&keys(self.configuration, Principal::Replica(self.me)), Principal::Replica(to))
    }

    /// Proposes this batch as primary of a view.
    pub(crate) fn proposes(&self, view: View, batch: &Batch, to: ReplicaId) -> Unverified<Message> {
        self.says(Message::PrePrepare(PrePrepare { view, sequence: self.place, batch: batch.clone() }), to)
    }

    pub(crate) fn prepares(&self, view: View, digest: Digest, to: ReplicaId) -> Unverified<Message> {
        self.says(Message::Prepare(Prepare { view, sequence: self.place, digest }), to)
    }

    pub(crate) fn commits(&self, view: View, digest: Digest, to: ReplicaId) -> Unverified<Message> {
        self.says(Message::Commit(Commit { view, sequence: self.place, digest }), to)
    }

    pub(crate) fn confirms(&self, checkpoint: Checkpoint, to: ReplicaId) -> Unverified<Message> {
        prove(
            &keys(self.configuration, Principal::Replica(self.me)),
            Principal::Replica(to),
            Message::Checkpoint(checkpoint),
        )
    }

    /// Sends the result of another replica to a client as its own.
    pub(crate) fn answers(&self, reply: Reply) -> Unverified<Message> {
        let keys = keys(self.configuration, Principal::Replica(self.me));
        let to = Principal::Client(reply.client);
        Message::Reply(reply).proven_by(&keys, to)
    }

    /// Creates a VIEW-CHANGE for `view` that claims this prepared batch or none, and all pre-prepared ones.
    pub(crate) fn leaves(
        &self,
        view: View,
        prepared: Option<(View, Digest)>,
        heard: &[Digest],
    ) -> Unverified<Message> {
        let claim = |view, digest| Claim { sequence: self.place, view, digest };
        let before = View(view.0 - 1);
        let body = ViewChange {
            view,
            stable: None,
            prepared: prepared.map(|(view, digest)| claim(view, digest)).into_iter().collect(),
            pre_prepared: heard.iter().map(|digest| claim(before, *digest)).collect(),
            marks: Vec::new(),
        };
        let bytes = wire::encode_view_change(&body);
        self.signs(Kind::ViewChange, view, bytes, Message::ViewChange(body))
    }

    /// Creates a NEW-VIEW with these VIEW-CHANGEs.
    pub(crate) fn begins(
        &self,
        view: View,
        view_changes: Vec<Unverified<ViewChange>>,
    ) -> Unverified<Message> {
        let body = NewView { view, view_changes };
        let bytes = wire::encode_new_view(&body);
        self.signs(Kind::NewView, view, bytes, Message::NewView(body))
    }

    fn signs(&self, kind: Kind, view: View, bytes: Bytes, body: Message) -> Unverified<Message> {
        let sender = Principal::Replica(self.me);
        let signature = keys(self.configuration, sender).sign(Domain::new(kind, view.0), &bytes);
        Unverified { sender, body, bytes, proof: Proof::Signature(signature) }
    }
}
