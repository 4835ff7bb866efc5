//! Gives store and journals the same rising number, because an old copy of either looks intact.
//!
//! A new stamp takes three steps, so that a crash between them leaves no false disagreement. The record allows it, each
//! journal gets it, and then the record demands it. The journals of a stopped function are not stamped, so it continues when
//! the right files are back. Those of a sleeping group do not change, so they get one stamp when its members have ended.

use crate::{
    action::Action,
    facts::{Facts, Journal},
    record::{Occasion, Record, Stop},
};

/// A crash leaves no time for a last stamp, so only a copy that is older than this is sure to be recognised then.
const STAMP_EVERY_MS: u64 = 60_000;

/// What stands for every run of the service while a group sleeps.
const AT_REST: u64 = u64::MAX;

pub(crate) fn advance(facts: &Facts) -> Option<Action> {
    let (group, record) = (facts.keeper()?, &facts.record);
    if !facts.reads_journals || !matches!(record.stop, None | Some(Stop::NoState)) {
        return None;
    }
    let stamped = Some(Occasion {
        run: if group.is_at_rest() { AT_REST } else { facts.run },
        group: group.id,
        configuration: group.configuration,
        version: group.version,
        incarnation: group.incarnation,
        epoch: record.epoch,
    });
    let is_old = facts.now_ms.saturating_sub(record.stamp_max) >= STAMP_EVERY_MS && !group.is_at_rest();
    if stamped != record.stamped || is_old {
        let stamp_max = facts.now_ms.max(record.stamp_max + 1);
        return Some(Action::Store(Record { stamped, stamp_max, ..record.clone() }));
    }
    let mut is_everywhere = true;
    for (index, replica) in group.replicas.iter().enumerate() {
        if replica.is_lost() || replica.disk.stamp >= record.stamp_max {
            continue;
        }
        if !replica.disk.is_unwritable && (replica.journal == Journal::None || facts.is_intact(replica.disk))
        {
            return Some(Action::Stamp(group.id, index));
        }
        is_everywhere &= replica.journal == Journal::None;
    }
    let stamp_min = record.stamp_max;
    (is_everywhere && record.stamp_min < stamp_min)
        .then(|| Action::Store(Record { stamp_min, ..record.clone() }))
}
