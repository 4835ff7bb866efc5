//! Finds out whether a command of a project has failed because a compiler or a target is missing.

use std::{path::Path, process::Stdio};
use tokio::process::Command;

/// A tool that is not installed.
#[derive(Debug)]
pub(crate) struct Missing {
    pub(super) what: &'static str,
    pub(super) install: &'static str,
}

/// A word in a command that calls for a tool, a script that succeeds if the tool is there, and what is missing otherwise.
const TOOLS: &[(&str, &str, Missing)] = &[
    ("cargo", "cargo --version", RUST),
    ("rustc", "rustc --version", RUST),
    (
        "wasm32-unknown-unknown",
        r#"! rustc --version || test -d "$(rustc --print target-libdir --target wasm32-unknown-unknown)""#,
        Missing {
            what: "Rust's target wasm32-unknown-unknown",
            install: "rustup target add wasm32-unknown-unknown",
        },
    ),
    (
        "wasm32-wasip1",
        r#"! rustc --version || test -d "$(rustc --print target-libdir --target wasm32-wasip1)""#,
        Missing { what: "Rust's target wasm32-wasip1", install: "rustup target add wasm32-wasip1" },
    ),
    (
        "python3",
        "python3 --version",
        Missing { what: "Python", install: "sudo apt install python3-pip    # macOS: brew install python" },
    ),
    (
        "ziglang",
        "python3 -c 'import ziglang'",
        Missing {
            what: "Zig, which contains Clang,",
            install: "python3 -m venv ~/.venv && . ~/.venv/bin/activate && pip install ziglang",
        },
    ),
    (
        "go",
        r"go version | grep -E 'go(1\.(2[4-9]|[3-9][0-9])|[2-9])'",
        Missing {
            what: "Go 1.24 or later",
            install: "sudo snap install --classic go    # macOS: brew install go; others: https://go.dev/dl/",
        },
    ),
    (
        "node",
        "node --version",
        Missing { what: "Node.js", install: "sudo apt install nodejs    # macOS: brew install node" },
    ),
    (
        "npm",
        "npm --version",
        Missing { what: "npm", install: "sudo apt install nodejs npm    # macOS: brew install node" },
    ),
    (
        "cc",
        "cc --version",
        Missing { what: "a C compiler", install: "sudo apt install gcc    # macOS: xcode-select --install" },
    ),
];

const RUST: Missing =
    Missing { what: "Rust", install: "curl --proto '=https' --tlsv1.2 -sSf https://sh.rustup.rs | sh" };

/// The first tool that a command needs, and that is not installed.
pub(super) async fn missing(folder: &Path, command: &str) -> Option<Missing> {
    let words: Vec<_> = command.split(|letter: char| !letter.is_alphanumeric() && letter != '-').collect();
    for (word, probe, Missing { what, install }) in TOOLS {
        // Zig has a `cc` of its own.
        let is_needed = words.contains(word) && !(*word == "cc" && words.contains(&"ziglang"));
        if is_needed && !succeeds(probe, folder).await {
            return Some(Missing { what, install });
        }
    }
    None
}

async fn succeeds(script: &str, folder: &Path) -> bool {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", script]).current_dir(folder).stdin(Stdio::null());
    shell.output().await.is_ok_and(|ended| ended.status.success())
}
