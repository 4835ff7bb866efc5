//! Connects a running replica with its log, its directory and its desk.

use std::{fs::File, io, ops::Range, sync::Arc, time::Duration};

use bytes::Bytes;
use tokio::{sync::mpsc, time::timeout};

use crate::{
    crypto::PublicKey,
    entry::Entry,
    journal::JournalFailed,
    membership::Succession,
    node::{Error, blocking, desk::Visit, directory::Directory, log::Log, vouched::Vouched},
    runtime::host::Host,
};

/// How often holes are tried again that the others could not fill, because one of them may have been away.
const REPAIR_PERIOD: Duration = Duration::from_secs(60);

pub(super) struct Node {
    pub(super) directory: Arc<Directory>,
    pub(super) log: Arc<Log>,
    pub(super) visits: mpsc::UnboundedSender<Visit>,
    /// Keeps another replica out of the folder.
    pub(super) lock: File,
}

impl Node {
    fn blame(&self, result: io::Result<()>) -> Result<(), JournalFailed> {
        result
            .inspect_err(|error| tracing::error!(%error, "stopping the replica"))
            .map_err(|source| JournalFailed::Io { path: self.log.folder.clone(), source })
    }
}

impl Host for Node {
    fn record(&self, entries: &[Entry], end: u64) -> Result<(), JournalFailed> {
        self.blame(self.log.record(entries, end))
    }

    fn discard_from(&self, position: u64) -> Result<(), JournalFailed> {
        self.blame(self.log.discard_from(position))
    }

    fn sync(&self) -> Result<(), JournalFailed> {
        self.blame(self.log.sync())
    }

    fn learn(&self, successions: &[Succession]) {
        let known = usize::try_from(self.directory.number()).unwrap_or(usize::MAX);
        successions.iter().skip(known).for_each(|succession| self.directory.learn(succession));
    }

    fn admit(&self, peer: PublicKey, answers: mpsc::Sender<Bytes>) -> mpsc::Sender<Bytes> {
        let (sender, questions) = mpsc::channel(1);
        let _ = self.visits.send(Visit { peer, questions, answers }); // without a desk, the connection ends
        sender
    }
}

/// A child process that is just being started shares the file, so closing it might not be enough.
impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.lock.unlock();
    }
}

/// Fetches the entries that the log lacks, in an endless loop.
pub(super) async fn repair(directory: Arc<Directory>, log: Arc<Log>) {
    loop {
        let _ = timeout(REPAIR_PERIOD, log.torn.notified()).await;
        let mut position = 0;
        // A liar can name the very next position each time.
        let mut skips = (0..u64::BITS).map(|power| 1 << power);
        while let Some(hole) = log.hole(position) {
            position = match fill(&directory, &log, hole.clone(), position).await {
                Ok(()) => hole.end,
                Err(Error::TooLate { position, first }) => {
                    let limit = if position < hole.start { hole.start } else { hole.end };
                    let next =
                        first.max(position.saturating_add(skips.next().unwrap_or(u64::MAX))).min(limit);
                    log.give_up_before(next);
                    next
                }
                Err(error) => {
                    tracing::warn!(%error, ?hole, "can't fetch the missing entries of the log yet");
                    break;
                }
            };
        }
    }
}

/// Fills a hole. The transfer that left it has skipped the checkpoint which would have shown wrong results in the window before it. So
/// those are compared first, but none before `earliest`.
async fn fill(
    directory: &Arc<Directory>,
    log: &Arc<Log>,
    hole: Range<u64>,
    earliest: u64,
) -> Result<(), Error> {
    let window = directory.file().chain.latest().limits.window;
    let reader = Arc::clone(log);
    let unconfirmed =
        blocking(move || reader.back_from(hole.start, window)).await.map_err(Error::at(&log.folder))?;
    let mut wanted = unconfirmed.max(earliest)..hole.end;
    let mut vouched = Vouched::new(directory, wanted.start);
    while !wanted.is_empty() {
        let mut entries = vouched.next().await?;
        entries.retain(|entry| wanted.contains(&entry.position));
        wanted.start += entries.len() as u64;
        let writer = Arc::clone(log);
        blocking(move || writer.adopt(&entries)).await.map_err(Error::at(&log.folder))?;
    }
    Ok(())
}
