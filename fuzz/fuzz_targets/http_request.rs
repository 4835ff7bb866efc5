#![no_main]

quorate_fuzz_targets::target!(http_request);
