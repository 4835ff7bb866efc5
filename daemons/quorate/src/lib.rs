//! The `quorate` program: its commands, and the daemons as processes.
//!
//! The program and its HTTP API are stable; this library is not. `ARCHITECTURE.md` in the repository
//! describes the other crates.
//!
//! The package's README lists the cargo features.

pub mod cli;
pub mod control;
pub mod data_lock;
mod log;
mod process;
pub mod supervisor;
