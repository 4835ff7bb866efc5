//! A generated module has the same outcome with and without the code that counts, and in the interpreter and as machine code.
//!
//! The input has the choices from which `wasm-smith` generates the module.

use arbitrary::Unstructured;
use quorate_wasm::{Call, CallError, CallLimits, Input, Module, ModuleError, Rule, Signature, Trap};
use wasm_smith::Config;

const LIMITS: CallLimits = CallLimits { fuel: 200_000, memory: 1 << 20, input: 100, output: 1000 };

const IMPORTS: &str = r#"(module
    (import "quorate" "output" (func (param i32 i32)))
    (import "quorate" "get" (func (param i32 i32 i32 i32) (result i32)))
    (import "quorate" "set" (func (param i32 i32 i32 i32)))
    (import "wasi_snapshot_preview1" "random_get" (func (param i32 i32) (result i32))))"#;

const EXPORTS: &str = r#"(module
    (memory (export "memory") 1 20)
    (func (export "a") (param i32 i64 f32 f64) (result i32) unreachable)
    (func (export "b") (param i32 i64 f32 f64) (result i64) unreachable)
    (func (export "c") (param f64 i32) (result f64) unreachable)
    (func (export "d") unreachable))"#;

/// A valid module that follows from some bytes.
fn generated(bytes: &[u8]) -> Option<Vec<u8>> {
    let mut choices = Unstructured::new(bytes);
    let config = Config {
        available_imports: Some(wat::parse_str(IMPORTS).expect("it is a module")),
        disallow_traps: choices.ratio(2, 3).ok()?,
        min_funcs: 3,
        max_funcs: 8,
        min_types: 3,
        max_types: 8,
        max_imports: 3,
        max_instructions: 400,
        max_memories: 0,
        max_table_elements: 100,
        max_globals: 8,
        max_data_segments: 4,
        max_element_segments: 3,
        allow_start_export: false,
        exports: Some(wat::parse_str(EXPORTS).expect("it is a module")),
        compact_imports_enabled: false,
        exceptions_enabled: false,
        gc_enabled: false,
        memory64_enabled: false,
        relaxed_simd_enabled: false,
        simd_enabled: false,
        tail_call_enabled: false,
        threads_enabled: false,
        wide_arithmetic_enabled: false,
        // Machine code has no references to the host's objects, and most modules would have some.
        reference_types_enabled: choices.ratio(1, 4).ok()?,
        ..Config::default()
    };
    Some(wasm_smith::Module::new(config, &mut choices).ok()?.to_bytes())
}

/// Whether a call has reached a limit in which the rules differ.
fn is_at_a_limit(call: &Call) -> bool {
    matches!(call.outcome, Err(CallError::OutOfFuel { .. } | CallError::Trap(Trap::StackOverflow)))
}

/// Checks one input.
pub fn check(bytes: &[u8]) {
    compare(bytes);
}

/// Checks one input, and returns its calls with how many of them machine code has answered.
pub fn compare(bytes: &[u8]) -> (Vec<Call>, u64) {
    let Some(bytes) = generated(bytes) else { return Default::default() };
    let (module, plain) = match (Module::new(&bytes), Module::with_rule(&bytes, Rule::First)) {
        (Ok(module), Ok(plain)) => (module, plain),
        (Err(ModuleError::TooComplex { .. }), _) => return Default::default(),
        (module, plain) => panic!("it is valid: {:?}, {:?}", module.err(), plain.err()),
    };
    #[cfg(feature = "compiler")]
    let (compiled, module) = (Module::new(&bytes).expect("it was accepted before"), module.interpreted());
    #[cfg(feature = "compiler")]
    compiled.compile();

    let mut calls = Vec::new();
    for (name, signature) in module.exports() {
        let numbers: Vec<_> = match signature {
            Signature::Numbers { operands, .. } => {
                [7, -3, 1 << 20, 0].map(Into::into)[..operands.len()].to_vec()
            }
            Signature::Bytes | Signature::Measure { .. } => Vec::new(),
        };
        let input = if numbers.is_empty() { Input::Bytes(b"input") } else { Input::Numbers(&numbers) };
        let (call, uncounted) = (module.call(name, input, &LIMITS), plain.call(name, input, &LIMITS));
        if !is_at_a_limit(&call) && !is_at_a_limit(&uncounted) {
            assert_eq!(Call { fuel: call.fuel, ..uncounted }, call, "{name}");
        }
        for fuel in [LIMITS.fuel, call.fuel, call.fuel.saturating_sub(1), call.fuel / 2] {
            let limits = CallLimits { fuel, ..LIMITS };
            let limited = module.call(name, input, &limits);
            if call.outcome.is_ok() {
                assert_eq!(limited.outcome.is_ok(), fuel >= call.fuel, "{name} with {fuel} units");
            }
            #[cfg(feature = "compiler")]
            assert_eq!(compiled.call(name, input, &limits), limited, "{name} with {fuel} units");
            calls.push(limited);
        }
    }
    #[cfg(feature = "compiler")]
    return (calls, compiled.compiled_calls());
    #[cfg(not(feature = "compiler"))]
    (calls, 0)
}
