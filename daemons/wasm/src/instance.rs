//! Instances for calls: a new one for each call, or the same one again if no call can change it.

use crate::{host::Host, limits::CallLimits};
use std::sync::{Mutex, MutexGuard, PoisonError};
use wasmi::{Error, Instance, Linker, Store, Val};
use wasmparser::{BinaryReaderError, Parser, Payload};

/// The function that initialises a module. It runs before each call, if the module has one.
pub(crate) const INITIALIZE: &str = "_initialize";

/// A compiled module with its imports, from which instances are created.
#[derive(Debug)]
pub(crate) struct Compiled {
    pub(crate) module: wasmi::Module,
    linker: Linker<Host>,
    initializes: bool,
    /// Whether a call could change the instance.
    has_state: bool,
    /// The instance of a module that [has no state](has_state), if no call is using it. Creating one takes longer than
    /// many calls, mainly because of its memory.
    kept: Mutex<Option<Running>>,
}

impl Compiled {
    pub(crate) fn new(bytes: &[u8], module: wasmi::Module, linker: Linker<Host>, initializes: bool) -> Self {
        Self { module, linker, initializes, has_state: has_state(bytes), kept: Mutex::default() }
    }

    fn kept(&self) -> MutexGuard<'_, Option<Running>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A module in execution.
#[derive(Debug)]
pub(crate) struct Running {
    pub(crate) store: Store<Host>,
    /// The instance after its creation, and the fuel that was left then.
    started: Option<(Instance, u64)>,
    limits: CallLimits,
}

impl Running {
    /// The instance of an earlier call if it is like a new one, and otherwise one that is created when it runs.
    pub(crate) fn of(compiled: &Compiled, limits: &CallLimits, host: impl FnOnce() -> Host) -> Self {
        let kept = compiled.kept().take_if(|kept| kept.limits == *limits);
        kept.unwrap_or_else(|| {
            let mut store = Store::new(compiled.module.engine(), host());
            store.limiter(|host| &mut host.memory);
            store.set_fuel(limits.fuel).expect("the engine counts fuel");
            Self { store, started: None, limits: *limits }
        })
    }

    /// Calls an export of the module.
    pub(crate) fn call(
        &mut self,
        compiled: &Compiled,
        export: &str,
        operands: &[Val],
        results: &mut [Val],
    ) -> Result<(), Error> {
        let store = &mut self.store;
        let instance = match self.started {
            Some((instance, fuel)) => {
                store.set_fuel(fuel)?;
                instance
            }
            None => {
                let instance = compiled.linker.instantiate_and_start(&mut *store, &compiled.module)?;
                if compiled.initializes {
                    instance.get_typed_func::<(), ()>(&*store, INITIALIZE)?.call(&mut *store, ())?;
                }
                self.started = Some((instance, store.get_fuel()?));
                instance
            }
        };
        let function = instance.get_func(&*store, export).expect("the module has the export");
        function.call(store, operands, results)
    }

    /// Keeps the instance for the next call, after one that returned.
    pub(crate) fn keep(self, compiled: &Compiled) {
        if !compiled.has_state {
            *compiled.kept() = Some(self);
        }
    }
}

/// Whether a valid module contains an instruction that could change its memory, a global variable or a table.
/// Imports can change the memory.
fn has_state(module: &[u8]) -> bool {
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
