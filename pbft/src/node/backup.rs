//! Backups over the network and in files.
//!
//! ```text
//! file   "QPBFT-BACKUP" · length of the chain u32 · the group's chain · the backup
//! ```

use std::{
    fs::File,
    io::{self, BufReader, Read, Seek as _, Write},
    path::Path,
    sync::Arc,
    time::Duration,
};

use bytes::{Buf as _, Bytes};
use tokio::{
    sync::mpsc,
    task::{JoinSet, spawn_blocking},
    time::{sleep, timeout},
};

use super::{
    Error, blocking,
    directory::Directory,
    folder::{self, Readers},
    line::{Line, RETRY},
    question::{Answer, Question},
};
use crate::{backup::Backup, group::Sequence, membership::Chain};

/// The backup in the folder of a replica that has not started yet.
pub(super) const INITIAL: &str = "initial.backup";
const MAGIC: &[u8; 12] = b"QPBFT-BACKUP";
/// Each part but the last has this size.
const PART_BYTES: usize = 1 << 20;
const PATIENCE: Duration = Duration::from_secs(30);
const BYTES_PER_SECOND_MIN: u64 = 512 << 10;
/// A source sends its latest checkpoint, which may be larger than the one that was measured.
const GROWTH_BYTES: u64 = 64 << 20;

fn verify(chain: &Chain, input: impl Read, bytes_max: u64) -> io::Result<Backup> {
    Backup::read_within(chain, input, bytes_max).map_err(io::Error::other)
}

pub(super) fn write(path: &Path, chain: &Chain, backup: &Backup) -> Result<(), Error> {
    let chain = chain.to_bytes();
    let length = u32::try_from(chain.len()).expect("a chain is far below 4 GiB");
    folder::write(path, Readers::Owner, |out| {
        out.write_all(&[&MAGIC[..], &length.to_be_bytes(), &chain].concat())?;
        backup.write_to(out)
    })
}

/// Reads and verifies a file, and returns its digest, too.
pub(super) fn read(path: &Path) -> Result<(Backup, String), Error> {
    let read = || {
        let mut input = BufReader::new(File::open(path)?);
        let mut header = [0; MAGIC.len() + 4];
        if input.read_exact(&mut header).is_err() || !header.starts_with(MAGIC) {
            return Err(io::Error::other("it is not a file of `Operator::backup`"));
        }
        let mut chain = Vec::new();
        input.by_ref().take((&header[MAGIC.len()..]).get_u32().into()).read_to_end(&mut chain)?;
        let backup = verify(&Chain::from_bytes(&chain).map_err(io::Error::other)?, &mut input, u64::MAX)?;
        input.rewind()?;
        Ok((backup, blake3::Hasher::new().update_reader(input)?.finalize().to_string()))
    };
    read().map_err(Error::at(path))
}

struct PartWriter(Vec<u8>, mpsc::Sender<Bytes>);

impl Write for PartWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() == PART_BYTES {
            self.1
                .blocking_send(std::mem::take(&mut self.0).into())
                .map_err(|_| io::ErrorKind::BrokenPipe)?;
        }
        self.0.write(&bytes[..bytes.len().min(PART_BYTES - self.0.len())])
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Encodes a backup as its parts are taken.
pub(super) fn parts(backup: Backup) -> mpsc::Receiver<Bytes> {
    let (sender, parts) = mpsc::channel(1);
    spawn_blocking(move || {
        let mut writer = PartWriter(Vec::new(), sender);
        backup.write_to(&mut writer).ok().and_then(|()| writer.1.blocking_send(writer.0.into()).ok())
    });
    parts
}

struct PartReader(Bytes, mpsc::Receiver<Bytes>);

impl Read for PartReader {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.0.is_empty() {
            self.0 = self.1.blocking_recv().unwrap_or_default();
        }
        (&mut self.0).reader().read(out)
    }
}

/// The size of a replica's backup, once it includes a batch; `None` if the asker may not have it.
async fn await_checkpoint(line: &mut Line, sequence: Sequence) -> Option<u64> {
    loop {
        match line.ask(Question::Checkpoint(sequence)).await {
            Ok(Answer::Stable(bytes)) => return Some(bytes),
            Ok(Answer::Forbidden) => return None,
            _ => sleep(RETRY).await,
        }
    }
}

async fn download(
    directory: &Directory,
    line: &mut Line,
    sequence: Sequence,
    bytes_max: u64,
) -> io::Result<Backup> {
    await_checkpoint(line, sequence).await; // the connection may have been closed during another download
    let (sender, parts) = mpsc::channel(1);
    let file = directory.file();
    let receiving = async move {
        loop {
            let Answer::Data(part) = line.ask(Question::Part).await? else { continue };
            let is_last = part.len() < PART_BYTES;
            if sender.send(part).await.is_err() || is_last {
                return Ok(());
            }
        }
    };
    let verifying = blocking(move || verify(&file.chain, PartReader(Bytes::new(), parts), bytes_max));
    let ((), backup) = tokio::try_join!(receiving, verifying)?;
    let is_recent = backup.sequence() >= sequence && backup.position().is_some();
    is_recent.then_some(backup).ok_or_else(|| io::Error::other("its backup is outdated"))
}

/// Fetches a backup that includes a batch. All replicas are asked for the checkpoint, because only the primary can order it.
///
/// Only its last page proves a backup. So the median of 2f+1 sizes limits the memory and the time that a liar can waste.
pub(super) async fn fetch(directory: &Arc<Directory>, sequence: Sequence) -> Result<Backup, Error> {
    let prepare = |mut line| async move { (await_checkpoint(&mut line, sequence).await, line) };
    let mut preparing: JoinSet<_> = Line::to_all(directory).map(prepare).collect();
    let faulty = preparing.len() / 3;
    let mut sources = Vec::new();
    while sources.len() <= 2 * faulty {
        let Ok(Some(Ok((size, line)))) = timeout(PATIENCE, preparing.join_next()).await else {
            return Err(Error::Unreachable(
                "they have not agreed on a checkpoint; their logs tell whether they have halted".into(),
            ));
        };
        sources.extend(size.map(|size| (size, line)));
        if sources.len() + preparing.len() <= 2 * faulty {
            return Err(Error::Forbidden);
        }
    }
    sources.sort_by_key(|(size, _)| *size);
    let size = sources[faulty].0;
    let bytes_max = size.saturating_mul(2).saturating_add(GROWTH_BYTES);
    let time_max = PATIENCE + Duration::from_secs(size / BYTES_PER_SECOND_MIN);
    let mut troubles = Vec::new();
    for (_, mut line) in sources {
        match timeout(time_max, download(directory, &mut line, sequence, bytes_max))
            .await
            .unwrap_or_else(|late| Err(late.into()))
        {
            Ok(backup) => return Ok(backup),
            Err(error) => troubles.push(format!("{}: {error}", directory.describe(line.replica))),
        }
    }
    Err(Error::Unreachable(troubles.join("; ")))
}
