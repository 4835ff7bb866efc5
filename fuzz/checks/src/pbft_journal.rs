//! A segment of a journal is read as records that can be written again, or is reported as damaged.
//!
//! The first part of the input is a byte of flags and the header. Each other one is a record after two bytes, which say how it is
//! framed. The harness makes lengths, positions and checksums.

use std::fs;

use bytes::Bytes;
use quorate_pbft::{
    GroupId, JournalPosition, ReplicaId,
    crypto::Digest,
    journal::{HEADER_BYTES, Journal, JournalSetup, Owner, encode_header, encode_record, recover},
};

use crate::{
    harness::{
        input::{length, parts, put_checksum},
        memory::SEGMENT,
    },
    pbft_pages::{SCOPE, complete},
};

/// Whose journal it is.
pub const OWNER: Owner =
    Owner { group: GroupId(SCOPE.group), configuration: Digest([2; 32]), replica: ReplicaId(3) };
/// With these flags, the segment is also opened as a file, which is slow. Its tail may then be a file of pages.
pub const IN_FILE: u8 = 0x54;

fn frame(position: u64, part: &[u8]) -> Vec<u8> {
    let &[framing @ 0..4, unsynced, ref record @ ..] = part else { return part.into() };
    let numbers = [position.wrapping_add((framing / 2).into()), position.wrapping_sub(unsynced.into())];
    let (length, rest) =
        (length(record).to_le_bytes(), [numbers.map(u64::to_le_bytes).as_flattened(), record].concat());
    let checksum = crc32fast::hash(&[&length[..], &rest].concat()) ^ u32::from(framing % 2);
    [&length[..], &checksum.to_le_bytes(), &rest].concat()
}

fn open_file(bytes: &[u8], records: Option<usize>) {
    let folder = tempfile::tempdir().expect("there is room");
    fs::write(folder.path().join(format!("{:020}.journal", 1)), bytes).expect("there is room");
    if let Some(start) = memchr::memmem::find(bytes, b"QRTP") {
        let mut pages = bytes[start..].to_vec();
        complete(&mut pages);
        fs::write(folder.path().join(format!("{:020}-{:020}.pages", 1, 0)), pages).expect("there is room");
    }
    if let Ok(opened) = Journal::open_with_pages(&JournalSetup::new(folder.path()), OWNER, SCOPE) {
        assert_eq!(Some(opened.records.len()), records);
    }
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let mut parts = parts(input);
    let Some(&[flags, ref header @ ..]) = parts.next() else { return };
    let mut bytes = header.to_vec();
    put_checksum(&mut bytes, HEADER_BYTES - 4);
    let first =
        bytes.get(HEADER_BYTES - 12..).and_then(<[u8]>::first_chunk).map_or(0, |it| u64::from_le_bytes(*it));
    (0..).zip(parts).for_each(|(index, part)| bytes.extend(frame(first.wrapping_add(index), part)));

    let bytes = Bytes::from(bytes);
    let segment = SEGMENT.check(bytes.len(), || recover(&bytes, &OWNER, flags % 2 == 0).ok());
    if flags == IN_FILE {
        open_file(&bytes, segment.as_ref().map(|segment| segment.records.len()));
    }
    let Some(segment) = segment else { return };
    assert!(segment.valid_bytes <= bytes.len());
    let mut again = encode_header(&OWNER, segment.first);
    for (position, record) in (segment.first.0..segment.end().0).zip(&segment.records) {
        encode_record(&mut again, JournalPosition(position), JournalPosition(0), record);
    }
    let again = recover(&again.into(), &OWNER, false).expect("a written journal can be read");
    assert_eq!((again.first, again.records), (segment.first, segment.records));
}
