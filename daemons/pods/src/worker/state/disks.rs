//! Decides whether the disks of the replicas have room for a migration or a restore.

use quorate_process::machine::{Claim, RESERVE_BYTES, megabytes};
use quorate_transport::pod::PodSpec;
use std::path::{Path, PathBuf};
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

/// The room for one migration or restore. Others can have it again when this is dropped.
pub(super) enum Room {
    Shared {
        claim: Claim,
        replicas: u64,
    },
    /// The last report follows what the replicas write only slowly, so the work keeps to the first one.
    Volumes {
        first: Option<u64>,
        told: watch::Receiver<Option<u64>>,
    },
}

/// The size of a migration or a restore.
#[derive(Clone, Copy)]
pub(super) struct Work {
    /// The bytes that it adds to the state.
    pub(super) added: u64,
    /// Those of the former state that it sets aside, once on each disk.
    pub(super) copied: u64,
}

/// How much room some work has lacked.
#[derive(Clone, Copy)]
pub(super) struct Shortage {
    room: u64,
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
                let platform = folder.ancestors().find(|it| it.ends_with("sets")).and_then(Path::parent);
                Room::Shared { claim: Claim::new(platform.unwrap_or(folder), folder), replicas: *replicas }
            }
            Self::Volumes(told) => Room::Volumes { first: *told.borrow(), told: told.clone() },
        }
    }
}

impl Work {
    /// Its room for so many replicas, if they have stored some of its bytes already.
    fn room(self, replicas: u64, stored: u64) -> u64 {
        (self.added.saturating_mul(STORED) - stored).saturating_mul(replicas).saturating_add(self.copied)
    }
}

impl Room {
    /// Makes sure that work fits, of whose added bytes the replicas have stored some already.
    pub(super) fn admit(&self, work: Work, stored: u64) -> Result<(), Shortage> {
        match self {
            Self::Shared { claim, replicas } => claim
                .set(work.room(*replicas, stored))
                .map_err(|room| Shortage { room: room + stored * replicas, replicas: Some(*replicas) }),
            Self::Volumes { first, .. } => first
                .filter(|room| *room < work.room(1, 0))
                .map_or(Ok(()), |room| Err(Shortage { room, replicas: None })),
        }
    }

    /// Whether only what has to stay free for calls is left.
    pub(super) fn is_used_up(&self) -> bool {
        match self {
            Self::Shared { claim, .. } => claim.disk().is_some_and(|disk| disk.room_bytes() == 0),
            Self::Volumes { told, .. } => *told.borrow() == Some(0),
        }
    }
}

impl Shortage {
    pub(super) fn refusal(self, what: &str, work: Work) -> String {
        let needed = megabytes(work.room(self.replicas.unwrap_or(1), 0));
        let place = if self.replicas.is_some() { "the disk" } else { "the volume of each replica" };
        format!(
            "{what} needs {needed} on {place}, which has room for {} besides other large work and the {} that stay free for \
             calls; make room, and try again",
            megabytes(self.room),
            megabytes(RESERVE_BYTES),
        )
    }
}
