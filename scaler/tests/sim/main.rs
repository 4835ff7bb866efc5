//! Tests of the simulation: requests, model, oracle and results of policies.
#![cfg(feature = "sim")]
#![allow(clippy::unwrap_used, reason = "a trace that is wrong shall stop the test")]

mod figures;
mod gauges;
mod model;
mod oracle;
mod recording;
mod reference;
mod trace;
