//! Programs that were written for an earlier version must compile and work with this one. They consist of
//! that version's examples and the code on its pages. Each version has a folder, which is named after its
//! commit and never changes. It contains data that the version stored, which `tests/tests/stored.rs` opens.
//! All keys and tokens in it were made for these tests and protect nothing.

#[cfg(test)]
mod enums;

#[cfg(doctest)]
#[doc = include_str!("../4933eaf/pages/quorate.md")]
struct Quorate;

#[cfg(doctest)]
#[doc = include_str!("../4933eaf/pages/pbft.md")]
struct Pbft;

#[cfg(doctest)]
#[doc = include_str!("../4933eaf/pages/dag.md")]
struct Dag;

#[cfg(doctest)]
#[doc = include_str!("../4933eaf/pages/scaler.md")]
struct Scaler;
