//! The size and the limit of every collection in a replica. Tests use it to show that no peer or client can
//! exceed the limits. Each part of a replica reports its own collections.

use super::Replica;
use crate::group::Configuration;
use crate::message::wire;
use crate::service::Service;

/// The size of a collection and its limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    /// The name of the collection.
    pub what: &'static str,
    /// The number of entries or bytes.
    pub held: u64,
    /// The largest number that the limits allow.
    pub most: u64,
}

impl Held {
    pub(super) fn new(what: &'static str, held: usize, most: u64) -> Self {
        Self { what, held: held as u64, most }
    }
}

/// The size of the largest request in a batch, in bytes: operations with their framing and digests, fields
/// and MACs.
pub(super) fn request_bytes_max(configuration: &Configuration) -> u64 {
    let limits = &configuration.limits;
    let tags = configuration.replicas.len() as u64 * crate::crypto::TAG_BYTES as u64;
    u64::from(limits.batch_bytes_max.max(limits.operation_bytes(true)))
        + (6 + 32) * u64::from(limits.batch_operations_max)
        + tags
        + 128
}

/// The size of the largest batch in bytes. A single large request may exceed `batch_bytes_max`.
pub(super) fn batch_bytes_max(configuration: &Configuration) -> u64 {
    request_bytes_max(configuration) + wire::BATCH_FIELDS_BYTES as u64
}

impl<S: Service> Replica<S> {
    /// The collections of this replica, without the replicated state.
    #[must_use]
    pub fn footprint(&self) -> Vec<Held> {
        let (configuration, settings) = (&self.configuration, &self.settings);
        let limits = &configuration.limits;
        let (n, window) = (self.group.members().len() as u64, limits.window);
        let checkpoints = window + 2; // each batch may ask for one
        let mut held = self.log.footprint(configuration);
        held.extend(self.admission.footprint(configuration, settings));
        held.extend(self.checkpoints.footprint(n));
        held.extend(self.views.footprint(n, window));
        held.push(self.leaving.footprint(n));
        held.extend(self.execution.table().footprint());
        held.extend(self.backlog.footprint(limits));
        held.extend(self.reads.footprint(limits));
        held.extend(self.transfer.footprint(n, self.execution.pages_bytes(), settings));
        held.extend(self.trail_footprint());
        held.extend(self.catching_up.footprint(self.configuration.message_bytes_max()));
        held.extend(self.succeeding.footprint(configuration));
        held.extend(self.vouching.footprint(n, configuration.clients.len() as u64));
        held.push(self.marks.footprint(configuration.clients.len() as u64));
        held.push(self.gathering.footprint(configuration.clients.len() as u64));
        held.push(self.late.footprint(configuration.clients.len() as u64));
        // One for each replica and kind of evidence: eight kinds without a proof, seven with one.
        held.push(Held::new("accusations", self.accused.len(), n * 15));
        // For the slots of two windows, checkpoints, copies and views; `Outbox::waiting` says why.
        held.push(self.outbox.footprint(3 * 2 * window + 2 * checkpoints + 2));
        // One message can make a whole window of batches ready. Then each operation and each request for a
        // receipt is answered. In addition, waiting requests may be relayed to a new primary.
        let answers = window * (2 * u64::from(limits.batch_operations_max) + 8);
        let passed_on = configuration.clients.len() as u64 * settings.queue_requests_max as u64;
        held.push(Held::new(
            "actions",
            self.actions.len(),
            answers + passed_on + 3 * n * super::trail::RUN_BATCHES + 4 * (window + n + checkpoints),
        ));
        held
    }
}
