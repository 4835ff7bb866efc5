//! Everything in one SQLite file.

use super::registration::{Part, Parts, Registration, Setup};
use crate::{engine::Engine, failure::Failure, sqlite};

pub(super) const SQLITE: Registration = Registration {
    name: "sqlite",
    parts: &[Part::Queues, Part::Records, Part::Store],
    settings: &[],
    lease: None,
    open: Some(|setup| Box::pin(open(setup))),
};

async fn open(Setup { folder, durability, .. }: Setup<'_>) -> Result<Parts, Failure> {
    std::fs::create_dir_all(folder)
        .map_err(|error| format!("can't create the folder {}: {error}", folder.display()))?;
    let engine = sqlite::open(&folder.join(sqlite::FILE), durability)?;
    let Engine { queues, records, store, transactions, .. } = Engine::clone(&engine);
    Ok(Parts { queues: Some(queues), records: Some(records), store: Some(store), transactions })
}
