//! Relays requests from a backup to the primary.

use super::Replica;
use crate::bandwidth::is_large;
use crate::crypto::Principal;
use crate::message::{Message, Request, Unverified};
use crate::service::Service;

impl<S: Service> Replica<S> {
    /// Vouches for a client's request unless it is signed, and relays it unless a copy may be in transit.
    pub(super) fn relay(&mut self, request: Unverified<Request>) {
        let bytes = request.batched_bytes();
        let is_due = self.admission.begin_relay(self.now, &request).unwrap_or(!is_large(bytes));
        if !is_due && is_large(request.body.beside_bytes()) && self.now < self.primary_silent_from() {
            return; // VOUCHes would start the view timers before the primary can have it
        }
        if !request.is_signed() {
            let digest = self.request_digest(&request);
            self.vouch(request.body.client, digest);
        }
        if is_due {
            self.transit.begin(self.now, bytes);
            self.pass_on(request);
        }
    }

    /// Relays the oldest waiting request again, because it may have been lost.
    pub(super) fn relay_oldest(&mut self) {
        let oldest = self.admission.oldest().filter(|_| !self.is_leading());
        let Some(request) = oldest.cloned() else { return };
        if self.admission.may_relay(request.body.client, self.now, self.settings.status_period) {
            self.relay(request);
        }
    }

    /// Relays a client's request to the primary unchanged. The client's authenticator includes a MAC for the
    /// primary.
    pub(super) fn pass_on(&mut self, request: Unverified<Request>) {
        let primary = self.primary();
        if primary != self.me {
            let to = Principal::Replica(primary);
            self.actions
                .push_back(super::Action::Send { to, message: request.into_message(Message::Request) });
        }
    }
}
