//! Lets the program and the tests of all crates share one build of their dependencies.
//!
//! Cargo gives a dependency the features that the selected packages ask for, so each selection would compile it again.
//! This package asks for all features that any test needs. It is a default member, and `tests/gate/steps` adds it to every
//! other selection. It has no tests, so it adds nothing to compile. `cargo install` does not select it.
