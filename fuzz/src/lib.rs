//! The fuzz targets. Each module has a function `check`, which accepts any bytes and panics if a property
//! does not hold.
//!
//! `cargo +nightly fuzz run TARGET` searches for such inputs. On a stable compiler, `cargo test corpora` runs every
//! file in `corpus/`, and `cargo run -p quorate-fuzz --bin TARGET FILE...` runs the given files.

pub mod cgi_response;
pub mod dag_parse;
pub mod dag_print;
pub mod dag_run;
pub mod group_call;
pub mod group_files;
pub mod link_component;
pub mod message_target;
pub mod pbft_decode;
pub mod pbft_evidence;
pub mod pbft_journal;
pub mod pbft_receipt;
pub mod pbft_replica;
pub mod state_formats;
pub mod toleration;
pub mod trigger_message;
pub mod wasm_engines;
pub mod wasm_module;

#[cfg(fuzzing)]
pub use libfuzzer_sys;

/// Defines the program of a target: that of libFuzzer, or one that checks the given files.
///
/// A `LazyLock` after the name is filled before the first input, whose time limit would otherwise include the work.
#[macro_export]
macro_rules! target {
    ($target:ident $(, $lazy:ident)?) => {
        #[cfg(fuzzing)]
        $crate::libfuzzer_sys::fuzz_target!(
            init: { $(std::sync::LazyLock::force(&$crate::$target::$lazy);)? },
            |bytes: &[u8]| $crate::$target::check(bytes)
        );

        #[cfg(not(fuzzing))]
        fn main() {
            for path in std::env::args_os().skip(1) {
                println!("{}", path.display());
                $crate::$target::check(&std::fs::read(path).expect("the file can be read"));
            }
        }
    };
}
