//! Decides whether and when a module is compiled to machine code.
//!
//! Outcomes don't depend on it, so each process decides for itself. It compiles a module when the interpreter has spent about
//! half as long on it as compiling will take. If a single call takes that long, it waits for the machine code and begins again.
//! Nothing can interrupt the compiler, so it gets only modules whose size bounds its time and memory, and one at a time.
//!
//! A process may keep its machine code in a folder for its successor, whose first call loads it. Processes that run at the same
//! time share none, because a faulty one could then supply the code of the others.

mod code;
mod pool;
mod shelf;

pub(crate) use code::keep_in;

use crate::{
    entry::{Entry, Outcome},
    host::Host,
    meter::{Facts, Metered},
};
use code::Code;
use std::{
    fmt,
    sync::{
        Arc, Mutex, Once, OnceLock, PoisonError,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    thread::{self, JoinHandle},
};

/// The most code that is compiled, and the largest function. The compiler needs up to a kilobyte for each byte of that.
const CODE_BYTES_MAX: usize = 16 << 20;
const FUNCTION_BYTES_MAX: usize = 256 << 10;
/// The most loops inside one another. The time grows with more than the square of their number.
const LOOPS_MAX: usize = 32;
/// The most pairs of basic blocks for a byte of code, and what a small module may have beyond that. A pair takes up to a
/// thirtieth of the time of an ordinary byte, and a value in a block as much as ten pairs.
const PAIRS_OF_BYTE_MAX: u64 = 200;
const PAIRS_ALLOWANCE: u64 = 32 << 20;

/// The fuel that is interpreted in half of the time for compiling a byte.
const FUEL_OF_BYTE: u64 = 400;
/// The fuel that is interpreted in the time for starting the compiler.
const FUEL_OF_START: u64 = 5_000_000;
/// The interpreter sets up this much memory in the time of a unit of fuel.
const MEMORY_OF_UNIT: usize = 16;

/// The compiler's own stack. An overflow would end the process, and pages that it does not reach take no memory.
const STACK_BYTES: usize = 64 << 20;

/// Held while the compiler works.
static TURN: Mutex<()> = Mutex::new(());

/// A module that may be compiled.
pub(crate) struct Compiler {
    /// The metered module, until it is compiled.
    module: Mutex<Vec<u8>>,
    /// The fuel that has been interpreted, and at how much the module is compiled.
    interpreted: AtomicU64,
    pays_at: u64,
    code: OnceLock<Result<Code, &'static str>>,
    /// The look at the disk.
    lookup: Once,
    calls: AtomicU64,
}

impl fmt::Debug for Compiler {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Compiler").field("calls", &self.calls).finish_non_exhaustive()
    }
}

impl Compiler {
    /// Fails with the reason if compiling the module could take too long.
    pub(crate) fn new(Metered { bytes, facts }: Metered) -> Result<Arc<Self>, &'static str> {
        let Facts { code_bytes, function_bytes_max, loops_max, blocks_by_blocks, blocks_by_values, .. } =
            facts;
        let pairs_max = PAIRS_OF_BYTE_MAX * code_bytes as u64 + PAIRS_ALLOWANCE;
        let excesses = [
            (code_bytes > CODE_BYTES_MAX, "it has more than 16 MiB of code"),
            (function_bytes_max > FUNCTION_BYTES_MAX, "one of its functions has more than 256 KiB of code"),
            (loops_max > LOOPS_MAX, "it has loops that are nested more than 32 deep"),
            (blocks_by_blocks + 10 * blocks_by_values > pairs_max, "its functions have too many branches"),
        ];
        if let Some((_, why)) = excesses.into_iter().find(|(is_exceeded, _)| *is_exceeded) {
            return Err(why);
        }
        Ok(Arc::new(Self {
            module: Mutex::new(bytes),
            interpreted: AtomicU64::new(0),
            pays_at: FUEL_OF_START + FUEL_OF_BYTE * code_bytes as u64,
            code: OnceLock::new(),
            lookup: Once::new(),
            calls: AtomicU64::new(0),
        }))
    }

    /// Why compiling has failed, if it has.
    pub(crate) fn failure(&self) -> Option<&'static str> {
        self.code.get()?.as_ref().err().copied()
    }

    /// Compiles the module, or waits for the thread that does. Returns whether there is machine code.
    pub(crate) fn compile(&self) -> bool {
        let compile = || {
            let _turn = TURN.lock().unwrap_or_else(PoisonError::into_inner);
            Code::new(&std::mem::take(&mut *self.module.lock().unwrap_or_else(PoisonError::into_inner)))
        };
        self.code.get_or_init(compile).is_ok()
    }

    /// Loads the machine code if it is on the disk. Only the first call does anything.
    pub(crate) fn load(self: &Arc<Self>) {
        self.lookup.call_once(|| {
            let is_kept = Code::is_kept(&self.module.lock().unwrap_or_else(PoisonError::into_inner));
            if is_kept {
                drop(self.start().map(JoinHandle::join));
            }
        });
    }

    /// The fuel after which an interpreted call is better off waiting for machine code; `None` if the compiler is done.
    pub(crate) fn patience(&self) -> Option<u64> {
        self.code.get().is_none().then_some(self.pays_at)
    }

    /// Compiles the module in a thread of its own. Without a thread, the interpreter goes on.
    pub(crate) fn start(self: &Arc<Self>) -> Option<JoinHandle<bool>> {
        let compiler = Arc::clone(self);
        thread::Builder::new()
            .name("compiler".into())
            .stack_size(STACK_BYTES)
            .spawn(move || compiler.compile())
            .ok()
    }

    /// Notes a call that the interpreter has run, and starts the compiler in the background if that pays.
    pub(crate) fn note(self: &Arc<Self>, host: &Host) {
        let fuel =
            host.used().min(self.pays_at) + ((host.limits.memory - host.memory) / MEMORY_OF_UNIT) as u64;
        let before = self.interpreted.fetch_add(fuel, Relaxed);
        if before < self.pays_at && self.pays_at <= before + fuel {
            self.start();
        }
    }

    /// Runs a call as machine code. `None` leaves it to the interpreter, which needs a new host if this one was used.
    pub(crate) fn run(
        &self,
        host: &mut Host,
        entry: &Entry<'_>,
        renew: impl FnOnce(&mut Host),
    ) -> Option<Outcome> {
        let outcome = self.code.get()?.as_ref().ok()?.run(host, entry);
        if outcome.is_none() {
            renew(host);
        } else if self.calls.fetch_add(1, Relaxed) == 0 {
            tracing::info!(pid = std::process::id(), "machine code has taken over from the interpreter");
        }
        outcome
    }

    /// How many calls the machine code has answered.
    pub(crate) fn calls(&self) -> u64 {
        self.calls.load(Relaxed)
    }
}
