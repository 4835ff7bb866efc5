//! The time and the random numbers of a call.

use sha2::{Digest, Sha256};

/// What a function can learn about the world: a time and random numbers. On replicas, both have to be agreed on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct World {
    /// What the clocks show during the call, in nanoseconds since the Unix epoch.
    pub time: u64,
    /// The random numbers follow from this seed, so everybody who knows it knows them, too.
    pub seed: [u8; 32],
}

/// Random numbers that follow from a seed: digests of the seed and a counter.
#[derive(Debug)]
pub(crate) struct Random {
    seed: [u8; 32],
    next: u64,
}

impl Random {
    pub(crate) const fn new(world: &World) -> Self {
        Self { seed: world.seed, next: 0 }
    }

    pub(crate) const fn is_used(&self) -> bool {
        self.next > 0
    }

    pub(crate) fn fill(&mut self, place: &mut [u8]) {
        for part in place.chunks_mut(32) {
            let digest =
                Sha256::new().chain_update(self.seed).chain_update(self.next.to_be_bytes()).finalize();
            part.copy_from_slice(&digest[..part.len()]);
            self.next += 1;
        }
    }
}
