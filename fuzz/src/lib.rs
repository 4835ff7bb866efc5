//! The fuzz targets. Each module has a function `check`, which accepts any bytes and panics if a property
//! does not hold.
//!
//! `cargo +nightly fuzz run TARGET` searches for such inputs. On a stable compiler, the tests run every file
//! in `corpus/`, and `cargo run -p quorate-fuzz --bin TARGET FILE...` runs the given files.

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
#[macro_export]
macro_rules! target {
    ($target:ident) => {
        #[cfg(fuzzing)]
        $crate::libfuzzer_sys::fuzz_target!(|bytes: &[u8]| $crate::$target::check(bytes));

        #[cfg(not(fuzzing))]
        fn main() {
            for path in std::env::args_os().skip(1) {
                println!("{}", path.display());
                $crate::$target::check(&std::fs::read(path).expect("the file can be read"));
            }
        }
    };
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    /// Checks the corpus of a target. The last printed file name belongs to a failure.
    fn run(target: &str, check: fn(&[u8])) {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("corpus").join(target);
        let mut files = 0;
        for entry in fs::read_dir(&folder).expect("each target has a corpus") {
            let path = entry.expect("it stays while it is read").path();
            println!("{}", path.display());
            check(&fs::read(&path).expect("it can be read"));
            files += 1;
        }
        assert!(files > 0, "{} is empty", folder.display());
    }

    macro_rules! corpora {
        ($($target:ident,)*) => {
            $(#[test]
            fn $target() {
                run(stringify!($target), crate::$target::check);
            })*

            #[test]
            fn every_corpus_is_checked() {
                let root = Path::new(env!("CARGO_MANIFEST_DIR"));
                let mut corpora: Vec<_> = fs::read_dir(root.join("corpus"))
                    .expect("there are corpora")
                    .map(|entry| entry.expect("it stays while it is read").file_name())
                    .collect();
                corpora.sort();
                assert_eq!(corpora, [$(stringify!($target)),*]);
            }
        };
    }

    corpora! {
        cgi_response,
        dag_parse,
        dag_print,
        dag_run,
        group_call,
        group_files,
        link_component,
        message_target,
        pbft_decode,
        pbft_evidence,
        pbft_journal,
        pbft_receipt,
        pbft_replica,
        state_formats,
        toleration,
        trigger_message,
        wasm_engines,
        wasm_module,
    }
}
