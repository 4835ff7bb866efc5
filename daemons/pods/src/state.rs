//! The replicated state of a module: its entries, the module itself, and the answers to calls that may be repeated.
//!
//! A call is identified by its request and node. A scheduler that does not know whether a call was executed sends it
//! again, and receives the answer of the first time. Answers are kept for as long as requests can last, measured by the
//! agreed time. A jump of the clocks counts as one second, so that it does not end this time early.
//!
//! The module is a part of the state, so another version becomes current with one operation on all replicas, and a
//! replica that restarts executes each operation with the module that was current then.

use crate::{
    call::{Executed, execute, limits_of},
    room::Room,
};
use bytes::Bytes;
use quorate_dag::{Limits, Value};
use quorate_formats::function::{
    Answer,
    state::{CallId, ENTRIES as LIST, InstalledCode, MIGRATE, StateCall, StateEntries, StateOperation},
};
use quorate_pbft::{Context, Sequence, SortedMap, State};
use quorate_wasm::{
    CallError, Changes, Entries, Input, Module, Signature, Surroundings, VALUE_BYTES_MAX, World,
};
use sha2::{Digest as _, Sha256};
use std::{
    borrow::Cow,
    sync::{Arc, Mutex, PoisonError},
};

/// The most bytes of all keys and values.
const STATE_BYTES_MAX: u64 = 1 << 30;

/// The page with the numbers about the state.
const TOTALS: u64 = 0;
/// The module and its settings.
const CODE: SortedMap = SortedMap::new(1..1 << 10);
/// The calls with an answer, by the time until which it is kept.
const EXPIRIES: SortedMap = SortedMap::new(1 << 10..1 << 20);
/// The answers by call.
const ANSWERS: SortedMap = SortedMap::new(1 << 20..1 << 24);
/// The entries of the module's functions.
const ENTRIES: SortedMap = SortedMap::new(1 << 24..1 << 30);

const SETTINGS: &[u8] = b"settings";
const MODULE: &[u8] = b"module";

/// How many answers are removed at most when another one is stored.
const REMOVALS: usize = 2;
/// The longest time that passes between two batches, as far as answers are concerned.
const STEP_NS: u64 = 1_000_000_000;

/// Once a list of entries is this long, it has no more of them.
const LIST_BYTES: usize = 256 << 10;

/// A module with its state.
pub(crate) struct StateModule {
    /// The set, so that no other one has the same random numbers.
    set: String,
    /// The module that was used last. Compiling it takes long.
    compiled: Mutex<Arc<Module>>,
    size: Arc<StateSize>,
    room: Room,
}

/// The size of a state when its replica last used it, for other threads. A replica that has just copied its state has not
/// used it yet.
#[derive(Debug, Default)]
pub(crate) struct StateSize(Mutex<Option<(Sequence, Totals)>>);

impl StateSize {
    /// Reads may see earlier states than the last operation.
    fn note(&self, context: &Context, state: &State) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.is_none_or(|(sequence, _)| sequence <= context.sequence) {
            *known = Some((context.sequence, Totals::of(state)));
        }
    }

    /// The number of entries, and the length of their keys and values.
    pub(crate) fn get(&self) -> Option<(u64, u64)> {
        self.0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .map(|(_, totals)| (totals.entries, totals.bytes))
    }
}

/// Numbers about the state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Totals {
    /// The number of entries, and the length of their keys and values.
    entries: u64,
    bytes: u64,
    /// The agreed time of the last change.
    time: u64,
    /// How much time has passed before that, without jumps.
    passed: u64,
}

impl Totals {
    fn of(state: &State) -> Self {
        let mut numbers = state.page(TOTALS).chunks_exact(8);
        let mut next =
            || numbers.next().and_then(|bytes| bytes.try_into().ok()).map_or(0, u64::from_be_bytes);
        Self { entries: next(), bytes: next(), time: next(), passed: next() }
    }

    fn write(self, state: &mut State) {
        let Self { entries, bytes, time, passed } = self;
        state.write(TOTALS, &[entries, bytes, time, passed].map(u64::to_be_bytes).concat());
    }

    /// Changes the entries, and returns whether they had room.
    fn apply(&mut self, changes: &Changes, state: &mut State) -> bool {
        let mut after = *self;
        for (key, value) in changes {
            let length = |value: &[u8]| (key.len() + value.len()) as u64;
            if let Some(former) = ENTRIES.get(state, key) {
                (after.entries, after.bytes) = (after.entries - 1, after.bytes - length(&former));
            }
            if let Some(value) = value {
                (after.entries, after.bytes) = (after.entries + 1, after.bytes + length(value));
            }
        }
        if after.bytes > STATE_BYTES_MAX.max(self.bytes) {
            return false;
        }
        for (key, value) in changes {
            match value {
                Some(value) => ENTRIES.insert(state, key, value),
                None => _ = ENTRIES.remove(state, key),
            }
        }
        *self = after;
        true
    }

    /// Stores the answer to a call for some seconds, and removes those that are no longer needed.
    fn remember(&mut self, now: u64, id: CallId, answer: &[u8], keep_s: u32, state: &mut State) {
        self.passed += now.saturating_sub(self.time).min(STEP_NS);
        self.time = now;
        let id = id.to_bytes();
        let until = (self.passed + u64::from(keep_s) * 1_000_000_000).to_be_bytes();
        ANSWERS.insert(state, &id, answer);
        EXPIRIES.insert(state, &[&until[..], &id].concat(), &[]);
        for _ in 0..REMOVALS {
            let first = EXPIRIES.after(state, &[]).map(|entry| entry.key().to_vec());
            let Some((key, id)) = first.as_deref().and_then(|key| Some((key, key.get(8..)?))) else { return };
            if key[..8] > self.passed.to_be_bytes()[..] {
                return;
            }
            ANSWERS.remove(state, id);
            EXPIRIES.remove(state, key);
        }
    }
}

/// The entries as they were before a call. A copy of the state shares its memory.
#[derive(Debug)]
struct Before(State);

impl Entries for Before {
    fn get(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        ENTRIES.get(&self.0, key)
    }

    fn next(&self, key: &[u8]) -> Option<Cow<'_, [u8]>> {
        ENTRIES.after(&self.0, key).map(|entry| entry.key().into())
    }
}

fn installed(state: &State) -> Option<InstalledCode> {
    CODE.get(state, SETTINGS).and_then(|settings| InstalledCode::read(&settings).map(|(code, _)| code))
}

impl StateModule {
    pub(crate) fn new(set: String, module: Module) -> Self {
        Self { set, compiled: Mutex::new(Arc::new(module)), size: Arc::default(), room: Room::default() }
    }

    pub(crate) fn size(&self) -> Arc<StateSize> {
        Arc::clone(&self.size)
    }

    /// The encoded answer to an operation, and the function's log.
    pub(crate) fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> (Bytes, Bytes) {
        let answered = match StateOperation::from_bytes(operation) {
            Some(StateOperation::Call(asked)) => self.call(context, &asked, state),
            Some(StateOperation::Install { code, module }) => {
                (self.install(context, code, module, state).to_bytes(), Bytes::new())
            }
            None => (Answer::Invalid.to_bytes(), Bytes::new()),
        };
        self.size.note(context, state);
        answered
    }

    /// The encoded answer to an operation that was not ordered, and the function's log.
    pub(crate) fn read(&self, context: &Context, operation: &[u8], state: &State) -> (Bytes, Bytes) {
        self.size.note(context, state);
        let needs_order = (Answer::NeedsOrder.to_bytes(), Bytes::new());
        let Some(StateOperation::Call(asked)) = StateOperation::from_bytes(operation) else {
            return needs_order;
        };
        if let Some(answer) = ANSWERS.get(state, &asked.id.to_bytes()) {
            return (answer.into_owned().into(), Bytes::new());
        }
        let _place = self.room.enter(&asked.call.limits);
        let Executed { answer, log, changes, saw_time } = self.run(context, &asked, state);
        // The agreed time is old if nothing was ordered for a while.
        if changes.is_empty() && !saw_time { (answer.to_bytes(), log) } else { needs_order }
    }

    fn call(&self, context: &Context, asked: &StateCall<'_>, state: &mut State) -> (Bytes, Bytes) {
        if let Some(answer) = ANSWERS.get(state, &asked.id.to_bytes()) {
            return (answer.into_owned().into(), Bytes::new());
        }
        let _place = self.room.enter_ordered(&asked.call.limits);
        let Executed { mut answer, log, changes, .. } = self.run(context, asked, state);
        // Calls without an effect can be repeated.
        if changes.is_empty() {
            return (answer.to_bytes(), log);
        }
        let mut totals = Totals::of(state);
        if !totals.apply(&changes, state) {
            answer = Answer::Failed(CallError::StateFull { limit: STATE_BYTES_MAX }.to_bytes().into());
        }
        let answer = answer.to_bytes();
        let keep_s = installed(state).map_or(0, |code| code.keep_s);
        totals.remember(context.time, asked.id, &answer, keep_s, state);
        totals.write(state);
        (answer, log)
    }

    /// Executes a call without changing the state.
    fn run(&self, context: &Context, asked: &StateCall<'_>, state: &State) -> Executed {
        let invalid = || Executed {
            answer: Answer::Invalid,
            log: Bytes::new(),
            changes: Changes::new(),
            saw_time: false,
        };
        let Some(code) = installed(state) else { return invalid() };
        let call = &asked.call;
        if (call.module, call.environment, call.limits) != (code.module, None, code.limits) {
            return invalid();
        }
        if call.export == LIST {
            let answer = list(state, call.operands.first().copied().unwrap_or_default());
            return Executed { answer, ..invalid() };
        }
        let Some(module) = self.module(&code, state) else { return invalid() };
        let seed = Sha256::new().chain_update(&self.set).chain_update(context.time.to_be_bytes());
        let seed = seed.chain_update(asked.id.to_bytes()).finalize().into();
        let around =
            Surroundings { entries: Some(Box::new(Before(state.clone()))), caller: asked.caller.to_owned() };
        execute(&module, call, &World { time: context.time, seed }, around)
    }

    /// The current module, which is compiled again only after a change.
    fn module(&self, code: &InstalledCode, state: &State) -> Option<Arc<Module>> {
        let mut compiled = self.compiled.lock().unwrap_or_else(PoisonError::into_inner);
        if compiled.digest() != code.module {
            *compiled = Arc::new(Module::new(&CODE.get(state, MODULE)?).ok()?);
        }
        Some(Arc::clone(&compiled))
    }

    /// Makes a module current. Its export `migrate` may change the state before, and refuse it. The answer has the
    /// settings of the module that is current then, and the error if this is not the new one.
    fn install(&self, context: &Context, code: InstalledCode, module: &[u8], state: &mut State) -> Answer {
        let former = installed(state);
        if former == Some(code) {
            return Answer::Value(code.to_bytes());
        }
        let is_whole = Sha256::digest(module)[..] == code.module;
        let Some(new) = Some(module).filter(|_| is_whole).and_then(|module| Module::new(module).ok()) else {
            return Answer::Invalid;
        };
        let mut changes = Changes::new();
        if let Some(former) = former.filter(|former| former.module != code.module)
            && new.exports().get(MIGRATE) == Some(&Signature::Bytes)
        {
            let from = former.version.to_string();
            let entries = Some(Box::new(Before(state.clone())) as Box<dyn Entries>);
            let around = Surroundings { entries, caller: String::new() };
            let world = World { time: context.time, seed: code.module };
            let input = Input::Bytes(from.as_bytes());
            let migrated = new.call_within(&world, MIGRATE, input, &limits_of(&code.limits), around);
            if let Err(error) = migrated.outcome {
                return Answer::Value([&former.to_bytes()[..], &error.to_bytes()].concat().into());
            }
            changes = migrated.changes;
        }
        let mut totals = Totals::of(state);
        if !totals.apply(&changes, state) {
            let full = CallError::StateFull { limit: STATE_BYTES_MAX };
            let former = former.unwrap_or(code);
            return Answer::Value([&former.to_bytes()[..], &full.to_bytes()].concat().into());
        }
        totals.write(state);
        CODE.insert(state, MODULE, module);
        CODE.insert(state, SETTINGS, &code.to_bytes());
        *self.compiled.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(new);
        Answer::Value(code.to_bytes())
    }
}

/// The entries from a key on, as many as fit into an answer.
fn list(state: &State, from: &[u8]) -> Answer {
    let Ok(from) = Value::from_bytes(from, &Limits::default()) else { return Answer::Invalid };
    let Some(from) = from.as_text() else { return Answer::Invalid };
    let totals = Totals::of(state);
    let mut list = StateEntries { count: totals.entries, bytes: totals.bytes, entries: Vec::new() };
    let mut length = 0;
    for entry in ENTRIES.range(state, from..) {
        let (key, value) = (Bytes::copy_from_slice(entry.key()), Bytes::from(entry.value().into_owned()));
        length += key.len() + value.len();
        list.entries.push((key, value));
        if length >= LIST_BYTES {
            break;
        }
    }
    debug_assert!(length <= LIST_BYTES + 2 * VALUE_BYTES_MAX);
    Answer::Value(Value::from_text(list.to_bytes()).to_bytes().into())
}

#[cfg(test)]
mod tests;
