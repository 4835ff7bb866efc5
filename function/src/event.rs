//! Events, with which a module tells browsers and services what has happened.
//!
//! An event belongs to the call that emits it: if the call fails, nobody sees it. Clients follow the events as server-sent
//! events. A function that returns its data together with the [`cursor`] lets them continue exactly where the data ends.
//!
//! ```
//! use quorate_function::{event, state, testing};
//!
//! fn sell(seat: &str) {
//!     state::set(seat, "sold");
//!     event::emit("sold", seat);
//! }
//!
//! fn count() -> String {
//!     format!("{} sold until {}", state::entries("").count(), event::cursor())
//! }
//!
//! testing::call(sell, "12a").unwrap();
//! let event = &testing::events()[0];
//! assert_eq!((event.topic.as_str(), event.data.as_str()), ("sold", "12a"));
//! assert_eq!(testing::call(count, "").unwrap(), format!("1 sold until {}", event.cursor));
//! ```
//!
//! A program lets a browser follow its events by responding with an empty body and a header such as
//! `Quorate-Follow: sold, returned`. A module that uses events keeps [state](crate::state).

use crate::host;

/// Appends an event.
///
/// A topic has 1 to 200 bytes without white space, control characters and commas, and is not `*`, `error`, `open` or `reset`.
/// The data has up to 64 KiB and no carriage returns. A call emits and [sends](crate::message) at most 256 times, and
/// `migrate` and `_snapshot` can do neither.
pub fn emit(topic: impl AsRef<str>, data: impl AsRef<str>) {
    host::emit(topic.as_ref(), data.as_ref());
}

/// Returns the position after the last event, including those of this call. It is an opaque text of up to 41 ASCII
/// characters.
#[must_use]
pub fn cursor() -> String {
    String::from_utf8_lossy(&host::cursor()).into_owned()
}
