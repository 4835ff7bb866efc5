#![no_main]

quorate_fuzz_targets::target!(message_target);
