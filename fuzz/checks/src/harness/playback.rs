//! Plays a story back to one replica or client. The input is the network, which may drop, repeat and delay the messages of the
//! correct replicas, and it speaks for the liars. Each of its parts is a step of two bytes, after which a lie has its body.

use std::time::Duration;

use fastrand::Rng;
use quorate_pbft::{
    Configuration, Instant, Voters,
    crypto::{Domain, Kind, Principal},
    message::{Message, Proof, Unverified, wire},
};

use super::{
    forger::{FAULTY_CLIENT, Forger},
    keys,
    mutator::distort,
    story::Story,
};

/// Delivers so many of the story's messages. With a body as the seed, the liars send distorted copies before their own ones. So one
/// input tries many lies, each at the moment when its message is expected.
pub const PLAY: u8 = 0;
/// Goes back or forth in the story by so many messages.
pub const SEEK: u8 = 1;
/// Lets so many hundredths of a second pass.
pub const WAIT: u8 = 2;
/// Restarts a replica from its journal.
pub const RESTART: u8 = 3;
/// A message of this kind. The higher bits choose the liar, or the form of a request.
pub const LIE: u8 = 4;
/// The request is signed.
pub const SIGNED: u8 = 1 << 3;
/// The request only names its operations.
pub const NAMED: u8 = 1 << 4;
/// The message has the proof of another one.
pub const UNPROVEN: u8 = 1 << 7;

/// These keep each input short.
const STEPS_MAX: usize = 32;
const PLAYED_MAX: usize = 200;
const DISTORTIONS: usize = 4;

/// The receiver.
pub(crate) trait Listener {
    fn configuration(&self) -> &Configuration;
    /// Handles all timers up to this time.
    fn wait(&mut self, until: Instant);
    fn hear(&mut self, message: Unverified<Message>);
    fn restart(&mut self) {}
}

pub(crate) struct Playback<L> {
    pub(crate) listener: L,
    me: Principal,
    story: &'static Story,
    messages: Vec<(Instant, &'static Unverified<Message>)>,
    pub(crate) next: usize,
    played: usize,
    now: Instant,
}

impl<L: Listener> Playback<L> {
    pub(crate) fn new(story: &'static Story, me: Principal, listener: L) -> Self {
        Self { listener, me, story, messages: story.received_by(me), next: 0, played: 0, now: Instant(0) }
    }

    fn wait(&mut self, until: Instant) {
        self.now = self.now.max(until);
        self.listener.wait(self.now);
    }

    fn upcoming(&self) -> Option<(Instant, &'static Unverified<Message>)> {
        self.messages.get(self.next).copied().filter(|_| self.played < PLAYED_MAX)
    }

    /// Delivers the next message; returns whether there was one.
    pub(crate) fn play(&mut self) -> bool {
        let Some((at, message)) = self.upcoming() else { return false };
        (self.next, self.played) = (self.next + 1, self.played + 1);
        self.wait(at);
        self.listener.hear(message.clone());
        true
    }

    pub(crate) fn follow<'a>(&mut self, steps: impl Iterator<Item = &'a [u8]>, liars: Voters) {
        for step in steps.take(STEPS_MAX) {
            let &[head, argument, ref body @ ..] = step else { continue };
            match head % 8 {
                PLAY => {
                    let random = &mut Rng::with_seed(crc32fast::hash(body).into());
                    _ = (0..argument).all(|_| {
                        if !body.is_empty() {
                            self.distort_next(liars, random);
                        }
                        self.play()
                    });
                }
                SEEK => self.next = self.next.saturating_add_signed(argument.cast_signed().into()),
                WAIT => self.wait(self.now + Duration::from_millis(10) * argument.into()),
                RESTART => self.listener.restart(),
                _ => self.tell(liars, head, argument, body),
            }
        }
    }

    fn distort_next(&mut self, liars: Voters, random: &mut Rng) {
        let Some((_, message)) = self.upcoming() else { return };
        let mut heads = (LIE..).step_by(8).zip(liars.iter());
        let Some((head, _)) = heads.find(|(_, liar)| message.sender == Principal::Replica(*liar)) else {
            return;
        };
        for body in (0..DISTORTIONS).filter_map(|_| distort(&message.bytes, random)) {
            self.tell(liars, head, message.body.kind() as u8, &body);
        }
    }

    fn tell(&mut self, liars: Voters, head: u8, kind: u8, body: &[u8]) {
        // It arrives just before the next message, and so at the time at which the story has one.
        self.wait(self.messages.get(self.next).map_or(self.now, |(at, _)| *at));
        self.lie(liars, head, kind, body).into_iter().for_each(|lie| self.listener.hear(lie));
    }

    fn lie(&self, liars: Voters, head: u8, kind: u8, body: &[u8]) -> Option<Unverified<Message>> {
        let configuration = self.listener.configuration();
        let liar = liars.iter().nth(usize::from(head / 8) % liars.count() as usize)?;
        let sender = if kind == Kind::Request as u8 { FAULTY_CLIENT } else { Principal::Replica(liar) };
        let keys = keys::fast(configuration, sender);
        let (mut body, mut bytes) =
            Forger::fast(configuration, liars, self.story).body(sender, kind, body)?;
        if let (Message::Request(request), NAMED) = (&mut body, head & NAMED) {
            let digests =
                request.operations.iter().map(|it| keys.digest(Domain::new(Kind::Operation, 0), &[it]));
            request.named = digests.collect();
            bytes = wire::encode_request(request);
        }
        let mut message = body.proven_as(bytes, &keys, self.me);
        if head & UNPROVEN != 0 {
            message.proof = self.messages.get(self.next)?.1.proof.clone();
        } else if sender == FAULTY_CLIENT && head & SIGNED != 0 {
            message.proof = Proof::Signature(keys.sign(Domain::new(Kind::Request, 0), &message.bytes));
        }
        wire::decode(wire::encode(&message)).ok()
    }
}
