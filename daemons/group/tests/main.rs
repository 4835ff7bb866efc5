//! The tests of groups: the rules without a network, and members in one process. `tests/tests/group.rs` has real processes.

mod calls;
mod directory;
mod first;
mod front;
mod history;
mod liar;
mod parties;
mod table;
mod upgrade;
mod votes;
