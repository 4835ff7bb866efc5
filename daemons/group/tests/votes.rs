//! Code and members change when 2f + 1 parties vote for the same, and in no other way.

use crate::table::{COUNTER, Table, ada, card, counter, said, voter};
use quorate_formats::encoding::Encoded;
use quorate_group::{Change, Directory, Limits, Proposal, Request};
use quorate_pbft::{Configuration, Sequence, Service, crypto::PublicKey};

const DONE: &str = r#"{"votes":3,"needed":3}"#;

fn module(more: &str) -> (Change, Vec<u8>) {
    let module = counter(more);
    (Change::module(&module, Limits::default(), false).expect("it is valid"), module)
}

fn version(number: u32) -> (Change, Vec<u8>) {
    module(&format!(r#"(func (export "version") (result i32) (i32.const {number}))"#))
}

fn members(remove: &[&str], add: &[usize]) -> Change {
    Change::members(
        remove.iter().map(|name| (*name).to_owned()).collect(),
        add.iter().map(|party| card(*party)).collect(),
    )
}

#[test]
fn the_third_equal_vote_installs_a_module_and_voids_the_others() {
    let (mut table, (second, code), (third, other)) = (Table::new(), version(2), version(3));
    table.call("add", "4");
    assert_eq!(table.vote(&[3], &third, &other), r#"{"votes":1,"needed":3}"#);
    assert_eq!(table.vote(&[0, 0, 1, 1], &second, &code), r#"{"votes":2,"needed":3}"#);
    let late = table.ballot(2, &third, &other);
    assert_eq!(table.call("version", ""), "unknown-function: ");
    assert_eq!(table.vote(&[2], &second, &code), DONE);
    assert_eq!([table.call("version", ""), table.call("count", "")], ["2", "4"]);
    assert_eq!(said(&table.relay(3, &late.signed)), "outdated-vote: ");
    let status = table.status();
    assert!(status.has(&second) && status.seats.all.iter().all(|seat| seat.vote.is_none()));
}

#[test]
fn a_vote_that_was_withdrawn_or_replaced_can_not_be_relayed_again() {
    let (mut table, (second, code), (third, other)) = (Table::new(), version(2), version(3));
    let ballots = [0, 1].map(|party| table.ballot(party, &second, &code));
    ballots.iter().for_each(|ballot| _ = table.relay(0, &ballot.signed));
    table.vote(&[0], &Change::Withdrawal, &[]);
    table.vote(&[1], &third, &other);
    ballots.iter().for_each(|ballot| _ = table.relay(3, &ballot.signed));
    assert_eq!(table.vote(&[3], &second, &code), r#"{"votes":1,"needed":3}"#);
}

#[test]
fn a_vote_that_was_withheld_does_not_undo_a_later_one() {
    let (mut table, (second, code)) = (Table::new(), version(2));
    let withheld = table.ballot(0, &second, &code);
    table.vote(&[0], &Change::Withdrawal, &[]);
    assert_eq!(said(&table.relay(3, &withheld.signed)), "outdated-vote: ");
    assert_eq!(table.status().seats.all[0].vote, None);
}

#[test]
fn only_voters_vote_and_only_for_the_module_that_they_bring() {
    let (mut table, (second, code)) = (Table::new(), version(2));
    assert_eq!(table.vote(&[4], &second, &code), "NoVoter");
    assert_eq!(
        table.vote(&[0], &second, &COUNTER),
        "invalid-vote: the vote has another module than it names"
    );
    assert_eq!(
        said(&table.ask(&voter(0), Request::new("_approve", "yes"))),
        "invalid-vote: the vote is malformed"
    );
    let as_read =
        Proposal { changes: 0, ballot: 0, change: Change::Withdrawal, module: [].as_slice().into() }
            .to_bytes();
    assert_eq!(said(&table.ask(&ada(), Request::new("_approve", as_read).read())), "unknown-function: ");
    assert!(table.status().seats.all.iter().all(|seat| seat.vote.is_none()));
}

#[test]
fn a_migration_runs_once_and_may_refuse() {
    let mut table = Table::new();
    let (refusing, code) = module(r#"(func (export "migrate") (call $fail (i32.const 1) (i32.const 7)))"#);
    assert_eq!(table.vote(&[0, 1, 2], &refusing, &code), "migration-failed: nothing");
    let (migrating, code) = module(r#"(func (export "migrate") (drop (call $change (i32.const 100))))"#);
    assert_eq!(table.vote(&[0, 1, 2], &migrating, &code), DONE);
    assert_eq!([table.call("migrate", "1"), table.call("count", "")], ["unknown-function: ", "100"]);
    let back = |force| Change::module(&COUNTER, Limits::default(), force).expect("it is valid");
    assert_eq!(table.vote(&[0, 1, 2], &back(false), &COUNTER), "goes-back: ");
    assert_eq!(table.vote(&[0, 1, 2], &back(true), &COUNTER), DONE);
}

#[test]
fn changes_that_would_not_leave_a_group_are_refused() {
    let mut table = Table::new();
    let mut changed = card(4);
    changed.voter = voter(3).public();
    let cases = [
        (members(&["dyn"], &[]), "not 3"),
        (members(&[], &[4]), "not 5"),
        (members(&["erg"], &[4]), "only members can be removed"),
        (members(&["dyn"], &[0]), "acme has the same name"),
        (members(&["dyn"], &[3]), "has had the keys of dyn before"),
        (Change::members(vec!["dyn".into()], vec![changed]), "was changed after it was signed"),
    ];
    for (change, expected) in cases {
        let told = table.vote(&[0], &change, &[]);
        assert!(told.starts_with("invalid-vote") && told.contains(expected), "{told}");
    }
}

/// The configuration with the replicas and the relays of these parties; `None` is a relay that was removed.
fn next(current: &Configuration, f: u32, replicas: &[usize], relays: &[Option<usize>]) -> Configuration {
    let key = |der| PublicKey::from_der(der).expect("it is one");
    let replicas = replicas.iter().map(|party| key(card(*party).replica)).collect();
    let clients =
        relays.iter().map(|party| party.map_or(PublicKey::NOBODY, |party| key(card(party).relay))).collect();
    let (number, start) = (current.number + 1, Sequence(current.start.0 + 512));
    Configuration { number, start, f, replicas, clients, ..current.clone() }
}

impl Table {
    fn genesis(&self) -> Configuration {
        Directory::new(&self.file).chain().genesis().clone()
    }

    fn permits(&self, current: &Configuration, next: &Configuration) -> bool {
        self.rules.permits(&self.context(0), current, next, &self.state)
    }
}

#[test]
fn the_replicas_take_only_the_members_that_were_voted_for() {
    let mut table = Table::new();
    let first = table.genesis();
    let with = |party| next(&first, 1, &[0, 1, 2, party], &[Some(0), Some(1), Some(2), None, Some(party)]);
    table.vote(&[0, 1], &members(&["dyn"], &[4]), &[]);
    assert!(!table.permits(&first, &with(4)));
    assert_eq!(table.vote(&[2], &members(&["dyn"], &[4]), &[]), DONE);
    assert_eq!([table.permits(&first, &with(4)), table.permits(&first, &with(5))], [true, false]);
    assert_eq!(table.vote(&[3], &Change::Withdrawal, &[]), "NoVoter");
}

#[test]
fn a_second_member_is_replaced_only_when_the_first_newcomer_has_arrived() {
    let mut table = Table::new();
    table.vote(&[0, 1, 2], &members(&["cora", "dyn"], &[4, 5]), &[]);
    let relays = [Some(0), Some(1), None, None, Some(4), Some(5)];
    let half = next(&table.genesis(), 1, &[0, 1, 4, 3], &relays);
    let whole = next(&half, 1, &[0, 1, 4, 5], &relays);
    assert_eq!([table.permits(&table.genesis(), &half), table.permits(&half, &whole)], [true, false]);
    table.report(4, 0);
    assert!(table.permits(&half, &whole));
}

#[test]
fn a_group_grows_when_all_newcomers_have_arrived_and_shrinks_by_its_last_seats() {
    let (mut table, all) = (Table::new(), [0, 1, 2, 3, 4, 5, 6]);
    assert_eq!(table.vote(&[0, 1, 2], &members(&[], &[4, 5, 6]), &[]), DONE);
    let learning = next(&table.genesis(), 1, &all, &all.map(Some));
    let grown = next(&learning, 2, &all, &all.map(Some));
    assert!(table.permits(&table.genesis(), &learning));
    for relay in [4, 5, 6] {
        assert_eq!((table.permits(&learning, &grown), table.status().seats.quorum()), (false, 3));
        assert_eq!(table.vote(&[4], &Change::Withdrawal, &[]), "NoVoter");
        table.report(relay, 0);
    }
    assert_eq!((table.permits(&learning, &grown), table.status().seats.quorum()), (true, 5));
    assert!(table.vote(&[0], &members(&["acme", "erg", "fox"], &[]), &[]).contains("gus has one of them"));
    assert_eq!(
        table.vote(&[0, 1, 2, 3, 4], &members(&["erg", "fox", "gus"], &[]), &[]),
        r#"{"votes":5,"needed":5}"#
    );
    assert_eq!(table.status().seats.quorum(), 3);
    table.audit(&table.log).expect("the audit agrees");
}

#[test]
fn newcomers_that_never_arrive_can_be_voted_out() {
    let mut table = Table::new();
    table.vote(&[0, 1, 2], &members(&[], &[4, 5, 6]), &[]);
    assert_eq!(table.vote(&[1, 2, 3], &members(&["erg", "fox", "gus"], &[]), &[]), DONE);
    assert_eq!(table.status().seats.all.len(), 4);
}
