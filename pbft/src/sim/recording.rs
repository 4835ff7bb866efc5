//! Lets the repository's fuzz targets record what a replica or client receives, and play it back to another one.

use super::{Cluster, Event, Witness};
use crate::crypto::Principal;
use crate::message::{Message, Unverified};
use crate::service::Service;
use crate::time::Instant;

#[doc(hidden)]
impl<S: Service + Clone> Cluster<S> {
    /// The message that the next [step](Self::step) delivers, with its time and its receiver.
    #[must_use]
    pub fn next_delivery(&self) -> Option<(Instant, Principal, Unverified<Message>)> {
        let next = self.queue.peek()?;
        let Event::Deliver { to, message, .. } = &next.event else { return None };
        Some((next.at, *to, Unverified::clone(message)))
    }

    /// A service of the type that the cluster's replicas have, so that a program compiles only one kind of replica.
    pub fn like_members(service: S) -> impl Service {
        let ((seen, strays), versions) = (Default::default(), service.versions());
        Witness { service, seen, strays, versions, is_reversible: false }
    }
}
