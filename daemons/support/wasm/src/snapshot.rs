//! Initialises a module once, and writes a module that begins where that has ended.

use crate::{
    data::Segments,
    entry::{Entry, reason},
    error::ModuleError,
    host::Host,
    interpreter::Interpreter,
    limits::CallLimits,
    meter::Metered,
    rule::Rule,
    sections::Sections,
    world::World,
};
use wasm_encoder::{
    ConstExpr, ExportKind, ExportSection, GlobalSection, GlobalType, Ieee32, Ieee64, MemorySection,
    MemoryType, SectionId, ValType,
};
use wasmi::Val;
use wasmparser::Global;

/// The export that asks for a snapshot, and that runs before it.
pub(crate) const SNAPSHOT: &str = "_snapshot";

const MEMORY: &str = "quorate:memory";
pub(crate) const PAGE_BYTES: u64 = 1 << 16;

/// The runtime of Go takes the time 0 for a broken clock.
const WORLD: World = World { time: 1_000_000_000, seed: [0; 32] };
/// These belong to the rule, and don't follow the defaults of calls.
const LIMITS: CallLimits = CallLimits { fuel: 500_000_000, memory: 64 << 20, input: 0, output: 0 };

/// Runs `_initialize` if the module `initializes`, and then `_snapshot`.
pub(crate) fn take(module: &Metered, initializes: bool) -> Result<Vec<u8>, ModuleError> {
    let refused = |detail: &str| ModuleError::Snapshot { detail: detail.to_owned() };
    if module.facts.names_data || module.facts.changes_tables {
        return Err(refused("its code changes tables or uses passive data, and a snapshot has neither"));
    }
    let mut sections = Sections::of(&module.bytes);
    let globals: Vec<_> =
        sections.entries(SectionId::Global).map(|global: Global<'_>| global.ty.mutable).collect();
    let memory: Option<wasmparser::MemoryType> = sections.entries(SectionId::Memory).next();

    let name = |index: u32| format!("quorate:global:{index}");
    let mut exports = ExportSection::new();
    (0..).zip(&globals).for_each(|(index, _)| _ = exports.export(&name(index), ExportKind::Global, index));
    memory.iter().for_each(|_| _ = exports.export(MEMORY, ExportKind::Memory, 0));
    let mut open = sections.clone();
    open.append(&exports);
    let interpreter = Interpreter::new(&open.into_module(), Rule::Second)?;

    let mut host = Host::new(Rule::Second, LIMITS, WORLD);
    let entry = Entry { initializes, export: SNAPSHOT, operands: &[], returns_number: false };
    let (outcome, instance) = interpreter.run_new(&mut host, &entry);
    if let Err(stop) = outcome {
        let log = String::from_utf8_lossy(&host.log);
        let wrote =
            if log.trim().is_empty() { String::new() } else { format!("; it wrote {:.300?}", log.trim()) };
        let reason = reason(stop, &host);
        let is_limit = matches!(reason.as_str(), "out-of-fuel" | "out-of-memory");
        let fixed = if is_limit { ", the limit of all snapshots, so leave more to the calls" } else { "" };
        return Err(refused(&format!("{reason}{fixed}{wrote}")));
    }
    if !host.state.changes.is_empty() {
        return Err(refused("it has changed the state, which only calls can"));
    }

    let mut frozen = GlobalSection::new();
    for (index, mutable) in (0..).zip(globals) {
        let (val_type, value) = match instance.global(&name(index)) {
            Val::I32(number) => (ValType::I32, ConstExpr::i32_const(number)),
            Val::I64(number) => (ValType::I64, ConstExpr::i64_const(number)),
            Val::F32(number) => (ValType::F32, ConstExpr::f32_const(Ieee32::new(number.to_bits()))),
            Val::F64(number) => (ValType::F64, ConstExpr::f64_const(Ieee64::new(number.to_bits()))),
            _ => return Err(refused("a global variable is a reference, and a snapshot has only numbers")),
        };
        frozen.global(GlobalType { val_type, mutable, shared: false }, &value);
    }
    sections.replace(&frozen);
    if let Some(wasmparser::MemoryType { maximum, .. }) = memory {
        let image = instance.memory(MEMORY);
        let minimum = image.len() as u64 / PAGE_BYTES;
        let ty = MemoryType { minimum, maximum, memory64: false, shared: false, page_size_log2: None };
        sections.replace(MemorySection::new().memory(ty));
        Segments::of_image(image).write(&mut sections);
    }
    Ok(sections.into_module())
}
