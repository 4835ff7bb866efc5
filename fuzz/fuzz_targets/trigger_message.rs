#![no_main]

quorate_fuzz_targets::target!(trigger_message);
