//! Compares what clients were told with the banks' logs.
//!
//! A payment is in its bank's log once if its request is done or names it as an effect, and otherwise not at all. The
//! only exception is a payment that the operator has given up by going back to an earlier state.

use super::{
    bank::{BANKS, BOUNCED, FORMAT, RUNG},
    clients::{Note, Told},
    orders::Payment,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::{Range, RangeInclusive},
    time::Instant,
};

/// How often each payment was executed.
pub(super) type Log = BTreeMap<String, String>;

/// The number of requests of each kind.
pub(super) type Tally = BTreeMap<String, u64>;

/// A bank's return to an earlier state.
#[derive(Clone, Debug)]
pub(super) struct Setback {
    pub(super) bank: usize,
    /// From the beginning of the save to the end of the restore. Payments in this time may be lost.
    pub(super) doubtful: Range<Instant>,
    /// From the end of the save to the beginning of the restore, if it is certain that the saved state was taken.
    pub(super) undone: Option<Range<Instant>>,
}

/// Whether the client was told that a payment took effect.
fn is_confirmed(note: &Note, payment: &Payment) -> bool {
    match &note.told {
        Told::Done(_) => true,
        Told::Failed(problem) => problem.effects.iter().flatten().any(|effect| {
            effect.at == payment.at && effect.function.split('.').next() == Some(BANKS[payment.bank])
        }),
        Told::Nothing => false,
    }
}

/// Whether the operator may have given up a payment.
fn may_be_lost(note: &Note, payment: &Payment, setbacks: &[Setback]) -> bool {
    let overlaps = |time: &Range<Instant>| time.start <= note.ended && note.sent <= time.end;
    setbacks.iter().any(|setback| setback.bank == payment.bank && overlaps(&setback.doubtful))
}

/// How often a payment may be in the log.
fn expected(note: &Note, payment: &Payment, setbacks: &[Setback]) -> RangeInclusive<u8> {
    let of_bank = || setbacks.iter().filter(|setback| setback.bank == payment.bank);
    let is_within = |time: &Range<Instant>| time.start < note.sent && note.ended < time.end;
    // Of a call that a restore has overtaken, a second attempt may be the first to end.
    let is_unknown = matches!(&note.told, Told::Failed(problem) if problem.kind == "outcome-unknown");
    if is_unknown && may_be_lost(note, payment, setbacks) {
        0..=1
    } else if !is_confirmed(note, payment)
        || of_bank().filter_map(|setback| setback.undone.as_ref()).any(is_within)
    {
        0..=0
    } else if may_be_lost(note, payment, setbacks) {
        0..=1
    } else {
        1..=1
    }
}

/// What is wrong with an outcome, whatever the logs say.
fn flaw(note: &Note, setbacks: &[Setback]) -> Option<&'static str> {
    let (order, payments) = (&note.order, &note.order.payments);
    if payments.iter().any(|payment| !payment.is_due && is_confirmed(note, payment)) {
        return Some("a call took effect although it or something before it fails");
    }
    match &note.told {
        Told::Nothing => None,
        Told::Done(result) => (*result != payments.len().to_string()).then_some("the result is wrong"),
        Told::Failed(problem) => {
            let confirmed = payments.iter().filter(|payment| is_confirmed(note, payment)).count();
            let mut from_gap = payments
                .iter()
                .skip_while(|payment| is_confirmed(note, payment) || may_be_lost(note, payment, setbacks));
            let is_own = problem.detail.contains(BOUNCED) || problem.kind == "division-by-zero";
            if confirmed != problem.effects.iter().flatten().count() {
                Some("an effect is none of its payments")
            } else if from_gap.any(|payment| is_confirmed(note, payment)) {
                Some("a call took effect without the one before it")
            } else if matches!(&*problem.kind, "deadline" | "function-unavailable")
                || is_own && order.is_doomed
                || matches!(&*problem.kind, "undone" | "outcome-unknown")
                    && payments.iter().any(|payment| may_be_lost(note, payment, setbacks))
            {
                None
            } else {
                Some("it has failed for no good reason")
            }
        }
    }
}

/// Checks the requests that had ended before the logs were read.
///
/// # Panics
/// When a client was told something wrong.
pub(super) fn check(notes: &[Note], logs: &[Log], setbacks: &[Setback]) {
    let mut wrong = Vec::new();
    for note in notes {
        wrong.extend(flaw(note, setbacks).map(|flaw| format!("{flaw}: {note:?}")));
        for payment in &note.order.payments {
            let logged = logs[payment.bank].get(&payment.key).map_or("0", String::as_str);
            let expected = expected(note, payment, setbacks);
            if !logged.parse().is_ok_and(|count| expected.contains(&count)) {
                wrong
                    .push(format!("{} was executed {logged} times, not {expected:?}: {note:?}", payment.key));
            }
        }
    }
    let count = wrong.len();
    wrong.truncate(10);
    assert!(count == 0, "{count} things are wrong, after {setbacks:?}:\n{}", wrong.join("\n"));
}

/// Whether the logs lack a payment that the client was told of.
pub(super) fn is_undone(note: &Note, logs: &[Log]) -> bool {
    note.order
        .payments
        .iter()
        .any(|payment| is_confirmed(note, payment) && !logs[payment.bank].contains_key(&payment.key))
}

/// Checks that the logs have nothing but the payments of these requests.
pub(super) fn check_nothing_else(notes: &[Note], logs: &[Log]) {
    let payments = notes.iter().flat_map(|note| &note.order.payments);
    let ordered: BTreeSet<_> = payments.map(|payment| (payment.bank, &*payment.key)).collect();
    for (bank, log) in logs.iter().enumerate() {
        let other: Vec<_> = log
            .keys()
            .filter(|key| *key != FORMAT && !key.starts_with(RUNG) && !ordered.contains(&(bank, key)))
            .collect();
        assert!(other.is_empty(), "nobody has ordered these payments at {}: {other:?}", BANKS[bank]);
    }
}

/// The number of alarms in a log that have rung.
pub(super) fn rung(log: &Log) -> u64 {
    log.keys().filter(|key| key.starts_with(RUNG)).count() as u64
}

/// Checks that the alarm of each payment has rung once, and no other one.
pub(super) fn check_alarms(log: &Log) {
    let payments = log.keys().filter(|key| *key != FORMAT && !key.starts_with(RUNG));
    let count = |key: &String| log.get(&format!("{RUNG}{key}")).map_or("0", String::as_str);
    let wrong: Vec<_> =
        payments.clone().map(|key| (key, count(key))).filter(|(_, count)| *count != "1").collect();
    assert!(wrong.is_empty(), "these alarms have not rung once: {wrong:?}");
    assert_eq!(rung(log), payments.count() as u64, "an alarm has rung without its payment");
}

pub(super) fn tally(notes: &[Note], setbacks: &[Setback]) -> Tally {
    let mut tally = Tally::new();
    let mut count = |what: &str, is: bool| *tally.entry(what.to_owned()).or_default() += u64::from(is);
    for note in notes {
        match &note.told {
            Told::Done(_) => count("done", true),
            Told::Nothing => count("not accepted, or after the backup", true),
            Told::Failed(problem) => {
                count(&problem.kind, true);
                count("failed with effects", problem.effects.iter().flatten().next().is_some());
            }
        }
        count("unknown at first", note.was_unknown);
        let has_no_gap = note.order.payments.iter().is_sorted_by_key(|payment| !is_confirmed(note, payment));
        count("with an effect after a lost call", !has_no_gap);
        let confirmed = || note.order.payments.iter().filter(|payment| is_confirmed(note, payment));
        let may_be = |range| confirmed().any(|payment| expected(note, payment, setbacks) == range);
        count("undone by a restore", may_be(0..=0));
        count("in doubt after a restore", may_be(0..=1));
    }
    tally
}
