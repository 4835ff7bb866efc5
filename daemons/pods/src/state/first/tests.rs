//! Operations of version 0 on a real state, as a replica executes them.

use super::{super::tests::counter, *};
use quorate_formats::function::Call;
use quorate_pbft::{ClientId, Sequence};
use quorate_request::FunctionLimits;

const KEEP_S: u32 = 60;

struct Replica {
    module: StateModule,
    state: State,
    code: InstalledCode,
    now: u64,
}

impl Replica {
    fn new(module: &[u8]) -> Self {
        let compiled = Module::new(module).expect("it can be a function");
        let code = InstalledCode {
            version: 1,
            module: compiled.digest(),
            limits: FunctionLimits::default(),
            keep_s: KEEP_S,
        };
        let module_with_state = StateModule::new("counter-s1-0".into(), compiled, None);
        let mut replica = Self { module: module_with_state, state: State::default(), code, now: 1 };
        assert_eq!(replica.install(1, module), (1, None));
        replica
    }

    fn context(&self) -> Context {
        Context { client: ClientId(0), time: self.now, sequence: Sequence(self.now), version: 0 }
    }

    fn execute(&mut self, operation: &StateOperation<'_>) -> Answer {
        self.now += 1;
        let (answer, _) = self.module.execute(&self.context(), &operation.to_bytes(), &mut self.state);
        Answer::from_bytes(&answer).expect("an answer")
    }

    /// The version that is current afterwards, and why it is not the new one.
    fn install(&mut self, version: u32, module: &[u8]) -> (u32, Option<CallError>) {
        let code = InstalledCode { version, module: Sha256::digest(module).into(), ..self.code };
        let Answer::Value(answer) = self.execute(&StateOperation::Install { code, module }) else {
            panic!("the module can be installed");
        };
        let (now, error) = InstalledCode::read(&answer).expect("settings");
        self.code = now;
        (now.version, CallError::from_bytes(error))
    }

    fn asked(&self, node: u32, export: &'static str) -> StateOperation<'static> {
        static INPUT: std::sync::LazyLock<Vec<u8>> =
            std::sync::LazyLock::new(|| Value::from_text("").to_bytes());
        let InstalledCode { module, limits, .. } = self.code;
        let operands = vec![&**INPUT];
        let call = Call { module, environment: None, export, digits_max: 100, limits, operands };
        StateOperation::Call(StateCall { id: CallId { request: [7; 16], node }, caller: "ada", call })
    }

    fn call(&mut self, node: u32, export: &'static str) -> Option<u8> {
        let asked = self.asked(node, export);
        byte(&self.execute(&asked))
    }

    fn read(&self, node: u32, export: &'static str) -> Answer {
        let (answer, _) =
            self.module.read(&self.context(), &self.asked(node, export).to_bytes(), &self.state);
        Answer::from_bytes(&answer).expect("an answer")
    }
}

/// The only byte that a function wrote.
fn byte(answer: &Answer) -> Option<u8> {
    let Answer::Value(value) = answer else { return None };
    let value = Value::from_bytes(value, &Limits::default()).expect("a value");
    value.as_text().and_then(|text| text.first().copied())
}

#[test]
fn a_repeated_call_has_one_effect_while_it_can_be_repeated() {
    let mut replica = Replica::new(&counter(""));
    assert_eq!((replica.call(1, "count"), replica.call(2, "count")), (Some(1), Some(2)));
    assert_eq!(replica.call(1, "count"), Some(1), "the answer of the first time");
    assert_eq!(byte(&replica.read(2, "count")), Some(2), "also when it is only read");
    // A clock that jumps by a day is no reason to forget.
    replica.now += 86_400_000_000_000;
    assert_eq!((replica.call(3, "count"), replica.call(1, "count")), (Some(3), Some(1)));
    for node in 4..4 + 2 * KEEP_S {
        replica.now += STEP_NS;
        replica.call(node, "count");
    }
    assert_eq!(replica.call(1, "value"), Some(u8::try_from(3 + 2 * KEEP_S).expect("it is small")));
    let kept = ANSWERS.range(&replica.state, ..).count();
    assert!((KEEP_S as usize..KEEP_S as usize + 3).contains(&kept), "{kept} answers");
    assert_eq!(EXPIRIES.range(&replica.state, ..).count(), kept);
}

#[test]
fn only_a_call_without_effect_is_answered_without_order() {
    let mut replica = Replica::new(&counter(""));
    replica.call(1, "count");
    assert_eq!(byte(&replica.read(2, "value")), Some(1));
    assert_eq!(replica.read(2, "count"), Answer::NeedsOrder);
    assert_eq!(replica.call(3, "value"), Some(1));
}

#[test]
fn a_call_that_fails_changes_nothing() {
    let mut replica = Replica::new(&counter(""));
    replica.call(1, "count");
    let before = Totals::of(&replica.state);
    assert_eq!(replica.call(2, "count_and_fail"), None);
    assert_eq!(Totals::of(&replica.state), before);
    assert_eq!(replica.call(3, "value"), Some(1));
}

#[test]
fn a_new_version_migrates_the_state_or_the_former_one_stays() {
    let mut replica = Replica::new(&counter("(unreachable)"));
    replica.call(1, "count");
    let failing = counter("(call $add (i32.const 9)) (call $fail (i32.const 0) (i32.const 1))");
    assert_eq!(replica.install(2, &failing), (1, Some(CallError::Failed("n".into()))));
    assert_eq!(replica.call(2, "value"), Some(1));
    let tenfold = counter("(call $add (i32.const 9))");
    assert_eq!(replica.install(3, &tenfold), (3, None));
    assert_eq!(replica.install(3, &tenfold), (3, None), "the same again changes nothing");
    assert_eq!(replica.call(3, "count"), Some(11));
    // A replica that has just started finds the module in the state.
    replica.module = StateModule::new("counter-s1-0".into(), Module::new(&failing).expect("valid"), None);
    assert_eq!(replica.call(4, "count"), Some(12));
}

#[test]
fn the_entries_and_their_size_can_be_listed() {
    let mut replica = Replica::new(&counter(""));
    replica.call(1, "count");
    let Answer::Value(value) = replica.read(2, LIST) else { panic!("it is read") };
    let value = Value::from_bytes(&value, &Limits::default()).expect("a value");
    let listed = value.as_text().and_then(StateEntries::from_bytes).expect("a list");
    let entries = vec![(Bytes::from("n"), Bytes::from("\u{1}"))];
    assert_eq!(listed, StateEntries { count: 1, bytes: 2, entries });
}
