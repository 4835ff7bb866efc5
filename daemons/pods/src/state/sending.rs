//! Commits a call: its entries, alarms, messages and events all take effect, or none do.

use super::{
    adoption::epoch,
    books::{Books, bytes_max},
    events,
    mail::{Mail, lane_bytes_max, outbox_bytes_max, send_to},
};
use crate::call::Effects;
use bytes::Bytes;
use quorate_formats::{
    state::outbox::{self, Cause, Message, Shelf},
    target::Target,
};
use quorate_pbft::State;
use quorate_wasm::{CallError, Sent};
use std::collections::BTreeMap;

/// How many messages may lead to one another. That ends a loop.
const HOPS_MAX: u8 = 64;
/// A message that waits at least this long begins a new chain.
const REST_MS: u64 = 1000;
const TAG_BYTES_MAX: usize = 1024;

/// Makes the changes of a call, or returns the encoded error with which it fails after all.
pub(super) fn commit(
    mut effects: Effects,
    cause: &Cause,
    books: &mut Books,
    state: &mut State,
) -> Result<(), Bytes> {
    let sent = std::mem::take(&mut effects.outgoing.messages);
    let messages = if sent.is_empty() { Vec::new() } else { admitted(sent, cause, books.time_ms, state)? };
    if !books.live.apply(&effects, state) {
        return Err(CallError::StateFull { limit: bytes_max(state) }.to_bytes().into());
    }
    let epoch = if messages.is_empty() { 0 } else { epoch(state) };
    for (lane, message) in messages {
        queue(&lane, message, (epoch, books.time_ms), state);
    }
    events::append(&effects.outgoing.events, state);
    books.changed_ms = books.time_ms;
    Ok(())
}

/// Adds a new message to the outbox.
pub(super) fn queue(lane: &str, message: Message, (epoch, now_ms): (u64, u64), state: &mut State) {
    let shelf = if message.due_ms > now_ms { Shelf::Delayed } else { Shelf::Waiting };
    Mail::live(state).put((lane, shelf), &(message, None), epoch, state);
}

/// The messages of a call with their lanes, if they are allowed and have room.
fn admitted(
    sent: Vec<Sent>,
    cause: &Cause,
    now_ms: u64,
    state: &State,
) -> Result<Vec<(String, Message)>, Bytes> {
    let (allowed, lanes) = (send_to(state), Mail::live(state).lanes(state));
    let mut taken: BTreeMap<_, _> = lanes.into_iter().map(|(name, lane)| (name, lane.bytes)).collect();
    let (mut all, limits) = (taken.values().sum::<u64>(), (lane_bytes_max(state), outbox_bytes_max(state)));
    let admit = |sent| {
        let refusal = |why| Bytes::from(CallError::Failed(why).to_bytes());
        let (lane, message) = checked(sent, cause, now_ms).map_err(refusal)?;
        if !allowed.contains(&lane) {
            return Err(refusal(format!(
                "this version may not send to `{lane}`; list that in `send_to` (`--send-to`)"
            )));
        }
        let own = taken.entry(lane.clone()).or_default();
        (*own, all) = (*own + message.bytes(), all + message.bytes());
        match limits {
            (limit, _) if *own > limit => {
                Err(outbox::full(&format!("the messages for `{lane}` would take over {limit} bytes")))
            }
            (_, limit) if all > limit => {
                Err(outbox::full(&format!("the outbox would have over {limit} bytes")))
            }
            _ => Ok((lane, message)),
        }
    };
    sent.into_iter().map(admit).collect()
}

/// A message as an outbox keeps it, with its lane.
///
/// # Errors
/// When its target or its options are malformed, or it has too many predecessors.
pub fn checked(sent: Sent, cause: &Cause, now_ms: u64) -> Result<(String, Message), String> {
    let Sent { id, target, mut options, body, .. } = sent;
    let mut take = |wanted| options.extract_if(.., |(name, _)| name == wanted).last().map(|(_, value)| value);
    let (tag, at) = (take(":tag").unwrap_or_default(), take(":at"));
    if tag.len() > TAG_BYTES_MAX {
        return Err(format!("the tag of a message has at most {TAG_BYTES_MAX} bytes, not {}", tag.len()));
    }
    let at_ms = at.map_or(Ok(0), |at| at.parse::<i64>());
    let at_ms = at_ms.map_err(|_| "the time of a message is a whole number of milliseconds since 1970")?;
    let (due_ms, parsed) = (at_ms.max(0).cast_unsigned().max(now_ms), Target::parse(&target)?);
    parsed.check(&options, &body)?;
    let hops = if due_ms - now_ms >= REST_MS { 1 } else { cause.hops + 1 };
    if hops > HOPS_MAX {
        return Err(format!(
            "{HOPS_MAX} messages have led to one another, which looks like a loop; delay one by a second to go on"
        ));
    }
    let cause = Cause { hops, ..cause.clone() };
    Ok((parsed.receiver(), Message { id, due_ms, cause, target, tag, options, body: body.into() }))
}
