//! The current versions of called functions, which the gateway remembers for a moment.

use quorate_engines::store::{Store, StoreError};
use quorate_records::deployed::{FunctionRecord, KnownFunctions};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};

/// How long a version that another gateway has replaced may still be called.
const FRESH: Duration = Duration::from_millis(100);
/// The most functions that are remembered.
const MOST: usize = 1024;

/// Spares most calls of deployed functions a look into the store.
#[derive(Debug, Default)]
pub(super) struct Callees {
    known: Mutex<Known>,
    functions: KnownFunctions,
}

#[derive(Debug, Default)]
struct Known {
    /// By name, with the time until which they count as current.
    current: BTreeMap<String, (Instant, Arc<FunctionRecord>)>,
    /// How often this gateway has changed functions. What was read before a change is not remembered after it.
    changes: u64,
}

impl Callees {
    /// The record of the function that a name calls.
    pub(super) async fn record(
        &self,
        store: &dyn Store,
        name: &str,
    ) -> Result<Option<Arc<FunctionRecord>>, StoreError> {
        let now = Instant::now();
        let changes = {
            let known = self.known();
            if let Some((until, deployed)) = known.current.get(name)
                && now < *until
            {
                return Ok(Some(Arc::clone(deployed)));
            }
            known.changes
        };
        let deployed =
            self.functions.find(store, name).await?.filter(|deployed| deployed.callee(name).is_some());
        let mut known = self.known();
        if let Some(deployed) = &deployed
            && known.changes == changes
        {
            if known.current.len() >= MOST {
                known.current.clear();
            }
            known.current.insert(name.to_owned(), (now + FRESH, Arc::clone(deployed)));
        }
        Ok(deployed)
    }

    /// Why one of the functions that were just found can't answer until an operator acts.
    pub(super) fn stopped<'a>(&self, mut names: impl Iterator<Item = &'a String>) -> Option<String> {
        names.find_map(|name| self.known().current.get(name)?.1.stopped.clone())
    }

    /// Forgets all functions, because this gateway has changed one.
    pub(super) fn forget(&self) {
        let mut known = self.known();
        known.current.clear();
        known.changes += 1;
    }

    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_engines::{Durability, sqlite};
    use quorate_records::deployed::{self, ExportedFunction, NewEnvironment, NewVersion};
    use quorate_request::FunctionLimits;

    #[tokio::test]
    async fn a_new_version_is_current_at_once_where_it_was_deployed_and_soon_elsewhere() {
        let folder = tempfile::tempdir().expect("a folder");
        let engine = sqlite::open(&folder.path().join("db"), Durability::Process).expect("opens");
        let store = engine.store();
        let deploy = async |module: &'static [u8]| {
            let new = NewVersion {
                amends: None,
                rule: 2,
                function: ExportedFunction::default(),
                functions: Vec::new(),
                settings: Default::default(),
                switch: Default::default(),
                limits: FunctionLimits::default(),
                environment: NewEnvironment::default(),
                module: &Bytes::from_static(module),
            };
            deployed::deploy(&engine, "price", &new).await.expect("stored").current
        };
        let (here, elsewhere) = (Callees::default(), Callees::default());
        let current = async |callees: &Callees| {
            let deployed = callees.record(store, "price").await.expect("the store answers");
            deployed.map(|deployed| deployed.current)
        };
        assert_eq!(current(&here).await, None);
        for module in [&b"first"[..], b"second"] {
            let version = deploy(module).await;
            here.forget();
            assert_eq!(current(&here).await, Some(version));
            while current(&elsewhere).await != Some(version) {
                tokio::task::yield_now().await;
            }
        }
    }
}
