//! The rules for fuel. A released rule never changes, because replicas replay their journals with it.

use crate::entries::{KEY_BYTES_MAX, VALUE_BYTES_MAX};

/// What determines the outcome of a call besides its module: the prices in fuel, the depth of the stack, and what the imports do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Rule {
    /// The interpreter counts. It charges the whole body of a loop in each round, and no compiler can take over.
    First = 1,
    /// Code that is added to the module counts the instructions that run, in the same way in every engine. Calls can sleep,
    /// and begin from a snapshot.
    Second = 2,
    /// Fuel is counted as in the second rule. A program that keeps state has its other exports, too, and `_migrate_step`
    /// can be called.
    Third = 3,
}

impl Rule {
    /// The rule of [`Module::new`](crate::Module::new).
    pub const NEWEST: Self = Self::Third;
    const ALL: [Self; 3] = [Self::First, Self::Second, Self::Third];

    /// Its number in records and journals.
    #[must_use]
    pub const fn number(self) -> u8 {
        self as u8
    }

    /// The rule with this number, if this build has it.
    #[must_use]
    pub fn of(number: u8) -> Option<Self> {
        Self::ALL.into_iter().find(|rule| rule.number() == number)
    }

    /// Its name, which builds with this rule have in common.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::First => "wasmi 2.0.6+1",
            Self::Second => "quorate 2",
            Self::Third => "quorate 3",
        }
    }

    /// The rule with this name, if this build has it.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|rule| rule.name() == name)
    }

    /// The fuel for the work of an import.
    pub(crate) fn price(self, work: Work) -> u64 {
        match self {
            Self::First => first_price(work),
            Self::Second | Self::Third => second_price(work),
        }
    }
}

/// What imports do. The numbers count bytes, unless their names say otherwise.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Work {
    /// Copies from or to the module's memory.
    Copy(u64),
    /// Lists the environment variables.
    Variables(u64),
    /// Looks at each byte.
    Scan(u64),
    /// Generates random numbers.
    Random(u64),
    /// Looks a key up, for a value of this size at most.
    Get { key: u64, capacity: u64 },
    /// Receives the value that was looked up.
    Found(u64),
    /// Sets or deletes an entry, which the replicas have to hash and to store.
    Change { key: u64, value: u64 },
    /// Finds the key beside another one.
    Next { key: u64, lookups: u64 },
    /// Sets or deletes an alarm, which the replicas keep by its name and by its time.
    Alarm { name: u64 },
    /// Queues a message or an event, whose head the replicas have to check.
    Send { head: u64, body: u64 },
}

fn first_price(work: Work) -> u64 {
    let (more, bytes) = match work {
        Work::Scan(_) | Work::Found(_) => return 0,
        Work::Copy(bytes) | Work::Variables(bytes) => (0, bytes),
        Work::Random(bytes) => (0, 32 * bytes),
        Work::Get { capacity, .. } => (2_000, capacity.min(VALUE_BYTES_MAX as u64)),
        Work::Change { value, .. } => (20_000, value),
        Work::Alarm { .. } | Work::Send { .. } => return second_price(work),
        Work::Next { lookups, .. } => (2_000 * lookups, KEY_BYTES_MAX as u64),
    };
    32 + more + bytes / 64
}

/// These follow the time that the work takes beside compiled code, also if it misses the cache. `benches/` measures that.
fn second_price(work: Work) -> u64 {
    const CALL: u64 = 400;
    const LOOKUP: u64 = 10_000;
    match work {
        Work::Copy(bytes) => CALL + (bytes >> COPIED_BYTES_LOG2),
        Work::Variables(bytes) | Work::Scan(bytes) => CALL + 6 * bytes,
        Work::Random(bytes) => CALL + 12 * bytes,
        Work::Get { key, .. } => LOOKUP + 4 * key,
        Work::Found(bytes) => bytes,
        Work::Change { key, value } => 20_000 + 4 * key + value,
        Work::Next { key, lookups } => lookups * (LOOKUP + 4 * key),
        Work::Alarm { name } => 60_000 + 12 * name,
        Work::Send { head, body } => 60_000 + 12 * head + body,
    }
}

// The prices of instructions in the second rule. All others take one unit, or none if they only give code its structure.

/// One unit copies or fills two to the power of this many bytes.
pub(crate) const COPIED_BYTES_LOG2: u8 = 1;
/// What an instruction that copies, fills or grows takes in any case.
pub(crate) const BULK: i64 = 100;
/// For each element of a table that is copied, filled or added.
pub(crate) const ELEMENT: i64 = 32;
/// For each page of memory that is added, which the system has to clear.
pub(crate) const PAGE: i64 = 100_000;
/// A function takes one unit for this many local variables, which begin as zero.
pub(crate) const LOCALS_OF_UNIT: u32 = 4;

/// The room on the stack, in values: parameters, local variables and operands of all functions that have not returned.
pub(crate) const STACK_VALUES: u32 = 1 << 19;
/// What each of these functions takes besides its values.
pub(crate) const FRAME_VALUES: u32 = 16;
/// The most values of one function.
pub(crate) const FUNCTION_VALUES_MAX: u32 = 20_000;
