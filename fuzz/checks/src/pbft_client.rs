//! A client never accepts a result or a remark that the liar alone has sent, and never blames another replica.
//!
//! The first part of the input chooses a story and the liar, and the others are [steps](crate::harness::playback).

use quorate_pbft::{
    Client, ClientAction, Configuration, Incarnation, Instant, Outcome, ReplicaId,
    crypto::{Digest, Domain, Kind, Principal},
    message::{Answer, Content, Message, Unverified},
};

use crate::harness::{
    input::parts,
    keys,
    playback::{Listener, Playback},
    story::{CLIENT, Call, REMARK, setup, stories},
};

struct Caller {
    client: Client,
    /// Those that it has not made yet.
    calls: &'static [(Instant, Call)],
    liar: ReplicaId,
    /// What it has heard from correct replicas.
    answers: Vec<Answer>,
    now: Instant,
}

impl Caller {
    fn digest(&self, content: &Content) -> Digest {
        match content {
            Content::Full(result) => {
                self.configuration().scope().digest(Domain::new(Kind::Outcome, 0), &[result])
            }
            Content::Digest(digest) => *digest,
        }
    }

    fn check_outcome(&self, outcome: &Outcome) {
        let is_same = |answer: &Answer| {
            (answer.timestamp, answer.ending, answer.sequence)
                == (outcome.request.0, outcome.ending, outcome.sequence)
                && self.digest(&answer.content) == self.digest(&outcome.content)
        };
        assert!(self.answers.iter().any(is_same), "no correct replica has sent {outcome:?}");
        assert!([&[], REMARK].contains(&&self.client.remark(outcome.request)[..]), "the remark is a lie");
        assert!(
            outcome.disagreed.iter().all(|blamed| blamed == self.liar),
            "{outcome:?} blames a correct replica"
        );
    }

    fn drive(&mut self) {
        for _ in 0..1000 {
            match self.client.poll_action(self.now) {
                Some(ClientAction::Outcome(outcome)) => self.check_outcome(&outcome),
                Some(ClientAction::Disagreed { replica, .. }) => assert_eq!(replica, self.liar),
                Some(_) => {}
                None => return,
            }
        }
        panic!("one message sets off no end of actions");
    }
}

impl Listener for Caller {
    fn configuration(&self) -> &Configuration {
        self.client.configuration()
    }

    fn wait(&mut self, until: Instant) {
        while let [(at, call), later @ ..] = self.calls
            && *at <= until
        {
            (self.now, self.calls) = (self.now.max(*at), later);
            let submitted = match call {
                Call::Operation(operation, options) => {
                    self.client.submit(self.now, operation.clone(), *options)
                }
                Call::Order(order) => self.client.submit_reconfigure(self.now, order),
            };
            submitted.expect("the window has room");
            self.drive();
        }
        self.now = until;
        if self.client.poll_timeout().is_some_and(|due| due <= until) {
            self.client.handle_timeout(until);
            self.drive();
        }
    }

    fn hear(&mut self, message: Unverified<Message>) {
        if let Message::Reply(reply) = &message.body
            && message.sender != Principal::Replica(self.liar)
        {
            self.answers.extend(reply.answers.iter().cloned());
        }
        self.client.handle_message(self.now, message);
        self.drive();
    }
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let mut parts = parts(input);
    let Some(&[story, liar]) = parts.next() else { return };
    let (story, liar) = (&stories()[usize::from(story) % stories().len()], ReplicaId(u32::from(liar % 4)));
    let (me, configuration) = (Principal::Client(CLIENT), setup().configuration.clone());
    let keys = keys::fast(&configuration, me);
    let client = Client::new(configuration, CLIENT, Incarnation(1), keys, setup().client_settings.clone());
    let caller = Caller { client, calls: &story.calls, liar, answers: Vec::new(), now: Instant(0) };
    let mut playback = Playback::new(story, me, caller);
    playback.follow(parts, [liar].into_iter().collect());
    assert!(!playback.listener.client.is_superseded(), "one replica has ended the client");
}
