//! The environment of a running function: its input and output, and the limit for its memory.

use crate::{
    entries::Overlay,
    error::CallError,
    world::{Random, World},
};
use std::{alloc::Layout, fmt};
use wasmi::{
    Caller, Error, Memory, ResourceLimiter, TrapCode,
    errors::{HostError, LimiterError, MemoryError, TableError},
};

/// The name of the module in imports.
pub(crate) const MODULE: &str = "quorate";
/// The name of the exported memory.
pub(crate) const MEMORY: &str = "memory";

/// The largest size of a function's error message; the rest is cut off.
const MESSAGE_BYTES_MAX: usize = 1024;

/// The fuel for calling an import: about as much as instructions would use in the same time.
const FUEL_OF_CALL: u64 = 32;
/// The number of copied bytes for one unit of fuel, as for `memory.copy`.
const BYTES_OF_FUEL: u64 = 64;

/// The memory for one element of a table.
const ELEMENT_BYTES: usize = 4;

/// The most bytes that are kept of what a call writes to its log; older ones are discarded.
pub(crate) const LOG_BYTES_MAX: usize = 1 << 14;

/// The state of one call.
#[derive(Debug)]
pub(crate) struct Host {
    input: Vec<u8>,
    /// The environment variables, each with a zero at its end.
    pub(crate) variables: Vec<u8>,
    /// The length of the input that was read from standard input.
    read: usize,
    pub(crate) output: Vec<u8>,
    output_max: usize,
    /// Whether standard output is the output of the call. Otherwise, it belongs to the log, like standard error.
    is_program: bool,
    pub(crate) log: Vec<u8>,
    pub(crate) world: World,
    /// Whether it has read a clock.
    pub(crate) saw_time: bool,
    pub(crate) random: Random,
    pub(crate) memory: Allowance,
    pub(crate) state: Overlay,
}

/// What a call is given.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Given<'a> {
    pub(crate) input: &'a [u8],
    /// A line for each environment variable.
    pub(crate) variables: &'a [u8],
    pub(crate) is_program: bool,
}

/// A stream that a function can write to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stream {
    Output,
    Error,
}

/// The error of an import that ends the call.
#[derive(Debug)]
pub(crate) struct Ended(pub(crate) CallError);

impl fmt::Display for Ended {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl HostError for Ended {}

impl Host {
    pub(crate) fn new(given: Given<'_>, output_max: usize, memory_max: usize, world: World) -> Self {
        let Given { input, variables, is_program } = given;
        let lines = variables.split(|byte| *byte == b'\n').filter(|line| !line.is_empty());
        Self {
            input: input.to_vec(),
            variables: lines.flat_map(|line| [line, b"\0"]).flatten().copied().collect(),
            read: 0,
            output: Vec::new(),
            output_max,
            is_program,
            log: Vec::new(),
            world,
            saw_time: false,
            random: Random::new(&world),
            memory: Allowance { left: memory_max, exceeded: false },
            state: Overlay::default(),
        }
    }

    /// The state of a store in which nothing is called.
    pub(crate) fn idle() -> Self {
        Self::new(Given { input: &[], variables: &[], is_program: false }, 0, 0, World::default())
    }

    /// The length of the input that standard input still has.
    pub(crate) fn unread(&self) -> usize {
        self.input.len() - self.read
    }

    /// Reads from standard input, which has this much.
    pub(crate) fn read(&mut self, to: &mut [u8]) {
        to.copy_from_slice(&self.input[self.read..][..to.len()]);
        self.read += to.len();
    }

    pub(crate) fn write(&mut self, stream: Stream, bytes: &[u8]) -> Result<(), Error> {
        if stream == Stream::Output && self.is_program {
            self.check_room(bytes.len())?;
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
    fn check_room(&self, length: usize) -> Result<(), Error> {
        if length > self.output_max - self.output.len() {
            return Err(Error::host(Ended(CallError::OutputTooLarge { limit: self.output_max as u64 })));
        }
        Ok(())
    }
}

// Pointers and lengths are unsigned in WebAssembly, even though the types of parameters are signed.

pub(crate) fn input(mut caller: Caller<'_, Host>, to: u32, capacity: u32) -> Result<u32, Error> {
    let whole = caller.data().input.len();
    let length = whole.min(capacity as usize);
    charge(&mut caller, length)?;
    let (memory, host) = memory(&caller).data_and_store_mut(&mut caller);
    let to = to as usize;
    let place = memory.get_mut(to..to + length).ok_or(TrapCode::MemoryOutOfBounds)?;
    place.copy_from_slice(&host.input[..length]);
    Ok(u32::try_from(whole).expect("an input is shorter than 4 GiB"))
}

pub(crate) fn output(mut caller: Caller<'_, Host>, from: u32, length: u32) -> Result<(), Error> {
    caller.data().check_room(length as usize)?;
    charge(&mut caller, length as usize)?;
    let (memory, host) = memory(&caller).data_and_store_mut(&mut caller);
    host.output.extend_from_slice(span(memory, from, length)?);
    Ok(())
}

pub(crate) fn fail(mut caller: Caller<'_, Host>, from: u32, length: u32) -> Result<(), Error> {
    let (memory, _) = memory(&caller).data_and_store_mut(&mut caller);
    let message = span(memory, from, length)?;
    let mut message = String::from_utf8_lossy(&message[..message.len().min(MESSAGE_BYTES_MAX)]).into_owned();
    if length as usize > MESSAGE_BYTES_MAX {
        // The limit may have cut the last character in the middle.
        message.truncate(message.trim_end_matches(char::REPLACEMENT_CHARACTER).len());
        message.push('…');
    }
    Err(Error::host(Ended(CallError::Failed(message))))
}

pub(crate) fn memory(caller: &Caller<'_, Host>) -> Memory {
    caller
        .get_export(MEMORY)
        .and_then(wasmi::Extern::into_memory)
        .expect("modules without it are refused when they have imports")
}

pub(crate) fn span(memory: &[u8], from: u32, length: u32) -> Result<&[u8], TrapCode> {
    let from = from as usize;
    memory.get(from..from + length as usize).ok_or(TrapCode::MemoryOutOfBounds)
}

/// Uses the fuel for copying this number of bytes.
pub(crate) fn charge(caller: &mut Caller<'_, Host>, bytes: usize) -> Result<(), Error> {
    charge_more(caller, 0, bytes)
}

/// Uses the fuel for copying this number of bytes, and for other work.
pub(crate) fn charge_more(caller: &mut Caller<'_, Host>, work: u64, bytes: usize) -> Result<(), Error> {
    let cost = (FUEL_OF_CALL + bytes as u64 / BYTES_OF_FUEL).saturating_add(work);
    let left = caller.get_fuel()?.checked_sub(cost).ok_or(TrapCode::OutOfFuel)?;
    caller.set_fuel(left)
}

/// The memory that a call may still allocate, including tables.
#[derive(Debug)]
pub(crate) struct Allowance {
    left: usize,
    /// Whether the function exceeded the limit, which ends it.
    pub(crate) exceeded: bool,
}

impl Allowance {
    /// If the module exceeds its own declared maximum, only the growth fails, as specified. If it exceeds our
    /// limit, the call ends with an error. Otherwise, the function would handle the failed growth in its own
    /// way and hide the cause.
    fn take(
        &mut self,
        size: usize,
        grown: usize,
        maximum: Option<usize>,
        unit: usize,
    ) -> Result<bool, LimiterError> {
        if maximum.is_some_and(|maximum| grown > maximum) {
            return Ok(false);
        }
        match (grown - size).checked_mul(unit).and_then(|more| self.left.checked_sub(more)) {
            Some(left) => {
                self.left = left;
                Ok(true)
            }
            None => {
                self.exceeded = true;
                Err(LimiterError::ResourceLimiterDeniedAllocation)
            }
        }
    }
}

impl ResourceLimiter for Allowance {
    fn memory_growing(
        &mut self,
        size: usize,
        grown: usize,
        maximum: Option<usize>,
    ) -> Result<bool, LimiterError> {
        self.take(size, grown, maximum, 1)
    }

    fn table_growing(
        &mut self,
        size: usize,
        grown: usize,
        maximum: Option<usize>,
    ) -> Result<bool, LimiterError> {
        self.take(size, grown, maximum, ELEMENT_BYTES)
    }

    fn memory_grow_failed(&mut self, error: &MemoryError) -> Result<(), LimiterError> {
        match error {
            MemoryError::OutOfSystemMemory => no_memory_left(),
            _ => Ok(()),
        }
    }

    fn table_grow_failed(&mut self, error: &TableError) -> Result<(), LimiterError> {
        match error {
            TableError::OutOfSystemMemory => no_memory_left(),
            _ => Ok(()),
        }
    }

    fn instances(&self) -> usize {
        1
    }

    fn tables(&self) -> usize {
        usize::MAX
    }

    fn memories(&self) -> usize {
        1
    }
}

/// Ends the process, as for every other failed allocation.
pub(crate) fn no_memory_left() -> ! {
    std::alloc::handle_alloc_error(Layout::new::<[u8; 1 << 16]>())
}
