#![no_main]

quorate_fuzz_targets::target!(cgi_response);
