//! Validates and compiles modules.

use crate::{
    complexity,
    error::ModuleError,
    host,
    imports::{self, IMPORTS},
    instance::{Compiled, INITIALIZE},
    limits::MODULE_BYTES_MAX,
    signature::Signature,
    wasi,
};
use quorate_dag::normal_name;
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use wasmi::{CompilationMode, Config, Engine, ExternType, Linker, errors::ErrorKind};
use wasmparser::{Parser, Payload, Validator, WasmFeatures};

/// The deepest recursion. The interpreter has its own stack, so a deep recursion needs memory but can't
/// overflow the thread's stack.
const RECURSION_MAX: usize = 10_000;
/// The size of that stack.
const STACK_BYTES_MAX: usize = 1 << 20;

/// A module that has been checked and compiled. [`Module::call`] can run on several threads at once.
#[derive(Debug)]
pub struct Module {
    pub(crate) compiled: Compiled,
    exports: BTreeMap<String, Signature>,
    digest: [u8; 32],
    /// Its environment variables, each with a zero at its end.
    pub(crate) variables: Vec<u8>,
}

impl Module {
    /// Validates and compiles a module in WebAssembly's binary format.
    ///
    /// # Errors
    /// When the module can't be used. The [`ModuleError`] describes the necessary change.
    pub fn new(bytes: &[u8]) -> Result<Self, ModuleError> {
        if bytes.len() > MODULE_BYTES_MAX {
            return Err(ModuleError::TooLarge);
        }
        if !bytes.starts_with(b"\0asm\x01\0\0\0") {
            return Err(ModuleError::NotWebAssembly { found: describe(bytes) });
        }
        // An engine never releases compiled code, so each module has its own engine.
        let engine = Engine::new(&config());
        // The compiler checks each instruction just before it translates it, and panics on some that follow the
        // end of a function. So the whole module is checked first.
        wasmi::Module::validate(&engine, bytes).map_err(|error| refusal(bytes, &error))?;
        complexity::check(bytes)?;
        let module = wasmi::Module::new(&engine, bytes).map_err(|error| refusal(bytes, &error))?;
        check_imports(&module)?;
        let (exports, initializes) = exports(&module)?;
        let mut linker = Linker::new(&engine);
        IMPORTS.iter().for_each(|import| (import.link)(&mut linker));
        if is_for_wasi(&module) {
            wasi::link(&mut linker);
        }

        Ok(Self {
            compiled: Compiled::new(bytes, module, linker, initializes),
            exports,
            digest: Sha256::digest(bytes).into(),
            variables: Vec::new(),
        })
    }

    /// The module with environment variables for all calls: `NAME=value` and a zero for each. Only modules that import
    /// WASI can read them.
    #[must_use]
    pub fn with_variables(self, variables: &[u8]) -> Self {
        Self { variables: variables.to_vec(), ..self }
    }

    /// The functions that can be called. Names with a leading `_` are reserved for compilers and omitted, except for
    /// `_start`, the only function of a program.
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
        keeps_state(&self.compiled.module)
    }

    /// Whether its functions may read environment variables.
    #[must_use]
    pub fn reads_variables(&self) -> bool {
        self.imports(|name| name == "environ_get")
    }

    /// Whether it imports one of these functions of WASI.
    fn imports(&self, is_one: impl Fn(&str) -> bool) -> bool {
        self.compiled.module.imports().any(|import| import.module() == wasi::MODULE && is_one(import.name()))
    }
}

/// The engine's configuration, which is the same on every replica.
fn config() -> Config {
    let mut config = Config::default();
    config
        // Lazy compilation would charge the first call of a function for its compilation.
        .compilation_mode(CompilationMode::Eager)
        .consume_fuel(true)
        .ignore_custom_sections(true)
        .allow_start_fn(false)
        .wasm_multi_memory(false)
        .wasm_tail_call(false)
        .set_max_recursion_depth(RECURSION_MAX)
        .set_max_stack_height(STACK_BYTES_MAX);
    config
}

/// Describes a file that is not a WebAssembly module.
fn describe(bytes: &[u8]) -> &'static str {
    let text = bytes.trim_ascii_start();
    if bytes.is_empty() {
        "empty"
    } else if bytes.starts_with(b"\0asm") {
        "a component, or of another version; functions are core modules"
    } else if text.starts_with(b"(") || text.starts_with(b";;") {
        "its text format; translate it with `wat2wasm` or `wasm-tools parse`"
    } else {
        "something else"
    }
}

const SIMD: &str = "SIMD (simd128)";
const MEMORIES: &str = "several memories (multimemory)";

/// The features of WebAssembly that are not available to functions, with their names in compilers.
const FORBIDDEN: [(WasmFeatures, &str); 13] = [
    (WasmFeatures::SIMD, SIMD),
    (WasmFeatures::RELAXED_SIMD, "relaxed SIMD (relaxed-simd)"),
    (WasmFeatures::THREADS, "threads (atomics)"),
    (WasmFeatures::SHARED_EVERYTHING_THREADS, "shared-everything threads"),
    (WasmFeatures::TAIL_CALL, "tail calls (tail-call)"),
    (WasmFeatures::MULTI_MEMORY, MEMORIES),
    (WasmFeatures::EXCEPTIONS.union(WasmFeatures::LEGACY_EXCEPTIONS), "exceptions (exception-handling)"),
    (WasmFeatures::MEMORY64, "64-bit memories (memory64)"),
    (WasmFeatures::FUNCTION_REFERENCES, "typed function references"),
    (WasmFeatures::GC, "garbage-collected types (gc)"),
    (WasmFeatures::CUSTOM_PAGE_SIZES, "custom page sizes"),
    (WasmFeatures::STACK_SWITCHING, "stack switching"),
    (WasmFeatures::WIDE_ARITHMETIC, "wide arithmetic (wide-arithmetic)"),
];

/// The reason why the engine did not compile a module.
#[cold]
fn refusal(bytes: &[u8], error: &wasmi::Error) -> ModuleError {
    match error.kind() {
        ErrorKind::Wasm(_) => invalid(bytes, error),
        ErrorKind::Translation(_) if has_start(bytes) => ModuleError::Start,
        _ => ModuleError::TooComplex { detail: error.to_string() },
    }
}

/// Distinguishes modules that need an unavailable feature from damaged ones.
fn invalid(bytes: &[u8], error: &wasmi::Error) -> ModuleError {
    let valid_with = |features| Validator::new_with_features(features).validate_all(bytes);
    match valid_with(WasmFeatures::all()) {
        // The parser is built without these instructions.
        Err(error) if error.message().starts_with("unexpected SIMD opcode") => {
            return ModuleError::Feature { features: vec![SIMD] };
        }
        Err(error) => return ModuleError::Invalid { detail: error.to_string() },
        Ok(_) => {}
    }
    let is_used = |feature| valid_with(WasmFeatures::all().difference(feature)).is_err();
    let features: Vec<_> =
        FORBIDDEN.into_iter().filter(|(feature, _)| is_used(*feature)).map(|(_, name)| name).collect();
    if features.is_empty() {
        return ModuleError::Invalid { detail: error.to_string() };
    }
    ModuleError::Feature { features }
}

fn has_start(bytes: &[u8]) -> bool {
    Parser::new(0).parse_all(bytes).any(|part| matches!(part, Ok(Payload::StartSection { .. })))
}

fn check_imports(module: &wasmi::Module) -> Result<(), ModuleError> {
    let of_wasi = || wasi::imports().map(|(name, ty)| (wasi::MODULE, name, ty));
    let available: Vec<_> = imports::types().into_iter().map(|(name, ty)| (host::MODULE, name, ty)).collect();
    let name = |module: &str, name: &str, ty: &ExternType| match ty {
        ExternType::Func(ty) => format!("`{module}.{name}{}`", described(ty)),
        _ => format!("`{module}.{name}`"),
    };
    let known = |import: &wasmi::ImportType<'_>| {
        available.iter().cloned().chain(of_wasi()).any(|(module, name, ty)| {
            (module, name) == (import.module(), import.name()) && import.ty().func() == Some(&ty)
        })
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
        let available = available
            .iter()
            .map(|(module, import, ty)| {
                let ty = if is_wrong(import) { described(ty) } else { String::new() };
                format!("`{module}.{import}{ty}`")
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

fn keeps_state(module: &wasmi::Module) -> bool {
    let is_of_state = |name| IMPORTS.iter().any(|known| known.is_of_state && known.name == name);
    module.imports().any(|import| import.module() == host::MODULE && is_of_state(import.name()))
}

/// The functions that can be called, and whether the module must be initialised first.
fn exports(module: &wasmi::Module) -> Result<(BTreeMap<String, Signature>, bool), ModuleError> {
    let mut exports = BTreeMap::new();
    let mut others = Vec::new();
    let mut initializes = false;
    let input = |import: wasmi::ImportType<'_>| (import.module(), import.name()) == (host::MODULE, "input");
    // The result of such a function can change although it has no operands.
    let is_measure = keeps_state(module) || module.imports().any(input);
    for export in module.exports() {
        let ExternType::Func(ty) = export.ty() else { continue };
        let signature = Signature::of(ty, is_measure);
        if export.name() == wasi::START && signature == Some(Signature::Bytes) && is_for_wasi(module) {
            // A program ends with its only function, so nothing else in it can be called.
            return Ok((BTreeMap::from([(export.name().to_owned(), Signature::Bytes)]), false));
        } else if export.name() == INITIALIZE && signature == Some(Signature::Bytes) {
            initializes = true;
        } else if let Some(signature) = signature.filter(|_| !export.name().starts_with('_')) {
            exports.insert(export.name().to_owned(), signature);
        } else {
            others.push(format!("`{}{}`", export.name(), described(ty)));
        }
    }
    if exports.is_empty() {
        return Err(ModuleError::NoFunction { found: others });
    }
    Ok((exports, initializes))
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
