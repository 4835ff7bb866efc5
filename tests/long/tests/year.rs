//! An operator's year in minutes. Clients pay into two banks while the operator deploys, rolls back, saves and
//! restores, while the banks sleep, and while processes, disks and clocks fail. What each client was told has to agree with the banks' logs, and
//! the alarm of each payment has to ring once. Some payments wire a coin to the other bank, and the sum of both balances
//! and of the coins under way changes only when one bank goes back alone, and by what is reported then.
//!
//! `YEAR_SEED` chooses the events, and `YEAR_MONTHS` the least number of months. A seed repeats the events and their
//! order, but not their timing.

mod accidents;
mod audit;
mod bank;
mod calendar;
mod clients;
mod drills;
mod ledger;
mod machine;
mod operator;
mod orders;
pub(crate) mod site;
mod wires;

use calendar::Calendar;
use futures::future::join_all;
use machine::Machine;
use operator::Operator;
use quorate_tests::Random;
use site::Site;
use std::{
    env,
    hash::{BuildHasher, RandomState},
    time::Instant,
};

/// The number of successful requests between the troubles of two months.
const QUIET: usize = 30;

fn setting(name: &str) -> Option<u64> {
    env::var(name).ok().map(|text| text.parse().unwrap_or_else(|error| panic!("{name}={text}: {error}")))
}

/// The seed in this variable, or else a random one. It is printed, so that a run can be repeated.
pub(crate) fn seed(name: &str) -> u64 {
    let seed = setting(name).unwrap_or_else(|| RandomState::new().hash_one(()) % 1_000_000);
    println!("{name}={seed}");
    seed
}

/// Lives a year on a platform that has no functions yet. It lasts until every kind of event has happened.
pub(crate) async fn live(site: &impl Site) {
    let seed = seed("YEAR_SEED");
    let (began, least) = (Instant::now(), setting("YEAR_MONTHS").unwrap_or(12));
    let mut calendar = Calendar::new(Random::new(seed), site.machine().is_some());
    let operator = Operator::open_banks(site, seed).await;
    let mut months = 0;
    while months < least || !calendar.has_had_everything() {
        months += 1;
        let month = calendar.next_month();
        println!("{:.0?}: month {months}: {month}", began.elapsed());
        let mishaps = join_all(month.mishaps.iter().map(|mishap| operator.suffer(mishap)));
        tokio::join!(operator.work(&month.chore, month.mishaps.is_empty()), mishaps);
        operator.await_repairs().await;
        tokio::join!(operator.clients.succeeded(QUIET), operator.await_wires());
        operator.audit().await;
    }
    let tally = operator.close_banks().await;
    println!("{:.0?}: {months} months with YEAR_SEED={seed}: {tally:?}", began.elapsed());
    let count = |what: &str| tally.get(what).copied().unwrap_or(0);
    assert!(count("done") >= months * QUIET as u64, "too few requests have succeeded");
    for what in [
        "failed with effects",
        "deadline",
        "unknown at first",
        "undone by a restore",
        "repeated",
        "alarms",
        "said to be undone",
        "wires: Arrived",
        "wires: Refunded",
        "wires: Destroyed",
        "wires: Created",
        "wires with an unknown outcome",
        "wires under way at an audit",
    ] {
        assert!(count(what) > 0, "the year had no request of this kind: {what}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
#[ignore = "needs faketime: tests/all year"]
async fn clients_are_told_the_truth_for_a_year_on_one_machine() {
    let machine = Machine::up().await;
    live(&machine).await;
    machine.stop().await;
}
