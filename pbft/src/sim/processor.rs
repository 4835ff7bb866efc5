//! Messages that take processor time.

use std::time::Duration;

use super::{Cluster, Event};
use crate::crypto::Principal;
use crate::group::ReplicaId;
use crate::message::{Message, Proof, Unverified};
use crate::service::Service;

/// A message costs as much again for each so many bytes.
const UNIT_BYTES: usize = 16 << 10;
/// Checking a signature costs as much as this many small messages.
const SIGNATURE_UNITS: usize = 8;

impl<S: Service + Clone> Cluster<S> {
    /// From now on, a replica handles one message after the other, and needs this long for a small one. Large ones and
    /// signatures take longer. The messages of Byzantine replicas cost nothing, because the `runtime` limits those.
    pub fn set_processing(&mut self, time: Duration) {
        self.processing = time;
    }

    /// Whether any message will be handled only after more than this time, because a processor is busy or was paused.
    pub(super) fn has_late_messages(&self, time: Duration) -> bool {
        let mut late = self.queue.iter().filter(|next| next.at > self.now + time);
        late.any(|next| matches!(next.event, Event::Deliver { .. } | Event::Processed { .. }))
    }

    /// Lets a message that has reached a replica wait for the processor.
    pub(super) fn process(&mut self, from: Principal, to: ReplicaId, message: Unverified<Message>) {
        if self.processing.is_zero() || self.is_liar(from) {
            return self.hear(from, to, message);
        }
        let is_signed = matches!(message.proof, Proof::Signature(_))
            || matches!(message.body, Message::Checkpoint(_) | Message::Stable(_));
        let bytes = message.bytes.len() + message.body.beside_bytes();
        let units = 1 + bytes / UNIT_BYTES + if is_signed { SIGNATURE_UNITS } else { 0 };
        let node = &mut self.nodes[to.index()];
        if node.replica.is_some() {
            let cost = self.processing * u32::try_from(units).expect("a message is far below 2^46 bytes");
            node.busy_until = node.busy_until.max(self.now) + cost;
            let done = node.busy_until;
            self.schedule(done, Event::Processed { from, to, message: Box::new(message) });
        }
    }
}
