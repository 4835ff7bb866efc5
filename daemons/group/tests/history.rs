//! The log: it is complete, bounded in the state, and nobody can change it unnoticed.

use crate::table::{Table, ada, counter, voter};
use bytes::Bytes;
use quorate_formats::{encoding::Encoded, state::Line};
use quorate_group::{Change, Entry, Event, Limits, Outcome, Request, Rules};

/// A history with an imported state, calls, a refusal, an alarm and a change of code.
fn eventful() -> Table {
    let mut table =
        Table::with_state(Some("\u{feff}{ \"key\": \"n\", \"value_hex\": \"02000000\" }\r\n\r\n"));
    assert_eq!(
        ["take", "take", "take", "later"].map(|function| table.call(function, "")),
        ["1", "0", "failed: nothing left", ""]
    );
    table.now_s += 1;
    table.ring();
    table.ring();
    let module = counter(r#"(func (export "new"))"#);
    table.vote(&[0, 1, 2], &Change::module(&module, Limits::default(), false).expect("it is valid"), &module);
    assert_eq!(table.call("count", ""), "10");
    table
}

/// Gives each entry the hash of the one before, as somebody would who rewrites a history.
fn relinked(mut entries: Vec<Entry>) -> Vec<Entry> {
    (1..entries.len()).for_each(|index| entries[index].previous = entries[index - 1].head());
    entries
}

#[test]
fn an_audit_arrives_at_the_same_end_and_the_same_state() {
    let mut table = eventful();
    let head = table.ask(&ada(), Request::new("count", "").read()).head;
    let audit = table.audit(&table.log).expect("it is right");
    assert_eq!((audit.head(), head.length), (head, 11));
    assert_eq!(audit.export().collect::<Vec<_>>(), [Line::Entry(b"n".into(), vec![10, 0, 0, 0])]);
}

#[test]
fn an_audit_notices_what_the_rules_would_not_have_done_even_if_all_hashes_fit() {
    let table = eventful();
    let stranger = Event::Call(table.sign(&voter(7), Request::new("_approve", "")).signed);
    let rewrites: [(&str, &dyn Fn(&mut Vec<Entry>)); 10] = [
        ("entry 2 of the log has another outcome", &|log| log[2].outcome = Outcome::Output("7".into())),
        ("entry 3 of the log is something", &|log| log.insert(3, log[2].clone())),
        ("entry 2 of the log has another outcome", &|log| _ = log.remove(2)),
        ("entry 8 of the log has another outcome", &|log| _ = log.remove(8)),
        ("entry 7 of the log is something", &|log| log[7].event = stranger.clone()),
        ("entry 7 of the log is something", &|log| log.insert(7, log[6].clone())),
        ("entry 10 of the log is something", &|log| log[10].time += 400_000_000_000),
        ("entry 10 of the log is earlier", &|log| log[10].time = 1),
        ("another state", &|log| log[1].event = Event::Import("{\"key\":\"n\",\"value\":\"rich\"}\n".into())),
        ("entry 0 of the log is something", &|log| log[0].event = Event::Begin(counter("(func)").into())),
    ];
    for (expected, rewrite) in rewrites {
        let mut log = table.log.clone();
        rewrite(&mut log);
        let found = table.audit(&relinked(log)).err().unwrap_or_default();
        assert!(found.contains(expected), "{expected}: {found}");
    }
}

#[test]
fn changing_any_byte_of_an_entry_is_noticed() {
    let table = eventful();
    for index in [1, 4, 6] {
        let bytes = table.log[index].to_bytes();
        for place in
            (0..bytes.len()).filter(|place| *place < 64 || place % 16 == 0 || *place > bytes.len() - 8)
        {
            let mut changed = bytes.to_vec();
            changed[place] ^= 1;
            let Some(entry) = Entry::from_bytes(Bytes::from(changed)) else { continue };
            let log = [&table.log[..index], &[entry], &table.log[index + 1..=index + 1]].concat();
            assert!(table.audit(&log).is_err(), "byte {place} of entry {index}");
        }
    }
}

#[test]
fn entries_leave_the_state_only_when_three_members_have_archived_them() {
    let mut table = eventful();
    let mut first_after = |relay, archived| {
        table.report(relay, archived);
        Rules::entries(&table.state, 0).next().map(|entry| entry.previous.length)
    };
    let reports = [(3, u64::MAX), (9, u64::MAX), (0, 5), (1, 3), (2, 8), (1, 11), (0, u64::MAX)];
    let expected = [Some(0), Some(0), Some(0), Some(3), Some(5), Some(8), None];
    assert_eq!(reports.map(|(relay, archived)| first_after(relay, archived)), expected);
    table.call("add", "1");
    table.audit(&table.log).expect("the log goes on");
}
