//! The files of a group under the first version of the rules, which every later build has to read and to agree with.
//!
//! They pin fingerprints, cards, calls, entries, verdicts and the words of refusals. Never make them again.

use quorate_group::{Audit, GroupFile, LogLine, Receipt};
use serde_json::Value;
use std::{
    fs,
    path::{Path, PathBuf},
};

pub(crate) fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/first").join(name)
}

pub(crate) fn group() -> GroupFile {
    GroupFile::read(&path("counter.group")).expect("it is valid")
}

fn text(name: &str) -> String {
    fs::read_to_string(path(name)).expect("it can be read")
}

/// Each JSON text that differs from this one in one value, or by one field less or more.
fn variants(value: &Value) -> Vec<Value> {
    match value {
        Value::Null => vec![0.into()],
        Value::Bool(truth) => vec![(!truth).into()],
        Value::Number(number) => vec![number.as_u64().map(|number| number + 1).into()],
        Value::String(text) => {
            let places =
                text.char_indices().step_by(text.len() / 8 + 1).chain(text.char_indices().next_back());
            let other = |(place, letter): (usize, char)| {
                format!(
                    "{}{}{}",
                    &text[..place],
                    if letter == '0' { '4' } else { '0' },
                    &text[place + letter.len_utf8()..]
                )
            };
            places.map(other).chain([format!("{text}0")]).map(Value::from).collect()
        }
        Value::Array(items) => {
            let with =
                |(place, item): (usize, Value)| [&items[..place], &[item], &items[place + 1..]].concat();
            let changed = items
                .iter()
                .enumerate()
                .flat_map(|(place, item)| variants(item).into_iter().map(move |item| (place, item)));
            changed
                .map(with)
                .chain(items.split_last().map(|(_, fewer)| fewer.to_vec()))
                .map(Value::from)
                .collect()
        }
        Value::Object(fields) => {
            let with = |(name, value): (&str, Option<Value>)| {
                let mut fields = fields.clone();
                fields.remove(name);
                fields.extend(value.map(|value| (name.to_owned(), value)));
                Value::from(fields)
            };
            let changed = fields.iter().flat_map(|(name, value)| {
                variants(value).into_iter().map(Some).chain([None]).map(move |value| (&**name, value))
            });
            changed.chain([("paid", Some(true.into()))]).map(with).collect()
        }
    }
}

#[test]
fn its_history_has_the_same_outcomes_today() {
    let (group, mut audit) = (group(), Audit::new(group()));
    for line in text("log.jsonl").lines() {
        audit
            .check(&LogLine::read(line.as_bytes(), group.fingerprint()).expect("it is a line"))
            .expect("it follows");
    }
    audit
        .compare(&Receipt::read(&path("end.json"), &group).expect("it is valid"))
        .expect("it is the whole log");
    let audited = audit.finish().expect("it is whole");
    assert_eq!((audited.alarms, audited.changes, audited.members.len()), (1, 3, 7));
}

#[test]
fn changing_any_field_of_a_receipt_is_noticed() {
    let (group, folder) = (group(), tempfile::tempdir().expect("a folder"));
    let is_valid = |json: &str| {
        fs::write(folder.path().join("r.json"), json).expect("written");
        Receipt::read(&folder.path().join("r.json"), &group).is_ok()
    };
    for name in ["output.json", "refusal.json"] {
        let receipt: Value = serde_json::from_str(&text(name)).expect("it is JSON");
        assert!(is_valid(&receipt.to_string()) && variants(&receipt).len() > 80);
        variants(&receipt).iter().for_each(|variant| assert!(!is_valid(&variant.to_string()), "{variant}"));
        assert!(
            !is_valid(&receipt.to_string().replacen('{', r#"{"function":"other","#, 1)),
            "a field is there twice"
        );
    }
}

#[test]
fn changing_any_field_of_a_line_of_the_log_is_noticed() {
    let group = group();
    for line in text("log.jsonl").lines() {
        for variant in variants(&serde_json::from_str(line).expect("it is JSON")) {
            assert!(LogLine::read(variant.to_string().as_bytes(), group.fingerprint()).is_err(), "{variant}");
        }
    }
}

#[test]
fn changing_the_group_file_is_noticed_or_changes_its_fingerprint() {
    let (group, folder) = (group(), tempfile::tempdir().expect("a folder"));
    let file: Value = serde_json::from_str(&text("counter.group")).expect("it is JSON");
    let names = |file: &Value| (file["module"]["file"].clone(), file["state"]["file"].clone());
    for variant in variants(&file).into_iter().filter(|variant| names(variant) == names(&file)) {
        fs::write(folder.path().join("g"), variant.to_string()).expect("written");
        let other = GroupFile::read(&folder.path().join("g"));
        assert!(
            other.is_err() || other.is_ok_and(|other| other.fingerprint() != group.fingerprint()),
            "{variant}"
        );
    }
}
