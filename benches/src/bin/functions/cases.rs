//! The functions that are measured, and how their time is taken.

use rustix::time::{ClockId, clock_gettime};
use std::{path::PathBuf, process::Command, time::Duration};

pub(crate) const TARGET: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target");

/// A function of `examples/functions/`.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Case {
    Rust(&'static str),
    Go,
    JavaScript,
}

pub(crate) const CASES: [Case; 5] =
    [Case::Rust("markdown"), Case::Rust("redact"), Case::Rust("thumbnail"), Case::Go, Case::JavaScript];

/// A module that `tests/parts/functions/run` has built.
pub(crate) fn built(path: &str) -> PathBuf {
    format!("{TARGET}/functions/{path}.wasm").into()
}

/// What the program in `benches/functions/native/` prints about a function.
fn native(what: &str, name: &str) -> Vec<u8> {
    let native = Command::new(format!("{TARGET}/native/release/native")).args([what, name]).output();
    native.expect("`benches/functions/run` has built it").stdout
}

impl Case {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Rust(name) => name,
            Self::Go => "hello in Go",
            Self::JavaScript => "hello in JavaScript",
        }
    }

    pub(crate) fn module(self) -> PathBuf {
        match self {
            Self::Rust(name) => built(&format!("wasm32-wasip1/release/{name}")),
            Self::Go => built("go/hello"),
            Self::JavaScript => built("javascript/hello"),
        }
    }

    /// The microseconds of a call as native code.
    pub(crate) fn native(self) -> Option<f64> {
        let Self::Rust(name) = self else { return None };
        String::from_utf8_lossy(&native("time", name)).trim().parse().ok()
    }

    pub(crate) fn input(self) -> Vec<u8> {
        match self {
            Self::Rust(name) => native("input", name),
            Self::Go | Self::JavaScript => Vec::new(),
        }
    }
}

/// The processor time of this process so far.
pub(crate) fn own_cpu() -> Duration {
    clock_gettime(ClockId::ProcessCPUTime).try_into().expect("it is positive")
}

/// The processor time of some work in microseconds, as a mean over at least this many milliseconds.
pub(crate) fn micros(least_ms: u64, work: impl Fn()) -> f64 {
    let (start, mut times) = (own_cpu(), 0);
    while own_cpu() - start < Duration::from_millis(least_ms) {
        work();
        times += 1;
    }
    ((own_cpu() - start) / times).as_secs_f64() * 1e6
}

/// The median of each column.
pub(crate) fn medians<const N: usize>(turns: &[[f64; N]]) -> [f64; N] {
    std::array::from_fn(|column| {
        let mut values: Vec<_> = turns.iter().map(|turn| turn[column]).collect();
        values.sort_by(f64::total_cmp);
        values[values.len() / 2]
    })
}
