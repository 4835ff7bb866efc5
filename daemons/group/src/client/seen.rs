//! Refuses a history that does not continue the one that this client has seen, as after a restore of most members' disks.
//!
//! A verdict names the end of the log, but no entry before it. So the client asks f + 1 members for the entry with which the log
//! ended before. It does so after each pause in the answers, because members can't go back to old disks without one.

use super::{BRIEFLY, Client, lock};
use crate::{
    Error, Head,
    directory::Listing,
    disk::{read_json, write_file},
    testimony::{Mark, Question},
    text::pretty,
};
use quorate_formats::hex;
use std::{path::Path, time::Duration};
use tokio::time::{Instant, timeout};

/// Less time than members need to restart. The end of the log is also written to its file this often.
const PAUSE: Duration = Duration::from_secs(1);

/// The longest log that the members have vouched for.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Seen {
    pub(super) head: Option<Head>,
    /// When a verdict has last agreed with it.
    agreed: Option<Instant>,
    /// The end that the file has, and when it was written.
    written: Option<(Head, Instant)>,
}

/// The first one, unless the other is longer.
fn longer(one: Option<Head>, other: Option<Head>) -> Option<Head> {
    other.into_iter().chain(one).max_by_key(|head| head.length)
}

pub(super) fn write(path: &Path, listing: &Listing) {
    if let Err(error) = write_file(path, pretty(listing).as_bytes(), true) {
        tracing::warn!(%error, "can't remember the group's members and the end of its log");
    }
}

impl Client {
    /// Accepts the end of the log in a verdict, unless it contradicts the one that was seen before the call was sent.
    pub(super) async fn follow(&self, before: Option<Head>, end: Head) -> Result<(), Error> {
        let goes_on = lock(&self.seen).agreed.is_some_and(|agreed| agreed.elapsed() < PAUSE);
        if let Some(before) =
            before.filter(|before| *before != end && !(goes_on && end.length > before.length))
        {
            match timeout(BRIEFLY, self.continues(before, end)).await {
                Ok(Ok(false)) => return Err(self.rewound(before)),
                // The members refuse if they have pruned the entry, or run the first version.
                Ok(Ok(true) | Err(Error::Invalid(_))) => {}
                Ok(Err(_)) | Err(_) => return Ok(()), // the next call asks again
            }
        }
        let mut seen = lock(&self.seen);
        (seen.head, seen.agreed) = (longer(seen.head, Some(end)), Some(Instant::now()));
        let is_due = seen.written.is_none_or(|(_, written)| written.elapsed() >= PAUSE);
        drop(seen);
        if is_due {
            self.remember_head();
        }
        Ok(())
    }

    /// Whether today's log continues the one that ended at `before`.
    async fn continues(&self, before: Head, end: Head) -> Result<bool, Error> {
        // A call that was sent again has its first verdict.
        let end = if end.length < before.length { self.ping().await?.verdict().head } else { end };
        let Some(last) = before.length.checked_sub(1).filter(|_| end.length > before.length) else {
            return Ok(before == end || before.length == 0);
        };
        Ok(self.poll::<Mark>(Question::Entry(last), None).await?.0 == before)
    }

    fn rewound(&self, before: Head) -> Error {
        let forget = self
            .memory
            .as_ref()
            .map_or("start another client".into(), |path| format!("delete {}", path.display()));
        Error::Rewound(format!(
            "the group has lost a part of its history: its log is no continuation of the {} entries that this client has seen, which \
             end with the hash {}. Most members may run on old copies of their disks. Ask the parties to put the latest ones back; \
             if they go on with this log instead, {forget}",
            before.length,
            hex::encode(&before.hash)
        ))
    }

    /// Writes the end of the log to the file, if that is news.
    fn remember_head(&self) {
        let mut seen = lock(&self.seen);
        let is_news = |head: &Head| seen.written.is_none_or(|(written, _)| written != *head);
        let (Some(path), Some(head)) =
            (&self.memory, seen.head.filter(|head| seen.agreed.is_some() && is_news(head)))
        else {
            return;
        };
        seen.written = Some((head, Instant::now()));
        drop(seen);
        // Another process may have learnt more meanwhile.
        let directory = self.directory();
        let stored =
            read_json::<Listing>(path, "a directory").ok().filter(|stored| stored.group == directory.name());
        let known = stored.unwrap_or_else(|| directory.listing());
        if longer(known.head, Some(head)) != known.head {
            write(path, &Listing { head: Some(head), ..known });
        }
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.remember_head();
    }
}
