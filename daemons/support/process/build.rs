//! Refuses a system on which the platform can't run. A build script runs early, before the crates that would fail with
//! hundreds of errors.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    if env::var_os("CARGO_CFG_UNIX").is_none() {
        let target = env::var("TARGET").unwrap_or_default();
        println!(
            "cargo::error=Quorate needs the signals and file permissions of Unix, which {target} does not have. \
             Build it for Linux; on Windows, you can use WSL 2."
        );
    }
}
