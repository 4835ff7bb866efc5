//! The imports through which the functions of a module read and change its entries and alarms.

use crate::{
    entries::{ALARM_BYTES_MAX, CHANGES_BYTES_MAX, Direction, KEY_BYTES_MAX, VALUE_BYTES_MAX},
    error::CallError,
    host::{Guest, GuestMemory, Host, Parameters, Stop},
    rule::{Rule, Work},
};

/// What `get`, `next` and `previous` return if there is no such entry.
pub(crate) const NONE: i32 = -1;

/// The key at this place. `least` is the length of the shortest one.
fn key_at(memory: &mut GuestMemory<'_>, from: u64, length: u64, least: u64) -> Result<Vec<u8>, Stop> {
    if !(least..=KEY_BYTES_MAX as u64).contains(&length) {
        return Err(CallError::KeyLength { bytes: length }.into());
    }
    Ok(memory.at(from, length)?.to_vec())
}

pub(crate) fn get(
    Guest { memory, host }: &mut Guest<'_>,
    [key, length, to, capacity, ..]: Parameters,
) -> Result<i32, Stop> {
    let key = key_at(memory, key, length, 1)?;
    host.charge(Work::Get { key: length, capacity })?;
    let Some(value) = host.state.get(&key) else { return Ok(NONE) };
    // The entries may have had to copy all of it.
    let found = Work::Found(value.len() as u64);
    let length = memory.put_some(to, capacity, &value)?;
    host.charge(found).map(|()| length)
}

pub(crate) fn set(
    Guest { memory, host }: &mut Guest<'_>,
    [key, length, from, bytes, ..]: Parameters,
) -> Result<i32, Stop> {
    let key = key_at(memory, key, length, 1)?;
    if bytes > VALUE_BYTES_MAX as u64 {
        return Err(CallError::ValueTooLarge { limit: VALUE_BYTES_MAX as u64 }.into());
    }
    host.charge(Work::Change { key: length, value: bytes })?;
    let value = memory.at(from, bytes)?.to_vec();
    count_written(host, key.len() + value.len())?;
    host.state.change(key, Some(value));
    Ok(0)
}

pub(crate) fn count_written(host: &mut Host, bytes: usize) -> Result<(), Stop> {
    host.state.bytes += bytes;
    if host.state.bytes > CHANGES_BYTES_MAX {
        return Err(CallError::ChangesTooLarge { limit: CHANGES_BYTES_MAX as u64 }.into());
    }
    Ok(())
}

pub(crate) fn delete(
    Guest { memory, host }: &mut Guest<'_>,
    [key, length, ..]: Parameters,
) -> Result<i32, Stop> {
    let key = key_at(memory, key, length, 1)?;
    host.charge(Work::Change { key: length, value: 0 })?;
    let Some(found) = host.state.get(&key).map(|value| value.len() as u64) else { return Ok(0) };
    host.charge(Work::Found(found))?;
    host.state.change(key, None);
    Ok(1)
}

pub(crate) fn next(guest: &mut Guest<'_>, parameters: Parameters) -> Result<i32, Stop> {
    neighbour(guest, parameters, Direction::Next)
}

pub(crate) fn previous(guest: &mut Guest<'_>, parameters: Parameters) -> Result<i32, Stop> {
    neighbour(guest, parameters, Direction::Previous)
}

fn neighbour(
    Guest { memory, host }: &mut Guest<'_>,
    [key, length, to, capacity, ..]: Parameters,
    direction: Direction,
) -> Result<i32, Stop> {
    let key = key_at(memory, key, length, 0)?;
    let (found, lookups) = match (host.rule, direction) {
        (Rule::First, Direction::Next) => host.state.next_by_steps(&key),
        _ => host.state.neighbour(&key, direction),
    };
    host.charge(Work::Next { key: found.as_ref().map_or(0, Vec::len).max(key.len()) as u64, lookups })?;
    Ok(found.map_or(Ok(NONE), |found| memory.put_some(to, capacity, &found))?)
}

/// The name of an alarm at this place.
fn name_at(memory: &mut GuestMemory<'_>, from: u64, length: u64) -> Result<String, Stop> {
    let wrong =
        || CallError::Failed(format!("the name of an alarm has 1 to {ALARM_BYTES_MAX} bytes of UTF-8"));
    if !(1..=ALARM_BYTES_MAX as u64).contains(&length) {
        return Err(wrong().into());
    }
    Ok(String::from_utf8(memory.at(from, length)?.to_vec()).map_err(|_| wrong())?)
}

pub(crate) fn set_alarm(
    Guest { memory, host }: &mut Guest<'_>,
    [name, length, at_ms, ..]: Parameters,
) -> Result<i32, Stop> {
    let name = name_at(memory, name, length)?;
    host.charge(Work::Alarm { name: length })?;
    count_written(host, name.len() + size_of::<u64>())?;
    // An alarm that sets itself to the past again and again would otherwise keep all others from ringing.
    let at_ms = at_ms.cast_signed().max(0).cast_unsigned().max(host.world.time / 1_000_000);
    host.state.alarms.insert(name, Some(at_ms));
    Ok(0)
}

pub(crate) fn get_alarm(
    Guest { memory, host }: &mut Guest<'_>,
    [name, length, to, ..]: Parameters,
) -> Result<i32, Stop> {
    let name = name_at(memory, name, length)?;
    host.charge(Work::Get { key: length, capacity: 0 })?;
    let Some(at_ms) = host.state.alarm(&name) else { return Ok(0) };
    memory.put(to, &at_ms.to_le_bytes())?;
    Ok(1)
}

pub(crate) fn delete_alarm(
    Guest { memory, host }: &mut Guest<'_>,
    [name, length, ..]: Parameters,
) -> Result<i32, Stop> {
    let name = name_at(memory, name, length)?;
    host.charge(Work::Alarm { name: length })?;
    let is_set = host.state.alarm(&name).is_some();
    if is_set || host.state.around.entries.as_ref().is_some_and(|entries| entries.has_failed_alarm(&name)) {
        host.state.alarms.insert(name, None);
    }
    Ok(is_set.into())
}

pub(crate) fn caller(
    Guest { memory, host }: &mut Guest<'_>,
    [to, capacity, ..]: Parameters,
) -> Result<i32, Stop> {
    host.charge(Work::Copy(0))?;
    Ok(memory.put_some(to, capacity, host.state.around.caller.as_bytes())?)
}

pub(crate) fn request(
    Guest { memory, host }: &mut Guest<'_>,
    [to, capacity, ..]: Parameters,
) -> Result<i32, Stop> {
    host.charge(Work::Copy(0))?;
    Ok(memory.put_some(to, capacity, host.state.around.request.as_bytes())?)
}
