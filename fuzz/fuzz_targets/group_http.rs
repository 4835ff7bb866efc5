#![no_main]

quorate_fuzz_targets::target!(group_http);
