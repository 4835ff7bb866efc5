//! Backups of a platform on one machine. A backup is a data folder with snapshots in place of journals, and with a manifest.
//!
//! `take` writes one, for which `survey` finds the states. `manifest` describes it, `verify` checks it, `start` prepares it for a
//! platform, and `schedule` takes and removes backups regularly.

mod error;
mod files;
mod manifest;
mod schedule;
mod start;
mod survey;
mod take;
mod verify;

pub use error::BackupError;
pub use files::{PLACE, state_folder};
pub use manifest::{Manifest, SavedState};
pub(crate) use schedule::take_regularly;
pub use start::{check_finished, is_backup, prepare_folder, prepare_store};
pub use take::take;
pub use verify::verify;
