//! Backups of a platform. A backup is a data folder with snapshots in place of journals, and with a manifest.
//!
//! `take` writes one, for which `survey` finds the states and `size` estimates the room. `manifest` describes it, `identity` says
//! whose it is, `verify` checks it, `start` prepares it for a platform, and `schedule` takes and removes backups regularly.
//!
//! `vault` keeps such folders in S3. A `repository` is either that or a folder, and has a `listing`. For a cluster, `metadata` copies
//! its store into the backup's database, and `restore` copies it back.

mod error;
mod files;
mod identity;
mod listing;
mod manifest;
mod metadata;
mod repository;
mod restore;
mod schedule;
mod size;
mod sleepers;
mod start;
mod summoned;
mod survey;
mod take;
mod vault;
mod verify;

pub use error::BackupError;
pub use files::{PLACE, state_folder};
pub use identity::note_copy;
pub use listing::{LATEST, Listing, find};
pub use manifest::{Manifest, SavedState};
pub use repository::Repository;
pub(crate) use restore::{await_states, remove_snapshots, restore};
pub use schedule::{check_settings, take_next, upload};
pub(crate) use schedule::{take_regularly, upload_regularly};
pub use start::{check_finished, is_backup, prepare_folder, prepare_store};
pub use take::take;
pub use vault::Vault;
pub use verify::verify;
