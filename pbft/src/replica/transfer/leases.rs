//! The states that other replicas are fetching. Each stays for as long as its fetcher asks for it, and the batches after it
//! are in the `trail`. Otherwise a transfer that takes longer than two checkpoints would never end.

use std::collections::BTreeMap;
use std::time::Duration;

use super::FETCHING;
use crate::group::{ReplicaId, Sequence};
use crate::message::Certificate;
use crate::replica::execution::Image;
use crate::time::Instant;

/// At most one state for each member.
#[derive(Debug, Default)]
pub(in crate::replica) struct Leases(BTreeMap<ReplicaId, Lease>);

#[derive(Debug)]
struct Lease {
    image: Image,
    /// Its certificate, if this replica has offered it in place of a state that is gone.
    offer: Option<Certificate>,
    renewed: Instant,
}

impl Leases {
    /// A state that any replica has leased.
    pub(super) fn image(&self, sequence: Sequence) -> Option<&Image> {
        self.0.values().map(|lease| &lease.image).find(|image| image.sequence == sequence)
    }

    /// A replica fetches this state.
    pub(super) fn renew(&mut self, now: Instant, to: ReplicaId, image: Image) {
        self.0.insert(to, Lease { image, offer: None, renewed: now });
    }

    /// A replica has asked for a state that is gone. It gets the one that it was offered before if that is later, and otherwise
    /// the stable one.
    pub(super) fn offer(
        &mut self,
        now: Instant,
        to: ReplicaId,
        gone: Sequence,
        stable: (&Image, &Certificate),
    ) {
        let former = self.0.remove(&to).filter(|lease| lease.offer.is_some() && lease.image.sequence > gone);
        let (image, offer) =
            former.map_or_else(|| (stable.0.clone(), Some(stable.1.clone())), |it| (it.image, it.offer));
        self.0.insert(to, Lease { image, offer, renewed: now });
    }

    /// The certificate for a replica that has no stable state above `above`, if `stable` is the latest one here. A later one than
    /// that of its lease would tell it that the state is gone which it is fetching. But after `pause`, it may have restarted.
    pub(in crate::replica) fn certificate<'a>(
        &'a self,
        (of, above): (ReplicaId, Sequence),
        stable: &'a Certificate,
        (now, pause): (Instant, Duration),
    ) -> Option<&'a Certificate> {
        let is_behind =
            |lease: &&Lease| above < lease.image.sequence && lease.image.sequence < stable.sequence;
        match self.0.get(&of).filter(is_behind) {
            Some(Lease { offer: Some(offer), .. }) => Some(offer),
            Some(lease) if now.since(lease.renewed) < pause => None,
            _ => Some(stable),
        }
    }

    /// The last batches of all leased states.
    pub(in crate::replica) fn states(&self) -> impl Iterator<Item = Sequence> {
        self.0.values().map(|lease| lease.image.sequence)
    }

    /// Ends the leases that were not renewed, and those of states before this batch.
    pub(in crate::replica) fn expire(&mut self, now: Instant, before: Sequence) {
        self.0.retain(|_, lease| lease.image.sequence >= before && now.since(lease.renewed) < FETCHING);
    }
}
