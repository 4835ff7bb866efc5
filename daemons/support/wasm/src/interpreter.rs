//! Runs calls in wasmi: in a new instance for each call, or in the same one again if no call can change it.

use crate::{
    entry::{Entry, INITIALIZE, Outcome},
    error::{ModuleError, Trap},
    host::{ELEMENT_BYTES, Guest, GuestMemory, Host, MEMORY, Stop},
    imports::Import,
    limits::CallLimits,
    meter::{FUEL, STACK},
    rule::{FRAME_VALUES, FUNCTION_VALUES_MAX, Rule, STACK_VALUES},
};
use std::{
    alloc::Layout,
    sync::{Mutex, MutexGuard, PoisonError},
};
use wasmi::{
    AsContext, AsContextMut, Caller, CompilationMode, Config, Engine, Error, Global, Instance, Linker,
    Memory, ResourceLimiter, Store, TrapCode, Val,
    errors::{ErrorKind, LimiterError, MemoryError, TableError},
};
use wasmparser::{BinaryReaderError, Parser, Payload};

const EXPORTED: &str = "the module has the export";

/// A module with its imports, from which instances are created.
#[derive(Debug)]
pub(crate) struct Interpreter {
    pub(crate) module: wasmi::Module,
    linker: Linker<Data>,
    /// The instance of a module that [has no state](has_state), if no call is using it. Creating one takes longer than
    /// many calls, mainly because of its memory.
    kept: Mutex<Option<Running>>,
}

/// The engine's configuration, which is the same on every replica. It has its own stack, so a deep recursion needs memory
/// but can't overflow that of the thread.
fn config(rule: Rule) -> Config {
    let mut config = Config::default();
    config.ignore_custom_sections(true).allow_start_fn(false).wasm_multi_memory(false).wasm_tail_call(false);
    match rule {
        // Lazy compilation would charge the first call of a function for its compilation.
        Rule::First => config
            .compilation_mode(CompilationMode::Eager)
            .consume_fuel(true)
            .set_max_recursion_depth(10_000)
            .set_max_stack_height(1 << 20),
        // The module was validated, and reaches its own limits long before these.
        Rule::Second | Rule::Third => config
            .compilation_mode(CompilationMode::Lazy)
            .set_max_recursion_depth(2 * (STACK_VALUES / FRAME_VALUES) as usize)
            .set_max_stack_height(4 * size_of::<u64>() * (STACK_VALUES + FUNCTION_VALUES_MAX) as usize),
    };
    config
}

impl Interpreter {
    /// Loads a valid module. For the second rule, it has to be metered.
    pub(crate) fn new(bytes: &[u8], rule: Rule) -> Result<Self, ModuleError> {
        // An engine never releases compiled code, so each module has its own engine.
        let engine = Engine::new(&config(rule));
        let module = wasmi::Module::new(&engine, bytes).map_err(|error| match error.kind() {
            ErrorKind::Translation(_) if has_start(bytes) => ModuleError::Start,
            _ => ModuleError::TooComplex { detail: error.to_string() },
        })?;
        let mut linker = Linker::new(&engine);
        for import in Import::all() {
            let call = move |caller: Caller<'_, Data>, given: &[Val], results: &mut [Val]| {
                call(import, caller, given, results)
            };
            linker
                .func_new(import.module, import.name(), import.ty(), call)
                .expect("each name is defined once");
        }
        Ok(Self { module, linker, kept: Mutex::default() })
    }

    fn kept(&self) -> MutexGuard<'_, Option<Running>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a call of a module that [has no state](has_state), in the instance of an earlier one if there is one.
    pub(crate) fn run_again(&self, host: &mut Host, entry: &Entry<'_>) -> Outcome {
        let kept = self.kept().take_if(|kept| kept.limits == host.limits);
        let mut running = kept.unwrap_or_else(|| Running::new(self, host.limits));
        let outcome = running.run(self, host, entry);
        if outcome.is_ok() {
            *self.kept() = Some(running);
        }
        outcome
    }

    /// Runs a call in a new instance, and returns that, too.
    pub(crate) fn run_new(&self, host: &mut Host, entry: &Entry<'_>) -> (Outcome, Running) {
        let mut running = Running::new(self, host.limits);
        (running.run(self, host, entry), running)
    }
}

fn has_start(bytes: &[u8]) -> bool {
    Parser::new(0).parse_all(bytes).any(|part| matches!(part, Ok(Payload::StartSection { .. })))
}

/// What the store of an instance has.
#[derive(Debug, Default)]
struct Data {
    host: Host,
    memory: Option<Memory>,
    /// The variable with the fuel, if the module counts it. Otherwise the store does.
    fuel: Option<Global>,
    /// Why an import or the limit of memory has ended the call.
    stop: Option<Stop>,
}

/// Lets the host know how much fuel is left.
fn load_fuel(mut store: impl AsContextMut<Data = Data>) {
    let left = match store.as_context().data().fuel {
        Some(fuel) => fuel.get(&store).i64(),
        None => store.as_context().get_fuel().ok().map(u64::cast_signed),
    };
    let mut store = store.as_context_mut();
    let host = &mut store.data_mut().host;
    host.fuel = left.unwrap_or(host.fuel);
}

/// Lets the module have the fuel that the host has left.
fn store_fuel(mut store: impl AsContextMut<Data = Data>) {
    let (fuel, left) = (store.as_context().data().fuel, store.as_context().data().host.fuel);
    match fuel {
        Some(fuel) => fuel.set(store, Val::I64(left)).expect("it has this type"),
        None => store.as_context_mut().set_fuel(left.max(0).cast_unsigned()).expect("the engine counts fuel"),
    }
}

fn call(
    import: Import,
    mut caller: Caller<'_, Data>,
    given: &[Val],
    results: &mut [Val],
) -> Result<(), Error> {
    load_fuel(&mut caller);
    let memory = caller.data().memory.expect("modules without it are refused when they have imports");
    let (memory, data) = memory.data_and_store_mut(&mut caller);
    let given = given.iter().map(|given| match given {
        Val::I32(number) => number.cast_unsigned().into(),
        Val::I64(number) => number.cast_unsigned(),
        _ => unreachable!("all parameters are integers"),
    });
    let result = import.call(&mut Guest { memory: GuestMemory(memory), host: &mut data.host }, given);
    store_fuel(&mut caller);
    match result {
        Ok(result) => results.fill(Val::I32(result)),
        Err(stop) => {
            caller.data_mut().stop = Some(stop);
            return Err(TrapCode::UnreachableCodeReached.into());
        }
    }
    Ok(())
}

/// A module in execution.
#[derive(Debug)]
pub(crate) struct Running {
    store: Store<Data>,
    /// The instance after its creation, and the fuel that was left then.
    started: Option<(Instance, i64)>,
    limits: CallLimits,
}

impl Running {
    fn new(interpreter: &Interpreter, limits: CallLimits) -> Self {
        let mut store = Store::new(interpreter.module.engine(), Data::default());
        store.limiter(|data| data);
        Self { store, started: None, limits }
    }

    fn run(&mut self, interpreter: &Interpreter, host: &mut Host, entry: &Entry<'_>) -> Outcome {
        std::mem::swap(host, &mut self.store.data_mut().host);
        let result = self.call(interpreter, entry);
        load_fuel(&mut self.store);
        std::mem::swap(host, &mut self.store.data_mut().host);
        result.map_err(|error| self.stop(&error, host))
    }

    fn call(&mut self, interpreter: &Interpreter, entry: &Entry<'_>) -> Result<Option<Val>, Error> {
        let store = &mut self.store;
        let (instance, fuel) = match self.started {
            Some(started) => started,
            None => {
                let counts = store.data().host.rule == Rule::First;
                if counts {
                    store_fuel(&mut *store);
                }
                let instance = interpreter.linker.instantiate_and_start(&mut *store, &interpreter.module)?;
                load_fuel(&mut *store);
                store.data_mut().memory = instance.get_memory(&*store, MEMORY);
                store.data_mut().fuel = instance.get_global(&*store, FUEL).filter(|_| !counts);
                *self.started.insert((instance, store.data().host.fuel))
            }
        };
        store.data_mut().host.fuel = fuel;
        store_fuel(&mut *store);
        if entry.initializes {
            instance.get_func(&*store, INITIALIZE).expect(EXPORTED).call(&mut *store, &[], &mut [])?;
        }
        let mut result = entry.returns_number.then_some(Val::I32(0));
        instance.get_func(&*store, entry.export).expect(EXPORTED).call(
            store,
            entry.operands,
            result.as_mut_slice(),
        )?;
        Ok(result)
    }

    #[cold]
    fn stop(&mut self, error: &Error, host: &Host) -> Stop {
        if let Some(stop) = self.store.data_mut().stop.take() {
            return stop;
        }
        let is_metered = host.rule != Rule::First && self.started.is_some();
        match error.as_trap_code() {
            Some(TrapCode::OutOfFuel) => Stop::OutOfFuel,
            Some(TrapCode::OutOfSystemMemory) => no_memory_left(),
            Some(_) if is_metered && self.global(STACK).i32() < Some(0) => Trap::StackOverflow.into(),
            Some(code) => Trap::of(code).expect("growth is limited by the host alone").into(),
            None if is_metered => panic!("the interpreter can't translate a valid function: {error}"),
            // The module was validated before. The only remaining error is a table that is too small for its elements.
            None => Trap::TableOutOfBounds.into(),
        }
    }

    /// An exported global variable, after a call has begun.
    pub(crate) fn global(&self, name: &str) -> Val {
        self.started
            .and_then(|(instance, _)| instance.get_global(&self.store, name))
            .expect(EXPORTED)
            .get(&self.store)
    }

    /// An exported memory, after a call has begun.
    pub(crate) fn memory(&self, name: &str) -> &[u8] {
        let memory = self.started.and_then(|(instance, _)| instance.get_memory(&self.store, name));
        memory.expect(EXPORTED).data(self.store.as_context())
    }
}

impl Data {
    /// If the module exceeds its own declared maximum, only the growth fails, as specified. If it exceeds our
    /// limit, the call ends with an error. Otherwise, the function would handle the failed growth in its own
    /// way and hide the cause.
    fn grow(
        &mut self,
        size: usize,
        grown: usize,
        maximum: Option<usize>,
        unit: usize,
    ) -> Result<bool, LimiterError> {
        if maximum.is_some_and(|maximum| grown > maximum) {
            return Ok(false);
        }
        if self.host.allocate(grown - size, unit) {
            return Ok(true);
        }
        self.stop = Some(Stop::OutOfMemory);
        Err(LimiterError::ResourceLimiterDeniedAllocation)
    }
}

impl ResourceLimiter for Data {
    fn memory_growing(
        &mut self,
        size: usize,
        grown: usize,
        maximum: Option<usize>,
    ) -> Result<bool, LimiterError> {
        self.grow(size, grown, maximum, 1)
    }

    fn table_growing(
        &mut self,
        size: usize,
        grown: usize,
        maximum: Option<usize>,
    ) -> Result<bool, LimiterError> {
        self.grow(size, grown, maximum, ELEMENT_BYTES)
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
fn no_memory_left() -> ! {
    std::alloc::handle_alloc_error(Layout::new::<[u8; 1 << 16]>())
}

/// Whether a valid module contains an instruction that could change its memory, a global variable or a table.
/// Imports can change the memory.
pub(crate) fn has_state(module: &[u8]) -> bool {
    let has_state = || -> Result<bool, BinaryReaderError> {
        for part in Parser::new(0).parse_all(module) {
            match part? {
                Payload::ImportSection(imports) if imports.count() > 0 => return Ok(true),
                Payload::CodeSectionEntry(body) => {
                    for instruction in body.get_operators_reader()?.into_iter_with_offsets() {
                        let (_, at) = instruction?;
                        if !only_reads(&module[at..]) {
                            return Ok(true);
                        }
                    }
                }
                _ => {}
            }
        }
        Ok(false)
    };
    has_state().unwrap_or(true)
}

/// Whether an instruction changes only local variables. Unknown ones count as if they changed more.
fn only_reads(instruction: &[u8]) -> bool {
    match instruction {
        // From control instructions to `global.get`.
        [0x00..=0x23, ..] => true,
        // `table.get`, and loads from the memory.
        [0x25 | 0x28..=0x35, ..] => true,
        // `memory.size`.
        [0x3f, ..] => true,
        // Constants, arithmetic and conversions. The second byte is the number of a saturating conversion.
        [0x41..=0xc4, ..] | [0xfc, 0x00..=0x07, ..] => true,
        _ => false,
    }
}
