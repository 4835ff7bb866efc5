//! Compacts etcd's history. By default, etcd keeps every value that a key ever had, and refuses writes when they have
//! reached its quota.
//!
//! Every daemon does this on its own. Each compacts only what was already there one period ago, so they need no
//! agreement.

use super::members::{Failure, Kind, Members, Repetition};
use etcd_client::ResponseHeader;
use std::{sync::Arc, time::Duration};
use tonic::Code;

/// Compacts what is older than `period`, once in each period. `key` is any key that the client may read. Never returns.
pub(super) async fn run(members: Arc<Members>, key: String, period: Duration) {
    let current = || async {
        let read = members.ask(members.limit(), Repetition::Same, |mut client| {
            let key = key.clone();
            async move { client.get(key, None).await }
        });
        // If etcd does not answer, the daemon's other requests report it.
        read.await.ok().and_then(|read| read.header().map(ResponseHeader::revision))
    };
    loop {
        if let Some(revision) = aged(current(), period).await
            && let Err(error) = compact(&members, revision).await
        {
            tracing::warn!(%error, "can't compact the history of etcd; if etcd does that itself, set `etcd.history` to \"all\"");
        }
    }
}

/// Reads the current revision, and returns it when it is at least as old as `period`.
async fn aged(current: impl Future<Output = Option<i64>>, period: Duration) -> Option<i64> {
    let revision = current.await;
    tokio::time::sleep(period).await;
    revision
}

async fn compact(members: &Members, revision: i64) -> Result<(), Failure> {
    let compacted = members.ask(members.limit(), Repetition::Same, |mut client| async move {
        client.compact(revision, None).await.map(drop)
    });
    match compacted.await {
        // Another daemon, or etcd itself, has already compacted this revision.
        Err(failure) if failure.kind == Kind::Refused(Code::OutOfRange) => Ok(()),
        compacted => compacted,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::{Instant, sleep};

    #[tokio::test(start_paused = true)]
    async fn a_revision_is_kept_for_a_whole_period_after_a_slow_read() {
        // The revision of this etcd grows by one in each second.
        let began = Instant::now();
        let revision = || i64::try_from(began.elapsed().as_secs()).ok();
        let read = async {
            sleep(Duration::from_secs(7)).await;
            revision()
        };
        assert_eq!((aged(read, Duration::from_secs(60)).await, revision()), (Some(7), Some(67)));
    }
}
