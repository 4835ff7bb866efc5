//! What the second version of the rules adds: lists of callers, new keys for votes, pruning, and a quota for reads.

use crate::table::{COUNTER, Table, ada, card, counter, said, voter};
use quorate_formats::encoding::Encoded;
use quorate_group::{
    Audit, Base, Callers, Change, Entry, Event, INPUT_BYTES_MAX, Key, Limits, Outcome, Request, Status, Voter,
};

const DONE: &str = r#"{"votes":3,"needed":3}"#;

fn only(keys: &[&Key], adjust: impl FnOnce(&mut Callers)) -> Change {
    let mut callers = Callers::default();
    callers.keys = keys.iter().map(|key| key.public().thumbprint()).collect();
    adjust(&mut callers);
    Change::Callers(Some(callers))
}

fn new_voter(member: &str, key: &Key) -> Change {
    Change::Voter(Voter { member: member.into(), key: key.public() })
}

impl Table {
    fn base_before(&self, index: usize) -> (Base, Vec<Entry>) {
        let mut audit = self.audit(&self.log[..index]).expect("it is right");
        (audit.base().expect("it is whole"), audit.pages().collect())
    }
}

#[test]
fn a_member_that_relays_a_strangers_call_adds_nothing_to_the_state() {
    let (mut table, stranger) = (Table::new(), voter(7));
    let earlier = table.sign(&stranger, Request::new("add", "1"));
    table.relay(3, &earlier.signed);
    assert_eq!(table.vote(&[0, 1, 2], &only(&[&ada()], |_| ()), &[]), DONE);
    let (before, count) = (table.pages(), Request::new("count", "").read());
    for request in [Request::new("nothing", ""), Request::new("_status", ""), count.clone()] {
        assert_eq!(said(&table.ask(&stranger, request)), "NoCaller");
    }
    assert!(table.pages() == before);
    assert_eq!([said(&table.relay(3, &earlier.signed)), table.call("add", "1")], ["1", "2"]);

    table.vote(&[0, 1, 2], &only(&[], |callers| callers.public_reads = true), &[]);
    assert_eq!([said(&table.ask(&stranger, count)), table.call("add", "1")], ["2", "NoCaller"]);
    table.vote(&[0, 1, 2], &Change::Callers(None), &[]);
    assert_eq!(table.call("add", "1"), "3");
    table.audit(&table.log).expect("the audit agrees");
}

#[test]
fn a_function_admits_callers_by_its_own_state() {
    let (mut table, guest) = (Table::new(), voter(7));
    let module = counter(
        r#"(func (export "enter")
             (call $set (i32.const 32) (call $input (i32.const 32) (i32.const 99)) (i32.const 0) (i32.const 1)))"#,
    );
    table.vote(&[0, 1, 2], &Change::module(&module, Limits::default(), false).expect("it is valid"), &module);
    table.vote(&[0, 1, 2], &only(&[&ada()], |callers| callers.prefix = Some("user/".into())), &[]);
    for (prefix, expected) in [("", "NoCaller"), ("user/", "1")] {
        table.call("enter", &format!("{prefix}{}", guest.public().thumbprint()));
        assert_eq!(said(&table.ask(&guest, Request::new("add", "1"))), expected);
    }
}

#[test]
fn a_party_replaces_its_key_alone_and_voids_no_vote_against_it() {
    let (mut table, removal) = (Table::new(), Change::members(vec!["dyn".into()], vec![card(4)]));
    table.vote(&[0, 1], &removal, &[]);
    let deciding = table.ballot(2, &removal, &[]);
    assert_eq!(table.vote(&[3], &new_voter("dyn", &voter(7)), &[]), r#"{"votes":1,"needed":1}"#);
    assert_eq!(table.vote(&[3], &Change::Withdrawal, &[]), "NoVoter");
    assert_eq!(table.vote(&[7], &new_voter("acme", &voter(6)), &[]), r#"{"votes":1,"needed":3}"#);
    assert_eq!(said(&table.relay(0, &deciding.signed)), DONE);
    // The others replace a key that is lost.
    assert_eq!(table.vote(&[1, 2, 4], &new_voter("acme", &voter(6)), &[]), DONE);
    assert_eq!(table.status().seats.all[0].card.voter, voter(6).public());
    table.audit(&table.log).expect("the audit agrees");
}

#[test]
fn votes_that_make_no_sense_are_refused() {
    let mut table = Table::new();
    let (mut ahead, _) = table.base_before(1);
    table.vote(&[0, 1, 2], &Change::Prune(ahead), &[]);
    let again = Change::Prune(ahead);
    ahead.log.length = 99;
    let cases = [
        (new_voter("acme", &voter(1)), "already votes for bolt"),
        (new_voter("acne", &voter(7)), "only members have a voter"),
        (only(&[&ada(), &ada()], |_| ()), "ascending"),
        (only(&[], |callers| callers.keys = vec!["ada".into()]), "thumbprints"),
        (only(&[&ada(); 257], |_| ()), "at most 256"),
        (only(&[], |callers| callers.prefix = Some("x".repeat(257))), "256 bytes"),
        (again, "from 2 to"),
        (Change::Prune(ahead), "from 2 to"),
    ];
    for (change, expected) in cases {
        let told = table.vote(&[0], &change, &[]);
        assert!(told.starts_with("invalid-vote") && told.contains(expected), "{told}");
    }
}

#[test]
fn programs_of_the_first_rules_read_the_log_until_a_vote_for_something_new_and_the_status_always() {
    let (mut table, new) = (Table::new(), only(&[&ada()], |_| ()));
    table.version = 0;
    assert_eq!(table.vote(&[0], &new, &[]), "invalid-vote: the vote is malformed");
    assert_eq!(table.status().charter, None);
    table.version = 1;
    table.vote(
        &[0, 1, 2],
        &Change::module(&COUNTER, Limits::default(), false).expect("it is valid"),
        &COUNTER,
    );
    table.vote(&[0, 1, 2], &Change::members(vec!["dyn".into()], vec![card(4)]), &[]);
    assert!(table.log.iter().all(|entry| entry.version == 0));
    table.vote(&[0], &new, &[]);
    assert_eq!(table.log.last().expect("it is logged").version, 1);
    table.audit(&table.log).expect("the audit agrees");

    let Outcome::Output(first) = table.ask(&ada(), Request::new("_status", "").read()).outcome else {
        panic!("it is public")
    };
    let first = Status::from_bytes(first).expect("it is one");
    assert_eq!(
        (&first.charter, &first.seats.all[0].vote, &table.status().seats.all[0].vote),
        (&None, &None, &Some(new))
    );
}

#[test]
fn an_audit_from_any_base_arrives_where_the_whole_one_does() {
    let mut table = Table::with_state(Some("{\"key\":\"big\",\"value\":\"x\"}\n"));
    table.call("later", "");
    table.call("echo", &"x".repeat(INPUT_BYTES_MAX as usize));
    table.vote(&[0, 1], &only(&[&ada()], |_| ()), &[]);
    table.now_s += 2000;
    table.ring();
    table.vote(&[2], &only(&[&ada()], |_| ()), &[]);
    table.call("take", "");
    let (end, _) = table.base_before(table.log.len());
    for index in 2..=table.log.len() {
        let (base, pages) = table.base_before(index);
        let mut audit =
            Audit::resume(table.file.clone(), &base, pages.into_iter().map(Ok)).expect("they are its pages");
        table.log[index..].iter().try_for_each(|entry| audit.check(entry)).expect("it follows");
        assert_eq!(audit.base().expect("it is whole"), end, "from {index}");
    }

    let (base, pages) = table.base_before(4);
    assert_eq!(pages.len(), 2);
    let changes: [&dyn Fn(&mut Vec<Entry>); 5] = [
        &|pages| pages.truncate(1),
        &|pages| _ = pages.remove(0),
        &|pages| pages[0].event = Event::Pages(vec![(0, "other".into())]),
        &|pages| pages[1].event = Event::Pages(vec![(u64::MAX, "far".into())]),
        &|pages| *pages = table.base_before(5).1,
    ];
    for change in changes {
        let mut pages = pages.clone();
        change(&mut pages);
        assert!(Audit::resume(table.file.clone(), &base, pages.into_iter().map(Ok)).is_err());
    }
}

#[test]
fn reads_use_up_the_quota_of_their_relay_but_block_no_vote() {
    let mut table = Table::new();
    let large = table.sign(&ada(), Request::new("echo", vec![b'x'; INPUT_BYTES_MAX as usize]).read());
    let answered =
        (0..600).take_while(|_| matches!(table.relay(0, &large.signed).outcome, Outcome::Output(_))).count();
    assert_eq!((answered, table.log.len(), &*table.call("add", "1")), (512, 1, "Busy"));
    assert_eq!(table.vote(&[0], &Change::Withdrawal, &[]), r#"{"votes":0,"needed":3}"#);
    table.now_s += 661;
    table.report(0, 0);
    assert_eq!(table.call("add", "1"), "1");
}
