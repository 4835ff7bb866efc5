//! Replicates a struct of your own, with typed commands, queries and replies.
//!
//! Implement [`Machine`], and run it with the module `node`. For any other driver, [`Replicated`] turns it into a
//! [`Service`](crate::Service).
//!
//! # Determinism
//!
//! All replicas have to reach the same state and the same replies. So take the time from [`Context::time`], and use no random
//! numbers, files or threads. A replica may replace the struct by a deserialised copy at any time, so nothing that affects a
//! reply may be `#[serde(skip)]`. The encoding is CBOR, in which `Some(None)` and `Some(())` come back as `None`.
//!
//! Each process iterates over a `HashMap` or `HashSet` in another order. A machine that has one in its state, commands, queries
//! or replies is refused at its start, with the name of the field. Use `BTreeMap` and `BTreeSet`. That check can't see behind
//! `#[serde(flatten)]`, `untagged` or `tag`, nor behind a key that parses its text, such as a date, but `simulate` (feature `sim`) can.
//!
//! # Commands that fail
//!
//! A command that can't be decoded, or that panics, gets a [`Refused`] and changes nothing. To undo a panic, each replica rebuilds
//! the struct, and the group answers nothing meanwhile. So it refuses the same command of the same client for the next minute without running it.
//! Report expected failures in your `Reply`, and check for them before you change anything.
//!
//! A request can be nested 64 times. Behind `#[serde(flatten)]`, `untagged` or `tag`, serde can't decode `()` and integers of 128 bits,
//! and the key of a flattened map has at most 4,096 bytes.
//!
//! # Fuzzing
//!
//! [`fuzz()`] looks for commands that panic, that break an invariant, or whose two executions differ. Make your machine public in a library
//! crate, add the crate `arbitrary` with its feature `derive`, and derive `Debug` and `arbitrary::Arbitrary` for your `Command`. Run
//! `cargo fuzz init`, add `quorate-pbft` with the feature `machine` to `fuzz/Cargo.toml` (it needs no default feature), and write
//! this into `fuzz/fuzz_targets/fuzz_target_1.rs`:
//!
//! ```text
//! #![no_main]
//! use bank::Bank;
//! use quorate_pbft::machine::{Commands, Machine, fuzz};
//!
//! libfuzzer_sys::fuzz_target!(|commands: Commands<Bank>| {
//!     fuzz(commands, |bank: &Bank| {
//!         assert!(bank.accounts.values().all(|balance| *balance >= 0));
//!         bank.query("ada".into())
//!     });
//! });
//! ```
//!
//! `cargo +nightly fuzz run fuzz_target_1` runs until it finds a failure. It saves the input as a `FILE` in `fuzz/artifacts/`, and
//! prints its commands, each as `(number that chooses the client, milliseconds since the command before, command)`. The list may go on
//! after the command that fails; `cargo +nightly fuzz tmin fuzz_target_1 FILE` shortens it.
//!
//! Two executions of a nondeterministic machine can be equal by chance. To check a fix, repeat the input with
//! `cargo +nightly fuzz run fuzz_target_1 FILE -- -runs=1000`.
//!
//! # Cost
//!
//! The struct stays in memory, and a command changes it in place. The replicated pages hold a snapshot of it and the commands
//! since then. When these outweigh the snapshot, the replicas take the next one, so the mean cost of a command does not grow
//! with the state. The pause for a snapshot does, during which the struct exists twice, because it is read back. If that fails, each
//! replica prints why, and keeps all commands until a new version mends it.
//!
//! For states of gigabytes, implement `Service` on a [`SortedMap`](crate::SortedMap).
//!
//! A query takes one round trip, unless a command overtakes it: then it is ordered like one. Commands wait while a query runs.
//! A reply has at most 4 MiB.
//!
//! # Upgrades
//!
//! A new field, a new command and any change of behaviour need a new version. Keep the former code as a module, raise
//! [`Machine::VERSION`], and say how the former state becomes the new one:
//!
//! ```
//! use quorate_pbft::{Context, machine::{Machine, Upgrade}};
//! use serde::{Deserialize, Serialize};
//!
//! mod v0 {
//!     // The former code, unchanged.
//! #   #[derive(Default, serde::Serialize, serde::Deserialize)]
//! #   pub struct Counter { pub sum: u64 }
//! #   impl quorate_pbft::machine::Machine for Counter {
//! #       type Command = u64; type Query = (); type Reply = u64;
//! #       fn apply(&mut self, _: &quorate_pbft::Context, number: u64) -> u64 { self.sum += number; self.sum }
//! #       fn query(&self, (): ()) -> u64 { self.sum }
//! #   }
//! }
//!
//! #[derive(Default, Serialize, Deserialize)]
//! struct Counter {
//!     sum: u64,
//!     changed_at: u64, // new
//! }
//!
//! impl Machine for Counter {
//!     const VERSION: u32 = 1;
//!
//!     fn upgrade() -> Option<Upgrade<Self>> {
//!         Some(Upgrade::new(|former: v0::Counter| Self { sum: former.sum, changed_at: 0 }))
//!     }
//!     // ...
//! #   type Command = u64; type Query = (); type Reply = u64;
//! #   fn apply(&mut self, _: &Context, number: u64) -> u64 { self.sum += number; self.sum }
//! #   fn query(&self, (): ()) -> u64 { self.sum }
//! }
//! # quorate_pbft::machine::Replicated::<Counter>::new().unwrap();
//! ```
//!
//! Restart one replica after the other with this build. They run the former code until 2f + 1 of them, including the primary,
//! have the new one, and then all switch at the next command. Before that, a new command is [`Refused::Undecodable`], and you can go
//! back to the former build. Commands and replies carry the names of their variants and fields, so clients of both versions work as long as
//! those stay. Give a new field of a command `#[serde(default)]`. The former version refuses that field, but a type with `flatten`, `tag` or
//! `untagged` only if it has `#[serde(deny_unknown_fields)]`. [The rules of upgrades](crate::service#rolling-upgrades) say when you
//! can delete the former code.
//!
//! A replica of `node` tries the conversion on its state when it starts. If it panics, the replica logs an error, shows `failing_version`
//! in its details, and behaves like the former build. Mend the conversion, keep the version, and roll out again.
//!
//! If it panics only at the switch, the replica waits there. When 2f + 1 replicas do, the group goes on with the former version, and
//! one that has switched fetches their state. Otherwise the waiting ones need the mended build, and start with no other. Calls pause until 2f + 1
//! replicas have it.
//!
//! Restarts, snapshots for followers and restores execute the latest commands again. If you forget the new version, they fail
//! as soon as one of those has another reply, and a replica does not start with other types than it or its group has. No check finds a change
//! that shows in neither, which would apply to past commands, too.

mod codec;
mod exact;
mod fuzz;
mod pages;
mod replicated;
mod shape;
#[cfg(feature = "sim")]
mod simulate;

use serde::{Serialize, de::DeserializeOwned};
use thiserror::Error;

pub use self::fuzz::{Commands, fuzz};
#[cfg(feature = "node")]
pub(crate) use self::replicated::RESULT_BYTES_MAX;
pub use self::replicated::{Replicated, Upgrade};
#[cfg(feature = "sim")]
pub use self::simulate::simulate;
use crate::service::Context;

/// A struct that a group replicates. It begins as its `Default`.
pub trait Machine: Default + Serialize + DeserializeOwned + Send + Sync + 'static {
    /// A request that may change the state.
    type Command: Serialize + DeserializeOwned;
    /// A request that only reads.
    type Query: Serialize + DeserializeOwned;
    /// The answer to either.
    type Reply: Serialize + DeserializeOwned;

    /// The [version](self#upgrades) of these types and of their behaviour.
    const VERSION: u32 = 0;

    /// Executes a command. It has to be [deterministic](self#determinism).
    fn apply(&mut self, context: &Context, command: Self::Command) -> Self::Reply;

    /// Answers a query.
    fn query(&self, query: Self::Query) -> Self::Reply;

    /// The version before this one, and how its state becomes this one's.
    fn upgrade() -> Option<Upgrade<Self>> {
        None
    }
}

/// Why the group has not executed a command or a query. Nothing has changed. The texts are empty if they were lost on the way.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[non_exhaustive]
pub enum Refused {
    /// The group's version of the machine does not know it, or one of its fields.
    #[error("the group can't decode the request, so nothing has changed: {0}")]
    Undecodable(String),
    /// The machine has panicked on it, now or within the last minute.
    #[error("the machine has panicked, so nothing has changed: {0}")]
    Panicked(String),
}

/// Why a machine can't be replicated, or a value of it can't be encoded or decoded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct MachineError(pub(crate) String);
