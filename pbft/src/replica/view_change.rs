//! Electing another primary (TOCS 4.5).
//!
//! The rules, as events:
//!
//! * *when a backup has waited for the view time-out without any commit*, either for a batch or for a
//!   request that is signed or has 2f+1 VOUCHes: want the next view. The same applies when the primary has
//!   ignored a client for eight times as long (`turns`). The primary wants the next view, too, when its own
//!   batches make no progress. Time that operations or a backup's own syncs take does not count (`excuses`, `transit`).
//! * *when f+1 replicas want later views or have left for them*: leave for the lowest of them (`leaving`).
//!   Mark the clients that blocked this view (`marks`). Record and sign which batches were prepared and
//!   pre-prepared, and send this as VIEW-CHANGE.
//! * *upon 2f+1 VIEW-CHANGEs for the view or later ones*, including its own: start the timer for the view
//!   after it. Each view that is left doubles the time-out, up to a limit; progress reduces it (`pace`).
//! * *when they decide every sequence number* ([`decide`]), the primary of the view records NEW-VIEW, sends
//!   it, and starts to order requests.
//! * *upon a NEW-VIEW that follows from the VIEW-CHANGEs in it*: record it, enter the view, send PREPARE for
//!   all adopted batches, and ask for the missing ones.
//!
//! Between leaving a view and entering the next one, a replica does not vote. It still executes batches that
//! 2f+1 others commit, so a replica that left alone does not lag behind.
//!
//! # Where this differs from the paper
//!
//! * VIEW-CHANGE and NEW-VIEW are signed. So they need no acknowledgements, and anyone may forward them. A
//!   NEW-VIEW contains the VIEW-CHANGEs that justify it, so that no replica has to ask for them. The maximum
//!   size of a frame therefore limits the window L.
//! * The NEW-VIEW does not list the adopted batches, because every replica computes them from the
//!   VIEW-CHANGEs.
//! * Requests that few replicas can check do not start the view timer. For all other requests the primary is
//!   responsible, because all correct replicas receive the VOUCHes that it needs.
//! * A new primary need not have the adopted batches; it asks for them like the backups. So a NEW-VIEW does
//!   not prove that it has them. For adopted batches, the primary sends PREPARE like the backups, and 2f+1
//!   PREPAREs make a prepared certificate. Otherwise only f correct replicas might have a prepared batch, and
//!   no later view could adopt it (condition A2).

use std::collections::BTreeMap;
use std::time::Duration;

use super::allowance::SERVING_BURST;
use super::durable::AfterDurable;
use super::log::{Proposal, Slot};
use super::moments::NextConfiguration;
use super::{Action, Ignored, Misbehaviour, Replica};
use crate::crypto::{Digest, Domain, Kind, Principal, Scope};
use crate::decision::{Decision, decide, follows, is_well_formed, null_batch};
use crate::evidence::{Lie, Signed};
use crate::group::{ReplicaId, Sequence, View};
use crate::journal::Record;
use crate::message::{
    Batch, Body, Claim, Message, NewView, PrePrepare, Proof, Status, Unverified, ViewChange, Want, wire,
};
use crate::service::Service;
use crate::time::Instant;

mod timer;

/// The number of VIEW-CHANGEs that a replica may send within a view time-out, for each member of the group. A
/// correct replica leaves a view when its own timer expires, which happens once in that time, or when that of
/// another correct replica does.
const VIEW_CHANGES_PER_MEMBER: u32 = 2;
/// The minimum that a requested batch counts towards the rate limit, in bytes, because small ones cause work,
/// too.
const BODY_WEIGHT_MIN: u64 = 16 << 10;

/// The views that this replica has left and entered, and those of the others.
#[derive(Debug)]
pub(super) struct Views {
    /// The empty batch for unused sequence numbers, and its digest.
    null: (Batch, Digest),
    /// The last view that this replica entered, or that began after the replica had left it. The replica
    /// votes in it only if it has not left it, but learns from its messages in both cases.
    active: View,
    /// This replica's VIEW-CHANGE, until its view begins.
    own: Option<Unverified<ViewChange>>,
    /// The NEW-VIEW of the last view, entered or not; `None` for view 0.
    new_view: Option<Unverified<NewView>>,
    /// Whether it may be sent to others, because another replica signed it or its record is durable.
    new_view_durable: bool,
    /// The VIEW-CHANGE of each replica for the highest view; this replica's own one once it is durable.
    received: BTreeMap<ReplicaId, Unverified<ViewChange>>,
    /// The batches that the NEW-VIEW adopted above the low watermark. At most L.
    chosen: BTreeMap<Sequence, Digest>,
    /// The checkpoint that the NEW-VIEW began from.
    base: Sequence,
    /// The last sequence number that the NEW-VIEW decided. The primary proposes new batches after it.
    decided: Sequence,
    /// The highest sequence number with a proposal in this view.
    proposed: Sequence,
    /// Whether the replica entered the view since its last start. Only then is a wrong MAC the client's
    /// fault, and not an effect of the restart.
    is_witnessed: bool,
    /// When the view timer was started.
    timer: Option<Instant>,
    /// How often the time-out was doubled: once for each view that was left. Progress reduces it (`pace`).
    doublings: u32,
}

impl Views {
    pub(super) fn new(scope: &Scope) -> Self {
        Self {
            null: null_batch(scope),
            active: View(0),
            own: None,
            new_view: None,
            new_view_durable: false,
            received: BTreeMap::new(),
            chosen: BTreeMap::new(),
            base: Sequence(0),
            decided: Sequence(0),
            proposed: Sequence(0),
            is_witnessed: true,
            timer: None,
            doublings: 0,
        }
    }

    /// The view began before this replica restarted, so clients may have created MACs without its new keys.
    pub(super) fn not_witnessed(&mut self) {
        self.is_witnessed = false;
    }

    /// The last view that this replica entered or knows to have begun.
    pub(super) fn active(&self) -> View {
        self.active
    }

    /// When the view timer was started.
    pub(super) fn timer(&self) -> Option<Instant> {
        self.timer
    }

    /// The checkpoint that the NEW-VIEW began from.
    pub(super) fn base(&self) -> Sequence {
        self.base
    }

    /// The last place that the NEW-VIEW decided.
    pub(super) fn decided(&self) -> Sequence {
        self.decided
    }

    /// The records from which a restart continues in this view, or between it and the next one.
    pub(super) fn records(&self) -> impl Iterator<Item = Record> {
        let began = self.new_view.clone().map(Record::NewView);
        began.into_iter().chain(self.own.clone().map(Record::ViewChange))
    }

    /// Whether a replica has left for a later view.
    pub(super) fn has_left(&self, who: ReplicaId) -> bool {
        self.received.get(&who).is_some_and(|one| one.body.view > self.active)
    }

    /// Whether a replica claims to have prepared a batch that was not committed, as the last NEW-VIEW proves.
    fn refutes(&self, claims: &[Claim], low: Sequence) -> bool {
        let Some(new_view) = &self.new_view else { return false };
        let earlier = claims.iter().filter(|claim| claim.view < new_view.body.view);
        let mut open = earlier.filter(|claim| claim.sequence > low.max(self.base));
        open.any(|claim| self.chosen.get(&claim.sequence) != Some(&claim.digest))
    }

    /// A batch was proposed for a place in this view.
    pub(super) fn proposed(&mut self, sequence: Sequence) {
        self.proposed = self.proposed.max(sequence);
    }

    /// The number of batches that were proposed in this view and not committed here.
    pub(super) fn unfinished(&self, committed: Sequence) -> u64 {
        self.proposed.0.saturating_sub(committed.0)
    }

    /// A view begins. The replica enters it, unless it has left for a later one.
    pub(super) fn begin(&mut self, view: &View) {
        self.active = *view;
        self.own.take_if(|own| own.body.view <= *view);
        self.received.retain(|_, other| other.body.view > *view);
        (self.new_view, self.new_view_durable) = (None, false);
        self.chosen.clear();
        (self.base, self.decided, self.proposed) = Default::default();
        if self.own.is_none() {
            (self.is_witnessed, self.timer) = (true, None);
        }
    }

    /// Notes how the view began.
    fn learn(&mut self, message: Unverified<NewView>, decision: &Decision, low: Sequence) {
        self.new_view = Some(message);
        self.chosen = decision.chosen.iter().copied().filter(|(sequence, _)| *sequence > low).collect();
        (self.base, self.decided) = (decision.base(), decision.end());
    }

    /// A configuration begins with view 0.
    pub(super) fn renew(&mut self, next: &NextConfiguration<'_>) {
        *self = Self::new(&next.configuration.scope());
    }
}

impl<S: Service> Replica<S> {
    /// Whether this replica has left a view and not entered the next one.
    #[must_use]
    pub fn is_changing(&self) -> bool {
        self.view != self.views.active
    }

    /// Leaves every view below `view`. The view with the largest number can't be left.
    pub(super) fn start_view_change(&mut self, view: View) {
        if view <= self.view {
            return;
        }
        if !self.is_changing() && self.views.is_witnessed {
            let disputed = self.disputed();
            self.marks.suspect(disputed);
        }
        self.view = view;
        self.views.doublings = self.views.doublings.saturating_add(1);
        self.views.timer = None;
        let slots = || self.log.slots();
        let body = ViewChange {
            view,
            stable: self.proven_stable().cloned(),
            prepared: slots().filter_map(|(sequence, slot)| slot.stored.prepared(sequence)).collect(),
            pre_prepared: slots().filter_map(|(sequence, slot)| slot.stored.accepted(sequence)).collect(),
            marks: self.marks.all(),
        };
        let bytes = wire::encode_view_change(&body);
        let own = self.sign_message(Kind::ViewChange, view, body, bytes);
        self.views.own = Some(own.clone());
        self.retransmission.hurry(self.now);
        self.append(Record::ViewChange(own), Some(AfterDurable::SendViewChange(view)));
        // From now on, 2f+1 COMMITs of others are enough, and they may have arrived already.
        let uncommitted: Vec<_> = self.log.proposals().map(|(sequence, ..)| sequence).collect();
        for sequence in uncommitted {
            self.check_committed(sequence);
        }
    }

    fn sign_message<M>(&self, kind: Kind, view: View, body: M, bytes: bytes::Bytes) -> Unverified<M> {
        let proof = Proof::Signature(self.keychain.sign(Domain::new(kind, view.0), &bytes));
        Unverified { sender: Principal::Replica(self.me), body, bytes, proof }
    }

    /// The record of this replica's VIEW-CHANGE is durable, so it can be sent.
    pub(super) fn view_change_is_durable(&mut self, view: View) {
        let Some(own) = self.views.own.clone().filter(|own| own.body.view == view) else { return };
        self.views.received.insert(self.me, own.clone());
        self.actions.push_back(Action::Broadcast { message: own.into_message(Message::ViewChange) });
        self.check_view_changes();
    }

    /// Handles a VIEW-CHANGE.
    pub(super) fn on_view_change(&mut self, from: ReplicaId, message: Unverified<ViewChange>) {
        let view = message.body.view;
        self.compare_view_change(from, &message);
        if view < self.view || (view == self.view && !self.is_changing()) {
            self.wasted += 1; // the sender is behind, not this replica
            return self.put_aside(Ignored::WrongView);
        }
        if !is_well_formed(&message.body, self.configuration.start, self.configuration.limits.window) {
            return self.prove(from, Lie::WrongViewChange { view, message: signed(&message) });
        }
        if self.views.received.get(&from).is_some_and(|known| known.body.view >= view) {
            return self.put_aside(Ignored::Repeated);
        }
        let most = VIEW_CHANGES_PER_MEMBER * self.group.n();
        // The time-outs of others may be shorter than this replica's.
        let period = self.settings.view_timeout.min(Duration::from_secs(1));
        if !self.allowances[from.index()].leave.take(self.now, period, 1, most) {
            return self.put_aside(Ignored::TooOften); // a correct replica sends it again
        }
        if let Some(stable) = message.body.stable.clone().filter(|stable| stable.sequence > self.log.low()) {
            self.learn(stable);
        }
        self.teach(from, &message.body.prepared);
        self.views.received.insert(from, message);
        self.leaving.left(from, view, self.now);
        self.leave_with_others();
        self.check_view_changes();
    }

    /// Sends a replica the last NEW-VIEW, if that refutes a batch that the replica claims to have prepared.
    fn teach(&mut self, to: ReplicaId, prepared: &[Claim]) {
        let Some(new_view) = self.views.new_view.as_ref().filter(|_| self.views.new_view_durable) else {
            return;
        };
        if !self.views.refutes(prepared, self.log.low()) {
            return;
        }
        let pace = &mut self.allowances[to.index()].want;
        if pace.ready(SERVING_BURST) <= self.now {
            let weight = (new_view.bytes.len() as u64).max(BODY_WEIGHT_MIN);
            pace.charge(self.now, weight, self.settings.fetch_bytes_per_second);
            let message = new_view.clone().into_message(Message::NewView);
            self.actions.push_back(Action::Send { to: Principal::Replica(to), message });
        }
    }

    /// Compares a VIEW-CHANGE with another one of its sender for the same view, either a received one or one
    /// in the last NEW-VIEW.
    fn compare_view_change(&mut self, from: ReplicaId, message: &Unverified<ViewChange>) {
        let begun = self.views.new_view.iter().flat_map(|new_view| &new_view.body.view_changes);
        let begun = begun.filter(|one| one.sender == Principal::Replica(from));
        let known = self.views.received.get(&from).into_iter().chain(begun);
        let mut others = known.filter(|known| known.body.view == message.body.view);
        if let Some(other) = others.find(|known| known.bytes != message.bytes) {
            let both = [signed(other), signed(message)];
            self.prove(from, Lie::ConflictingViewChanges { view: message.body.view, both });
        }
    }

    /// Upon 2f+1 VIEW-CHANGEs for the view that this replica wants to enter.
    fn check_view_changes(&mut self) {
        if !self.is_changing() {
            return;
        }
        let view = self.view;
        let received = &self.views.received;
        // A replica with a VIEW-CHANGE for a later view has left these views, too, and will not send another
        // one for them.
        let left = received.values().filter(|one| one.body.view >= view).count();
        if left < self.group.quorum() as usize || !received.contains_key(&self.me) {
            return;
        }
        let view_changes: Vec<_> = received.values().filter(|one| one.body.view == view).cloned().collect();
        self.views.timer.get_or_insert(self.now);
        if !self.is_primary() {
            return;
        }
        if let Some(decision) = self.decision(&view_changes) {
            let body = NewView { view, view_changes };
            let bytes = wire::encode_new_view(&body);
            let message = self.sign_message(Kind::NewView, view, body, bytes);
            self.enter_view(message, decision);
        }
    }

    pub(super) fn decision(&self, view_changes: &[Unverified<ViewChange>]) -> Option<Decision> {
        let set: Vec<_> = view_changes.iter().map(|one| &one.body).collect();
        decide(&self.group, self.views.null.1, self.configuration.start, &set)
    }

    /// Handles a NEW-VIEW.
    pub(super) fn on_new_view(&mut self, from: ReplicaId, message: Unverified<NewView>) {
        let view = message.body.view;
        if let Some(known) = self.views.new_view.as_ref().filter(|known| known.body.view == view)
            && known.sender == message.sender
            && known.bytes != message.bytes
        {
            let both = [signed(known), signed(&message)];
            self.prove(from, Lie::ConflictingNewViews { view, both });
            return self.learn_from_late(&message.body);
        }
        if view <= self.views.active {
            self.put_aside(Ignored::WrongView);
            return self.learn_from_late(&message.body);
        }
        if from != self.group.primary(view) {
            // The signature proves that the sender claims to be the primary of a view that belongs to another
            // replica.
            return self.prove(from, Lie::WrongNewView { view, message: signed(&message) });
        }
        match follows(&self.group, &self.configuration, &message.body) {
            Some(decision) => {
                // This finds replicas that sent different VIEW-CHANGEs to the primary and to this replica.
                for one in &message.body.view_changes {
                    if let Principal::Replica(sender) = one.sender {
                        self.compare_view_change(sender, one);
                    }
                }
                if view < self.view {
                    self.listen_to(message, &decision);
                } else {
                    self.enter_view(message, decision);
                }
            }
            None => self.prove(from, Lie::WrongNewView { view, message: signed(&message) }),
        }
    }

    /// A view began that this replica has already left. It must not vote in the view, but learns from it
    /// which batches are committed and which were not.
    fn listen_to(&mut self, message: Unverified<NewView>, decision: &Decision) {
        let view = message.body.view;
        self.begin_view(view);
        self.learn_view(message, decision);
        self.views.new_view_durable = true;
        self.forget_refuted(view, decision);
        for (sequence, digest) in self.unbound() {
            if let Some(batch) = self.known_batch(sequence, &digest) {
                self.keep_chosen(PrePrepare { view, sequence, batch }, digest);
            }
        }
        self.retransmission.hurry(self.now);
        self.ask_for_chosen();
    }

    /// Accepts the batch that the last view adopted for a sequence number.
    fn take_chosen(&mut self, sequence: Sequence, digest: Digest, batch: Batch) {
        let pre_prepare = PrePrepare { view: self.views.active, sequence, batch };
        if !self.is_changing() {
            return self.accept(pre_prepare, digest);
        }
        // The record is needed later, too, because further views may adopt the same batch without another
        // record.
        let position = self.append(Record::PrePrepared(pre_prepare.clone()), None);
        self.log.slot_mut(sequence).expect("the place is open").note_position(position);
        self.keep_chosen(pre_prepare, digest);
    }

    /// Stores a batch of a view that this replica has left, for others that need it (`past`). Does not vote
    /// for it.
    fn keep_chosen(&mut self, pre_prepare: PrePrepare, digest: Digest) {
        let sequence = pre_prepare.sequence;
        let slot = self.log.slot_mut(sequence).expect("the place is open");
        slot.stored.accept(pre_prepare.view, digest, &pre_prepare.batch);
        slot.proposal = Some(Proposal { pre_prepare, digest });
        self.check_committed(sequence);
    }

    /// Discards the batches of earlier views that were not committed, as the NEW-VIEW proves (`past`).
    /// Returns those that were not committed here.
    fn forget_refuted(&mut self, view: View, decision: &Decision) -> Vec<Batch> {
        let committed = self.committed();
        let open = decision.base().max(self.log.low()).next().0..=self.log.high().0;
        let refuted = open.map(Sequence).filter_map(|sequence| {
            let batch = self.log.slot_mut(sequence)?.stored.refute(view, decision.chosen_at(sequence));
            batch.filter(|_| sequence > committed)
        });
        refuted.collect()
    }

    /// Handles a late NEW-VIEW. It may still prove that a batch was not committed which this replica would
    /// otherwise list as prepared in its next VIEW-CHANGE.
    fn learn_from_late(&mut self, message: &NewView) {
        let earlier = |(sequence, slot): (Sequence, &Slot)| {
            slot.stored.prepared(sequence).is_some_and(|claim| claim.view < message.view)
        };
        if self.is_changing()
            && self.log.slots().any(earlier)
            && let Some(decision) = follows(&self.group, &self.configuration, message)
        {
            self.forget_refuted(message.view, &decision);
        }
    }

    /// Notes how the view began, and which clients have to sign from now on.
    fn learn_view(&mut self, message: Unverified<NewView>, decision: &Decision) {
        self.bind_marks(&decision.marked);
        self.views.learn(message, decision, self.log.low());
    }

    fn enter_view(&mut self, message: Unverified<NewView>, decision: Decision) {
        let view = message.body.view;
        // This happens before the view changes, so that the promises of the former view are recorded first.
        if let Some(stable) = decision.stable.clone().filter(|stable| stable.sequence > self.log.low()) {
            self.learn(stable);
        }
        self.begin_view(view);
        self.learn_view(message.clone(), &decision);
        let refuted = self.forget_refuted(view, &decision);
        let position = self.append(Record::NewView(message), None);
        let mut bound = Vec::new();
        for (sequence, digest) in decision.chosen.iter().copied() {
            let Some(slot) = self.log.slot_mut(sequence) else { continue };
            slot.note_position(position);
            if let Some(batch) = self.known_batch(sequence, &digest) {
                self.bind(PrePrepare { view, sequence, batch }, digest);
                bound.push(sequence);
            }
        }
        self.once_durable(AfterDurable::SendNewView(view));
        for sequence in bound {
            self.once_durable(AfterDurable::SendProposal(view, sequence));
        }
        self.resume_proposing(&refuted);
        self.retransmission.hurry(self.now);
        self.ask_for_chosen();
        self.start_view_timer();
        if decision.base() > self.committed() {
            // The batches up to there were discarded by the others, so the state has to be fetched.
            self.left_behind().into_iter().for_each(|certificate| self.start_transfer(certificate));
        }
        self.leave_with_others();
    }

    /// The record of the NEW-VIEW is durable, so it can be sent.
    pub(super) fn new_view_is_durable(&mut self, view: View) {
        let Some(message) = self.views.new_view.clone().filter(|known| known.body.view == view) else {
            return;
        };
        self.views.new_view_durable = true;
        if self.view == view && self.is_primary() {
            self.actions.push_back(Action::Broadcast { message: message.into_message(Message::NewView) });
        }
    }

    /// The batch with this digest, if this replica has it.
    pub(super) fn known_batch(&self, sequence: Sequence, digest: &Digest) -> Option<Batch> {
        let (null, null_digest) = &self.views.null;
        if digest == null_digest {
            return Some(null.clone());
        }
        self.log.slot(sequence)?.stored.batch(digest).cloned()
    }

    /// Adopted batches between the watermarks that are not accepted yet. Between two views, those that are
    /// missing.
    fn unbound(&self) -> Vec<(Sequence, Digest)> {
        let chosen = self.views.chosen.iter().map(|(sequence, digest)| (*sequence, *digest));
        let open = |(sequence, digest): &(Sequence, Digest)| match self.is_changing() {
            true => self.log.has(*sequence) && self.known_batch(*sequence, digest).is_none(),
            false => self.log.is_free(*sequence),
        };
        chosen.filter(open).collect()
    }

    /// Asks all others for missing adopted batches.
    pub(super) fn ask_for_chosen(&mut self) {
        const AT_ONCE: usize = 64;
        for (sequence, digest) in self.unbound().into_iter().take(AT_ONCE) {
            self.broadcast(Message::Want(Want { sequence, digest }));
        }
    }

    /// Accepts adopted batches that have come between the watermarks.
    pub(super) fn adopt_chosen(&mut self) {
        let low = self.log.low();
        self.views.chosen.retain(|sequence, _| *sequence > low);
        if self.is_changing() {
            return;
        }
        for (sequence, digest) in self.unbound() {
            // Accepting a batch may advance the window and accept others.
            let free = self.log.is_free(sequence);
            if let Some(batch) = self.known_batch(sequence, &digest).filter(|_| free) {
                self.take_chosen(sequence, digest, batch);
            }
        }
    }

    /// Handles a batch that the NEW-VIEW adopted. Its requests need no check, because a correct replica has
    /// accepted it before.
    pub(super) fn on_chosen(&mut self, from: ReplicaId, sequence: Sequence, digest: Digest, batch: Batch) {
        let view = self.views.active;
        match self.views.chosen.get(&sequence) {
            Some(chosen) if *chosen == digest => {
                if !batch.is_whole() {
                    self.put_aside(Ignored::Incomplete); // it will be requested again with the other missing ones
                } else if self.log.is_free(sequence) {
                    self.take_chosen(sequence, digest, batch);
                } else {
                    self.put_aside(Ignored::Repeated);
                }
            }
            Some(chosen) => self.accuse(Misbehaviour::ConflictingPrePrepares {
                primary: from,
                view,
                sequence,
                first: *chosen,
                second: digest,
            }),
            None => self.put_aside(Ignored::OutsideWindow),
        }
    }

    /// Handles a WANT.
    pub(super) fn on_want(&mut self, from: ReplicaId, message: Want) {
        let Want { sequence, digest } = message;
        let Some(batch) = self.known_batch(sequence, &digest) else {
            return self.put_aside(Ignored::Stale);
        };
        let (now, rate) = (self.now, self.settings.fetch_bytes_per_second);
        let pace = self.allowances[from.index()].want;
        if pace.ready(SERVING_BURST) > now {
            return self.put_aside(Ignored::TooOften); // the sender will ask again if it still needs it
        }
        if !self.begin_serving(from, sequence, digest, &batch) {
            return self.count(Ignored::TooOften); // no waste, because the sender does not know the batch's size
        }
        let pace = &mut self.allowances[from.index()].want;
        pace.charge(now, (batch.weight() as u64).max(BODY_WEIGHT_MIN), rate);
        self.send(Principal::Replica(from), Message::Body(Body { sequence, batch }));
    }

    /// Handles a BODY, which may or may not have been requested.
    pub(super) fn on_body(&mut self, from: ReplicaId, message: Body) {
        let Body { sequence, batch } = message;
        let digest = self.batch_digest(&batch);
        self.catching_up.take_batch(self.now, from, sequence, digest, &batch);
        let attested = self.is_attested(sequence, &digest);
        if attested {
            self.learn_batch(sequence, digest, batch.clone());
        }
        if self.unbound().contains(&(sequence, digest)) {
            self.take_chosen(sequence, digest, batch);
        } else if !self.accept_prepared(sequence, digest, &batch)
            && !self.complete_followed(sequence, &digest, &batch)
            && !self.complete(sequence, &digest, batch)
            && !attested
        {
            self.put_aside(Ignored::Stale);
        }
    }

    /// Helps a replica into the view that this one is in, or wants to enter.
    pub(super) fn help_with_view(&mut self, from: ReplicaId, theirs: &Status) {
        let views = &self.views;
        let began =
            views.new_view.as_ref().filter(|_| views.new_view_durable && theirs.active < views.active);
        let began = began.cloned().map(|new_view| new_view.into_message(Message::NewView));
        let further = |own: &&Unverified<ViewChange>| {
            let known = views.received.get(&from);
            theirs.active >= own.body.view || known.is_some_and(|one| one.body.view > own.body.view)
        };
        let left = views.received.get(&self.me).filter(|own| self.is_changing() && !further(own));
        let left = left.cloned().map(|own| own.into_message(Message::ViewChange));
        for message in began.into_iter().chain(left) {
            self.actions.push_back(Action::Send { to: Principal::Replica(from), message });
        }
    }

    /// Replays a VIEW-CHANGE.
    pub(super) fn replay_view_change(&mut self, own: Unverified<ViewChange>) {
        self.replay_marks(&[], &own.body.marks);
        if own.body.view > self.view {
            self.view = own.body.view;
            self.views.own = Some(own);
        }
    }

    /// Notes a view that a record mentions; its NEW-VIEW may have a later record.
    pub(super) fn replay_view(&mut self, view: View) {
        if view > self.views.active {
            self.begin_view(view);
        }
    }

    /// Replays a NEW-VIEW; returns `None` if it is invalid.
    pub(super) fn replay_new_view(
        &mut self,
        position: super::JournalPosition,
        message: Unverified<NewView>,
    ) -> Option<()> {
        let view = message.body.view;
        let decision = self.decision(&message.body.view_changes)?;
        let known = self.views.new_view.as_ref().map_or(View(0), |known| known.body.view);
        if view <= known {
            return Some(()); // a repetition in a copy of the state
        }
        self.replay_view(view);
        self.learn_view(message, &decision);
        self.views.new_view_durable = true;
        self.forget_refuted(view, &decision);
        for (sequence, digest) in decision.chosen {
            let batch = self.known_batch(sequence, &digest);
            if let Some(slot) = self.log.slot_mut(sequence) {
                slot.note_position(position);
                match (&slot.proposal, batch) {
                    // The batch was accepted by a record before this copy, and only now is it known to be
                    // adopted.
                    (Some(_), _) => _ = slot.prepares.record(self.me, &digest),
                    (None, Some(batch)) => {
                        self.replay_bound(PrePrepare { view, sequence, batch }, digest);
                    }
                    (None, None) => {}
                }
            }
        }
        Some(())
    }

    /// Continues in the view at the end of the journal.
    pub(super) fn resume_view(&mut self) {
        if let Some(own) = self.views.own.clone() {
            self.views.received.insert(self.me, own.clone());
            self.actions.push_back(Action::Broadcast { message: own.into_message(Message::ViewChange) });
        }
        let bound = self.log.proposals().map(|(sequence, ..)| sequence).max();
        self.views.proposed = bound.unwrap_or_default();
        self.views.is_witnessed &= !self.outbox.has_history();
    }
}

/// The signed statement in a message, for proofs.
fn signed<M>(message: &Unverified<M>) -> Signed {
    let signature = match &message.proof {
        Proof::Signature(signature) => signature.clone(),
        Proof::Authenticator(_) | Proof::Tag(_) | Proof::Nothing => unreachable!("checked to be signed"),
    };
    Signed { bytes: message.bytes.clone(), signature }
}

#[cfg(feature = "sim")]
impl Views {
    pub(super) fn footprint(&self, n: u64, window: u64) -> Vec<super::footprint::Held> {
        use super::footprint::Held;
        let received = self.received.values().chain(&self.own);
        let began = self.new_view.iter().flat_map(|new_view| &new_view.body.view_changes);
        let claims = received.clone().chain(began.clone());
        let claims = claims.map(|one| one.body.prepared.len() + one.body.pre_prepared.len()).sum();
        let claims_max = (crate::group::CLAIMS_PER_PLACE_MAX as u64 + 1) * window;
        vec![
            Held::new("view-changes", received.count(), n + 1),
            Held::new("view-changes of the new-view", began.count(), n),
            Held::new("claims in view-changes", claims, (2 * n + 1) * claims_max),
            Held::new("chosen batches", self.chosen.len(), window),
        ]
    }
}
