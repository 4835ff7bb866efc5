//! Decides whether the disks of the replicas have room for a migration or a restore.

use quorate_process::machine::{Disk, RESERVE_BYTES, megabytes};
use quorate_transport::pod::PodSpec;
use std::path::PathBuf;
use tokio::sync::watch;

/// How often a replica may have each byte of a second state on its disk: in the journal or in a page that is not cleaned yet,
/// and in its page.
const STORED: u64 = 2;

/// Where the replicas of a state have their journals.
pub(in crate::worker) enum Disks {
    /// All are on the disk of this folder.
    Shared { folder: PathBuf, replicas: u64 },
    /// Each has a volume, and the cluster service tells their room.
    Volumes(watch::Receiver<Option<u64>>),
}

/// The room at the beginning of some work.
#[derive(Clone, Copy)]
pub(super) struct Room {
    /// `None` if nobody tells.
    bytes: Option<u64>,
    /// How many replicas share it; `None` for volumes.
    replicas: Option<u64>,
}

impl Disks {
    pub(in crate::worker) fn new(spec: &PodSpec, volumes: Option<watch::Receiver<Option<u64>>>) -> Self {
        let shared = || Self::Shared { folder: spec.data.clone(), replicas: spec.replicas().into() };
        volumes.map_or_else(shared, Self::Volumes)
    }

    pub(super) fn room(&self) -> Room {
        match self {
            Self::Shared { folder, replicas } => {
                Room { bytes: Disk::of(folder).map(Disk::room_bytes), replicas: Some(*replicas) }
            }
            Self::Volumes(told) => Room { bytes: *told.borrow(), replicas: None },
        }
    }
}

impl Room {
    /// Refuses work that adds so many bytes to the state, if they may not fit.
    pub(super) fn admit(self, work: &str, bytes: u64) -> Result<(), String> {
        let needed = bytes.saturating_mul(STORED * self.replicas.unwrap_or(1));
        let Some(room) = self.bytes.filter(|room| *room < needed) else { return Ok(()) };
        let place = if self.replicas.is_some() { "the disk" } else { "the volume of each replica" };
        Err(format!(
            "{work} needs at least {} on {place}, which has room for {} besides the {} that stay free for calls; make room, and \
             try again",
            megabytes(needed),
            megabytes(room),
            megabytes(RESERVE_BYTES),
        ))
    }
}
