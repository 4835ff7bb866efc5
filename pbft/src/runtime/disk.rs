//! The journal of a running replica.
//!
//! The replica's own thread writes and syncs records if it has the time, because another thread would first have to
//! wake up. Under load and with a slow disk, the journal's thread does it, all waiting records with one sync, while the
//! replica goes on. The page store has a thread of its own, so that no promise waits for a copy of the state.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    sync::{Arc, Mutex, PoisonError, mpsc},
    thread,
    time::{Duration, Instant},
};

use tokio::{runtime::Handle, sync::watch};

use super::{Histogram, host::Host};
use crate::{
    journal::{Journal, JournalFailed, PageAction, PageFolder, PageStore},
    replica::{Action, Input, JournalPosition, Output, Record, Replica},
    service::Service,
};

/// The most time that a replica saves for syncs. Slower ones are always left to the journal's thread.
const SPARE_MAX: Duration = Duration::from_millis(1);

/// How often each file of pages is read again to find damage.
const SCRUB_PERIOD: Duration = Duration::from_secs(24 * 3600);

enum DiskCommand {
    Append(Vec<(JournalPosition, Record)>),
    Truncate(JournalPosition),
    /// The page store has done some work: the copy that is durable now, and the condition of its files.
    Stored(Result<(Option<JournalPosition>, PageUsage), JournalFailed>),
}

/// The condition of a page store's files.
#[derive(Clone, Copy)]
struct PageUsage {
    bytes: u64,
    is_damaged: bool,
}

impl PageUsage {
    fn of(store: &PageStore<PageFolder>) -> Self {
        Self { bytes: store.bytes(), is_damaged: store.is_damaged() }
    }
}

/// How far the journal is.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    /// The last durable position.
    pub(super) durable: JournalPosition,
    /// The position of the last copy of the state that the page store has made durable.
    pub(super) stored: JournalPosition,
    /// The size of the journal and the pages on the disk in bytes.
    pub(super) bytes: u64,
    /// Whether the page store needs a copy of the state to replace damaged files.
    pub(super) is_damaged: bool,
    /// How long records took to be written and synced.
    pub(super) syncs: Histogram,
}

/// A journal and its page store, each with its own thread.
pub(super) struct Disk {
    writer: Arc<Mutex<Result<Writer, JournalFailed>>>,
    progress: watch::Receiver<Progress>,
    /// The position of the last record that was handed over.
    last: JournalPosition,
    spare: SpareTime,
    orders: mpsc::Sender<DiskCommand>,
    thread: thread::JoinHandle<()>,
    /// The replica has at most three actions under way.
    page_actions: mpsc::Sender<PageAction>,
    page_thread: thread::JoinHandle<()>,
}

/// Writes the state that a new group begins with, before the replica takes part.
pub(super) fn write_initial_state<S: Service>(
    replica: &mut Replica<S>,
    now: crate::Instant,
    journal: &mut Journal,
    store: &mut PageStore<PageFolder>,
) -> Result<(), JournalFailed> {
    loop {
        let mut pages = Vec::new();
        let before = journal.next();
        while let Some(output) = replica.poll(now) {
            match output {
                Output::Action(Action::Append { position, record }) => journal.append(position, &record),
                Output::Action(_) => {} // nobody is connected yet
                Output::Pages(action) => pages.push(action),
                Output::Task(_) | Output::Entries(_) => unreachable!("no batch is committed"),
            }
        }
        if pages.is_empty() && journal.next() == before {
            return Ok(());
        }
        replica.handle(now, Input::Durable(journal.commit()?));
        for action in pages {
            if let Some(position) = store.carry_out(action)? {
                replica.handle(now, Input::Stored(position));
            }
        }
    }
}

impl Disk {
    pub(super) fn start(
        journal: Journal,
        store: PageStore<PageFolder>,
        host: Option<Arc<dyn Host>>,
    ) -> std::io::Result<Self> {
        let last = JournalPosition(journal.next().0 - 1);
        let (stored, pages) = (JournalPosition(0), PageUsage::of(&store));
        let (progress_out, progress) = watch::channel(Progress {
            durable: last,
            stored,
            bytes: journal.bytes() + pages.bytes,
            is_damaged: pages.is_damaged,
            syncs: Histogram::default(),
        });
        let writer = Writer { journal, progress: progress_out, took: Duration::ZERO, stored, pages };
        let writer = Arc::new(Mutex::new(Ok(writer)));
        let (orders, orders_in) = mpsc::channel();
        let theirs = Arc::clone(&writer);
        let thread =
            thread::Builder::new().name("pbft-journal".into()).spawn(move || keep(&theirs, &orders_in))?;
        let ((page_actions, actions_in), reports) = (mpsc::channel(), orders.clone());
        let page_thread = thread::Builder::new().name("pbft-pages".into());
        let page_thread =
            page_thread.spawn(move || keep_pages(store, host, SCRUB_PERIOD, &actions_in, &reports))?;
        Ok(Self {
            writer,
            progress,
            last,
            spare: SpareTime::new(),
            orders,
            thread,
            page_actions,
            page_thread,
        })
    }

    /// Makes records durable, now or soon. The state machine's window bounds the number of records of each view that
    /// are not durable yet.
    pub(super) fn append(&mut self, records: Vec<(JournalPosition, Record)>) {
        let nothing_waits = self.progress.borrow().durable == self.last;
        self.last = records.last().map_or(self.last, |(position, _)| *position);
        if nothing_waits
            && let Ok(mut writer) = self.writer.try_lock()
            && writer.as_ref().is_ok_and(|writer| self.spare.take(writer.took))
        {
            write(&mut writer, [DiskCommand::Append(records)]);
        } else {
            // If the thread has failed, the driver notices it by `progress`.
            let _ = self.orders.send(DiskCommand::Append(records));
        }
    }

    pub(super) fn truncate(&self, before: JournalPosition) {
        let _ = self.orders.send(DiskCommand::Truncate(before));
    }

    pub(super) fn carry_out(&self, action: PageAction) {
        let _ = self.page_actions.send(action);
    }

    /// The progress, which changes with every sync. The channel closes when writing fails.
    pub(super) fn progress(&self) -> watch::Receiver<Progress> {
        self.progress.clone()
    }

    /// Writes all remaining records and pages, and ends the threads.
    pub(super) fn finish(self) -> Result<(), JournalFailed> {
        drop((self.orders, self.page_actions));
        self.page_thread.join().expect("the page store's thread doesn't panic");
        self.thread.join().expect("the journal's thread doesn't panic");
        let writer = Arc::into_inner(self.writer).expect("the thread has ended");
        writer.into_inner().unwrap_or_else(PoisonError::into_inner).map(drop)
    }
}

struct Writer {
    journal: Journal,
    progress: watch::Sender<Progress>,
    /// How long the last write took.
    took: Duration,
    /// What the page store has reported.
    stored: JournalPosition,
    pages: PageUsage,
}

impl Writer {
    /// Carries out orders with one sync.
    fn write(&mut self, orders: impl IntoIterator<Item = DiskCommand>) -> Result<(), JournalFailed> {
        let (began, mut truncate) = (Instant::now(), None);
        for order in orders {
            match order {
                DiskCommand::Append(records) => {
                    for (position, record) in records {
                        self.journal.append(position, &record);
                        self.journal.commit_if_long()?;
                    }
                }
                DiskCommand::Truncate(before) => truncate = Some(before),
                DiskCommand::Stored(report) => {
                    let (stored, pages) = report?;
                    (self.stored, self.pages) = (stored.unwrap_or(self.stored), pages);
                }
            }
        }
        let durable = self.journal.commit()?;
        self.took = began.elapsed();
        if let Some(before) = truncate {
            self.journal.truncate(before)?;
        }
        let Progress { mut syncs, durable: before, .. } = *self.progress.borrow();
        if durable > before {
            syncs.record(self.took);
        }
        self.progress.send_replace(Progress {
            syncs,
            durable,
            stored: self.stored,
            bytes: self.journal.bytes() + self.pages.bytes,
            is_damaged: self.pages.is_damaged,
        });
        Ok(())
    }
}

/// Turns a panic into an error, which stops the replica. It would otherwise wait for its disk for ever.
fn guarded<T>(work: impl FnOnce() -> Result<T, JournalFailed>) -> Result<T, JournalFailed> {
    catch_unwind(AssertUnwindSafe(work)).map_err(|_| JournalFailed::Io {
        path: "disk".into(),
        source: std::io::Error::other("writing has panicked, which is a defect"),
    })?
}

/// Carries out orders, unless writing has failed before.
fn write(writer: &mut Result<Writer, JournalFailed>, orders: impl IntoIterator<Item = DiskCommand>) {
    if let Ok(working) = writer
        && let Err(error) = guarded(|| working.write(orders))
    {
        *writer = Err(error);
    }
}

fn keep(writer: &Mutex<Result<Writer, JournalFailed>>, orders: &mpsc::Receiver<DiskCommand>) {
    while let Ok(first) = orders.recv() {
        let mut writer = writer.lock().unwrap_or_else(PoisonError::into_inner);
        write(&mut writer, std::iter::once(first).chain(orders.try_iter()));
        if writer.is_err() {
            return;
        }
    }
}

/// Carries out the actions of the page store until one fails, and reports each to the journal's thread. Scrubs its
/// files in between.
fn keep_pages(
    mut store: PageStore<PageFolder>,
    host: Option<Arc<dyn Host>>,
    scrub_period: Duration,
    actions: &mpsc::Receiver<PageAction>,
    reports: &mpsc::Sender<DiskCommand>,
) {
    let mut scrubbed = Instant::now();
    loop {
        let pause = scrub_period / u32::try_from(store.file_count().max(1)).unwrap_or(u32::MAX);
        let stored = match actions.recv_timeout(pause.saturating_sub(scrubbed.elapsed())) {
            Ok(action) => guarded(|| {
                if let (PageAction::Store { .. }, Some(host)) = (&action, &host) {
                    host.sync()?;
                }
                store.carry_out(action)
            }),
            Err(mpsc::RecvTimeoutError::Timeout) => {
                scrubbed = Instant::now();
                guarded(|| {
                    store.scrub();
                    Ok(None)
                })
            }
            Err(mpsc::RecvTimeoutError::Disconnected) => return,
        };
        let report = stored.map(|stored| (stored, PageUsage::of(&store)));
        let has_failed = report.is_err();
        if reports.send(DiskCommand::Stored(report)).is_err() || has_failed {
            return;
        }
    }
}

/// The time in which the replica's thread had nothing to do. As long as it spends no other on syncs, they don't reduce
/// its throughput.
struct SpareTime {
    start: Instant,
    /// How long the thread has waited since the start.
    waited: Duration,
    left: Duration,
}

impl SpareTime {
    fn new() -> Self {
        Self { start: Instant::now(), waited: Duration::ZERO, left: Duration::ZERO }
    }

    /// Takes some of it, if there is enough.
    fn take(&mut self, time: Duration) -> bool {
        // The last records are written after the runtime has ended.
        let Ok(runtime) = Handle::try_current() else { return false };
        let waited = self.start.elapsed().saturating_sub(runtime.metrics().worker_total_busy_duration(0));
        self.left = SPARE_MAX.min(self.left + waited.saturating_sub(self.waited));
        self.waited = self.waited.max(waited);
        let rest = self.left.checked_sub(time);
        self.left = rest.unwrap_or(self.left);
        rest.is_some()
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use tokio::sync::mpsc::Sender;

    use super::*;
    use crate::{
        crypto::Digest,
        group::{Configuration, GroupId, ReplicaId, Sequence},
        journal::{JournalSetup, Opened, Owner, SyncPolicy},
    };

    const OWNER: Owner =
        Owner { group: GroupId([1; 16]), configuration: Digest([2; 32]), replica: ReplicaId(0) };

    fn open(setup: &JournalSetup) -> Opened {
        let scope = Configuration::new(OWNER.group, Vec::new(), Vec::new()).scope();
        Journal::open_with_pages(setup, OWNER, scope).unwrap()
    }

    #[tokio::test]
    async fn whatever_was_handed_over_becomes_durable_in_order() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("journal");
        let setup = JournalSetup { path, sync: SyncPolicy::Data, create: true };
        let Opened { journal, store, .. } = open(&setup);
        let mut disk = Disk::start(journal, store, None).unwrap();
        let record = |number| Record::SnapshotBegin { sequence: Sequence(number), successions: Vec::new() };
        let records: Vec<_> = (1..=500).map(|number| (JournalPosition(number), record(number))).collect();
        let mut progress = disk.progress();
        for few in records.chunks(3) {
            disk.append(few.to_vec());
        }
        let (mut last, mut syncs) = (JournalPosition(0), 0);
        while last < JournalPosition(500) {
            progress.changed().await.unwrap();
            let durable = progress.borrow_and_update().durable;
            assert!(durable > last, "progress goes on");
            (last, syncs) = (durable, syncs + 1);
        }
        assert!(syncs <= records.len().div_ceil(3), "one sync serves many records");
        disk.append(vec![(JournalPosition(501), record(501))]);
        disk.finish().unwrap();
        let Opened { first, records: kept, .. } = open(&setup);
        assert_eq!(first, JournalPosition(1));
        assert_eq!(kept, (1..=501).map(record).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn a_replica_with_spare_time_syncs_by_itself() {
        let mut spare = SpareTime::new();
        // A thread that the operating system has preempted counts as busy, so one pause may not be enough.
        for _ in 0..1000 {
            tokio::time::sleep(2 * SPARE_MAX).await;
            if spare.take(Duration::ZERO) && spare.left == SPARE_MAX {
                break;
            }
        }
        assert!(spare.take(SPARE_MAX / 2) && spare.take(SPARE_MAX / 4));
        assert!(!spare.take(2 * SPARE_MAX), "a slow disk never delays the replica");

        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("journal");
        let setup = JournalSetup { path, sync: SyncPolicy::Data, create: true };
        let Opened { journal, store, .. } = open(&setup);
        let mut disk = Disk::start(journal, store, None).unwrap();
        let record = Record::SnapshotBegin { sequence: Sequence(1), successions: Vec::new() };
        disk.append(vec![(JournalPosition(1), record)]);
        assert_eq!(disk.progress().borrow().durable, JournalPosition(1));
        disk.finish().unwrap();
    }

    /// A host whose log can't be synced.
    struct Unsynced;

    impl Host for Unsynced {
        fn sync(&self) -> Result<(), JournalFailed> {
            Err(JournalFailed::Io { path: "log".into(), source: std::io::ErrorKind::StorageFull.into() })
        }

        fn record(&self, _: &[crate::Entry], _: u64) -> Result<(), JournalFailed> {
            unreachable!()
        }

        fn discard_from(&self, _: u64) -> Result<(), JournalFailed> {
            unreachable!()
        }

        fn learn(&self, _: &[crate::membership::Succession]) {}

        fn admit(&self, _: crate::crypto::PublicKey, _: Sender<Bytes>) -> Sender<Bytes> {
            unreachable!()
        }
    }

    #[test]
    fn no_copy_of_the_state_is_durable_before_the_log() {
        let folder = tempfile::tempdir().unwrap();
        let Opened { store, .. } = open(&JournalSetup { create: true, ..JournalSetup::new(folder.path()) });
        let scope = Configuration::new(OWNER.group, Vec::new(), Vec::new()).scope();
        let copy = crate::journal::StateCopy::of_service(&mut crate::State::default(), &scope);
        let ((actions, actions_in), (reports_out, reports)) = (mpsc::channel(), mpsc::channel());
        actions.send(PageAction::Store { position: JournalPosition(1), copy }).unwrap();
        drop(actions);
        keep_pages(store, Some(Arc::new(Unsynced)), SCRUB_PERIOD, &actions_in, &reports_out);
        assert!(matches!(reports.recv(), Ok(DiskCommand::Stored(Err(JournalFailed::Io { .. })))));
    }

    #[test]
    fn the_thread_of_the_pages_finds_damage_by_itself() {
        use crate::{
            Configuration, ReplicaId, State,
            journal::{JournalSetup, Owner, StateCopy},
        };
        let (folder, configuration) = (tempfile::tempdir().unwrap(), Configuration::fixture(1, 0));
        let (scope, setup) =
            (configuration.scope(), JournalSetup { create: true, ..JournalSetup::new(folder.path()) });
        let owner = Owner {
            group: configuration.group,
            configuration: configuration.digest(),
            replica: ReplicaId(0),
        };
        let (mut store, mut state) =
            (Journal::open_with_pages(&setup, owner, scope).unwrap().store, State::default());
        state.write(0, b"page");
        let copy = StateCopy::of_service(&mut state, &scope);
        store.carry_out(PageAction::Store { position: JournalPosition(1), copy }).unwrap();
        let ((_actions, actions_in), (reports_out, reports)) = (mpsc::channel(), mpsc::channel());
        thread::spawn(move || keep_pages(store, None, Duration::from_millis(1), &actions_in, &reports_out));
        let mut damage = reports
            .iter()
            .map(|report| matches!(report, DiskCommand::Stored(Ok((_, pages))) if pages.is_damaged));
        assert_eq!(damage.next(), Some(false));
        std::fs::read_dir(&folder)
            .unwrap()
            .for_each(|file| std::fs::write(file.unwrap().path(), "rot").unwrap());
        assert!(damage.take(60_000).any(|is_damaged| is_damaged));
    }
}
