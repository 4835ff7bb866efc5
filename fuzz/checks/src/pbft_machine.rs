//! A typed machine executes or refuses any operation, and its pages rebuild the same struct.
//!
//! The first byte says what the rest is: operations, a result, the machine's pages, or commands for `machine::fuzz`.

use std::collections::BTreeMap;

use arbitrary::{Arbitrary, Unstructured};
use bytes::Bytes;
use quorate_pbft::{
    ClientId, Context, Sequence, Service as _, State,
    machine::{self, Commands, Machine, Replicated},
    service::PAGE_BYTES_MAX,
};
use serde::{Deserialize, Serialize};

use crate::harness::{
    input::parts,
    memory::{MACHINE_PAGES, MACHINE_REPLY},
};

/// Lists of numbers by name.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lists(BTreeMap<String, Vec<i64>>);

/// A change of the lists.
#[derive(Debug, Serialize, Deserialize)]
pub enum Change {
    /// Appends to a list.
    Append {
        /// Its name.
        to: String,
        /// The numbers.
        numbers: Vec<i64>,
    },
    /// Several changes.
    All(Vec<Change>),
}

impl Arbitrary<'_> for Change {
    fn arbitrary(input: &mut Unstructured<'_>) -> arbitrary::Result<Self> {
        let (depth, to, numbers): (u8, _, _) = input.arbitrary()?;
        Ok((0..depth % 40).fold(Self::Append { to, numbers }, |inner, _| Self::All(vec![inner])))
    }
}

impl Machine for Lists {
    type Command = Change;
    type Query = String;
    type Reply = Vec<i64>;

    fn apply(&mut self, _context: &Context, change: Change) -> Vec<i64> {
        match change {
            Change::Append { to, numbers } => self.0.entry(to).or_default().extend(numbers),
            Change::All(changes) => changes.into_iter().for_each(|change| _ = self.apply(_context, change)),
        }
        self.query(String::new())
    }

    fn query(&self, name: String) -> Vec<i64> {
        self.0.get(&name).cloned().unwrap_or_default()
    }
}

/// The state after the operations in an input.
pub fn execute(input: &[u8]) -> State {
    let service = Replicated::<Lists>::new().expect("it has no HashMap");
    let (mut state, mut plain) = (State::default(), Lists::default());
    let context = Context { client: ClientId(0), time: 1, sequence: Sequence(1), version: 0 };
    for operation in parts(input) {
        let read = service.read(&context, operation, &state);
        let (result, remark) = service.execute_with_remark(&context, operation, &mut state);
        assert!(read.ok().is_none_or(|read| read == result), "a read has another result");
        let outcome = Replicated::<Lists>::reply(&result, &remark).expect("it is a result of this machine");
        assert!(!matches!(outcome, Err(machine::Refused::Panicked(_))), "{outcome:?}");
        let entry = quorate_pbft::fuzz::entry(context, Bytes::copy_from_slice(operation), result);
        if let Some((command, reply)) =
            entry.command::<Lists>().expect("a follower reads what the group has executed")
        {
            assert_eq!(plain.apply(&context, command), reply);
        }
    }
    assert_eq!(Replicated::<Lists>::load(&state), Ok(plain));
    state
}

/// Loads a head, a snapshot and two pages of commands: as they are, and with their true lengths in the head.
fn load(input: &[u8]) {
    const SNAPSHOT: u64 = 2;
    const COMMANDS: u64 = 1 << 19;
    let mut state = State::default();
    let pages = [0, SNAPSHOT, COMMANDS, COMMANDS + 1].into_iter().zip(parts(input));
    pages.filter(|(_, page)| page.len() <= PAGE_BYTES_MAX).for_each(|(index, page)| state.write(index, page));
    MACHINE_PAGES.check(input.len(), || Replicated::<Lists>::load(&state).ok());

    let length = |index| state.page(index).len() as u64;
    let lengths = [length(SNAPSHOT), length(COMMANDS) + length(COMMANDS + 1)].map(u64::to_be_bytes);
    // They follow a digest and the number of changes.
    state.write(0, &[&[1; 40], lengths.as_flattened()].concat());
    MACHINE_PAGES.check(input.len(), || Replicated::<Lists>::load(&state).ok());
}

/// Checks one input.
pub fn check(input: &[u8]) {
    let Some((kind, bytes)) = input.split_first() else { return };
    match kind % 4 {
        0 => _ = execute(bytes),
        1 => _ = MACHINE_REPLY.check(bytes.len(), || Replicated::<Lists>::reply(bytes, &[]).ok()),
        // A fuzzer seldom cuts off exactly one byte.
        2 => [bytes, &bytes[..bytes.len().saturating_sub(1)]].into_iter().for_each(load),
        _ => {
            let mut commands =
                Commands::<Lists>::arbitrary_take_rest(Unstructured::new(bytes)).unwrap_or_default();
            commands.truncate(16);
            machine::fuzz(commands, |_: &Lists| {});
        }
    }
}
