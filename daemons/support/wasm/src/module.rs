//! Validates and loads modules.

#[cfg(feature = "compiler")]
use crate::compiler::Compiler;
use crate::{
    complexity,
    entry::{ALARM, INITIALIZE, MIGRATE_STEP, REPLY},
    error::ModuleError,
    features, host,
    imports::{Import, SET_ALARM},
    interpreter::{Interpreter, has_state},
    limits::MODULE_BYTES_MAX,
    meter::meter,
    rule::Rule,
    sections::Sections,
    signature::Signature,
    snapshot::{self, PAGE_BYTES, SNAPSHOT},
    wasi,
};
use quorate_dag::normal_name;
use sha2::{Digest, Sha256};
use std::{collections::BTreeMap, io, path::Path};
use wasm_encoder::SectionId;
use wasmi::ExternType;
use wasmparser::{Parser, Payload};

/// A module that has been checked and loaded. [`Module::call`] can run on several threads at once.
#[derive(Debug)]
pub struct Module {
    pub(crate) rule: Rule,
    pub(crate) interpreter: Interpreter,
    #[cfg(feature = "compiler")]
    pub(crate) compiler: Result<std::sync::Arc<Compiler>, &'static str>,
    /// Whether a call could change its instance.
    pub(crate) has_state: bool,
    /// Whether each call begins with `_initialize`.
    pub(crate) initializes: bool,
    has_alarm: bool,
    has_reply: bool,
    has_migration_steps: bool,
    uses_outbox: bool,
    pub(crate) sets_alarms: bool,
    exports: BTreeMap<String, Signature>,
    memory_bytes: u64,
    digest: [u8; 32],
    /// Its environment variables, each with a zero at its end.
    pub(crate) variables: Vec<u8>,
}

impl Module {
    /// Validates and loads a module in WebAssembly's binary format, with the [newest rule](Rule::NEWEST). If it exports
    /// `_snapshot`, this runs that.
    ///
    /// # Errors
    /// When the module can't be used. The [`ModuleError`] describes the necessary change.
    pub fn new(bytes: &[u8]) -> Result<Self, ModuleError> {
        Self::with_rule(bytes, Rule::NEWEST)
    }

    /// Like [`new`](Self::new), with a rule that replicas have agreed on.
    ///
    /// # Errors
    /// When the module can't be used with that rule.
    pub fn with_rule(bytes: &[u8], rule: Rule) -> Result<Self, ModuleError> {
        check_file(bytes, bytes.len() as u64)?;
        complexity::check(bytes)?;
        let mut metered = match rule {
            Rule::First => features::validate(bytes).map(|()| None)?,
            Rule::Second | Rule::Third => Some(meter(bytes)?),
        };
        let mut interpreter =
            Interpreter::new(metered.as_ref().map_or(bytes, |metered| &metered.bytes), rule)?;
        check_imports(&interpreter.module)?;
        let has_all_exports = rule == Rule::Third && keeps_state(&interpreter.module);
        let exports = exports(&interpreter.module, has_all_exports)?;
        let has =
            |name| matches!(interpreter.module.get_export(name), Some(ExternType::Func(ty)) if is_bare(&ty));
        let (has_alarm, has_reply) = (has(ALARM), has(REPLY));
        let has_migration_steps = has_all_exports && has(MIGRATE_STEP);
        let uses_outbox = imported(&interpreter.module).any(Import::is_of_outbox);
        let sets_alarms = imported(&interpreter.module).any(|import| import.name() == SET_ALARM);
        if sets_alarms && !has_alarm {
            return Err(ModuleError::NoAlarm);
        }
        let mut initializes = has(INITIALIZE) && !exports.contains_key(wasi::START);
        if let Some(metered) = metered.as_mut().filter(|_| has(SNAPSHOT)) {
            metered.bytes = snapshot::take(metered, has(INITIALIZE))?;
            (interpreter, initializes) = (Interpreter::new(&metered.bytes, rule)?, false);
        }
        let sections = Sections::of(metered.as_ref().map_or(bytes, |metered| &metered.bytes));
        let memory: Option<wasmparser::MemoryType> = sections.entries(SectionId::Memory).next();
        let tables = sections.entries(SectionId::Table).map(|table: wasmparser::Table<'_>| table.ty.initial);
        let table_bytes = tables.sum::<u64>() * host::ELEMENT_BYTES as u64;
        Ok(Self {
            rule,
            interpreter,
            #[cfg(feature = "compiler")]
            compiler: metered
                .ok_or("its version counts fuel by the first rule, which only the interpreter knows")
                .and_then(Compiler::new),
            has_state: has_state(bytes),
            initializes,
            has_alarm,
            has_reply,
            has_migration_steps,
            uses_outbox,
            sets_alarms,
            exports,
            memory_bytes: memory.map_or(0, |memory| memory.initial * PAGE_BYTES) + table_bytes,
            digest: Sha256::digest(bytes).into(),
            variables: Vec::new(),
        })
    }

    /// The rule by which its calls count fuel.
    #[must_use]
    pub const fn rule(&self) -> Rule {
        self.rule
    }

    /// The oldest rule under which it behaves the same. Replicas of more releases can run it with that one.
    #[must_use]
    pub fn oldest_rule(&self) -> Rule {
        let needs_third =
            self.has_migration_steps || self.exports.contains_key(wasi::START) && self.exports.len() > 1;
        if self.rule == Rule::Third && !needs_third { Rule::Second } else { self.rule }
    }

    /// Why its calls will never run as machine code; `None` if they do, or may later. Some reasons appear only when the
    /// compiler has tried.
    #[must_use]
    pub fn why_interpreted(&self) -> Option<&'static str> {
        #[cfg(feature = "compiler")]
        return self.compiler.as_ref().map_or_else(|why| Some(*why), |compiler| compiler.failure());
        #[cfg(not(feature = "compiler"))]
        Some("the program was built without the cargo feature `compiler`")
    }

    /// The module with environment variables for all calls: `NAME=value` and a zero for each. Only modules that import
    /// WASI can read them.
    #[must_use]
    pub fn with_variables(self, variables: &[u8]) -> Self {
        Self { variables: variables.to_vec(), ..self }
    }

    /// The functions that can be called. Names with a leading `_` are reserved for compilers and omitted, except for
    /// a program's `_start`. A program without state has no other function.
    #[must_use]
    pub const fn exports(&self) -> &BTreeMap<String, Signature> {
        &self.exports
    }

    /// The function with this name, in whichever of its spellings Unicode allows, and its name in the module.
    #[must_use]
    pub fn export(&self, name: &str) -> Option<(&String, &Signature)> {
        let same = || self.exports.iter().find(|(known, _)| normal_name(known) == normal_name(name));
        self.exports.get_key_value(name).or_else(same)
    }

    /// The size of the memory and the tables with which each call begins. Under a lower [limit](crate::CallLimits::memory), all calls fail.
    #[must_use]
    pub const fn memory_bytes(&self) -> u64 {
        self.memory_bytes
    }

    /// The SHA-256 digest of the module's bytes.
    #[must_use]
    pub const fn digest(&self) -> [u8; 32] {
        self.digest
    }

    /// Whether its functions may depend on the time or on random numbers ([`World`](crate::World)).
    #[must_use]
    pub fn sees_the_world(&self) -> bool {
        self.imports(|name| matches!(name, "clock_time_get" | "random_get"))
    }

    /// Whether its functions use state that outlives calls, or ask who called them.
    #[must_use]
    pub fn keeps_state(&self) -> bool {
        keeps_state(&self.interpreter.module)
    }

    /// Whether it exports `_alarm`, which [`ring`](Self::ring) calls.
    #[must_use]
    pub const fn has_alarm(&self) -> bool {
        self.has_alarm
    }

    /// Whether it exports `_reply`, which [`Handler::Reply`](crate::Handler::Reply) calls.
    #[must_use]
    pub const fn has_reply(&self) -> bool {
        self.has_reply
    }

    /// Whether it exports `_migrate_step`, which [`migrate_step`](Self::migrate_step) calls.
    #[must_use]
    pub const fn has_migration_steps(&self) -> bool {
        self.has_migration_steps
    }

    /// Whether it imports a function of messages or events.
    #[must_use]
    pub const fn uses_outbox(&self) -> bool {
        self.uses_outbox
    }

    /// Whether it imports `undo` or `keep`.
    #[must_use]
    pub fn can_undo(&self) -> bool {
        imported(&self.interpreter.module).any(Import::is_of_savepoints)
    }

    /// Whether it imports one of those, `previous`, or a function of alarms, messages or events, which earlier builds refuse.
    #[must_use]
    pub fn has_later_imports(&self) -> bool {
        imported(&self.interpreter.module).any(Import::is_later)
    }

    /// Whether its functions may read environment variables.
    #[must_use]
    pub fn reads_variables(&self) -> bool {
        self.imports(|name| name == "environ_get")
    }

    /// Whether it imports one of these functions of WASI.
    fn imports(&self, is_one: impl Fn(&str) -> bool) -> bool {
        self.interpreter
            .module
            .imports()
            .any(|import| import.module() == wasi::MODULE && is_one(import.name()))
    }
}

#[cfg(feature = "compiler")]
impl Module {
    /// Compiles the module to machine code now, and returns whether that has worked. Without this, a thread in the background
    /// does it as soon as it pays. Modules with the first rule, and those with outsized functions, are only interpreted.
    pub fn compile(&self) -> bool {
        self.compiler.as_ref().is_ok_and(|compiler| compiler.compile())
    }

    /// The module without its compiler, so that all calls are interpreted.
    #[must_use]
    pub fn interpreted(self) -> Self {
        Self { compiler: Err("its compiler was switched off"), ..self }
    }

    /// How many calls its machine code has answered.
    #[must_use]
    pub fn compiled_calls(&self) -> u64 {
        self.compiler.as_ref().map_or(0, |compiler| compiler.calls())
    }
}

/// Lets this process keep the machine code of the last module that it compiles in a folder, up to 64 MiB. If a later process has
/// the same folder and module, its first call loads that code. Damaged code is compiled again. Without the feature `compiler`, this
/// does nothing.
///
/// Whoever can write to the folder can run any code in the process. No two processes may use the folder at once.
///
/// # Errors
/// When the folder can't be created, or the process already has one or has compiled a module.
pub fn keep_machine_code(folder: &Path) -> io::Result<()> {
    #[cfg(feature = "compiler")]
    return crate::compiler::keep_in(folder);
    #[cfg(not(feature = "compiler"))]
    Ok(_ = folder)
}

/// Like [`Module::uses_outbox`], but it reads only the imports. So it is quick, and says nothing about whether the module is valid.
#[must_use]
pub fn uses_outbox(module: &[u8]) -> bool {
    let imports = Parser::new(0).parse_all(module).map_while(Result::ok).find_map(|part| match part {
        Payload::ImportSection(imports) => Some(imports),
        _ => None,
    });
    let imports = imports.into_iter().flatten().map_while(Result::ok);
    imports.filter_map(|import| Import::find(import.module, import.name)).any(Import::is_of_outbox)
}

/// Refuses a file by its first eight bytes and its size, so that the rest need not be read.
///
/// # Errors
/// When it is no module, or too large.
pub fn check_file(beginning: &[u8], bytes: u64) -> Result<(), ModuleError> {
    if bytes > MODULE_BYTES_MAX as u64 && !is_component(beginning) {
        Err(ModuleError::TooLarge)
    } else if beginning.starts_with(b"\0asm\x01\0\0\0") {
        Ok(())
    } else {
        Err(ModuleError::NotWebAssembly { found: describe(beginning) })
    }
}

/// The version in the header of a component is followed by the number of its layer.
fn is_component(bytes: &[u8]) -> bool {
    matches!(bytes, [0, b'a', b's', b'm', _, _, 1, 0, ..])
}

/// Describes a file that is not a WebAssembly module.
fn describe(bytes: &[u8]) -> &'static str {
    let text = bytes.trim_ascii_start();
    if bytes.is_empty() {
        "empty"
    } else if is_component(bytes) {
        "a component; compile it to a core module, for wasm32-wasip1 and not wasm32-wasip2"
    } else if text.starts_with(b"(") || text.starts_with(b";;") {
        "its text format; translate it with `wat2wasm` or `wasm-tools parse`"
    } else {
        "something else"
    }
}

fn check_imports(module: &wasmi::Module) -> Result<(), ModuleError> {
    let name = |module: &str, name: &str, ty: &ExternType| match ty {
        ExternType::Func(ty) => format!("`{module}.{name}{}`", described(ty)),
        _ => format!("`{module}.{name}`"),
    };
    let known = |import: &wasmi::ImportType<'_>| {
        Import::find(import.module(), import.name())
            .is_some_and(|known| import.ty().func() == Some(&known.ty()))
    };
    let unknown: Vec<_> = module
        .imports()
        .filter(|import| !known(import))
        .map(|import| name(import.module(), import.name(), import.ty()))
        .collect();
    if !unknown.is_empty() {
        // Types only help where one is wrong.
        let is_wrong = |name: &str| {
            let mut imports = module.imports();
            imports.any(|import| (import.module(), import.name()) == (host::MODULE, name) && !known(&import))
        };
        let available = Import::all()
            .filter(|import| import.module == host::MODULE)
            .map(|import| {
                let ty = if is_wrong(import.name()) { described(&import.ty()) } else { String::new() };
                format!("`{}.{}{ty}`", import.module, import.name())
            })
            .chain([format!("the functions of `{}`", wasi::MODULE)])
            .collect();
        return Err(ModuleError::Import { imports: unknown, available });
    }
    let has_memory = matches!(module.get_export(host::MEMORY), Some(ExternType::Memory(_)));
    if module.imports().len() > 0 && !has_memory {
        return Err(ModuleError::NoMemory);
    }
    Ok(())
}

fn is_for_wasi(module: &wasmi::Module) -> bool {
    module.imports().any(|import| import.module() == wasi::MODULE)
}

fn imported(module: &wasmi::Module) -> impl Iterator<Item = Import> {
    module.imports().filter_map(|import| Import::find(import.module(), import.name()))
}

fn keeps_state(module: &wasmi::Module) -> bool {
    imported(module).any(Import::is_of_state)
}

fn is_bare(ty: &wasmi::FuncType) -> bool {
    ty.params().is_empty() && ty.results().is_empty()
}

/// The functions that can be called. Unless it `has_all` of them, a program has only `_start`.
fn exports(module: &wasmi::Module, has_all: bool) -> Result<BTreeMap<String, Signature>, ModuleError> {
    let mut exports = BTreeMap::new();
    let mut others = Vec::new();
    let input = |import: wasmi::ImportType<'_>| (import.module(), import.name()) == (host::MODULE, "input");
    // The result of such a function can change although it has no operands.
    let is_measure = keeps_state(module) || module.imports().any(input);
    for export in module.exports() {
        let ExternType::Func(ty) = export.ty() else { continue };
        if export.name() == wasi::START && is_bare(ty) && is_for_wasi(module) {
            exports.insert(export.name().to_owned(), Signature::Bytes);
        } else if let Some(signature) =
            Signature::of(ty, is_measure).filter(|_| !export.name().starts_with('_'))
        {
            exports.insert(export.name().to_owned(), signature);
        } else if !(is_bare(ty)
            && [INITIALIZE, SNAPSHOT, ALARM, REPLY, MIGRATE_STEP].contains(&export.name()))
        {
            others.push(format!("`{}{}`", export.name(), described(ty)));
        }
    }
    if !has_all && exports.contains_key(wasi::START) {
        exports.retain(|name, _| name == wasi::START);
    }
    if exports.is_empty() {
        return Err(ModuleError::NoFunction { found: others });
    }
    Ok(exports)
}

/// Formats a type: `(i32, i32) -> i32`, or `(i32)` without a result.
fn described(ty: &wasmi::FuncType) -> String {
    let types = |types: &[wasmi::ValType]| {
        let names: Vec<_> = types.iter().map(|ty| format!("{ty:?}").to_lowercase()).collect();
        names.join(", ")
    };
    match ty.results() {
        [] => format!("({})", types(ty.params())),
        [result] => format!("({}) -> {}", types(ty.params()), types(&[*result])),
        results => format!("({}) -> ({})", types(ty.params()), types(results)),
    }
}
