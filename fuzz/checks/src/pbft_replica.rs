//! A replica that hears liars never panics, limits its work and its memory, and can restart from its journal. With one liar, it
//! commits only what the correct replicas have committed.
//!
//! The first part of the input chooses a [scene](scenes) and the liar, and the others are [steps](crate::harness::playback). If
//! it names the replica itself, all others lie.

use quorate_pbft::{
    Action, Configuration, Input, Instant, JournalPosition, Output, Record, RecoveryFailed, Replica,
    ReplicaId, Service, Start, State,
    crypto::{Kind, Principal},
    membership::Chain,
    message::{Commit, Committed, Message, Unverified},
    sim::Cluster,
};

use crate::harness::{
    input::parts,
    keys,
    playback::{Listener, Playback},
    story::{Echo, Story, setup, stories},
};

/// A story, a replica, and the message that it has just sent when the input takes over.
pub type Scene = (&'static Story, ReplicaId, Option<Kind>);

/// The states from which a replica starts.
pub fn scenes() -> [Scene; 8] {
    let [calm, failover, transfer, succession] = stories();
    [
        (calm, ReplicaId(3), None),                       // a backup
        (calm, ReplicaId(0), None),                       // the primary
        (failover, ReplicaId(3), Some(Kind::ViewChange)), // in a view change
        (failover, ReplicaId(1), Some(Kind::ViewChange)), // the next primary
        (transfer, ReplicaId(3), Some(Kind::Fetch)),      // in a transfer
        (transfer, ReplicaId(1), Some(Kind::Stable)),     // a source of that transfer
        (succession, ReplicaId(2), Some(Kind::Reply)),    // between two configurations
        (succession, ReplicaId(3), None),                 // left in the former one
    ]
}

/// A replica whose disk takes no time.
pub(crate) struct Driven<S> {
    replica: Replica<S>,
    service: fn() -> S,
    /// All records that it has written, and where its journal begins.
    records: Vec<(JournalPosition, Record)>,
    first: JournalPosition,
    sent: Vec<Kind>,
    now: Instant,
    /// The story that it has to agree with.
    truth: Option<&'static Story>,
}

fn start(me: ReplicaId, records: impl IntoIterator<Item = (JournalPosition, Record)>) -> Start {
    let keys = keys::fast(&setup().configuration, Principal::Replica(me));
    Start::new(Chain::new(setup().configuration.clone()), me, keys, records)
        .settings(setup().settings.clone())
}

pub(crate) fn open(
    me: ReplicaId,
    records: Vec<(JournalPosition, Record)>,
) -> Result<Driven<impl Service>, RecoveryFailed> {
    let service = || Cluster::like_members(Echo);
    let replica = Replica::open(start(me, records.clone()), service())?;
    let (first, sent, now, truth) = Default::default();
    let mut driven = Driven { replica, service, records, first, sent, now, truth };
    driven.drive();
    Ok(driven)
}

impl<S: Service> Driven<S> {
    fn drive(&mut self) {
        let mut written = None;
        for _ in 0..10_000 {
            match self.replica.poll(self.now) {
                Some(Output::Action(Action::Append { position, record })) => {
                    self.check_agreement(&record);
                    self.records.push((*written.insert(position), record));
                }
                Some(Output::Action(Action::Truncate { before })) => self.first = before,
                Some(Output::Action(Action::Send { message, .. } | Action::Broadcast { message })) => {
                    self.sent.push(message.body.kind());
                }
                Some(_) => {}
                None => match written.take() {
                    Some(position) => self.replica.handle(self.now, Input::Durable(position)),
                    None => return,
                },
            }
        }
        panic!("one message sets off no end of actions");
    }

    fn check_agreement(&self, record: &Record) {
        let (Some(truth), configuration) = (self.truth, self.replica.configuration()) else { return };
        let decided = match record {
            Record::Committed { sequence, digest, .. } => (*sequence, *digest),
            Record::Learned { sequence, batch } if *sequence > configuration.start => {
                (*sequence, batch.digest(&configuration.scope()))
            }
            _ => return,
        };
        let is_true = truth.messages.iter().any(|(.., message)| match message.body {
            Message::Commit(Commit { sequence, digest, .. })
            | Message::Committed(Committed { sequence, digest }) => (sequence, digest) == decided,
            _ => false,
        });
        assert!(is_true, "no correct replica has committed {decided:?}");
    }
}

impl<S: Service> Listener for Driven<S> {
    fn configuration(&self) -> &Configuration {
        self.replica.configuration()
    }

    fn wait(&mut self, until: Instant) {
        for _ in 0..1000 {
            let due = self.replica.poll_timeout();
            self.now = due.clamp(self.now, until);
            if due > until {
                return;
            }
            self.replica.handle(self.now, Input::Timeout);
            self.drive();
        }
        panic!("a timer is always due");
    }

    fn hear(&mut self, message: Unverified<Message>) {
        self.replica.handle(self.now, Input::Message(message));
        self.drive();
    }

    fn restart(&mut self) {
        let kept = self.records.iter().filter(|(position, _)| *position >= self.first).cloned();
        match Replica::open(start(self.replica.id(), kept), (self.service)()) {
            Ok(replica) => self.replica = replica,
            Err(error) => assert!(self.truth.is_none(), "a replica can't read what it wrote: {error}"),
        }
        self.drive();
    }
}

fn enter(story: &'static Story, me: ReplicaId, sent: Option<Kind>) -> Playback<Driven<impl Service>> {
    let driven = open(me, Vec::new()).expect("there is nothing to replay");
    let mut playback = Playback::new(story, Principal::Replica(me), driven);
    while sent.is_some_and(|kind| !playback.listener.sent.contains(&kind)) {
        assert!(playback.play(), "replica {me} never sends {sent:?}");
    }
    playback
}

/// How many messages come before a scene.
pub fn beginning((story, me, sent): Scene) -> usize {
    enter(story, me, sent).next
}

/// All records that a replica writes in a story, and its last state.
pub fn outcome(story: &'static Story, me: ReplicaId) -> (Vec<Record>, State) {
    let mut playback = enter(story, me, None);
    while playback.play() {}
    let Driven { records, replica, .. } = playback.listener;
    (records.into_iter().map(|(_, record)| record).collect(), replica.state().clone())
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let mut parts = parts(input);
    let Some(&[scene, liar]) = parts.next() else { return };
    let ((story, me, sent), liar) =
        (scenes()[usize::from(scene) % scenes().len()], ReplicaId(u32::from(liar % 4)));
    let mut playback = enter(story, me, sent);
    playback.listener.truth = (liar != me).then_some(story);
    playback
        .follow(parts, (0..4).map(ReplicaId).filter(|id| *id != me && [*id, me].contains(&liar)).collect());
    for held in playback.listener.replica.footprint() {
        assert!(held.held <= held.most, "{held:?}");
    }
}
