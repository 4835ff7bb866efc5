//! Finds the members that run another image or have other settings than a start would give them now.
//!
//! A set without state is then replaced by a new one. The life cycle of a state restarts its members one at a time. Only a few
//! functions do either at once, so that a cluster needs little spare room, moves few volumes, and a bad image stops early.

use super::{Cluster, ClusterError};
use quorate_formats::function::Function;
use quorate_records::set::{Code, Member, SetRecord, SetState};
use std::collections::BTreeSet;

/// The most functions with state whose members restart in turn, and the most without whose sets are replaced.
const ROLLING_MAX: usize = 4;

impl Cluster {
    pub(super) fn revision(&self, set: &SetRecord) -> Option<String> {
        let common = self.backend.revision()?;
        let Some(Code { rules, version, .. }) = set.deployed.as_ref().filter(|_| set.function.keeps_state())
        else {
            return Some(common.into());
        };
        let size =
            version.settings.state_bytes_max().map_or(0, |bytes| bytes + version.settings.answer_bytes_max());
        // The request of memory follows the size of the module, but a small change is not worth a restart.
        let module = (version.bytes >> 22 << 22) as u64;
        Some(format!("{common}-{rules}-{}", size + module))
    }

    pub(super) fn is_outdated(&self, set: &SetRecord, member: &Member) -> bool {
        self.revision(set).is_some_and(|revision| member.revision != Some(revision))
    }

    /// Stores the revision of a member that is about to start.
    pub(super) async fn note_revision(&mut self, set: &SetRecord, pod: &str) -> Result<(), ClusterError> {
        let Some(revision) = self.revision(set) else { return Ok(()) };
        self.update(&set.name, |set| {
            set.member_mut(pod).into_iter().for_each(|member| member.revision = Some(revision.clone()))
        })
        .await
    }

    fn outdated_sets(&self) -> impl Iterator<Item = &SetRecord> {
        let staying = self.sets.values().filter(|set| set.state != SetState::Draining);
        staying.filter(|set| set.members().any(|member| self.is_outdated(set, member)))
    }

    /// Whether the group of a state has begun to restart its outdated members, or may do so now.
    pub(super) fn may_roll(&self, function: Function) -> bool {
        // Most of the time, this spares a look at all sets.
        let is_outdated = |set: &SetRecord| set.members().any(|member| self.is_outdated(set, member));
        if self.backend.revision().is_none()
            || !self.keepers().any(|set| set.function == function && is_outdated(set))
        {
            return true;
        }
        let has_begun = |set: &&SetRecord| {
            let is_new = |member| !self.is_outdated(set, member) || self.states.due.contains_key(&member.pod);
            set.function.keeps_state()
                && set.stopped.is_none()
                && set.sleep.is_none()
                && set.members().any(is_new)
        };
        let rolling = BTreeSet::from_iter(self.outdated_sets().filter(has_begun).map(|set| set.function));
        rolling.len() < ROLLING_MAX || rolling.contains(&function)
    }

    /// The names of the sets that are or were to be replaced, for a fault or for their revision.
    pub(super) fn superseded(&self) -> BTreeSet<String> {
        let outdated = Vec::from_iter(self.outdated_sets().filter(|set| !set.function.keeps_state()));
        let functions = BTreeSet::from_iter(outdated.iter().map(|set| set.function));
        let in_turn = BTreeSet::from_iter(functions.into_iter().take(ROLLING_MAX));
        let outdated = outdated.into_iter().filter(|set| in_turn.contains(&set.function));
        outdated.map(|set| &set.name).chain(&self.replaced).cloned().collect()
    }
}
