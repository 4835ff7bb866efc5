//! Connects code that reads or writes a file, and may block, with a stream of the file's parts.

use bytes::{Buf, Bytes};
use futures::{Stream, StreamExt};
use std::io::{self, BufWriter, Read, Write};
use tokio::{runtime::Handle, sync::mpsc, task::spawn_blocking};
use tokio_stream::wrappers::ReceiverStream;

/// The largest part.
const PART_BYTES: usize = 1 << 20;

/// The parts of what a function writes on a thread of its own. If it fails, they end early, which their reader has to notice.
/// Its writes fail when the stream is dropped.
pub fn written(
    write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> ReceiverStream<Bytes> {
    let (to, parts) = mpsc::channel(1);
    spawn_blocking(move || {
        let mut file = BufWriter::with_capacity(PART_BYTES, Writer(to));
        write(&mut file).and_then(|()| file.flush())
    });
    ReceiverStream::new(parts)
}

struct Writer(mpsc::Sender<Bytes>);

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let part = &bytes[..bytes.len().min(PART_BYTES)];
        let sent = self.0.blocking_send(Bytes::copy_from_slice(part));
        sent.map(|()| part.len()).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Parts that arrive, as a file for a thread that may block.
pub struct Reader<S> {
    part: Bytes,
    parts: S,
    runtime: Handle,
}

impl<S> Reader<S> {
    /// # Panics
    /// Outside a runtime.
    pub fn new(parts: S) -> Self {
        Self { part: Bytes::new(), parts, runtime: Handle::current() }
    }
}

impl<S: Stream<Item = io::Result<Bytes>> + Unpin> Read for Reader<S> {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty() {
            let Some(next) = self.runtime.block_on(self.parts.next()) else { return Ok(0) };
            self.part = next?;
        }
        (&mut self.part).reader().read(to)
    }
}
