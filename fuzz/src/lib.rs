//! Turns a module of `checks/` into a program of libFuzzer.

use quorate_fuzz::harness::mutator;

/// Defines the program of a target. With `fields`, the fuzzer knows that inputs have parts, which may be protobuf.
#[macro_export]
macro_rules! target {
    ($target:ident) => {
        libfuzzer_sys::fuzz_target!(
            // The first input may record runs of the simulator, whose edges must not count as its own.
            init: quorate_fuzz::$target::check(&[0, 1]),
            |input: &[u8]| quorate_fuzz::$target::check(input)
        );
    };
    ($target:ident, fields) => {
        $crate::target!($target);
        libfuzzer_sys::fuzz_mutator!(|room: &mut [u8], length: usize, length_max: usize, seed: u32| {
            $crate::mutate(room, length, seed).min(length_max)
        });
    };
}

/// Changes the input at the beginning of `room`, and returns its new length.
pub fn mutate(room: &mut [u8], length: usize, seed: u32) -> usize {
    let changed = mutator::mutate(&room[..length], seed, |bytes| {
        let (length, length_max) = (bytes.len(), 2 * bytes.len() + 64);
        bytes.resize(length_max, 0);
        let length = libfuzzer_sys::fuzzer_mutate(bytes, length, length_max);
        bytes.truncate(length);
    });
    room.iter_mut().zip(changed).map(|(place, byte)| *place = byte).count()
}
