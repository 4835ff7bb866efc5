//! What a backup takes from a store that is no file. Requests, queues and logs stay with their engines.

use quorate_engines::{
    Engine,
    store::{Entry, Store, StoreError},
};
use quorate_records::{
    actions::ACTIONS,
    deployed::{self, FunctionRecord},
    set::{CONDEMNED, DESIRED, LOST, SETS},
    states::STATES,
    triggers::{DEAD_LETTERS, FAILED_MESSAGES},
};

/// The records of functions, states, worker sets, dead letters and actions.
pub(super) struct Metadata {
    functions: Vec<FunctionRecord>,
    entries: Vec<Entry>,
}

impl Metadata {
    /// This is quick, because it leaves out the modules.
    pub(super) async fn read(store: &dyn Store) -> Result<Self, StoreError> {
        let (functions, mut entries) = (deployed::ever(store).await?, Vec::new());
        for prefix in [CONDEMNED, LOST, STATES, SETS, DESIRED, DEAD_LETTERS, FAILED_MESSAGES, ACTIONS] {
            entries.extend(store.list(prefix).await?.0);
        }
        Ok(Self { functions, entries })
    }

    /// Writes the records with their modules and variables, the functions last. Returns what is missing, in words.
    pub(super) async fn copy(self, from: &Engine, to: &Engine) -> Result<Vec<String>, StoreError> {
        for Entry { key, value, .. } in self.entries {
            to.store().put(&key, value, None).await?;
        }
        let incomplete = deployed::copy(&self.functions, from, to).await?;
        Ok(incomplete
            .into_iter()
            .map(|name| format!("it lacks the module or the variables of a version of `{name}`"))
            .collect())
    }
}
