//! The integration tests of the life cycle.

mod simulation;
