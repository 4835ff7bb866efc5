//! A module with its state, for a service that decides by itself which calls happen.

use super::{
    StateModule,
    books::Books,
    calls::{apply, closes_reads, note_writer},
    sending::Occasion,
};
use crate::call::{DIGITS_MAX, Effects, numbers_in};
use bytes::Bytes;
use quorate_dag::{Limits, Value};
use quorate_formats::{
    function::Answer,
    state::{
        Alarm, Attempt, Call, CallId, Code, Content, Failure, Install, Line, MIGRATE, RULES_OF_ALARMS,
        Refusal, Release, Reply, Status, outbox::Cause,
    },
};
use quorate_pbft::{ClientId, Context, Sequence, State};
use quorate_request::{FunctionLimits, InputKind};
use quorate_wasm::{ALARM, CallError, Rule, Signature};
use sha2::{Digest as _, Sha256};

/// Executes calls, alarms and migrations as a platform's replicas do, but remembers no answers.
///
/// It uses the pages below [`Bare::PAGES`]. Each `time` is the agreed one, in nanoseconds since the Unix epoch.
pub struct Bare(StateModule);

/// A call of a function.
#[derive(Debug)]
pub struct Invocation<'a> {
    /// The id of the request, which the function can read.
    pub id: [u8; 16],
    /// Who calls.
    pub caller: String,
    /// The name of the export.
    pub function: &'a str,
    /// The input, or numbers with white space between them.
    pub input: &'a [u8],
    /// Whether the call fails if it would change the state.
    pub is_read: bool,
}

fn failure(error: CallError) -> Failure {
    match error {
        CallError::Failed(message) => Failure::new("failed", message),
        error => Failure::new(error.as_str(), ""),
    }
}

fn decoded(error: &[u8]) -> Failure {
    failure(CallError::from_bytes(error).expect("this build has encoded it"))
}

/// The books as they are at this time.
fn at(time: u64, state: &State) -> (Context, Books) {
    let context = Context { client: ClientId(0), time, sequence: Sequence(0), version: RULES_OF_ALARMS };
    let mut books = Books::of(state);
    books.advance(&context);
    (context, books)
}

impl Bare {
    /// The first page that is free for the service.
    pub const PAGES: u64 = 3 << 28;

    /// No state with another name has the same random numbers.
    #[must_use]
    pub fn new(name: String) -> Self {
        Self(StateModule::unloaded(name))
    }

    /// The current module and the size of the state.
    #[must_use]
    pub fn status(state: &State) -> Status {
        Books::of(state).status()
    }

    /// Whether the function has an entry with this key.
    #[must_use]
    pub fn has(key: &[u8], state: &State) -> bool {
        Books::of(state).live.before(state).get(key).is_some()
    }

    /// Makes a module the next version, after its `migrate`.
    ///
    /// # Errors
    /// When the module is unusable, its migration fails, or it would see entries of a later one without being forced.
    pub fn install(
        &self,
        time: u64,
        module: Bytes,
        (rule, limits): (Rule, FunctionLimits),
        is_forced: bool,
        state: &mut State,
    ) -> Result<(), Failure> {
        let (context, mut books) = at(time, state);
        let code = Code { module: Sha256::digest(&module).into(), environment: None, limits };
        let version = books.release.map_or(1, |former| former.version + 1);
        let release = Release { version, code, rule: rule.number(), keep_s: 0, answer_bytes_max: 0 };
        let install = Install { release, module, variables: Bytes::new(), is_forced, is_successor: false };
        let Reply::Refused((_, refusal)) = self.0.install(&context, &install, &mut books, state).0 else {
            books.write(state);
            return Ok(());
        };
        Err(match refusal {
            Refusal::Migration(error) => {
                let Failure { kind, message } = decoded(&error);
                Failure::new("migration-failed", if message.is_empty() { kind } else { message })
            }
            Refusal::GoesBack(_) => Failure::new("goes-back", ""),
            Refusal::TooLarge => Failure::new("state-full", ""),
            Refusal::Unusable | Refusal::Interrupted => Failure::new("unusable-module", ""),
        })
    }

    /// Executes a call. Returns its output, where a number is a text, and the function's log.
    pub fn call(
        &self,
        time: u64,
        call: Invocation<'_>,
        state: &mut State,
    ) -> (Result<Bytes, Failure>, Bytes) {
        let (context, mut books) = at(time, state);
        let (id, is_read) = (CallId { request: call.id, node: 0 }, call.is_read);
        let content = match self.content(call, &books, state) {
            Ok(content) => content,
            Err(error) => return (Err(failure(error)), Bytes::new()),
        };
        let call = Call { id, accepted_ms: 0, attempt: Attempt::First, content: None };
        let executed = self.0.run(&context, &call, &content, &books, state);
        let log = executed.log.clone();
        let answer = if !is_read {
            // Nothing reads this note here, but it is a part of the state that the members have agreed on.
            if closes_reads(&executed, RULES_OF_ALARMS) {
                note_writer(&content.export, state);
            }
            let occasion = Occasion { rules: context.version, cause: &Cause::default(), carrier: None };
            let (_, answer) = apply(executed, occasion, &mut books, state);
            books.write(state);
            Answer::from_bytes(&answer).unwrap_or(Answer::Invalid)
        } else if executed.changes.is_empty() {
            executed.answer
        } else {
            Answer::NeedsOrder
        };
        let outcome = match answer {
            Answer::Value(value) => {
                let value = Value::from_bytes(&value, &Limits::default()).expect("this build has encoded it");
                Ok(value.as_text().map_or_else(|| value.to_string().into(), Bytes::copy_from_slice))
            }
            Answer::Failed(error) => Err(decoded(&error)),
            Answer::NeedsOrder => Err(Failure::new("not-a-read", "")),
            Answer::Error(_) | Answer::Overflow | Answer::Invalid => Err(failure(CallError::WrongOperands)),
        };
        (outcome, log)
    }

    /// The input as the operands that the function takes.
    fn content(&self, call: Invocation<'_>, books: &Books, state: &State) -> Result<Content, CallError> {
        let module =
            books.release.and_then(|release| self.0.module(release.code.module, release.rule, None, state));
        let export = module.as_ref().and_then(|module| module.export(call.function));
        let (export, signature) = export
            .filter(|(name, _)| ![MIGRATE, ALARM].contains(&name.as_str()))
            .ok_or(CallError::UnknownFunction)?;
        let (input, operands) = match signature {
            Signature::Numbers { operands, .. } => {
                (InputKind::Numbers, numbers_in(call.input, operands.len())?)
            }
            _ => (InputKind::Bytes, vec![Value::from_text(call.input)]),
        };
        let operands = operands.iter().map(|operand| operand.to_bytes().into()).collect();
        Ok(Content { caller: call.caller, export: export.clone(), digits_max: DIGITS_MAX, input, operands })
    }

    /// Rings the earliest alarm if it is due, and returns its name and its failure. The alarms of one `round` share a limit
    /// on fuel.
    pub fn ring(&self, time: u64, round: u64, state: &mut State) -> Option<(String, Option<Failure>)> {
        let (context, mut books) = at(time, state);
        let (Reply::Rung(Some(rung)), _) = self.0.ring(&context, round, &mut books, state) else {
            return None;
        };
        books.write(state);
        Some((rung.alarm.name, rung.error.as_deref().map(decoded)))
    }

    /// When the earliest alarm is due, in milliseconds since the Unix epoch, if the module can ring it.
    #[must_use]
    pub fn next_alarm_ms(&self, state: &State) -> Option<u64> {
        let books = Books::of(state);
        let earliest = books.live.alarms().from(&Alarm::default(), state).next()?;
        self.0.ringer(&books, state).map(|_| earliest.at_ms)
    }

    /// Adds an entry or an alarm, and returns whether the state had room.
    pub fn import(line: Line, state: &mut State) -> bool {
        let mut books = Books::of(state);
        let effects = match line {
            Line::Entry(key, value) => Effects { entries: [(key, Some(value))].into(), ..Effects::default() },
            Line::Alarm(Alarm { name, at_ms }) => {
                Effects { alarms: [(name, Some(at_ms))].into(), ..Effects::default() }
            }
        };
        let has_room = books.live.apply(&effects, state);
        books.write(state);
        has_room
    }

    /// All entries, and then all alarms.
    pub fn export(state: &State) -> impl Iterator<Item = Line> {
        let live = Books::of(state).live;
        let entries = live.all_entries(state).map(|(key, value)| Line::Entry(key.into(), value.into()));
        entries.chain(live.alarms().from(&Alarm::default(), state).map(Line::Alarm))
    }
}
