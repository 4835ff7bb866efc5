//! Commits a call: its entries, alarms, messages and events all take effect, or none do.

use super::{
    adoption::epoch,
    books::{Books, bytes_max},
    budget::{Budgets, Room, Source},
    events, forks,
    mail::{Mail, Shelved, send_to},
};
use crate::call::{Effects, reason};
use bytes::Bytes;
use quorate_formats::{
    options::{self, CANCEL, FORKS},
    state::{
        RULES_OF_OUTCOMES,
        outbox::{self, Cause, HOPS_MAX, Message, REST_MS, Shelf, kind},
    },
    target::Target,
};
use quorate_pbft::State;
use quorate_wasm::{CallError, Sent};
use uuid::Uuid;

const TAG_BYTES_MAX: usize = 1024;
/// How long a message waits for room that only a call or an operator can make. Then it lets later messages pass, because one of
/// them may be that call.
const PATIENCE_MS: u64 = 600_000;

/// What has made a call.
#[derive(Clone, Copy)]
pub(super) struct Occasion<'a> {
    /// The version of the service.
    pub(super) rules: u32,
    pub(super) cause: &'a Cause,
    /// The message, if it is that or its reply.
    pub(super) carrier: Option<Carrier<'a>>,
}

#[derive(Clone, Copy)]
pub(super) struct Carrier<'a> {
    pub(super) source: Source<'a>,
    /// See [`Message::forks`].
    pub(super) forks: u32,
}

/// Why a call has no effect.
pub(super) struct Halt {
    /// The encoded error.
    pub(super) error: Bytes,
    pub(super) blame: Blame,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Blame {
    /// The error says all: trying again helps only after a mend.
    Call,
    /// One of its messages is malformed or not allowed.
    Message,
    /// A lane has no room until it has drained.
    Crowd,
    /// The state or the reminders have no room, and do not drain by themselves.
    Limit,
    /// It is a part of a cycle that multiplies its messages.
    Cycle,
}

impl From<CallError> for Halt {
    fn from(error: CallError) -> Self {
        Blame::Call.for_error(&error)
    }
}

impl Blame {
    fn for_error(self, error: &CallError) -> Halt {
        Halt { error: error.to_bytes().into(), blame: self }
    }

    fn for_lack(self, why: &str) -> Halt {
        Halt { error: outbox::full(why), blame: self }
    }
}

impl Halt {
    /// Its kind and its description.
    pub(super) fn reason(&self) -> (String, String) {
        let (of_error, detail) = reason(&self.error);
        match self.blame {
            Blame::Message => (kind::INVALID.into(), detail),
            Blame::Cycle => (kind::CYCLE.into(), detail),
            Blame::Call | Blame::Crowd | Blame::Limit => (of_error, detail),
        }
    }

    /// Whether the call is to be made again, for a message or an alarm that has been due for this long.
    pub(super) fn is_passing(&self, rules: u32, waited_ms: u64) -> bool {
        rules >= RULES_OF_OUTCOMES
            && (self.blame == Blame::Crowd || self.blame == Blame::Limit && waited_ms < PATIENCE_MS)
    }
}

/// What a call does to its outbox.
#[derive(Default)]
struct Admitted {
    messages: Vec<(String, Message)>,
    cancelled: Vec<Shelved>,
}

/// Makes the changes of a call, unless it fails after all. Returns whether one of its messages is slowed down.
pub(super) fn commit(
    mut effects: Effects,
    occasion: Occasion<'_>,
    books: &mut Books,
    state: &mut State,
) -> Result<bool, Halt> {
    let (sent, mail) = (std::mem::take(&mut effects.outgoing.messages), Mail::live(state));
    let has_reminders = occasion.rules >= RULES_OF_OUTCOMES;
    if has_reminders && !sent.is_empty() {
        mail.adopt_reminders(state);
    }
    let Admitted { messages, cancelled } =
        if sent.is_empty() { Admitted::default() } else { admitted(sent, occasion, books.time_ms, state)? };
    let full = |state: &State| Blame::Limit.for_error(&CallError::StateFull { limit: bytes_max(state) });
    if let Some(carrier) = occasion.carrier.filter(|_| messages.len() > 1) {
        books.live.after(&effects, state).ok_or_else(|| full(state))?;
        if !forks::admit(occasion.cause.request, carrier.forks.saturating_add(1), state) {
            let why = "the messages of this request multiply in a cycle, so the platform has stopped them";
            return Err(Blame::Cycle.for_error(&CallError::Failed(why.into())));
        }
    }
    if !books.live.apply(&effects, state) {
        return Err(full(state));
    }
    // What the function has decided about an alarm since its failure counts more than a retry.
    effects.alarms.keys().for_each(|name| mail.forget_failed_alarm(name, state));
    cancelled.iter().for_each(|reminder| mail.remove(reminder, state));
    let epoch = if messages.is_empty() { 0 } else { epoch(state) };
    let is_slowed = messages.iter().any(|(_, message)| message.is_slowed());
    for (lane, message) in messages {
        let shelf = if is_delayed(&message, books.time_ms) { Shelf::Delayed } else { Shelf::Waiting };
        let shelved = mail.put((&lane, shelf), (message, None), epoch, state);
        if has_reminders && shelf == Shelf::Delayed {
            mail.note_reminder(&shelved, state);
        }
    }
    events::append(&effects.outgoing.events, state);
    books.changed_ms = books.time_ms;
    Ok(is_slowed)
}

/// A message that is slowed down keeps its place in the order, and its worker waits.
const fn is_delayed(message: &Message, now_ms: u64) -> bool {
    message.due_ms > now_ms && !message.is_slowed()
}

/// The messages of a call with their lanes, if they are allowed and have room.
fn admitted(all: Vec<Sent>, occasion: Occasion<'_>, now_ms: u64, state: &State) -> Result<Admitted, Halt> {
    let invalid = |why| Blame::Message.for_error(&CallError::Failed(why));
    let is_later = occasion.rules >= RULES_OF_OUTCOMES;
    let (mut sent, mut unwanted) = (Vec::new(), Vec::new());
    for one in all {
        match cancelled_by(&one).filter(|_| is_later) {
            Some(id) => unwanted.push(id.map_err(invalid)?),
            None => sent.push(one),
        }
    }
    unwanted.sort_unstable();
    unwanted.dedup();
    let Budgets { mut reminders, others: before } = Budgets::of(state);
    let (allowed, mut others) = (send_to(state), before.clone());
    let found = unwanted.iter().filter_map(|id| Mail::live(state).delayed(*id, state));
    let cancelled: Vec<_> = found.filter(|reminder| reminder.message.due_ms > now_ms).collect();
    cancelled.iter().for_each(|reminder| reminders.free(&reminder.lane, reminder.message.bytes()));

    let forks = occasion.carrier.map_or(0, |carrier| carrier.forks.saturating_add((sent.len() > 1).into()));
    let mut messages = Vec::new();
    for one in sent {
        let (lane, mut message) = checked(one, occasion.cause, now_ms, occasion.rules).map_err(invalid)?;
        if !allowed.contains(&lane) {
            return Err(invalid(format!(
                "this version may not send to `{lane}`; list that in `send_to` (`--send-to`)"
            )));
        }
        message.options.extend((forks > 0).then(|| (FORKS.into(), forks.to_string())));
        if is_later && is_delayed(&message, now_ms) {
            if unwanted.contains(&message.id) {
                continue;
            }
            reminders.add(&lane, message.bytes());
            if let Some(why) = reminders.lack(&before, &lane, occasion.carrier.is_some()) {
                return Err(Blame::Limit.for_lack(&why));
            }
        } else {
            others.add(&lane, message.bytes());
            match others.room(&before, &lane, occasion.carrier.map(|carrier| carrier.source)) {
                Room::Enough => {}
                Room::Later(why) => return Err(Blame::Crowd.for_lack(&why)),
                Room::Never(why) => return Err(Blame::Call.for_lack(&why)),
            }
        }
        messages.push((lane, message));
    }
    Ok(Admitted { messages, cancelled })
}

/// The id of the message that this cancels, or why it is malformed; `None` if it is a message itself.
#[must_use]
pub fn cancelled_by(sent: &Sent) -> Option<Result<[u8; 16], String>> {
    let [(name, id)] = &sent.options[..] else { return None };
    let parsed = || Uuid::try_parse(id.trim()).map(Uuid::into_bytes);
    (name == CANCEL && sent.target.is_empty())
        .then(|| parsed().map_err(|_| format!("{:?} is not the id of a message", format!("{id:.100}"))))
}

/// A message as an outbox keeps it in a version of the service, with its lane.
///
/// # Errors
/// When its target or its options are malformed.
pub fn checked(sent: Sent, cause: &Cause, now_ms: u64, rules: u32) -> Result<(String, Message), String> {
    let Sent { id, target, mut options, body, .. } = sent;
    let mut take = |wanted| options.extract_if(.., |(name, _)| name == wanted).last().map(|(_, value)| value);
    let (tag, at) = (take(":tag").unwrap_or_default(), take(":at"));
    if tag.len() > TAG_BYTES_MAX {
        return Err(format!("the tag of a message has at most {TAG_BYTES_MAX} bytes, not {}", tag.len()));
    }
    let at_ms = at.map_or(Some(0), |at| options::time_ms(&at));
    let at_ms = at_ms.ok_or("the time of a message is a whole number of milliseconds since 1970")?;
    let (mut due_ms, parsed) = (at_ms.max(now_ms), Target::parse(&target)?);
    if rules >= RULES_OF_OUTCOMES {
        options::check(&target, &parsed, &options, &body)?;
    } else {
        parsed.check(&options, &body)?;
    }
    let has_rested = due_ms - now_ms >= REST_MS || rules >= RULES_OF_OUTCOMES && cause.hops > HOPS_MAX;
    let hops = if has_rested { 1 } else { cause.hops.saturating_add(1) };
    if hops > HOPS_MAX {
        if rules < RULES_OF_OUTCOMES {
            return Err(format!(
                "{HOPS_MAX} messages have led to one another, which looks like a loop; delay one by a second to go on"
            ));
        }
        due_ms = now_ms + REST_MS;
    }
    // One that its function has delayed stays so, and begins a new chain after this rest.
    let cause = Cause { hops: if hops > HOPS_MAX && at_ms > now_ms { 1 } else { hops }, ..cause.clone() };
    Ok((parsed.receiver(), Message { id, due_ms, cause, target, tag, options, body: body.into() }))
}
