//! Programs that use what the libraries gained after ab2ec42, up to 02d6f6e. `quorate-dag` and `quorate-scaler` gained nothing.
//!
//! They spell out the types of fields, parameters and results, because `cargo-semver-checks` does not compare types.
#![allow(clippy::duplicate_mod, reason = "two crates offer the items in caller.rs")]

/// Compiles if each function or constant can be used as this type.
macro_rules! signatures {
    ($($item:path: $type:ty;)*) => {
        $(const _: $type = $item;)*
    };
}

/// Compiles if each call takes these parameters, and has this result when it is awaited.
macro_rules! awaited {
    ($(($($name:ident: $type:ty),*) => $call:expr => $result:ty;)*) => {
        $(const _: fn($($type),*) = |$($name),*| drop(async { let _result: $result = $call.await; });)*
    };
}

/// Compiles if each field has this type. Unlike a reference, a pointer is not converted through `Deref`.
macro_rules! fields {
    ($($owner:ty { $($field:ident: $type:ty),* })*) => {
        $($(const _: fn(&$owner) -> *const $type = |owner| &raw const owner.$field;)*)*
    };
}

mod function;
mod group;
mod group_client;
mod pbft;

type Checked<T = ()> = Result<T, Box<dyn std::error::Error>>;
