//! What a client takes from the directories that members give it.

use crate::first::{group, path};
use quorate_group::{Client, Directory};
use serde_json::{Value, json};
use std::fs;

/// What a client makes of a listing with the steps in a receipt, and what it remembers.
fn learnt(change: impl FnOnce(&mut Value)) -> std::sync::Arc<Directory> {
    let receipt: Value =
        serde_json::from_slice(&fs::read(path("end.json")).expect("it exists")).expect("it is JSON");
    let mut listing = json!({ "chain": receipt["chain"], "cards": [], "lies": [] });
    change(&mut listing);
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("seen"), listing.to_string()).expect("written");
    Client::new(group()).remembering(folder.path().join("seen")).directory()
}

#[test]
fn a_chain_counts_as_far_as_it_is_proven() {
    let latest = |change: fn(&mut Value)| learnt(change).chain().latest().number;
    assert_eq!(latest(|_| ()), 3);
    assert_eq!(latest(|listing| listing["chain"][1] = listing["chain"][2].clone()), 1);
    assert_eq!(latest(|listing| listing["chain"] = json!([listing["chain"][1]])), 0);
}

#[test]
fn nobody_can_move_or_accuse_another_member() {
    let mut moved = serde_json::to_value(&group().cards()[0]).expect("plain data");
    (moved["address"], moved["issued_ms"]) = ("elsewhere.example:1".into(), (1u64 << 52).into());
    let lie = json!({ "replica": moved["replica"], "kind": "conflicting-states", "proof": "AQ" });
    let stranger = serde_json::to_value(crate::table::card(4)).expect("plain data");
    let directory =
        learnt(|listing| (listing["cards"], listing["lies"]) = (json!([moved, stranger]), json!([lie])));
    assert!(directory.members().map(|(_, card)| card).eq(&group().cards()[..3]));
    assert_eq!(directory.lies().count(), 0);
}
