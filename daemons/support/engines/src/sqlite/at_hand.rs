//! What a gateway and a scheduler in the same process learn from each other without reading the file: the records that
//! were just accepted, and the outcomes of requests that somebody waits for.
//!
//! Whatever is missing here is read from the file, so nothing is lost when it is forgotten.

use crate::{engine::Listener, queue::QueueName};
use quorate_request::Record;
use std::{
    collections::HashMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError, Weak},
};
use uuid::Uuid;

/// How many new records are kept before older ones are forgotten: at least this many, and at most twice as many.
const RECORDS: usize = 1024;

/// The size of the longest request that is kept.
pub(super) const REQUEST_BYTES_MAX: usize = 4 << 10;

#[derive(Default)]
pub(super) struct AtHand {
    accepted: Mutex<Accepted>,
    listeners: Mutex<HashMap<QueueName, Weak<dyn Listener>>>,
}

/// Accepted records, the later ones and those before.
#[derive(Default)]
struct Accepted {
    later: HashMap<Uuid, Record>,
    before: HashMap<Uuid, Record>,
}

impl AtHand {
    /// Keeps a record that has been committed.
    pub(super) fn keep(&self, record: Record) {
        let mut accepted = lock(&self.accepted);
        if accepted.later.len() >= RECORDS {
            accepted.before = std::mem::take(&mut accepted.later);
        }
        accepted.later.insert(record.id, record);
    }

    /// Takes a record that was accepted, if it is still here.
    pub(super) fn take(&self, id: Uuid) -> Option<Record> {
        let mut accepted = lock(&self.accepted);
        accepted.later.remove(&id).or_else(|| accepted.before.remove(&id))
    }

    pub(super) fn listen(&self, outbound: &QueueName, listener: Weak<dyn Listener>) {
        lock(&self.listeners).insert(outbound.clone(), listener);
    }

    /// Who listens in place of this queue.
    pub(super) fn listener(&self, outbound: &QueueName) -> Option<Arc<dyn Listener>> {
        lock(&self.listeners).get(outbound)?.upgrade()
    }
}

/// What [`AtHand`] keeps is valid after each step, so a panic elsewhere does no harm.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_request::Request;

    #[test]
    fn the_newest_records_are_kept_and_taken_once() {
        let (at_hand, request) =
            (AtHand::default(), Request { expression: "1+2".into(), ..Request::default() });
        let ids: Vec<_> = (0..5 * RECORDS as u128).map(Uuid::from_u128).collect();
        for &id in &ids {
            let request = request.clone();
            at_hand.keep(Record {
                id,
                request,
                accepted_ms: 0,
                deadline_ms: 0,
                expires_ms: 0,
                outcome: None,
            });
        }
        let kept = |id: &&Uuid| at_hand.take(**id).is_some();
        assert_eq!(ids.iter().rev().take_while(kept).count(), 2 * RECORDS);
        assert_eq!(ids.iter().filter(kept).count(), 0);
    }
}
