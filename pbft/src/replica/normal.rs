//! The normal case: pre-prepare, prepare, commit, execute in order (TOCS 4.3).

use bytes::Bytes;

use super::durable::AfterDurable;
use super::execution::NewlyExecuted;
use super::log::{Proposal, Vote};
use super::{Action, Ignored, Misbehaviour, Replica};
use crate::crypto::{Digest, Principal, Signature};
use crate::group::{ClientId, Incarnation, ReplicaId, Sequence, Timestamp, View};
use crate::journal::Record;
use crate::message::{
    Answer, Batch, Commit, LeafPath, Message, PrePrepare, Prepare, Reply, Seal, Sequenced, Speaker,
    Unverified, wire,
};
use crate::service::{REMARK_BYTES_MAX, Service};

/// A reply with more bytes of results than this is split, so that frames stay small.
pub(super) const REPLY_BYTES: usize = 1 << 18;

impl<S: Service> Replica<S> {
    /// Handles the primary's proposal for a sequence number.
    pub(super) fn on_pre_prepare(
        &mut self,
        from: ReplicaId,
        message: PrePrepare,
        digest: Digest,
        doubts: Vec<u32>,
    ) {
        if !self.is_ours(from, &message) {
            return;
        }
        let PrePrepare { view, sequence, .. } = message;
        let slot = self.log.slot(sequence).expect("checked to be between the watermarks");
        if let Some(first) = slot.proposed().filter(|first| *first != digest) {
            let (primary, second) = (from, digest);
            let misbehaviour =
                Misbehaviour::ConflictingPrePrepares { primary, view, sequence, first, second };
            return self.accuse(misbehaviour);
        }
        if sequence <= self.views.decided() {
            return self.on_chosen(from, sequence, digest, self.with_operations(message).batch);
        }
        if self.is_changing() {
            return self.overhear(message, digest);
        }
        if !self.log.is_free(sequence) {
            return self.put_aside(Ignored::Repeated);
        }
        let Some(message) = self.filled(message) else { return };
        let batch = &message.batch;
        if self.is_ahead(sequence, batch.time) {
            // The primary will send it again on request. By then, the clocks may agree.
            return self.put_aside(Ignored::TimeAhead);
        }
        // A signature is valid for all replicas or for none. So a correct primary never proposes a request
        // with a wrong signature, and no VOUCH can make up for it.
        let request = |index: &u32| batch.requests.get(*index as usize);
        let is_signed = |index: &u32| request(index).is_some_and(|request| request.is_signed());
        if doubts.iter().any(is_signed) {
            return self.put_aside(Ignored::Unproven);
        }
        let doubts = self.unproven(batch, doubts);
        if !doubts.is_empty() || !batch.is_whole() || !self.accepts_version(batch) || self.is_old(batch) {
            return self.keep_back(message, digest, doubts);
        }
        self.accept(message, digest);
    }

    /// Whether a message belongs to this view, has a permitted sender, and concerns a sequence number between
    /// the watermarks.
    ///
    /// A replica that has left its view and not entered the next one still accepts messages. Batches that
    /// 2f+1 others commit are committed, and the replica can execute them while it waits.
    pub(super) fn is_ours<M: Sequenced>(&mut self, from: ReplicaId, message: &M) -> bool {
        let view = self.views.active();
        let primary = self.group.primary(view);
        let may_speak = match M::SPEAKER {
            Speaker::Primary => from == primary,
            Speaker::Backup => {
                let chosen = message.sequence() <= self.views.decided();
                (from != primary || chosen) && !self.is_changing()
            }
            Speaker::Anyone => true,
        };
        let reason = if message.view() != view {
            Ignored::WrongView
        } else if !may_speak {
            Ignored::NotForUs
        } else if !self.log.has(message.sequence()) {
            Ignored::OutsideWindow // one of the two replicas lags, which is not a fault
        } else {
            return true;
        };
        self.put_aside(reason);
        false
    }

    pub(super) fn batch_digest(&self, batch: &Batch) -> Digest {
        batch.digest(self.keychain.scope())
    }

    /// Adds the named operations that have arrived to a pre-prepare. If it exceeds a limit, accuses the
    /// primary and returns `None`.
    pub(super) fn filled(&mut self, message: PrePrepare) -> Option<PrePrepare> {
        let message = self.with_operations(message);
        let Err(field) = self.check_limits(&message.batch) else { return Some(message) };
        let (primary, sequence) = (self.group.primary(message.view), message.sequence);
        self.accuse(Misbehaviour::OversizedBatch { primary, sequence, field });
        None
    }

    /// Checks the available part of a batch against the limits; returns the name of an exceeded one.
    fn check_limits(&self, batch: &Batch) -> Result<(), &'static str> {
        let limits = &self.configuration.limits;
        let mut operations = 0;
        for request in batch.requests.iter() {
            operations += request.body.count();
            self.check_request(request)?;
            // A read-only request is answered directly, and its client submits another request to have it
            // ordered. If this one were ordered, it could change the state, although it was answered as a
            // read.
            if request.body.read_only {
                return Err("number of reads");
            }
        }
        if operations > limits.batch_operations_max as usize {
            return Err("number of operations");
        }
        // A single request may be larger than the limit for batches; its own limits apply.
        let alone = match &batch.requests[..] {
            [request] => wire::BATCH_FIELDS_BYTES + request.batched_bytes(),
            _ => 0,
        };
        if batch.weight() > alone.max(limits.batch_bytes_max as usize) {
            return Err("number of bytes");
        }
        Ok(())
    }

    /// Stores a batch of the view that this replica has left, in case 2f+1 others commit it.
    fn overhear(&mut self, message: PrePrepare, digest: Digest) {
        let sequence = message.sequence;
        if !self.log.is_free(sequence) {
            return self.put_aside(Ignored::Repeated);
        }
        let Some(message) = self.filled(message) else { return };
        if !message.batch.is_whole() {
            return self.put_aside(Ignored::Incomplete);
        }
        let slot = self.log.slot_mut(sequence).expect("checked to be between the watermarks");
        slot.proposal = Some(Proposal { pre_prepare: message, digest });
        self.check_committed(sequence);
    }

    /// Accepts a batch for a sequence number. From now on, this replica accepts no other batch there in this
    /// view, even after a crash. So it records the batch before it sends PREPARE.
    pub(super) fn accept(&mut self, pre_prepare: PrePrepare, digest: Digest) {
        let PrePrepare { view, sequence, .. } = pre_prepare;
        self.bind(pre_prepare.clone(), digest);
        let position = self.append(Record::PrePrepared(pre_prepare), None);
        self.log.slot_mut(sequence).expect("just bound").note_position(position);
        self.once_durable(AfterDurable::SendProposal(view, sequence));
        self.check_prepared(sequence);
    }

    /// Like [`accept`](Self::accept), for a batch that the caller records.
    pub(super) fn bind(&mut self, pre_prepare: PrePrepare, digest: Digest) {
        let PrePrepare { view, sequence, .. } = pre_prepare;
        self.observe_proposal(sequence, &pre_prepare.batch);
        self.transit.begin(self.now, pre_prepare.batch.beside_bytes());
        self.early.note_batch(self.now, &pre_prepare.batch);
        let (me, votes) = (self.me, !self.is_primary() || sequence <= self.views.decided());
        assert!(view == self.view && !self.is_changing(), "nothing is promised in a view that was left");
        let slot = self.log.slot_mut(sequence).expect("between the watermarks");
        assert!(slot.proposal.is_none(), "a place is bound once in a view");
        slot.doubted = None;
        slot.stored.accept(view, digest, &pre_prepare.batch);
        slot.proposal = Some(Proposal { pre_prepare, digest });
        if votes {
            // The vote counts before its record is durable, because everything that relies on it has a later
            // record.
            slot.prepares.record(me, &digest);
        }
        self.views.proposed(sequence);
        self.observe_progress(false);
        self.start_view_timer();
    }

    /// The record of the proposal is durable.
    pub(super) fn proposal_is_durable(&mut self, view: View, sequence: Sequence) {
        if (self.view, self.views.active()) != (view, view) {
            return;
        }
        // The primary also sends PREPARE for batches that a NEW-VIEW adopted.
        let chosen = sequence <= self.views.decided();
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        let Some(Proposal { pre_prepare, digest }) = &slot.proposal else { return };
        slot.proposal_durable = true;
        let digest = *digest;
        if chosen || self.group.primary(view) != self.me {
            self.broadcast(Message::Prepare(Prepare { view, sequence, digest }));
        } else {
            let pre_prepare = pre_prepare.clone();
            self.broadcast_proposal(pre_prepare, &digest);
        }
    }

    /// Stores a PRE-PREPARE unchanged, if it is the first valid one for its sequence number.
    pub(super) fn keep_word(&mut self, word: Unverified<PrePrepare>, digest: Digest) {
        let (active, view, sequence) = (self.views.active(), word.body.view, word.body.sequence);
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        let counts = slot.proposed() == Some(digest);
        let of_primary = word.sender == Principal::Replica(self.group.primary(active));
        if view != active || !of_primary || !counts || slot.word.is_some() {
            return;
        }
        slot.word = Some(word);
        for other in self.group.replicas() {
            self.show_conflict(sequence, other);
        }
    }

    /// Forwards the primary's PRE-PREPARE to a backup that prepared another batch. It has MACs for all
    /// replicas, so the other backup can check it. If the primary sent them different batches, both then have
    /// both PRE-PREPAREs and can accuse it. This finds f+1 accusers where otherwise only a single victim
    /// would know. It happens once for each vote.
    fn show_conflict(&mut self, sequence: Sequence, other: ReplicaId) {
        let Some(slot) = self.log.slot(sequence) else { return };
        let (Some(proposed), Some(word)) = (slot.proposed(), &slot.word) else { return };
        let differs = slot.prepares.choice(other).is_some_and(|choice| choice != proposed);
        let backup = other != self.me && Principal::Replica(other) != word.sender;
        if differs && backup {
            let message = word.clone().into_message(Message::PrePrepare);
            self.actions.push_back(Action::Send { to: Principal::Replica(other), message });
        }
    }

    /// Counts a backup's PREPARE.
    pub(super) fn on_prepare(&mut self, from: ReplicaId, message: Prepare) {
        if !self.is_ours(from, &message) {
            return;
        }
        let Prepare { view, sequence, digest } = message;
        let slot = self.log.slot_mut(sequence).expect("checked to be between the watermarks");
        let vote = slot.prepares.record(from, &digest);
        if vote == Vote::Counted {
            self.show_conflict(sequence, from);
            self.ask_if_left_out(sequence);
        }
        let slot = self.log.slot_mut(sequence).expect("checked to be between the watermarks");
        match vote {
            Vote::Counted if slot.doubted.is_some() => self.settle_doubts(sequence),
            Vote::Counted => self.check_prepared(sequence),
            Vote::Repeated => self.put_aside(Ignored::Repeated),
            Vote::Conflicting => {
                self.accuse(Misbehaviour::ConflictingVotes { replica: from, view, sequence });
            }
        }
    }

    /// Upon 2f matching PREPAREs, records the prepared certificate before sending COMMIT. A replica that
    /// restarted without this record could omit the batch from a view change, and the new view could then
    /// drop a committed batch (TOCS 4.5).
    fn check_prepared(&mut self, sequence: Sequence) {
        // A NEW-VIEW does not prove that any replica has the batch. So batches that it adopted need 2f+1
        // PREPAREs, which ensures that f+1 correct replicas can carry them into later views (condition A2).
        let chosen = sequence <= self.views.decided();
        let needed = if chosen { self.group.quorum() } else { self.group.prepare_quorum() };
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        if slot.prepared || !slot.has_prepare_quorum(needed) {
            return;
        }
        slot.prepared = true;
        let proposal = slot.proposal.as_ref().expect("a certificate has a proposal");
        let (view, digest) = (proposal.pre_prepare.view, proposal.digest);
        slot.stored.prepare(view, digest);
        let record = Record::Prepared { view, sequence, digest };
        self.append(record, Some(AfterDurable::SendCommit(view, sequence)));
    }

    /// The record of the prepared certificate is durable. Only now may this replica's own commit
    /// count: a committed batch must be on the disks of f+1 correct replicas.
    pub(super) fn prepared_is_durable(&mut self, view: View, sequence: Sequence) {
        let me = self.me;
        if (self.view, self.views.active()) != (view, view) {
            return;
        }
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        let Some(proposal) = &slot.proposal else { return };
        slot.prepared_durable = true;
        let digest = proposal.digest;
        slot.commits.record(me, &digest);
        self.broadcast(Message::Commit(Commit { view, sequence, digest }));
        self.check_committed(sequence);
    }

    /// Counts a replica's COMMIT.
    pub(super) fn on_commit(&mut self, from: ReplicaId, message: Commit) {
        if !self.is_ours(from, &message) {
            return;
        }
        let Commit { view, sequence, digest } = message;
        let slot = self.log.slot_mut(sequence).expect("checked to be between the watermarks");
        match slot.commits.record(from, &digest) {
            Vote::Counted => self.check_committed(sequence),
            Vote::Repeated => self.put_aside(Ignored::Repeated),
            Vote::Conflicting => {
                self.accuse(Misbehaviour::ConflictingVotes { replica: from, view, sequence });
            }
        }
    }

    /// Upon 2f+1 matching COMMITs and a prepared certificate, the batch is committed-local. A replica that
    /// has left the view, or holds the batch back, does not need its own vote.
    pub(super) fn check_committed(&mut self, sequence: Sequence) {
        let (quorum, me, changing) = (self.group.quorum(), self.me, self.is_changing());
        let Some(slot) = self.log.slot_mut(sequence) else { return };
        if let Some(kept) = &slot.doubted
            && kept.pre_prepare.batch.is_whole()
            && slot.commits.count(&kept.digest) >= quorum
        {
            let (digest, batch) = (kept.digest, kept.pre_prepare.batch.clone());
            return self.learn_batch(sequence, digest, batch);
        }
        if slot.committed || !slot.has_commit_quorum(quorum) {
            return self.observe_progress(false);
        }
        let proposal = slot.proposal.as_ref().expect("a certificate has a proposal");
        let (view, digest) = (proposal.pre_prepare.view, proposal.digest);
        if !slot.prepared_durable {
            if changing {
                let batch = proposal.pre_prepare.batch.clone();
                self.learn_batch(sequence, digest, batch);
            }
            return;
        }
        assert!(slot.commits.voters_for(&digest).has(me), "one's own commit is counted first");
        slot.committed = true;
        slot.known = Some(digest);
        self.health.takes_part();
        self.tell_learners(sequence, digest);
        // No message depends on this record. If it is lost, the replica asks the others again.
        self.append(Record::Committed { view, sequence, digest }, None);
        self.execute_committed();
    }

    /// Sends the results of a batch, with one reply for consecutive requests of a client.
    pub(super) fn reply(&mut self, batch: &Batch, fresh: &[NewlyExecuted]) {
        let gathers = self.is_worth_gathering(batch);
        for group in fresh.chunk_by(|a, b| (a.client, a.incarnation) == (b.client, b.incarnation)) {
            let (client, incarnation) = (group[0].client, group[0].incarnation);
            if self.execution.table().incarnation(client) != incarnation {
                continue; // a later request of the same batch ended this incarnation
            }
            if gathers && self.hand_in(batch, group) {
                continue;
            }
            let mut answers = Vec::with_capacity(group.len());
            for operation in group {
                // A spared replica sends its remark, too: it may be asked for its answer later, and keeps no remarks.
                self.send_remark(client, incarnation, operation.timestamp, &operation.remark);
                let request = &batch.requests[operation.request];
                let is_spared = request.body.spared(&self.group) == Some(self.me) && !self.is_primary();
                if is_spared && !self.was_asked(request) {
                    continue; // the client has enough answers without this one, or will ask for it
                }
                let full = request.body.wants_full(&self.group, self.me);
                answers.extend(operation.answer(self.execution.table(), full));
            }
            self.send_answers(client, answers);
        }
    }

    /// Sends what the service remarked on an operation, ahead of the answer.
    pub(super) fn send_remark(
        &mut self,
        client: ClientId,
        incarnation: Incarnation,
        timestamp: Timestamp,
        remark: &Bytes,
    ) {
        if !(1..=REMARK_BYTES_MAX).contains(&remark.len()) {
            return;
        }
        let reply = Reply { view: self.views.active(), client, incarnation, answers: Vec::new() };
        let bytes = wire::added::encode_remark(&reply, timestamp, remark);
        let to = Principal::Client(client);
        let message = Message::Reply(reply).proven_as(bytes, &self.keychain, to);
        self.actions.push_back(Action::Send { to, message });
    }

    /// Sends answers to a client's current incarnation.
    pub(super) fn send_answers(&mut self, client: ClientId, mut answers: Vec<Answer>) {
        while !answers.is_empty() {
            let mut bytes = 0;
            let last = answers.iter().position(|answer| {
                bytes += answer.weight();
                bytes >= REPLY_BYTES
            });
            let later = last.map(|last| answers.split_off(last + 1)).unwrap_or_default();
            let incarnation = self.execution.table().incarnation(client);
            let reply = Reply { view: self.views.active(), client, incarnation, answers };
            self.send_to_client(client, Message::Reply(reply));
            answers = later;
        }
    }

    /// Signs the history's root after a sealed batch for the clients that asked for it. A replica that may not answer yet,
    /// such as a learner, keeps the seals unsigned, because a client may need them after a change of members.
    pub(super) fn seal(&mut self, sequence: Sequence, batch: &Batch, fresh: &[NewlyExecuted]) {
        let asked: Vec<_> =
            fresh.iter().filter(|operation| batch.requests[operation.request].body.receipt).collect();
        if asked.is_empty() {
            return; // without a requested receipt, no signature is needed
        }
        let history = self.execution.history();
        let (size, root) = (history.size(), history.root());
        let signs = self.may_answer();
        let signature = if signs { self.sign_root(sequence, size, &root) } else { Signature(Bytes::new()) };
        for group in asked.chunk_by(|a, b| (a.client, a.incarnation) == (b.client, b.incarnation)) {
            let (client, incarnation) = (group[0].client, group[0].incarnation);
            let paths = group
                .iter()
                .filter_map(|operation| {
                    let timestamp = operation.timestamp;
                    let position = self.execution.table().answer(client, timestamp, false)?.position;
                    let path = self.execution.history().path(position)?;
                    Some(LeafPath { timestamp, position, path })
                })
                .collect();
            let signature = signature.clone();
            let seal = Seal { client, incarnation, sequence, size, root, signature, paths };
            self.admission.keep_seal(&seal, signs);
            if signs {
                self.send_to_client(client, Message::Seal(seal));
            }
        }
    }
}
