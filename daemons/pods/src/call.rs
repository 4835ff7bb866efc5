//! A call of a deployed function, with or without state: converts its operands, limits, result and error.

use bytes::Bytes;
use quorate_dag::{Limits, Value};
use quorate_formats::{
    function::{Answer, Call},
    state::{Alarm, outbox::reason_of},
};
use quorate_request::{FunctionLimits, InputKind};
use quorate_wasm::{
    AlarmChanges, CallError, CallLimits, Changes, Correspondence, Handler, Input, Module, Outgoing, Output,
    Surroundings, World,
};

/// The most digits of an operand or a result in a text. Every float has fewer.
pub(crate) const DIGITS_MAX: u32 = 2000;

/// What a call changes in its state.
#[derive(Default)]
pub(crate) struct Effects {
    pub(crate) entries: Changes,
    pub(crate) alarms: AlarmChanges,
    pub(crate) outgoing: Outgoing,
}

impl Effects {
    /// Takes them out of a call.
    pub(crate) fn of(called: &mut quorate_wasm::Call, outgoing: Outgoing) -> Self {
        Self {
            entries: std::mem::take(&mut called.changes),
            alarms: std::mem::take(&mut called.alarms),
            outgoing,
        }
    }

    /// Those that add entries and alarms.
    pub(crate) fn adding(entries: Vec<(Bytes, Bytes)>, alarms: Vec<Alarm>) -> Self {
        Self {
            entries: entries.into_iter().map(|(key, value)| (key.into(), Some(value.into()))).collect(),
            alarms: alarms.into_iter().map(|alarm| (alarm.name, Some(alarm.at_ms))).collect(),
            ..Self::default()
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.alarms.is_empty() && self.outgoing.is_empty()
    }
}

/// What became of a call.
pub(crate) struct Executed {
    pub(crate) answer: Answer,
    pub(crate) log: Bytes,
    pub(crate) fuel: u64,
    pub(crate) changes: Effects,
    /// Whether the function has read a clock.
    pub(crate) saw_time: bool,
}

impl Executed {
    /// A call that is malformed.
    pub(crate) fn invalid() -> Self {
        Self {
            answer: Answer::Invalid,
            log: Bytes::new(),
            fuel: 0,
            changes: Effects::default(),
            saw_time: false,
        }
    }
}

/// Executes a call on a module. Its encoding does not say what the operands are, so their values do.
pub(crate) fn execute(module: &Module, call: &Call<'_>, world: &World, around: Surroundings) -> Executed {
    execute_as(None, module, call, world, (around, &Correspondence::default()))
}

/// Executes a call whose operands have to be of a kind, if one is given.
pub(crate) fn execute_as(
    kind: Option<InputKind>,
    module: &Module,
    call: &Call<'_>,
    world: &World,
    (around, correspondence): (Surroundings, &Correspondence),
) -> Executed {
    let run = |input: Input<'_>, limits: &CallLimits| {
        Some(module.handle(world, Handler::Export(call.export, input), limits, around, correspondence))
    };
    convert(kind, call, run).expect("it has a result")
}

/// Executes a call of a module without state; `None` if it needs the time or random numbers.
pub(crate) fn execute_without_world(module: &Module, call: &Call<'_>) -> Option<Executed> {
    convert(None, call, |input, limits| {
        Some((module.call_without_world(call.export, input, limits)?, Outgoing::default()))
    })
}

/// Converts the operands of a call, lets `run` execute it, and converts its result if it has one.
fn convert(
    kind: Option<InputKind>,
    call: &Call<'_>,
    run: impl FnOnce(Input<'_>, &CallLimits) -> Option<(quorate_wasm::Call, Outgoing)>,
) -> Option<Executed> {
    let digits = usize::try_from(call.digits_max).unwrap_or(usize::MAX);
    let limits = Limits { digits, ..Limits::default() };
    let operands: Result<Vec<Value>, _> =
        call.operands.iter().map(|operand| Value::from_bytes(operand, &limits)).collect();
    let Ok(operands) = operands else { return Some(Executed::invalid()) };
    let texts: Option<Vec<&[u8]>> = operands.iter().map(Value::as_text).collect();
    // What does not fit the function's signature is refused by the module.
    let input = match (kind, texts.as_deref()) {
        (None | Some(InputKind::Bytes), Some([text])) => Input::Bytes(text),
        (None | Some(InputKind::Request), Some([variables, body])) => Input::Request { variables, body },
        _ => Input::Numbers(&operands),
    };
    let (mut called, outgoing) = run(input, &limits_of(&call.limits))?;
    let changes = Effects::of(&mut called, outgoing);
    let answer = match called.outcome {
        Ok(Output::Number(value)) if value.has_more_digits_than(digits) => Answer::Overflow,
        Ok(Output::Number(value)) => Answer::Value(value.to_bytes().into()),
        Ok(Output::Bytes(text)) => Answer::Value(Value::from_text(text).to_bytes().into()),
        Err(error) => Answer::Failed(error.to_bytes().into()),
    };
    Some(Executed { answer, log: called.log.into(), fuel: called.fuel, changes, saw_time: called.saw_time })
}

/// The operands in a text, with white space between them. More than `count` are wrong in any case.
pub(crate) fn numbers_in(text: &[u8], count: usize) -> Result<Vec<Value>, CallError> {
    let limits = Limits { digits: DIGITS_MAX as usize, ..Limits::default() };
    let words = str::from_utf8(text).map_err(|_| CallError::WrongOperands)?.split_ascii_whitespace();
    words
        .take(count + 1)
        .map(|word| Value::parse(word, &limits).map_err(|_| CallError::WrongOperands))
        .collect()
}

pub(crate) fn limits_of(limits: &FunctionLimits) -> CallLimits {
    let bytes = |limit: u32| usize::try_from(limit).unwrap_or(usize::MAX);
    CallLimits {
        fuel: limits.fuel.into(),
        memory: bytes(limits.memory),
        input: bytes(limits.input),
        output: bytes(limits.output),
    }
}

/// The kind and description of a deployed function's failure.
pub(crate) fn reason(bytes: &[u8]) -> (String, String) {
    reason_of(bytes, |bytes| CallError::from_bytes(bytes).map(|error| (error.as_str(), error.to_string())))
}
