//! The environment of a running function: its input and output, its fuel, and the limit for its memory.

use crate::{
    correspondence::{Correspondence, Outgoing},
    entries::Overlay,
    error::{CallError, Trap},
    limits::CallLimits,
    rule::{Rule, Work},
    world::{Random, World},
};
use std::ops::Range;

/// The name of the module in imports.
pub(crate) const MODULE: &str = "quorate";
/// The name of the exported memory.
pub(crate) const MEMORY: &str = "memory";

/// The largest size of a function's error message; the rest is cut off.
const MESSAGE_BYTES_MAX: usize = 1024;

/// The memory for one element of a table.
pub(crate) const ELEMENT_BYTES: usize = 4;

/// The most bytes that are kept of what a call writes to its log; older ones are discarded.
pub(crate) const LOG_BYTES_MAX: usize = 1 << 14;

/// The state of one call.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) rule: Rule,
    pub(crate) limits: CallLimits,
    /// What is left of the fuel while an import runs, and after the call. It is negative if the call needed more.
    pub(crate) fuel: i64,
    /// What is left of the memory, including tables.
    pub(crate) memory: usize,
    pub(crate) input: Vec<u8>,
    /// The environment variables, each with a zero at its end.
    pub(crate) variables: Vec<u8>,
    /// The length of the input that was read from standard input.
    read: usize,
    pub(crate) output: Vec<u8>,
    /// Whether standard output is the output of the call. Otherwise, it belongs to the log, like standard error.
    pub(crate) is_program: bool,
    pub(crate) log: Vec<u8>,
    pub(crate) world: World,
    /// Whether that is only a stand-in, so that the call has to end when it looks at it.
    pub(crate) lacks_world: bool,
    /// For how many nanoseconds it has slept.
    pub(crate) slept: u64,
    /// Whether it has read a clock.
    pub(crate) saw_time: bool,
    pub(crate) random: Random,
    pub(crate) state: Overlay,
    /// Without it, the call can neither send nor emit.
    pub(crate) correspondence: Option<Correspondence>,
    pub(crate) outgoing: Outgoing,
}

/// A stream that a function can write to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stream {
    Output,
    Error,
}

/// Why a function has not returned.
#[derive(Debug)]
pub(crate) enum Stop {
    /// It has exited with this status.
    Exit(i32),
    OutOfFuel,
    OutOfMemory,
    Error(CallError),
}

impl From<CallError> for Stop {
    fn from(error: CallError) -> Self {
        Self::Error(error)
    }
}

impl From<Trap> for Stop {
    fn from(trap: Trap) -> Self {
        Self::Error(CallError::Trap(trap))
    }
}

impl Default for Host {
    /// The state of an instance in which nothing is called.
    fn default() -> Self {
        Self::new(Rule::NEWEST, CallLimits::default(), World::default())
    }
}

impl Host {
    /// The state of a call without input, variables and entries.
    pub(crate) fn new(rule: Rule, limits: CallLimits, world: World) -> Self {
        Self {
            rule,
            limits,
            fuel: i64::try_from(limits.fuel).unwrap_or(i64::MAX),
            memory: limits.memory,
            input: Vec::new(),
            variables: Vec::new(),
            read: 0,
            output: Vec::new(),
            is_program: false,
            log: Vec::new(),
            world,
            lacks_world: false,
            slept: 0,
            saw_time: false,
            random: Random::new(&world),
            state: Overlay::default(),
            correspondence: None,
            outgoing: Outgoing::default(),
        }
    }

    /// Whether the call has read a clock or drawn a random number that does not exist.
    pub(crate) const fn has_missed_world(&self) -> bool {
        self.lacks_world && (self.saw_time || self.random.is_used())
    }

    /// The fuel that the call has used.
    pub(crate) fn used(&self) -> u64 {
        let left = u64::try_from(self.fuel);
        left.map_or(self.limits.fuel, |left| self.limits.fuel.min(i64::MAX.cast_unsigned()) - left)
    }

    /// Uses the fuel for some work.
    pub(crate) fn charge(&mut self, work: Work) -> Result<(), Stop> {
        self.fuel = self.fuel.saturating_sub_unsigned(self.rule.price(work));
        if self.fuel < 0 { Err(Stop::OutOfFuel) } else { Ok(()) }
    }

    /// Takes memory for this many items, unless that exceeds the limit.
    pub(crate) fn allocate(&mut self, items: usize, item_bytes: usize) -> bool {
        let left = items.checked_mul(item_bytes).and_then(|more| self.memory.checked_sub(more));
        left.inspect(|left| self.memory = *left).is_some()
    }

    /// The length of the input that standard input still has.
    pub(crate) fn unread(&self) -> u64 {
        (self.input.len() - self.read) as u64
    }

    /// Reads from standard input, which has this much.
    pub(crate) fn read(&mut self, to: &mut [u8]) {
        to.copy_from_slice(&self.input[self.read..][..to.len()]);
        self.read += to.len();
    }

    pub(crate) fn write(&mut self, stream: Stream, bytes: &[u8]) -> Result<(), Stop> {
        if stream == Stream::Output && self.is_program {
            self.check_room(bytes.len() as u64)?;
            self.output.extend_from_slice(bytes);
            return Ok(());
        }
        self.log.extend_from_slice(&bytes[bytes.len().saturating_sub(LOG_BYTES_MAX)..]);
        if self.log.len() > 2 * LOG_BYTES_MAX {
            self.log.drain(..self.log.len() - LOG_BYTES_MAX);
        }
        Ok(())
    }

    /// Whether this much more fits into the output.
    fn check_room(&self, length: u64) -> Result<(), Stop> {
        let limit = self.limits.output as u64;
        if length > limit - self.output.len() as u64 {
            return Err(CallError::OutputTooLarge { limit }.into());
        }
        Ok(())
    }
}

/// The parameters of an import. They are unsigned, and those that it does not have are 0.
pub(crate) type Parameters = [u64; 9];

/// A name, a type and what it does. In the type, `i` stands for i32 and `I` for i64, and a result follows a colon.
pub(crate) type Definition =
    (&'static str, &'static str, fn(&mut Guest<'_>, Parameters) -> Result<i32, Stop>);

/// What an import works on.
pub(crate) struct Guest<'a> {
    pub(crate) memory: GuestMemory<'a>,
    pub(crate) host: &'a mut Host,
}

/// The memory of a function.
pub(crate) struct GuestMemory<'a>(pub(crate) &'a mut [u8]);

impl GuestMemory<'_> {
    pub(crate) fn at(&mut self, address: u64, length: u64) -> Result<&mut [u8], Trap> {
        let range = || -> Option<Range<usize>> {
            Some(address.try_into().ok()?..(address + length).try_into().ok()?)
        };
        range().and_then(|range| self.0.get_mut(range)).ok_or(Trap::MemoryOutOfBounds)
    }

    pub(crate) fn put(&mut self, address: u64, bytes: &[u8]) -> Result<(), Trap> {
        self.at(address, bytes.len() as u64).map(|place| place.copy_from_slice(bytes))
    }

    /// Copies as much as fits, and returns the whole length.
    pub(crate) fn put_some(&mut self, address: u64, capacity: u64, bytes: &[u8]) -> Result<i32, Trap> {
        let place = self.at(address, capacity.min(bytes.len() as u64))?;
        place.copy_from_slice(&bytes[..place.len()]);
        Ok(u32::try_from(bytes.len()).expect("an input is shorter than 4 GiB").cast_signed())
    }
}

pub(crate) fn input(
    Guest { memory, host }: &mut Guest<'_>,
    [to, capacity, ..]: Parameters,
) -> Result<i32, Stop> {
    host.charge(Work::Copy(capacity.min(host.input.len() as u64)))?;
    Ok(memory.put_some(to, capacity, &host.input)?)
}

pub(crate) fn output(
    Guest { memory, host }: &mut Guest<'_>,
    [from, length, ..]: Parameters,
) -> Result<i32, Stop> {
    host.check_room(length)?;
    host.charge(Work::Copy(length))?;
    host.output.extend_from_slice(memory.at(from, length)?);
    Ok(0)
}

pub(crate) fn fail(guest: &mut Guest<'_>, [from, length, ..]: Parameters) -> Result<i32, Stop> {
    let whole = guest.memory.at(from, length)?;
    let mut message = String::from_utf8_lossy(&whole[..whole.len().min(MESSAGE_BYTES_MAX)]).into_owned();
    if whole.len() > MESSAGE_BYTES_MAX {
        // The limit may have cut the last character in the middle.
        message.truncate(message.trim_end_matches(char::REPLACEMENT_CHARACTER).len());
        message.push('…');
    }
    Err(CallError::Failed(message).into())
}
