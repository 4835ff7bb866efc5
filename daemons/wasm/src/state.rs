//! The imports through which the functions of a module read and change its entries.

use crate::{
    entries::{CHANGES_BYTES_MAX, KEY_BYTES_MAX, VALUE_BYTES_MAX},
    error::CallError,
    host::{Ended, Host, charge, charge_more, memory, span},
};
use wasmi::{Caller, Error, TrapCode};

/// The fuel for finding an entry: about as much as instructions would use in the same time.
const FUEL_OF_LOOKUP: u64 = 2_000;
/// The fuel for a change, which the replicas also have to hash and store.
const FUEL_OF_CHANGE: u64 = 20_000;

fn refuse(error: CallError) -> Error {
    Error::host(Ended(error))
}

/// The key at this place. `least` is the length of the shortest one.
fn key_at(caller: &Caller<'_, Host>, from: u32, length: u32, least: usize) -> Result<Vec<u8>, Error> {
    if !(least..=KEY_BYTES_MAX).contains(&(length as usize)) {
        return Err(refuse(CallError::KeyLength { bytes: length.into() }));
    }
    Ok(span(memory(caller).data(caller), from, length)?.to_vec())
}

/// Copies as much as fits, and returns the whole length; −1 if there is nothing.
fn put(memory: &mut [u8], to: u32, capacity: u32, found: Option<&[u8]>) -> Result<i32, TrapCode> {
    let Some(found) = found else { return Ok(-1) };
    let copied = found.len().min(capacity as usize);
    let place = memory.get_mut(to as usize..).and_then(|rest| rest.get_mut(..copied));
    place.ok_or(TrapCode::MemoryOutOfBounds)?.copy_from_slice(&found[..copied]);
    Ok(i32::try_from(found.len()).expect("keys and values are limited"))
}

pub(crate) fn get(
    mut caller: Caller<'_, Host>,
    key: u32,
    length: u32,
    to: u32,
    capacity: u32,
) -> Result<i32, Error> {
    let key = key_at(&caller, key, length, 1)?;
    charge_more(&mut caller, FUEL_OF_LOOKUP, (capacity as usize).min(VALUE_BYTES_MAX))?;
    let (memory, host) = memory(&caller).data_and_store_mut(&mut caller);
    Ok(put(memory, to, capacity, host.state.get(&key).as_deref())?)
}

pub(crate) fn set(
    mut caller: Caller<'_, Host>,
    key: u32,
    length: u32,
    from: u32,
    bytes: u32,
) -> Result<(), Error> {
    let key = key_at(&caller, key, length, 1)?;
    let bytes = bytes as usize;
    if bytes > VALUE_BYTES_MAX {
        return Err(refuse(CallError::ValueTooLarge { limit: VALUE_BYTES_MAX as u64 }));
    }
    charge_more(&mut caller, FUEL_OF_CHANGE, bytes)?;
    let (memory, host) = memory(&caller).data_and_store_mut(&mut caller);
    let value = memory.get(from as usize..).and_then(|rest| rest.get(..bytes));
    let value = value.ok_or(TrapCode::MemoryOutOfBounds)?.to_vec();
    host.state.bytes += key.len() + bytes;
    if host.state.bytes > CHANGES_BYTES_MAX {
        return Err(refuse(CallError::ChangesTooLarge { limit: CHANGES_BYTES_MAX as u64 }));
    }
    host.state.changes.insert(key, Some(value));
    Ok(())
}

pub(crate) fn delete(mut caller: Caller<'_, Host>, key: u32, length: u32) -> Result<i32, Error> {
    let key = key_at(&caller, key, length, 1)?;
    charge_more(&mut caller, FUEL_OF_CHANGE, 0)?;
    let state = &mut caller.data_mut().state;
    let existed = state.get(&key).is_some();
    if existed {
        state.changes.insert(key, None);
    }
    Ok(existed.into())
}

pub(crate) fn next(
    mut caller: Caller<'_, Host>,
    key: u32,
    length: u32,
    to: u32,
    capacity: u32,
) -> Result<i32, Error> {
    let key = key_at(&caller, key, length, 0)?;
    let (next, looked_at) = caller.data().state.next(&key);
    charge_more(&mut caller, FUEL_OF_LOOKUP.saturating_mul(looked_at), KEY_BYTES_MAX)?;
    let (memory, _) = memory(&caller).data_and_store_mut(&mut caller);
    Ok(put(memory, to, capacity, next.as_deref())?)
}

pub(crate) fn caller(mut caller: Caller<'_, Host>, to: u32, capacity: u32) -> Result<i32, Error> {
    charge(&mut caller, 0)?;
    let (memory, host) = memory(&caller).data_and_store_mut(&mut caller);
    Ok(put(memory, to, capacity, Some(host.state.around.caller.as_bytes()))?)
}

pub(crate) fn request(mut caller: Caller<'_, Host>, to: u32, capacity: u32) -> Result<i32, Error> {
    charge(&mut caller, 0)?;
    let (memory, host) = memory(&caller).data_and_store_mut(&mut caller);
    Ok(put(memory, to, capacity, Some(host.state.around.request.as_bytes()))?)
}
