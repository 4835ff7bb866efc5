//! Limits the requests that run at once, and divides the room among those who want it.
//!
//! The requests of one caller for the same functions have one share. Those beyond it wait in a line of their own, so that they
//! hold up nobody else.

use quorate_process::shares::Shares;
use quorate_records::deployed::module_of;
use quorate_request::Request;
use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::oneshot;

/// The total size of concurrent expressions in KiB. Their plans and values need up to a hundred times as much memory. A party
/// that is alone gets 4 MiB of it.
const KIB: u64 = 5 << 10;
/// What a request takes at least, so that this party has up to 1,024 at once.
const KIB_MIN: u64 = 4;
/// What a request takes at most, so that even the largest leaves room for others.
const KIB_MAX: u64 = 4 << 10;

/// A caller with the deployed functions that its request calls.
type Party = (String, Vec<String>);

/// The room of a scheduler.
#[derive(Debug)]
pub(super) struct Room(Mutex<Seats>);

#[derive(Debug)]
struct Seats {
    taken: Shares<Party>,
    /// The sizes of the requests that wait. No line is empty.
    lines: HashMap<Party, VecDeque<(u64, oneshot::Sender<Seat>)>>,
}

/// What a request occupies until this is dropped.
#[derive(Debug)]
pub(super) struct Seat {
    room: Arc<Room>,
    party: Party,
    kib: u64,
}

impl Room {
    pub(super) fn new() -> Arc<Self> {
        Arc::new(Self(Mutex::new(Seats { taken: Shares::new(400), lines: HashMap::new() })))
    }

    fn seats(&self) -> MutexGuard<'_, Seats> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A seat for a request, or else what receives one when it is its turn.
    pub(super) fn enter(self: &Arc<Self>, request: &Request) -> Result<Seat, oneshot::Receiver<Seat>> {
        let mut functions: Vec<_> = request.functions.keys().map(|name| module_of(name).to_owned()).collect();
        functions.dedup();
        let party = (request.caller.clone(), functions);
        // A long parameter takes a few times its size.
        let parameters: usize = request.parameters.values().map(String::len).sum();
        let kib = ((request.expression.len() >> 10) + (parameters >> 14) + 1) as u64;
        let kib = kib.clamp(KIB_MIN, KIB_MAX);
        let mut seats = self.seats();
        if !seats.lines.contains_key(&party) && seats.allow(&party, kib) {
            seats.taken.take(&party, kib);
            return Ok(Seat { room: Arc::clone(self), party, kib });
        }
        let (to, turn) = oneshot::channel();
        seats.lines.entry(party).or_default().push_back((kib, to));
        Err(turn)
    }

    /// Whether requests wait for a seat.
    pub(super) fn has_line(&self) -> bool {
        !self.seats().lines.is_empty()
    }
}

impl Seats {
    fn allow(&self, party: &Party, kib: u64) -> bool {
        self.taken.allows(party, kib, KIB.saturating_sub(self.taken.used()))
    }

    /// Takes the request whose turn it is out of its line: that of the party with the least room.
    fn next(&mut self) -> Option<(Party, u64, oneshot::Sender<Seat>)> {
        let allowed = self.lines.iter().filter(|(party, line)| self.allow(party, line[0].0));
        let party = allowed.map(|(party, _)| party).min_by_key(|party| self.taken.held(party))?.clone();
        let line = self.lines.get_mut(&party)?;
        let (kib, to) = line.pop_front()?;
        if line.is_empty() {
            self.lines.remove(&party);
        }
        Some((party, kib, to))
    }
}

impl Drop for Seat {
    fn drop(&mut self) {
        let (mut seats, mut given) = (self.room.seats(), Vec::new());
        seats.taken.give_back(&self.party, self.kib);
        while let Some((party, kib, to)) = seats.next() {
            if !to.is_closed() {
                seats.taken.take(&party, kib);
                given.push((to, Self { room: Arc::clone(&self.room), party, kib }));
            }
        }
        // A seat that nobody receives is dropped, which needs the lock.
        drop(seats);
        given.into_iter().for_each(|(to, seat)| _ = to.send(seat));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(caller: &str, kib: usize) -> Request {
        Request { caller: caller.into(), expression: " ".repeat(kib << 10), ..Request::default() }
    }

    #[test]
    fn a_flood_waits_in_its_own_line_and_in_order() {
        let room = Room::new();
        let mut flood: Vec<_> =
            (0..1024).map(|_| room.enter(&of("flood", 0)).expect("it is alone")).collect();
        let [mut first, left, mut second] =
            [(); 3].map(|()| room.enter(&of("flood", 0)).expect_err("it has its share"));
        drop((left, room.enter(&of("ada", 100)).expect("others have room")));
        assert!(first.try_recv().is_err());
        flood.pop();
        let seat = first.try_recv().expect("it is its turn");
        assert!(second.try_recv().is_err() && room.has_line());
        drop(seat);
        drop((second.try_recv().expect("it is its turn"), flood));
        assert_eq!((room.has_line(), room.seats().taken.used()), (false, 0));
    }

    #[test]
    fn the_largest_requests_run_and_small_ones_do_not_overtake_them() {
        let room = Room::new();
        let running = room.enter(&of("ada", 9000)).expect("it is alone");
        let [mut large, mut small] =
            [9000, 0].map(|kib| room.enter(&of("ada", kib)).expect_err("it has its share"));
        room.enter(&of("bob", 0)).expect("others have room");
        drop(running);
        let seat = large.try_recv();
        assert!(seat.is_ok() && small.try_recv().is_err());
    }
}
