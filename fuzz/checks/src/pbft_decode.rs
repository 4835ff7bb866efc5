//! Every input is decoded or refused, and a decoded message can be encoded and decoded again.
//!
//! The first byte chooses the decoder; 0 is that of messages, and [`check`] lists the others.

use bytes::Bytes;
use quorate_pbft::{
    fuzz,
    message::{Message, wire},
};

use crate::harness::memory::{ADDED_FIELDS, BATCH, CLIENT_TABLE, MESSAGE, NEW_KEY, RECORD, SUMMARY};

fn message(bytes: Bytes) {
    let Some(message) = MESSAGE.check(bytes.len(), || wire::decode(bytes).ok()) else { return };
    assert_eq!(wire::decode(wire::encode(&message)).as_ref(), Ok(&message));
    let mut body = message.body;
    let again = wire::decode_body(body.kind() as u32, wire::encode_body(&body));
    // The operations that a request only names are not in its bytes.
    if let Message::Request(request) = &mut body
        && !request.named.is_empty()
    {
        request.operations.clear();
    }
    assert_eq!(again, Ok(body));
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let Some((decoder, input)) = input.split_first() else { return };
    let (bytes, length) = (Bytes::copy_from_slice(input), input.len());
    match decoder % 8 {
        1 => {
            let Some(record) = RECORD.check(length, || wire::decode_record(bytes.clone()).ok()) else {
                return;
            };
            assert_eq!(wire::decode_record(wire::encode_record(&record)), Ok(record));
        }
        2 => {
            let Some(batch) = BATCH.check(length, || wire::decode_batch(bytes.clone()).ok()) else { return };
            let again = wire::batch_of_version(batch.version, batch.time, batch.seal, batch.requests);
            assert_eq!(wire::decode_batch(again.bytes.clone()), Ok(again));
        }
        3 => {
            let Some(new_key) = NEW_KEY.check(length, || wire::decode_new_key(bytes.clone()).ok()) else {
                return;
            };
            assert_eq!(wire::decode_new_key(wire::encode_new_key(&new_key)), Ok(new_key));
        }
        4 => _ = ADDED_FIELDS.check(length, || Some(fuzz::added_fields(&bytes))),
        5 => SUMMARY.check_round_trip(input, fuzz::summary),
        6 => CLIENT_TABLE.check_round_trip(input, fuzz::client_table),
        _ => message(bytes),
    }
}
