//! The bytes of a file of pages.

use bytes::{Buf as _, BufMut as _, Bytes};

use crate::crypto::Digest;
use crate::message::{PageCursor, Space};
use crate::service::{PAGE_BYTES_MAX, State};

const MAGIC: &[u8; 4] = b"QRTP";
const FORMAT: u8 = 1;
/// The size of everything before the entries.
pub(super) const HEADER_BYTES: usize = 9;
/// The size of an entry in the table.
pub(super) const ENTRY_BYTES: usize = 41;
const CHECKSUM_BYTES: usize = 4;

/// A version of a page; without bytes if the page was deleted.
#[derive(Clone, Debug)]
pub(super) struct Version {
    pub(super) at: PageCursor,
    pub(super) digest: Digest,
    pub(super) bytes: Bytes,
}

/// Where a version is in its file.
#[derive(Clone, Copy, Debug)]
pub(super) struct Entry {
    pub(super) at: PageCursor,
    pub(super) digest: Digest,
    pub(super) offset: usize,
    pub(super) length: usize,
}

/// A whole file.
pub(super) fn encode(versions: &[Version]) -> Vec<u8> {
    let narrow = |number: u64| u32::try_from(number).expect("indexes, counts and lengths are below 2^30");
    let size: usize = versions.iter().map(|version| ENTRY_BYTES + version.bytes.len()).sum();
    let mut out = Vec::with_capacity(HEADER_BYTES + CHECKSUM_BYTES + size);
    out.put_slice(MAGIC);
    out.put_u8(FORMAT);
    out.put_u32_le(narrow(versions.len() as u64));
    for Version { at, digest, bytes } in versions {
        out.put_u8(at.space as u8);
        out.put_u32_le(narrow(at.index));
        out.put_u32_le(narrow(bytes.len() as u64));
        out.put_slice(&digest.0);
    }
    out.put_u32_le(crc32fast::hash(&out));
    versions.iter().for_each(|version| out.put_slice(&version.bytes));
    out
}

/// The size of everything before the pages in a file that begins like this.
pub(super) fn length(header: &[u8]) -> Option<usize> {
    let &[_, a, b, c, d] = header.strip_prefix(MAGIC)? else { return None };
    let entries = (u32::from_le_bytes([a, b, c, d]) as usize).saturating_mul(ENTRY_BYTES);
    Some(entries.saturating_add(HEADER_BYTES + CHECKSUM_BYTES))
}

/// The format of a later version's file. If the checksum fits this version's format, that byte is merely damaged.
pub(super) fn other_format(table: &[u8]) -> Option<u8> {
    let (&format, rest) = table.strip_prefix(MAGIC)?.split_first()?;
    (format != FORMAT && decode(&[MAGIC, &[FORMAT][..], rest].concat()).is_none()).then_some(format)
}

/// Whether a whole file counts as one of a later version.
#[cfg(feature = "sim")]
pub(crate) fn has_later_format(file: &[u8]) -> bool {
    let table = file.get(..HEADER_BYTES).and_then(length).map(|length| &file[..length.min(file.len())]);
    table.and_then(other_format).is_some()
}

/// Reads everything before the pages.
pub(super) fn decode(table: &[u8]) -> Option<Vec<Entry>> {
    let (checked, checksum) = table.split_last_chunk::<CHECKSUM_BYTES>()?;
    if crc32fast::hash(checked).to_le_bytes() != *checksum {
        return None;
    }
    let mut end = table.len();
    let entry = |bytes: &[u8; ENTRY_BYTES]| {
        let mut bytes = &bytes[..];
        let space = *[Space::Protocol, Space::Service].get(usize::from(bytes.get_u8()))?;
        let (index, length) = (u64::from(bytes.get_u32_le()), bytes.get_u32_le() as usize);
        let (at, digest, offset) = (PageCursor { space, index }, Digest(bytes.try_into().ok()?), end);
        end = end.checked_add(length)?;
        (index < State::PAGES_MAX && length <= PAGE_BYTES_MAX).then_some(Entry { at, digest, offset, length })
    };
    checked.get(HEADER_BYTES..)?.as_chunks().0.iter().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn encoding_of_a_file_stays_as_it_is() {
        let version = |space, index, digest, bytes: &'static [u8]| Version {
            at: PageCursor { space, index },
            digest: Digest([digest; 32]),
            bytes: bytes.into(),
        };
        let file = encode(&[version(Space::Protocol, 1, 0, b""), version(Space::Service, 258, 7, b"page")]);
        let table = [
            &b"QRTP\x01\x02\0\0\0\0\x01\0\0\0\0\0\0\0"[..],
            &[0; 32],
            b"\x01\x02\x01\0\0\x04\0\0\0",
            &[7; 32],
        ];
        let table = table.concat();
        assert_eq!(file, [&table[..], &crc32fast::hash(&table).to_le_bytes(), b"page"].concat());
    }
}
