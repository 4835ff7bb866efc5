//! The store in etcd: the conformance tests on one member, on three members, and on three members whose
//! leader is killed during each test; and faults of members and connections.
#![cfg(feature = "etcd")]

mod compaction;
mod faults;
mod leader_killing_store;
mod watches;

use crate::servers::etcd::Etcd;
use leader_killing_store::LeaderKillingStore;
use quorate_engines::Durability;
use quorate_engines::{
    Engine,
    clock::SystemClock,
    conformance::EngineUnderTest,
    sqlite,
    store::{
        Store,
        etcd::{EtcdOptions, EtcdStore},
    },
};
use std::sync::Arc;
use tokio::sync::RwLock;

/// The number of changes by which a watch may fall behind in these tests.
const CAPACITY: u32 = 200;

async fn connect(etcd: &Etcd) -> EtcdStore {
    let options = EtcdOptions { watch_capacity: CAPACITY as usize, ..EtcdOptions::new(etcd.endpoints()) };
    EtcdStore::connect(options).await.expect("it answers")
}

/// An engine with this store, and with its queues and records in this folder.
fn on_etcd(store: impl Store, folder: &tempfile::TempDir) -> Arc<Engine> {
    let rest = sqlite::open(&folder.path().join("quorate.db"), Durability::Process).expect("it opens");
    Arc::new(Engine { store: Arc::new(store), ..Engine::clone(&rest) })
}

fn subject(store: impl Store, etcd: Arc<RwLock<Etcd>>) -> EngineUnderTest {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let compacted = Arc::clone(&etcd);
    EngineUnderTest {
        engine: on_etcd(store, &folder),
        time: Box::new(SystemClock::default()),
        too_large: 0,
        changes_kept: CAPACITY,
        compact: Some(Box::new(move || {
            let etcd = Arc::clone(&compacted);
            Box::pin(async move {
                let etcd = etcd.read_owned().await;
                // Compacts up to the revision before the newest one, because it depends on the newest change
                // whether a watch can start from the compacted revision.
                let compact = move || etcd.compact(etcd.revision() - 1);
                tokio::task::spawn_blocking(compact).await.expect("it compacts");
            })
        })),
        keep: Box::new((folder, etcd)),
    }
}

async fn unharmed(members: usize) -> EngineUnderTest {
    let etcd = Etcd::start(members);
    subject(connect(&etcd).await, Arc::new(RwLock::new(etcd)))
}

async fn losing_its_leader() -> EngineUnderTest {
    let etcd = Etcd::start(3);
    let store = connect(&etcd).await;
    let etcd = Arc::new(RwLock::new(etcd));
    subject(LeaderKillingStore::new(store, Arc::clone(&etcd)), etcd)
}

mod one_member {
    quorate_engines::store_conformance!(super::unharmed(1));
}

mod three_members {
    quorate_engines::store_conformance!(super::unharmed(3));
}

mod a_leader_that_is_killed {
    quorate_engines::store_conformance!(super::losing_its_leader());
}
