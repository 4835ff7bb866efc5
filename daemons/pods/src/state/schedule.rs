//! The alarms of one side of a state, in its pages.

use quorate_formats::{encoding::Encoded, state::Alarm};
use quorate_pbft::{SortedMap, State};

/// What begins the keys that give the time for a name, those that sort the alarms by time, and that of their number.
const BY_NAME: &[u8] = b"n";
const BY_TIME: &[u8] = b"t";
const COUNT: &[u8] = b"#";

/// A map with alarms. Without any, it has no pages.
#[derive(Clone, Copy, Debug)]
pub(super) struct Schedule(pub(super) SortedMap);

fn by_name(name: &str) -> Vec<u8> {
    [BY_NAME, name.as_bytes()].concat()
}

fn by_time(name: &str, at_ms: u64) -> Vec<u8> {
    [BY_TIME, &at_ms.to_be_bytes(), name.as_bytes()].concat()
}

impl Schedule {
    /// What an alarm adds to the size of its state.
    pub(super) fn bytes_of(name: &str) -> u64 {
        2 * (name.len() + size_of::<u64>()) as u64
    }

    pub(super) fn time_of(self, name: &str, state: &State) -> Option<u64> {
        u64::from_slice(&self.0.get(state, &by_name(name))?)
    }

    pub(super) fn count(self, state: &State) -> u64 {
        self.0.get(state, COUNT).and_then(|count| u64::from_slice(&count)).unwrap_or(0)
    }

    /// The alarms from one on, which need not exist, the earliest first.
    pub(super) fn from<'a>(self, first: &Alarm, state: &'a State) -> impl Iterator<Item = Alarm> + use<'a> {
        self.0.range(state, &by_time(&first.name, first.at_ms)[..]..).map_while(|entry| {
            let (at_ms, name) = entry.key().strip_prefix(BY_TIME)?.split_first_chunk()?;
            Some(Alarm {
                name: String::from_utf8_lossy(name).into_owned(),
                at_ms: u64::from_be_bytes(*at_ms),
            })
        })
    }

    /// Sets, moves or removes an alarm.
    pub(super) fn change(self, name: &str, at_ms: Option<u64>, state: &mut State) {
        let former = self.time_of(name, state);
        if let Some(former) = former {
            self.0.remove(state, &by_time(name, former));
        }
        if let Some(at_ms) = at_ms {
            self.0.insert(state, &by_name(name), &at_ms.to_bytes());
            self.0.insert(state, &by_time(name, at_ms), &[]);
        } else {
            self.0.remove(state, &by_name(name));
        }
        match self.count(state) + u64::from(at_ms.is_some()) - u64::from(former.is_some()) {
            0 => _ = self.0.remove(state, COUNT),
            count => self.0.insert(state, COUNT, &count.to_bytes()),
        }
    }
}
