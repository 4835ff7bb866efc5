//! The life cycle of a function's state, as a state machine without I/O.
//!
//! The cluster service collects the [`Facts`] about one function from its store, its pods and its disks. It asks for the
//! [`next`] action, carries that out, and repeats this until there is none. The machine's only memory is its [`Record`] in the
//! store, so a crash between two actions and a write whose response was lost need no rules of their own.
//!
//! `tests/simulation.rs` checks these invariants:
//!
//! 1. At most one replica group of a state executes calls.
//! 2. A replica that has voted never starts without its journal, or with an older copy of it.
//! 3. At most one reconfiguration is open, and neither a renewal nor an upgrade makes more than f replicas absent.
//! 4. A state that has existed never begins empty. Only an operator or a backup gives it a new group.
//! 5. Journals are deleted only when their successors have the state, or when their function was removed.
//! 6. The current version is one that the replicas have reported.
//! 7. New rules of execution begin only when no member with older ones runs.
//! 8. A group sleeps only if no call can have changed its state since its worker has described it.
//! 9. A group that nobody needs wakes, or takes its state from a backup, only if the machine has room for it. An upgrade
//!    waits for its turn, too.
//! 10. Unless an operator insists, a [recovery] takes the latest state that is left, and never that of another function.
//! 11. A [repair] ends no member that an observer hears, and never takes more than f healthy replicas from a group.
//! 12. Once faults end, the function reaches its size and version, or names why it has stopped, even if it sleeps. A recovery
//!     then works. An idle group ends all its processes, and one that is needed wakes.

mod action;
mod check;
mod facts;
mod groups;
mod members;
mod record;
pub mod recovery;
pub mod repair;
mod sleep;
mod stamps;
mod upgrades;
mod versions;

pub use action::{Action, Cause, Change};
pub use facts::{
    Backup, Deployed, Disk, Facts, Found, Group, Journal, Pod, Process, Replica, Report, Rest, Wish,
};
pub use record::{GroupId, Occasion, Record, Stop};

/// What has to happen now; `None` until the facts change.
#[must_use]
pub fn next(facts: &Facts) -> Option<Action> {
    if facts.deployed == Deployed::Unreadable {
        return check::report(facts);
    }
    // Each rule relies on those before it having nothing to do.
    type Rule = fn(&Facts) -> Option<Action>;
    let always: [Rule; 9] = [
        groups::note,
        groups::retire,
        sleep::wake,
        groups::wind_up,
        check::note_journals,
        check::note_reports,
        check::report,
        groups::begin,
        stamps::advance,
    ];
    let then: &[Rule] = match facts.keeper().map(|keeper| keeper.rest) {
        Some(Rest::Asleep) => &[sleep::end_members],
        Some(Rest::Closed) => &[sleep::begin],
        _ => &[members::run, versions::follow, members::change, upgrades::roll, sleep::close],
    };
    always.iter().chain(then).find_map(|rule| rule(facts))
}
