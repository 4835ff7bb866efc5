//! What a node reads beside consensus is refused, or survives being written again.
//!
//! The first byte chooses the decoder. For the log, each part but the last is the body of a record, to which the harness adds its
//! length and checksum.

use std::fs;

use bytes::Bytes;
use quorate_pbft::{crypto::Identity, fuzz::node, node::create_key};
use tempfile::TempDir;

use crate::harness::{
    input::{length, parts},
    memory::{ANSWER, BACKUP_FILE, GROUP_FILE, LOG, PRIVATE_KEY, QUESTION},
};

fn folder_with(name: &str, bytes: &[u8]) -> TempDir {
    let folder = tempfile::tempdir().expect("there is room");
    fs::write(folder.path().join(name), bytes).expect("there is room");
    folder
}

fn records(input: &[u8]) -> Bytes {
    let mut bodies: Vec<_> = parts(input).collect();
    let tail = bodies.pop().unwrap_or_default();
    let record = |body: &[u8]| {
        [[length(body), crc32fast::hash(body)].map(u32::to_be_bytes).as_flattened(), body].concat()
    };
    bodies.into_iter().flat_map(record).chain(tail.iter().copied()).collect()
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let Some((decoder, bytes)) = input.split_first() else { return };
    match decoder {
        0 => QUESTION.check_round_trip(bytes, node::question),
        1 => ANSWER.check_round_trip(bytes, |frame| node::answer(frame.into(), 1 << 20)),
        2 => {
            let records = records(bytes);
            let entries =
                LOG.check(records.len(), || Some(node::entries(records.clone())).filter(|it| !it.is_empty()));
            assert!(
                (0..).zip(entries.unwrap_or_default()).all(|(position, entry)| entry.position == position)
            );
        }
        3 => {
            let records = records(bytes);
            let folder = folder_with(&format!("{:020}.open", 0), &records);
            assert_eq!(node::log(folder.path()).expect("the disk works"), node::entries(records));
        }
        4 => GROUP_FILE.check_round_trip(bytes, node::group_file),
        5 => {
            let folder = folder_with("private.key", bytes);
            let Some(identity) = PRIVATE_KEY.check(bytes.len(), || node::identity(folder.path()).ok()) else {
                return;
            };
            let again = Identity::from_pkcs8(&identity.to_pkcs8()).expect("it was valid");
            assert_eq!(identity.public_key().verify(b"text", &again.sign(b"text")), Ok(()));
        }
        6 => _ = create_key(folder_with("public.key", bytes).path()),
        7 => {
            let folder = folder_with("backup", bytes);
            BACKUP_FILE.check(bytes.len(), || node::backup_file(&folder.path().join("backup")).ok());
        }
        8 => {
            let folder = folder_with(&format!("{:020}-{:020}.log", 0, 2), &records(bytes));
            let read = node::log(folder.path()).expect("the disk works");
            assert!(read.len() <= 2 && node::entries(records(bytes)).starts_with(&read));
        }
        _ => {}
    }
}
