//! A deterministic runtime for user functions. It validates and loads a WebAssembly module once, and each call has the
//! same result on every replica.
//!
//! ```
//! use quorate_wasm::{CallLimits, Input, Module, Output};
//!
//! # let bytes = wat::parse_str(r#"(module (func (export "price") (param i64 i64) (result i64)
//! #     (i64.mul (local.get 0) (local.get 1))))"#)?;
//! let module = Module::new(&bytes)?;
//! assert_eq!(module.exports()["price"].to_string(), "(i64, i64) -> i64");
//!
//! let call = module.call("price", Input::Numbers(&[120.into(), 250.into()]), &CallLimits::default());
//! assert_eq!(call.outcome, Ok(Output::Number(30_000.into())));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! A module exports functions of two kinds ([`Signature`]): from numbers to a number, and from bytes to bytes. The
//! second kind reads its input and writes its output through imports of the module `quorate`, with pointers into the
//! memory that the module exports as `memory`:
//!
//! | import | what it does |
//! | --- | --- |
//! | `input(to: i32, capacity: i32) -> i32` | copies at most `capacity` bytes of the input to `to`; returns the length of the whole input |
//! | `output(from: i32, length: i32)` | appends bytes to the output |
//! | `fail(from: i32, length: i32)` | ends the call with a message |
//!
//! If a module imports `input`, each of its functions that has no parameters and returns a number is a function from
//! bytes to a number.
//!
//! A stateful module persists a sorted key-value map of bytes between calls ([`Entries`]). The imports that copy data
//! also copy at most `capacity` bytes. They return the whole length, or −1 if there is no such entry:
//!
//! | import | what it does |
//! | --- | --- |
//! | `get(key: i32, length: i32, to: i32, capacity: i32) -> i32` | copies the value of a key |
//! | `set(key: i32, length: i32, value: i32, length: i32)` | sets the value of a key |
//! | `delete(key: i32, length: i32) -> i32` | removes an entry; returns whether there was one |
//! | `next(key: i32, length: i32, to: i32, capacity: i32) -> i32` | copies the first key after another one |
//! | `previous(key: i32, length: i32, to: i32, capacity: i32) -> i32` | copies the last key before another one |
//! | `caller(to: i32, capacity: i32) -> i32` | copies the name of the caller that made the request |
//! | `request(to: i32, capacity: i32) -> i32` | copies the id of the request |
//!
//! A module can also set alarms (durable timers). When an alarm fires, the platform calls the module's export `_alarm`
//! once ([`Module::ring`]):
//!
//! | import | what it does |
//! | --- | --- |
//! | `set_alarm(name: i32, length: i32, at_ms: i64)` | sets or reschedules an alarm; a time in the past means now |
//! | `get_alarm(name: i32, length: i32, to: i32) -> i32` | copies the eight bytes of its time; returns whether it is set |
//! | `delete_alarm(name: i32, length: i32) -> i32` | removes an alarm; returns whether there was one |
//!
//! In a call of [`Module::handle`], it can send messages and emit events ([`Outgoing`]). Options are pairs of a name and a
//! value, each of which is UTF-8 after its length as a little-endian `u32`:
//!
//! | import | what it does |
//! | --- | --- |
//! | `send(target: i32, length: i32, body: i32, length: i32, options: i32, length: i32, id: i32)` | queues a message, and writes the 36 bytes of its id |
//! | `reply(name: i32, length: i32, to: i32, capacity: i32) -> i32` | in the export `_reply`, copies a field of the reply |
//! | `emit(topic: i32, length: i32, data: i32, length: i32)` | appends an event |
//! | `cursor(to: i32, capacity: i32) -> i32` | copies the position after the last event |
//!
//! Modules can also import WASI (`wasi_snapshot_preview1`). A program (a module with `_start`) is a function from bytes
//! to bytes: it reads standard input and writes standard output. The clock and the random numbers of a call come from
//! its [`World`]. Functions have no access to files or the network. Each call runs in a new instance, or in one that no
//! call can change, so only the state carries over from earlier calls. Every machine meters fuel (the work of a call),
//! memory and recursion in the same way, so a call that reaches a limit does so on all replicas. Only a machine that
//! runs out of memory behaves differently from the others: its process aborts instead of returning a result.
//!
//! A module that exports `_snapshot` is initialised once, when it is loaded. Each call then starts from a snapshot of
//! the initialised instance.
//!
//! An interpreter executes the first calls. With the feature `compiler`, the runtime compiles a heavily used module to
//! machine code, which then takes over, and to which a long call switches. The module
//! [counts its own fuel](Rule::Second), so both engines produce the same outcomes. [`keep_machine_code`] saves the next process
//! the compilation.
//!
//! # Building
//!
//! Don't link optimised dependencies with LTO into a crate that has `opt-level = 0`. On x86-64, the unoptimised code generator of
//! Rust 1.95 then overwrites a register in the interpreter's `extract_mem0`, and the first call crashes. Cargo builds doctests in
//! this way under a profile with LTO, unless `rustdocflags` has `-Copt-level=1`.

mod call;
#[cfg(feature = "compiler")]
mod compiler;
mod complexity;
mod correspondence;
mod data;
mod entries;
mod entry;
mod error;
mod features;
mod host;
mod imports;
mod interpreter;
mod limits;
mod meter;
mod module;
mod outbox;
mod rule;
mod savepoint;
mod sections;
mod signature;
mod snapshot;
mod state;
mod wasi;
mod world;

pub use call::{Call, Handler, Input, Output};
pub use correspondence::{Correspondence, Outgoing, Sent};
pub use entries::{
    ALARM_BYTES_MAX, AlarmChanges, CHANGES_BYTES_MAX, Changes, Entries, KEY_BYTES_MAX, Surroundings,
    VALUE_BYTES_MAX,
};
pub use entry::{ALARM, MIGRATE_STEP, REPLY};
pub use error::{CallError, ModuleError, Trap};
pub use limits::{CallLimits, MODULE_BYTES_MAX};
pub use module::{Module, check_file, keep_machine_code, uses_outbox};
pub use outbox::{MESSAGE_BYTES_MAX, is_topic};
pub use rule::Rule;
pub use signature::{OPERANDS_MAX, Signature, Type};
pub use world::World;

/// The name of the rule of [`Module::new`]. Replicas agree on the used fuel, and on the calls that reach a limit, only if they
/// have the same [`Rule`].
pub const ENGINE: &str = Rule::NEWEST.name();
