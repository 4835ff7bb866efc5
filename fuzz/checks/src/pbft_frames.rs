//! The bytes of a connection yield the same frames and the same refusal, however the network cuts them up.
//!
//! The first byte is the size of the pieces. If it is the largest, the sender has joined, and zeros follow for a long frame.

use bytes::BytesMut;
use quorate_pbft::fuzz;

use crate::harness::memory::FRAMES;

/// The limit for a stranger.
const GREETING_BYTES: usize = 4096;
const LONG_BYTES: usize = 65 << 10;

/// Passes each frame to `take`, and returns how many bytes are left.
fn read(
    stream: &[u8],
    piece: usize,
    limit: usize,
    mut take: impl FnMut(&dyn std::fmt::Debug),
) -> Result<usize, &'static str> {
    let mut read = BytesMut::new();
    for piece in stream.chunks(piece) {
        read.extend_from_slice(piece);
        while let Some(frame) = fuzz::frame(&mut read, limit)? {
            take(&frame);
        }
    }
    Ok(read.len())
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let Some((&piece, stream)) = input.split_first() else { return };
    if piece == u8::MAX {
        let stream = [stream, &[0; LONG_BYTES]].concat();
        let [whole, in_pieces] = [usize::MAX, 9000].map(|piece| read(&stream, piece, LONG_BYTES, |_| {}));
        return assert_eq!(whole, in_pieces);
    }
    FRAMES.check(stream.len(), || read(stream, usize::MAX, GREETING_BYTES, |_| {}).ok());
    let [whole, in_pieces] = [usize::MAX, 1 + usize::from(piece)].map(|piece| {
        let mut frames = Vec::new();
        (read(stream, piece, GREETING_BYTES, |frame| frames.push(format!("{frame:?}"))), frames)
    });
    assert_eq!(whole, in_pieces);
}
