//! Watches that continue at another member when one fails.
//!
//! Each watch has its own stream. If the stream fails, the watch continues at another member, or at the same
//! one when it is available again, from the first revision that was not received completely.
//!
//! Two rules ensure that no change is missed or duplicated. First, answers are not fragmented, so all changes
//! of one revision are in the same answer, even if a transaction or the end of a lease changed several keys.
//! Second, a watch begins one revision *before* the first requested one and skips its changes. If the history
//! was compacted exactly at the requested revision, etcd may silently omit removals at that revision. With
//! the earlier beginning it returns an error instead.

use super::{
    change_buffer::{ChangeBuffer, TooSlow},
    members::{Failure, Kind, Members, Repetition},
    number, text,
};
use crate::store::{Change, Entry, Revision, StoreError, Watch};
use bytes::Bytes;
use etcd_client::{Error, Event, EventType, WatchOptions, WatchResponse, WatchStream};
use std::{sync::Arc, time::Duration};
use tonic::Status;

/// The pause after all members have failed to continue a watch.
const REST: Duration = Duration::from_millis(250);

/// The parameters of a watch.
pub(super) struct Watcher {
    pub(super) members: Arc<Members>,
    /// The prefix of all keys of the platform, which is removed from the reported keys.
    pub(super) platform: String,
    /// The prefix of the watched keys, without the platform's.
    pub(super) prefix: String,
    /// The first requested revision.
    pub(super) from: Revision,
}

/// A stream of changes.
struct Opened {
    stream: WatchStream,
    /// The member's revision at the beginning. Changes up to it happened before the watch.
    began: Revision,
    member: usize,
}

/// Why reading from a stream ended.
enum End {
    /// The receiver is gone.
    Unwanted,
    /// The stream failed. A new one replaces it.
    Broken(String),
    /// The watch failed. A new stream would not help.
    Told(StoreError),
}

impl Watcher {
    /// Starts the watch. A background task serves it until its receiver is dropped.
    pub(super) async fn start(self, capacity: usize) -> Result<Watch, Failure> {
        // Before the first change there is nothing to miss.
        let next = Revision(self.from.0.max(1));
        let opened = self.open(next).await?;
        let (change_buffer, watch) = ChangeBuffer::new(capacity);
        tokio::spawn(self.run(next, change_buffer, opened));
        Ok(watch)
    }

    async fn open(&self, next: Revision) -> Result<Opened, Failure> {
        let key = format!("{}{}", self.platform, self.prefix);
        let before = i64::try_from(next.0.saturating_sub(1).max(1)).unwrap_or(i64::MAX);
        let opened = self.members.ask_any(self.members.limit(), Repetition::Same, |client| {
            let key = key.clone();
            async move {
                let mut watches = client.watch_client().max_decoding_message_size(super::MESSAGE_BYTES_MAX);
                let options = WatchOptions::new()
                    .with_prefix()
                    .with_start_revision(before)
                    // With progress notifications, an idle watch can continue from a recent revision that was
                    // not compacted yet.
                    .with_progress_notify();
                let mut renewed = false;
                loop {
                    let mut stream = watches.watch(key.clone(), Some(options.clone())).await?;
                    let Some(created) = stream.message().await? else {
                        return Err(Error::WatchError("the stream ended before the first response".into()));
                    };
                    if !created.canceled() {
                        return Ok((stream, revision(&created)));
                    }
                    // Watches report an expired token in this way, other requests with a specific error.
                    if renewed {
                        return Err(Status::permission_denied(created.cancel_reason()).into());
                    }
                    client.refresh_token().await?;
                    renewed = true;
                }
            }
        });
        let (member, (stream, began)) = opened.await?;
        Ok(Opened { stream, began, member })
    }

    async fn run(self, mut next: Revision, mut change_buffer: ChangeBuffer, mut opened: Opened) {
        loop {
            let reason = match self.follow(&mut next, &mut change_buffer, opened).await {
                End::Unwanted => return,
                End::Broken(reason) => reason,
                End::Told(error) => return change_buffer.end(error).await,
            };
            tracing::debug!(prefix = self.prefix, revision = next.0, reason, "resuming a watch");
            opened = tokio::select! {
                () = change_buffer.feed() => return,
                opened = self.open_again(next) => match opened {
                    Ok(opened) => opened,
                    Err(error) => return change_buffer.end(error).await,
                },
            };
        }
    }

    /// Waits until a member continues the watch.
    async fn open_again(&self, next: Revision) -> Result<Opened, StoreError> {
        let mut said = false;
        loop {
            let failure = match self.open(next).await {
                Ok(opened) => return Ok(opened),
                Err(failure) => failure,
            };
            if matches!(failure.kind, Kind::Refused(_)) {
                return Err(failure.unavailable());
            }
            if !said {
                tracing::warn!(prefix = self.prefix, error = %failure, "a watch failed; retrying");
            }
            said = true;
            tokio::time::sleep(REST).await;
        }
    }

    /// Forwards the changes of a stream.
    async fn follow(&self, next: &mut Revision, change_buffer: &mut ChangeBuffer, mut opened: Opened) -> End {
        loop {
            let answer = tokio::select! {
                () = change_buffer.feed() => return End::Unwanted,
                () = self.members.have_left(opened.member) => return End::Broken("its member has failed a request".into()),
                answer = opened.stream.message() => answer,
            };
            let answer = match answer {
                Ok(Some(answer)) => answer,
                Ok(None) => return End::Broken("the stream ended".into()),
                Err(error) => return End::Broken(error.to_string()),
            };
            if answer.canceled() {
                return if answer.compact_revision() > 0 {
                    End::Told(StoreError::Compacted(self.at(*next)))
                } else {
                    End::Broken(answer.cancel_reason().into())
                };
            }
            for event in answer.events() {
                match self.change(event) {
                    Ok(change) if change.revision() >= *next => {
                        let since = change.revision() > opened.began;
                        change_buffer.push(change, since);
                    }
                    Ok(_) => {} // already reported, or not requested
                    Err(error) => return End::Told(error),
                }
            }
            // The answer is complete up to its last revision. An answer without changes contains the revision
            // up to which there are none.
            let seen = match answer.events().last() {
                Some(last) => last.kv().map_or(Revision(0), |kv| number(kv.mod_revision())),
                None => revision(&answer),
            };
            *next = (*next).max(seen.next());
            if change_buffer.settle() == Err(TooSlow) {
                return End::Told(StoreError::Compacted(*next));
            }
        }
    }

    /// The revision to report to the receiver, which may have requested all changes from 0 on.
    fn at(&self, next: Revision) -> Revision {
        if next.0 <= 1 { self.from } else { next }
    }

    fn change(&self, event: &Event) -> Result<Change, StoreError> {
        let kv = event.kv().ok_or_else(|| super::strange("a change of no key"))?;
        let (key, revision) = (text(&self.platform, kv.key())?, number(kv.mod_revision()));
        Ok(match event.event_type() {
            EventType::Put => Change::Put(Entry { key, value: Bytes::copy_from_slice(kv.value()), revision }),
            EventType::Delete => Change::Deleted { key, revision },
        })
    }
}

fn revision(answer: &WatchResponse) -> Revision {
    super::revision(answer.header())
}
