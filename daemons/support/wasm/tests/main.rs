//! All integration tests in one program, because an optimised build links the compiler into each program again.

mod agreement;
mod compiler;
mod functions;
mod generated;
mod rule;
mod state;
mod wasi;
