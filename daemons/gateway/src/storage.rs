//! Refuses requests as the embedded database fills up, those of callers without a token first.

use crate::{api::Problem, problem::WithDetail};
use quorate_config::Config;
use quorate_engines::{records::Records, registry::EMBEDDED};
use quorate_process::machine::Disk;
use quorate_request::ProblemKind;
use std::{
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

/// How long a measurement is used.
const FRESH: Duration = Duration::from_millis(100);

/// From how many percent of the limit on a request is refused.
#[derive(Clone, Copy, Debug)]
pub(super) enum Priority {
    /// One of a stranger that would stay for `timeouts.keep`.
    KeptForStranger = 50,
    /// One of a stranger that is forgotten with its answer.
    Stranger = 75,
    Token = 100,
}

/// When the database was last measured, what it contained, and how much it may.
#[derive(Debug, Default)]
pub(super) struct Storage(Mutex<(Option<Instant>, Option<(u64, u64)>)>);

impl Storage {
    /// Checks that the database has room for a new request.
    pub(super) async fn check(
        &self,
        config: &Config,
        records: &dyn Records,
        priority: Priority,
    ) -> Result<(), Problem> {
        let known = || self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // One request measures, and the others go on with what is known.
        let is_due = {
            let (measured, _) = &mut *known();
            let is_due = measured.is_none_or(|at| at.elapsed() >= FRESH);
            *measured = if is_due { Some(Instant::now()) } else { *measured };
            is_due
        };
        if is_due && let Ok(Some(used)) = records.bytes().await {
            let disk = data_disk(config).map_or(u64::MAX, |disk| used.saturating_add(disk.free_bytes));
            let limit = disk.min(config.limits.database_bytes as u64);
            let had_room = known().1.replace((used, limit)).is_none_or(|(used, limit)| used < limit);
            if had_room && used >= disk {
                tracing::error!(data = %config.data.display(), "the disk of the data folder is full; refusing new requests");
            }
        }
        let Some((used, limit)) = known().1.filter(|(used, limit)| *used >= limit / 100 * priority as u64)
        else {
            return Ok(());
        };
        Err(ProblemKind::DatabaseFull.with(match priority {
            Priority::Token if limit < config.limits.database_bytes as u64 => "the disk of the data folder is full; make room on it, or wait until requests expire (timeouts.keep)".into(),
Priority::Token => format!(
                "the database contains {used} of {limit} bytes; wait until requests expire (timeouts.keep), or raise \
                 limits.database_bytes if the disk has room"
            ),
            _ => "the database has no more room for callers without a token (limits.database_bytes)".into(),
        }))
    }
}

/// The disk, if requests are stored there and its file system tells its space.
pub(super) fn data_disk(config: &Config) -> Option<Disk> {
    // The folder with the database may be a disk of its own.
    config.engines.uses(EMBEDDED).then(|| Disk::of(&config.data.join("platform")))?
}
