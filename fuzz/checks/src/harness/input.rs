//! An input of several parts. A separator stands between them, because a fuzzer's insertions would spoil lengths.

/// What stands between two parts.
pub const SEPARATOR: &[u8] = b"\n--\n";

/// The parts of an input; at least one.
pub fn parts(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut start = 0;
    let ends = memchr::memmem::find_iter(input, SEPARATOR).chain([input.len()]);
    ends.map(move |end| &input[std::mem::replace(&mut start, end + SEPARATOR.len())..end])
}

/// Writes the CRC-32 of the bytes before an offset at that offset, if the bytes reach so far.
pub(crate) fn put_checksum(bytes: &mut [u8], offset: usize) {
    if let Some((checked, rest)) = bytes.split_at_mut_checked(offset)
        && let Some(checksum) = rest.first_chunk_mut()
    {
        *checksum = crc32fast::hash(checked).to_le_bytes();
    }
}

/// The length of a part, as most formats have it.
pub fn length(part: &[u8]) -> u32 {
    u32::try_from(part.len()).expect("inputs are short")
}
