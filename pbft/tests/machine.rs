//! Tests typed machines without a network.

use std::{cell::Cell, collections::HashMap};

use quorate_pbft::{
    ClientId, Context, Sequence, Service, State,
    machine::{Machine, Refused, Replicated, simulate},
    sim::Random,
};
use serde::{Deserialize, Serialize};

use crate::node::logic::{Bank, Deposit};

thread_local!(static APPLIED: Cell<u64> = const { Cell::new(0) });

/// Appends numbers with their times, and panics after it has appended a zero.
#[derive(Default, Serialize, Deserialize)]
struct List(Vec<(u64, u64)>);

#[derive(Debug, Serialize, Deserialize)]
struct Push {
    number: u64,
}

impl Machine for List {
    type Command = Push;
    type Query = usize;
    type Reply = u64;

    fn apply(&mut self, context: &Context, Push { number }: Push) -> u64 {
        APPLIED.set(APPLIED.get() + 1);
        self.0.push((number, context.time));
        assert!(number > 0, "zero");
        self.0.len() as u64
    }

    fn query(&self, index: usize) -> u64 {
        self.0[index].1
    }
}

struct Alone {
    service: Replicated<List>,
    state: State,
    context: Context,
}

impl Alone {
    fn new() -> Self {
        let context = Context { client: ClientId(0), time: 0, sequence: Sequence(1), version: 0 };
        Self { service: Replicated::new().expect("it is sound"), state: State::default(), context }
    }

    fn execute(&mut self, operation: &[u8]) -> Result<u64, Refused> {
        self.context.time += 1;
        let (result, remark) = self.service.execute_with_remark(&self.context, operation, &mut self.state);
        Replicated::<List>::reply(&result, &remark).expect("it is a number")
    }

    fn push(&mut self, number: u64) -> Result<u64, Refused> {
        self.execute(&Replicated::<List>::command(&Push { number }).expect("it is a number"))
    }
}

#[test]
fn a_replica_that_restarts_has_the_pages_of_one_that_does_not() {
    let [mut steady, mut restarting] = [Alone::new(), Alone::new()];
    for number in 1..=1500 {
        if number % 97 == 0 {
            restarting.service = restarting.service.clone();
        }
        assert_eq!([steady.push(number), restarting.push(number)], [Ok(number), Ok(number)]);
    }
    assert!(steady.state.pages().eq(restarting.state.pages()));
    let pages: Vec<_> =
        steady.state.pages().flat_map(|(index, page)| [&index.to_be_bytes(), &page[..]].concat()).collect();
    assert!(pages.len() < 22_000, "snapshots replace the commands");
    assert_eq!(
        &blake3::hash(&pages).to_hex()[..16],
        "e9a8d83de9686020",
        "replicas of all builds have to write these pages"
    );
}

#[test]
fn a_panic_changes_nothing_and_its_retries_cost_no_rebuilding() {
    let mut list = Alone::new();
    assert_eq!(list.push(1), Ok(1));
    assert_eq!(list.push(0), Err(Refused::Panicked("zero".into())));
    assert_eq!(list.push(2), Ok(2));
    APPLIED.set(0);
    for length in 3..13 {
        assert!(matches!(list.push(0), Err(Refused::Panicked(_))));
        assert_eq!(list.push(7), Ok(length));
    }
    assert_eq!(APPLIED.get(), 10);
    list.context.client = ClientId(1);
    assert_eq!(list.push(0), Err(Refused::Panicked("zero".into())), "it may succeed for another client");
    list.context.time += 60_000_000_000;
    assert_eq!(list.push(0), Err(Refused::Panicked("zero".into())), "it may succeed in a later state");
}

#[test]
fn what_cannot_be_decoded_changes_nothing() {
    let mut list = Alone::new();
    let deep = [&b"\0\xa1\x61x"[..], &[0x81; 100_000], &[0]].concat();
    for (operation, reason) in [
        (&b""[..], "neither"),
        (b"\0", "not one value"),
        (b"\0\xa0", "missing field `number`"),
        (b"\0\xa2\x66number\x01\x62if\x01", "unknown field `if`"),
        (b"\0\xa1\x66number\x01\x01", "not one value"),
        (b"\0\xa1\x66number\x99\xff\xff", "not one value"),
        (&deep, "nested"),
    ] {
        let refused = list.execute(operation);
        assert!(matches!(&refused, Err(Refused::Undecodable(text)) if text.contains(reason)), "{refused:?}");
    }
    assert_eq!(list.state.pages().count(), 0);
}

#[test]
fn no_query_sees_another_state_or_costs_a_rebuilding() {
    let mut list = Alone::new();
    list.push(1).unwrap();
    let former = list.state.clone();
    list.push(2).unwrap();
    let query = |index| Replicated::<List>::query(&index).unwrap();
    assert!(list.service.read(&list.context, &query(1), &former).is_err());
    assert!(matches!(list.execute(&query(9)), Err(Refused::Panicked(_))));
    assert_eq!(list.service.read(&list.context, &query(1), &list.state).unwrap(), &[0, 2][..]);
    assert_eq!(APPLIED.get(), 2);
    list.state = former; // as after a state transfer
    assert_eq!(list.push(3), Ok(2));
}

/// Its snapshots lack a field.
#[derive(Default, Serialize, Deserialize)]
struct Unreadable {
    texts: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    tags: Vec<u8>,
}

impl Machine for Unreadable {
    type Command = String;
    type Query = ();
    type Reply = ();

    fn apply(&mut self, _: &Context, text: String) {
        self.texts.push(text);
    }

    fn query(&self, (): ()) {}
}

#[test]
fn a_snapshot_that_cannot_be_read_replaces_no_command() {
    let Alone { mut state, context, .. } = Alone::new();
    let service = Replicated::<Unreadable>::new().unwrap();
    for _ in 0..10 {
        service.execute(
            &context,
            &Replicated::<Unreadable>::command(&"x".repeat(20_000)).unwrap(),
            &mut state,
        );
    }
    assert_eq!(Replicated::<Unreadable>::load(&state).unwrap().texts.len(), 10);
}

#[test]
fn a_sound_machine_passes_the_simulator() {
    let mut checks = 0;
    let deposit =
        |random: &mut Random| Deposit(random.below(20).to_string(), random.below(100).cast_signed() - 40);
    simulate(0..6, deposit, |_: &Bank| checks += 1);
    assert_eq!(checks, 6 * 120);
}

/// Has one of two mistakes that its types do not show.
#[derive(Default, Serialize, Deserialize)]
struct Words<const SKIPS: bool> {
    #[serde(flatten)]
    words: HashMap<String, u8>,
    #[serde(skip)]
    calls: u64,
}

impl<const SKIPS: bool> Machine for Words<SKIPS> {
    type Command = u64;
    type Query = ();
    type Reply = u64;

    fn apply(&mut self, _: &Context, word: u64) -> u64 {
        self.words.extend((!SKIPS).then(|| (word.to_string(), 1)));
        self.calls += u64::from(SKIPS);
        self.calls
    }

    fn query(&self, (): ()) -> u64 {
        0
    }
}

#[test]
#[should_panic = "look for a HashMap"]
fn the_simulator_finds_a_hidden_hash_map() {
    simulate(0..1, Random::number, |_: &Words<false>| {});
}

#[test]
#[should_panic = "a field that serde skips"]
fn the_simulator_finds_a_skipped_field() {
    simulate(0..1, Random::number, |_: &Words<true>| {});
}

#[test]
#[should_panic = "zero"]
fn the_simulator_reports_a_panic() {
    simulate(0..1, |random| Push { number: random.below(5) }, |_: &List| {});
}
