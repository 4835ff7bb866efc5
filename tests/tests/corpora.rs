//! Replays the corpus of each fuzz target.

use crate::house::root;
use quorate_fuzz::harness::memory::loose_bounds;
use std::{collections::BTreeSet, fs, path::PathBuf};

/// Checks the corpus of a target. The last printed file name belongs to a failure.
fn run(target: &str) {
    let check = quorate_fuzz::target(target).expect("each corpus has a target");
    let folder = root().join("fuzz/corpus").join(target);
    let files = fs::read_dir(&folder).expect("each target has a corpus");
    let paths: Vec<_> = files.map(|entry| entry.expect("it stays while it is read").path()).collect();
    assert!(!paths.is_empty(), "{} is empty", folder.display());
    let is_seed =
        |path: &PathBuf| path.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"seed-"));
    let (seeds, others): (Vec<_>, _) = paths.into_iter().partition(is_seed);
    let replay = |path: &PathBuf| {
        println!("{}", path.display());
        check(&fs::read(path).expect("it can be read"));
    };
    let loose = loose_bounds(|| seeds.iter().for_each(replay));
    assert!(loose.is_empty(), "no seed needs half of the memory that these bounds allow: {loose:?}");
    others.iter().for_each(replay);
}

fn read(path: &str) -> String {
    fs::read_to_string(root().join(path)).expect("it is in the repository")
}

#[test]
fn the_fuzzers_use_the_same_versions_as_the_program() {
    let versions = |path| -> BTreeSet<_> {
        let lock: toml::Table = read(path).parse().unwrap();
        let packages = lock["package"].as_array().unwrap().iter();
        packages.map(|package| ["name", "version"].map(|key| package[key].to_string())).collect()
    };
    let (ours, theirs) = (versions("Cargo.lock"), versions("fuzz/Cargo.lock"));
    let other: Vec<_> =
        theirs.difference(&ours).filter(|[name, _]| ours.iter().any(|[known, _]| known == name)).collect();
    assert!(other.is_empty(), "run `cp Cargo.lock fuzz/ && cd fuzz && cargo update --workspace`: {other:?}");
}

macro_rules! corpora {
    ($($target:ident,)*) => {
        $(#[test]
        fn $target() {
            run(stringify!($target));
        })*

        #[test]
        fn every_corpus_is_checked() {
            let mut corpora: Vec<_> = fs::read_dir(root().join("fuzz/corpus"))
                .expect("there are corpora")
                .map(|entry| entry.expect("it stays while it is read").file_name())
                .collect();
            corpora.sort();
            assert_eq!(corpora, [$(stringify!($target)),*]);
            let (page, manifest) = (read("fuzz/README.md"), read("fuzz/Cargo.toml"));
            for target in [$(stringify!($target)),*] {
                assert!(page.contains(&format!("| `{target}` |")), "fuzz/README.md lacks {target}");
                assert!(manifest.contains(&format!("name = {target:?}")), "fuzz/Cargo.toml lacks {target}");
            }
        }
    };
}

corpora! {
    cgi_response,
    dag_parse,
    dag_print,
    dag_run,
    dag_snapshot,
    group_call,
    group_files,
    group_http,
    http_request,
    link_component,
    message_target,
    pbft_backup,
    pbft_client,
    pbft_connection,
    pbft_decode,
    pbft_evidence,
    pbft_frames,
    pbft_journal,
    pbft_machine,
    pbft_membership,
    pbft_node,
    pbft_pages,
    pbft_receipt,
    pbft_recovery,
    pbft_replica,
    pbft_schedule,
    receipt_files,
    scaler_recording,
    scaler_state,
    state_formats,
    toleration,
    trigger_message,
    wasm_engines,
    wasm_module,
}
