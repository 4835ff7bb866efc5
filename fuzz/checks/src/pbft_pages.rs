//! A page store opens any files or refuses their format, and the next copy in it comes back whole.
//!
//! Each part of the input is a file. The harness makes its checksum, and the digests that are zero.

use quorate_pbft::{
    JournalPosition, Record, Sequence, State,
    crypto::{Digest, DigestAlgorithm, Scope},
    fuzz,
    journal::{PageAction, PageFile, PageFiles as _, PageStore, StateCopy},
    message::Certificate,
    sim::files::Files,
};

use crate::harness::{
    input::{parts, put_checksum},
    memory::PAGE_FILES,
};

pub(crate) const SCOPE: Scope =
    Scope { group: [1; 16], configuration: 0, algorithm: DigestAlgorithm::Blake3 };
const HEADER_BYTES: usize = 9;
const ENTRY_BYTES: usize = 41;

fn number(file: &[u8], at: usize) -> Option<usize> {
    Some(u32::from_le_bytes(*file.get(at..)?.first_chunk()?) as usize)
}

pub(crate) fn complete(file: &mut [u8]) -> Option<()> {
    let end = Some(HEADER_BYTES + ENTRY_BYTES * number(file, 5)?).filter(|end| *end <= file.len())?;
    let mut offset = end + 4;
    for entry in (HEADER_BYTES..end).step_by(ENTRY_BYTES) {
        let (start, digest) = (offset.min(file.len()), entry + 9..entry + ENTRY_BYTES);
        offset += number(file, entry + 5)?;
        if file[digest.clone()] == Digest::ZERO.0 {
            let made = fuzz::page_digest(&SCOPE, &file[start..offset.min(file.len())]);
            file[digest].copy_from_slice(&made.0);
        }
    }
    put_checksum(file, end);
    Some(())
}

/// Opens the files for a journal that has committed the copy at this position.
fn open(files: &Files, copy: u64) -> Option<(PageStore<Files>, StateCopy)> {
    let sequence = Sequence(copy);
    let end = Record::SnapshotEnd(Certificate { sequence, state: Digest::ZERO, votes: Default::default() });
    let records = [Record::SnapshotBegin { sequence, successions: Vec::new() }, end];
    PageStore::open(files.clone(), SCOPE, JournalPosition(copy), &records).ok()
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let mut files = Files::default();
    for (serial, mut file) in (0..8).zip(parts(input).map(<[u8]>::to_vec)) {
        complete(&mut file);
        files.create(PageFile { copy: JournalPosition(1), serial }, file).expect("there is no crash");
    }
    files.sync().expect("there is no crash");
    let Some((mut store, copy)) = PAGE_FILES.check(input.len(), || open(&files, 1)) else { return };
    store.scrub();

    let mut state = State::from(copy.service().clone());
    state.write(0, b"changed");
    state.write(1, &[]);
    let next =
        PageAction::Store { position: JournalPosition(3), copy: StateCopy::of_service(&mut state, &SCOPE) };
    for action in [next, PageAction::Release] {
        store.carry_out(action).expect("there is no crash");
    }
    let (store, copy) = open(&files, 3).expect("it was opened before");
    assert!(!store.is_damaged(), "a copy repairs the store");
    assert!(State::from(copy.service().clone()).pages().eq(state.pages()), "the copy has other pages");
}
