//! What both engines are asked to run, and what they return.

use crate::{
    error::CallError,
    host::{Host, Stop},
};
use wasmi::Val;

/// The function that initialises a module. It runs before each call, or once before the snapshot.
pub(crate) const INITIALIZE: &str = "_initialize";

/// The function that an alarm calls.
pub const ALARM: &str = "_alarm";

/// The function that receives the replies to messages.
pub const REPLY: &str = "_reply";

/// The function that migrates a part of a state. Its input and its output are cursors.
pub const MIGRATE_STEP: &str = "_migrate_step";

/// What an engine is asked to run.
pub(crate) struct Entry<'a> {
    /// Whether `_initialize` runs first.
    pub(crate) initializes: bool,
    pub(crate) export: &'a str,
    pub(crate) operands: &'a [Val],
    pub(crate) returns_number: bool,
}

/// What an engine has found: the number that the function returned, if any.
pub(crate) type Outcome = Result<Option<Val>, Stop>;

/// The error of a call that has ended early.
#[cold]
pub(crate) fn reason(stop: Stop, host: &Host) -> CallError {
    match stop {
        _ if host.fuel < 0 => CallError::OutOfFuel { limit: host.limits.fuel },
        Stop::OutOfFuel => CallError::OutOfFuel { limit: host.limits.fuel },
        Stop::OutOfMemory => CallError::OutOfMemory { limit: host.limits.memory as u64 },
        Stop::Exit(status) => CallError::exit(status),
        Stop::Error(error) => error,
    }
}
