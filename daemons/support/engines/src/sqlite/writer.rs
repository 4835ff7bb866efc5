//! The writer thread. It commits all waiting orders in one transaction, syncs the disk, and then answers them.
//!
//! Others see a commit before the sync, so that a scheduler begins with a request while the disk still works. The request's
//! client hears nothing until its record is durable.

use super::{
    at_hand::AtHand,
    checkpoint,
    entry_table::{changes_from, end_leases, newest_revision, next_lease_ms, oldest_revision},
    error::{OpenError, Unavailable},
    mailbox::{AbandonOnExit, Mailbox},
    message_table::{due_ms, give_back, sweep_messages, take_messages},
    options::{Options, POLL, ms},
    reader::Read,
    record_table::count_accepted,
    schema,
    transaction::{Delivery, Effects, MessageId, ReceivedMessage, Tx},
};
use crate::{
    clock::Clock,
    engine::Durability,
    store::{Change, Revision, StoreError, Watch},
};
use rusqlite::Connection;
use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    fs::File,
    io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    thread::JoinHandle,
    time::Duration,
};
use tokio::sync::{mpsc, oneshot};

/// How often messages past their retention are removed.
const SWEEP: Duration = Duration::from_secs(3600);

/// After a transaction with so many orders, the writer waits a moment for the next ones. Each commit writes about ten
/// pages whatever it contains. With fewer orders the processors have time for that, and with more it hardly counts.
const BUSY: std::ops::Range<usize> = 8..64;
const LINGER: Duration = Duration::from_micros(100);

/// An order for the writer.
pub(super) enum WriterRequest {
    /// A write.
    Call(Box<dyn Command>),
    /// A receiver waits for messages.
    Receive(WaitingReceiver),
    /// Releases messages whose receiver has gone.
    GiveBack {
        /// Their queue.
        queue: i64,
        /// Each message with its number of receives.
        receipts: Vec<(MessageId, u32)>,
    },
    /// Starts a watch.
    Watch(NewWatch),
}

/// A write.
pub(super) trait Command: Send {
    /// Writes in the transaction. Called again if a transaction was rolled back.
    fn run(&mut self, tx: &mut Tx<'_>) -> rusqlite::Result<()>;

    /// Whether its caller relies on the disk.
    fn is_durable(&self) -> bool;

    /// Sends the answer after the commit.
    fn answer(self: Box<Self>, end: Result<(), Unavailable>);
}

/// A receiver that waits for messages.
pub(super) struct WaitingReceiver {
    pub(super) queue: i64,
    pub(super) max: usize,
    pub(super) lease_ms: i64,
    /// Whether it waits if there are no messages.
    pub(super) waits: bool,
    pub(super) to: oneshot::Sender<Result<Vec<ReceivedMessage>, Unavailable>>,
}

/// A new watch.
pub(super) struct NewWatch {
    pub(super) prefix: String,
    pub(super) from: Revision,
    pub(super) to: oneshot::Sender<Result<Watch, Unavailable>>,
}

/// A [`Command`] made of a closure.
pub(super) struct Call<F, T> {
    is_durable: bool,
    work: F,
    done: Option<T>,
    to: oneshot::Sender<Result<T, Unavailable>>,
}

impl<F, T> Call<F, T> {
    pub(super) fn new(is_durable: bool, work: F) -> (Self, oneshot::Receiver<Result<T, Unavailable>>) {
        let (to, answer) = oneshot::channel();
        (Self { is_durable, work, done: None, to }, answer)
    }
}

impl<F, T> Command for Call<F, T>
where
    F: FnMut(&mut Tx<'_>) -> rusqlite::Result<T> + Send,
    T: Send,
{
    fn run(&mut self, tx: &mut Tx<'_>) -> rusqlite::Result<()> {
        self.done = Some((self.work)(tx)?);
        Ok(())
    }

    fn is_durable(&self) -> bool {
        self.is_durable
    }

    fn answer(self: Box<Self>, end: Result<(), Unavailable>) {
        let Self { done, to, .. } = *self;
        let answer = end.map(|()| done.expect("a committed transaction was run"));
        let _ = to.send(answer); // the caller may have been cancelled
    }
}

pub(super) fn spawn(
    path: &Path,
    options: &Options,
    mailbox: &Arc<Mailbox<WriterRequest>>,
    readers: &Arc<Mailbox<Read>>,
    accepted: &Arc<AtomicI64>,
    at_hand: &Arc<AtHand>,
) -> Result<JoinHandle<()>, OpenError> {
    let mut connection = schema::open_writer(path, options, now_ms(&*options.clock))?;
    let failed = |source| OpenError::Failed { path: path.into(), source };
    checkpoint::register(&mut connection, readers).map_err(failed)?;
    let log = match options.durability {
        Durability::Disk => Some(schema::open_log(path)?),
        Durability::Process => None,
    };
    let mut writer = Writer {
        log,
        version: Some(data_version(&connection).map_err(failed)?),
        told: newest_revision(&connection).map_err(failed)?,
        lease_ms: next_lease_ms(&connection).map_err(failed)?,
        sweep_ms: 0,
        rests: false,
        parked: BTreeMap::new(),
        watches: Vec::new(),
        unserved: BTreeSet::new(),
        given_back: Vec::new(),
        accepted: Arc::clone(accepted),
        at_hand: Arc::clone(at_hand),
        options: options.clone(),
        connection,
    };
    accepted.store(count_accepted(&writer.connection).map_err(failed)?, Ordering::Relaxed);
    let mailbox = Arc::clone(mailbox);
    let writes = move || {
        let mailbox = AbandonOnExit(mailbox);
        while let Some(orders) = mailbox.0.take_all(writer.until_due()) {
            let (orders, room): (Vec<_>, Vec<_>) =
                orders.into_iter().map(|posted| posted.into_parts()).unzip();
            let carried_out = writer.carry_out(orders);
            let is_busy = BUSY.contains(&room.len());
            drop(room);
            if let Err(error) = carried_out {
                tracing::error!(%error, "the disk has lost writes of the database; restart the platform");
                return;
            }
            if is_busy {
                std::thread::sleep(LINGER);
            }
        }
    };
    std::thread::Builder::new().name("sqlite-write".into()).spawn(writes).map_err(OpenError::Thread)
}

struct Writer {
    connection: Connection,
    /// SQLite's write-ahead log, to sync it; `None` if writes need not survive a power failure.
    log: Option<File>,
    options: Options,

    /// SQLite's data version, which changes when another process commits; `None` if the changes of other
    /// processes must be read again.
    version: Option<i64>,
    /// The newest revision that was sent to the watches.
    told: Revision,
    /// When the next lease of the store ends.
    lease_ms: Option<i64>,
    /// When messages past their retention are next removed.
    sweep_ms: i64,

    /// Whether the last transaction failed. Due work is then retried at the next poll, not at once.
    rests: bool,

    /// The waiting receivers of each queue.
    parked: BTreeMap<i64, Waiters>,
    /// The open watches.
    watches: Vec<Watcher>,
    /// Queues with waiting receivers whose new messages were not delivered yet.
    unserved: BTreeSet<i64>,
    /// Messages to be released because their receivers have gone: for each queue, the messages with their
    /// numbers of receives.
    given_back: Vec<(i64, Vec<(MessageId, u32)>)>,

    /// The number of records that are accepted and not finished, readable by all threads.
    accepted: Arc<AtomicI64>,
    at_hand: Arc<AtHand>,
}

#[derive(Default)]
struct Waiters {
    /// They are served in order of arrival.
    line: VecDeque<WaitingReceiver>,
    /// Whether no message was available when the queue was last looked at. Then a new receiver can wait without a look.
    is_empty: bool,
    /// When the next message becomes available.
    next_ms: Option<i64>,
}

struct Watcher {
    prefix: String,
    from: Revision,
    to: mpsc::Sender<Result<Change, StoreError>>,
}

/// The results of a committed transaction, which others are notified of.
struct Committed {
    effects: Effects,
    served: Vec<(WaitingReceiver, Vec<ReceivedMessage>)>,
    /// Whether another process has committed something since the last transaction.
    foreign: bool,
}

/// Why a transaction was rolled back.
enum RollbackCause {
    /// An order failed.
    Work(Unavailable),
    /// The transaction could not begin, deliver messages or commit.
    Whole(Unavailable),
}

impl Writer {
    /// Executes orders and due work. After an error, nobody knows what the disk contains, so there must be no further
    /// commits.
    fn carry_out(&mut self, orders: Vec<WriterRequest>) -> io::Result<()> {
        let (mut calls, mut watches) = (Vec::new(), Vec::new());
        for order in orders {
            match order {
                WriterRequest::Call(call) => calls.push(call),
                WriterRequest::Receive(parked) => {
                    let waiters = self.parked.entry(parked.queue).or_default();
                    if !waiters.is_empty || !parked.waits {
                        self.unserved.insert(parked.queue);
                    }
                    waiters.line.push_back(parked);
                }
                WriterRequest::GiveBack { queue, receipts } => self.given_back.push((queue, receipts)),
                WriterRequest::Watch(watch) => watches.push(watch),
            }
        }
        self.rests = false;
        self.keep_up();
        if !calls.is_empty() {
            self.commit(calls)?;
        }
        if !self.unserved.is_empty() || !self.rests && self.foreign_writes() {
            self.commit(Vec::new())?;
        }
        for watch in watches {
            self.watch(watch);
        }
        Ok(())
    }

    /// Executes the due work in its own transaction. If it fails, for example because the disk is full, it is
    /// retried at the next poll and does not affect any orders.
    fn keep_up(&mut self) {
        let now_ms = now_ms(&*self.options.clock);
        let is_due = |waiters: &Waiters| waiters.due_ms().is_some_and(|due| due <= now_ms);
        let dues = self.parked.iter().filter(|(_, waiters)| is_due(waiters));
        self.unserved.extend(dues.map(|(queue, _)| *queue));
        let given_back = std::mem::take(&mut self.given_back);
        let sweeps = self.sweep_ms <= now_ms;
        if !sweeps && given_back.is_empty() && self.lease_ms.is_none_or(|ends| ends > now_ms) {
            return;
        }
        if sweeps {
            self.sweep_ms = now_ms.saturating_add(ms(SWEEP));
        }
        let kept_up = self.transact(|tx| {
            if sweeps {
                sweep_messages(tx)?;
            }
            end_leases(tx)?;
            given_back.iter().try_for_each(|(queue, receipts)| give_back(tx, *queue, receipts))
        });
        self.rests |= kept_up.is_err();
        match kept_up {
            Ok(committed) => self.committed(committed),
            // Messages that were not released become available when their lease expires.
            Err(RollbackCause::Work(_)) => {}

            Err(RollbackCause::Whole(error)) => self.failed(&error),
        }
    }

    /// Commits the calls in one transaction and answers them.
    ///
    /// If one fails, each is committed separately, so that the others succeed. (Savepoints would slow down
    /// every call, and they would not suffice: SQLite rolls back the whole transaction if the disk is full.)
    fn commit(&mut self, mut calls: Vec<Box<dyn Command>>) -> io::Result<()> {
        match self.transact(|tx| calls.iter_mut().try_for_each(|call| call.run(tx))) {
            Ok(committed) => {
                self.committed(committed);
                let log = self.log.as_ref().filter(|_| !calls.is_empty());
                let (durable, others): (Vec<_>, Vec<_>) =
                    calls.into_iter().partition(|call| call.is_durable());
                others.into_iter().for_each(|call| call.answer(Ok(())));
                if let Some(log) = log {
                    (self.options.sync)(log)?;
                }
                durable.into_iter().for_each(|call| call.answer(Ok(())));
            }
            Err(RollbackCause::Work(error)) if calls.len() == 1 => {
                calls.into_iter().for_each(|call| call.answer(Err(error.clone())));
            }
            Err(RollbackCause::Work(_)) => calls.into_iter().try_for_each(|call| self.commit(vec![call]))?,
            Err(RollbackCause::Whole(error)) => {
                calls.into_iter().for_each(|call| call.answer(Err(error.clone())));
                self.failed(&error);
            }
        }
        Ok(())
    }

    /// Runs one transaction: the work, then the delivery of messages to waiting receivers.
    fn transact(
        &mut self,
        work: impl FnOnce(&mut Tx<'_>) -> rusqlite::Result<()>,
    ) -> Result<Committed, RollbackCause> {
        let mut committed = Committed { effects: Effects::default(), served: Vec::new(), foreign: false };
        let undone = match self.begin_to_commit(work, &mut committed) {
            Ok(()) => return Ok(committed),
            Err(undone) => undone,
        };
        if !self.connection.is_autocommit() {
            // If even this fails, the next BEGIN fails, too, and the error is returned to the next callers.
            let _ = execute(&self.connection, "ROLLBACK");
        }
        // Changes of other processes were read but not sent to the watches. Read them again.
        self.version = None;
        for (parked, _) in committed.served {
            let queue = parked.queue;
            self.parked.entry(queue).or_default().line.push_front(parked);
            self.unserved.insert(queue);
        }
        Err(undone)
    }

    fn begin_to_commit(
        &mut self,
        work: impl FnOnce(&mut Tx<'_>) -> rusqlite::Result<()>,
        committed: &mut Committed,
    ) -> Result<(), RollbackCause> {
        let whole = |error: rusqlite::Error| RollbackCause::Whole(error.into());
        let (connection, effects) = (&self.connection, &mut committed.effects);
        execute(connection, "BEGIN IMMEDIATE").map_err(whole)?;
        let version = Some(data_version(connection).map_err(whole)?);
        if self.version != version {
            self.version = version;
            committed.foreign = true;
            effects.changes = changes_from(connection, self.told.next()).map_err(whole)?;
            effects.leases = true;
            self.unserved.extend(self.parked.keys());
        }
        let now_ms = now_ms(&*self.options.clock);
        let idle = self.parked.iter().filter(|(queue, _)| !self.unserved.contains(queue));
        effects.deliveries = idle.filter_map(|(_, waiters)| waiters.delivery(now_ms)).collect();
        let mut tx = Tx { connection, now_ms, effects, options: &self.options };
        work(&mut tx).map_err(|error| RollbackCause::Work(error.into()))?;
        for delivery in tx.effects.deliveries.drain(..).filter(|delivery| !delivery.taken.is_empty()) {
            let waiters = self.parked.get_mut(&delivery.queue).expect("it was made for one of them");
            let due_ms = now_ms.saturating_add(delivery.lease_ms);
            waiters.next_ms = Some(waiters.next_ms.map_or(due_ms, |next_ms| next_ms.min(due_ms)));
            committed.served.extend(waiters.line.pop_front().map(|first| (first, delivery.taken)));
        }
        self.unserved.append(&mut tx.effects.queues);
        for queue in std::mem::take(&mut self.unserved) {
            if let Some(waiters) = self.parked.get_mut(&queue) {
                waiters.serve(&mut tx, queue, &mut committed.served).map_err(whole)?;
            }
        }
        execute(connection, "COMMIT").map_err(whole)
    }

    fn committed(&mut self, committed: Committed) {
        let Committed { effects, served, foreign } = committed;
        if foreign {
            if let Ok(accepted) = count_accepted(&self.connection) {
                self.accepted.store(accepted, Ordering::Relaxed);
            }
        } else if effects.accepted != 0 {
            self.accepted.fetch_add(effects.accepted, Ordering::Relaxed);
        }
        if effects.leases {
            // If it can't be read, the next poll tries again.
            self.lease_ms = next_lease_ms(&self.connection).unwrap_or(Some(0));
        }
        self.tell(effects.changes);
        effects.records.into_iter().for_each(|record| self.at_hand.keep(record));
        for (parked, taken) in served {
            let queue = parked.queue;
            if let Err(Ok(taken)) = parked.to.send(Ok(taken))
                && !taken.is_empty()
            {
                let receipts = taken.iter().map(|message| (message.id, message.receives)).collect();
                self.given_back.push((queue, receipts));
            }
        }
    }

    /// Sends the error to the waiting receivers.
    fn failed(&mut self, error: &Unavailable) {
        self.rests = true;
        self.unserved.clear();
        for parked in std::mem::take(&mut self.parked).into_values().flat_map(|waiters| waiters.line) {
            let _ = parked.to.send(Err(error.clone()));
        }
    }

    /// Sends changes to the watches.
    fn tell(&mut self, changes: Vec<Change>) {
        let (Some(oldest), Some(newest)) = (changes.first(), changes.last()) else { return };
        if oldest.revision() > self.told.next() {
            // Another process made more changes between two polls than the history keeps, so the watches
            // missed some.
            for watch in self.watches.drain(..) {
                let _ = watch.to.try_send(Err(StoreError::Compacted(self.told.next())));
            }
        }
        let newest = newest.revision();
        self.watches.retain(|watch| watch.tell_all(&changes));
        self.told = newest;
    }

    /// Starts a watch: sends it the past changes, then adds it to the others.
    fn watch(&mut self, new: NewWatch) {
        self.watches.retain(|watch| !watch.to.is_closed());
        let past = match self.past(new.from) {
            Ok(past) => past,
            Err(error) => {
                let _ = new.to.send(Err(error.into()));
                return;
            }
        };
        let held = past.as_ref().map_or(0, Vec::len);
        // One place more than the number of changes that it may fall behind, for the final error.
        let (to, watch) = mpsc::channel(held + self.options.watch_capacity + 1);
        let watcher = Watcher { prefix: new.prefix, from: new.from, to };
        let live = match past {
            Some(past) => watcher.tell_all(&past),
            None => {
                let _ = watcher.to.try_send(Err(StoreError::Compacted(watcher.from)));
                false
            }
        };
        if new.to.send(Ok(watch)).is_ok() && live {
            self.watches.push(watcher);
        }
    }

    /// The changes from a revision on that were already sent to other watches; `None` if they are no longer
    /// stored.
    fn past(&self, from: Revision) -> rusqlite::Result<Option<Vec<Change>>> {
        if from > self.told {
            return Ok(Some(Vec::new()));
        }
        if from < oldest_revision(&self.connection)? {
            return Ok(None);
        }
        let mut past = changes_from(&self.connection, from)?;
        past.retain(|change| change.revision() <= self.told);
        Ok(Some(past))
    }

    /// How long until the next due work.
    fn until_due(&self) -> Duration {
        if self.rests {
            return POLL;
        }
        if !self.given_back.is_empty() {
            return Duration::ZERO;
        }
        let now_ms = now_ms(&*self.options.clock);
        let dues = self.parked.values().filter_map(Waiters::due_ms).chain(self.lease_ms);
        let next = dues.map(|due| Duration::from_millis(u64::try_from(due - now_ms).unwrap_or(0))).min();
        next.map_or(POLL, |next| next.min(POLL))
    }

    /// Whether another process has committed something. Errors count as yes: the transaction will report
    /// them.
    fn foreign_writes(&self) -> bool {
        data_version(&self.connection).ok() != self.version
    }
}

impl Waiters {
    /// When the receivers have to be served.
    fn due_ms(&self) -> Option<i64> {
        self.next_ms.filter(|_| !self.line.is_empty())
    }

    /// What the first receiver takes, if no older message is available to it.
    fn delivery(&self, now_ms: i64) -> Option<Delivery> {
        let &WaitingReceiver { queue, max, lease_ms, ref to, .. } = self.line.front()?;
        let is_empty = self.is_empty && self.next_ms.is_none_or(|next_ms| next_ms > now_ms);
        (is_empty && lease_ms > 0 && !to.is_closed()).then_some(Delivery {
            queue,
            max,
            lease_ms,
            taken: Vec::new(),
        })
    }

    /// Delivers available messages to the waiting receivers, in order of arrival.
    fn serve(
        &mut self,
        tx: &mut Tx<'_>,
        queue: i64,
        served: &mut Vec<(WaitingReceiver, Vec<ReceivedMessage>)>,
    ) -> rusqlite::Result<()> {
        self.line.retain(|parked| !parked.to.is_closed());
        self.is_empty = false;
        while let Some(first) = self.line.front()
            && !self.is_empty
        {
            let taken = take_messages(tx, queue, first.max, first.lease_ms)?;
            self.is_empty = taken.len() < first.max && first.lease_ms > 0;
            if taken.is_empty() {
                break;
            }
            served.extend(self.line.pop_front().map(|first| (first, taken)));
        }
        let line = std::mem::take(&mut self.line);
        let (waiting, done): (VecDeque<_>, VecDeque<_>) = line.into_iter().partition(|parked| parked.waits);
        self.line = waiting;
        served.extend(done.into_iter().map(|parked| (parked, Vec::new())));
        let is_asked = self.is_empty || !self.line.is_empty();
        self.next_ms = if is_asked { due_ms(tx.connection, queue)? } else { None };
        Ok(())
    }
}

impl Watcher {
    /// Sends the changes that match the watch's prefix. Returns whether it is still open.
    fn tell_all(&self, changes: &[Change]) -> bool {
        let mine = |change: &&Change| {
            change.revision() >= self.from && change.key().starts_with(self.prefix.as_str())
        };
        changes.iter().filter(mine).all(|change| self.tell(change))
    }

    fn tell(&self, change: &Change) -> bool {
        if self.to.capacity() > 1 {
            return self.to.try_send(Ok(change.clone())).is_ok();
        }
        // The last place is reserved for this. There is no other sender that could use it.
        let _ = self.to.try_send(Err(StoreError::Compacted(change.revision())));
        false
    }
}

fn execute(connection: &Connection, sql: &str) -> rusqlite::Result<()> {
    connection.prepare_cached(sql)?.execute([]).map(drop)
}

fn data_version(connection: &Connection) -> rusqlite::Result<i64> {
    connection.prepare_cached("PRAGMA data_version")?.query_row([], |row| row.get(0))
}

fn now_ms(clock: &dyn Clock) -> i64 {
    i64::try_from(clock.now_ms()).unwrap_or(i64::MAX)
}
