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
use crate::{backup::Backup, group::Sequence, membership::Chain, replica::Settings};

/// The backup in the folder of a replica that has not started yet.
pub(super) const INITIAL: &str = "initial.backup";
const MAGIC: &[u8; 12] = b"QPBFT-BACKUP";
/// Each part but the last has this size, so a liar can't go on for ever with a trickle.
const PART_BYTES: usize = 1 << 20;
const CHECKPOINT_TIME: Duration = Duration::from_secs(30);

fn verify(chain: &Chain, input: impl Read) -> io::Result<Backup> {
    Backup::read_within(chain, input, Settings::default().transfer_bytes_max).map_err(io::Error::other)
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
        let backup = verify(&Chain::from_bytes(&chain).map_err(io::Error::other)?, &mut input)?;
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

async fn download(directory: &Directory, line: &mut Line, sequence: Sequence) -> io::Result<Backup> {
    let (sender, parts) = mpsc::channel(1);
    let file = directory.file();
    let receiving = async move {
        while let Answer::Data(part) = line.ask(Question::Part).await? {
            let is_last = part.len() < PART_BYTES;
            if sender.send(part).await.is_err() || is_last {
                break;
            }
        }
        Ok(())
    };
    let ((), backup) =
        tokio::try_join!(receiving, blocking(move || verify(&file.chain, PartReader(Bytes::new(), parts))))?;
    let is_recent = backup.sequence() >= sequence && backup.position().is_some();
    is_recent.then_some(backup).ok_or_else(|| io::Error::other("its backup is outdated"))
}

/// Returns whether the asker may have the checkpoint.
async fn await_checkpoint(line: &mut Line, sequence: Sequence) -> bool {
    loop {
        match line.ask(Question::Checkpoint(sequence)).await {
            Ok(Answer::Data(_)) => return true,
            Ok(Answer::Forbidden) => return false,
            _ => sleep(RETRY).await,
        }
    }
}

/// Fetches a backup that includes a batch. All replicas are asked for the checkpoint, because only the primary can order it.
pub(super) async fn fetch(directory: &Arc<Directory>, sequence: Sequence) -> Result<Backup, Error> {
    let prepare =
        async move |mut line| (timeout(CHECKPOINT_TIME, await_checkpoint(&mut line, sequence)).await, line);
    let mut prepared: JoinSet<_> =
        Line::to_all(directory).map(|line| async move { prepare(line).await }).collect();
    let mut troubles = Vec::new();
    let mut refusals = 0;
    while let Some(Ok((is_permitted, line))) = prepared.join_next().await {
        // Its connection may have been closed during another download.
        let (is_permitted, mut line) =
            if is_permitted == Ok(true) { prepare(line).await } else { (is_permitted, line) };
        let trouble = match is_permitted {
            Ok(true) => match download(directory, &mut line, sequence).await {
                Ok(backup) => return Ok(backup),
                Err(error) => error.to_string(),
            },
            Ok(false) if refusals == directory.file().chain.latest().f => return Err(Error::Forbidden),
            Ok(false) => {
                refusals += 1;
                "it does not permit it".into()
            }
            Err(_) => "it has not reached a checkpoint".into(),
        };
        troubles.push(format!("{}: {trouble}", directory.describe(line.replica)));
    }
    Err(Error::Unreachable(troubles.join("; ")))
}
