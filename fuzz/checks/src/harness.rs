//! What several targets need.
//!
//! Values that are made once stand behind functions. The code of a `static LazyLock` would be compiled for every target, even
//! one that never uses it.

pub mod forger;
pub mod input;
pub mod keys;
pub mod memory;
pub mod mutator;
pub mod playback;
pub mod story;
