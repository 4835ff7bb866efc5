//! The long end-to-end tests: one program with a module per subject, which links faster than several
//! programs. `cargo test` ignores them, and each names the part of `tests/all` that runs it.

mod bulk;
mod compiled;
mod decade;
mod engine_faults;
mod engines;
mod examples;
mod faults;
mod flows;
mod functions;
mod kubernetes;
mod liars;
mod roles;
mod s3;
mod scaling;
mod state;
mod strangers;
mod succession;
mod triggers;
mod year;
