//! The limits of calls and modules.

use quorate_formats::encoded;
use quorate_request::FunctionLimits;
use serde::{Deserialize, Serialize};

/// The longest input and the longest output of a call. Each member keeps both in its archive.
pub const INPUT_BYTES_MAX: u32 = 256 << 10;
/// The largest module of a group. Each vote for it carries it.
pub const MODULE_BYTES_MAX: usize = 8 << 20;

encoded! {
    /// The limits of each call.
    #[derive(Copy, Serialize, Deserialize)]
    #[serde(deny_unknown_fields)]
    pub struct Limits {
        /// Units of fuel: most instructions take one.
        pub fuel: u32,
        /// Bytes of memory.
        pub memory: u32,
    }
}

impl Default for Limits {
    fn default() -> Self {
        let FunctionLimits { fuel, memory, .. } = FunctionLimits::default();
        Self { fuel, memory }
    }
}

impl Limits {
    /// Replicas have to agree on these, so they don't follow the platform's.
    const MOST: Self = Self { fuel: 4_000_000_000, memory: 1 << 30 };

    pub(crate) fn check(&self) -> Result<(), String> {
        let Self { fuel, memory } = Self::MOST;
        if (1..=fuel).contains(&self.fuel) && (1..=memory).contains(&self.memory) {
            return Ok(());
        }
        Err(format!("a call can have 1 to {fuel} units of fuel, and 1 to {memory} bytes of memory"))
    }

    pub(crate) fn of_function(self) -> FunctionLimits {
        FunctionLimits {
            fuel: self.fuel,
            memory: self.memory,
            input: INPUT_BYTES_MAX,
            output: INPUT_BYTES_MAX,
        }
    }
}
