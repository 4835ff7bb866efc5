#![no_main]

quorate_fuzz_targets::target!(wasm_module);
