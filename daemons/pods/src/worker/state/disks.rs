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

impl Room {
    /// Makes sure that work fits which adds `bytes` to the state, and of which the replicas have stored some already.
    pub(super) fn admit(&self, bytes: u64, stored: u64) -> Result<(), Shortage> {
        let needed = bytes.saturating_mul(STORED);
        match self {
            Self::Shared { claim, replicas } => claim
                .set((needed - stored).saturating_mul(*replicas))
                .map_err(|room| Shortage { room: room + stored * replicas, replicas: Some(*replicas) }),
            Self::Volumes { first, .. } => first
                .filter(|room| *room < needed)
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
    /// The refusal of work that would add so many bytes to the state.
    pub(super) fn refusal(self, work: &str, bytes: u64) -> String {
        let needed = megabytes(bytes.saturating_mul(STORED * self.replicas.unwrap_or(1)));
        let place = if self.replicas.is_some() { "the disk" } else { "the volume of each replica" };
        format!(
            "{work} needs {needed} on {place}, which has room for {} besides other large work and the {} that stay free for \
             calls; make room, and try again",
            megabytes(self.room),
            megabytes(RESERVE_BYTES),
        )
    }
}
