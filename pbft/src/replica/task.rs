//! The calls of the service, and the tasks in which they leave the replica's thread.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;

use crate::crypto::{DigestAlgorithm, Scope};
use crate::group::{ClientId, Configuration, Sequence};
use crate::message::Ending;
use crate::service::{Context, Service, State};

/// How often changed pages are hashed between two checkpoints. Hashing all of them at the checkpoint would
/// delay every replica at the same batch. Hashing after each batch would repeat the work for pages that many
/// batches write.
const DIGESTS_PER_PERIOD: u64 = 16;

/// A batch or a read that a replica wants to have executed ([`Start::tasks`](super::Start::tasks)).
///
/// A task has a snapshot of the state and needs nothing else of its replica, so it can run on any thread, at the same
/// time as others. Pass its result as [`Input::Finished`](super::Input::Finished).
#[derive(Debug)]
#[must_use = "the replica waits for its result"]
pub struct Task {
    pub(super) ticket: Ticket,
    pub(super) stage: Stage,
    pub(super) work: Work,
}

/// The result of a [`Task`].
#[derive(Debug)]
#[must_use = "the replica waits for it"]
pub struct Finished {
    pub(super) ticket: Ticket,
    pub(super) done: Done,
}

/// Identifies a task among all that a replica has handed out. The result of one that it has given up is ignored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket(u64);

impl Ticket {
    /// Advances to the next one, and returns it.
    pub(super) fn draw(&mut self) -> Self {
        self.0 += 1;
        *self
    }
}

#[derive(Debug)]
pub(super) enum Work {
    /// The new operations of the stage's batch, after a switch to this version of the service.
    Batch {
        version: u32,
        operations: Vec<(ClientId, Bytes)>,
    },
    Read(ClientId, Bytes),
}

#[derive(Debug)]
pub(super) enum Done {
    Batch(Box<Stage>, Vec<Served>),
    Read(Served),
}

/// What became of an operation.
#[derive(Debug)]
pub(super) struct Served {
    pub(super) ending: Ending,
    pub(super) result: Bytes,
    pub(super) remark: Bytes,
}

/// Everything that the service sees and changes, after a batch or during it.
#[derive(Debug)]
pub(super) struct Stage {
    pub(super) sequence: Sequence,
    /// The agreed time of the batch.
    pub(super) time: u64,
    pub(super) pages: State,
    /// The last version whose step of migration panicked.
    pub(super) failed: u32,
    scope: Scope,
    reply_bytes_max: usize,
    checkpoint_period: u64,
}

impl Task {
    /// Whether it is a read. A replica has at most one batch out at a time, and any number of reads.
    #[must_use]
    pub fn is_read(&self) -> bool {
        matches!(self.work, Work::Read(..))
    }

    /// The client of a read. A driver that queues reads should let their clients take turns.
    #[must_use]
    pub fn reader(&self) -> Option<ClientId> {
        match self.work {
            Work::Read(client, _) => Some(client),
            Work::Batch { .. } => None,
        }
    }

    /// The batch that it executes, or whose state it reads.
    #[must_use]
    pub fn sequence(&self) -> Sequence {
        self.stage.sequence
    }

    /// Executes the task. `service` has to behave like the replica's own.
    pub fn run(self, service: &impl Service) -> Finished {
        let Self { ticket, mut stage, work } = self;
        let done = match work {
            Work::Read(client, operation) => Done::Read(stage.read(service, client, &operation)),
            Work::Batch { version, operations } => {
                stage.migrate(service, version);
                let all: Vec<_> = operations.iter().map(|(_, operation)| &operation[..]).collect();
                let _ = catch_unwind(AssertUnwindSafe(|| service.prepare(&all)));
                let serve =
                    |(client, operation): &(ClientId, Bytes)| stage.serve(service, *client, operation);
                let served = operations.iter().map(serve).collect();
                stage.pages.digest_written(&stage.scope); // spares the replica's thread
                Done::Batch(Box::new(stage), served)
            }
        };
        Finished { ticket, done }
    }
}

impl Stage {
    pub(super) fn new(configuration: &Configuration) -> Self {
        Self {
            sequence: Sequence(0),
            time: 0,
            pages: State::default(),
            failed: 0,
            scope: configuration.scope(),
            reply_bytes_max: configuration.limits.reply_bytes_max as usize,
            checkpoint_period: configuration.limits.checkpoint_period,
        }
    }

    /// A snapshot, which shares the pages.
    pub(super) fn fork(&self) -> Self {
        Self { pages: self.pages.fork(), ..*self }
    }

    /// The version of the service.
    pub(super) fn version(&self) -> u32 {
        self.pages.version.unwrap_or(0)
    }

    /// Begins the next batch. A primary can propose any time that is not too far off, but the agreed time always
    /// increases.
    pub(super) fn advance(&mut self, time: u64) {
        self.sequence = self.sequence.next();
        self.time = time.max(self.time.saturating_add(1));
    }

    /// Switches to a later version of the service.
    pub(super) fn migrate(&mut self, service: &impl Service, to: u32) {
        let from = self.version();
        if to <= from {
            return;
        }
        // A build without the first version can belong to a new group, whose state is empty.
        if self.pages.bytes() > 0 {
            let step =
                |pages: &mut State| catch_unwind(AssertUnwindSafe(|| service.migrate(from, to, pages)));
            if self.pages.lend(self.scope, step, Result::is_ok).is_err() {
                self.failed = to;
                return;
            }
        }
        self.pages.version = Some(to);
    }

    /// Calls the service for an operation.
    pub(super) fn serve(&mut self, service: &impl Service, client: ClientId, operation: &[u8]) -> Served {
        let context = self.context(client);
        let execute = |pages: &mut State| {
            catch_unwind(AssertUnwindSafe(|| service.execute_with_remark(&context, operation, pages))).ok()
        };
        let fits = |(result, _): &(Bytes, Bytes)| result.len() <= self.reply_bytes_max;
        let returned = self.pages.lend(self.scope, execute, |returned| returned.as_ref().is_some_and(fits));
        self.served(returned)
    }

    /// Calls the service for a read.
    pub(super) fn read(&self, service: &impl Service, client: ClientId, operation: &[u8]) -> Served {
        let read = || service.read_with_remark(&self.context(client), operation, &self.pages);
        match catch_unwind(AssertUnwindSafe(read)) {
            Ok(Ok(returned)) => self.served(Some(returned)),
            Ok(Err(_)) => Served { ending: Ending::NotReadOnly, result: Bytes::new(), remark: Bytes::new() },
            Err(_) => self.served(None),
        }
    }

    /// Asks the service whether a client may change the configuration.
    pub(super) fn permits(
        &self,
        service: &impl Service,
        client: ClientId,
        current: &Configuration,
        next: &Configuration,
    ) -> bool {
        let ask = || service.permits(&self.context(client), current, next, &self.pages);
        catch_unwind(AssertUnwindSafe(ask)).unwrap_or(false)
    }

    /// Ends a batch: hashes the changed pages, if it is time for that.
    pub(super) fn digest(&mut self) {
        let period = (self.checkpoint_period / DIGESTS_PER_PERIOD).max(1);
        if self.sequence.0.is_multiple_of(period) {
            self.pages.digest_written(&self.scope);
        }
    }

    pub(super) fn context(&self, client: ClientId) -> Context {
        Context { client, time: self.time, sequence: self.sequence, version: self.version() }
    }

    /// How an operation ended for which the service returned this result and remark, or panicked.
    fn served(&self, returned: Option<(Bytes, Bytes)>) -> Served {
        let (ending, result, remark) = match returned {
            Some((result, remark)) if result.len() <= self.reply_bytes_max => (Ending::Done, result, remark),
            Some((_, remark)) if self.scope.algorithm == DigestAlgorithm::Blake3 => {
                (Ending::TooLarge, Bytes::new(), remark)
            }
            Some((_, remark)) => (Ending::Panicked, Bytes::new(), remark),
            None => (Ending::Panicked, Bytes::new(), Bytes::new()),
        };
        Served { ending, result, remark }
    }
}
