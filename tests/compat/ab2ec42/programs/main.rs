//! Programs that use what the libraries gained after 4933eaf, up to ab2ec42.
//!
//! They spell out the types of fields, parameters and results, because `cargo-semver-checks` does not compare types.

/// Compiles if each function or constant can be used as this type.
macro_rules! signatures {
    ($($item:path: $type:ty;)*) => {
        $(const _: $type = $item;)*
    };
}

/// Compiles if each field has this type. Unlike a reference, a pointer is not converted through `Deref`.
macro_rules! fields {
    ($($owner:ty { $($field:ident: $type:ty),* })*) => {
        $($(const _: fn(&$owner) -> *const $type = |owner| &raw const owner.$field;)*)*
    };
}

mod dag;
mod function;
mod group;
mod pbft;
mod scaler;

type Checked<T = ()> = Result<T, Box<dyn std::error::Error>>;
