//! Tests a machine with the commands of a fuzzer.

use super::{
    Machine, Replicated,
    codec::{decode, decode_request, encode},
    replicated::{result_of, sound},
};
use crate::{
    group::{ClientId, Sequence},
    service::Context,
};

/// The agreed time before the first command: the beginning of 2030.
const BEGIN_NS: u64 = 1_893_456_000_000_000_000;
const CLIENTS: u8 = 4;

/// The input of [`fuzz`]. Each command comes with a number that chooses one of four clients, and with the milliseconds since
/// the command before.
pub type Commands<M> = Vec<(u8, u32, <M as Machine>::Command)>;

/// Executes each command on a machine and on a deserialised copy of it, as two replicas would, and passes both to `check`
/// after it. Assert your invariants there, and return the replies of your queries, which have to be equal, too. Only the newest
/// version of the machine runs. Both executions are microseconds apart, so a clock in seconds or milliseconds seldom shows.
///
/// It needs no group, so it suits `cargo fuzz` and property tests. See [Fuzzing](super#fuzzing).
///
/// # Panics
/// When a command panics, the two executions differ, or a value does not survive being serialised.
pub fn fuzz<M: Machine, T: PartialEq>(commands: Commands<M>, mut check: impl FnMut(&M) -> T) {
    let (mut machine, mut copy) = (M::default(), M::default());
    let mut context =
        Context { client: ClientId(0), time: BEGIN_NS, sequence: Sequence(0), version: M::VERSION };
    for (number, (client, pause_ms, command)) in (1..).zip(commands) {
        let command = sound(encode(&[], &command));
        let Ok(accepted) = decode_request(&command) else {
            sound(decode::<M::Command>(&command));
            continue; // it is nested so deeply that a group refuses it
        };
        context.client = ClientId((client % CLIENTS).into());
        context.time = context.time.saturating_add(1 + u64::from(pause_ms) * 1_000_000);
        context.sequence = context.sequence.next();
        let effect = |machine: &mut M, command| {
            (result_of::<M>(&machine.apply(&context, command)), sound(encode(&[], machine)))
        };
        let (first, second) = (effect(&mut machine, accepted), effect(&mut copy, sound(decode(&command))));
        compare::<M>(first.0 == second.0, "the reply to", number);
        compare::<M>(first.1 == second.1, "the state after", number);
        sound(decode::<M::Reply>(&first.0[1..]));
        copy = sound(decode(&first.1));
        compare::<M>(check(&machine) == check(&copy), "the result of the check after", number);
    }
}

fn compare<M: Machine>(is_equal: bool, what: &str, number: usize) {
    if !is_equal {
        sound(Replicated::<M>::new()); // it may know the field
        panic!(
            "the machine is not deterministic: {what} command {number} differs on a copy of the state; \
             look for a HashMap, a HashSet, a clock, a random number, or a field that serde skips"
        );
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use serde::{Deserialize, Serialize};

    use super::*;

    #[derive(Default, Serialize, Deserialize)]
    struct Sum<T = ()> {
        sum: u8,
        #[serde(skip)]
        calls: u8,
        seen: T,
    }

    /// The command 0 replies with what serde skips.
    impl Machine for Sum {
        type Command = u8;
        type Query = ();
        type Reply = u8;

        fn apply(&mut self, _: &Context, number: u8) -> u8 {
            (self.sum, self.calls) = (self.sum.checked_add(number).expect("too much"), self.calls + 1);
            if number == 0 { self.calls } else { self.sum }
        }

        fn query(&self, (): ()) -> u8 {
            self.calls
        }
    }

    impl Machine for Sum<HashSet<u8>> {
        type Command = u8;
        type Query = ();
        type Reply = ();

        fn apply(&mut self, _: &Context, number: u8) {
            self.seen.extend(0..number);
        }

        fn query(&self, (): ()) {}
    }

    #[test]
    fn each_state_and_its_copy_are_checked() {
        let mut sums = Vec::new();
        fuzz(vec![(0, 0, 1), (1, 5, 2)], |machine: &Sum| sums.push(machine.sum));
        assert_eq!(sums, [1, 1, 3, 3]);
    }

    #[test]
    #[should_panic(expected = "too much")]
    fn a_panic_is_not_caught() {
        fuzz(vec![(0, 0, 200); 2], |_: &Sum| {});
    }

    #[test]
    #[should_panic(expected = "the reply to command 2 differs")]
    fn a_reply_must_not_depend_on_a_skipped_field() {
        fuzz(vec![(0, 0, 0); 2], |_: &Sum| {});
    }

    #[test]
    #[should_panic(expected = "the check after command 1 differs")]
    fn a_query_must_not_depend_on_a_skipped_field() {
        fuzz(vec![(0, 0, 1)], |machine: &Sum| machine.query(()));
    }

    #[test]
    #[should_panic(expected = "`state` has a HashSet")]
    fn a_hashed_collection_is_named() {
        fuzz(vec![(0, 0, 200)], |_: &Sum<HashSet<u8>>| {});
    }
}
