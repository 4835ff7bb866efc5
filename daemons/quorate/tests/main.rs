//! The crate's integration tests: one program with a module per subject, which links faster than several
//! programs.

mod attach;
mod audit;
mod cli;
mod ends;
mod functions;
mod kubernetes;
mod outcomes;
mod replicated;
mod settings;
mod starts;
mod supervisor;
mod tls;
