//! The clocks of a call. They stand still while it runs. A sleep returns at once, and moves only the clock for durations.

use super::{BADF, INVAL, NOSYS, STREAMS, SUCCESS, put_size};
use crate::{
    host::{Guest, Host, Parameters, Stop},
    rule::{Rule, Work},
};

const TIME_OF_DAY: u64 = 0;
const MONOTONIC: u64 = 1;

/// What a clock shows, if there is one with this number.
fn read(host: &mut Host, clock: u64) -> Option<u64> {
    let time = match clock {
        TIME_OF_DAY => host.world.time,
        MONOTONIC => host.world.time.saturating_add(host.slept),
        _ => return None,
    };
    host.saw_time = true;
    Some(time)
}

pub(super) fn clock_res_get(guest: &mut Guest<'_>, [clock, to, ..]: Parameters) -> Result<i32, Stop> {
    if clock > MONOTONIC {
        return Ok(INVAL);
    }
    guest.memory.put(to, &1_u64.to_le_bytes())?;
    Ok(SUCCESS)
}

pub(super) fn clock_time_get(guest: &mut Guest<'_>, [clock, _, to, ..]: Parameters) -> Result<i32, Stop> {
    let Some(time) = read(guest.host, clock) else { return Ok(INVAL) };
    guest.memory.put(to, &time.to_le_bytes())?;
    Ok(SUCCESS)
}

const SUBSCRIPTION_BYTES: usize = 48;
const EVENT_BYTES: usize = 32;
/// The most subscriptions of one call, like the open files of a process on Linux.
const SUBSCRIPTIONS_MAX: u64 = 1024;

/// In how many nanoseconds the event of a subscription happens, and that event; `None` if its kind is unknown. Streams are
/// always ready.
fn event(host: &mut Host, subscription: &[u8; SUBSCRIPTION_BYTES]) -> Option<(u64, [u8; EVENT_BYTES])> {
    let word = |index: usize| u64::from_le_bytes(subscription.as_chunks().0[index]);
    let (kind, clock_or_fd, time, is_absolute) =
        (subscription[8], word(2) & u64::from(u32::MAX), word(3), word(5) & 1 == 1);
    let (after, error) = match kind {
        0 if clock_or_fd > MONOTONIC => (0, INVAL),
        0 if is_absolute => (time.saturating_sub(read(host, clock_or_fd)?), SUCCESS),
        0 => (time, SUCCESS),
        1 | 2 => (0, if STREAMS.contains(&clock_or_fd) { SUCCESS } else { BADF }),
        _ => return None,
    };
    let mut event = [0; EVENT_BYTES];
    event[..8].copy_from_slice(&subscription[..8]);
    event[8..10].copy_from_slice(&error.to_le_bytes()[..2]);
    event[10] = kind;
    Some((after, event))
}

/// Sleeps until the first of some events, and reports all that have happened by then.
pub(super) fn poll_oneoff(
    Guest { memory, host }: &mut Guest<'_>,
    [from, to, count, stored, ..]: Parameters,
) -> Result<i32, Stop> {
    if host.rule == Rule::First {
        return Ok(NOSYS);
    }
    if count > SUBSCRIPTIONS_MAX {
        return Ok(INVAL);
    }
    let bytes = count * SUBSCRIPTION_BYTES as u64;
    host.charge(Work::Scan(bytes))?;
    let subscriptions = memory.at(from, bytes)?.as_chunks().0;
    let events: Option<Vec<_>> = subscriptions.iter().map(|subscription| event(host, subscription)).collect();
    let events = events.unwrap_or_default();
    let Some(first) = events.iter().map(|(after, _)| *after).min() else { return Ok(INVAL) };
    host.slept = host.slept.saturating_add(first);
    let due: Vec<_> =
        events.into_iter().filter(|(after, _)| *after == first).map(|(_, event)| event).collect();
    memory.put(to, due.as_flattened())?;
    put_size(memory, stored, due.len() as u64)
}
