//! Replaces a replica that lost its journal and therefore does not know which messages it has sent, or that lied about
//! the state of a module.
//!
//! It must not be restarted with its old key, because it could contradict itself. Its group is therefore
//! ordered to replace it by a new member with a new key (`quorate_pbft::membership`): the cluster service
//! generates the key, signs the order, stores it in the set's record, and repeatedly sends it to the set's
//! worker, which submits it to the group as a PBFT client. When the worker reports that the group has changed
//! its configuration, the proof is stored in the record and the new member is started. Another cluster
//! service can continue at any point.
//!
//! This requires 2f+1 working replicas and a reachable worker. If it does not succeed within the time limit
//! for starting a pod, the whole set is replaced by a new one. The old set continues until then. If the set keeps state,
//! the order is repeated instead, because nothing else has the state.

use super::{Cluster, ClusterError};
use crate::backend::Stop;
use quorate_formats::{group::Replication, hex};
use quorate_pbft::{Configuration, membership::Reconfigure};
use quorate_records::set::{LOST, Member, ReplacementOrder, SetRecord, SetState, succession};
use quorate_transport::{
    identity::{IdentityError, MemberChange},
    pod::ToPod,
};
use std::{sync::Arc, time::Instant};

/// After this number of replacements, a set without state is replaced as a whole, because its record, its pods'
/// specifications and its receipts contain the proofs of all of them.
const SUCCESSIONS_MAX: usize = 8;

/// An order that was signed in the background.
pub(super) struct SignedOrder {
    set: String,
    pod: String,
    order: Result<Reconfigure, IdentityError>,
}

impl Cluster {
    /// Replaces a replica without state that must not be restarted. This is called repeatedly until it has happened.
    pub(super) async fn replace_replica(
        &mut self,
        set: &str,
        pod: &str,
        why: &str,
    ) -> Result<(), ClusterError> {
        let (Some(record), false) = (self.sets.get(set), self.replaced.contains(set)) else { return Ok(()) };
        if record.state == SetState::Draining || self.succeeding.contains_key(set) {
            // A replacement is already in progress, of this replica or another one.
            return Ok(());
        }
        if record.too_many_lost().is_some() {
            return self
                .replace_whole(LOST, set, pod, "too many of its replicas have lost their journals")
                .await;
        }
        let (Some(chain), Some(index)) = (record.chain(), record.index_of(pod)) else { return Ok(()) };
        let members = chain.latest().clone();
        let is_worn = chain.successions().len() >= SUCCESSIONS_MAX;
        if members.operator.is_none() || is_worn {
            return self.give_up(set, pod, "a replica has lost its journal and can't be replaced").await;
        }
        tracing::warn!(set, pod, why, "replacing a replica by a new one");
        self.begin_order(set, pod, members, MemberChange::Replace(index));
        Ok(())
    }

    /// Signs an order in the background. [`Cluster::on_order`] then passes it on.
    pub(super) fn begin_order(&mut self, set: &str, pod: &str, members: Configuration, change: MemberChange) {
        self.succeeding.insert(set.into(), Instant::now());
        let (backend, identities) = (Arc::clone(&self.backend), self.identities.clone());
        let (set, pod, made) = (set.to_owned(), pod.to_owned(), self.made_orders.clone());
        tokio::spawn(async move {
            let order = backend.order(&identities, &set, &members, change).await;
            // The receiver is only gone when the daemon shuts down.
            let _ = made.send(SignedOrder { set, pod, order });
        });
    }

    /// Stores an order and sends it to the set's worker.
    pub(super) async fn on_order(&mut self, made: SignedOrder) -> Result<(), ClusterError> {
        let SignedOrder { set, pod, order } = made;
        let order = match order {
            // An earlier order has taken effect meanwhile. This one would stay in the record for ever.
            Ok(order) if self.sets.get(&set).is_some_and(|set| order.number <= set.number()) => return Ok(()),
            Ok(order) => hex::encode(&order.to_bytes()),
            // A renewal or a change of size is tried again when its time limit is over, and not at once.
            Err(error) if pod.is_empty() => {
                tracing::error!(set, %error, "can't resize or renew a group; retrying");
                return Ok(());
            }
            Err(error) => return self.give_up(&set, &pod, &error.to_string()).await,
        };
        let ordered = ReplacementOrder { pod, order };
        self.update(&set, |set| set.succession = Some(ordered.clone())).await?;
        self.tell_order(&set).await
    }

    /// Sends a set's pending order to its worker, if there is one.
    pub(super) async fn tell_order(&self, set: &str) -> Result<(), ClusterError> {
        let Some(set) = self.sets.get(set) else { return Ok(()) };
        let Some(ordered) = &set.succession else { return Ok(()) };
        let message = ToPod::Reconfigure { order: ordered.order.clone() };
        Ok(self.backend.tell(&set.worker.pod, message).await?)
    }

    /// Starts new members and ends removed ones after their set's record has changed.
    pub(super) async fn start_newcomers(&mut self, before: &SetRecord) -> Result<(), ClusterError> {
        let Some(after) = self.sets.get(&before.name).cloned() else { return Ok(()) };
        if after.number() == before.number() {
            return Ok(());
        }
        self.succeeding.remove(&after.name);
        for removed in before.replicas.iter().skip(after.replicas.len()) {
            tracing::info!(set = %after.name, pod = %removed.pod, "a replica has left its group");
            self.backend.stop(&removed.pod, Stop::Gently).await?;
        }
        for new in &after.replicas {
            let old = before.member(&new.pod);
            if old.is_none_or(|old| old.incarnation != new.incarnation) {
                match old {
                    Some(_) => {
                        tracing::info!(set = %after.name, pod = %new.pod, "a new replica has replaced the former one")
                    }
                    None => {
                        tracing::info!(set = %after.name, pod = %new.pod, "a replica joins its group as a learner")
                    }
                }
                self.due.retain(|(_, fault)| fault.pod != new.pod);
                self.restarts.remove(&new.pod);
                self.start_new(&after, new).await?;
            }
        }
        Ok(())
    }

    /// Gives up replacements that take too long.
    pub(super) async fn end_successions(&mut self) -> Result<(), ClusterError> {
        // Orders of a former cluster service have the same time limit.
        for set in self.sets.values().filter(|set| set.succession.is_some()) {
            self.succeeding.entry(set.name.clone()).or_insert_with(Instant::now);
        }
        let (sets, replaced) = (&self.sets, &self.replaced);
        let stays = |set: &SetRecord| set.state != SetState::Draining && !replaced.contains(&set.name);
        self.succeeding.retain(|name, _| sets.get(name).is_some_and(stays));
        let patience = self.config.timeouts.pod_start;
        let late: Vec<_> = self.succeeding.extract_if(.., |_, since| since.elapsed() >= patience).collect();
        for (set, _) in late {
            let pod = self.sets.get(&set).and_then(|set| Some(set.succession.as_ref()?.pod.clone()));
            let why = "its group did not change its members in time";
            self.give_up(&set, &pod.unwrap_or_default(), why).await?;
        }
        Ok(())
    }

    /// Replaces a whole set whose group can't replace a replica.
    async fn give_up(&mut self, set: &str, pod: &str, why: &str) -> Result<(), ClusterError> {
        self.succeeding.remove(set);
        let Some(record) = self.sets.get(set).filter(|_| !self.replaced.contains(set)) else { return Ok(()) };
        if record.function.keeps_state() {
            match pod {
                "" => {
                    tracing::warn!(
                        set,
                        why,
                        "the group of a function with state is not resized or renewed yet"
                    )
                }
                _ => tracing::error!(set, pod, why, "a replica of a function with state is still missing"),
            }
            return self.tell_order(set).await;
        }
        self.replace_whole(LOST, set, pod, why).await
    }
}

/// Applies a group's succession to its set's record, if it is new. The entries of newcomers then describe
/// members that do not listen yet.
pub(super) fn apply_succession(set: &mut SetRecord, text: &str, now_ms: u64) {
    if set.successions.iter().any(|known| known == text) {
        return; // it is already known, because messages are processed again with each comparison
    }
    let (Some(succession), Some(mut chain)) = (succession(text), set.chain()) else {
        return tracing::warn!(set = %set.name, "ignored a malformed proof of a membership change");
    };
    if succession.reconfigure.number <= chain.latest().number {
        return;
    }
    if let Err(error) = chain.extend(succession.clone()) {
        return tracing::warn!(set = %set.name, %error, "ignored an invalid proof of a membership change");
    }
    set.successions.push(text.to_owned());
    set.succession = None;
    let members = chain.latest();
    set.replication = Replication::Byzantine { f: members.f };
    set.replicas.truncate(members.replicas.len());
    for (index, _) in succession.reconfigure.newcomers() {
        let newcomer = Member { joined_ms: Some(now_ms), ..Member::new(&set.name, Some(index.0)) };
        match set.replicas.get_mut(index.index()) {
            Some(member) => *member = Member { incarnation: member.incarnation + 1, ..newcomer },
            None => set.replicas.push(newcomer),
        }
    }
}
