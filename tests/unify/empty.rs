//! Lets the tests of all crates share one build of their dependencies.
//!
//! Cargo gives a dependency the features that the selected packages ask for, so each selection would compile it again.
//! This package asks for all features that any test needs, and `tests/steps` adds it to every selection. It has no
//! tests, so it adds nothing to compile.
