//! An entry of the log on a disk and on a connection. All numbers are big-endian.
//!
//! ```text
//! record  length of the body u32 · its CRC-32 u32 · body
//! body    format u8 · position u64 · batch u64 · time u64 · version u32 · client u32 · is a reconfiguration u8 · ending u8 ·
//!         length of the operation u32 · operation · result
//! ```

use bytes::{Buf as _, BufMut as _, Bytes};

use crate::{
    entry::Entry,
    group::{ClientId, Sequence},
    message::Ending,
    service::Context,
};

const FORMAT: u8 = 1;
const HEADER_BYTES: usize = 8;

pub(in crate::node) fn put(out: &mut Vec<u8>, entry: &Entry) {
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("the limits are far below 4 GiB");
    let start = out.len();
    out.put_bytes(0, HEADER_BYTES);
    out.put_u8(FORMAT);
    out.put_u64(entry.position);
    out.put_u64(entry.context.sequence.0);
    out.put_u64(entry.context.time);
    out.put_u32(entry.context.version);
    out.put_u32(entry.context.client.0);
    out.put_u8(entry.is_reconfiguration.into());
    out.put_u8(entry.ending as u8);
    out.put_u32(length(&entry.operation));
    out.put_slice(&entry.operation);
    out.put_slice(&entry.result);
    let (mut header, body) = out[start..].split_at_mut(HEADER_BYTES);
    header.put_u32(length(body));
    header.put_u32(crc32fast::hash(body));
}

/// Takes the next record if it is whole and has this position.
fn take(records: &mut Bytes, position: u64) -> Option<Entry> {
    let mut rest = &records[..];
    let length = rest.try_get_u32().ok()? as usize;
    let checksum = rest.try_get_u32().ok()?;
    let mut body = rest.get(..length).filter(|body| crc32fast::hash(body) == checksum)?;
    if body.try_get_u8() != Ok(FORMAT) || body.try_get_u64() != Ok(position) {
        return None;
    }
    let context = Context {
        sequence: Sequence(body.try_get_u64().ok()?),
        time: body.try_get_u64().ok()?,
        version: body.try_get_u32().ok()?,
        client: ClientId(body.try_get_u32().ok()?),
    };
    let is_reconfiguration = body.try_get_u8().ok()? != 0;
    let ending = Ending::of(body.try_get_u8().ok()?.into())?;
    let operation_bytes = body.try_get_u32().ok()? as usize;
    let [operation, result] =
        <[_; 2]>::from(body.split_at_checked(operation_bytes)?).map(|part| records.slice_ref(part));
    records.advance(HEADER_BYTES + length);
    Some(Entry { position, context, is_reconfiguration, operation, ending, result })
}

/// Takes the records of these positions, up to the first one that is missing or damaged.
pub(in crate::node) fn take_all(records: &mut Bytes, positions: std::ops::Range<u64>) -> Vec<Entry> {
    positions.map_while(|position| take(records, position)).collect()
}
