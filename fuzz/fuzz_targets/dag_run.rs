#![no_main]

quorate_fuzz_targets::target!(dag_run);
