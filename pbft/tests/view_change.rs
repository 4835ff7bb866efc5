//! Tests signed messages that no correct replica sends, above all VIEW-CHANGEs and NEW-VIEWs. They are evidence
//! and have no other effect.
#![cfg(feature = "sim")]

use bytes::Bytes;
use quorate_pbft::{
    Action, ClientId, Configuration, Evidence, Ignored, Input, Instant, Replica, ReplicaId, Sequence,
    Settings, View,
    crypto::{Digest, Domain, Keychain, Kind, Principal, Signature},
    message::{
        Certificate, Checkpoint, Claim, Message, NewView, Prepare, Proof, Unverified, ViewChange,
        state_statement, wire,
    },
    sim::{Ledger, Setup},
};

use crate::fixtures::{self, into_action, made, new_replica, replica};

fn configuration() -> Configuration {
    Setup::new(1, 1).configuration
}

fn keys(me: Principal) -> Keychain {
    fixtures::keys(&configuration(), me)
}

/// Signs an arbitrary message of `from`.
fn signed<M>(from: u32, kind: Kind, view: u64, body: M, bytes: Bytes) -> Unverified<M> {
    let sender = replica(from);
    let proof = Proof::Signature(keys(sender).sign(Domain::new(kind, view), &bytes));
    Unverified { sender, body, bytes, proof }
}

pub(crate) fn view_change(
    from: u32,
    view: u64,
    change: impl FnOnce(&mut ViewChange),
) -> Unverified<ViewChange> {
    let mut body = ViewChange {
        view: View(view),
        stable: None,
        prepared: Vec::new(),
        pre_prepared: Vec::new(),
        marks: Vec::new(),
    };
    change(&mut body);
    let bytes = wire::encode_view_change(&body);
    signed(from, Kind::ViewChange, body.view.0, body, bytes)
}

pub(crate) fn plain(from: u32, view: u64) -> Unverified<ViewChange> {
    view_change(from, view, |_| {})
}

pub(crate) fn claim(sequence: u64, view: u64, byte: u8) -> Claim {
    Claim { sequence: Sequence(sequence), view: View(view), digest: Digest([byte; 32]) }
}

/// Returns a replica's signature of the state after a batch.
fn vote(by: u32, sequence: Sequence, state: &Digest) -> (ReplicaId, Signature) {
    let statement = state_statement(sequence, state);
    (ReplicaId(by), keys(replica(by)).sign(Domain::new(Kind::Checkpoint, 0), &statement))
}

/// Returns the proof that the state after a batch is stable.
pub(crate) fn certificate(sequence: Sequence) -> Certificate {
    let state = Digest([9; 32]);
    let votes: Vec<_> = [0, 1, 3].map(|by| vote(by, sequence, &state)).into();
    Certificate { sequence, state, votes: votes.into() }
}

pub(crate) fn new_view(
    from: u32,
    view: u64,
    view_changes: Vec<Unverified<ViewChange>>,
) -> Unverified<Message> {
    let body = NewView { view: View(view), view_changes };
    let bytes = wire::encode_new_view(&body);
    as_message(signed(from, Kind::NewView, view, body, bytes), Message::NewView)
}

fn as_message<M>(signed: Unverified<M>, wrap: impl FnOnce(M) -> Message) -> Unverified<Message> {
    let Unverified { sender, body, bytes, proof } = signed;
    Unverified { sender, body: wrap(body), bytes, proof }
}

/// Replica 2 of a group of four, with the evidence that it collects.
pub(crate) struct Backup(Replica<Ledger>);

impl Backup {
    pub(crate) fn new() -> Self {
        let settings = Settings { journal: false, ..Settings::default() };
        Self(new_replica(configuration(), ReplicaId(2), keys(replica(2)), Ledger, settings))
    }

    pub(crate) fn hear(&mut self, message: Unverified<Message>) -> &mut Self {
        self.0.handle(Instant(1), Input::Message(message));
        self
    }

    fn hear_view_change(&mut self, message: Unverified<ViewChange>) -> &mut Self {
        self.hear(as_message(message, Message::ViewChange))
    }

    /// Returns the pending actions.
    pub(crate) fn actions(&mut self) -> impl Iterator<Item = Action> {
        std::iter::from_fn(|| self.0.poll(Instant(1)).map(into_action))
    }

    /// Returns the accused replicas and the kinds of evidence.
    fn evidence(&mut self) -> Vec<(u32, &'static str)> {
        let evidence = self.actions().filter_map(|action| match action {
            Action::Evidence(Evidence::Provable(proof)) => Some((proof.culprit.0, proof.lie.kind())),
            Action::Evidence(local @ Evidence::Local { .. }) => {
                panic!("what is signed can be proven: {local}")
            }
            _ => None,
        });
        evidence.collect()
    }

    fn ignored(&self) -> Vec<Ignored> {
        self.0.ignored().map(|(reason, _)| reason).collect()
    }

    pub(crate) fn is_in(&self, view: u64) -> bool {
        self.0.view() == View(view) && !self.0.is_changing()
    }
}

#[test]
fn a_new_view_with_three_view_changes_starts_a_view() {
    let mut backup = Backup::new();
    backup.hear(new_view(1, 1, vec![plain(0, 1), plain(1, 1), plain(3, 1)]));
    assert!(backup.is_in(1));
    assert_eq!(backup.evidence(), []);
}

/// Creates a VIEW-CHANGE with an unknown field of this length.
fn padded(from: u32, view: u64, bytes: usize) -> Unverified<ViewChange> {
    let mut plain = plain(from, view);
    let mut padded = plain.bytes.to_vec();
    padded.push(15 << 3 | 2);
    let mut length = bytes;
    while length >= 0x80 {
        padded.push(u8::try_from(length & 0x7f).expect("seven bits") | 0x80);
        length >>= 7;
    }
    padded.push(u8::try_from(length).expect("seven bits"));
    padded.resize(padded.len() + bytes, 0);
    plain.bytes = padded.into();
    signed(from, Kind::ViewChange, view, plain.body, plain.bytes)
}

#[test]
fn a_new_view_always_fits_in_a_frame() {
    let most = usize::try_from(configuration().new_view_bytes_max()).unwrap();
    let mut primary = Backup::new();
    primary.hear_view_change(padded(3, 2, most));
    primary.hear_view_change(plain(0, 2)).hear_view_change(plain(1, 2));
    // The NEW-VIEW with which replica 2 starts view 2.
    let mut actions = std::iter::from_fn(|| primary.0.poll(Instant(1)).map(into_action));
    let begun = actions.find_map(|action| match action {
        Action::Broadcast { message: Unverified { body: Message::NewView(body), bytes, .. } } => {
            Some((bytes.len(), body.view_changes))
        }
        _ => None,
    });
    let (length, view_changes) = begun.expect("three of four have left the views before");
    assert!(length <= most, "{length} bytes");
    let senders: Vec<_> = view_changes.iter().map(|one| one.sender).collect();
    assert_eq!(senders, [0, 1, 2].map(replica));
}

#[test]
fn a_new_view_with_a_padded_view_change_is_not_proof() {
    let mut backup = Backup::new();
    backup.hear(new_view(1, 1, vec![plain(0, 1), plain(1, 1), padded(3, 1, 1000)]));
    assert!(backup.is_in(0));
    assert_eq!(backup.ignored(), [Ignored::Unproven]);
}

#[test]
fn an_incorrect_new_view_is_evidence() {
    let wrong = [
        vec![],
        vec![plain(0, 1), plain(1, 1)],
        vec![plain(0, 1), plain(1, 1), plain(1, 1)],
        vec![plain(0, 1), plain(1, 1), plain(3, 2)],
        // One replica claims a prepared batch, which the others could be concealing.
        vec![view_change(0, 1, |body| body.prepared = vec![claim(1, 0, 7)]), plain(1, 1), plain(3, 1)],
        vec![view_change(0, 1, |body| body.prepared = vec![claim(1, 1, 7)]), plain(1, 1), plain(3, 1)],
    ];
    // Repeated claims about a distant sequence number. The replica must not allocate memory for all numbers
    // before it.
    let far = || view_change(1, 1, |body| body.prepared = vec![claim(u64::MAX, 0, 7)]);
    let wrong = wrong.into_iter().chain([vec![far(), far(), far()], vec![far(); 4]]);
    for view_changes in wrong {
        let mut backup = Backup::new();
        backup.hear(new_view(1, 1, view_changes));
        assert!(backup.is_in(0));
        assert_eq!(backup.evidence(), [(1, "wrong-new-view")]);
    }
}

#[test]
fn a_client_marked_by_two_replicas_has_to_sign() {
    let marking = |from| view_change(from, 1, |body| body.marks = vec![ClientId(0)]);
    let is_marked = |view_changes| {
        let mut backup = Backup::new();
        backup.hear(new_view(1, 1, view_changes));
        assert!(backup.is_in(1));
        backup.0.has_marked(ClientId(0))
    };
    assert!(is_marked(vec![marking(0), plain(1, 1), marking(3)]));
    assert!(!is_marked(vec![plain(0, 1), plain(1, 1), marking(3)]), "one replica alone may lie");
}

#[test]
fn a_view_change_contains_the_marks_of_the_previous_new_view() {
    let marking = |from| view_change(from, 1, |body| body.marks = vec![ClientId(0)]);
    let mut backup = Backup::new();
    backup.hear(new_view(1, 1, vec![marking(0), plain(1, 1), marking(3)]));
    backup.hear_view_change(plain(0, 2)).hear_view_change(plain(3, 2));
    let actions = std::iter::from_fn(|| backup.0.poll(Instant(1)).map(into_action));
    let own = actions.filter_map(|action| match action {
        Action::Broadcast { message: Unverified { body: Message::ViewChange(own), .. } } => Some(own.marks),
        _ => None,
    });
    assert_eq!(own.collect::<Vec<_>>(), [[ClientId(0)]]);
}

#[test]
fn a_new_view_of_a_backup_is_evidence() {
    let mut backup = Backup::new();
    backup.hear(new_view(3, 1, vec![plain(0, 1), plain(1, 1), plain(3, 1)]));
    assert!(backup.is_in(0));
    assert_eq!(backup.evidence(), [(3, "wrong-new-view")]);
}

#[test]
fn a_new_view_with_a_forged_view_change_is_not_proof() {
    let mut forged = plain(3, 1);
    forged.sender = replica(0);
    let mut without = plain(3, 1);
    without.proof = Proof::Signature(Signature(Bytes::new()));
    for wrong in [forged, without] {
        let mut backup = Backup::new();
        backup.hear(new_view(1, 1, vec![wrong, plain(1, 1), plain(3, 1)]));
        assert!(backup.is_in(0));
        assert_eq!(backup.ignored(), [Ignored::Unproven]);
    }
}

#[test]
fn a_checkpoint_without_a_certificate_is_not_proof() {
    let (sequence, state) = (Sequence(128), Digest([9; 32]));
    let vote = |by| vote(by, sequence, &state);
    let with = |votes: &[(ReplicaId, Signature)]| {
        let stable = Certificate { sequence, state, votes: votes.into() };
        view_change(3, 1, |body| body.stable = Some(stable))
    };
    let wrong = [
        vec![],
        vec![vote(0), vote(1)],
        vec![vote(0), vote(0), vote(0)],
        vec![vote(0), vote(1), (ReplicaId(2), vote(0).1)],
        vec![vote(0), vote(1), (ReplicaId(200), vote(0).1)],
    ];
    for votes in wrong {
        let mut backup = Backup::new();
        backup.hear_view_change(with(&votes));
        assert_eq!(backup.ignored(), [Ignored::Unproven], "{votes:?}");
    }
    let mut backup = Backup::new();
    backup.hear_view_change(with(&[vote(0), vote(1), vote(3)]));
    assert_eq!((backup.ignored(), backup.evidence()), (vec![], vec![]));
}

#[test]
fn a_view_change_that_contradicts_itself_is_evidence() {
    let window = configuration().limits.window;
    let twice = vec![claim(1, 0, 7), claim(1, 0, 8)];
    let many = (0..17).map(|byte| claim(1, 0, byte)).collect();
    for (prepared, pre_prepared) in [
        (vec![claim(0, 0, 7)], vec![]),
        (vec![claim(window + 1, 0, 7)], vec![]),
        (vec![claim(1, 1, 7)], vec![]),
        (vec![claim(2, 0, 7), claim(1, 0, 7)], vec![]),
        (twice, vec![]),
        (vec![], vec![claim(1, 0, 7), claim(1, 0, 7)]),
        (vec![], vec![claim(2, 0, 7), claim(1, 0, 7)]),
        (vec![], many),
    ] {
        let mut backup = Backup::new();
        backup.hear_view_change(view_change(3, 1, |body| {
            (body.prepared, body.pre_prepared) = (prepared.clone(), pre_prepared);
        }));
        assert_eq!(backup.evidence(), [(3, "wrong-view-change")], "{prepared:?}");
    }
}

#[test]
fn two_view_changes_for_one_view_are_evidence() {
    let mut backup = Backup::new();
    backup.hear_view_change(plain(3, 1));
    backup.hear_view_change(view_change(3, 1, |body| body.pre_prepared = vec![claim(1, 0, 7)]));
    assert_eq!(backup.evidence(), [(3, "conflicting-view-changes")]);
}

#[test]
fn contradictory_view_changes_to_different_replicas_are_evidence() {
    // Replica 3 sends different VIEW-CHANGEs to this replica and to the next primary. The NEW-VIEW reveals
    // this, regardless of the order in which the messages arrive.
    let other = || view_change(3, 1, |body| body.pre_prepared = vec![claim(1, 0, 7)]);
    let begin = || new_view(1, 1, vec![plain(0, 1), plain(1, 1), other()]);
    let mut backup = Backup::new();
    backup.hear_view_change(plain(3, 1)).hear(begin());
    assert!(backup.is_in(1));
    assert_eq!(backup.evidence(), [(3, "conflicting-view-changes")]);
    let mut backup = Backup::new();
    backup.hear(begin()).hear_view_change(plain(3, 1));
    assert_eq!(backup.evidence(), [(3, "conflicting-view-changes")]);
    let mut backup = Backup::new();
    backup.hear(begin()).hear_view_change(other());
    assert_eq!(backup.evidence(), [], "the same again is nothing");
}

#[test]
fn two_new_views_for_one_view_are_evidence() {
    let mut backup = Backup::new();
    let begin = || new_view(1, 1, vec![plain(0, 1), plain(1, 1), plain(3, 1)]);
    backup.hear(begin()).hear(begin());
    assert_eq!(backup.evidence(), []);
    backup.hear(new_view(1, 1, vec![plain(0, 1), plain(1, 1), plain(2, 1)]));
    assert!(backup.is_in(1));
    assert_eq!(backup.evidence(), [(1, "conflicting-new-views")]);
}

fn checkpoint(by: u32, byte: u8) -> Unverified<Message> {
    let (sequence, state) = (Sequence(128), Digest([byte; 32]));
    let (size, root, signature) = (0, Digest::ZERO, Signature(Bytes::new()));
    let (_, vote) = vote(by, sequence, &state);
    let body = Checkpoint { sequence, state, size, root, signature, vote };
    made(&configuration(), replica(by), replica(by), Message::Checkpoint(body))
}

#[test]
fn two_states_of_one_replica_are_evidence() {
    let mut backup = Backup::new();
    backup.hear(checkpoint(3, 1)).hear(checkpoint(3, 1));
    assert_eq!(backup.evidence(), []);
    backup.hear(checkpoint(3, 2)).hear(checkpoint(3, 4));
    assert_eq!(backup.evidence(), [(3, "conflicting-states")]);
}

#[test]
fn a_state_that_differs_from_the_certified_one_is_evidence() {
    let stable = made(&configuration(), replica(0), replica(2), Message::Stable(certificate(Sequence(128))));
    let mut backup = Backup::new();
    backup.hear(checkpoint(0, 9)).hear(stable.clone());
    assert_eq!(backup.evidence(), []);
    let mut backup = Backup::new();
    backup.hear(checkpoint(3, 7)).hear(checkpoint(0, 9)).hear(stable);
    assert_eq!(backup.evidence(), [(3, "wrong-state")]);
}

#[test]
fn repeated_misbehaviour_is_reported_once() {
    let mut backup = Backup::new();
    for view in 1..100 {
        backup.hear_view_change(view_change(3, view, |body| body.prepared = vec![claim(1, view, 7)]));
    }
    assert_eq!(backup.evidence(), [(3, "wrong-view-change")]);
    assert_eq!(backup.0.wasted(), 98, "but the first");
}

#[test]
fn many_view_changes_of_one_replica_have_no_effect() {
    let mut backup = Backup::new();
    for view in 1..1000 {
        backup.hear_view_change(plain(3, view));
    }
    backup.hear_view_change(plain(3, u64::MAX));
    assert!(backup.is_in(0));
    // With the VIEW-CHANGE of a second replica, this one moves to the lower of the two views.
    backup.hear_view_change(plain(0, 5));
    assert_eq!((backup.0.view(), backup.0.is_changing()), (View(5), true));
}

#[test]
fn the_number_of_view_changes_per_replica_and_period_is_limited() {
    let mut backup = Backup::new();
    for view in 1..=8 {
        backup.hear_view_change(plain(3, view));
    }
    assert_eq!((backup.0.wasted(), backup.ignored()), (0, vec![]));
    for view in 9..=100 {
        backup.hear_view_change(plain(3, view));
    }
    assert_eq!((backup.0.wasted(), backup.ignored()), (92, vec![Ignored::TooOften]));
    // VIEW-CHANGEs of another replica are still accepted, and those of the first one later.
    backup.hear_view_change(plain(0, 7));
    assert_eq!(backup.0.view(), View(7));
    let later = Instant(1) + Settings::default().view_timeout;
    backup.0.handle(later, Input::Message(as_message(plain(3, 101), Message::ViewChange)));
    assert_eq!(backup.0.wasted(), 92);
}

#[test]
fn messages_that_are_too_early_do_not_count_against_the_limit() {
    let mut backup = Backup::new();
    let tell = |sequence, view| {
        let vote = Prepare { view: View(view), sequence: Sequence(sequence), digest: Digest([9; 32]) };
        Message::Prepare(vote).proven_by(&keys(replica(3)), replica(2))
    };
    backup.hear(tell(1 << 20, 0)).hear(tell(1, 7));
    assert_eq!(backup.ignored(), [Ignored::WrongView, Ignored::OutsideWindow]);
    assert_eq!(backup.0.wasted(), 0);
    backup.hear(tell(1, 0)).hear(tell(1, 0));
    assert_eq!(backup.0.wasted(), 1, "the second time");
}

#[test]
fn the_last_view_number_does_not_panic() {
    // f+1 faulty replicas exceed the limit, but no number may cause a panic.
    let mut backup = Backup::new();
    backup.hear_view_change(plain(3, u64::MAX)).hear_view_change(plain(0, u64::MAX));
    backup.hear_view_change(plain(1, u64::MAX));
    let due = backup.0.poll_timeout();
    for step in 0..100 {
        backup.0.handle(Instant(due.0 + step * 10_000_000_000), Input::Timeout);
    }
    assert_eq!(backup.0.view(), View(u64::MAX));
}

#[test]
fn a_replica_does_not_vote_in_a_view_that_it_left() {
    let mut backup = Backup::new();
    backup.hear_view_change(plain(0, 1)).hear_view_change(plain(3, 1));
    assert!(backup.0.is_changing());
    let sent: Vec<_> = std::iter::from_fn(|| backup.0.poll(Instant(1)).map(into_action)).collect();
    assert!(sent.iter().any(|action| matches!(action, Action::Broadcast { message } if matches!(message.body, Message::ViewChange(_)))));
    let batch = wire::batch(1, false, [].into());
    let body = Message::PrePrepare(quorate_pbft::message::PrePrepare {
        view: View(0),
        sequence: Sequence(1),
        batch,
    });
    backup.hear(body.proven_by(&keys(replica(0)), replica(1)));
    assert_eq!(
        std::iter::from_fn(|| backup.0.poll(Instant(1)).map(into_action)).count(),
        0,
        "nothing is promised"
    );
}
