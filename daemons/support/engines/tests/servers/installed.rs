//! Servers for testing engines. Each test starts its own one on a free loopback port. `tests/parts/engines/install`
//! installs the programs.

pub mod etcd;
pub mod moto;
pub mod proxy;

use std::{env, path::PathBuf};

/// The path of a program that `tests/parts/engines/install` installed in the target folder of this build.
///
/// # Panics
/// When it is not installed, because a skipped test must not count as passed.
pub fn installed(program: &str) -> PathBuf {
    let me = env::current_exe().expect("the kernel knows what it runs");
    let mut tools = me.ancestors().skip(1).map(|folder| folder.join("tools").join(program));
    tools
        .find(|path| path.exists())
        .unwrap_or_else(|| panic!("there is no {program}; tests/parts/engines/install installs it"))
}
