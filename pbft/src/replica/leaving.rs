//! Replicas leave a view together, so that none of them loses its vote.
//!
//! The rules, as events:
//!
//! * *when the view timer runs out*: announce in every STATUS that this replica wants the next view, and
//!   continue to vote in the current one.
//! * *upon f+1 replicas (possibly including this one) that want later views or have left for them*: leave
//!   for the lowest of those views. At least one of the f+1 is correct, so faulty replicas alone can't cause
//!   a view change.
//! * *when one replica left for a later view and no other followed within the longest view time-out*: want
//!   the next view, too. For the same replica, this time doubles with each repetition.
//!
//! **Why a replica asks before it leaves.** A VIEW-CHANGE promises that it lists all batches that its sender
//! prepared in lower views. From this, a new primary may conclude that nothing else was committed, even much
//! later, because a faulty replica can store the signed VIEW-CHANGE. So its sender must never vote in a lower
//! view again. Otherwise a batch could be committed with that vote and be missing in the next view.
//! Announcing a wish promises nothing. A replica that was paused or disconnected finds its requests overdue
//! and announces the wish, but it keeps its vote, and the others have no reason to agree.
//!
//! **Why all replicas leave a view without progress.** A replica never withdraws its wish, and repeats it in
//! every STATUS. If f+1 correct replicas want to leave, all others learn of it and leave with them. If at
//! most f correct replicas want to leave, the primary serves the others, and they commit batches that the
//! rest can learn.
//!
//! **When a replica still leaves alone.** f faulty replicas can send their wishes only to one correct
//! replica. A replica can crash and forget a wish that another one has followed. A journal of an older
//! version can also end with a replica that left alone. The last rule above lets such a replica vote again. A
//! faulty replica can use this rule to cause view changes, but their number grows only with the logarithm of
//! time.
//!
//! In the paper, a replica leaves alone when its timer expires, and votes again only when the others change
//! the view for another reason.

use std::collections::BTreeMap;

use super::Replica;
use crate::group::{ReplicaId, View};
use crate::service::Service;
use crate::time::Instant;

/// The replicas that want to leave the view.
#[derive(Debug, Default)]
pub(super) struct Leaving {
    /// The highest view that each replica wants or has left for, including this one.
    wanted: BTreeMap<ReplicaId, View>,
    /// For each replica that has left for a later view: since when it has been alone, and how often the
    /// others have followed it.
    alone: BTreeMap<ReplicaId, (Instant, u32)>,
    /// The last view that this replica has wanted by itself, and why.
    reason: Option<(View, &'static str)>,
}

impl Leaving {
    /// Notes the view that a replica wants; returns whether this is new.
    fn note(&mut self, who: ReplicaId, view: View) -> bool {
        let known = self.wanted.entry(who).or_default();
        let is_news = view > *known;
        *known = view.max(*known);
        is_news
    }

    /// A replica has left the view that this one is in.
    pub(super) fn left(&mut self, who: ReplicaId, view: View, now: Instant) {
        self.note(who, view);
        self.alone.entry(who).or_insert((now, 0)).0 = now;
    }

    #[cfg(feature = "sim")]
    pub(super) fn footprint(&self, n: u64) -> super::footprint::Held {
        super::footprint::Held::new("views that replicas want", self.wanted.len() + self.alone.len(), 2 * n)
    }
}

impl<S: Service> Replica<S> {
    /// The view that this replica is in or wants, for its STATUS.
    pub(super) fn wanted_view(&self) -> View {
        self.leaving.wanted.get(&self.me).copied().unwrap_or_default().max(self.view)
    }

    /// The latest view that this replica has asked for or gone to, and the reason in words; `None` while it is content with the
    /// first one. A view changes when f+1 replicas ask for it. After a restart, that is all that a replica knows of the reason.
    #[must_use]
    pub fn view_change_reason(&self) -> Option<(View, &'static str)> {
        let view = Some(self.wanted_view()).filter(|view| *view > View(0))?;
        let own = self.leaving.reason.filter(|(wanted, _)| *wanted == view);
        own.or(Some((view, "other replicas have asked for it")))
    }

    /// Announces that this replica wants the next view.
    pub(super) fn want_next_view(&mut self, reason: &'static str) {
        let view = self.view.next();
        let is_news = self.leaving.note(self.me, view);
        if is_news {
            self.leaving.reason = Some((view, reason));
        }
        self.leave_with_others();
        if is_news && self.view < view {
            self.retransmission.hurry(self.now);
            self.tell_status();
        }
    }

    /// Handles the views in a STATUS: the one that the sender is in or wants, and the last one that began for
    /// it.
    pub(super) fn hear_wish(&mut self, from: ReplicaId, view: View, active: View) {
        if view > active && self.leaving.note(from, view) {
            self.leave_with_others();
        }
    }

    /// Leaves the view upon f+1 replicas that want later ones.
    pub(super) fn leave_with_others(&mut self) {
        let needed = self.group.weak_quorum() as usize;
        loop {
            let later = self.leaving.wanted.values().filter(|view| **view > self.view);
            let (count, lowest) = (later.clone().count(), later.min().copied());
            match lowest {
                Some(lowest) if count >= needed => self.start_view_change(lowest),
                _ => return,
            }
        }
    }

    /// Wants the next view if another replica has been alone there for long enough.
    pub(super) fn follow_whoever_left_alone(&mut self) {
        if self.is_changing() {
            return;
        }
        let (now, patience) = (self.now, self.settings.view_timeout_max);
        let views = &self.views;
        let waits_too_long = |(who, (since, followed)): (&ReplicaId, &mut (Instant, u32))| {
            let due = now.since(*since) >= patience.saturating_mul(1 << (*followed).min(16));
            let is_due = due && views.has_left(*who);
            if is_due {
                (*since, *followed) = (now, followed.saturating_add(1));
            }
            is_due
        };
        if self.leaving.alone.iter_mut().filter(|(who, _)| **who != self.me).any(waits_too_long) {
            self.want_next_view(
                "another replica has left the view alone, and needs the next one to vote again",
            );
        }
    }
}
