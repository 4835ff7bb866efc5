//! Hands out the log.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    time::{Instant, sleep},
};

use super::{
    Error,
    directory::Directory,
    log::{Cursor, Found, Log},
    vouched::Vouched,
};
use crate::{entry::Entry, replica::Readiness, runtime::ReplicaStatus};

/// How long a ready replica may be behind a position that came from another one.
const LAG_MAX: Duration = Duration::from_secs(10);

/// Reads [the log](super#the-log) of a group.
#[derive(Debug)]
pub struct Follower {
    position: u64,
    source: Source,
}

#[derive(Debug)]
enum Source {
    Group(Vouched),
    Replica(Local),
}

#[derive(Debug)]
struct Local {
    log: Arc<Log>,
    status: watch::Receiver<ReplicaStatus>,
    cursor: Cursor,
    /// The number of the log's discards that do not concern this follower.
    discards: usize,
    /// The first entry before its position that may have been wrong when it was read, also by a former process.
    wrong: Option<u64>,
    beyond_since: Option<Instant>,
}

impl Follower {
    pub(super) fn of_group(directory: &Arc<Directory>, position: u64) -> Self {
        Self { position, source: Source::Group(Vouched::new(directory, position)) }
    }

    pub(super) fn of_replica(log: Arc<Log>, status: watch::Receiver<ReplicaStatus>, position: u64) -> Self {
        let discards = log.discards();
        let read = discards.iter().filter(|doubted| doubted.start < position && position <= doubted.end);
        let local = Local {
            wrong: read.map(|doubted| doubted.start).min(),
            discards: discards.len(),
            log,
            status,
            cursor: Cursor::default(),
            beyond_since: None,
        };
        Self { position, source: Source::Replica(local) }
    }

    /// The position of the next entry.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// Waits for the next entries, also while the replicas are down, and returns at least one. Cancelling it loses none.
    ///
    /// # Errors
    /// [`Error::TooLate`], [`Error::BeyondEnd`] and [`Error::Forbidden`]; from a local replica also [`Error::Stopped`] and
    /// [`Error::Diverged`]. The position stays as it is.
    pub async fn next(&mut self) -> Result<Vec<Entry>, Error> {
        let entries = match &mut self.source {
            Source::Group(vouched) => vouched.next().await?,
            Source::Replica(local) => local.next(self.position).await?,
        };
        self.position += entries.len() as u64;
        Ok(entries)
    }
}

impl Local {
    async fn next(&mut self, position: u64) -> Result<Vec<Entry>, Error> {
        let mut changes = self.log.changes();
        loop {
            if self.status.has_changed().is_err() || self.status.borrow().replaced {
                return Err(Error::Stopped);
            }
            let discards = self.log.discards();
            let starts = discards[self.discards..].iter().map(|doubted| doubted.start).chain(self.wrong);
            if let Some(wrong) = starts.min().filter(|wrong| *wrong < position) {
                return Err(Error::Diverged(wrong));
            }
            self.discards = discards.len();
            match self.log.find(position, &mut self.cursor).await.map_err(Error::at(&self.log.folder))? {
                _ if self.log.discards().len() > self.discards => continue,
                Found::Entries { entries, .. } => return Ok(entries),
                Found::Hole { lost_before: first, .. } if position < first => {
                    return Err(Error::TooLate { position, first });
                }
                Found::End(end) if position > end && self.status.borrow().readiness == Readiness::Ready => {
                    if self.beyond_since.get_or_insert_with(Instant::now).elapsed() >= LAG_MAX {
                        return Err(Error::BeyondEnd { position, end });
                    }
                }
                _ => self.beyond_since = None,
            }
            tokio::select! {
                _ = changes.changed() => {}
                _ = self.status.wait_for(|_| false) => {}
                () = sleep(LAG_MAX / 10) => {}
            }
        }
    }
}
