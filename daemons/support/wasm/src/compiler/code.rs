//! Runs calls as machine code, which Wasmtime's Cranelift generates.
//!
//! This engine has limits of its own: the thread's stack, and a pool of instances. A call that reaches one is left to the
//! interpreter, which runs it again from its beginning. So is one whose memory or table can't grow, because the specification
//! lets engines differ there.
//!
//! Running a call again is safe, because it changes nothing before it ends. So no limit of this engine can change an
//! outcome.

use super::{
    pool::Pool,
    shelf::{Refusal, Shelf},
};
use crate::{
    entry::{Entry, INITIALIZE, Outcome},
    error::Trap,
    host::{ELEMENT_BYTES, Guest, GuestMemory, Host, MEMORY, Stop},
    imports::Import,
    meter::{FUEL, STACK},
};
use std::{
    io,
    path::Path,
    sync::{LazyLock, OnceLock},
    time::Instant,
};
use wasmtime::{
    Caller, Error, Global, Instance, InstancePre, Linker, Memory, Module, ResourceLimiter, Store, Val,
};

/// Where this process keeps machine code. That is decided before the engine exists.
static SHELF: OnceLock<Option<Shelf>> = OnceLock::new();
static POOL: LazyLock<Option<Pool>> =
    LazyLock::new(|| Pool::new(SHELF.get_or_init(|| None).as_ref().map(Shelf::cache)));

fn shelf() -> Option<&'static Shelf> {
    SHELF.get()?.as_ref()
}

pub(crate) fn keep_in(folder: &Path) -> io::Result<()> {
    SHELF
        .set(Some(Shelf::open(folder)?))
        .map_err(|_| io::Error::other("this process has chosen a folder, or has compiled without one"))
}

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
    /// Whether the code of a metered module is on the disk.
    pub(super) fn is_kept(metered: &[u8]) -> bool {
        let shelf = shelf().filter(|shelf| shelf.is_sealed());
        shelf.is_some_and(|shelf| POOL.as_ref().is_some_and(|pool| shelf.has(&pool.engine, metered)))
    }

    /// Loads or compiles a metered module, or says why that is impossible. Only one thread at a time may call this.
    pub(super) fn new(metered: &[u8]) -> Result<Self, &'static str> {
        const REFUSED: &str = "it has several tables, a very large one, `externref`, or something else that the compiler refuses";
        let Pool { engine, .. } = POOL.as_ref().ok_or(
            "the compiler can't reserve its virtual memory (`ulimit -v`), or does not support this processor",
        )?;
        let module = match shelf() {
            Some(shelf) => shelf.compile(engine, metered),
            None => Module::from_binary(engine, metered).map_err(|_| Refusal::Module),
        };
        match module {
            Ok(module) => Self::link(&module).ok_or(REFUSED),
            Err(Refusal::Module) => Err(REFUSED),
            Err(Refusal::Folder(error)) => {
                tracing::warn!(%error, "can't empty the folder for machine code");
                Err("the folder `code` of its replica can't be emptied")
            }
        }
    }

    fn link(module: &Module) -> Option<Self> {
        let mut linker = Linker::new(module.engine());
        linker.allow_shadowing(true);
        for wanted in module.imports() {
            let import = Import::find(wanted.module(), wanted.name())?;
            let call = move |caller: Caller<'_, Data>, given: &[Val], results: &mut [Val]| {
                call(import, caller, given, results)
            };
            linker.func_new(import.module, import.name(), wanted.ty().func()?.clone(), call).ok()?;
        }
        linker.instantiate_pre(module).ok().map(Self)
    }

    /// Runs a call in a new instance; `None` if the interpreter has to decide it.
    pub(super) fn run(&self, host: &mut Host, entry: &Entry<'_>) -> Option<Outcome> {
        let mut store =
            Store::new(self.0.module().engine(), Data { host: std::mem::take(host), ..Data::default() });
        store.limiter(|data| data);
        let began = Instant::now();
        let outcome =
            self.0.instantiate(&mut store).ok().and_then(|instance| run(&mut store, instance, entry));
        let ended = Instant::now();
        *host = store.into_data().host;
        POOL.as_ref().expect("the code is that of its engine").note(ended - began, ended.elapsed());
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
