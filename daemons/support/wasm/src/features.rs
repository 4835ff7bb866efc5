//! The features of WebAssembly that functions can use, and the names of the others.

use crate::error::ModuleError;
use wasmparser::{BinaryReaderError, Validator, WasmFeatures};

/// WebAssembly 2.0 without SIMD, and with arithmetic in constants.
pub(crate) const ALLOWED: WasmFeatures =
    WasmFeatures::WASM2.difference(WasmFeatures::SIMD).union(WasmFeatures::EXTENDED_CONST);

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

pub(crate) fn validate(bytes: &[u8]) -> Result<(), ModuleError> {
    Validator::new_with_features(ALLOWED)
        .validate_all(bytes)
        .map(drop)
        .map_err(|error| invalid(bytes, &error))
}

/// Distinguishes modules that need an unavailable feature from damaged ones.
#[cold]
pub(crate) fn invalid(bytes: &[u8], error: &BinaryReaderError) -> ModuleError {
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
