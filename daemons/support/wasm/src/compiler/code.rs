//! Runs calls as machine code, which Wasmtime's Cranelift generates.
//!
//! This engine has limits of its own: the thread's stack, and a pool of instances. A call that reaches one is left to the
//! interpreter, which runs it again from its beginning. So is one whose memory or table can't grow, because the specification
//! lets engines differ there.
//!
//! Running a call again is safe, because it changes nothing before it ends. So no limit of this engine can change an
//! outcome.

use crate::{
    entry::{Entry, INITIALIZE, Outcome},
    error::Trap,
    host::{ELEMENT_BYTES, Guest, GuestMemory, Host, MEMORY, Stop},
    imports::Import,
    meter::{FUEL, STACK},
};
use std::sync::LazyLock;
use wasmtime::{
    Caller, Config, Enabled, Engine, Error, Global, Instance, InstancePre, Linker, Memory, Module,
    PoolingAllocationConfig, ResourceLimiter, Store, Val,
};

/// The stack that machine code may use. The calling thread has to have it free.
const STACK_BYTES: usize = 512 << 10;
/// The most calls at once in a process. Each reserves 4 GiB of addresses, so that no access needs a check.
const INSTANCES: u32 = 32;
/// The most elements of a table.
const ELEMENTS: usize = 1 << 17;
/// How much of an instance's memory is reset for the next call. Beyond that, the system takes it back, and has to provide
/// it again. All of it is overwritten, unless Linux can tell which pages were changed.
const RESIDENT_BYTES: (usize, usize) = (256 << 10, 8 << 20);

/// The engine of all modules; `None` if the processor is unknown to it, or the addresses can't be reserved.
static ENGINE: LazyLock<Option<Engine>> = LazyLock::new(|| {
    let knows_changes = PoolingAllocationConfig::is_pagemap_scan_available();
    let mut pool = PoolingAllocationConfig::new();
    pool.total_core_instances(INSTANCES)
        .total_memories(INSTANCES)
        .total_tables(INSTANCES)
        .table_elements(ELEMENTS)
        .max_core_instance_size(4 << 20)
        .pagemap_scan(Enabled::Auto)
        .table_keep_resident(if knows_changes { ELEMENTS * size_of::<usize>() } else { 4096 })
        .linear_memory_keep_resident(if knows_changes { RESIDENT_BYTES.1 } else { RESIDENT_BYTES.0 })
        .max_unused_warm_slots(4);
    let mut config = Config::new();
    config
        .cranelift_nan_canonicalization(true)
        .max_wasm_stack(STACK_BYTES)
        .wasm_backtrace_max_frames(None)
        .generate_address_map(false)
        .native_unwind_info(cfg!(windows))
        .allocation_strategy(pool);
    Engine::new(&config).ok()
});

/// A compiled module with its imports.
pub(super) struct Code(InstancePre<Data>);

/// What the store of an instance has.
#[derive(Default)]
struct Data {
    host: Host,
    memory: Option<Memory>,
    fuel: Option<Global>,
    /// Why an import has ended the call.
    stop: Option<Stop>,
}

impl Code {
    /// Compiles a metered module, or says why that is impossible.
    pub(super) fn new(metered: &[u8]) -> Result<Self, &'static str> {
        let engine = ENGINE.as_ref().ok_or(
            "the compiler can't reserve its virtual memory (`ulimit -v`), or does not support this processor",
        )?;
        Self::compile(engine, metered)
            .ok_or("it has several tables, a very large one, `externref`, or something else that the compiler refuses")
    }

    fn compile(engine: &Engine, metered: &[u8]) -> Option<Self> {
        let module = Module::from_binary(engine, metered).ok()?;
        let mut linker = Linker::new(engine);
        linker.allow_shadowing(true);
        for wanted in module.imports() {
            let import = Import::find(wanted.module(), wanted.name())?;
            let call = move |caller: Caller<'_, Data>, given: &[Val], results: &mut [Val]| {
                call(import, caller, given, results)
            };
            linker.func_new(import.module, import.name(), wanted.ty().func()?.clone(), call).ok()?;
        }
        linker.instantiate_pre(&module).ok().map(Self)
    }

    /// Runs a call in a new instance; `None` if the interpreter has to decide it.
    pub(super) fn run(&self, host: &mut Host, entry: &Entry<'_>) -> Option<Outcome> {
        let mut store =
            Store::new(self.0.module().engine(), Data { host: std::mem::take(host), ..Data::default() });
        store.limiter(|data| data);
        let outcome =
            self.0.instantiate(&mut store).ok().and_then(|instance| run(&mut store, instance, entry));
        *host = store.into_data().host;
        outcome
    }
}

fn run(store: &mut Store<Data>, instance: Instance, entry: &Entry<'_>) -> Option<Outcome> {
    let (fuel, given) = (instance.get_global(&mut *store, FUEL)?, store.data().host.fuel);
    fuel.set(&mut *store, Val::I64(given)).ok()?;
    store.data_mut().fuel = Some(fuel);
    store.data_mut().memory = instance.get_memory(&mut *store, MEMORY);

    let operands: Vec<_> = entry.operands.iter().map(operand).collect::<Option<_>>()?;
    let mut result = entry.returns_number.then_some(Val::I32(0));
    let mut call = |export, operands: &[Val], results: &mut [Val]| {
        instance.get_func(&mut *store, export).expect("the module has the export").call(
            &mut *store,
            operands,
            results,
        )
    };
    let initialized = if entry.initializes { call(INITIALIZE, &[], &mut []) } else { Ok(()) };
    let called = initialized.and_then(|()| call(entry.export, &operands, result.as_mut_slice()));
    store.data_mut().host.fuel = fuel.get(&mut *store).i64()?;
    let Err(error) = called else { return Some(Ok(result.as_ref().and_then(number))) };
    if let Some(stop) = store.data_mut().stop.take() {
        return Some(Err(stop));
    }
    let is_too_deep = instance.get_global(&mut *store, STACK)?.get(&mut *store).i32()? < 0;
    Some(Err(Stop::from(match error.downcast_ref()? {
        wasmtime::Trap::UnreachableCodeReached if is_too_deep => Trap::StackOverflow,
        wasmtime::Trap::UnreachableCodeReached => Trap::Unreachable,
        wasmtime::Trap::MemoryOutOfBounds => Trap::MemoryOutOfBounds,
        wasmtime::Trap::TableOutOfBounds => Trap::TableOutOfBounds,
        wasmtime::Trap::IndirectCallToNull => Trap::IndirectCallToNull,
        wasmtime::Trap::IntegerDivisionByZero => Trap::DivisionByZero,
        wasmtime::Trap::IntegerOverflow => Trap::IntegerOverflow,
        wasmtime::Trap::BadConversionToInteger => Trap::BadConversion,
        wasmtime::Trap::BadSignature => Trap::BadSignature,
        _ => return None,
    })))
}

fn operand(number: &wasmi::Val) -> Option<Val> {
    Some(match number {
        wasmi::Val::I32(number) => Val::I32(*number),
        wasmi::Val::I64(number) => Val::I64(*number),
        wasmi::Val::F32(number) => Val::F32(number.to_bits()),
        wasmi::Val::F64(number) => Val::F64(number.to_bits()),
        _ => return None,
    })
}

fn number(result: &Val) -> Option<wasmi::Val> {
    Some(match *result {
        Val::I32(number) => wasmi::Val::I32(number),
        Val::I64(number) => wasmi::Val::I64(number),
        Val::F32(bits) => wasmi::Val::F32(wasmi::F32::from_bits(bits)),
        Val::F64(bits) => wasmi::Val::F64(wasmi::F64::from_bits(bits)),
        _ => return None,
    })
}

fn call(
    import: Import,
    mut caller: Caller<'_, Data>,
    given: &[Val],
    results: &mut [Val],
) -> Result<(), Error> {
    let (memory, fuel) =
        caller.data().memory.zip(caller.data().fuel).expect("a module with imports exports both");
    let left = fuel.get(&mut caller).unwrap_i64();
    let (memory, Data { host, .. }) = memory.data_and_store_mut(&mut caller);
    host.fuel = left;
    let given = given.iter().map(|given| match given {
        Val::I32(number) => number.cast_unsigned().into(),
        other => other.unwrap_i64().cast_unsigned(),
    });
    let result = import.call(&mut Guest { memory: GuestMemory(memory), host }, given);
    let left = host.fuel;
    fuel.set(&mut caller, Val::I64(left))?;
    match result {
        Ok(result) => results.fill(Val::I32(result)),
        Err(stop) => {
            caller.data_mut().stop = Some(stop);
            return Err(Error::msg("an import has ended the call"));
        }
    }
    Ok(())
}

impl Data {
    fn grow(
        &mut self,
        size: usize,
        grown: usize,
        maximum: Option<usize>,
        unit: usize,
    ) -> Result<bool, Error> {
        let fits = maximum.is_none_or(|maximum| grown <= maximum) && self.host.allocate(grown - size, unit);
        if fits { Ok(true) } else { Err(Error::msg("the interpreter decides")) }
    }
}

impl ResourceLimiter for Data {
    fn memory_growing(&mut self, size: usize, grown: usize, maximum: Option<usize>) -> Result<bool, Error> {
        self.grow(size, grown, maximum, 1)
    }

    fn table_growing(&mut self, size: usize, grown: usize, maximum: Option<usize>) -> Result<bool, Error> {
        self.grow(size, grown, maximum, ELEMENT_BYTES)
    }

    fn memory_grow_failed(&mut self, error: Error) -> Result<(), Error> {
        Err(error)
    }

    fn table_grow_failed(&mut self, error: Error) -> Result<(), Error> {
        Err(error)
    }
}
