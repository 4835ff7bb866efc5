//! Calls a function.

use crate::{
    correspondence::{Correspondence, Outgoing},
    entries::{AlarmChanges, Changes, Overlay, Surroundings},
    entry::{ALARM, Entry, MIGRATE_STEP, Outcome, REPLY, reason},
    error::CallError,
    host::{Host, LOG_BYTES_MAX, Stop},
    limits::CallLimits,
    module::Module,
    signature::{Signature, Type, number},
    wasi::START,
    world::World,
};
use quorate_dag::Value;
use wasmi::Val;

/// The number of characters of an operand in an error.
const SHOWN: usize = 40;

const HAS_WORLD: &str = "only a call without a world is abandoned";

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

/// The function that [`Module::handle`] calls.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Handler<'a> {
    /// One of the [exports](Module::exports).
    Export(&'a str, Input<'a>),
    /// `_alarm`, with the name of an alarm.
    Alarm(&'a str),
    /// `_reply`, with the body of a reply.
    Reply(&'a [u8]),
    /// `_migrate_step`, with a cursor.
    MigrateStep(&'a [u8]),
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
    /// The alarms that it set and deleted; none if it failed.
    pub alarms: AlarmChanges,
    /// Whether it has read a clock.
    pub saw_time: bool,
}

impl Call {
    /// A call that has not begun.
    fn refused(error: CallError) -> Self {
        let (log, changes, alarms) = Default::default();
        Self { outcome: Err(error), fuel: 0, log, changes, alarms, saw_time: false }
    }
}

impl Module {
    /// Calls an exported function, which finds nothing of earlier calls. With the feature `compiler`, the thread needs 1 MiB of
    /// free stack.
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
        self.enter(Some(world), Handler::Export(export, input), limits, around, None).expect(HAS_WORLD).0
    }

    /// Like [`call`](Self::call), but returns `None` as soon as the function reads a clock or draws a random number. Any
    /// other result is the same in every [`World`].
    #[must_use]
    pub fn call_without_world(&self, export: &str, input: Input<'_>, limits: &CallLimits) -> Option<Call> {
        Some(self.enter(None, Handler::Export(export, input), limits, Surroundings::default(), None)?.0)
    }

    /// Calls `_alarm` with the name of an alarm as its input.
    #[must_use]
    pub fn ring(&self, world: &World, name: &str, limits: &CallLimits, around: Surroundings) -> Call {
        self.enter(Some(world), Handler::Alarm(name), limits, around, None).expect(HAS_WORLD).0
    }

    /// Calls `_migrate_step` with a cursor as its input.
    #[must_use]
    pub fn migrate_step(
        &self,
        world: &World,
        cursor: &[u8],
        limits: &CallLimits,
        around: Surroundings,
    ) -> Call {
        self.enter(Some(world), Handler::MigrateStep(cursor), limits, around, None).expect(HAS_WORLD).0
    }

    /// Like [`call_within`](Self::call_within) and [`ring`](Self::ring), for a function that may send messages and emit events.
    /// Nothing leaves a call that has failed.
    #[must_use]
    pub fn handle(
        &self,
        world: &World,
        handler: Handler<'_>,
        limits: &CallLimits,
        around: Surroundings,
        correspondence: &Correspondence,
    ) -> (Call, Outgoing) {
        self.enter(Some(world), handler, limits, around, Some(correspondence)).expect(HAS_WORLD)
    }

    fn enter(
        &self,
        world: Option<&World>,
        handler: Handler<'_>,
        limits: &CallLimits,
        around: Surroundings,
        correspondence: Option<&Correspondence>,
    ) -> Option<(Call, Outgoing)> {
        let if_exported = |is: bool| is.then(Vec::new).ok_or(CallError::UnknownFunction);
        let (export, input, operands) = match handler {
            Handler::Export(export, input) => (export, input, operands(self, export, input, limits)),
            Handler::Alarm(name) => (ALARM, Input::Bytes(name.as_bytes()), if_exported(self.has_alarm())),
            Handler::Reply(body) => (REPLY, Input::Bytes(body), if_exported(self.has_reply())),
            Handler::MigrateStep(cursor) => {
                (MIGRATE_STEP, Input::Bytes(cursor), if_exported(self.has_migration_steps()))
            }
        };
        let operands = match &operands {
            Ok(operands) => operands,
            Err(error) => return Some((Call::refused(error.clone()), Outgoing::default())),
        };
        let (lacks_world, world) = (world.is_none(), world.copied().unwrap_or_default());
        let returns_number =
            self.exports().get(export).is_some_and(|signature| *signature != Signature::Bytes);
        let (lines, bytes, output) = match input {
            Input::Numbers(_) => (&[][..], &[][..], 0),
            Input::Bytes(bytes) => (&[][..], bytes, limits.output),
            Input::Request { variables, body } => (variables, body, limits.output),
        };
        // Alarms have milliseconds, so with a finer clock, one that is set to now would be in the future.
        let world =
            World { time: world.time - if self.sets_alarms { world.time % 1_000_000 } else { 0 }, ..world };
        let host = |around| {
            let mut host = Host::new(self.rule, CallLimits { output, ..*limits }, world);
            for line in lines.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
                host.variables.extend_from_slice(line);
                host.variables.push(0);
            }
            host.variables.extend_from_slice(&self.variables);
            (host.input, host.is_program, host.state) =
                (bytes.to_vec(), export == START, Overlay::new(around));
            (host.lacks_world, host.correspondence) = (lacks_world, correspondence.cloned());
            host
        };
        let entry = Entry { initializes: self.initializes, export, operands, returns_number };
        let (outcome, mut host) = self.run(&entry, around, host);
        if host.has_missed_world() {
            return None;
        }
        let outcome = match outcome {
            // The function can end between two checks.
            _ if host.fuel < 0 => Err(reason(Stop::OutOfFuel, &host)),
            Ok(Some(result)) => number(&result).map(Output::Number).ok_or(CallError::NotFinite),
            Ok(None) | Err(Stop::Exit(0)) if !returns_number => {
                Ok(Output::Bytes(std::mem::take(&mut host.output)))
            }
            Ok(None) => unreachable!("the function has a result"),
            Err(stop) => Err(reason(stop, &host)),
        };
        let fuel =
            if matches!(outcome, Err(CallError::OutOfFuel { .. })) { limits.fuel } else { host.used() };
        let Host { mut log, state, saw_time, outgoing, .. } = host;
        log.drain(..log.len().saturating_sub(LOG_BYTES_MAX));
        let (changes, alarms, outgoing) =
            if outcome.is_ok() { (state.changes, state.alarms, outgoing) } else { Default::default() };
        Some((Call { outcome, fuel, log, changes, alarms, saw_time }, outgoing))
    }

    /// Runs a call as machine code if that is ready and decides it, and otherwise in the interpreter.
    fn run(
        &self,
        entry: &Entry<'_>,
        around: Surroundings,
        new_host: impl Fn(Surroundings) -> Host,
    ) -> (Outcome, Host) {
        let mut host = new_host(around);
        #[cfg(feature = "compiler")]
        if let Ok(compiler) = &self.compiler {
            compiler.load();
            let renew = |used: &mut Host| *used = new_host(std::mem::take(&mut used.state.around));
            if let Some(patience) = compiler.patience().filter(|patience| *patience < host.limits.fuel) {
                // A function can't see its fuel, so a call that ends with less of it ends as it would have with all.
                (host.limits.fuel, host.fuel) = (patience, patience.cast_signed());
                let outcome = self.interpret(&mut host, entry);
                if host.fuel >= 0 {
                    compiler.note(&host);
                    return (outcome, host);
                }
                renew(&mut host);
                drop(compiler.start().map(std::thread::JoinHandle::join));
            }
            let outcome = compiler.run(&mut host, entry, renew).unwrap_or_else(|| {
                let outcome = self.interpret(&mut host, entry);
                compiler.note(&host);
                outcome
            });
            return (outcome, host);
        }
        (self.interpret(&mut host, entry), host)
    }

    fn interpret(&self, host: &mut Host, entry: &Entry<'_>) -> Outcome {
        if self.has_state {
            self.interpreter.run_new(host, entry).0
        } else {
            self.interpreter.run_again(host, entry)
        }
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
