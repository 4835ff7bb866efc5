//! Limits useless messages on a connection.
//!
//! Even an ignored message costs its receiver reading, decoding and checking. A peer that sends only useless
//! messages could occupy a replica's processor. So, if most messages of a connection are useless, the replica
//! reads it at a limited rate, and TCP slows the sender down. Correct peers stay far below the limit, because
//! only a small part of their messages is repeated. Late messages are not useless, so the limit does not depend on
//! a peer's distance.

use std::time::Duration;

use tokio::time::Instant;

use crate::message::{Message, Proof, Unverified};

const PERIOD: Duration = Duration::from_millis(100);
/// The number of useless units in a period that are allowed in addition to as many as were useful.
const WASTED_MAX: u64 = 256;
/// A message is one unit, and one more for each of these.
const UNIT_BYTES: usize = 4 << 10;
/// The units of a signature. Checking it takes longer than checking this many MACs.
const SIGNATURE_UNITS: u64 = 32;

/// The units of a connection in the current period.
#[derive(Debug)]
pub(super) struct UsefulShare {
    began: Instant,
    useful: u64,
    wasted: u64,
}

impl UsefulShare {
    pub(super) fn new(now: Instant) -> Self {
        Self { began: now, useful: 0, wasted: 0 }
    }

    /// Passes a message to its handler, and notes whether it was useful. Relayed messages do not count as
    /// useless (`own` is false), because a correct replica may relay those of a faulty client.
    pub(super) fn hand_on(
        &mut self,
        message: Unverified<Message>,
        own: bool,
        take: impl FnOnce(Unverified<Message>) -> bool,
    ) {
        let units = Self::weigh(&message);
        let of_use = take(message);
        if own || of_use {
            self.note(units, of_use);
        }
    }

    /// Counts a message that this version does not know.
    pub(super) fn put_aside(&mut self, bytes: usize) {
        self.note(1 + (bytes / UNIT_BYTES) as u64, false);
    }

    /// Counts a frame with a signature that correct peers rarely send.
    pub(super) fn put_aside_signed(&mut self) {
        self.note(SIGNATURE_UNITS, false);
    }

    /// The cost of handling a message, in units.
    fn weigh(message: &Unverified<Message>) -> u64 {
        let signature = if matches!(message.proof, Proof::Signature(_)) { SIGNATURE_UNITS } else { 0 };
        1 + ((message.bytes.len() + message.body.beside_bytes()) / UNIT_BYTES) as u64 + signature
    }

    fn note(&mut self, units: u64, of_use: bool) {
        *(if of_use { &mut self.useful } else { &mut self.wasted }) += units;
    }

    /// Until when reading has to pause.
    pub(super) fn pause(&mut self, now: Instant) -> Option<Instant> {
        // Most connections never reach the limit, so their time does not matter.
        if self.wasted <= WASTED_MAX {
            return None;
        }
        let end = self.began + PERIOD;
        if now >= end {
            *self = Self::new(now);
            return None;
        }
        let pauses = self.wasted > self.useful.saturating_add(WASTED_MAX);
        if pauses {
            *self = Self::new(end);
        }
        pauses.then_some(end)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_comes_to_nothing_is_read_at_a_bounded_rate() {
        let start = Instant::now();
        let mut patience = UsefulShare::new(start);
        for _ in 0..WASTED_MAX {
            patience.note(1, false);
            assert_eq!(patience.pause(start), None);
        }
        patience.note(1, false);
        assert_eq!(patience.pause(start), Some(start + PERIOD));
        patience.note(1, false);
        assert_eq!(patience.pause(start + PERIOD), None, "another period");
    }

    #[test]
    fn what_is_long_or_signed_counts_for_more() {
        use bytes::Bytes;

        use crate::{
            crypto::{Authenticator, Digest, Principal, Signature},
            group::{ClientId, Incarnation, ReplicaId, Timestamp},
            message::Request,
        };
        let weigh = |length, beside, proof| {
            let body = Request {
                client: ClientId(0),
                incarnation: Incarnation(1),
                floor: Timestamp(1),
                first: Timestamp(1),
                named: vec![Digest([0; 32])],
                operations: vec![Bytes::from(vec![0; beside])],
                read_only: false,
                receipt: false,
                reconfigure: false,
                replier: ReplicaId(0),
            };
            let (sender, bytes) = (Principal::Client(ClientId(0)), vec![0; length].into());
            UsefulShare::weigh(&Unverified { sender, body: Message::Request(body), bytes, proof })
        };
        let tags = || Proof::Authenticator(Authenticator([0; 64][..].into()));
        assert_eq!(weigh(100, 0, tags()), 1);
        assert_eq!(weigh(10 * UNIT_BYTES, 0, tags()), 11);
        assert_eq!(
            weigh(100, 10 * UNIT_BYTES, tags()),
            11,
            "what comes beside a message is read, and hashed"
        );
        assert_eq!(weigh(100, 0, Proof::Signature(Signature([0; 256][..].into()))), 1 + SIGNATURE_UNITS);
    }

    #[test]
    fn who_is_of_use_is_read_on() {
        let start = Instant::now();
        let mut patience = UsefulShare::new(start);
        for _ in 0..10 * WASTED_MAX {
            patience.note(1, true);
            patience.note(1, false);
            assert_eq!(patience.pause(start), None);
        }
        // Useful messages of earlier periods do not count for ever.
        let later = start + PERIOD;
        assert_eq!(patience.pause(later), None);
        (0..=WASTED_MAX).for_each(|_| patience.note(1, false));
        assert_eq!(patience.pause(later), Some(later + PERIOD));
    }
}
