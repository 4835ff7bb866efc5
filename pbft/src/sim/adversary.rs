//! Byzantine replicas. Each is a real replica whose outgoing or incoming messages are manipulated. There is
//! one file for each kind. Its own messages have valid signatures and tags. Forwarded messages keep those of
//! their senders.
//!
//! All Byzantine replicas of a run share one [`Plot`]: they know each other, have each other's keys, and
//! coordinate what they send to whom. An [`Allowance`] limits their additional messages, so that a run ends.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use crate::crypto::{Domain, Keychain, Kind, Principal};
use crate::group::{Configuration, ReplicaId};
use crate::message::wire::added::{self, Standing, Timing};
use crate::message::{
    Checkpoint, Message, Proof, Unverified, ViewChange, state_statement, wire::fields::Field as _,
};
use crate::time::Instant;

use super::Setup;
use super::random::Random;

mod amnesia;
mod censorship;
mod certificates;
mod checkpoints;
mod epochs;
mod equivocation;
mod favouritism;
mod flood;
mod half_truths;
mod operations;
mod padding;
mod pages;
mod plot;
mod replay;
mod results;
mod silence;
mod slowness;
mod storm;
mod stuffing;
mod tags;
mod time;
mod twins;
mod view_changes;
mod voice;
mod votes;

use plot::Plot;
use voice::{Allowance, Voice};

/// The kinds of faulty replicas.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Adversary {
    /// Receives everything and sends nothing.
    Silence,
    /// As primary, proposes different batches to the two halves of the replicas, and votes for both. As
    /// backup of another such primary, votes for both, too.
    Equivocation,
    /// Sends clients wrong results or wrong batch numbers.
    WrongResults,
    /// Sends clients partly correct replies: results with a wrong position, or only digests.
    HalfTruths,
    /// Sends CHECKPOINTs for states that do not exist, and correct ones in the wrong order.
    WrongCheckpoints,
    /// Claims in its VIEW-CHANGE to one half of the replicas that nothing was prepared.
    HiddenViewChanges,
    /// Sends wrong pages and batches in state transfers.
    WrongPages,
    /// Sends valid tags to only one half of the replicas, and breaks clients' tags for the other half.
    SelectiveTags,
    /// Replays its own and others' messages from earlier views and windows.
    Replay,
    /// Forges certificates, VIEW-CHANGEs and NEW-VIEWs.
    ForgedCertificates,
    /// As primary, proposes as slowly as possible without causing a view change.
    Slowness,
    /// Requests ever higher views.
    ViewChangeStorm,
    /// Sends everything several times, votes for invalid batches, and requests everything.
    Flood,
    /// Two replicas with the same identity, each communicating with one side.
    Twins,
    /// Votes for everything that another replica proposes or votes for.
    VotesForAll,
    /// Ignores one of the clients.
    Censorship,
    /// As primary, gives batches times that are far in the future or go backwards.
    WrongTime,
    /// As primary, adds old and forged requests to its batches.
    StuffedBatches,
    /// Sometimes loses its whole state and starts again with its old key.
    Amnesia,
    /// Replays messages with session keys that may have been refreshed since.
    OldEpochs,
    /// Sends wrong operations, or none, to replicas that miss operations of a batch.
    WrongOperations,
    /// Pads its messages.
    Padding,
    /// Ignores one of the clients and receives the others' requests late.
    Favouritism,
}

impl Adversary {
    /// All kinds.
    pub const ALL: [Self; 23] = [
        Self::Silence,
        Self::Equivocation,
        Self::WrongResults,
        Self::HalfTruths,
        Self::WrongCheckpoints,
        Self::HiddenViewChanges,
        Self::WrongPages,
        Self::SelectiveTags,
        Self::Replay,
        Self::ForgedCertificates,
        Self::Slowness,
        Self::ViewChangeStorm,
        Self::Flood,
        Self::Twins,
        Self::VotesForAll,
        Self::Censorship,
        Self::WrongTime,
        Self::StuffedBatches,
        Self::Amnesia,
        Self::OldEpochs,
        Self::WrongOperations,
        Self::Padding,
        Self::Favouritism,
    ];

    /// Its name in schedules and scripts.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Silence => "silence",
            Self::Equivocation => "equivocation",
            Self::WrongResults => "wrong results",
            Self::HalfTruths => "half truths",
            Self::WrongCheckpoints => "wrong checkpoints",
            Self::HiddenViewChanges => "hidden view-changes",
            Self::WrongPages => "wrong pages",
            Self::SelectiveTags => "selective tags",
            Self::Replay => "replay",
            Self::ForgedCertificates => "forged certificates",
            Self::Slowness => "slowness",
            Self::ViewChangeStorm => "view-change storm",
            Self::Flood => "flood",
            Self::Twins => "twins",
            Self::VotesForAll => "votes for all",
            Self::Censorship => "censorship",
            Self::WrongTime => "wrong time",
            Self::StuffedBatches => "stuffed batches",
            Self::Amnesia => "amnesia",
            Self::OldEpochs => "old epochs",
            Self::WrongOperations => "wrong operations",
            Self::Padding => "padding",
            Self::Favouritism => "favouritism",
        }
    }

    fn lie(self, random: &mut Random, setup: &Setup) -> Box<dyn Lie> {
        match self {
            Self::Silence => Box::new(silence::Silence),
            Self::Equivocation => Box::new(equivocation::Equivocation),
            Self::WrongResults => Box::new(results::WrongResults),
            Self::HalfTruths => Box::new(half_truths::HalfTruths),
            Self::WrongCheckpoints => Box::new(checkpoints::WrongCheckpoints::default()),
            Self::HiddenViewChanges => Box::new(view_changes::HidesFromSome),
            Self::WrongPages => Box::new(pages::WrongPages::default()),
            Self::SelectiveTags => Box::new(tags::SelectiveTags),
            Self::Replay => Box::new(replay::Replay::default()),
            Self::ForgedCertificates => Box::new(certificates::ForgedCertificates::default()),
            Self::Slowness => Box::new(slowness::Slowness::new(random)),
            Self::ViewChangeStorm => Box::new(storm::Storm::default()),
            Self::Flood => Box::new(flood::Flood::default()),
            Self::Twins => Box::new(twins::Twins::new(setup.seed)),
            Self::VotesForAll => Box::new(votes::VotesForAll),
            Self::Censorship => Box::new(censorship::Censorship::new(random, &setup.configuration)),
            Self::WrongTime => Box::new(time::WrongTime::new(random)),
            Self::StuffedBatches => Box::new(stuffing::StuffedBatches::default()),
            Self::Amnesia => Box::new(amnesia::Amnesia),
            Self::OldEpochs => Box::new(epochs::OldEpochs::default()),
            Self::WrongOperations => Box::new(operations::WrongOperations),
            Self::Padding => Box::new(padding::Padding),
            Self::Favouritism => Box::new(favouritism::Favouritism::new(random, &setup.configuration)),
        }
    }
}

impl std::fmt::Display for Adversary {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.name())
    }
}

/// The behaviour of a Byzantine replica.
trait Lie: std::fmt::Debug {
    /// What it sends to `to` instead of `message`.
    fn says(&mut self, to: Principal, message: &Message, voice: &mut Voice<'_>) -> Outgoing {
        let _ = (to, message, voice);
        Outgoing::Truth
    }

    /// What it processes instead of a received message.
    fn hears(&mut self, message: &Unverified<Message>, voice: &mut Voice<'_>) -> Incoming {
        let _ = (message, voice);
        Incoming::Truth
    }

    /// Which of the two twins communicates with `peer` now.
    fn side(&self, peer: Principal, now: Instant) -> usize {
        let _ = (peer, now);
        0
    }
}

/// What happens to an outgoing message for one receiver.
enum Outgoing {
    /// It is sent unchanged.
    Truth,
    /// This message is sent instead.
    Lie(Box<Message>),
    /// It is sent with an invalid proof.
    Unproven,
    /// It is sent with an unknown field of this size in bytes and a valid proof.
    Padded(usize),
    /// It is a STATUS that is sent with another clock, in milliseconds.
    Clock(u64),
    /// It is a STATUS that is sent with other claims about its sender.
    Standing(Standing),
    /// It is sent later.
    Late(Duration),
    /// It is not sent.
    Nothing,
}

/// What happens to an incoming message.
enum Incoming {
    /// The replica processes it.
    Truth,
    /// The replica processes this message instead.
    Lie(Box<Unverified<Message>>),
    /// The replica ignores it.
    Nothing,
}

/// An outgoing message of a Byzantine replica.
#[derive(Debug)]
pub(super) struct Spoken {
    pub(super) to: Principal,
    pub(super) message: Unverified<Message>,
    pub(super) held_back: Duration,
}

/// The effects of a message that a Byzantine replica received.
#[derive(Debug)]
pub(super) struct Hearing {
    /// The message that the replica processes.
    pub(super) message: Option<Unverified<Message>>,
    /// The additional messages that it sends.
    pub(super) spoken: Vec<Spoken>,
    /// Whether it loses its state before it processes the message.
    pub(super) forgets: bool,
}

/// The Byzantine replicas of a run.
#[derive(Debug)]
pub(super) struct Liars {
    liars: BTreeMap<ReplicaId, Liar>,
    plot: Plot,
}

/// A Byzantine replica of one kind.
#[derive(Debug)]
struct Liar {
    kind: Adversary,
    lie: Box<dyn Lie>,
    random: Random,
    allowance: Allowance,
    lies: u64,
}

impl Liars {
    pub(super) fn new(configuration: &Configuration) -> Self {
        Self { liars: BTreeMap::new(), plot: Plot::new(configuration) }
    }

    pub(super) fn add(&mut self, kind: Adversary, keychain: Keychain, seed: u64, setup: &Setup) {
        let Principal::Replica(id) = keychain.me() else { return };
        let mut random = Random::new(seed);
        let lie = kind.lie(&mut random, setup);
        self.plot.join(id, keychain);
        self.liars.insert(id, Liar { kind, lie, random, allowance: Allowance::default(), lies: 0 });
    }

    /// Removes a Byzantine replica that was replaced.
    pub(super) fn remove(&mut self, id: ReplicaId) {
        self.liars.remove(&id);
        self.plot.leave(id);
    }

    /// Moves a Byzantine replica to another configuration together with the real replica behind it.
    pub(super) fn follow(&mut self, id: ReplicaId, configuration: &Configuration) {
        self.plot.follow(id, configuration);
    }

    pub(super) fn kind(&self, id: ReplicaId) -> Option<Adversary> {
        self.liars.get(&id).map(|liar| liar.kind)
    }

    pub(super) fn lies(&self, id: ReplicaId) -> u64 {
        self.liars.get(&id).map_or(0, |liar| liar.lies)
    }

    pub(super) fn lied(&mut self, id: ReplicaId) {
        self.liars.entry(id).and_modify(|liar| liar.lies += 1);
    }

    pub(super) fn side(&self, id: ReplicaId, peer: Principal, now: Instant) -> usize {
        self.liars.get(&id).map_or(0, |liar| liar.lie.side(peer, now))
    }

    /// The messages that are sent instead of one by the real replica.
    pub(super) fn says(
        &mut self,
        id: ReplicaId,
        to: Principal,
        message: Unverified<Message>,
        now: Instant,
        setup: &Setup,
    ) -> Vec<Spoken> {
        let spoken = |message, held_back| Spoken { to, message, held_back };
        let Some(liar) = self.liars.get_mut(&id).filter(|_| message.sender == Principal::Replica(id)) else {
            return vec![spoken(message, Duration::ZERO)]; // forwarded from another sender
        };
        let mut voice = Voice::new(id, &mut self.plot, &mut liar.random, now, setup);
        let said = liar.lie.says(to, &message.body, &mut voice);
        let more = voice.end(&mut liar.allowance);
        liar.lies += more.len() as u64 + u64::from(!matches!(said, Outgoing::Truth));
        let first = match said {
            Outgoing::Truth => Some(spoken(message, Duration::ZERO)),
            Outgoing::Late(held_back) => Some(spoken(message, held_back)),
            Outgoing::Lie(body) => Some(spoken(prove(self.plot.keys(id), to, *body), Duration::ZERO)),
            Outgoing::Unproven => Some(spoken(spoil(message), Duration::ZERO)),
            Outgoing::Padded(length) => {
                Some(spoken(pad(self.plot.keys(id), to, message, length), Duration::ZERO))
            }
            Outgoing::Clock(clock_ms) => {
                Some(spoken(with_clock(self.plot.keys(id), to, message, clock_ms), Duration::ZERO))
            }
            Outgoing::Standing(standing) => {
                Some(spoken(with_standing(self.plot.keys(id), to, message, &standing), Duration::ZERO))
            }
            Outgoing::Nothing => None,
        };
        first.into_iter().chain(more).collect()
    }

    /// Handles a message that a Byzantine replica receives.
    pub(super) fn hears(
        &mut self,
        id: ReplicaId,
        message: Unverified<Message>,
        now: Instant,
        setup: &Setup,
    ) -> Hearing {
        let Some(liar) = self.liars.get_mut(&id) else {
            return Hearing { message: Some(message), spoken: Vec::new(), forgets: false };
        };
        let mut voice = Voice::new(id, &mut self.plot, &mut liar.random, now, setup);
        // It goes on although it has forgotten its votes.
        let is_told = matches!(message.body, Message::Versions(_))
            && added::rewound_in_versions(&message.bytes).is_some();
        let heard = if is_told { Incoming::Nothing } else { liar.lie.hears(&message, &mut voice) };
        let forgets = voice.forgets;
        let spoken = voice.end(&mut liar.allowance);
        liar.lies += spoken.len() as u64 + u64::from(forgets || !matches!(heard, Incoming::Truth));
        let message = match heard {
            Incoming::Truth => Some(message),
            Incoming::Lie(message) => Some(*message),
            Incoming::Nothing => None,
        };
        Hearing { message, spoken, forgets }
    }
}

/// Adds the proof of the keychain's owner to a message for `to`, even if another replica created the message.
/// The vote in a CHECKPOINT is signed, too.
#[must_use]
pub fn prove(keychain: &Keychain, to: Principal, mut body: Message) -> Unverified<Message> {
    if let Message::Checkpoint(Checkpoint { sequence, state, vote, .. }) = &mut body {
        *vote = keychain.sign(Domain::new(Kind::Checkpoint, 0), &state_statement(*sequence, state));
    }
    // The primary only passes an answer on.
    let to = if let Message::Reply(reply) = &body { Principal::Client(reply.client) } else { to };
    body.proven_by(keychain, to)
}

/// Adds an unknown field of the given size.
fn pad(
    keychain: &Keychain,
    to: Principal,
    message: Unverified<Message>,
    length: usize,
) -> Unverified<Message> {
    let mut bytes = message.bytes.to_vec();
    Some(Bytes::from(vec![0; length])).put(15, &mut bytes);
    message.body.proven_as(bytes.into(), keychain, to)
}

/// Changes what a STATUS tells about its sender's clock.
fn with_clock(
    keychain: &Keychain,
    to: Principal,
    message: Unverified<Message>,
    clock_ms: u64,
) -> Unverified<Message> {
    let Message::Status(status) = &message.body else { return message };
    let timing = Timing { clock_ms: Some(clock_ms), ..added::timing_in_status(&message.bytes) };
    let standing = added::standing_in_status(&message.bytes).unwrap_or_default();
    let bytes = added::encode_status(status, &timing, &standing);
    message.body.proven_as(bytes, keychain, to)
}

/// Changes what a STATUS tells about its sender's build, links and journal.
fn with_standing(
    keychain: &Keychain,
    to: Principal,
    message: Unverified<Message>,
    standing: &Standing,
) -> Unverified<Message> {
    let Message::Status(status) = &message.body else { return message };
    let bytes = added::encode_status(status, &added::timing_in_status(&message.bytes), standing);
    message.body.proven_as(bytes, keychain, to)
}

/// Invalidates a message's proof.
fn spoil(mut message: Unverified<Message>) -> Unverified<Message> {
    let flipped = |bytes: &[u8]| bytes.iter().map(|byte| byte ^ 1).collect::<Vec<_>>().into();
    match &mut message.proof {
        Proof::Tag(tag) => tag.0[0] ^= 1,
        Proof::Authenticator(tags) => tags.0 = flipped(&tags.0),
        Proof::Signature(signature) => signature.0 = flipped(&signature.0),
        Proof::Nothing => {}
    }
    message
}

/// A VIEW-CHANGE without the prepared batches.
fn forgetful(message: &ViewChange) -> ViewChange {
    ViewChange { prepared: Vec::new(), pre_prepared: Vec::new(), ..message.clone() }
}
