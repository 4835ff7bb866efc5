//! The imports through which the functions of a module read and change its entries.

use crate::{
    entries::{CHANGES_BYTES_MAX, KEY_BYTES_MAX, VALUE_BYTES_MAX},
    error::CallError,
    host::{Guest, GuestMemory, Stop},
    imports::Parameters,
    rule::{Rule, Work},
};

/// What `get` and `next` return if there is no such entry.
const NONE: i32 = -1;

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
    host.state.bytes += key.len() + value.len();
    if host.state.bytes > CHANGES_BYTES_MAX {
        return Err(CallError::ChangesTooLarge { limit: CHANGES_BYTES_MAX as u64 }.into());
    }
    host.state.change(key, Some(value));
    Ok(0)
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

pub(crate) fn next(
    Guest { memory, host }: &mut Guest<'_>,
    [key, length, to, capacity, ..]: Parameters,
) -> Result<i32, Stop> {
    let key = key_at(memory, key, length, 0)?;
    let (next, lookups) = match host.rule {
        Rule::First => host.state.next_by_steps(&key),
        Rule::Second => host.state.next(&key),
    };
    host.charge(Work::Next { key: next.as_ref().map_or(0, Vec::len).max(key.len()) as u64, lookups })?;
    Ok(next.map_or(Ok(NONE), |next| memory.put_some(to, capacity, &next))?)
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
