//! A system clock that a test sets for its processes, with `libfaketime`.

use std::{fs, path::PathBuf};
use tempfile::TempDir;
use tokio::process::Command;

/// Processes see a change within a second. Their monotonic clocks stay real.
#[derive(Debug)]
pub struct Clock(TempDir);

impl Default for Clock {
    fn default() -> Self {
        let clock = Self(tempfile::tempdir().expect("a folder"));
        clock.set("+0");
        clock
    }
}

impl Clock {
    /// Sets its offset from the real time, such as `+3d`.
    pub fn set(&self, offset: &str) {
        let draft = self.0.path().join("next");
        fs::write(&draft, offset).expect("the folder is ours");
        fs::rename(draft, self.0.path().join("now")).expect("the folder is ours");
    }

    /// The library that changes what a process reads from the system's clock.
    pub fn library() -> PathBuf {
        let folders = fs::read_dir("/usr/lib").into_iter().flatten().flatten();
        let mut libraries = folders.map(|folder| folder.path().join("faketime/libfaketime.so.1"));
        libraries.find(|path| path.exists()).expect("Debian's package `faketime` is installed")
    }

    /// Gives it to a command.
    pub fn give(&self, command: &mut Command) {
        command.env("LD_PRELOAD", Self::library()).env("FAKETIME_TIMESTAMP_FILE", self.0.path().join("now"));
        command.env("FAKETIME_CACHE_DURATION", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    }
}
