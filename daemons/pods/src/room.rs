//! How many calls of a deployed function run at once.
//!
//! More calls than processors finish no sooner, and make every other process of the machine wait. So a call waits for a
//! processor, and long calls take [`Turns`] with those of the function's other processes. It waits only for a moment, so that
//! slow calls don't hold it up, unless there is a crowd: there, all would slow each other down.

use crate::turns::{Turn, Turns};
use quorate_request::FunctionLimits;
use rustix::time::{ClockId, clock_gettime};
use std::{
    collections::VecDeque,
    num::NonZero,
    sync::{Mutex, MutexGuard, PoisonError},
    thread::{self, Thread},
    time::{Duration, Instant},
};

/// The memory that calls may use together. In Kubernetes, a pod's limit has room for this and for one more call.
const MEMORY: u32 = 768 << 20;
/// The most calls at once, however little memory they need.
const CALLS_MAX: u32 = 64;
/// So many calls that run or wait are a crowd, even if there is room for more.
const CROWD: usize = 8;
/// How long a call waits for a processor that another one has: usually, and in a crowd.
const PATIENCE: [Duration; 2] = [Duration::from_millis(20), Duration::from_secs(30)];
/// The processor time from which a call is long. Passing a turn on costs such a call a few percent.
const LONG: Duration = Duration::from_millis(2);

/// The number of calls with these limits that may run at once.
pub(crate) fn calls_at_once(limits: &FunctionLimits) -> usize {
    (MEMORY / limits.memory.max(1)).clamp(1, CALLS_MAX) as usize
}

/// The calls that are running.
#[derive(Debug)]
pub(crate) struct Room {
    processors: usize,
    patience: [Duration; 2],
    turns: Turns,
    calls: Mutex<Calls>,
}

#[derive(Debug, Default)]
struct Calls {
    /// When each running call began.
    running: Vec<Instant>,
    /// They enter in this order.
    waiting: VecDeque<Thread>,
    /// Whether there has been a crowd since nobody waited.
    is_crowded: bool,
    /// Whether a call has ended, and the last one was short.
    is_short: bool,
    /// When that was.
    ended: Option<Instant>,
}

/// The place of a call, which is free again when this is dropped.
pub(crate) struct Place<'a> {
    room: &'a Room,
    began: Instant,
    /// The processor time of its thread at the beginning.
    worked: Duration,
    turn: Option<Turn>,
}

impl Room {
    pub(crate) fn new(function: &str) -> Self {
        let processors = thread::available_parallelism().map_or(1, NonZero::get);
        Self {
            processors,
            patience: PATIENCE,
            turns: Turns::new(function, processors),
            calls: Mutex::default(),
        }
    }

    fn calls(&self) -> MutexGuard<'_, Calls> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until an ordered call has room. There is only one at a time, so it does not wait for others, unless two calls would
    /// be too large.
    pub(crate) fn enter_ordered(&self, limits: &FunctionLimits) -> Option<Place<'_>> {
        (limits.memory > MEMORY).then(|| self.enter(limits))
    }

    /// The same for a function that can have many sets. While long calls follow each other without a pause, they take turns.
    /// So does the first, because a flood starts new sets.
    pub(crate) fn enter_ordered_in_turn(&self, limits: &FunctionLimits) -> Place<'_> {
        self.enter_ordered(limits).unwrap_or_else(|| {
            let is_behind = {
                let calls = self.calls();
                !calls.is_short && calls.ended.is_none_or(|ended| ended.elapsed() < self.patience[0])
            };
            let turn = is_behind.then(|| {
                // This thread has just given a turn back, and would have it again before another process has woken.
                thread::sleep(LONG / 10);
                self.turns.take(self.patience[1])
            });
            self.place(self.calls(), turn.flatten())
        })
    }

    /// Waits until a call that is not ordered has room.
    pub(crate) fn enter(&self, limits: &FunctionLimits) -> Place<'_> {
        let (me, at_once) = (thread::current(), calls_at_once(limits));
        let mut calls = self.calls();
        calls.waiting.push_back(me.clone());
        calls.is_crowded |= calls.running.len() + calls.waiting.len() >= at_once.min(CROWD);
        loop {
            let (now, patience) = (Instant::now(), self.patience[usize::from(calls.is_crowded)]);
            let is_first = calls.waiting[0].id() == me.id();
            let recent = calls.running.iter().filter(|began| now < **began + patience).count();
            if is_first && recent < self.processors && calls.running.len() < at_once {
                break;
            }
            drop(calls);
            if is_first {
                thread::park_timeout(self.patience[0])
            } else {
                thread::park()
            }
            calls = self.calls();
        }
        let mut turn = None;
        for (is_crowded, patience) in [false, true].into_iter().zip(self.patience) {
            if turn.is_none() && !calls.is_short && (calls.is_crowded || !is_crowded) {
                // It stays the first meanwhile, so nobody takes its room.
                drop(calls);
                turn = self.turns.take(patience);
                calls = self.calls();
            }
        }
        calls.waiting.pop_front();
        calls.is_crowded &= !calls.waiting.is_empty();
        calls.waiting.front().inspect(|next| next.unpark());
        self.place(calls, turn)
    }

    fn place(&self, mut calls: MutexGuard<'_, Calls>, turn: Option<Turn>) -> Place<'_> {
        let began = Instant::now();
        calls.running.push(began);
        drop(calls);
        Place { room: self, began, worked: thread_time(), turn }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        // Other processes hear of it before the next call here does, so this one can't keep it for ever.
        drop(self.turn.take());
        let is_short = thread_time() < self.worked + LONG;
        let mut calls = self.room.calls();
        (calls.is_short, calls.ended) = (is_short, Some(Instant::now()));
        let own = calls.running.iter().position(|began| *began == self.began);
        calls.running.swap_remove(own.expect("it has entered"));
        calls.waiting.front().inspect(|next| next.unpark());
    }
}

fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEVER: Duration = Duration::from_secs(3600);

    #[test]
    fn calls_pass_slow_ones() {
        let (room, limits) = (
            Room { processors: 1, ..Room::new(&format!("slow-{}", std::process::id())) },
            FunctionLimits::default(),
        );
        let [first, _, third] = [(); 3].map(|()| room.enter(&limits));
        assert!(third.began >= first.began + 2 * PATIENCE[0]);
    }

    #[test]
    fn an_ordered_call_takes_a_turn_right_after_a_long_one() {
        let room = Room { patience: [NEVER; 2], ..Room::new(&format!("ordered-{}", std::process::id())) };
        let has_turn = |is_long| {
            let place = room.enter_ordered_in_turn(&FunctionLimits::default());
            while is_long && thread_time() < place.worked + LONG {}
            place.turn.is_some()
        };
        assert_eq!([true, true, false, false].map(has_turn), [true, true, true, false]);
    }

    #[test]
    fn a_crowd_runs_in_the_order_of_arrival_and_takes_turns_while_its_calls_are_long() {
        let room = Room {
            processors: 1,
            patience: [NEVER; 2],
            ..Room::new(&format!("crowd-{}", std::process::id()))
        };
        let (limits, seen) = (FunctionLimits::default(), Mutex::new(Vec::new()));
        let call = |number| {
            let place = room.enter(&limits);
            while number < 5 && thread_time() < place.worked + LONG {}
            seen.lock().expect("nothing panics").push((
                number,
                room.calls().running.len(),
                place.turn.is_some(),
            ));
        };
        let first = room.enter(&limits);
        thread::scope(|scope| {
            for number in 0..20 {
                scope.spawn(move || call(number));
                while room.calls().waiting.len() <= number {
                    thread::yield_now();
                }
                assert_eq!(room.calls().is_crowded, number + 2 >= CROWD);
            }
            drop(first);
        });
        let mut seen = seen.into_inner().expect("nothing panics");
        // The first call's thread has worked for as long as it has waited for the others.
        seen[0].2 = false;
        assert_eq!(seen, Vec::from_iter((0..20).map(|number| (number, 1, (1..=5).contains(&number)))));
        assert!(!room.calls().is_crowded);
    }
}
