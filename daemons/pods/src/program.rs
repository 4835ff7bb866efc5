//! The program of a pod: a built-in function, or the module of a deployed one.

use crate::{
    call::{execute, execute_without_world},
    remark::Spent,
    room::{Room, calls_at_once},
    state::{StateModule, StateSize},
};
use bytes::Bytes;
use quorate_dag::BuiltIn;
use quorate_formats::state::{RULES, RULES_OF_CHECKPOINTS};
use quorate_formats::{
    environment::Environment,
    function::{Answer, Call, Function, Operation, answer_of},
    hex,
};
use quorate_pbft::{Context, NotReadOnly, Service, State, crypto::SeedRng};
use quorate_request::{FunctionLimits, code};
use quorate_transport::{
    pod::{FromPod, ModuleFile, PodSpec, SpecError},
    proto,
};
use quorate_wasm::{Module, Rule, Surroundings, World};
use sha2::{Digest as _, Sha256};
use std::{
    ops::RangeInclusive,
    sync::Arc,
    time::{Duration, SystemTime},
};
use zeroize::Zeroizing;

/// The longest operation of a built-in function that is certainly quick, in bytes.
const QUICK_BYTES: usize = 256;

/// An operation on a state that has no effect, because it is no order. A worker asks for a checkpoint with it.
pub(crate) const CHECKPOINT_WANTED: &[u8] = &[0, 1];

/// How often a pod looks whether its module stays in the interpreter.
const ENGINE_EVERY: Duration = Duration::from_secs(2);

/// A function as its pods execute it.
#[derive(Clone)]
pub struct Program {
    function: Function,
    /// The newest version of its service that a replica offers to its group.
    rules: u32,
    code: Code,
}

#[derive(Clone)]
enum Code {
    BuiltIn(BuiltIn),
    Deployed(Arc<DeployedModule>),
    State(Arc<StateModule>),
}

struct DeployedModule {
    module: Module,
    /// The digests of the module and of its environment variables, as operations name them (`Callee::code`).
    code: String,
    environment: Option<[u8; 32]>,
    export: String,
    limits: FunctionLimits,
    /// The set, so that no other one has the same random numbers.
    set: String,
    /// The secret part of its seeds; empty in a set of an earlier release.
    salt: Zeroizing<Vec<u8>>,
    room: Room,
}

impl Program {
    /// Loads the function of a specification.
    ///
    /// # Errors
    /// When the function is unknown, or its module is missing or unusable.
    pub fn of(spec: &PodSpec) -> Result<Self, SpecError> {
        let function = spec.function()?;
        if let Some(built_in) = BuiltIn::from_id(function.id()) {
            return Ok(Self { function, rules: 0, code: Code::BuiltIn(built_in) });
        }
        let unusable = |reason| unusable(spec, reason);
        let (file, bytes, rule) = module_of(spec)?;
        let module = Module::with_rule(&bytes, rule).map_err(|error| unusable(error.to_string()))?;
        if function.keeps_state() {
            let code = Code::State(Arc::new(StateModule::new(spec.set.clone(), module, file.key.as_ref())));
            return Ok(Self { function, rules: spec.rules(), code });
        }
        let environment = match (&file.environment, &file.variables) {
            (None, _) => None,
            (Some(_), None) => return Err(unusable("its environment variables have not arrived".into())),
            // Otherwise replicas would disagree, and some would be taken for liars.
            (Some(expected), Some(received)) if received.digest() != *expected => {
                let digest = received.digest();
                return Err(unusable(format!("its variables have the digest {digest}, not {expected}")));
            }
            (Some(expected), Some(_)) => hex::decode(expected).and_then(|digest| digest.try_into().ok()),
        };
        let salt = match (file.is_salted, &file.key) {
            (false, _) => Zeroizing::default(),
            (true, Some(key)) => key.salt(),
            (true, None) => return Err(unusable("the secret for its random numbers has not arrived".into())),
        };
        let variables = file.variables.as_ref().map(Environment::variables).unwrap_or_default();
        let deployed = DeployedModule {
            module: module.with_variables(variables),
            code: code(&file.sha256, file.environment.as_deref()).into_owned(),
            environment,
            export: file.export.clone(),
            limits: file.limits,
            set: spec.set.clone(),
            salt,
            room: Room::new(function.name()),
        };
        Ok(Self { function, rules: 0, code: Code::Deployed(Arc::new(deployed)) })
    }

    /// Like [`of`](Self::of), but without the module of a state, which only its replicas execute.
    pub(crate) fn of_worker(spec: &PodSpec) -> Result<Self, SpecError> {
        match spec.function()? {
            function if function.keeps_state() => {
                Ok(Self::of_state(function, StateModule::unloaded(spec.set.clone()).into()))
            }
            _ => Self::of(spec),
        }
    }

    pub(crate) fn of_state(function: Function, module: Arc<StateModule>) -> Self {
        Self { function, rules: RULES, code: Code::State(module) }
    }

    /// The function.
    #[must_use]
    pub fn function(&self) -> Function {
        self.function
    }

    /// The size of the state that its replicas keep, if they do.
    pub(crate) fn state_size(&self) -> Option<Arc<StateSize>> {
        match &self.code {
            Code::State(module) => Some(module.size()),
            _ => None,
        }
    }

    /// Reports why its module stays in the interpreter, whenever that changes. Never returns.
    pub(crate) async fn report_engine(&self, send: impl Fn(&FromPod)) {
        let mut said = None;
        loop {
            let why = match &self.code {
                Code::BuiltIn(_) => return std::future::pending().await,
                Code::Deployed(deployed) => deployed.module.why_interpreted(),
                Code::State(state) => state.loaded().map_or(said, |module| module.why_interpreted()),
            };
            if std::mem::replace(&mut said, why) != why {
                send(&FromPod::Interprets { why: why.map(str::to_owned) });
            }
            tokio::time::sleep(ENGINE_EVERY).await;
        }
    }

    fn deployed(&self) -> Option<&DeployedModule> {
        match &self.code {
            Code::Deployed(deployed) => Some(deployed),
            Code::BuiltIn(_) | Code::State(_) => None,
        }
    }

    /// Whether its results may depend on the time or on random numbers.
    pub(crate) fn sees_the_world(&self) -> bool {
        self.deployed().is_some_and(|deployed| deployed.module.sees_the_world())
    }

    /// How many of its operations a process executes at once.
    pub(crate) fn calls_at_once(&self) -> usize {
        calls_at_once(&self.deployed().map(|deployed| deployed.limits).unwrap_or_default())
    }

    /// Whether an operation with operands of this length certainly takes only microseconds. The work of the other
    /// built-in functions depends on the values, and a deployed one may run until its fuel is used up.
    pub(crate) fn is_quick_with(&self, bytes: usize) -> bool {
        use BuiltIn::{Abs, Add, Ceil, Div, Floor, Max, Min, Mul, Sub};
        bytes <= QUICK_BYTES
            && matches!(self.code, Code::BuiltIn(Add | Sub | Mul | Div | Min | Max | Abs | Floor | Ceil))
    }

    /// The operation as the replicas order it; `None` if it belongs to another function or module.
    pub(crate) fn agreed(&self, asked: &proto::Operation) -> Option<Bytes> {
        match &self.code {
            Code::BuiltIn(function) => operation_of(asked, *function).map(|operation| operation.to_bytes()),
            Code::Deployed(deployed) => deployed.call_of(asked, self.function).map(|call| call.to_bytes()),
            // The worker knows the version that its replicas run.
            Code::State(_) => None,
        }
    }

    /// Executes an operation without replicas, and returns its remark, too; `None` if the operation belongs to
    /// another function or module.
    pub(crate) fn execute(&self, asked: &proto::Operation) -> Option<(Answer, Bytes)> {
        match &self.code {
            Code::BuiltIn(function) => {
                operation_of(asked, *function).map(|operation| (operation.execute(), Bytes::new()))
            }
            Code::Deployed(deployed) => {
                let world = deployed.module.sees_the_world().then(here_and_now).unwrap_or_default();
                let _place = deployed.room.enter(&deployed.limits);
                deployed.call_of(asked, self.function).map(|call| deployed.execute(&call, &world))
            }
            // Such functions always have replicas.
            Code::State(_) => None,
        }
    }

    /// The encoded answer to an encoded operation, in a world on which the replicas have agreed, and its remark.
    fn answer_and_remark(&self, operation: &[u8], world: &World) -> (Bytes, Bytes) {
        match &self.code {
            Code::BuiltIn(function) => (answer_of(*function, operation), Bytes::new()),
            Code::Deployed(deployed) => {
                let (answer, log) = match Call::from_bytes(operation) {
                    Some(call) if deployed.is(&call) => deployed.execute(&call, world),
                    _ => (Answer::Invalid, Bytes::new()),
                };
                (answer.to_bytes(), log)
            }
            Code::State(_) => unreachable!("its state is a part of each answer"),
        }
    }
}

fn unusable(spec: &PodSpec, reason: String) -> SpecError {
    SpecError::Module { pod: spec.pod.clone(), function: spec.function.clone(), reason }
}

/// The module of a specification with its bytes and its rule for fuel.
pub(crate) fn module_of(spec: &PodSpec) -> Result<(&ModuleFile, Bytes, Rule), SpecError> {
    let unusable = |reason| unusable(spec, reason);
    let file = spec.module.as_ref().ok_or_else(|| unusable("it is told of none".into()))?;
    // With another one, it would be taken for a liar.
    let rule = Rule::named(&file.engine);
    let rule = rule
        .ok_or_else(|| unusable(format!("its set runs it with {}, which this build lacks", file.engine)))?;
    let bytes = match (&file.received, &file.path) {
        (Some(received), _) => received.clone(),
        (None, Some(path)) => std::fs::read(path).map_err(|error| unusable(error.to_string()))?.into(),
        (None, None) => return Err(unusable("it has not arrived".into())),
    };
    let sha256 = hex::encode(&Sha256::digest(&bytes));
    if sha256 != file.sha256 {
        return Err(unusable(format!("its file has the digest {sha256}, not {}", file.sha256)));
    }
    Ok((file, bytes, rule))
}

fn operation_of(asked: &proto::Operation, function: BuiltIn) -> Option<Operation<'_>> {
    (asked.function == function.name()).then(|| Operation {
        function,
        digits_max: asked.digits_max,
        left: &asked.left,
        right: &asked.right,
    })
}

impl DeployedModule {
    fn call_of<'a>(&'a self, asked: &'a proto::Operation, function: Function) -> Option<Call<'a>> {
        (asked.function == function.name() && asked.module == self.code).then(|| Call {
            module: self.module.digest(),
            environment: self.environment,
            export: &self.export,
            digits_max: asked.digits_max,
            limits: self.limits,
            operands: asked.operands.iter().map(|operand| &**operand).collect(),
        })
    }

    fn is(&self, call: &Call<'_>) -> bool {
        (call.module, call.environment) == (self.module.digest(), self.environment)
            && (call.export, call.limits) == (&*self.export, self.limits)
    }

    /// The answer and the remark are the same on every replica that sees the same world, because functions have no state,
    /// and their fuel is counted.
    fn execute(&self, call: &Call<'_>, world: &World) -> (Answer, Bytes) {
        let executed = execute(&self.module, call, world, Surroundings::default());
        (executed.answer, Spent::default().and(executed.fuel).remark(&executed.log))
    }
}

/// The time and the randomness of this machine.
#[must_use]
pub fn here_and_now() -> World {
    let time = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default().as_nanos();
    World { time: u64::try_from(time).unwrap_or(u64::MAX), seed: SeedRng::from_os().next_seed() }
}

impl Program {
    /// The agreed time of an operation, and a seed that no other operation has: the state counts the calls.
    fn agreed_world(&self, context: &Context, state: &mut State) -> World {
        let Code::Deployed(deployed) = &self.code else { return World::default() };
        if !deployed.module.sees_the_world() {
            return World::default();
        }
        let count = state.page(0).try_into().map_or(0, u64::from_be_bytes) + 1;
        state.write(0, &count.to_be_bytes());
        let seed = Sha256::new_with_prefix(&deployed.salt)
            .chain_update(&deployed.set)
            .chain_update(context.time.to_be_bytes());
        World { time: context.time, seed: seed.chain_update(count.to_be_bytes()).finalize().into() }
    }
}

impl Service for Program {
    fn versions(&self) -> RangeInclusive<u32> {
        0..=self.rules
    }

    fn is_reversible(&self) -> bool {
        matches!(self.code, Code::State(_)) && self.rules < RULES_OF_CHECKPOINTS
    }

    fn migrate(&self, from: u32, _: u32, state: &mut State) {
        if from == 0 {
            StateModule::migrate(state);
        }
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        self.execute_with_remark(context, operation, state).0
    }

    /// The remark has the function's fuel and its log.
    fn execute_with_remark(&self, context: &Context, operation: &[u8], state: &mut State) -> (Bytes, Bytes) {
        if let Code::State(module) = &self.code {
            return module.execute(context, operation, state);
        }
        let _place = self.deployed().map(|deployed| deployed.room.enter_ordered_in_turn(&deployed.limits));
        let world = self.agreed_world(context, state);
        self.answer_and_remark(operation, &world)
    }

    fn read(&self, context: &Context, operation: &[u8], state: &State) -> Result<Bytes, NotReadOnly> {
        self.read_with_remark(context, operation, state).map(|(answer, _)| answer)
    }

    fn read_with_remark(
        &self,
        context: &Context,
        operation: &[u8],
        state: &State,
    ) -> Result<(Bytes, Bytes), NotReadOnly> {
        if let Code::State(module) = &self.code {
            return Ok(module.read(context, operation, state));
        }
        let _place = self.deployed().map(|deployed| deployed.room.enter(&deployed.limits));
        if let Some(deployed) = self.deployed().filter(|_| self.sees_the_world())
            && let Some(call) = Call::from_bytes(operation).filter(|call| deployed.is(call))
        {
            let executed = execute_without_world(&deployed.module, &call).ok_or(NotReadOnly)?;
            return Ok((
                executed.answer.to_bytes(),
                Spent::default().and(executed.fuel).remark(&executed.log),
            ));
        }
        Ok(self.answer_and_remark(operation, &World::default()))
    }

    fn is_quick(&self, operation: &[u8]) -> bool {
        self.is_quick_with(operation.len())
    }

    fn wants_checkpoint(&self, operation: &[u8]) -> bool {
        operation == CHECKPOINT_WANTED && matches!(self.code, Code::State(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_formats::environment::{EnvironmentKey, VariableChanges};

    #[test]
    fn a_pod_with_other_variables_than_its_set_does_not_start() {
        let key = EnvironmentKey::new(b"key");
        let [mine, others] = ["1", "2"].map(|value| {
            let changes = VariableChanges::from([("A".to_owned(), Some(value.to_owned()))]);
            let sealed = key.change("hello", None, &changes).expect("it can be used").expect("there is one");
            key.open(&sealed.digest, &sealed.bytes).expect("the same key")
        });
        let text = r#"(module (import "wasi_snapshot_preview1" "proc_exit" (func (param i32)))
            (memory (export "memory") 1) (func (export "_start")))"#;
        let module = wat::parse_str(text).expect("it is valid");
        let program = |variables: Option<Environment>| {
            let file = ModuleFile {
                sha256: hex::encode(&Sha256::digest(&module)),
                received: Some(module.clone().into()),
                export: "_start".into(),
                engine: quorate_wasm::ENGINE.into(),
                environment: Some(mine.digest()),
                variables,
                ..ModuleFile::default()
            };
            let spec = PodSpec { module: Some(file), ..PodSpec::plain("hello-v1") };
            Program::of(&spec).map(drop).map_err(|error| error.to_string())
        };
        assert_eq!(program(Some(mine.clone())), Ok(()));
        assert!(program(Some(others)).is_err_and(|error| error.contains("its variables have the digest")));
        assert!(program(None).is_err_and(|error| error.contains("have not arrived")));
    }
}
