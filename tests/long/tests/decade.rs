//! Ten years of a group, with real processes that are all killed each year, and start again with a later clock.
//!
//! Every member moves, every founder and every key is replaced, the log is pruned, and each year one member is faulty. A user and
//! an auditor have their own copies of the group file from the first day, and are never told anything. `DECADE_SEED` chooses the
//! order of the events, and whom they hit.

mod events;
mod outsiders;
mod upgrade;

use events::{Event, Fault, Group};
use outsiders::Outsiders;
use quorate_tests::Random;

const REGISTRY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/functions/state/registry.wasm");
const YEARS: usize = 10;

fn shuffled<T>(mut items: Vec<T>, random: &mut Random) -> Vec<T> {
    items.sort_by_cached_key(|_| random.below(u64::MAX));
    items
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs faketime: tests/all decade"]
async fn a_group_outlives_its_founders() {
    let mut random = Random::new(crate::year::seed("DECADE_SEED"));
    let of_seats = (0..4).flat_map(|seat| [Event::Move(seat), Event::NewVoter(seat), Event::NewMember(seat)]);
    let others =
        [Event::Prune, Event::Prune, Event::Prune, Event::Restrict, Event::NewLimits, Event::NewLimits];
    let events = shuffled(of_seats.chain(others).chain([0, 2].map(Event::Move)).collect(), &mut random);
    let faults = shuffled(Fault::ALL.repeat(2), &mut random);
    assert_eq!((events.len(), faults.len()), (2 * YEARS, YEARS));

    let mut group = Group::found().await;
    let mut outsiders = Outsiders::arrive(&group.parties).await;
    for (year, (events, fault)) in (1..).zip(events.chunks(2).zip(faults)) {
        let seat = shuffled((0..4).collect(), &mut random)[0];
        println!("year {year}: {fault:?} at seat {seat}, and {events:?}");
        group.parties.reach_day(365 * year).await;
        group.settle().await;
        // What needs no second member to be absent happens during the fault.
        let (during, after): (Vec<_>, Vec<_>) = events.iter().partition(|event| event.is_a_vote());
        group.harm(seat, fault).await;
        outsiders.go_on(&group.parties).await;
        for event in during {
            group.undergo(event, &mut random).await;
            outsiders.go_on(&group.parties).await;
        }
        outsiders.look_back(&group.parties, &group.exports).await;
        group.heal(seat, fault, &mut random).await;
        for event in after {
            outsiders.go_on(&group.parties).await;
            group.undergo(event, &mut random).await;
        }
        outsiders.go_on(&group.parties).await;
    }
    outsiders.look_back(&group.parties, &group.exports).await;
    outsiders.audit_everything(&group.parties).await;
    group.check_end().await;
}
