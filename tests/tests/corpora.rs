//! Replays the corpus of each fuzz target.

use crate::house::root;
use std::fs;

/// Checks the corpus of a target. The last printed file name belongs to a failure.
fn run(target: &str, check: fn(&[u8])) {
    let folder = root().join("fuzz/corpus").join(target);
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
            run(stringify!($target), quorate_fuzz::$target::check);
        })*

        #[test]
        fn every_corpus_is_checked() {
            let mut corpora: Vec<_> = fs::read_dir(root().join("fuzz/corpus"))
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
