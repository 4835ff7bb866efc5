//! Decides whether the messages of a call have room, and so which messages wait for which.
//!
//! *Reminders*, the messages that were sent with a later time, have a budget of their own. All others share the second one.
//!
//! A call that a message or its reply makes may overdraw a lane that is no fuller than the message's own. So a lane only ever waits
//! for a fuller one, and no cycle of lanes can wait for itself. It may also go a little beyond its own lane's fill, because two equally
//! full lanes in a cycle would otherwise take turns with single messages.

use super::mail::{Mail, lane_bytes_max, outbox_bytes_max};
use quorate_formats::state::outbox::{ALARMS, FILL_MAX, Load, fill_of};
use quorate_pbft::State;
use std::collections::BTreeMap;

/// How many times its limit an overdrawn lane or outbox may take.
const OVERDRAFT: u64 = 2;

/// The fill to which a message may bring any lane if its own has this one. Along a chain of lanes, it stays below one and a half
/// times the limit.
const fn leeway(fill: u64) -> u64 {
    fill + (FILL_MAX * 3 / 2).saturating_sub(fill) / 4
}

pub(super) struct Budgets {
    pub(super) reminders: Budget,
    /// That of the messages and dead letters that are no reminders. Failed alarms leave them their room.
    pub(super) others: Budget,
}

/// What the messages of one kind take.
#[derive(Clone)]
pub(super) struct Budget {
    lanes: BTreeMap<String, u64>,
    all: u64,
    lane_max: u64,
    all_max: u64,
}

/// The lane of the message that has made a call, or whose reply has.
#[derive(Clone, Copy)]
pub(super) enum Source<'a> {
    Own(&'a str),
    /// One of another function, with its [fill](fill_of).
    Foreign(u64),
}

/// Whether a call can send its messages to a lane.
pub(super) enum Room {
    Enough,
    /// Not until the lane has drained.
    Later(String),
    /// Waiting for it could last for ever.
    Never(String),
}

impl Budgets {
    pub(super) fn of(state: &State) -> Self {
        let mail = Mail::live(state);
        let reminders = Budget::new(mail.reminder_bytes(state).into_iter().collect(), state);
        let others = mail.lanes(state).into_iter().filter(|(name, _)| name != ALARMS).map(|(name, lane)| {
            let bytes = lane.bytes.saturating_sub(reminders.bytes(&name));
            (name, bytes)
        });
        Self { others: Budget::new(others.collect(), state), reminders }
    }

    /// What operators see of both.
    pub(super) fn report(self) -> Load {
        let fill = |budget: &Budget| budget.lanes.keys().map(|lane| budget.fill(lane)).max().unwrap_or(0);
        let fill = fill(&self.reminders).max(fill(&self.others));
        Load { reminder_bytes: self.reminders.lanes.into_iter().collect(), fill }
    }
}

impl Budget {
    fn new(lanes: BTreeMap<String, u64>, state: &State) -> Self {
        let (lane_max, all_max) = (lane_bytes_max(state), outbox_bytes_max(state));
        Self { all: lanes.values().sum(), lanes, lane_max, all_max }
    }

    pub(super) fn of_others(state: &State) -> Self {
        Budgets::of(state).others
    }

    pub(super) fn bytes(&self, lane: &str) -> u64 {
        self.lanes.get(lane).copied().unwrap_or(0)
    }

    /// See [`fill_of`].
    pub(super) fn fill(&self, lane: &str) -> u64 {
        fill_of(self.bytes(lane), self.all, self.lane_max)
    }

    pub(super) fn add(&mut self, lane: &str, bytes: u64) {
        *self.lanes.entry(lane.to_owned()).or_default() += bytes;
        self.all += bytes;
    }

    pub(super) fn free(&mut self, lane: &str, bytes: u64) {
        self.lanes.entry(lane.to_owned()).and_modify(|taken| *taken = taken.saturating_sub(bytes));
        self.all = self.all.saturating_sub(bytes);
    }

    /// Which limit a lane exceeds, if it takes more than this many times as much.
    fn excess(&self, lane: &str, what: &str, times: u64) -> Option<String> {
        if self.bytes(lane) > times * self.lane_max {
            return Some(format!("the {what} for `{lane}` would take over {} bytes", self.lane_max));
        }
        (self.all > times * self.all_max)
            .then(|| format!("the outbox would have over {} bytes", self.all_max))
    }

    /// Why this budget of reminders has no room for what a call has added to a lane. A call that a message makes may overdraw it,
    /// because that message may be the reminder that it replaces. Reminders that fail go to the `others`, so these need room, too.
    pub(super) fn lack(&self, others: &Self, lane: &str, has_carrier: bool) -> Option<String> {
        let own = self.excess(lane, "delayed messages", if has_carrier { OVERDRAFT } else { 1 });
        own.or_else(|| others.excess(lane, "messages", OVERDRAFT))
    }

    /// Judges this budget after a call has added to a lane. A client's call and an alarm have no source.
    pub(super) fn room(&self, before: &Self, lane: &str, source: Option<Source<'_>>) -> Room {
        let Some(why) = self.excess(lane, "messages", 1) else { return Room::Enough };
        let is_within = |bytes, all, times| bytes <= times * self.lane_max && all <= times * self.all_max;
        let fill = source.map(|source| match source {
            Source::Own(own) => before.fill(own),
            Source::Foreign(fill) => fill,
        });
        match fill {
            Some(fill) if before.fill(lane) > fill && self.fill(lane) > leeway(fill) => Room::Later(why),
            Some(_) if is_within(self.bytes(lane), self.all, OVERDRAFT) => Room::Enough,
            None if is_within(self.bytes(lane) - before.bytes(lane), self.all - before.all, 1) => {
                Room::Later(why)
            }
            Some(_) => {
                Room::Never(format!("the lane to `{lane}` is overdrawn; messages may multiply in a cycle"))
            }
            None => Room::Never(why),
        }
    }
}
