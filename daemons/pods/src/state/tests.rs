//! Orders on a real state, as a replica executes them.

mod adoption;
mod alarms;
mod messages;
mod reads;
mod steps;

use super::*;
use quorate_dag::{Limits, Value};
use quorate_formats::{
    environment::VariableChanges,
    function::{self, Answer, state as former},
    hex,
    state::{
        Adoption, Attempt, Call, CallId, Code, Content, Fate, Install, ModulePart, Origin, RULES, Refusal,
        Release, Staged, Switch, refusal,
    },
};
use quorate_pbft::ClientId;
use quorate_request::{FunctionLimits, InputKind};
use quorate_wasm::Rule;
use sha2::{Digest as _, Sha256};

const KEEP_S: u64 = 600;
const SECOND_NS: u64 = 1_000_000_000;
const WEEK_MS: u64 = 7 * 86_400_000;

/// Counts in one byte. `migrate` is the body of the function with this name.
pub(super) fn counter(migrate: &str) -> Vec<u8> {
    let text = format!(
        r#"(module
            (import "quorate" "output" (func $output (param i32 i32)))
            (import "quorate" "fail" (func $fail (param i32 i32)))
            (import "quorate" "get" (func $get (param i32 i32 i32 i32) (result i32)))
            (import "quorate" "set" (func $set (param i32 i32 i32 i32)))
            (memory (export "memory") 1)
            (data (i32.const 0) "n")
            (func $add (param $more i32)
                (drop (call $get (i32.const 0) (i32.const 1) (i32.const 1) (i32.const 1)))
                (i32.store8 (i32.const 1) (i32.add (i32.load8_u (i32.const 1)) (local.get $more)))
                (call $set (i32.const 0) (i32.const 1) (i32.const 1) (i32.const 1)))
            (func (export "count") (call $add (i32.const 1)) (call $output (i32.const 1) (i32.const 1)))
            (func (export "count_and_fail") (call $add (i32.const 1)) (call $fail (i32.const 0) (i32.const 1)))
            (func (export "value")
                (drop (call $get (i32.const 0) (i32.const 1) (i32.const 1) (i32.const 1)))
                (call $output (i32.const 1) (i32.const 1)))
            (func (export "long") (call $add (i32.const 1)) (call $output (i32.const 1) (i32.const 5000)))
            (func (export "migrate") {migrate}))"#
    );
    wat::parse_str(text).expect("it is valid")
}

/// The same without a `migrate`.
fn plain_counter() -> Vec<u8> {
    let (mut module, name) = (counter(""), b"migrate");
    let at = module.windows(name.len()).position(|part| part == name).expect("it is exported");
    module[at] = b'_';
    module
}

struct Replica {
    module: StateModule,
    state: State,
    release: Release,
    context: Context,
}

impl Replica {
    fn empty() -> Self {
        let key = EnvironmentKey::new(b"key").for_state("counter-s1");
        let module =
            StateModule::new("counter-s1-0".into(), Module::new(&counter("")).expect("valid"), Some(&key));
        let code = Code { module: [0; 32], environment: None, limits: FunctionLimits::default() };
        let release = Release {
            version: 0,
            code,
            rule: Rule::Second.number(),
            keep_s: KEEP_S,
            answer_bytes_max: 1 << 20,
        };
        let context = Context { client: ClientId(0), time: SECOND_NS, sequence: Sequence(0), version: 1 };
        Self { module, state: State::default(), release, context }
    }

    fn new(module: &[u8]) -> Self {
        let mut replica = Self::empty();
        assert_eq!(replica.install(1, module, false), None);
        replica
    }

    fn raw(&mut self, order: &[u8]) -> Bytes {
        (self.context.time, self.context.sequence) = (self.context.time + 1, self.context.sequence.next());
        self.module.execute(&self.context, order, &mut self.state).0
    }

    fn execute(&mut self, order: &Order) -> Reply {
        Reply::from_bytes(self.raw(&order.to_bytes())).expect("a reply")
    }

    /// Repeats an order until its migration has ended.
    fn insist(&mut self, order: &Order) -> Reply {
        (0..100)
            .map(|_| self.execute(order))
            .find(|reply| !matches!(reply, Reply::Migrating(_)))
            .expect("it ends")
    }

    fn read(&self, order: &Order) -> Reply {
        Reply::from_bytes(self.module.read(&self.context, &order.to_bytes(), &self.state).0).expect("a reply")
    }

    fn status(&self) -> Status {
        Books::of(&self.state).status()
    }

    fn installing(&self, version: u32, module: &[u8], is_forced: bool) -> Install {
        let code = Code { module: Sha256::digest(module).into(), ..self.release.code };
        let (release, module) = (Release { version, code, ..self.release }, Bytes::copy_from_slice(module));
        Install { release, module, variables: Bytes::new(), is_forced, is_successor: false }
    }

    /// Why the version was refused.
    fn install(&mut self, version: u32, module: &[u8], is_forced: bool) -> Option<Refusal> {
        refused(self.insist(&Order::Install(self.installing(version, module, is_forced))))
    }

    /// The fate of a first attempt, and the byte that the function wrote.
    fn call(&mut self, node: u32, export: &str) -> (Fate, Option<u8>) {
        answered(self.execute(&Order::Call(call(node, export))))
    }

    fn attempt(&mut self, attempt: Attempt, node: u32, export: &str) -> Reply {
        self.execute(&Order::Call(Call { attempt, ..call(node, export) }))
    }

    fn save(&self) -> Vec<u8> {
        let mut file = Vec::new();
        Saved::of(self.state.clone(), RULES)
            .and_then(|saved| saved.write(&mut file))
            .expect("it has a state");
        file
    }

    fn adopt(&mut self, file: &[u8], how: Adoption) -> Option<Refusal> {
        self.execute(&Order::Tidy);
        let upload = self.context.sequence.0;
        let mut stage = |mut part: Order| {
            snapshot::number(&mut part, upload);
            assert_eq!(refused(self.execute(&part)), None);
            Ok(())
        };
        let heritage = snapshot::read(file, Some(&mut stage)).expect("it is intact").heritage;
        refused(self.insist(&Order::Adopt(Box::new(Adoption { upload, heritage, ..how }))))
    }

    fn restore(&mut self, file: &[u8]) {
        assert_eq!(self.adopt(file, Adoption::default()), None);
    }

    fn value(&self) -> Option<u8> {
        Books::of(&self.state).live.list(&self.state, &[]).entries.first().map(|(_, value)| value[0])
    }
}

/// The first attempt at a call, whose request was accepted at the time of its number.
fn call(node: u32, export: &str) -> Call {
    let operands = vec![Value::from_text("").to_bytes().into()];
    let content = Content {
        caller: "ada".into(),
        export: export.into(),
        digits_max: 100,
        input: InputKind::Bytes,
        operands,
    };
    Call {
        id: CallId { request: [7; 16], node },
        accepted_ms: node.into(),
        attempt: Attempt::First,
        content: Some(content),
    }
}

fn refused(reply: Reply) -> Option<Refusal> {
    match reply {
        Reply::Done(_) => None,
        Reply::Refused((_, refusal)) => Some(refusal),
        other => panic!("{other:?}"),
    }
}

fn answered(reply: Reply) -> (Fate, Option<u8>) {
    let Reply::Answered(answered) = reply else { panic!("{reply:?}") };
    let Ok(Answer::Value(value)) = Answer::from_bytes(&answered.answer) else { return (answered.fate, None) };
    (
        answered.fate,
        Value::from_bytes(&value, &Limits::default()).expect("a value").as_text().map(|text| text[0]),
    )
}

#[test]
fn every_attempt_gets_the_reply_of_the_first_one() {
    let mut replica = Replica::new(&counter(""));
    let exports = ["count", "value", "count_and_fail"];
    let first: Vec<_> =
        (1..).zip(exports).map(|(node, export)| replica.attempt(Attempt::First, node, export)).collect();
    let fates = [(Fate::Changed, Some(1)), (Fate::Read, Some(1)), (Fate::Refused, None)];
    assert_eq!(first.iter().cloned().map(answered).collect::<Vec<_>>(), fates);
    assert!(
        matches!(&first[2], Reply::Answered(it) if it.answer == refusal("n").to_bytes()),
        "receipts rely on it"
    );
    assert_eq!(replica.install(2, &counter("(call $add (i32.const 9))"), false), None);
    for attempt in [Attempt::First, Attempt::Again, Attempt::Last] {
        let again = (1..).zip(exports).map(|(node, export)| replica.attempt(attempt, node, export));
        assert_eq!(again.collect::<Vec<_>>(), first, "with its position and its code");
    }
    assert_eq!(replica.value(), Some(10));
}

#[test]
fn a_call_that_was_given_up_is_never_executed() {
    let mut replica = Replica::new(&counter(""));
    for attempt in [Attempt::Last, Attempt::First, Attempt::Again] {
        assert_eq!(replica.attempt(attempt, 1, "count"), Reply::Unanswered(Fate::Cancelled));
    }
    assert_eq!(replica.value(), None);
}

#[test]
fn answers_leave_with_time_but_not_with_a_jump_and_are_then_unknown() {
    let mut replica = Replica::new(&counter(""));
    replica.call(1, "count");
    replica.context.time += 86_400 * SECOND_NS;
    replica.execute(&Order::Tidy);
    assert_eq!(answered(replica.attempt(Attempt::Last, 1, "count")), (Fate::Changed, Some(1)));
    for _ in 0..KEEP_S / 15 {
        replica.context.time += 15 * SECOND_NS;
        replica.execute(&Order::Tidy);
    }
    assert_eq!(replica.status().answer_bytes, 0, "without further calls");
    for attempt in [Attempt::Again, Attempt::Last] {
        assert_eq!(replica.attempt(attempt, 1, "count"), Reply::Forgotten);
    }
    // The clock of the gateway was set back.
    assert_eq!(replica.call(0, "count"), (Fate::Changed, Some(2)));
}

#[test]
fn answers_stay_within_their_limit_and_long_ones_leave_first() {
    let mut replica = Replica::empty();
    replica.release.answer_bytes_max = 40_000;
    replica.install(1, &counter(""), false);
    (1..=20).for_each(|node| assert_eq!(replica.call(node, "long").0, Fate::Changed));
    assert_eq!(replica.attempt(Attempt::Again, 1, "long"), Reply::Unanswered(Fate::Changed));
    assert_eq!(answered(replica.attempt(Attempt::Again, 20, "long")), (Fate::Changed, Some(20)));
    for node in 21..400 {
        replica.call(node, "value");
        assert!(replica.status().answer_bytes <= 40_000);
    }
    assert_eq!((replica.attempt(Attempt::Again, 20, "long"), replica.value()), (Reply::Forgotten, Some(20)));
}

#[test]
fn a_key_is_repeated_or_refused_while_it_lives_and_is_new_afterwards() {
    let mut replica = Replica::new(&counter(""));
    replica.call(1, "count");
    let mut later =
        |accepted_ms, export| replica.execute(&Order::Call(Call { accepted_ms, ..call(1, export) }));
    assert_eq!(answered(later(9000, "count")), (Fate::Changed, Some(1)));
    assert_eq!(later(9000, "long"), Reply::KeyReused);
    assert_eq!(answered(later(WEEK_MS, "long")), (Fate::Changed, Some(2)));
}

#[test]
fn only_a_function_that_has_never_written_is_answered_without_order() {
    let mut replica = Replica::new(&counter(""));
    assert_eq!(replica.read(&Order::Call(call(1, "count"))), Reply::NeedsOrder(true));
    replica.call(1, "count");
    assert!(matches!(replica.read(&Order::Call(call(2, "value"))), Reply::Read(_)));
    assert_eq!(
        replica.read(&Order::Call(Call { attempt: Attempt::Again, ..call(2, "value") })),
        Reply::NeedsOrder(false)
    );
    // It would be refused for its operands, and change nothing.
    let mut wrong = call(2, "count");
    wrong.content.iter_mut().for_each(|content| content.operands.clear());
    assert_eq!(replica.read(&Order::Call(wrong)), Reply::NeedsOrder(true));
}

#[test]
fn a_module_without_migration_goes_back_across_one_only_by_force() {
    let (old, new) = (plain_counter(), counter("(call $add (i32.const 9))"));
    let mut replica = Replica::new(&old);
    assert_eq!(
        (replica.install(2, &counter(""), false), replica.install(1, &old, false)),
        (None, None),
        "nothing changed"
    );
    let tried = replica.execute(&Order::Try(replica.installing(3, &new, false)));
    assert!(matches!(tried, Reply::Done(status) if status.entries == 1) && replica.value().is_none());
    assert_eq!(replica.install(3, &new, false), None);
    for version in [1, 4] {
        assert_eq!(replica.install(version, &old, false), Some(Refusal::GoesBack(3)));
    }
    assert_eq!((replica.install(1, &old, true), replica.value()), (None, Some(9)));
    let failing = counter("(call $add (i32.const 9)) (call $fail (i32.const 0) (i32.const 1))");
    assert!(matches!(replica.install(5, &failing, false), Some(Refusal::Migration(_))));
    assert_eq!((replica.status().release.map(|runs| runs.version), replica.value()), (Some(1), Some(9)));
}

#[test]
fn variables_are_encrypted_in_the_state() {
    let platform = EnvironmentKey::new(b"key");
    let changes = VariableChanges::from([("SECRET".to_owned(), Some("hunter2".to_owned()))]);
    let sealed = platform.change("counter", None, &changes).expect("usable").expect("there is one");
    let environment = platform.open(&sealed.digest, &sealed.bytes).expect("the same key");
    let mut replica = Replica::empty();
    replica.release.code.environment = hex::decode(&sealed.digest).and_then(|digest| digest.try_into().ok());
    let install = replica.installing(1, &counter(""), false);
    for (function, refusal) in [("other-s1", Some(Refusal::Unusable)), ("counter-s1", None)] {
        let variables = platform.for_state(function).cipher().encrypt(&environment);
        assert!(!variables.windows(7).any(|part| part == b"hunter2"));
        assert_eq!(
            refused(replica.execute(&Order::Install(Install { variables, ..install.clone() }))),
            refusal
        );
    }
}

#[test]
fn a_successor_waits_for_a_restore_which_counts_only_when_it_is_whole() {
    let mut former = Replica::new(&plain_counter());
    former.call(1, "count");
    let books = Books::of(&former.state);
    let (entries, answers) =
        (books.live.list(&former.state, &[]).entries, books.live.all_kept(&former.state).collect());
    let part = Staged { upload: 7, entries, answers };
    let release = books.release.expect("it runs");
    let origin = Some(Origin { release, migrated: 0, position: 1, changed_ms: 0, forgotten_ms: 0 });
    let switch = Order::Switch(Switch { upload: 7, origin, is_forced: false });

    let mut replica = Replica::empty();
    let install = replica.installing(2, &counter("(call $add (i32.const 9))"), false);
    replica.execute(&Order::Install(Install { is_successor: true, ..install }));
    replica.execute(&Order::Stage(part.clone()));
    assert_eq!(replica.attempt(Attempt::Last, 1, "count"), Reply::Closed);
    assert_eq!(
        refused(replica.execute(&Order::Stage(Staged { upload: 8, ..part.clone() }))),
        Some(Refusal::Interrupted)
    );
    replica.execute(&Order::Tidy);
    assert_eq!(refused(replica.execute(&switch)), Some(Refusal::Interrupted));
    replica.execute(&Order::Stage(part));
    assert_eq!((refused(replica.execute(&switch)), refused(replica.execute(&switch))), (None, None));
    assert_eq!(replica.value(), Some(10), "it was migrated once");
    assert_eq!(replica.call(1, "count"), (Fate::Changed, Some(1)), "its answers came along");
}

#[test]
fn a_state_of_version_0_goes_on_with_its_entries_and_answers() {
    let (mut replica, module) = (Replica::empty(), counter(""));
    let (digest, limits) = (Sha256::digest(&module).into(), FunctionLimits::default());
    replica.context.version = 0;
    assert_eq!(replica.raw(&Order::Status.to_bytes()), Answer::Invalid.to_bytes());
    let code = former::InstalledCode { version: 2, module: digest, limits, keep_s: 120 };
    replica.raw(&former::StateOperation::Install { code, module: &module }.to_bytes());
    let (id, input) = (call(1, "").id, Value::from_text("").to_bytes());
    let call = function::Call {
        module: digest,
        environment: None,
        export: "count",
        digits_max: 100,
        limits,
        operands: vec![&input],
    };
    replica.raw(&former::StateOperation::Call(former::StateCall { id, caller: "ada", call }).to_bytes());

    StateModule::migrate(&mut replica.state);
    replica.context.version = 1;
    assert_eq!(answered(replica.attempt(Attempt::Again, 1, "count")), (Fate::Changed, Some(1)));
    let Reply::Answered(next) = replica.attempt(Attempt::First, 2, "count") else { panic!("it is executed") };
    assert!(next.head.is_some_and(|head| head.position > 3 * 1024), "after all that its receipts may show");
    assert_eq!((replica.status().entries, replica.value()), (1, Some(2)));
    assert_eq!(replica.install(1, &plain_counter(), false), Some(Refusal::GoesBack(2)));
}

#[test]
fn another_rule_for_fuel_needs_another_version_of_the_service() {
    // A replica that lacks a rule refuses what the others install. So `Service::versions` has to make all replicas of a
    // group accept a new one from the same batch on.
    assert_eq!((quorate_formats::state::RULES, Rule::NEWEST), (6, Rule::Third));
}

#[test]
fn a_version_keeps_its_rule_for_fuel_also_in_a_replica_that_starts_again() {
    // The first rule charges the loop for the branch that is never taken.
    let skipped = "(drop (call $get (i32.const 0) (i32.const 1) (i32.const 1) (i32.const 1)))".repeat(200);
    let module = counter(&format!(
        "(local i32) (loop (block (br_if 0 (i32.add (local.get 0) (i32.const 1))) {skipped}) \
         (br_if 0 (i32.lt_u (local.tee 0 (i32.add (local.get 0) (i32.const 1))) (i32.const 1000)))) \
         (call $output (i32.const 0) (i32.const 1))"
    ));
    let mut replica = Replica::empty();
    replica.release.code.limits.fuel = 600_000;
    for (node, (rule, fate)) in
        (0..).zip([(Rule::First, Fate::Refused), (Rule::Second, Fate::Read), (Rule::First, Fate::Refused)])
    {
        replica.release.rule = rule.number();
        assert_eq!(replica.install(node + 1, &module, false), None);
        assert_eq!(replica.call(2 * node, "migrate").0, fate);
        replica.module = Replica::empty().module;
        assert_eq!(replica.call(2 * node + 1, "migrate").0, fate);
    }
    replica.release.rule = Rule::NEWEST.number() + 1;
    assert_eq!(replica.install(9, &module, false), Some(Refusal::Unusable));
}

#[test]
fn a_module_is_installed_from_its_parts_and_only_the_current_ones_stay() {
    let mut replica = Replica::new(&counter(""));
    let upload = |replica: &mut Replica, module: &[u8], skipped: usize| {
        let install = replica.installing(2, module, false);
        for (index, part) in (0..).zip(module.chunks(50)).skip(skipped) {
            let (module, bytes) = (install.release.code.module, Bytes::copy_from_slice(part));
            replica.execute(&Order::Upload(ModulePart { module, index, bytes }));
        }
        refused(replica.execute(&Order::Install(Install { module: Bytes::new(), ..install })))
    };
    let module = counter("(call $add (i32.const 10))");
    assert_eq!(upload(&mut replica, &module, 1), Some(Refusal::Unusable));
    assert_eq!(upload(&mut replica, &module, 0), None);
    assert!(matches!(upload(&mut replica, &counter("unreachable"), 0), Some(Refusal::Migration(_))));
    replica.execute(&Order::Tidy);
    assert_eq!(books::PARTS.range(&replica.state, ..).count(), module.len().div_ceil(50));
    replica.module = Replica::empty().module;
    assert_eq!(replica.call(0, "count"), (Fate::Changed, Some(11)));
}

#[test]
fn a_state_stays_within_the_limit_of_its_version() {
    let (mut replica, module) = (Replica::empty(), plain_counter());
    let within = |replica: &mut Replica, module: &[u8], limit| {
        replica.execute(&Order::InstallWithin((replica.installing(1, module, false), limit)))
    };
    assert_eq!(within(&mut replica, &module, 1), Reply::Invalid, "earlier rules have no limits");
    replica.context.version = RULES_OF_LINEAGE;
    assert_eq!(refused(within(&mut replica, &module, 1)), None);
    assert_eq!(replica.call(1, "count").0, Fate::Refused);
    assert!(refused(within(&mut replica, &counter("unreachable"), 2)).is_some());
    assert_eq!(replica.call(2, "count").0, Fate::Refused, "a refused version leaves the limit");
    assert_eq!(refused(within(&mut replica, &module, 2)), None);
    assert_eq!(replica.call(3, "count"), (Fate::Changed, Some(1)));
    assert_eq!(refused(within(&mut replica, &module, 1)), Some(Refusal::TooLarge));
    assert_eq!(replica.install(2, &module, false), None);
    assert_eq!(books::bytes_max(&replica.state), STATE_BYTES_MAX);
}
