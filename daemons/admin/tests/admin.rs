//! The admin over an engine that can become unavailable.

use crate::flaky::Flaky;
use quorate_admin as admin;
use quorate_config::{Config, Durability, Replication};
use quorate_dag::BuiltIn;
use quorate_engines::{
    sqlite,
    store::{Change, Revision},
};
use quorate_records::{
    fault::{FAULTS, Fault},
    set::{MemberState, SetRecord, SetState},
};
use quorate_transport::network::Network;
use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};
use tokio::sync::watch;

const PATIENCE: Duration = Duration::from_secs(20);

#[tokio::test]
async fn an_admin_publishes_faults_after_its_store_was_unavailable() {
    let folder = tempfile::tempdir().unwrap();
    let away = Arc::new(AtomicBool::new(true));
    let (refused, _) = watch::channel(0);
    let sqlite = sqlite::open(&folder.path().join("quorate.db"), Durability::Process).unwrap();
    let mut faults = sqlite.store().watch(FAULTS, Revision(1)).await.unwrap();
    let mut set = SetRecord::new("add-0", BuiltIn::Add.into(), Replication::None);
    (set.state, set.worker.state) = (SetState::Paused, MemberState::Down);
    sqlite.store().put("sets/add-0", serde_json::to_vec(&set).unwrap().into(), None).await.unwrap();

    let engine = Flaky { engine: sqlite, away: away.clone(), refused }.into_engine();
    let (end, shutdown) = watch::channel(false);
    // On a single thread, the admin's first access fails before the store is available again.
    let running = tokio::spawn(admin::run(Arc::new(Config::default()), engine, Network::plain(), shutdown));
    tokio::task::yield_now().await;
    away.store(false, Ordering::SeqCst);
    let change = tokio::time::timeout(PATIENCE, faults.recv()).await.expect("in time").unwrap().unwrap();
    let Change::Put(entry) = change else { panic!("{change:?}") };
    let fault: Fault = serde_json::from_slice(&entry.value).unwrap();
    assert_eq!((fault.kind, fault.pod.as_str()), (1, "add-0-worker"));
    end.send_replace(true);
    running.await.unwrap();
}
