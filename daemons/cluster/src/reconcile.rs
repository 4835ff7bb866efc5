//! Computes the changes that lead from the existing sets to the desired number.

use quorate_formats::{function::Function, group::set_number};
use quorate_records::set::{SetRecord, SetState};
use std::collections::{BTreeMap, BTreeSet};

/// A change to the worker sets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// Creates a set.
    Create {
        /// The function.
        function: Function,
        /// The smallest free name.
        name: String,
    },
    /// Drains a set, so that it is removed after its operations have finished.
    Drain {
        /// The set.
        name: String,
    },
}

/// Compares the existing sets and those that are being created with the desired number.
///
/// Sets that are not ready are removed first, then the newest ones. A set that is being created can't be
/// removed yet. The others stay until it exists, so that it is the one to be removed. Sets that are to be
/// replaced don't count, and are removed as soon as the desired number of other sets is ready. Sets with state follow their life cycle instead.
pub fn reconcile(
    sets: &BTreeMap<String, SetRecord>,
    replaced: &BTreeSet<String>,
    making: &BTreeMap<String, Function>,
    desired: &BTreeMap<Function, u32>,
) -> Vec<Change> {
    let mut changes = Vec::new();
    let there = sets.values().map(|set| set.function);
    let functions: BTreeSet<Function> = there.chain(desired.keys().copied()).collect();
    for function in functions.into_iter().filter(|function| !function.keeps_state()) {
        let wanted = desired.get(&function).copied().unwrap_or(0) as usize;
        let being_made = making.values().filter(|of| **of == function).count();
        let there = sets.values().filter(|set| set.function == function && set.state != SetState::Draining);
        let (going, mut staying): (Vec<_>, Vec<_>) = there.partition(|set| replaced.contains(&set.name));
        staying.sort_by_key(|set| (set.state == SetState::Ready, std::cmp::Reverse(set_number(&set.name))));
        let have = staying.len() + being_made;
        let free = (0..).map(|n| format!("{}-{n}", function.name()));
        let free = free.filter(|name| !replaced.contains(name));

        let free = free.filter(|name| !sets.contains_key(name) && !making.contains_key(name));
        changes.extend(free.take(wanted.saturating_sub(have)).map(|name| Change::Create { function, name }));
        let serving = staying.iter().filter(|set| set.state == SetState::Ready).count();

        let gone = going.into_iter().filter(|_| serving >= wanted);
        let surplus = staying.len().saturating_sub(wanted);
        let surplus = staying.into_iter().take(surplus);
        changes.extend(surplus.chain(gone).map(|set| Change::Drain { name: set.name.clone() }));
    }
    changes
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_config::Replication;
    use quorate_records::set::MemberState;

    fn set(name: &str, state: SetState) -> SetRecord {
        let function = Function::from_name(name.split('-').next().unwrap()).unwrap();
        let mut set = SetRecord::new(name, function, Replication::None);
        (set.state, set.worker.state) = (state, MemberState::Ready);
        set
    }

    fn add() -> Function {
        quorate_dag::BuiltIn::Add.into()
    }

    fn check(sets: &[(&str, SetState)], making: &[&str], wanted: u32, expect: &[&str]) {
        check_with(sets, &[], making, wanted, expect);
    }

    fn check_with(
        sets: &[(&str, SetState)],
        replaced: &[&str],
        making: &[&str],
        wanted: u32,
        expect: &[&str],
    ) {
        let replaced = replaced.iter().map(|name| (*name).into()).collect();
        let sets = sets.iter().map(|(name, state)| ((*name).into(), set(name, *state))).collect();
        let making = making.iter().map(|name| ((*name).into(), add())).collect();
        let desired = [(add(), wanted)].into();
        let changes: Vec<_> = reconcile(&sets, &replaced, &making, &desired)
            .into_iter()
            .map(|change| match change {
                Change::Create { name, .. } => format!("+{name}"),
                Change::Drain { name } => format!("-{name}"),
            })
            .collect();
        assert_eq!(changes, expect);
    }

    #[test]
    fn the_desired_number_of_sets_needs_no_change() {
        check(&[("add-0", SetState::Ready)], &[], 1, &[]);
        check(&[], &["add-0"], 1, &[]);
        check(&[], &[], 0, &[]);
    }

    #[test]
    fn new_sets_have_the_smallest_free_names() {
        check(&[("add-1", SetState::Ready)], &["add-0"], 4, &["+add-2", "+add-3"]);
        check(&[("add-0", SetState::Draining)], &[], 1, &["+add-1"]);
    }

    #[test]
    fn a_paused_set_counts_until_it_is_replaced() {
        check(&[("add-0", SetState::Paused)], &[], 1, &[]);
    }

    #[test]
    fn sets_that_are_not_ready_are_removed_first_then_the_newest() {
        let sets = [
            ("add-0", SetState::Starting),
            ("add-2", SetState::Ready),
            ("add-10", SetState::Ready),
            ("add-1", SetState::Ready),
        ];
        check(&sets, &[], 2, &["-add-0", "-add-10"]);
    }

    #[test]
    fn the_only_ready_set_is_not_removed_in_favour_of_an_unfinished_one() {
        check(&[("add-0", SetState::Ready)], &["add-1"], 1, &[]);
        check(&[("add-0", SetState::Ready), ("add-1", SetState::Starting)], &[], 1, &["-add-1"]);
    }

    #[test]
    fn replaced_sets_stay_until_others_are_ready_and_their_names_stay_reserved() {
        let ready = ("add-0", SetState::Ready);
        check_with(&[ready], &["add-0"], &[], 1, &["+add-1"]);
        check_with(&[ready], &["add-0"], &["add-1"], 1, &[]);
        check_with(&[ready, ("add-1", SetState::Starting)], &["add-0"], &[], 1, &[]);
        check_with(&[ready, ("add-1", SetState::Ready)], &["add-0"], &[], 1, &["-add-0"]);
        check_with(&[("add-1", SetState::Ready)], &["add-0"], &[], 2, &["+add-2"]);
        check_with(&[ready], &["add-0"], &[], 0, &["-add-0"]);
        check_with(&[("add-0", SetState::Draining)], &["add-0"], &[], 1, &["+add-1"]);
    }

    #[test]
    fn other_functions_are_not_affected() {
        check(&[("mul-0", SetState::Ready)], &[], 0, &["-mul-0"]);
        check(&[("mul-0", SetState::Draining)], &[], 0, &[]);
    }
}
