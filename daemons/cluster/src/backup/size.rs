//! Estimates the size of a backup before it is written.

use super::{
    error::BackupError,
    survey::{Holder, State, Survey},
};
use crate::disks::size;
use futures::future::join_all;
use quorate_engines::Engine;
use quorate_formats::backup;
use quorate_records::{deployed, states::States};
use std::path::Path;

/// The size of a backup of the platform whose state is in a folder.
pub(super) async fn expected_bytes(
    engine: &Engine,
    states: &States,
    folder: &Path,
) -> Result<u64, BackupError> {
    let database = match engine.records().bytes().await {
        Ok(Some(bytes)) => bytes,
        _ => {
            let versions =
                deployed::all(engine.store()).await?.into_iter().flat_map(|function| function.versions);
            versions.map(|version| version.bytes as u64).sum()
        }
    };
    let of_state = async |state: &State| match &state.holder {
        Holder::Group(set) => {
            // A replica sends its pages, which are not full, and have the module.
            let module = set.deployed.as_ref().map_or(0, |code| code.version.bytes as u64);
            (states.size(set).await / 4).saturating_mul(5).saturating_add(module)
        }
        Holder::Sleeper(set, _) => set.sleep.map_or(0, |sleep| sleep.bytes + sleep.answer_bytes),
        Holder::Backup => size(&backup::file(folder, state.function.name())),
        Holder::Nobody(_) => 0,
    };
    let survey = Survey::of(engine.store(), folder).await?;
    Ok(join_all(survey.states.values().map(of_state)).await.into_iter().fold(database, u64::saturating_add))
}
