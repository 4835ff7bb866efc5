//! Batches that contain digests in place of large operations (TOCS 5.1, "separate request transmission").
//!
//! Clients send large operations to all replicas, and the primary orders only their digests. The rules, as
//! events:
//!
//! * *upon a request that names its operations*, on a backup, for the first time: store it. When it arrives
//!   again, its client is retrying, so vouch for it and relay it like any other request.
//! * *upon a pre-prepare that names missing operations*: hold it back. Accept it as soon as they arrive.
//! * *when they have not arrived within a status period*: ask the primary for the batch, and then all
//!   replicas. Do not wait for this client's operations next time, but ask the primary at once.
//!
//! A replica accepts a batch only with all its operations, and records all of them. So every replica that
//! prepared it can carry it into later views and send it to others, like any other batch (condition A2).
//!
//! A faulty client that sends its operations only to the primary causes occasional delays. If it sends them
//! to nobody, they are not ordered. A primary that orders operations that nobody has is replaced like one
//! that orders nothing. `transit` allows for the time that the operations take on a link.

use std::collections::BTreeMap;

use super::Replica;
use crate::crypto::{Digest, Principal};
use crate::group::{ClientId, Sequence};
use crate::message::{Batch, Message, PrePrepare, Want};
use crate::service::Service;

/// After a client's operations were late, this many of its requests have to arrive in time before replicas
/// wait for them again. Correct clients can be late, too, on a busy machine, and asking the primary for
/// batches adds more load. The number doubles each time that the client is late again, up to [`STRIKES_MAX`]
/// times, so that a client that is late on purpose soon causes no more delays.
const IN_TIME_MIN: u32 = 64;
const STRIKES_MAX: u32 = 16;

/// Clients whose operations were late.
#[derive(Debug, Default)]
pub(super) struct LateClients(BTreeMap<ClientId, Probation>);

#[derive(Debug, Default)]
struct Probation {
    /// The number of requests that still have to arrive in time; 0: replicas wait for the client again.
    left: u32,
    strikes: u32,
}

impl LateClients {
    /// Whether replicas do not wait for the client's operations.
    fn has(&self, client: ClientId) -> bool {
        self.0.get(&client).is_some_and(|probation| probation.left > 0)
    }

    /// A client's operations arrived before they were ordered.
    pub(super) fn in_time(&mut self, client: ClientId) {
        if let Some(probation) = self.0.get_mut(&client) {
            probation.left = probation.left.saturating_sub(1);
        }
    }

    /// A client's operations were late.
    fn strike(&mut self, client: ClientId) {
        let probation = self.0.entry(client).or_default();
        if probation.left == 0 {
            probation.left = IN_TIME_MIN << probation.strikes;
            probation.strikes = (probation.strikes + 1).min(STRIKES_MAX);
        }
    }

    #[cfg(feature = "sim")]
    pub(super) fn footprint(&self, clients: u64) -> super::footprint::Held {
        super::footprint::Held::new("clients whose operations came late", self.0.len(), clients)
    }
}

impl<S: Service> Replica<S> {
    /// Adds the operations that a pre-prepare names, as far as they have arrived.
    pub(super) fn with_operations(&self, mut message: PrePrepare) -> PrePrepare {
        message.batch = message.batch.with(|request| {
            if request.body.is_whole() { None } else { self.admission.operations_of(request) }
        });
        message
    }

    /// The sequence numbers whose pre-prepare is held back because of missing operations.
    fn incomplete(&self) -> Vec<Sequence> {
        let lacks = |sequence: &Sequence| {
            self.log.kept_back(*sequence).is_some_and(|kept| kept.lacking().next().is_some())
        };
        self.log.doubted().filter(lacks).collect()
    }

    /// A client's operations have arrived: accepts the pre-prepares that were waiting for them.
    pub(super) fn operations_came(&mut self, client: ClientId) {
        let incomplete = self.incomplete();
        if incomplete.is_empty() {
            self.late.in_time(client);
        }
        for sequence in incomplete {
            // Checks the request that was last found missing first, so that the whole batch is not searched
            // for each arrival.
            let is_here = |request| self.admission.has(request);
            if self.log.kept_back(sequence).is_some_and(|kept| kept.lacking().all(is_here)) {
                self.settle_doubts(sequence);
            }
        }
    }

    /// A requested batch has arrived; returns whether a pre-prepare was waiting for it.
    pub(super) fn complete(&mut self, sequence: Sequence, digest: &Digest, batch: Batch) -> bool {
        let kept = self.log.kept_back_mut(sequence).filter(|kept| kept.digest == *digest);
        let Some(kept) = kept.filter(|kept| kept.lacking().next().is_some()) else { return false };
        kept.pre_prepare.batch = batch;
        self.settle_doubts(sequence);
        true
    }

    /// Asks for the missing operations of a new pre-prepare at once, if one of their clients is known to be
    /// late.
    pub(super) fn ask_if_late(&mut self, sequence: Sequence) {
        let Some(kept) = self.log.kept_back(sequence) else { return };
        if kept.lacking().next().is_none() {
            return;
        }
        if kept.lacking().any(|request| self.late.has(request.body.client)) {
            self.ask_for(sequence);
        }
        // Shortens the interval, so that the request goes out well within a view time-out.
        self.retransmission.hurry(self.now);
    }

    /// Asks for operations that are overdue.
    pub(super) fn ask_for_operations(&mut self) {
        if self.is_changing() {
            return;
        }
        for sequence in self.incomplete() {
            let Some(kept) = self.log.kept_back(sequence) else { continue };
            if self.now.since(kept.since) < self.status_period() {
                continue; // they may still arrive
            }
            kept.lacking().for_each(|request| self.late.strike(request.body.client));
            self.ask_for(sequence);
        }
    }

    /// Asks the primary first, which has the operations unless it is faulty.
    fn ask_for(&mut self, sequence: Sequence) {
        let Some(kept) = self.log.kept_back_mut(sequence) else { return };
        let want = Message::Want(Want { sequence, digest: kept.digest });
        if std::mem::replace(&mut kept.asked, true) {
            return self.broadcast(want);
        }
        let primary = self.group.primary(kept.pre_prepare.view);
        self.send(Principal::Replica(primary), want);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_late_again_has_to_be_in_time_twice_as_often() {
        let (mut late, client) = (LateClients::default(), ClientId(7));
        for times in [64, 128, 256] {
            assert!(!late.has(client));
            late.strike(client);
            late.strike(client); // for another request of the same batch
            for _ in 0..times {
                assert!(late.has(client));
                late.in_time(client);
            }
        }
        assert!(!late.has(client) && !late.has(ClientId(8)));
    }

    #[test]
    fn strikes_do_not_overflow() {
        let (mut late, client) = (LateClients::default(), ClientId(7));
        for _ in 0..100 {
            late.strike(client);
            late.0.get_mut(&client).unwrap().left = 0;
        }
        late.strike(client);
        assert_eq!(late.0[&client].left, IN_TIME_MIN << STRIKES_MAX);
    }
}
