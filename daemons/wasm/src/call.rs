//! Calls a function.

use crate::{
    entries::{Changes, Overlay, Surroundings},
    error::{CallError, Trap},
    host::{Ended, Given, Host, LOG_BYTES_MAX, no_memory_left},
    instance::Running,
    limits::CallLimits,
    module::Module,
    signature::{Signature, Type, number},
    wasi::START,
    world::World,
};
use quorate_dag::Value;
use wasmi::{Error, TrapCode, Val};

/// The number of characters of an operand in an error.
const SHOWN: usize = 40;

/// The input of a function.
#[derive(Clone, Copy, Debug)]
pub enum Input<'a> {
    /// Operands of a function of numbers.
    Numbers(&'a [Value]),
    /// The input of a function of bytes.
    Bytes(&'a [u8]),
    /// The input of a program with its environment variables: a line for each, such as `QUERY_STRING=a=1`.
    Request {
        /// The variables.
        variables: &'a [u8],
        /// Standard input.
        body: &'a [u8],
    },
}

/// The output of a function.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// The result of a function of numbers.
    Number(Value),
    /// The output of a function of bytes.
    Bytes(Vec<u8>),
}

/// The result of a call, which is the same on every replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// The function's output, or the error.
    pub outcome: Result<Output, CallError>,
    /// The fuel that it used.
    pub fuel: u64,
    /// The last 16 KiB that it wrote to standard error and, unless it is a program, to standard output.
    pub log: Vec<u8>,
    /// What it changed in the state of its module; nothing if it failed.
    pub changes: Changes,
    /// Whether it has read a clock.
    pub saw_time: bool,
}

impl Module {
    /// Calls an exported function, which finds nothing of earlier calls.
    ///
    /// # Aborts
    /// If the machine has no memory left although the function is within its limit. Other replicas may have
    /// enough memory, so every answer would be wrong.
    #[must_use]
    pub fn call(&self, export: &str, input: Input<'_>, limits: &CallLimits) -> Call {
        self.call_within(&World::default(), export, input, limits, Surroundings::default())
    }

    /// Like [`call`](Self::call), with clocks and random numbers, and with the state that the call can read. Without a
    /// world, it is 1970, and all calls have the same random numbers. [`Call::changes`] has what the call changed.
    #[must_use]
    pub fn call_within(
        &self,
        world: &World,
        export: &str,
        input: Input<'_>,
        limits: &CallLimits,
        around: Surroundings,
    ) -> Call {
        let operands = match operands(self, export, input, limits) {
            Ok(operands) => operands,
            Err(error) => {
                let (log, changes) = Default::default();
                return Call { outcome: Err(error), fuel: 0, log, changes, saw_time: false };
            }
        };
        let returns_number = !matches!(self.exports().get(export), Some(Signature::Bytes));
        let (variables, bytes, output_max) = match input {
            Input::Numbers(_) => (&[][..], &[][..], 0),
            Input::Bytes(bytes) => (&[][..], bytes, limits.output),
            Input::Request { variables, body } => (variables, body, limits.output),
        };
        let given = Given { input: bytes, variables, is_program: export == START };
        let mut running = Running::of(&self.compiled, limits, || {
            let mut host = Host::new(given, output_max, limits.memory, *world);
            host.variables.extend_from_slice(&self.variables);
            host.state = Overlay::new(around);
            host
        });
        let mut result = [Val::I32(0)];
        let results = if returns_number { &mut result[..] } else { &mut [] };
        let outcome = running.call(&self.compiled, export, &operands, results);
        let left = running.store.get_fuel().expect("the engine counts fuel");
        let mut log = std::mem::take(&mut running.store.data_mut().log);
        log.drain(..log.len().saturating_sub(LOG_BYTES_MAX));
        let has_ended = |error: &Error| error.i32_exit_status() == Some(0) && !returns_number;
        let host = running.store.data_mut();
        let (mut changes, saw_time) = (std::mem::take(&mut host.state.changes), host.saw_time);
        let outcome = match outcome {
            Err(error) if !has_ended(&error) => Err(reason(error, running.store.data(), limits)),
            _ => {
                let output = std::mem::take(&mut running.store.data_mut().output);
                running.keep(&self.compiled);
                if returns_number {
                    number(&result[0]).map(Output::Number).ok_or(CallError::NotFinite)
                } else {
                    Ok(Output::Bytes(output))
                }
            }
        };
        let fuel = if matches!(outcome, Err(CallError::OutOfFuel { .. })) {
            limits.fuel
        } else {
            limits.fuel - left
        };
        if outcome.is_err() {
            changes.clear();
        }
        Call { outcome, fuel, log, changes, saw_time }
    }
}

/// Converts the operands to the function's types.
fn operands(
    module: &Module,
    export: &str,
    input: Input<'_>,
    limits: &CallLimits,
) -> Result<Vec<Val>, CallError> {
    match (module.exports().get(export).ok_or(CallError::UnknownFunction)?, input) {
        (Signature::Numbers { operands, .. }, Input::Numbers(values)) if operands.len() == values.len() => {
            let exact = |(position, (ty, value)): (u8, (&Type, &Value))| {
                ty.operand(value).ok_or_else(|| CallError::Inexact {
                    position,
                    value: shortened(value),
                    expected: *ty,
                })
            };
            (1..).zip(operands.iter().zip(values)).map(exact).collect()
        }
        (
            Signature::Bytes | Signature::Measure { .. },
            Input::Bytes(bytes) | Input::Request { body: bytes, .. },
        ) if export == START || matches!(input, Input::Bytes(_)) => {
            // The function receives the length of its input as a 32-bit number.
            let limit = limits.input.min(u32::MAX as usize);
            if bytes.len() > limit {
                Err(CallError::InputTooLarge { limit: limit as u64 })
            } else {
                Ok(Vec::new())
            }
        }
        _ => Err(CallError::WrongOperands),
    }
}

fn shortened(value: &Value) -> String {
    let text = value.to_string();
    match text.char_indices().nth(SHOWN) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

/// The reason why a call ended early.
#[cold]
fn reason(error: Error, host: &Host, limits: &CallLimits) -> CallError {
    if host.memory.exceeded {
        return CallError::OutOfMemory { limit: limits.memory as u64 };
    }
    if let Some(status) = error.i32_exit_status() {
        return CallError::Failed(format!("it ended with exit status {status}"));
    }
    match error.as_trap_code() {
        Some(TrapCode::OutOfFuel) => return CallError::OutOfFuel { limit: limits.fuel },
        Some(TrapCode::OutOfSystemMemory) => no_memory_left(),
        Some(code) => {
            return CallError::Trap(Trap::of(code).expect("growth is limited by the allowance alone"));
        }
        None => {}
    }
    match error.downcast::<Ended>() {
        Some(Ended(error)) => error,
        // The module was validated before. The only remaining error is a table that is too small for its
        // elements.
        None => CallError::Trap(Trap::TableOutOfBounds),
    }
}
