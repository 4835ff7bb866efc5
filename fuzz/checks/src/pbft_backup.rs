//! A backup is accepted only if a quorum has signed it, and then survives being written again.
//!
//! An input that begins like a backup is read as it is. Its signatures stay valid whatever happens to its pages. Any other input is a
//! state that the harness signs: a byte with the signers, the first of the protocol's pages, and a part for each page of the service.

use bytes::Bytes;
use fastrand::Rng;
use quorate_pbft::{
    Backup, ReplicaId, State, crypto::Signature, fuzz, membership::Chain, message::Certificate,
    service::PAGE_BYTES_MAX,
};

use crate::harness::{forger::Forger, input::parts, keys::genesis, memory::BACKUP, mutator::near};

/// The backup of the state in an input.
pub fn signed(input: &[u8]) -> Option<Backup> {
    let mut parts = parts(input).filter(|part| part.len() <= PAGE_BYTES_MAX);
    let (signers, summary) = parts.next()?.split_first().filter(|(_, summary)| !summary.is_empty())?;
    let mut spaces: [State; 2] = Default::default();
    spaces[0].write(0, summary);
    for (index, page) in parts.filter_map(<[u8]>::split_first_chunk) {
        spaces[1].write(u64::from(u32::from_be_bytes(*index)) % State::PAGES_MAX, page);
    }
    Some(fuzz::backup(genesis(), spaces, |sequence, state| {
        let votes = (0..3).map(|id| (ReplicaId(id), Signature(Bytes::new()))).collect();
        let mut certificate = Certificate { sequence, state, votes };
        Forger::real(genesis(), *signers).certificate(&mut certificate);
        certificate
    }))
}

/// Returns whether the bytes are a backup.
fn read(bytes: &[u8]) -> bool {
    let chain = Chain::new(genesis().clone());
    let Some(backup) = BACKUP.check(bytes.len(), || Backup::from_bytes(&chain, bytes).ok()) else {
        return false;
    };
    let written = backup.to_bytes();
    assert_eq!(Backup::read_from(&chain, &written[..]).expect("it was valid").to_bytes(), written);
    let is_empty = backup.into_state().pages().next().is_none();
    assert_eq!(Backup::read_within(&chain, bytes, 0).is_ok(), is_empty, "pages count towards the limit");
    true
}

/// A page whose index and length may be beyond their limits. No state has such a page, and among a backup's signatures a fuzzer
/// hardly ever finds these numbers.
fn unsigned_page(input: &[u8]) -> Vec<u8> {
    let random = &mut Rng::with_seed(crc32fast::hash(input).into());
    let [index, length] = [State::PAGES_MAX, PAGE_BYTES_MAX as u64].map(|limit| near(limit, random));
    let length = u32::try_from(length).unwrap_or(1);
    let page = vec![1; (length as usize).min(2 * PAGE_BYTES_MAX)];
    [&index.to_be_bytes()[..], &length.to_be_bytes(), &page].concat()
}

/// Checks one input.
pub fn check(input: &[u8]) {
    if input.starts_with(b"Q") {
        read(input);
    } else if let Some(backup) = signed(input) {
        // No certificate counts for the upper half of the sequence numbers.
        let is_possible = backup.version().is_some() && backup.sequence().0 < 1 << 63;
        let bytes = backup.to_bytes();
        assert_eq!(read(&bytes), input[0] & 0b111 == 0b111 && is_possible);
        assert!(!read(&[&bytes[..], &unsigned_page(input)].concat()), "a page was added");
    }
}
