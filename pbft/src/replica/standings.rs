//! What the other replicas have last told about their builds and journals.

use std::collections::BTreeMap;
use std::time::Duration;

use super::moments::OfMembers;
use crate::group::ReplicaId;
use crate::message::wire::added::Standing;
use crate::time::Instant;

/// The standing in the last STATUS of each replica, and when that arrived.
#[derive(Debug, Default)]
pub(super) struct Standings(BTreeMap<ReplicaId, (Standing, Instant)>);

impl Standings {
    /// Notes the latest STATUS of a replica. That of an earlier build has no standing.
    pub(super) fn note(&mut self, now: Instant, from: ReplicaId, standing: Option<Standing>) {
        match standing {
            Some(standing) => self.0.insert(from, (standing, now)),
            None => self.0.remove(&from),
        };
    }

    /// The standing of a replica, unless it is older than `age`.
    pub(super) fn since(&self, of: ReplicaId, now: Instant, age: Duration) -> Option<Standing> {
        self.0.get(&of).filter(|(_, at)| now.since(*at) <= age).map(|(standing, _)| *standing)
    }
}

impl OfMembers for Standings {
    fn forget(&mut self, replaced: ReplicaId) {
        self.0.remove(&replaced);
    }
}
