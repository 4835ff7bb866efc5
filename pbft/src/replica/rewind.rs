//! A replica that runs on an old copy of its journal has forgotten votes, and could contradict them. It stops when it is told.
//!
//! The rules, as events:
//!
//! * *with every STATUS*, and to each replica when it is first heard: tell where the journal ended when this process began,
//!   and how far it is durable.
//! * *upon the STATUS of a process that began before a position which its replica has announced as durable*: tell it so.
//! * *upon f+1 voters that say so*: halt.
//! * *while f+1 voters run on old copies*: halt, too. Every quorum has one of them, and may agree on batches that do not continue
//!   this replica's history.
//!
//! A crash takes no durable record, so a correct replica never says that of a journal that is whole, and f liars are too few. The
//! others remember the positions only while they run, and do not know what was written since the last STATUS.

use std::collections::BTreeMap;

use super::moments::OfMembers;
use super::{Action, Replica};
use crate::crypto::Principal;
use crate::group::{ReplicaId, Voters};
use crate::message::wire::added::{self, Rewound, Standing};
use crate::message::{Message, Versions};
use crate::service::Service;

/// How far the journals of the others have come, and who says that this one has come further before.
#[derive(Debug, Default)]
pub(super) struct Rewinds {
    /// For each replica: where the journal of its latest process began, and the last position that it has made durable.
    known: BTreeMap<ReplicaId, (u64, u64)>,
    /// The replicas that run on old copies, and where those ended. Such a journal stays old however much is appended to it.
    old_copies: BTreeMap<ReplicaId, u64>,
    witnesses: Voters,
    is_rewound: bool,
}

impl OfMembers for Rewinds {
    fn forget(&mut self, replaced: ReplicaId) {
        self.known.remove(&replaced);
        self.old_copies.remove(&replaced);
        self.witnesses.remove(replaced);
    }
}

impl<S: Service> Replica<S> {
    /// Whether this replica has halted because it was started from an old copy of its journal: f+1 others have seen it write
    /// records that are missing. Start it from the latest journal, or replace it like one that has lost its disk.
    #[must_use]
    pub fn is_rewound(&self) -> bool {
        self.rewinds.is_rewound
    }

    /// Whether so many others run on old copies that no quorum is without one.
    pub(super) fn is_group_rewound(&self) -> bool {
        self.has_correct_voter(|id| self.rewinds.old_copies.contains_key(&id))
    }

    /// Whether this holds for f+1 of today's voters. A larger group may have had more liars, who are learners now.
    fn has_correct_voter(&self, holds: impl Fn(ReplicaId) -> bool) -> bool {
        self.group.replicas().filter(|id| holds(*id)).count() > self.group.f() as usize
    }

    /// Tells a replica where this process began, when it is first heard. So it knows that before it has any vote of this process.
    pub(super) fn announce_start(&mut self, to: ReplicaId) {
        if self.health.last_heard(to).is_none() && self.outbox.began().0 > 0 {
            self.echo(to, false);
        }
    }

    /// Compares the positions in the latest STATUS of a replica with the earlier ones.
    pub(super) fn hear_positions(&mut self, from: ReplicaId, standing: &Standing) {
        let Standing { began, durable, .. } = *standing;
        let was_halted = self.is_halted();
        let is_old = self.rewinds.old_copies.remove(&from) == Some(began);
        let known = self.rewinds.known.entry(from).or_insert((began, durable));
        // A process that began where the one before did may be that one.
        let reach = if began == known.0 { began.max(durable) } else { began };
        if reach >= known.1 && !is_old {
            *known = (began, durable.max(known.1));
            if was_halted && !self.is_halted() {
                self.end_halt();
            }
            return;
        }
        self.rewinds.old_copies.insert(from, began);
        if !self.is_learner() {
            let versions = Versions { newest: self.execution.newest() };
            let bytes = added::encode_rewound(&versions, Rewound { replica: from, began });
            let to = Principal::Replica(from);
            let message = Message::Versions(versions).proven_as(bytes, &self.keychain, to);
            self.actions.push_back(Action::Send { to, message });
        }
    }

    /// A replica says that a process began with an old journal. Anybody may have passed that message on.
    pub(super) fn on_rewound(&mut self, from: ReplicaId, rewound: Rewound) {
        if rewound == (Rewound { replica: self.me, began: self.outbox.began().0 }) {
            self.rewinds.witnesses.insert(from);
            self.rewinds.is_rewound |= self.has_correct_voter(|id| self.rewinds.witnesses.has(id));
        }
    }
}
