//! Where a year takes place.

use super::machine::Machine;
use quorate_gateway::api::ProcessStatus;
use std::time::Duration;
use tokio::sync::watch;

/// How a platform is reached at the moment.
#[derive(Clone, Debug, Default)]
pub(crate) struct Door {
    /// The URL of its gateway, unless it is stopped.
    pub(crate) url: Option<String>,
    /// How often it has gone back to a backup, and has thereby forgotten requests.
    pub(crate) setbacks: u32,
}

/// A platform, and the harm that can be done to it wherever it runs.
pub(crate) trait Site {
    /// The time limit for a repair, and for an outcome.
    const PATIENCE: Duration;

    /// The number of slow calls in a rush.
    const RUSH: usize;

    fn door(&self) -> watch::Receiver<Door>;

    /// Kills a process, and returns whether it was running.
    fn kill(&self, process: &ProcessStatus) -> bool;

    /// Kills replicas of one set at the same moment, and deletes their disks. Returns those that it has hit.
    fn lose_disks<'a>(&self, replicas: &[&'a ProcessStatus]) -> Vec<&'a ProcessStatus>;

    /// Whether all disks that were lost or damaged are out of use and gone.
    fn is_tidy(&self) -> bool;

    /// The machine, if the test controls its clock and files, and can stop the whole platform.
    fn machine(&self) -> Option<&Machine> {
        None
    }
}
