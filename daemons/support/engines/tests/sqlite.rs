//! Guarantees of the embedded engine beyond the conformance tests: after crashes, with damaged files and full
//! disks, and with several processes.

use quorate_engines::{
    Conclusion, Durability, Engine, StepError,
    clock::{Clock, ManualClock},
    queue::{Queue, QueueError, QueueName},
    records::{Created, Finished, Lookup, NewRecord, RecordsError},
    sqlite::{self, OpenError, Options},
    store::{Change, Revision, StoreError},
};
use quorate_request::{Outcome, Request};
use std::{
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    sync::Arc,
    time::Duration,
};
use tempfile::TempDir;
use uuid::Uuid;

pub(crate) const LEASE: Duration = Duration::from_secs(2);
const NOW_MS: u64 = 1_700_000_000_000;
const PATIENCE: Duration = Duration::from_secs(20);

/// A folder with an engine that uses a manual clock.
struct Fixture {
    folder: TempDir,
    clock: Arc<ManualClock>,
    options: Options,
}

impl Fixture {
    fn new() -> Self {
        let clock = Arc::new(ManualClock::at(NOW_MS));
        let folder = tempfile::tempdir().expect("a temporary folder");
        let options = Options { clock: clock.clone(), ..Options::new(Durability::Process) };
        Self { folder, clock, options }
    }

    fn path(&self) -> PathBuf {
        self.folder.path().join("quorate.db")
    }

    fn open(&self) -> Arc<Engine> {
        sqlite::open_with(&self.path(), self.options.clone()).expect("it opens")
    }

    /// Reopens the engine with another time, as a new process.
    fn at(&mut self, now_ms: u64) {
        self.clock = Arc::new(ManualClock::at(now_ms));
        self.options.clock = self.clock.clone();
    }
}

pub(crate) async fn queue(engine: &Engine, name: &str) -> Arc<dyn Queue> {
    engine.queue(&QueueName::named(name)).await.expect("the queue is there")
}

pub(crate) fn record(id: Uuid) -> NewRecord {
    let request = Request { expression: "3+5".into(), ..Request::default() };
    NewRecord { id, request, deadline_ms: NOW_MS + 60_000, expires_ms: NOW_MS * 2 }
}

pub(crate) fn outcome(result: &str) -> Outcome {
    Outcome {
        result: Ok(result.into()),
        nodes: 1,
        elapsed_ms: 1.5,
        timeline: Vec::new(),
        changes: Vec::new(),
    }
}

pub(crate) async fn soon<T>(what: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, what).await.expect("it happens within PATIENCE")
}

// Crashes.

/// This is not a test but the process that `every_acknowledged_write_survives_kill` kills. It writes as fast
/// as possible and prints a line for each acknowledged write.
#[test]
fn writer_process() {
    let Some(path) = std::env::var_os("QUORATE_TEST_WRITER") else { return };
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().worker_threads(2).build();
    runtime.expect("a runtime").block_on(async {
        let engine = sqlite::open(Path::new(&path), Durability::Process).expect("it opens");
        let inbound = queue(&engine, "inbound").await;
        let mut writers = tokio::task::JoinSet::new();
        for _ in 0..8 {
            let (engine, inbound) = (Arc::clone(&engine), Arc::clone(&inbound));
            writers.spawn(async move {
                loop {
                    let id = Uuid::now_v7();
                    let message = id.to_string().into();
                    let record = NewRecord { expires_ms: u64::MAX, ..record(id) };
                    engine.accept(record, &*inbound, message).await.expect("accepted");
                    engine.store().put(&id.to_string(), "1".into(), None).await.expect("put");
                    // A single call writes the whole line or nothing.
                    std::io::stdout().write_all(format!("\nacknowledged {id}\n").as_bytes()).expect("a pipe");
                }
            });
        }
        writers.join_all().await;
    });
}

#[tokio::test]
async fn every_acknowledged_write_survives_kill() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let path = folder.path().join("quorate.db");
    let mut acknowledged = Vec::new();
    for _ in 0..3 {
        let mut child = Command::new(std::env::current_exe().expect("this test's binary"))
            .args(["--exact", "sqlite::writer_process", "--nocapture"])
            .env("QUORATE_TEST_WRITER", &path)
            .stdout(Stdio::piped())
            .spawn()
            .expect("it starts");
        let lines = BufReader::new(child.stdout.take().expect("piped")).lines();
        let before = acknowledged.len();
        for line in lines {
            let Ok(line) = line else { break };
            let id = line.strip_prefix("acknowledged ").and_then(|id| id.parse::<Uuid>().ok());
            acknowledged.extend(id);
            if acknowledged.len() == before + 200 {
                child.kill().expect("SIGKILL");
            }
        }
        child.wait().expect("it ended");
        assert!(acknowledged.len() >= before + 200, "it was killed while it wrote");
    }

    let engine = sqlite::open(&path, Durability::Process).expect("it opens");
    let inbound = queue(&engine, "inbound").await;
    let got = inbound.receive(1_000_000, LEASE, Duration::ZERO).await.expect("received");
    let messages: std::collections::BTreeSet<Uuid> =
        got.iter().map(|message| std::str::from_utf8(&message.body).unwrap().parse().unwrap()).collect();
    assert_eq!(messages.len(), got.len(), "no message is there twice");
    for id in &acknowledged {
        assert!(matches!(engine.records().get(*id).await.unwrap(), Lookup::Found(_)), "record {id}");
        assert!(messages.contains(id), "message {id}");
        assert!(engine.store().get(&id.to_string()).await.unwrap().is_some(), "key {id}");
    }
    // A record and its message were written together or not at all.
    assert_eq!(engine.records().accepted().await.unwrap(), messages.len() as u64);
    for id in &messages {
        assert!(matches!(engine.records().get(*id).await.unwrap(), Lookup::Found(_)), "record {id}");
    }
}

#[tokio::test]
async fn leases_survive_a_restart() {
    let fixture = Fixture::new();
    let engine = fixture.open();
    let (q, store) = (queue(&engine, "q").await, engine.store());
    q.send(vec!["a".into(), "b".into()]).await.unwrap();
    let got = q.receive(1, LEASE, Duration::ZERO).await.unwrap();
    let lease = store.grant(LEASE).await.unwrap();
    store.put("leased", "1".into(), Some(lease)).await.unwrap();
    drop((q, engine));

    fixture.clock.advance(LEASE / 2);
    let engine = fixture.open();
    let q = queue(&engine, "q").await;
    let other = q.receive(10, LEASE * 10, Duration::ZERO).await.unwrap();
    assert_eq!(other.iter().map(|message| &message.body[..]).collect::<Vec<_>>(), [b"b"]);
    engine.store().renew(lease).await.unwrap();
    fixture.clock.advance(LEASE / 2);
    let again = q.receive(10, LEASE, Duration::ZERO).await.unwrap();
    assert_eq!((&again[0].body[..], again[0].receives), (&b"a"[..], 2));
    q.delete(&[got[0].handle.clone()]).await.unwrap();
    q.delete(&[again[0].handle.clone(), other[0].handle.clone()]).await.unwrap();
    let depth = q.depth().await.unwrap();
    assert_eq!((depth.waiting, depth.in_flight, depth.dead), (0, 0, 0));
    assert!(engine.store().get("leased").await.unwrap().is_some());
}

#[tokio::test]
async fn a_lease_can_expire_while_the_engine_is_not_running() {
    let fixture = Fixture::new();
    let engine = fixture.open();
    let lease = engine.store().grant(LEASE).await.unwrap();
    let put = engine.store().put("leased", "1".into(), Some(lease)).await.unwrap();
    drop(engine);
    fixture.clock.advance(LEASE * 2);
    let engine = fixture.open();
    let mut watch = engine.store().watch("leased", put.next()).await.unwrap();
    assert!(matches!(soon(watch.recv()).await, Some(Ok(Change::Deleted { .. }))));
}

#[tokio::test]
async fn a_clock_set_back_does_not_lengthen_leases() {
    let mut fixture = Fixture::new();
    let engine = fixture.open();
    let q = queue(&engine, "q").await;
    q.send(vec!["leased".into(), "waiting".into()]).await.unwrap();
    q.receive(1, LEASE, Duration::ZERO).await.unwrap();
    let lease = engine.store().grant(LEASE).await.unwrap();
    let put = engine.store().put("leased", "1".into(), Some(lease)).await.unwrap();
    drop((q, engine));

    fixture.at(NOW_MS - 3_600_000);
    let engine = fixture.open();
    let q = queue(&engine, "q").await;
    let got = q.receive(10, LEASE, Duration::ZERO).await.unwrap();
    assert_eq!(got.iter().map(|message| &message.body[..]).collect::<Vec<_>>(), [b"waiting"]);
    let mut watch = engine.store().watch("leased", put.next()).await.unwrap();
    fixture.clock.advance(LEASE);
    assert_eq!(q.receive(1, LEASE, Duration::ZERO).await.unwrap()[0].body, "leased");
    assert!(matches!(soon(watch.recv()).await, Some(Ok(Change::Deleted { .. }))));
}

#[tokio::test]
async fn revisions_and_history_survive_a_restart() {
    let fixture = Fixture::new();
    let engine = fixture.open();
    let first = engine.store().put("a", "1".into(), None).await.unwrap();
    engine.store().delete("a").await.unwrap();
    drop(engine);
    let engine = fixture.open();
    let third = engine.store().put("a", "2".into(), None).await.unwrap();
    assert_eq!(third, Revision(first.0 + 2));
    let mut watch = engine.store().watch("", first).await.unwrap();
    for expected in first.0..=third.0 {
        assert_eq!(soon(watch.recv()).await.unwrap().unwrap().revision().0, expected);
    }
}

#[tokio::test]
async fn the_count_of_accepted_records_survives_a_restart() {
    let fixture = Fixture::new();
    let engine = fixture.open();
    let ids = [Uuid::now_v7(), Uuid::now_v7(), Uuid::now_v7()];
    for id in ids {
        engine.records().create(record(id)).await.unwrap();
    }
    engine.records().finish(ids[0], outcome("8"), None).await.unwrap();
    drop(engine);
    assert_eq!(fixture.open().records().accepted().await.unwrap(), 2);
}

#[tokio::test]
async fn orders_before_the_engine_is_dropped_are_executed() {
    let fixture = Fixture::new();
    let engine = fixture.open();
    let q = queue(&engine, "q").await;
    let mut sending = Box::pin(q.send(vec!["a".into()]));
    // After the first poll, the writer has the order. The answer is dropped.
    let _ = futures::poll!(&mut sending);
    drop(sending);
    drop((q, engine));
    let engine = fixture.open();
    let got = queue(&engine, "q").await.receive(1, LEASE, Duration::ZERO).await.unwrap();
    assert_eq!(got.len(), 1);
}

// Cancelled receivers.

#[tokio::test]
async fn a_cancelled_receiver_keeps_no_messages() {
    let fixture = Fixture::new();
    let engine = fixture.open();
    let q = queue(&engine, "q").await;
    let mut cancelled = Box::pin(q.receive(10, LEASE, PATIENCE));
    assert!(futures::poll!(&mut cancelled).is_pending());
    q.send(vec!["a".into()]).await.unwrap();
    // The receiver was already served when it is dropped.
    drop(cancelled);
    let got = soon(q.receive(10, LEASE, PATIENCE)).await.unwrap();
    assert_eq!((&got[0].body[..], got[0].receives), (&b"a"[..], 1));
}

#[tokio::test]
async fn a_receiver_that_is_cancelled_at_any_time_keeps_no_messages() {
    let fixture = Fixture::new();
    let engine = fixture.open();
    let q = queue(&engine, "q").await;
    for _ in 0..100 {
        let receiver = Arc::clone(&q);
        let cancelled = tokio::spawn(async move { receiver.receive(1, LEASE, PATIENCE).await });
        tokio::task::yield_now().await;
        let sender = Arc::clone(&q);
        let sent = tokio::spawn(async move { sender.send(vec!["a".into()]).await });
        tokio::task::yield_now().await;
        cancelled.abort();
        sent.await.unwrap().unwrap();
        let mut got = match cancelled.await {
            Ok(got) => got.unwrap(), // the receiver finished before it could be cancelled
            Err(_) => soon(q.receive(1, LEASE, PATIENCE)).await.unwrap(),
        };
        let got = got.remove(0);
        assert_eq!(got.receives, 1);
        q.delete(&[got.handle]).await.unwrap();
    }
}

// Expiry.

#[tokio::test]
async fn messages_and_dead_letters_expire() {
    let mut fixture = Fixture::new();
    fixture.options.max_receives = 1;
    fixture.options.message_retention = Duration::from_secs(4 * 3600);
    fixture.options.dead_letter_retention = Duration::from_secs(14 * 3600);
    let engine = fixture.open();
    let q = queue(&engine, "q").await;
    q.send(vec!["dead".into()]).await.unwrap();
    q.receive(1, LEASE, Duration::ZERO).await.unwrap();
    fixture.clock.advance(LEASE);
    assert!(q.receive(1, LEASE, Duration::ZERO).await.unwrap().is_empty());
    q.send(vec!["forgotten".into()]).await.unwrap();
    let counts = async || {
        q.send(vec!["new".into()]).await.unwrap(); // this commit also removes expired messages
        let depth = q.depth().await.unwrap();
        (depth.waiting, depth.dead)
    };
    assert_eq!(counts().await, (2, 1));
    fixture.clock.advance(Duration::from_secs(5 * 3600));
    assert_eq!(counts().await, (1, 1));
    fixture.clock.advance(Duration::from_secs(10 * 3600));
    assert_eq!(counts().await, (1, 0));
}

#[tokio::test]
async fn a_tombstone_expires() {
    let fixture = Fixture::new();
    let engine = fixture.open();
    let id = Uuid::now_v7();
    engine.records().create(NewRecord { expires_ms: NOW_MS + 10, ..record(id) }).await.unwrap();
    fixture.clock.advance(Duration::from_millis(11));
    assert_eq!(engine.records().expire(10).await.unwrap(), 1);
    fixture.clock.advance(fixture.options.tombstone_retention - Duration::from_secs(1));
    engine.records().expire(10).await.unwrap();
    assert_eq!(engine.records().get(id).await.unwrap(), Lookup::Expired);
    fixture.clock.advance(Duration::from_secs(2));
    engine.records().expire(10).await.unwrap();
    assert_eq!(engine.records().get(id).await.unwrap(), Lookup::Unknown);
}

#[tokio::test]
async fn an_expired_record_takes_a_tenth_of_a_kilobyte() {
    const RECORDS: u64 = 3000;
    for id_of in [|_| Uuid::now_v7(), |n: u64| Uuid::from_u64_pair(n.wrapping_mul(0x9e37_79b9_7f4a_7c15), 0)]
    {
        let fixture = Fixture::new();
        let engine = fixture.open();
        let records = engine.records();
        let bytes = async || records.bytes().await.unwrap().expect("a file has a size");
        let (before, result) = (bytes().await, "8".repeat(500));
        let requests = (0..RECORDS).map(async |number| {
            let id = id_of(number);
            records.create(NewRecord { expires_ms: NOW_MS + number, ..record(id) }).await.unwrap();
            records.finish(id, outcome(&result), None).await.unwrap();
        });
        futures::future::join_all(requests).await;
        assert!(bytes().await - before > 500 * RECORDS);
        fixture.clock.advance(Duration::from_secs(60));
        while records.expire(500).await.unwrap() > 0 {}
        let each = (bytes().await - before) / RECORDS;
        assert!(each < 150, "{each}");
    }
}

/// Simulates an hour in which as many requests expire as arrive.
async fn hour(fixture: &Fixture, engine: &Engine, requests: usize) {
    for _ in 0..requests {
        let id = Uuid::now_v7();
        let expires_ms = fixture.clock.now_ms() + 3 * 3_600_000;
        engine.records().create(NewRecord { expires_ms, ..record(id) }).await.expect("it works");
        engine.records().finish(id, outcome("8"), Some(vec![1; 2000].into())).await.expect("it works");
        engine.store().put(&format!("runs/{id}"), vec![1; 2000].into(), None).await.expect("it works");
        engine.store().delete(&format!("runs/{id}")).await.expect("it works");
    }
    fixture.clock.advance(Duration::from_secs(3600));
    engine.records().expire(requests).await.expect("it works");
}

#[tokio::test]
async fn the_file_stops_growing_when_as_many_requests_expire_as_arrive() {
    let mut fixture = Fixture::new();
    fixture.options.tombstone_retention = Duration::from_secs(3 * 3600);
    fixture.options.changes_kept = 100;
    let engine = fixture.open();
    let mut pages = Vec::new();
    for _ in 0..24 {
        hour(&fixture, &engine, 50).await;
        let file = rusqlite::Connection::open(fixture.path()).unwrap();
        pages.push(file.pragma_query_value(None, "page_count", |row| row.get::<_, u32>(0)).unwrap());
    }
    assert!(pages[23] <= pages[7] + 2, "{pages:?}");
}

#[tokio::test]
async fn replaced_values_take_a_limited_space() {
    let fixture = Fixture::new();
    let engine = fixture.open();
    let value = bytes::Bytes::from(vec![1; 512 << 10]);
    let mut last = Revision(0);
    for _ in 0..100 {
        last = engine.store().put("module", value.clone(), None).await.unwrap();
    }
    let file = rusqlite::Connection::open(fixture.path()).unwrap();
    let pages = file.pragma_query_value(None, "page_count", |row| row.get::<_, u32>(0)).unwrap();
    assert!(pages * 4096 < 24 << 20, "{pages} pages");
    // Recent changes can still be watched.
    let mut watch = engine.store().watch("", Revision(last.0 - 20)).await.unwrap();
    assert_eq!(soon(watch.recv()).await.unwrap().unwrap().revision().0, last.0 - 20);
}

#[tokio::test]
async fn a_copy_can_be_created_during_writes() {
    let fixture = Fixture::new();
    let engine = fixture.open();
    let id = Uuid::now_v7();
    engine.records().create(record(id)).await.unwrap();
    let to = fixture.folder.path().join("copy.db");
    sqlite::copy(&fixture.path(), &to).unwrap();
    let later = Uuid::now_v7();
    engine.records().create(record(later)).await.unwrap();
    let copied = sqlite::open_with(&to, fixture.options.clone()).unwrap();
    assert!(matches!(copied.records().get(id).await.unwrap(), Lookup::Found(_)));
    assert_eq!(copied.records().get(later).await.unwrap(), Lookup::Unknown);
    sqlite::copy(&fixture.path(), &to).expect_err("nothing is written over a database");
}

// Invalid files.

fn refused(path: &Path) -> OpenError {
    match sqlite::open(path, Durability::Disk) {
        Ok(_) => panic!("{} was opened", path.display()),
        Err(error) => error,
    }
}

#[test]
fn a_file_that_is_not_a_database_is_refused_and_not_changed() {
    let fixture = Fixture::new();
    let text = "not a database, but long enough to look at ".repeat(200);
    std::fs::write(fixture.path(), &text).unwrap();
    let error = refused(&fixture.path());
    assert!(matches!(error, OpenError::NotADatabase { .. }), "{error}");
    assert!(error.to_string().contains("is not a database"), "{error}");
    assert_eq!(std::fs::read_to_string(fixture.path()).unwrap(), text);
}

#[test]
fn a_damaged_database_is_refused() {
    let fixture = Fixture::new();
    drop(fixture.open());
    let mut bytes = std::fs::read(fixture.path()).unwrap();
    bytes[100..4000].fill(0x5a); // the schema on the first page, after the header
    std::fs::write(fixture.path(), bytes).unwrap();
    let error = refused(&fixture.path());
    assert!(matches!(error, OpenError::Corrupt { .. }), "{error}");
}

#[test]
fn a_database_of_another_program_is_refused_and_not_changed() {
    let fixture = Fixture::new();
    let theirs = rusqlite::Connection::open(fixture.path()).unwrap();
    theirs.execute_batch("CREATE TABLE theirs (x)").unwrap();
    drop(theirs);
    let error = refused(&fixture.path());
    assert!(matches!(error, OpenError::Foreign { .. }), "{error}");
    let theirs = rusqlite::Connection::open(fixture.path()).unwrap();
    let tables: i64 = theirs.query_row("SELECT count(*) FROM sqlite_schema", [], |row| row.get(0)).unwrap();
    assert_eq!(tables, 1);
}

#[test]
fn a_database_of_a_newer_version_is_refused() {
    let fixture = Fixture::new();
    drop(fixture.open());
    rusqlite::Connection::open(fixture.path()).unwrap().pragma_update(None, "user_version", 99).unwrap();
    let error = refused(&fixture.path());
    assert!(matches!(error, OpenError::Version { version: 99, .. }), "{error}");
}

#[test]
fn an_unwritable_path_is_refused_by_name() {
    let fixture = Fixture::new();
    std::fs::write(fixture.path(), "").unwrap();
    for path in
        [fixture.folder.path().to_owned(), fixture.path().join("inside-a-file"), "/no/such/folder/x".into()]
    {
        let error = refused(&path);
        assert!(matches!(error, OpenError::Failed { .. }), "{error}");
        assert!(error.to_string().contains(&*path.to_string_lossy()), "{error}");
    }
}

// Full disks.

#[tokio::test]
async fn with_a_full_disk_operations_fail_without_partial_changes() {
    let mut fixture = Fixture::new();
    fixture.options.file_pages_max = Some(64);
    let engine = fixture.open();
    let (inbound, outbound) = (queue(&engine, "inbound").await, queue(&engine, "outbound").await);
    let last = Uuid::now_v7();
    engine.accept(record(last), &*inbound, "last".into()).await.unwrap();
    let got = inbound.receive(1, LEASE, Duration::ZERO).await.unwrap();

    // The record fits but its message does not, so neither is written.
    let large = vec![7_u8; 600_000];
    let id = Uuid::now_v7();
    let error = engine.accept(record(id), &*inbound, large.clone().into()).await.unwrap_err();
    assert!(matches!(error, StepError::Records(RecordsError::Unavailable { .. })), "{error}");
    assert_eq!(engine.records().get(id).await.unwrap(), Lookup::Unknown);
    assert_eq!(engine.records().accepted().await.unwrap(), 1);

    // The outcome fits but its announcement does not, so the record is unchanged.
    let outcome = &outcome("8");
    let conclusion = |announcement: Vec<u8>| Conclusion {
        id: last,
        outcome,
        receipt: None,
        is_repeatable: false,
        outbound: &*outbound,
        announcement: announcement.into(),
        inbound: &*inbound,
        handle: &got[0].handle,
    };
    engine.conclude(conclusion(large.clone())).await.unwrap_err();
    let Lookup::Found(stands) = engine.records().get(last).await.unwrap() else { panic!("it is there") };
    assert_eq!(stands.outcome, None);
    assert!(outbound.receive(1, LEASE, Duration::ZERO).await.unwrap().is_empty());

    let error = engine.store().put("k", large.into(), None).await.unwrap_err();
    assert!(matches!(error, StoreError::Unavailable { .. }), "{error}");
    assert_eq!(engine.store().list("").await.unwrap(), (Vec::new(), Revision(0)));

    // A small write still succeeds.
    assert_eq!(engine.conclude(conclusion(b"done".to_vec())).await.unwrap(), Finished::First);
    assert_eq!(engine.records().accepted().await.unwrap(), 0);
}

#[tokio::test]
async fn a_failed_order_does_not_affect_others_in_its_transaction() {
    let mut fixture = Fixture::new();
    fixture.options.file_pages_max = Some(64);
    let engine = fixture.open();
    let q = queue(&engine, "q").await;
    let (small, large) = (vec!["small".into()], vec![vec![7_u8; 600_000].into()]);
    for _ in 0..20 {
        // All three are polled together, so they are committed in one transaction or a few.
        let (before, failing, after) =
            tokio::join!(q.send(small.clone()), q.send(large.clone()), q.send(small.clone()));
        before.unwrap();
        assert!(matches!(failing.unwrap_err(), QueueError::Unavailable { .. }));
        after.unwrap();
        let got = q.receive(10, LEASE, Duration::ZERO).await.unwrap();
        assert_eq!(got.len(), 2);
        q.delete(&got.into_iter().map(|message| message.handle).collect::<Vec<_>>()).await.unwrap();
    }
}

#[tokio::test]
async fn a_database_that_another_process_locks_is_unavailable_until_it_is_released() {
    let mut fixture = Fixture::new();
    fixture.options.busy_timeout = Duration::from_millis(10);
    let engine = fixture.open();
    let q = queue(&engine, "q").await;
    let holder = rusqlite::Connection::open(fixture.path()).unwrap();
    holder.execute_batch("BEGIN IMMEDIATE").unwrap();
    let id = Uuid::now_v7();
    let error = engine.accept(record(id), &*q, "look".into()).await.unwrap_err();
    assert!(matches!(error, StepError::Records(RecordsError::Unavailable { .. })), "{error}");
    assert!(matches!(q.receive(1, LEASE, PATIENCE).await.unwrap_err(), QueueError::Unavailable { .. }));
    assert_eq!(engine.records().get(id).await.unwrap(), Lookup::Unknown, "reads go on");
    holder.execute_batch("ROLLBACK").unwrap();
    assert_eq!(engine.accept(record(id), &*q, "look".into()).await.unwrap(), Created::New);
    assert_eq!(q.receive(10, LEASE, Duration::ZERO).await.unwrap().len(), 1);
}

// Several processes.

#[tokio::test]
async fn changes_of_another_process_are_noticed() {
    let fixture = Fixture::new();
    let (mine, other) = (fixture.open(), fixture.open());
    let q = queue(&mine, "q").await;
    let waiter = tokio::spawn(async move { q.receive(1, LEASE, PATIENCE).await });
    let mut watch = mine.store().watch("", Revision(0)).await.unwrap();

    other.accept(record(Uuid::now_v7()), &*queue(&other, "q").await, "look".into()).await.unwrap();
    let put = other.store().put("k", "1".into(), None).await.unwrap();
    assert_eq!(soon(waiter).await.unwrap().unwrap()[0].body, "look");
    assert_eq!(soon(watch.recv()).await.unwrap().unwrap().revision(), put);
    // The count was updated by the commit that the watch reported.
    assert_eq!(mine.records().accepted().await.unwrap(), 1);
}

#[tokio::test]
async fn two_processes_share_messages_and_revisions() {
    const EACH: usize = 50;
    let fixture = Fixture::new();
    let engines = [fixture.open(), fixture.open()];
    let mut running = tokio::task::JoinSet::new();
    for engine in &engines {
        let engine = Arc::clone(engine);
        running.spawn(async move {
            let q = queue(&engine, "q").await;
            for _ in 0..EACH {
                q.send(vec!["m".into()]).await.unwrap();
                engine.store().put("k", "v".into(), None).await.unwrap();
            }
            let mut got = 0;
            for _ in 0..EACH {
                got += q.receive(1, LEASE, Duration::ZERO).await.unwrap().len();
            }
            got
        });
    }
    let got: usize = soon(running.join_all()).await.into_iter().sum();
    let left = queue(&engines[0], "q").await.depth().await.unwrap();
    assert_eq!((got as u64 + left.waiting, left.in_flight), (2 * EACH as u64, got as u64));
    assert_eq!(engines[1].store().list("").await.unwrap().1, Revision(2 * EACH as u64));
}

#[tokio::test]
async fn a_scheduler_receives_the_accepted_request_and_not_another_one_with_its_id() {
    let fixture = Fixture::new();
    let engine = fixture.open();
    let inbound = queue(&engine, "inbound").await;
    let first = record(Uuid::now_v7());
    let mut second = first.clone();
    second.request.expression = "666".into();
    engine.accept(first.clone(), &*inbound, "go".into()).await.expect("accepted");
    let mut repeating = std::pin::pin!(engine.accept(second, &*inbound, "go".into()));
    let _ = futures::poll!(&mut repeating);
    let Ok(Lookup::Found(received)) = engine.received(first.id).await else { panic!("it was accepted") };
    assert_eq!(received.request, first.request);
}

#[tokio::test]
async fn messages_for_a_waiting_receiver_keep_their_order_and_return_after_their_lease() {
    let fixture = Fixture::new();
    let engine = fixture.open();
    let inbound = queue(&engine, "inbound").await;
    let receive = async |max| {
        let got = soon(inbound.receive(max, LEASE, Duration::from_secs(600))).await.expect("received");
        got.iter().map(|message| (message.body[0], message.receives)).collect::<Vec<_>>()
    };
    let sent = async |bodies: &[&'static str]| {
        // After this write, the writer knows that the receiver waits on an empty queue.
        engine.store().put("key", "value".into(), None).await.expect("written");
        inbound.send(bodies.iter().map(|body| (*body).into()).collect()).await.expect("sent");
    };
    assert_eq!(tokio::join!(receive(2), sent(&["a"])).0, [(b'a', 1)]);
    let later = async {
        sent(&[]).await;
        fixture.clock.advance(LEASE);
    };
    assert_eq!(tokio::join!(receive(2), later).0, [(b'a', 2)]);
    assert_eq!(tokio::join!(receive(2), sent(&["b", "c", "d"])).0, [(b'b', 1), (b'c', 1)]);
    assert_eq!(tokio::join!(receive(1), sent(&["e"])).0, [(b'd', 1)]);
}
