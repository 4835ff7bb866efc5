//! How a [learner](crate::membership#learners) follows the voters without asking, since they discard their batches at each
//! checkpoint. The rules, as events:
//!
//! * *when a batch is committed*, on a voter: send COMMITTED to all learners.
//! * *upon the first PRE-PREPARE for a sequence number, in a view that f+1 voters report*: keep its batch, which counts
//!   only if f+1 COMMITTED name it (`learning`). If it names large operations, ask the primary for them.
//! * *upon f+1 COMMITTED for a batch that is missing*: ask one of their senders, and all replicas if that does not help.

use std::collections::BTreeMap;

use super::log::Proposal;
use super::{Ignored, Replica};
use crate::bandwidth::transit_time;
use crate::crypto::{Digest, Principal};
use crate::group::{ReplicaId, Sequence, View};
use crate::message::{Batch, Committed, Message, PrePrepare, Want};
use crate::service::Service;

/// On a learner: the view that each voter has last reported.
pub(super) type VoterViews = BTreeMap<ReplicaId, View>;

impl<S: Service> Replica<S> {
    pub(super) fn tell_learners(&mut self, sequence: Sequence, digest: Digest) {
        for learner in self.group.members().skip(self.group.n() as usize) {
            self.send(Principal::Replica(learner), Message::Committed(Committed { sequence, digest }));
        }
    }

    /// Handles a PRE-PREPARE on a learner.
    pub(super) fn follow_proposal(&mut self, from: ReplicaId, message: PrePrepare, digest: Digest) {
        let sequence = message.sequence;
        let reached = self.voter_views.values().filter(|view| **view == message.view).count();
        if reached < self.group.weak_quorum() as usize
            || from != self.group.primary(message.view)
            || !self.log.is_free(sequence)
        {
            return self.count(Ignored::NotForUs);
        }
        let Some(pre_prepare) = self.filled(message) else { return };
        let is_whole = pre_prepare.batch.is_whole();
        self.log.slot_mut(sequence).expect("it is free").proposal = Some(Proposal { pre_prepare, digest });
        self.retransmission.wake(self.now);
        if !is_whole {
            self.ask_voter(from, Want { sequence, digest });
        }
        self.check_attested(from, sequence);
    }

    /// Adds the operations to a learner's PRE-PREPARE; returns whether it lacked them.
    pub(super) fn complete_followed(&mut self, sequence: Sequence, digest: &Digest, batch: &Batch) -> bool {
        let proposal = self.log.slot_mut(sequence).and_then(|slot| slot.proposal.as_mut());
        let lacking =
            proposal.filter(|proposal| proposal.digest == *digest && !proposal.pre_prepare.batch.is_whole());
        lacking.map(|proposal| proposal.pre_prepare.batch = batch.clone()).is_some()
    }

    /// Asks a voter for a batch, or all replicas if an earlier request is overdue.
    pub(super) fn ask_voter(&mut self, voter: ReplicaId, want: Want) {
        let patience = transit_time(self.configuration.limits.operation_bytes_max as usize)
            .min(self.settings.status_idle);
        let due = self.now + self.status_period() + patience;
        let Some(slot) = self.log.slot_mut(want.sequence) else { return };
        let former = slot.asked.filter(|(digest, _)| *digest == want.digest);
        if former.is_some_and(|(_, due)| self.now < due) {
            return;
        }
        slot.asked = Some((want.digest, due));
        match former {
            None => self.send(Principal::Replica(voter), Message::Want(want)),
            Some(_) => self.broadcast(Message::Want(want)),
        }
    }
}
