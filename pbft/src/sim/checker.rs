//! Invariants that are checked after every step of a run, one in each file. Only correct replicas are
//! checked. For each invariant, a test breaks it and verifies that the checker notices.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::disk::Disk;
use super::{Executed, Setup, keys};
use crate::client::Outcome;
use crate::crypto::{Digest, Domain, Keychain, Kind};
use crate::evidence::{Evidence, InvalidProof};
use crate::group::{ClientId, Configuration, ReplicaId, Sequence};
use crate::message::{Message, Proof, Unverified};
use crate::replica::Replica;
use crate::service::Service;

pub mod agreement;
pub mod durability;
pub mod epochs;
pub mod evidence;
pub mod exactly_once;
pub mod length;
pub mod linearizability;
pub mod memory;
pub mod promise;
pub mod soundness;
pub(super) mod time;
pub mod validity;

use agreement::Agreement;
use durability::Durability;
use epochs::Epochs;
use exactly_once::ExactlyOnce;
use promise::Promises;
use validity::Validity;

/// A violation that a checker found.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// Two replicas executed different operations in one batch.
    #[error("agreement: replica {replica} executed batch {sequence} differently from others")]
    Order {
        /// The replica that executed it later.
        replica: ReplicaId,
        /// The batch.
        sequence: Sequence,
    },
    /// Two replicas have different states after one batch.
    #[error("agreement: replica {replica} has another state after batch {sequence} than others")]
    State {
        /// The replica that executed it later.
        replica: ReplicaId,
        /// The batch.
        sequence: Sequence,
    },
    /// A replica executed an operation that no client submitted.
    #[error(
        "validity: replica {replica} executed an operation in batch {sequence} that client {client} never sent"
    )]
    Unasked {
        /// The replica.
        replica: ReplicaId,
        /// The batch.
        sequence: Sequence,
        /// The alleged client.
        client: ClientId,
    },
    /// An operation was executed in two batches.
    #[error("exactly once: an operation of client {client} was executed in batches {first} and {second}")]
    Twice {
        /// The client.
        client: ClientId,
        /// The first batch.
        first: Sequence,
        /// The second batch.
        second: Sequence,
    },
    /// A client received the result of an operation that its batch does not contain.
    #[error(
        "durability: client {client} received a result for batch {sequence}, which does not contain its operation"
    )]
    Lost {
        /// The client.
        client: ClientId,
        /// The batch.
        sequence: Sequence,
    },
    /// A client received a result that no operation of the batch had.
    #[error(
        "durability: client {client} received a result that none of its operations in batch {sequence} has"
    )]
    Answer {
        /// The client.
        client: ClientId,
        /// The batch.
        sequence: Sequence,
    },
    /// A replica accepted a message with session keys of an expired epoch.
    #[error("old epochs: replica {replica} accepted a message with expired session keys")]
    OldEpoch {
        /// The replica.
        replica: ReplicaId,
    },
    /// A replica sent an invalid proof.
    #[error("soundness: replica {replica} sent {what} with an invalid certificate for {sequence}")]
    Unproven {
        /// The replica.
        replica: ReplicaId,
        /// The message.
        what: &'static str,
        /// The batch.
        sequence: Sequence,
    },
    /// A replica stores more than the limits allow.
    #[error("memory: replica {replica} holds {held} {what}, more than {most}")]
    Unbounded {
        /// The replica.
        replica: ReplicaId,
        /// The collection.
        what: &'static str,
        /// The number of items or bytes.
        held: u64,
        /// The largest allowed value according to the limits.
        most: u64,
    },
    /// A replica sent a message that is longer than others accept.
    #[error("length: replica {replica} sent a {what:?} of {bytes} bytes, but others accept {most}")]
    TooLong {
        /// The replica.
        replica: ReplicaId,
        /// The message.
        what: Kind,
        /// Its length.
        bytes: u64,
        /// The largest allowed value according to the limits.
        most: u64,
    },
    /// A replica sent a message before its record was durable.
    #[error("promise: replica {replica} sent {what} for {sequence} before its record was durable")]
    Premature {
        /// The replica.
        replica: ReplicaId,
        /// The message.
        what: &'static str,
        /// The batch.
        sequence: Sequence,
    },
    /// A correct replica accused another correct one.
    #[error("evidence: replica {accuser} accuses replica {accused}, which is correct")]
    Slander {
        /// The accusing replica.
        accuser: ReplicaId,
        /// The accused replica.
        accused: ReplicaId,
    },
    /// A client reported that a correct replica's answer differed from that of 2f+1 others.
    #[error("evidence: client {client} reports a different result of replica {accused}, which is correct")]
    Disagreed {
        /// The client.
        client: ClientId,
        /// The accused replica.
        accused: ReplicaId,
    },
    /// A proof of misbehaviour does not convince others or changes when it is encoded and decoded.
    #[error("evidence: the proof of replica {accuser} against {accused} proves nothing: {why}")]
    Unconvincing {
        /// The accusing replica.
        accuser: ReplicaId,
        /// The accused replica.
        accused: ReplicaId,
        /// Why the proof is invalid.
        why: InvalidProof,
    },
    /// A replica sent a message that contradicts an earlier one.
    #[error("promise: replica {replica} sent two different {what} for {sequence}")]
    Contradiction {
        /// The replica.
        replica: ReplicaId,
        /// The message.
        what: &'static str,
        /// The batch.
        sequence: Sequence,
    },
}

/// All checkers of a run.
#[derive(Debug)]
pub(super) struct Checkers {
    agreement: Agreement,
    validity: Validity,
    exactly_once: ExactlyOnce,
    durability: Durability,
    promises: Promises,
    epochs: Epochs,
    /// Whether real keys are used.
    real_keys: bool,
    /// Keychains for verifying proofs, one for each configuration.
    keychains: BTreeMap<u64, Keychain>,
    /// The number of messages that correct replicas processed.
    heard: u64,
    violation: Option<Violation>,
}

impl Checkers {
    pub(super) fn new(setup: &Setup) -> Self {
        Self {
            agreement: Agreement::default(),
            validity: Validity::default(),
            exactly_once: ExactlyOnce::default(),
            durability: Durability::default(),
            promises: Promises::default(),
            epochs: Epochs::default(),
            real_keys: setup.real_keys,
            keychains: BTreeMap::new(),
            heard: 0,
            violation: None,
        }
    }

    pub(super) fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    fn note(&mut self, verdict: Result<(), Violation>) {
        if let Err(violation) = verdict
            && self.violation.is_none()
        {
            self.violation = Some(violation);
        }
    }

    pub(super) fn submitted(&mut self, client: ClientId, operation: &Bytes) {
        self.validity.submitted(client, operation);
    }

    /// All session keys were refreshed.
    pub(super) fn keys_refreshed(&mut self) {
        self.epochs.refresh();
    }

    /// The former session keys have expired.
    pub(super) fn keys_expired(&mut self) {
        self.epochs.expire();
    }

    /// A message is sent or retransmitted.
    pub(super) fn sent(&mut self, message: &Unverified<Message>) {
        if self.real_keys {
            self.epochs.says(message);
        }
    }

    /// Whether a message has tags of an expired epoch.
    pub(super) fn is_void(&self, message: &Unverified<Message>) -> bool {
        self.real_keys && self.epochs.is_void(message)
    }

    /// A correct replica received such a message. Takes its number of unproven messages before and after
    /// that.
    pub(super) fn heard_void(&mut self, replica: ReplicaId, unproven: (u64, u64)) {
        self.note(Epochs::check(replica, unproven));
    }

    /// A replica executed whole batches, for the first time or again after a restart.
    pub(super) fn executed(&mut self, replica: ReplicaId, seen: Vec<Executed>) {
        for batch in seen.chunk_by(|a, b| a.sequence == b.sequence) {
            let sequence = batch[0].sequence;
            let verdict = self.validity.check(replica, batch);
            self.note(verdict);
            match self.agreement.check(replica, sequence, batch) {
                Ok(true) => {
                    let verdict = self.exactly_once.check(batch);
                    self.note(verdict);
                }
                Ok(false) => {}
                Err(violation) => self.note(Err(violation)),
            }
        }
    }

    /// A correct replica has evidence against another one, which may be correct.
    pub(super) fn accused(
        &mut self,
        accuser: (ReplicaId, &Configuration),
        evidence: &Evidence,
        blameless: bool,
    ) {
        let verdict = evidence::check(accuser, evidence, blameless);
        self.note(verdict);
    }

    /// A correct replica processed a message. Its memory is only checked from time to time, because this
    /// takes longer than processing a message.
    pub(super) fn holds<S: Service>(&mut self, replica: &Replica<S>) {
        self.heard += 1;
        if self.heard.is_multiple_of(16) {
            let verdict = memory::check(replica);
            self.note(verdict);
        }
    }

    /// A client received an outcome. A correct replica may have disagreed with the ordered result.
    pub(super) fn answered(&mut self, client: ClientId, outcome: &Outcome, blameless: Option<ReplicaId>) {
        if let Some(accused) = blameless {
            self.disagreed(client, accused);
        }
        let verdict = self.durability.check(client, outcome, &self.agreement);
        self.note(verdict);
    }

    /// A correct replica's answer to a client differed from that of 2f+1 others.
    pub(super) fn disagreed(&mut self, client: ClientId, accused: ReplicaId) {
        self.note(Err(Violation::Disagreed { client, accused }));
    }

    /// A correct replica records the committed batch of a sequence number.
    pub(super) fn committed(&mut self, replica: ReplicaId, sequence: Sequence, digest: &Digest) {
        let verdict = self.agreement.check_batch(replica, sequence, digest);
        self.note(verdict);
    }

    /// The keychain of the configuration that a message belongs to. A message from before a boundary may be
    /// sent after it, when the next configuration is already in force. The signature shows which one it is.
    fn said_under(&mut self, configuration: &Configuration, message: &Unverified<Message>) -> Vec<&Keychain> {
        let real = self.real_keys;
        self.keychains.entry(configuration.number).or_insert_with(|| keys::silent(real, configuration));
        let numbers = configuration.number.saturating_sub(1)..=configuration.number;
        let domain = Domain::new(message.body.kind(), message.body.view().0);
        let fits = |keys: &&Keychain| match &message.proof {
            Proof::Signature(one) => keys.verify(message.sender, domain, &message.bytes, one).is_ok(),
            _ => true,
        };
        self.keychains.range(numbers).map(|(_, keys)| keys).filter(fits).collect()
    }

    /// A replica sends a message in its configuration.
    pub(super) fn says(
        &mut self,
        (replica, configuration): (ReplicaId, &Configuration),
        message: &Unverified<Message>,
        disk: Option<&Disk>,
    ) {
        self.note(length::check((replica, configuration), message));
        let keys = self.said_under(configuration, message);
        let scope = keys.last().map_or_else(|| configuration.scope(), |keys| *keys.scope());
        let verdict = soundness::check(replica, &message.body, &keys);
        self.note(verdict);
        let verdict = self.promises.check((replica, scope), &message.body, &message.bytes, disk);
        self.note(verdict);
        if let Message::Checkpoint(checkpoint) = &message.body {
            let verdict = self.agreement.check_state(replica, checkpoint.sequence, &checkpoint.state);
            self.note(verdict);
        }
    }
}
