//! The tests of groups: the rules without a network, and members in one process. `tests/tests/group.rs` has real processes.

mod calls;
mod charter;
mod directory;
mod files;
mod first;
mod front;
mod history;
mod liar;
mod parties;
mod rewound;
mod second;
mod table;
mod upgrade;
mod votes;
