//! The entry point of the `quorate` program.
//!
//! The program keeps the system allocator. With mimalloc it has a higher throughput, but needs more memory,
//! both when it is idle and after a large request.

use std::process::ExitCode;

fn main() -> ExitCode {
    quorate::cli::main()
}
