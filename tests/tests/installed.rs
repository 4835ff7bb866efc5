//! The tested program is the one that `cargo run` builds.

/// Tests build the consensus crate with a simulator, forgeable keys and deliberate errors, which must not be
/// in the program.
#[test]
fn the_program_is_built_without_the_simulator() {
    let program = std::fs::read(quorate_tests::binary()).expect("it was just built");
    let has = |path: &str| memchr::memmem::find(&program, path.as_bytes()).is_some();
    // Module paths as they appear in mangled function names.
    assert!(has("12quorate_pbft7replica"), "its functions have no names");
    for path in ["12quorate_pbft3sim", "12quorate_pbft6crypto4fast", "12quorate_pbft8mutation6switch"] {
        assert!(!has(path), "{path}");
    }
}
