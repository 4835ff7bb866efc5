#![no_main]

quorate_fuzz_targets::target!(pbft_schedule);
