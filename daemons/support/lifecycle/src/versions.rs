//! Lets a group continue its state with another version.
//!
//! The worker gets the desired version, and asks its replicas to install it. It reports which version they run, and that one
//! becomes the function's current version.

use crate::{
    action::Action,
    facts::{Facts, Group, Wish},
    record::Stop,
};

pub(crate) fn follow(facts: &Facts) -> Option<Action> {
    let wish = facts.wish().filter(|_| matches!(facts.record.stop, None | Some(Stop::NoState)))?;
    let Some(group) = facts.keeper() else {
        let (current, _) = wish.next.filter(|_| facts.record.next_number == 0 && !facts.is_creating)?;
        return Some(Action::Settle { current, decided: Some(current) }); // there is no state yet
    };
    let install = |(version, is_forced)| Action::Install { group: group.id, version, is_forced };
    if group.is_waiting {
        // Without its state, it could not tell whether the desired version can continue it.
        return (group.version != wish.current).then(|| install((wish.current, false)));
    }
    let asked = group.switch.map(|is_forced| (group.version, is_forced));
    settle(group, wish).or_else(|| wish.next.filter(|next| Some(*next) != asked).map(install))
}

fn settle(group: &Group, wish: &Wish) -> Option<Action> {
    let report = group.report?;
    // The refusal of an ordinary switch says nothing about a forced one.
    let is_answered = |(version, is_forced): &(u32, bool)| {
        *version == group.version
            && group.switch.is_some_and(|asked| asked == *is_forced || !report.has_refused)
    };
    let decided = wish.next.filter(is_answered).map(|(version, _)| version);
    if decided.is_some() || report.is_kept && report.version != wish.current {
        return Some(Action::Settle { current: report.version, decided });
    }
    // A worker that starts later must not try a refused version again.
    let version = if report.is_kept { report.version } else { group.version };
    (group.switch.is_some() || group.version != version).then_some(Action::Pin(group.id, version))
}
