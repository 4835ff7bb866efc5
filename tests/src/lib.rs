//! The harness of the end-to-end tests, with the real binary, processes and sockets.
//!
//! [`Platform`] is a `quorate up` with its own data folder. [`Data`] is such a folder, with which other
//! commands can be run. [`Load`] sends requests in a closed loop and checks every answer. When a [`Platform`]
//! is stopped, the harness checks that none of its processes is left. [`Parties`] is a group with several owners.
//!
//! Every wait has a deadline. The harness waits for events of the operating system or the platform where
//! possible, and does not sleep.

mod binary;
#[cfg(feature = "engines")]
pub mod boto;
mod clock;
#[cfg(feature = "engines")]
pub mod cloud;
mod command;
mod data;
mod fleet;
mod follower;
pub mod history;
mod http;
#[cfg(feature = "engines")]
pub mod kubernetes;
pub mod ledger;
mod load;
mod parties;
pub mod partner;
mod platform;
pub mod postman;
pub mod process;
mod random;
#[cfg(feature = "engines")]
#[path = "../../daemons/support/engines/tests/servers/installed.rs"]
pub mod servers;

pub use binary::binary;
pub use clock::Clock;
pub use command::kubectl;
pub use data::{Data, Output, keys};
pub use fleet::Fleet;
pub use follower::Follower;
pub use http::{Answer, Http, NoAnswer};
pub use hyper::Method;
pub use ledger::Ledger;
pub use load::{Load, Mix, Report};
pub use parties::Parties;
pub use platform::{Platform, Response, Status};
pub use random::Random;

use std::{future::Future, time::Duration};

/// Compiles and runs the code in the README.
#[cfg(doctest)]
#[doc = include_str!("../../README.md")]
struct Readme;

/// The time limit for every expected event. It is long enough for a busy machine, and shorter than the
/// time-out of a test, so that the error can name the missing event.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// The interval for checking conditions without an event.
const LOOK_EVERY: Duration = Duration::from_millis(20);

/// Waits until `look` returns a value, and returns that value.
///
/// # Panics
/// When there is none within [`PATIENCE`].
pub async fn eventually<T, F: Future<Output = Option<T>>>(what: &str, look: impl FnMut() -> F) -> T {
    eventually_within(PATIENCE, what, look).await
}

/// The same with another time limit.
///
/// # Panics
/// When there is no value within `patience`.
pub async fn eventually_within<T, F: Future<Output = Option<T>>>(
    patience: Duration,
    what: &str,
    mut look: impl FnMut() -> F,
) -> T {
    let looking = async {
        loop {
            if let Some(found) = look().await {
                return found;
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    };
    match tokio::time::timeout(patience, looking).await {
        Ok(found) => found,
        Err(_) => panic!("waited {patience:?} in vain: {what}"),
    }
}

/// The configuration of a platform without replicas.
pub const NONE: &str = "[functions.default]\nreplication = \"none\"\n";

/// The configuration of a platform with four replicas for every function, which is the default.
pub const BYZANTINE: &str = "[functions.default]\nreplication = { f = 1 }\n";

/// The configuration of a platform with four replicas for one function, and unreplicated others.
pub const MIXED: &str =
    "[functions.default]\nreplication = \"none\"\n[functions.mul]\nreplication = { f = 1 }\n";
