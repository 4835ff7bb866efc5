//! No change of a real receipt proves anything else, and no list of members teaches a client what the group has not signed.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use quorate_group::{Client, GroupFile, Receipt};
use quorate_records::receipt::{ExpressionReceipt, ReplicaKeys};

const FIRST_GROUP: &str = "daemons/group/tests/first";

fn in_repository(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

/// A real group, whose private keys no target has.
pub(crate) fn first_group() -> GroupFile {
    GroupFile::read(&in_repository(FIRST_GROUP).join("counter.group")).expect("it is valid")
}

fn check_platform(input: &[u8]) {
    static SIGNED: OnceLock<(ReplicaKeys, String)> = OnceLock::new();
    let result = |text: &[u8], keys: &ReplicaKeys| {
        let verified = ExpressionReceipt::from_json(text).ok()?.verify(Some(keys)).ok()?;
        // An expression may negate what the replicas have computed.
        (verified.operations > 0).then(|| verified.result.trim_start_matches('-').to_owned())
    };
    let (keys, signed) = SIGNED.get_or_init(|| {
        let read = |name| {
            fs::read(in_repository("tests/compat/b0e3725").join(name)).expect("it is in the repository")
        };
        let keys = ReplicaKeys::from_json(&read("keys.json")).expect("they are valid");
        let signed = result(&read("receipt.json"), &keys).expect("it is valid");
        (keys, signed)
    });
    assert!(result(input, keys).is_none_or(|result| result == *signed));
}

fn check_group(path: &Path) {
    static SIGNED: OnceLock<(GroupFile, [Receipt; 2])> = OnceLock::new();
    let (group, receipts) = SIGNED.get_or_init(|| {
        let (folder, group) = (in_repository(FIRST_GROUP), first_group());
        let receipts = ["output.json", "refusal.json"]
            .map(|name| Receipt::read(&folder.join(name), &group).expect("it is valid"));
        (group, receipts)
    });
    if let Ok(read) = Receipt::read(path, group) {
        assert!(receipts.iter().any(|signed| signed.verdict() == read.verdict()));
    }
    let client = Client::new(group.clone());
    client.recall(path);
    let directory = client.directory();
    assert!(directory.chain().latest().number <= 1 && directory.lies().next().is_none());
    assert!(directory.members().all(|(_, card)| group.cards().contains(card)));
    if let Ok(read) = GroupFile::read(path) {
        fs::write(path, read.to_json()).expect("there is room");
        assert_eq!(GroupFile::read(path).expect("it was valid").fingerprint(), read.fingerprint());
    }
}

/// Checks one input as each of these files.
pub fn check(input: &[u8]) {
    check_platform(input);
    let file = tempfile::NamedTempFile::new().expect("there is room");
    fs::write(&file, input).expect("there is room");
    check_group(file.path());
}
