//! Every module is refused, or two calls of each of its functions have the same result within the limits.

use quorate_wasm::{CallError, CallLimits, Input, Module, Signature};

const LIMITS: CallLimits = CallLimits { fuel: 100_000, memory: 4 << 20, input: 100, output: 100 };

/// Checks one input.
pub fn check(bytes: &[u8]) {
    let module = match Module::new(bytes) {
        Ok(module) => module,
        Err(error) => return assert!(!error.to_string().is_empty()),
    };
    let again = Module::new(bytes).expect("it was accepted before");
    for (name, signature) in module.exports() {
        let numbers: Vec<_> = match signature {
            Signature::Numbers { operands, .. } => (1..=operands.len()).map(|n| (n as i64).into()).collect(),
            Signature::Bytes | Signature::Measure { .. } => Vec::new(),
        };
        let input = match signature {
            Signature::Numbers { .. } => Input::Numbers(&numbers),
            Signature::Bytes | Signature::Measure { .. } => Input::Bytes(bytes.get(..100).unwrap_or(bytes)),
        };
        let call = module.call(name, input, &LIMITS);
        assert_eq!(again.call(name, input, &LIMITS), call);
        assert!(call.fuel <= LIMITS.fuel);
        if let Err(error) = call.outcome {
            assert_eq!(CallError::from_bytes(&error.to_bytes()), Some(error));
        }
    }
}
