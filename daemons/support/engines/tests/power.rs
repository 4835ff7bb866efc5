//! What survives a power failure: when callers of the embedded engine hear of their writes, and what happens if the disk
//! loses some.

use crate::sqlite::{LEASE, outcome, queue, record, soon};
use quorate_engines::{
    Conclusion, Durability, Engine, StepError,
    records::{Created, Finished, RecordsError},
    sqlite::{self, Options},
};
use std::{
    fs::File,
    io,
    pin::pin,
    sync::{
        Arc, Condvar, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};
use uuid::Uuid;

/// The syncs that may end, and whether one waits for that.
static SYNCS: Mutex<(u32, bool)> = Mutex::new((u32::MAX, false));
static ALLOWED: Condvar = Condvar::new();

/// A disk that syncs when the test allows it.
fn slow(_: &File) -> io::Result<()> {
    let mut syncs = SYNCS.lock().expect("no panic");
    syncs.1 = true;
    let mut syncs = ALLOWED.wait_while(syncs, |(allowed, _)| *allowed == 0).expect("no panic");
    *syncs = (syncs.0 - 1, false);
    Ok(())
}

fn allow(count: u32) {
    SYNCS.lock().expect("no panic").0 = count;
    ALLOWED.notify_all();
}

/// Lets all syncs end with the test, also if it fails.
struct Finally;

impl Drop for Finally {
    fn drop(&mut self) {
        allow(u32::MAX);
    }
}

const UNDONE: &str = "a write was acknowledged that a power failure would undo";

/// Checks that a write is not acknowledged while its sync waits.
async fn is_open(mut write: impl Future + Unpin) {
    let mut sync_waits = false;
    while !sync_waits {
        sync_waits = matches!(*SYNCS.lock().expect("no panic"), (0, true));
        tokio::select! {
            biased;
            _ = &mut write => panic!("{UNDONE}"),
            () = tokio::task::yield_now() => {}
        }
    }
}

#[tokio::test]
async fn requests_are_received_before_their_sync_and_acknowledged_after_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let options = Options { sync: slow, ..Options::new(Durability::Disk) };
    let engine = sqlite::open_with(&folder.path().join("db"), options).expect("it opens");
    let (inbound, outbound) = (queue(&engine, "inbound").await, queue(&engine, "outbound").await);
    let _finally = Finally;
    for is_repeatable in [false, true] {
        allow(0);
        let id = Uuid::now_v7();
        // Like a scheduler, it waits already when the request comes.
        let mut receiving = pin!(inbound.receive(1, LEASE, LEASE));
        let mut accepting = pin!(engine.accept(record(id), &*inbound, "go".into()));
        let received = tokio::select! {
            biased;
            received = &mut receiving => received.expect("received"),
            _ = &mut accepting => panic!("{UNDONE}"),
        };
        is_open(&mut accepting).await;
        allow(1);
        assert_eq!(soon(accepting).await.expect("accepted"), Created::New);

        let end = Conclusion {
            id,
            outcome: &outcome("8"),
            receipt: None,
            is_repeatable,
            outbound: &*outbound,
            announcement: "done".into(),
            inbound: &*inbound,
            handle: &received[0].handle,
        };
        let mut ending = pin!(engine.conclude(end));
        if !is_repeatable {
            is_open(&mut ending).await;
            allow(1);
        }
        assert_eq!(soon(ending).await.expect("concluded"), Finished::First);
    }
}

#[tokio::test]
async fn nothing_is_written_after_the_disk_has_lost_a_write() {
    static IS_BROKEN: AtomicBool = AtomicBool::new(false);
    let sync = |log: &File| match IS_BROKEN.load(Ordering::Relaxed) {
        true => Err(io::Error::other("the disk is gone")),
        false => log.sync_data(),
    };
    let folder = tempfile::tempdir().expect("a folder");
    let open = || {
        let options = Options { sync, ..Options::new(Durability::Disk) };
        sqlite::open_with(&folder.path().join("db"), options).expect("it opens")
    };
    let accept = async |engine: &Arc<Engine>| {
        let inbound = queue(engine, "inbound").await;
        soon(engine.accept(record(Uuid::now_v7()), &*inbound, "go".into())).await
    };
    let engine = open();
    assert_eq!(accept(&engine).await.expect("accepted"), Created::New);
    IS_BROKEN.store(true, Ordering::Relaxed);
    let lost = accept(&engine).await.expect_err("it may be lost");
    assert!(matches!(lost, StepError::Records(RecordsError::Unavailable { .. })), "{lost}");
    // SQLite can't know which part of its log is missing, so even a disk that works again must not get the next part.
    IS_BROKEN.store(false, Ordering::Relaxed);
    accept(&engine).await.expect_err("the engine has ended");
    drop(engine);
    assert_eq!(accept(&open()).await.expect("accepted"), Created::New);
}
