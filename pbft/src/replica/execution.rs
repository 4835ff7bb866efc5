//! The replicated state, and the execution of committed batches on it.

use bytes::Bytes;

use super::moments::NextConfiguration;
use super::table::{Executed, Known, Table};
use super::task::{Served, Stage};
use super::versions::initial_version;
use crate::crypto::{Digest, PublicKey, Scope};
use crate::entry::Entry;
use crate::group::{ClientId, Configuration, Incarnation, Limits, Sequence, Timestamp};
use crate::history::History;
use crate::membership::{Reconfigure, ReconfigureRefused};
use crate::message::{
    Answer, Batch, Certificate, Ending, Leaf, Request, Signatures, operation_digest, outcome_digest,
    state_digest,
};
use crate::service::{Service, Snapshot, State};
use crate::summary::Summary;

/// The replicated state and the service that changes it.
///
/// Everything here depends only on the sequence of batches, and not on the primary, the clock or other
/// messages.
#[derive(Debug)]
pub(super) struct Execution<S> {
    service: S,
    scope: Scope,
    limits: Limits,
    keeps_history: bool,
    /// The last executed batch, and the service's pages after it.
    stage: Stage,
    /// The group's current version, if this build does not support it.
    missing: Option<u32>,
    pub(super) rehearsal: Rehearsal,
    /// What the service says about the builds that have to be able to follow.
    is_reversible: bool,
    /// The number of batches that have asked for an early checkpoint.
    early_checkpoints: u64,
    table: Table,
    history: History,
    /// The last result with its digest, because many services often return the same.
    last: (Bytes, Digest),
    /// The last executed order of the operator, and the boundary after which it is in force.
    pending: Option<(Reconfigure, Sequence)>,
    /// Protocol pages as of the last checkpoint.
    protocol: State,
    /// The executed operations that the driver has not polled yet, if it wants them.
    pub(super) entries: Option<Vec<Entry>>,
}

/// What has become of trying this build's step of migration on a copy of the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(not(feature = "runtime"), expect(dead_code, reason = "only the runtime asks for it"))]
pub(super) enum Rehearsal {
    /// The driver wants none.
    Off,
    /// There has been nothing to migrate yet.
    Open,
    /// The batches of the journal have to be executed first.
    Waiting,
    Passed,
    /// With the version that it leads to. A task that switches versions counts as a rehearsal, too.
    Panicked(u32),
}

/// The whole replicated state after a batch.
#[derive(Clone, Debug)]
pub(super) struct Image {
    pub(super) sequence: Sequence,
    pub(super) digest: Digest,
    /// At a boundary, the digest of the next configuration.
    pub(super) next: Option<Digest>,
    pub(super) protocol: Snapshot,
    pub(super) service: Snapshot,
    /// Of the service.
    pub(super) version: u32,
    /// The number of early checkpoints up to here.
    pub(super) early_checkpoints: u64,
    /// Of the history.
    pub(super) size: u64,
    /// Of the history.
    pub(super) root: Digest,
}

/// The protocol's page with the number of early checkpoints. It is empty until the first one, and released builds, which verify
/// backups by the summary, do not read it.
const EARLY_PAGE: u64 = 1;

/// An operation that a batch newly executed.
#[derive(Debug)]
pub(super) struct NewlyExecuted {
    pub(super) client: ClientId,
    pub(super) incarnation: Incarnation,
    pub(super) timestamp: Timestamp,
    /// The index of its request in the batch.
    pub(super) request: usize,
    /// What the service remarked on it.
    pub(super) remark: Bytes,
}

impl NewlyExecuted {
    /// Its first answer, unless a later request of the batch has raised the client's floor above it.
    pub(super) fn answer(&self, table: &Table, full: bool) -> Option<Answer> {
        let mut answer = table.answer(self.client, self.timestamp, full)?;
        if full {
            table.complete(self.client, &mut answer);
        }
        Some(answer)
    }
}

impl<S: Service> Execution<S> {
    pub(super) fn new(configuration: &Configuration, service: S) -> Self {
        Self {
            is_reversible: service.is_reversible(),
            early_checkpoints: 0,
            service,
            scope: configuration.scope(),
            limits: configuration.limits.clone(),
            keeps_history: configuration.history,
            stage: Stage::new(configuration),
            missing: None,
            rehearsal: Rehearsal::Off,
            table: Table::new(configuration.clients.len(), &configuration.limits),
            history: History::new(configuration.scope()),
            last: (Bytes::new(), outcome_digest(&configuration.scope(), &[])),
            pending: None,
            protocol: State::default(),
            entries: None,
        }
    }

    pub(super) fn executed(&self) -> Sequence {
        self.stage.sequence
    }

    /// The version of the service after the last executed batch.
    pub(super) fn version(&self) -> u32 {
        self.stage.version()
    }

    pub(super) fn is_reversible(&self) -> bool {
        self.is_reversible
    }

    pub(super) fn early_checkpoints(&self) -> u64 {
        self.early_checkpoints
    }

    pub(super) fn missing_version(&self) -> Option<u32> {
        self.missing
    }

    /// The newest version that this build can switch to, or the current one.
    pub(super) fn newest(&self) -> u32 {
        let newest = *self.service.versions().end();
        let is_offered = !matches!(self.rehearsal, Rehearsal::Waiting | Rehearsal::Panicked(_));
        if is_offered && newest > self.stage.failed { newest.max(self.version()) } else { self.version() }
    }

    pub(super) fn can_compute(&self, version: u32) -> bool {
        self.service.versions().contains(&version)
    }

    /// Whether this build can execute a batch. If not, it can't execute any later batch either.
    pub(super) fn admits(&mut self, batch: &Batch) -> bool {
        let (from, to) = (self.version(), batch.switch().max(self.version()));
        let executes = to > from || !batch.requests.is_empty();
        let migrates = to > from && self.stage.pages.bytes() > 0;
        let needed = [executes.then_some(to), migrates.then_some(from)];
        self.missing = needed.into_iter().flatten().find(|version| !self.can_compute(*version));
        if migrates && matches!(self.rehearsal, Rehearsal::Panicked(_)) {
            self.missing = Some(to);
        }
        self.missing.is_none()
    }

    /// The same for a batch that is executed in place, where a step of migration could not be taken back.
    pub(super) fn admits_in_place(&mut self, batch: &Batch) -> bool {
        if self.admits(batch)
            && batch.switch() > self.version()
            && self.rehearsal != Rehearsal::Off
            && !self.can_migrate(batch.switch())
        {
            self.rehearsal = Rehearsal::Panicked(batch.switch());
        }
        self.admits(batch)
    }

    /// Tries a step of migration on a copy of the state.
    pub(super) fn can_migrate(&self, to: u32) -> bool {
        let mut copy = self.stage.fork();
        copy.migrate(&self.service, to);
        copy.version() == to
    }

    /// The next batches may need no other version after all.
    pub(super) fn resume(&mut self) {
        self.missing = None;
    }

    pub(super) fn service(&self) -> &S {
        &self.service
    }

    pub(super) fn stage(&self) -> &Stage {
        &self.stage
    }

    pub(super) fn table(&self) -> &Table {
        &self.table
    }

    pub(super) fn history(&self) -> &History {
        &self.history
    }

    pub(super) fn state(&self) -> &State {
        &self.stage.pages
    }

    /// The last order of the operator with its boundary; `None` if there was none since the last boundary.
    pub(super) fn pending(&self) -> Option<&(Reconfigure, Sequence)> {
        self.pending.as_ref()
    }

    /// Starts the configuration that follows from `order`. The state must be the one at its boundary.
    pub(super) fn replace_clients(&mut self, next: &NextConfiguration<'_>) {
        self.replace_clients_by(next.configuration, &next.succession.reconfigure);
    }

    pub(super) fn replace_clients_by(&mut self, configuration: &Configuration, order: &Reconfigure) {
        let replaced: Vec<_> = order.clients.iter().map(|(client, _)| *client).collect();
        self.table.begin_configuration(configuration.clients.len(), &replaced);
    }

    /// The earliest agreed time that a later batch can get, because each is later than the one before.
    pub(super) fn earliest_time(&self, sequence: Sequence) -> u64 {
        self.stage.time.saturating_add(sequence.0.saturating_sub(self.stage.sequence.0))
    }

    /// Executes the next batch, and returns the newly executed operations. If a task has called the service, `done`
    /// has the stage that it left and what became of these operations.
    pub(super) fn execute(
        &mut self,
        batch: &Batch,
        done: Option<(Stage, Vec<Served>)>,
        configuration: &Configuration,
        keychain: &impl Signatures,
    ) -> Vec<NewlyExecuted> {
        // A task has executed all operations of the batch before the first order, so orders see the state before it.
        let before = batch.requests.iter().any(|request| request.body.reconfigure).then(|| self.stage.fork());
        let mut served = match done {
            Some((stage, served)) => {
                assert_eq!(stage.sequence, self.executed().next(), "batches are executed in order");
                self.stage = stage;
                Some(served.into_iter())
            }
            None => {
                self.stage.advance(batch.time);
                self.stage.migrate(&self.service, batch.switch());
                None
            }
        };
        self.pending.take_if(|(_, boundary)| *boundary < self.stage.sequence);
        self.early_checkpoints += u64::from(batch.is_checkpoint());
        self.history.forget(); // only the paths of this batch's leaves are needed
        let mut fresh = Vec::with_capacity(batch.requests.len());
        for (index, request) in batch.requests.iter().enumerate() {
            let request = &request.body;
            // A request with a floor above its own operations has nothing to execute.
            if !self.table.has(request.client) || request.floor > request.first {
                continue;
            }
            self.table.admit(request.client, request.incarnation, request.floor);
            assert!(request.is_whole(), "whoever accepts a batch has all that it names");
            let Request { client, incarnation, floor, .. } = *request;
            for (timestamp, operation) in request.iter() {
                if self.table.look(client, incarnation, floor, timestamp) != Known::New {
                    continue;
                }
                let Served { ending, result, remark } = match &mut served {
                    _ if request.reconfigure => {
                        let before = before.as_ref().expect("the batch has an order");
                        let outcome = self.reconfigure((client, operation), before, configuration, keychain);
                        let result = Reconfigure::result(outcome);
                        Served { ending: Ending::Done, result, remark: Bytes::new() }
                    }
                    Some(served) => served.next().expect("a task has all new operations of its batch"),
                    None => self.stage.serve(&self.service, client, operation),
                };
                self.record(request, timestamp, operation, ending, result);
                fresh.push(NewlyExecuted { client, incarnation, timestamp, request: index, remark });
            }
        }
        assert!(served.is_none_or(|rest| rest.len() == 0), "a task has only new operations");
        self.stage.digest();
        fresh
    }

    /// Adds an executed operation to the history and the client table.
    fn record(
        &mut self,
        request: &Request,
        timestamp: Timestamp,
        operation: &Bytes,
        ending: Ending,
        result: Bytes,
    ) {
        let Request { client, incarnation, .. } = *request;
        if self.last.0 != result {
            self.last = (result.clone(), outcome_digest(&self.scope, &result));
        }
        let digest = self.last.1;
        let mut position = 0;
        if self.keeps_history {
            let offset = usize::try_from(timestamp.0 - request.first.0).expect("in the request");
            let named = request.named.get(offset).copied();
            let leaf = Leaf {
                sequence: self.stage.sequence,
                client,
                incarnation,
                timestamp,
                ending,
                operation: named.unwrap_or_else(|| operation_digest(&self.scope, operation)),
                result: digest,
            };
            position = self.history.append(leaf.digest(&self.scope));
        }
        let sequence = self.stage.sequence;
        if let Some(entries) = &mut self.entries {
            entries.push(Entry {
                position,
                context: self.stage.context(client),
                is_reconfiguration: request.reconfigure,
                operation: operation.clone(),
                ending,
                result: result.clone(),
            });
        }
        self.table.record(
            client,
            timestamp,
            Executed { sequence, position, ending, digest, result: Some(result) },
        );
    }

    /// Executes an order to change the group, if it is valid. The boundary is the first checkpoint at least L
    /// batches later. A replica that has not executed the order yet has a lower watermark, so it can't have
    /// voted beyond the boundary.
    fn reconfigure(
        &mut self,
        (client, operation): (ClientId, &[u8]),
        before: &Stage,
        configuration: &Configuration,
        keychain: &impl Signatures,
    ) -> Result<Sequence, ReconfigureRefused> {
        let order = Reconfigure::admit(operation, self.pending.is_some(), configuration, keychain)?;
        let Limits { window, checkpoint_period, .. } = self.limits;
        let boundary = Sequence((self.stage.sequence.0 + window).next_multiple_of(checkpoint_period));
        if configuration.operator == Some(PublicKey::NOBODY) {
            // In the batch that switches versions, a build need not support the former one.
            let is_comparable = before.version() == self.version();
            let next = order.apply(configuration, boundary);
            if !is_comparable || !before.permits(&self.service, client, configuration, &next) {
                return Err(ReconfigureRefused::Signature);
            }
        }
        self.pending = Some((order, boundary));
        Ok(boundary)
    }

    /// Creates an image of the current state. The cost depends on the changes since the last image.
    pub(super) fn image(&mut self, configuration: &Configuration) -> Image {
        let summary = Summary {
            executed: self.stage.sequence,
            time: self.stage.time,
            operations: self.history.size(),
            order: self.pending.clone(),
            peaks: self.history.peaks(),
            version: self.version(),
        };
        self.protocol.write(0, &summary.to_bytes());
        if self.early_checkpoints > 0 {
            self.protocol.write(EARLY_PAGE, &self.early_checkpoints.to_be_bytes());
        }
        self.table.flush(&mut self.protocol);
        let (protocol, service) =
            (self.protocol.snapshot(&self.scope), self.stage.pages.snapshot(&self.scope));
        let next = summary.next(configuration);
        Image {
            sequence: self.stage.sequence,
            digest: state_digest(&self.scope, &protocol.1, &service.1, next.as_ref()),
            next,
            protocol: protocol.0,
            service: service.0,
            version: summary.version,
            early_checkpoints: self.early_checkpoints,
            size: summary.operations,
            root: self.history.root(),
        }
    }

    /// Sets the initial state of the service, before the first batch. The agreed time continues from that of
    /// its backup.
    pub(super) fn begin_with(&mut self, configuration: &Configuration, mut service: State) -> Image {
        assert_eq!(self.stage.sequence, Sequence(0), "a group that runs has a state");
        let version = initial_version(&service, self.service.versions());
        self.stage.time = std::mem::take(&mut service.time);
        self.missing = (!self.can_compute(version)).then_some(version);
        service.version = Some(version);
        service.forget_digests();
        self.stage.pages = service;
        self.image(configuration)
    }

    /// The current pages of the service, and those of the protocol at the last checkpoint. All of them are
    /// hashed.
    pub(super) fn pages(&mut self) -> (Snapshot, Snapshot) {
        (self.protocol.snapshot(&self.scope).0, self.stage.pages.snapshot(&self.scope).0)
    }

    /// The size of these pages in bytes.
    #[cfg(feature = "sim")]
    pub(super) fn pages_bytes(&self) -> u64 {
        self.protocol.bytes() + self.stage.pages.bytes()
    }

    /// Replaces the state by these pages, if they are the certified ones.
    pub(super) fn install(
        &mut self,
        configuration: &Configuration,
        certificate: &Certificate,
        mut protocol: State,
        mut service: State,
    ) -> Option<Image> {
        let Certificate { sequence, state: digest, .. } = *certificate;
        let parts = (protocol.snapshot(&self.scope), service.snapshot(&self.scope));
        let summary = Summary::from_bytes(protocol.page(0))?;
        let next = summary.next(configuration);
        let found = state_digest(&self.scope, &parts.0.1, &parts.1.1, next.as_ref());
        if found != digest {
            return None;
        }
        let Summary { executed, time, operations: size, order, peaks, version } = summary;
        if !self.can_compute(version) && (executed > Sequence(0) || service.bytes() > 0) {
            self.missing = Some(version);
            return None;
        }
        let history = History::from_peaks(self.scope, size, &peaks)?;
        if executed != sequence {
            return None;
        }
        let root = history.root();
        self.table = Table::read(configuration.clients.len(), &self.limits, &protocol)?;
        let early_checkpoints = protocol.page(EARLY_PAGE).try_into().map_or(0, u64::from_be_bytes);
        self.early_checkpoints = early_checkpoints;
        service.version = Some(version);
        (self.stage.sequence, self.stage.time, self.history) = (executed, time, history);
        (self.protocol, self.stage.pages, self.pending) = (protocol, service, order);
        if let Some((order, boundary)) = self.pending.clone()
            && boundary == executed
            && order.number <= configuration.number
        {
            self.replace_clients_by(configuration, &order);
        }
        let (protocol, service) = (parts.0.0, parts.1.0);
        Some(Image { sequence, digest, next, protocol, service, version, early_checkpoints, size, root })
    }
}
