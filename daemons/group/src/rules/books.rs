//! Where a group keeps its members and the end of its log, in the pages behind those of the function.

use super::Moment;
use crate::{Card, Charter, Entry, Event, Head, Limits, Outcome, Seats, Status, text::sha256};
use bytes::Bytes;
use quorate_formats::{
    encoded,
    encoding::Encoded,
    state::{Code, Release},
};
use quorate_pbft::{SortedMap, State};
use quorate_pods::state::Bare;

const fn map(number: u64) -> SortedMap {
    SortedMap::new(Bare::PAGES + (number << 24)..Bare::PAGES + ((number + 1) << 24))
}

/// The page with the [`Books`].
const BOOKS: u64 = Bare::PAGES;
/// The page with the [`needed_version`].
const VERSION: u64 = BOOKS + 1;
/// The [`Seats`] under [`CURRENT`], and the digest of each key that a replica or a relay has ever had.
const MEMBERS: SortedMap = map(1);
const CURRENT: &[u8] = b"seats";
/// The entries that too few members have archived, by their index.
const LOG: SortedMap = map(2);
pub(super) const OUTCOMES: SortedMap = map(3);
pub(super) const ACCOUNTS: SortedMap = map(4);
pub(super) const CHARTER: SortedMap = map(5);

/// The most entries, and the most outcomes, that one operation removes.
pub(super) const REMOVALS_MAX: usize = 10_000;

encoded! {
    #[derive(Copy, Default)]
    pub(crate) struct Books {
        pub(crate) head: Head,
        /// The part of the log that has left the state.
        pub(crate) trimmed: Head,
        /// The size of the rest.
        pub(crate) log_bytes: u64,
    }
}

impl Books {
    pub(super) fn new(fingerprint: [u8; 32]) -> Self {
        let head = Head { length: 0, hash: fingerprint };
        Self { head, trimmed: head, log_bytes: 0 }
    }

    pub(crate) fn of(state: &State) -> Self {
        Self::from_slice(state.page(BOOKS)).unwrap_or_default()
    }

    /// Appends an entry, and writes the books.
    pub(super) fn log(&mut self, now: Moment, event: Event, outcome: Outcome, state: &mut State) {
        let entry =
            Entry { previous: self.head, time: now.time, version: needed_version(state), event, outcome }
                .to_bytes();
        LOG.insert(state, &self.head.length.to_be_bytes(), &entry);
        self.head = Head { length: self.head.length + 1, hash: sha256(&entry) };
        self.log_bytes += entry.len() as u64;
        state.write(BOOKS, &self.to_bytes());
    }

    /// Removes entries below an index.
    pub(super) fn trim(mut self, below: u64, state: &mut State) {
        let indices =
            self.trimmed.length..below.min(self.head.length).min(self.trimmed.length + REMOVALS_MAX as u64);
        for index in indices.clone() {
            let entry = LOG.get(state, &index.to_be_bytes()).expect("the log has no gaps");
            self.log_bytes -= entry.len() as u64;
            if index + 1 == indices.end {
                self.trimmed = Head { length: indices.end, hash: sha256(&entry) };
            }
            LOG.remove(state, &index.to_be_bytes());
        }
        state.write(BOOKS, &self.to_bytes());
    }
}

/// The oldest version of the rules that leads to the log so far. Entries name this one and not that of the replicas, so an
/// auditor needs a later program only when a party has voted for something that its own does not know.
fn needed_version(state: &State) -> u32 {
    u32::from_slice(state.page(VERSION)).unwrap_or(0)
}

pub(super) fn need_version(version: u32, state: &mut State) {
    if version > needed_version(state) {
        state.write(VERSION, &version.to_bytes());
    }
}

/// The bytes of the entries that are still in the state, from an index on.
pub(crate) fn entries(state: &State, from: u64) -> impl Iterator<Item = Bytes> {
    LOG.range(state, &from.to_be_bytes()[..]..).map(|entry| entry.value().into_owned().into())
}

pub(crate) fn seats(state: &State) -> Seats {
    MEMBERS
        .get(state, CURRENT)
        .and_then(|seats| Seats::from_slice(&seats))
        .expect("a state begins with its members")
}

pub(super) fn write_seats(seats: &Seats, state: &mut State) {
    MEMBERS.insert(state, CURRENT, &seats.to_bytes());
}

/// Writes the seats after a change, and notes their keys.
pub(super) fn seat(seats: &Seats, state: &mut State) {
    write_seats(seats, state);
    for key in seats.all.iter().flat_map(|seat| [&seat.card.replica, &seat.card.relay]) {
        MEMBERS.insert(state, &sha256(key), &[]);
    }
}

/// Whether a member has had a key of this card. Its replica may have voted, and no longer know what for.
pub(super) fn was_seated(card: &Card, state: &State) -> bool {
    [&card.replica, &card.relay].iter().any(|key| MEMBERS.get(state, &sha256(key)).is_some())
}

fn code(release: Option<Release>) -> Code {
    release.expect("a state begins with its module").code
}

/// The SHA-256 of the current module.
pub(super) fn module(state: &State) -> [u8; 32] {
    code(Bare::status(state).release).module
}

pub(super) fn status(charter: Charter, state: &State) -> Status {
    let function = Bare::status(state);
    let code = code(function.release);
    let limits = Limits { fuel: code.limits.fuel, memory: code.limits.memory };
    Status {
        seats: seats(state),
        module: code.module,
        limits,
        entries: function.entries,
        bytes: function.bytes,
        charter: Some(charter),
    }
}
