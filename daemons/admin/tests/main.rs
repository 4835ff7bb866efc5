//! The crate's integration tests: one program with a module per subject, which links faster than several
//! programs.

mod admin;
#[path = "../../support/engines/tests/servers/flaky.rs"]
mod flaky;
