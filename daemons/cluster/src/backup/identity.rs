//! Which platform has taken a backup, and from which one that descends.
//!
//! A platform that starts on a backup, or on a copy of a data folder, is another platform: its original may still be running. So
//! it prunes only its own backups, and a drill's backups can be told from the real ones.

use super::{
    error::{BackupError, writing},
    files::PLACE,
};
use quorate_engines::{clock, store::Store};
use quorate_records::{
    deployed::sha256,
    restore::{Ancestor, Restore},
};
use quorate_transport::write_durably;
use std::{fs, path::Path};

/// The file in the folder of a platform's state that has its [`Ancestor`].
const ANCESTOR: &str = "ancestor.json";

/// The identity of a platform.
pub(super) struct Identity {
    /// What tells it from all others.
    pub(super) source: String,
    pub(super) ancestor: Option<Ancestor>,
}

/// The short name of the platform with this [`Identity::source`].
pub(super) fn id_of(source: &str) -> String {
    sha256(source.as_bytes())[..8].to_owned()
}

/// The ancestor of a platform that starts now.
pub(super) fn ancestor(source: &str, taken_ms: Option<u64>) -> Ancestor {
    Ancestor { platform: id_of(source), taken_ms, began_ms: clock::epoch_ms() }
}

impl Identity {
    /// A platform with an ancestor may have that one's place, or its key.
    fn new(place: String, ancestor: Option<Ancestor>) -> Self {
        let began = ancestor.as_ref().map(|ancestor| format!("since {}", ancestor.began_ms));
        Self { source: place + &began.unwrap_or_default(), ancestor }
    }

    /// That of the platform whose state is in a folder.
    pub(super) fn of_folder(state: &Path) -> Self {
        let ancestor =
            fs::read(state.join(ANCESTOR)).ok().and_then(|json| serde_json::from_slice(&json).ok());
        Self::new(fs::read_to_string(state.join(PLACE)).unwrap_or_default(), ancestor)
    }

    /// That of the cluster whose service has this private key.
    pub(super) async fn of_cluster(store: &dyn Store, key: &[u8]) -> Result<Self, BackupError> {
        let ancestor = Restore::of(store).await?.and_then(|restore| restore.ancestor);
        Ok(Self::new(sha256(&[b"source", key].concat()), ancestor))
    }
}

/// Gives the platform in a folder another identity.
pub(super) fn descend(state: &Path, ancestor: &Ancestor) -> Result<(), BackupError> {
    let json = serde_json::to_vec(ancestor).expect("it is plain data");
    write_durably(&state.join(ANCESTOR), &json, true).map_err(writing(state))
}

/// The same for the copy of a data folder, while its file [`PLACE`] is still that of the original.
///
/// # Errors
/// When the folder can't be written.
pub fn note_copy(state: &Path) -> Result<(), BackupError> {
    descend(state, &ancestor(&Identity::of_folder(state).source, None))
}
