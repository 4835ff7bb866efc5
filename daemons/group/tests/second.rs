//! A history under the second version of the rules, which every later build has to agree with. Never make it again.

use quorate_group::{Audit, GroupFile, LogLine};
use serde_json::{Value, json};
use std::{fs, path::Path};

#[test]
fn its_history_has_the_same_outcomes_and_the_same_base_today() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/second");
    let group = GroupFile::read(&folder.join("counter.group")).expect("it is valid");
    let (log, mut audit) =
        (fs::read_to_string(folder.join("log.jsonl")).expect("it exists"), Audit::new(group.clone()));
    let mut bases = Vec::new();
    for line in log.lines() {
        audit
            .check(&LogLine::read(line.as_bytes(), group.fingerprint()).expect("it is a line"))
            .expect("it follows");
        bases.push(json!(audit.base().expect("it is whole")));
    }
    let vote: Value = serde_json::from_str(log.lines().last().expect("it has lines")).expect("it is JSON");
    assert!(bases.contains(&vote["change"]["prune"]), "members of different builds could not prune together");
    assert_eq!(audit.finish().expect("it is whole").changes, 4);
}
