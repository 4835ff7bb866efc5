//! The linker refuses a component, or links it into the same module each time.

use quorate_link::link;
use std::sync::LazyLock;

static GLUE: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let text = r##"(module
        (memory (export "memory") (import "component" "memory") 0)
        (func (export "run") (import "component" "run") (result i32))
        (func (export "#missing") (import "quorate" "fail") (param i32 i32))
        (func (export "a:b/c#twice") (param i32) (result i32) (local.get 0)))"##;
    wat::parse_str(text).expect("it is a module")
});

/// Checks one input as a component, and as the image of its memory.
pub fn check(bytes: &[u8]) {
    let Ok(module) = link(bytes, &GLUE, None) else { return };
    assert_eq!(link(bytes, &GLUE, None).ok(), Some(module), "builds are reproducible");
    link(bytes, &GLUE, Some(bytes)).expect("any image fits");
}

#[test]
fn the_corpus_has_a_component_that_links() {
    link(include_bytes!("../../corpus/link_component/shared-library"), &GLUE, None)
        .expect("it fits the glue");
}
