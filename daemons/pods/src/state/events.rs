//! The log of a state's events. The oldest ones leave when it is full.
//!
//! A saved state has no events. A restore begins a new epoch, so no cursor from before is valid after it.

use super::{
    adoption::epoch,
    books::{Books, EVENT_TOTALS, EVENTS},
    mail::outbox_bytes_max,
};
use quorate_formats::{
    encoded,
    encoding::Encoded,
    state::outbox::{Events, Place},
};
use quorate_pbft::State;
use quorate_wasm::{Correspondence, Module};

/// What an event takes besides its encoding.
const OVERHEAD_BYTES: u64 = 64;
/// Once a list of events is this long, it has no more of them.
const LIST_BYTES: usize = 256 << 10;

encoded! {
    #[derive(Copy, Default)]
    struct Totals {
        /// The numbers of the last event that has left, and of the last one of all.
        gone: u64,
        last: u64,
        bytes: u64,
    }
}

fn totals(state: &State) -> Totals {
    Totals::from_slice(state.page(EVENT_TOTALS)).unwrap_or_default()
}

pub(super) fn append(events: &[(String, String)], state: &mut State) {
    if events.is_empty() {
        return;
    }
    let (mut totals, limit) = (totals(state), outbox_bytes_max(state) / 8);
    for event in events.iter().map(Encoded::to_bytes) {
        (totals.last, totals.bytes) = (totals.last + 1, totals.bytes + event.len() as u64 + OVERHEAD_BYTES);
        EVENTS.insert(state, &totals.last.to_be_bytes(), &event);
    }
    while totals.bytes > limit {
        totals.gone += 1;
        let oldest = totals.gone.to_be_bytes();
        totals.bytes -= EVENTS.get(state, &oldest).map_or(0, |event| event.len() as u64) + OVERHEAD_BYTES;
        EVENTS.remove(state, &oldest);
    }
    state.write(EVENT_TOTALS, &totals.to_bytes());
}

pub(super) fn list(after: u64, books: &Books, state: &State) -> Events {
    let (Totals { gone, last, .. }, mut length) = (totals(state), 0);
    let later = EVENTS.range(state, &after.saturating_add(1).to_be_bytes()[..]..).map(|event| event.value());
    let some = later.take_while(|event| {
        let has_room = length < LIST_BYTES;
        length += event.len();
        has_room
    });
    Events {
        last: Place { epoch: epoch(state), number: last },
        gone,
        changed_ms: books.changed_ms,
        listed: some.filter_map(|event| Encoded::from_slice(&event)).collect(),
    }
}

/// What a call of this module knows about earlier events.
pub(super) fn correspondence(module: &Module, state: &State) -> Correspondence {
    let mut correspondence = Correspondence::default();
    if module.uses_outbox() {
        correspondence.cursor = (epoch(state), totals(state).last);
    }
    correspondence
}
