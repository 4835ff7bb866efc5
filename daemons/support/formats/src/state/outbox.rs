//! Messages and events in the orders and replies of a state.
//!
//! A sender has a *lane* for each receiver. Its worker reads a [`Batch`] from a lane, the receiver executes that and returns
//! [`News`], and a [`Settlement`] brings those to the sender. Each of these orders may come late or twice.

pub use crate::target::ALARMS;

use crate::{
    encoded,
    encoding::Encoded,
    options::{DEADLINE, FORKS, time_ms},
    target::REPEAT,
};
use bytes::Bytes;
use quorate_request::ProblemKind;
use std::time::Duration;

/// The most messages in a [`Batch`].
pub const BATCH_MAX: u32 = 256;

/// The most receivers that a version can list.
pub const RECEIVERS_MAX: usize = 64;

/// The most requests that are under way to one origin or queue, unless a version has a lower limit.
pub const REQUESTS_AT_ONCE_MAX: u16 = 512;

/// How long running requests may still take when their worker or their scheduler is to end.
pub const DRAIN: Duration = Duration::from_secs(10);

/// How many messages may lead to one another before the next one has to rest.
pub const HOPS_MAX: u8 = 64;

/// How long that rest takes. A message that is delayed for as long begins a new chain, too.
pub const REST_MS: u64 = 1000;

/// The [fill](fill_of) of a lane that is at its limit.
pub const FILL_MAX: u64 = 1_000_000;

/// How full a lane or its outbox is, whichever is fuller. An outbox has room for four lanes.
#[must_use]
pub fn fill_of(lane_bytes: u64, all_bytes: u64, lane_bytes_max: u64) -> u64 {
    lane_bytes.max(all_bytes / 4).saturating_mul(FILL_MAX) / lane_bytes_max.max(1)
}

/// The [kinds](Response::kind) of replies besides those of a call's errors.
pub mod kind {
    /// The deadline of the message has passed.
    pub const DEADLINE: &str = "deadline";
    /// The receiver has sent a message that is malformed or not allowed.
    pub const INVALID: &str = "invalid-message";
    /// The receiver has ended its process, although it is no program.
    pub const EXIT: &str = "exit";
    /// A dead letter is from a saved state, and may have been retried after that was saved.
    pub const RESTORED: &str = "restored";
    /// The receiver was a part of a cycle that multiplies its messages.
    pub const CYCLE: &str = "cycle";
}

/// How much of a body an operator sees, and how much of a reply a dead letter keeps if no more is needed or has room.
pub const EXCERPT_BYTES: usize = 200;

/// The field of a reply with its [kind](Response::kind).
const KIND: &str = ":kind";

/// The number of the error of a call whose messages have no room. Those of `quorate-wasm` end before it.
const FULL: u8 = 64;

/// The encoded error of a call whose messages have no room.
#[must_use]
pub fn full(detail: &str) -> Bytes {
    [&[FULL], detail.as_bytes()].concat().into()
}

/// The kind and the description of a call's encoded error. `of_engine` knows those of `quorate-wasm`.
pub fn reason_of(
    error: &[u8],
    of_engine: impl FnOnce(&[u8]) -> Option<(&'static str, String)>,
) -> (String, String) {
    let (kind, detail) = match error.strip_prefix(&[FULL]) {
        Some(detail) => (ProblemKind::OutboxFull.name(), String::from_utf8_lossy(detail).into_owned()),
        None => of_engine(error).unwrap_or(("failed", "for a reason that this version does not know".into())),
    };
    (kind.to_owned(), detail)
}

encoded! {
    /// The settings of a version that its replicas enforce besides the limits of a call.
    #[derive(Default)]
    pub struct Terms {
        /// The most bytes of its state.
        pub bytes_max: u64,
        /// The receivers of its messages.
        pub send_to: Vec<String>,
        /// Whether a request to its program changes nothing if the response is a [server error](crate::cgi::is_server_error).
        pub undoes_5xx: bool,
    }
}

encoded! {
    /// The further settings of a version since [`RULES_OF_OUTCOMES`](super::RULES_OF_OUTCOMES).
    #[derive(Copy, Default)]
    pub struct MoreTerms {
        /// The most requests that are under way to one origin or queue, if the version has a limit of its own.
        pub requests_at_once: Option<u32>,
        /// Whether a message whose receiver traps becomes a dead letter. Otherwise, `_reply` hears that it was refused.
        pub keeps_traps: bool,
    }
}

encoded! {
    /// What has led to a call.
    #[derive(Default)]
    pub struct Cause {
        /// The request or the alarm with which it all began.
        pub request: [u8; 16],
        /// That request's `traceparent`; empty if it had none.
        pub trace: String,
        /// How many messages lie between, since the last one that was delayed or [slowed down](Message::is_slowed).
        pub hops: u8,
    }
}

encoded! {
    /// A message in an outbox.
    pub struct Message {
        /// Its id.
        pub id: [u8; 16],
        /// From when it is to be sent, in milliseconds since 1970.
        pub due_ms: u64,
        /// The cause of the calls that it leads to.
        pub cause: Cause,
        /// The text of its [`Target`](crate::target::Target).
        pub target: String,
        /// What its reply gets back.
        pub tag: String,
        /// Its headers and further options.
        pub options: Vec<(String, String)>,
        /// Its body.
        pub body: Bytes,
    }
}

encoded! {
    /// The place of a message in its lane, or of an event in its log.
    #[derive(Copy, Default, PartialOrd, Ord)]
    pub struct Place {
        /// The [epoch](super::Lineage::epoch) of the state at that time.
        pub epoch: u64,
        /// Its number, from 1. A lane begins again in each epoch.
        pub number: u64,
    }
}

encoded! {
    /// The state that receives the messages of a lane.
    #[derive(Copy)]
    pub struct Peer {
        /// It stays the same as long as the state remembers which messages it has executed.
        pub birth: [u8; 16],
        /// Its [epoch](super::Lineage::epoch).
        pub epoch: u64,
    }
}

encoded! {
    /// What became of a message.
    #[derive(Copy)]
    pub enum Outcome {
        /// It has taken effect.
        Ok = 0,
        /// It has no effect, now or later.
        Refused = 1,
        /// It may have taken effect, or still may.
        Unknown = 2,
    }
}

impl Outcome {
    /// The word that functions and operators see.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Refused => "refused",
            Self::Unknown => "unknown",
        }
    }
}

encoded! {
    /// The reply to a message.
    pub struct Response {
        /// What became of the message.
        pub outcome: Outcome,
        /// The status of an HTTP response; otherwise 0.
        pub status: u32,
        /// The headers of an HTTP response, or the [kind](Response::kind).
        pub headers: Vec<(String, String)>,
        /// The output, or the reason of another outcome.
        pub body: Bytes,
        /// Whether the body was longer.
        pub is_truncated: bool,
    }
}

impl Response {
    /// One without status and headers.
    pub fn new(outcome: Outcome, body: impl Into<Bytes>) -> Self {
        Self { outcome, status: 0, headers: Vec::new(), body: body.into(), is_truncated: false }
    }

    /// Why a message has not succeeded, if a function has failed or a deadline has passed.
    #[must_use]
    pub fn kind(&self) -> Option<&str> {
        self.headers.iter().find(|(name, _)| name == KIND).map(|(_, kind)| &**kind)
    }

    /// The same with this kind, or none, in place of its headers.
    #[must_use]
    pub fn of_kind(self, kind: Option<&str>) -> Self {
        Self { headers: Vec::from_iter(kind.map(|kind| (KIND.into(), kind.into()))), ..self }
    }

    /// The same with the beginning of its body, and with this kind, or none, in place of its headers.
    #[must_use]
    pub fn excerpt(self, kind: Option<&str>) -> Self {
        self.within(EXCERPT_BYTES).of_kind(kind)
    }

    /// The same with at most this much of its body.
    #[must_use]
    pub fn within(mut self, bytes: usize) -> Self {
        self.is_truncated |= self.body.len() > bytes;
        self.body.truncate(bytes);
        self
    }
}

encoded! {
    /// Which messages a worker wants to send.
    pub struct Take {
        /// Their lane.
        pub lane: String,
        /// The place after which they begin.
        pub after: Place,
        /// How many at most.
        pub most: u32,
    }
}

encoded! {
    /// Messages that follow each other in a lane, and have one epoch. A batch for a function begins with the first message of
    /// its lane, so all lower numbers have ended.
    #[derive(Default)]
    pub struct Batch {
        /// The function that sends them.
        pub sender: String,
        /// Its epoch when they were read.
        pub epoch: u64,
        /// The receiver for which they are meant; `None` until it has introduced itself.
        pub peer: Option<Peer>,
        /// The last message to which that receiver has responded.
        pub answered: Place,
        /// After a recovery of the sender, the first epoch of which it may have forgotten messages. The receiver then only says
        /// how far they have got.
        pub unsure_from: Option<u64>,
        /// The messages.
        pub messages: Vec<(Place, Message)>,
    }
}

encoded! {
    /// A batch with all that its worker needs to know for sending it.
    #[derive(Default)]
    pub struct Consignment {
        /// The batch.
        pub batch: Batch,
        /// The messages up to this place may have been sent before this worker got them.
        pub inherited: Place,
        /// The end of a pause that the receiver has asked for, in milliseconds since 1970.
        pub rest_until_ms: u64,
        /// The [fill](fill_of) of the lane.
        pub fill: u64,
        /// The version that the replicas run. A worker may have been started with one that they have refused.
        pub sender: Sender,
    }
}

encoded! {
    /// What the current version means for the requests of one lane.
    #[derive(Default)]
    pub struct Sender {
        /// Its number.
        pub version: u32,
        /// Whether it lists the receiver in `send_to`.
        pub is_allowed: bool,
        /// Its further settings.
        pub terms: MoreTerms,
        /// The digest of its variables, and these as they are encrypted in the state. A lane to a function needs none.
        pub variables: Option<([u8; 32], Bytes)>,
    }
}

encoded! {
    /// What a receiver says about a batch.
    pub enum News {
        /// It is not the batch's peer, but this one, and has executed nothing.
        Moved(peer: Peer) = 0,
        /// The replies to some of the first messages.
        Responses(responses: Vec<(Place, Response)>) = 1,
        /// The last message that it has executed of each epoch that the sender may have forgotten. It has executed none of the batch.
        Forgotten(lasts: Vec<Place>) = 2,
        /// The first message has to wait for this reason, and nothing was executed.
        Wait(why: String) = 3,
    }
}

encoded! {
    /// News for a sender. Those from a function count only if epoch and peer are still those of their [`Batch`].
    pub struct Settlement {
        /// The lane.
        pub lane: String,
        /// See [`Batch::epoch`].
        pub epoch: u64,
        /// See [`Batch::peer`].
        pub peer: Option<Peer>,
        /// The news.
        pub news: News,
    }
}

encoded! {
    /// How far the messages of a lane can have reached a receiver, as far as one worker has sent them.
    #[derive(Copy)]
    pub struct Reach {
        /// The worker's number in its [claim](super::Order::Claim).
        pub worker: u64,
        /// The last of these messages.
        pub last: Place,
    }
}

encoded! {
    /// What an operator does with messages.
    #[derive(Copy, serde::Serialize, serde::Deserialize)]
    #[serde(rename_all = "kebab-case")]
    #[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = OutboxAction))]
    pub enum Action {
        /// Sends nothing more for now.
        Pause = 0,
        /// Ends a pause.
        Resume = 1,
        /// Tries waiting messages at once, and gives dead letters another chance.
        Retry = 2,
        /// Ends waiting messages with the outcome `unknown`.
        Drop = 3,
        /// Deletes dead letters.
        Discard = 4,
    }
}

encoded! {
    /// An action with the messages that it concerns.
    pub struct Intervention {
        /// The action.
        pub action: Action,
        /// Their lane; `None` for all.
        pub lane: Option<String>,
        /// The id of the only one.
        pub id: Option<[u8; 16]>,
        /// The [`Progress::next`] of the order that it continues; otherwise empty.
        pub from: Bytes,
    }
}

encoded! {
    /// An order that changes an outbox, or executes messages. Its remark is a list of [`Logged`].
    pub enum Post {
        /// Executes messages at their receiver.
        Deliver(batch: Batch) = 0,
        /// Ends messages at their sender.
        Settle(settlement: Settlement) = 1,
        /// Puts delayed messages that are due into their lanes, and ends those that were given up.
        Advance = 2,
        /// Does what an operator wants.
        Intervene(intervention: Intervention) = 3,
        /// [`Post::Settle`] for [`News::Moved`]. If the receiver has another state, this gives up only the messages that the
        /// former one can have seen.
        Move(news: (Settlement, Reach)) = 4,
        /// Notes that the receiver of a lane has asked for a pause of this many milliseconds.
        Rest(pause: (String, u64)) = 5,
        /// [`Post::Deliver`] with the [fill](fill_of) of the batch's lane, for a receiver that has said [`News::Wait`].
        Press(batch: (Batch, u64)) = 6,
    }
}

encoded! {
    /// How far an order has come. It ends early when its calls have taken much fuel.
    #[derive(Default)]
    pub struct Progress {
        /// The number of responses, messages or lanes that it has dealt with.
        pub count: u64,
        /// Where an intervention continues, or why the next reply of a settlement has to wait.
        pub next: Option<Bytes>,
    }
}

encoded! {
    /// What a function has written to its log when a message or a reply called it.
    pub struct Logged {
        /// See [`Cause::request`].
        pub request: [u8; 16],
        /// The version that was called.
        pub version: u32,
        /// The text.
        pub text: Bytes,
    }
}

encoded! {
    /// An outbox at a glance.
    pub struct Lanes {
        /// Whether the current module can send messages.
        pub can_send: bool,
        /// From when [`Post::Advance`] has something to do, in milliseconds since 1970; 0 if it has by the agreed time.
        pub due_ms: Option<u64>,
        /// The most bytes of one lane.
        pub lane_bytes_max: u64,
        /// The lanes that are allowed, paused or not empty.
        pub lanes: Vec<LaneStatus>,
        /// The messages that the state lacks because of restores, by the function, origin or queue at the other end.
        pub lost: Vec<(String, Lost)>,
    }
}

encoded! {
    /// The messages for one receiver.
    #[derive(serde::Serialize, serde::Deserialize)]
    #[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
    pub struct LaneStatus {
        /// The function, origin or queue.
        pub to: String,
        /// How many are due and have no reply yet.
        pub waiting: u64,
        /// How many are not due yet.
        pub delayed: u64,
        /// How many are dead letters.
        pub dead: u64,
        /// What all of them take.
        pub bytes: u64,
        /// Since when the first one waits, in milliseconds since 1970.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub oldest_ms: Option<u64>,
        /// Whether an operator or a restore has paused them.
        pub paused: bool,
        /// Whether the current version lists the receiver in `send_to`.
        pub allowed: bool,
        /// Why the last attempt has failed.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        pub problem: Option<String>,
    }
}

impl Lanes {
    /// The highest [fill](fill_of) if all messages share one budget, as they do before the rules for outcomes. No later budget is
    /// fuller.
    #[must_use]
    pub fn fill(&self) -> u64 {
        let bytes = || self.lanes.iter().filter(|lane| lane.to != ALARMS).map(|lane| lane.bytes);
        fill_of(bytes().max().unwrap_or(0), bytes().sum(), self.lane_bytes_max)
    }
}

encoded! {
    /// How the messages of an outbox use its two budgets.
    #[derive(Default)]
    pub struct Load {
        /// What the reminders of each lane take.
        pub reminder_bytes: Vec<(String, u64)>,
        /// The highest [fill](fill_of) of any lane in either budget.
        pub fill: u64,
    }
}

impl LaneStatus {
    /// Whether it has messages that may be sent now.
    #[must_use]
    pub const fn has_work(&self) -> bool {
        self.waiting > 0 && !self.paused
    }
}

encoded! {
    /// Messages about which a restored state and one of its partners disagree.
    #[derive(Copy, Default, serde::Serialize, serde::Deserialize)]
    #[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = LostMessages))]
    pub struct Lost {
        /// How many the function had executed. Their effects are undone, and their sender does not repeat those that have ended.
        pub received: u64,
        /// How many it had sent. They may have taken effect, although the calls that sent them are undone.
        pub sent: u64,
    }
}

encoded! {
    /// Where a message is.
    #[derive(Copy, serde::Serialize, serde::Deserialize)]
    #[serde(rename_all = "kebab-case")]
    #[cfg_attr(feature = "openapi", derive(utoipa::ToSchema), schema(as = MessageState))]
    pub enum Shelf {
        /// Its reply has failed, or nobody has heard that it has.
        Dead = 0,
        /// It is due and has no reply yet.
        Waiting = 1,
        /// It is not due yet.
        Delayed = 2,
    }
}

encoded! {
    /// The end of a dead letter.
    pub struct Death {
        /// The reply to its message.
        pub response: Response,
        /// The encoded error of `_reply`; `None` if the module had none.
        pub error: Option<Bytes>,
    }
}

encoded! {
    /// A message for an operator, with the beginning of its body and without its options.
    pub struct Letter {
        /// Where it is.
        pub shelf: Shelf,
        /// The message.
        pub message: Message,
        /// The length of the whole body.
        pub bytes: u64,
        /// The end of a dead letter.
        pub death: Option<Death>,
        /// Why the last attempt at a waiting one has failed. Only its worker knows that.
        pub problem: Option<String>,
    }
}

encoded! {
    /// Some events of a state.
    #[derive(Default)]
    pub struct Events {
        /// The state's epoch, and the number of its last event.
        pub last: Place,
        /// The number of the last event that has left the log.
        pub gone: u64,
        /// See [`Status::changed_ms`](super::Status::changed_ms).
        pub changed_ms: u64,
        /// Topic and data of the next events that the log has.
        pub listed: Vec<(String, String)>,
    }
}

/// What an operator should know about an outbox. The record of its set keeps this, also during sleep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
#[cfg_attr(feature = "openapi", derive(utoipa::ToSchema))]
pub struct Backlog {
    /// The messages in lanes that are paused, or whose first message has waited for some seconds.
    pub waiting: u64,
    /// Since when the oldest of them waits, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub oldest_ms: Option<u64>,
    /// The number of dead letters.
    pub dead: u64,
    /// The number of paused lanes.
    pub paused: u64,
    /// How full the fullest lane is, in steps of ten percent; 0 below a half.
    #[serde(default)]
    pub full_percent: u64,
}

impl Message {
    /// The last value of an option.
    #[must_use]
    pub fn option(&self, name: &str) -> Option<&str> {
        self.options.iter().rfind(|(its, _)| its == name).map(|(_, value)| &**value)
    }

    /// Whether it has the option [`REPEAT`].
    #[must_use]
    pub fn is_repeat(&self) -> bool {
        self.option(REPEAT).is_some()
    }

    /// The time in its option [`DEADLINE`].
    #[must_use]
    pub fn deadline_ms(&self) -> Option<u64> {
        self.option(DEADLINE).and_then(time_ms)
    }

    /// The number in its option [`FORKS`].
    #[must_use]
    pub fn forks(&self) -> u32 {
        self.option(FORKS).and_then(|forks| forks.parse().ok()).unwrap_or(0)
    }

    /// Whether it ends a long chain, so that it is due only after a rest.
    #[must_use]
    pub const fn is_slowed(&self) -> bool {
        self.cause.hops > HOPS_MAX
    }

    /// How much of that rest is left at a time. A clock that is behind the agreed time does not lengthen it.
    #[must_use]
    pub fn rest_ms(&self, now_ms: u64) -> u64 {
        if self.is_slowed() { self.due_ms.saturating_sub(now_ms).min(REST_MS) } else { 0 }
    }

    /// What it takes in an outbox, with room for the beginning of a reply.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        let options: usize = self.options.iter().map(|(name, value)| name.len() + value.len() + 8).sum();
        (256 + self.target.len() + self.tag.len() + options + self.body.len()) as u64
    }
}

impl Death {
    /// What it adds to its message.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.to_bytes().len() as u64
    }
}
