//! How many calls of a deployed function run at once, and with which priority.
//!
//! Calls run side by side, so that a slow one does not hold up others. But if long ones fill the room, more of them at once
//! finish no sooner, and every other process of the machine waits for a processor. So then only one runs for each processor,
//! with a low priority.

use quorate_request::FunctionLimits;
use rustix::time::{ClockId, clock_gettime};
use std::{
    num::NonZero,
    panic::resume_unwind,
    sync::{Condvar, Mutex, MutexGuard, PoisonError},
    thread,
    time::Duration,
};

/// The memory that calls may use together. In Kubernetes, a pod's limit has room for this and for one more call.
const MEMORY: u32 = 768 << 20;
/// The most calls at once, however little memory they need.
const CALLS_MAX: u32 = 64;
/// So many calls that run or wait are a crowd, even if there is room for more.
const CROWD: usize = 12;
/// The mean processor time from which calls are long. A thread of its own costs such a call a few percent.
const LONG: Duration = Duration::from_millis(1);
/// What is added to the nice value of a crowd. It still gets a tenth of a processor that another thread wants.
const NICE: i32 = 10;

/// The number of calls with these limits that may run at once.
pub(crate) fn calls_at_once(limits: &FunctionLimits) -> usize {
    (MEMORY / limits.memory.max(1)).clamp(1, CALLS_MAX) as usize
}

/// The calls that are running.
#[derive(Debug)]
pub(crate) struct Room {
    processors: usize,
    calls: Mutex<Calls>,
    moved: Condvar,
}

#[derive(Debug, Default)]
struct Calls {
    /// How many have ever arrived, entered and left. They enter in the order of their arrival.
    arrived: usize,
    entered: usize,
    left: usize,
    /// The mean processor time of the latest ones.
    mean: Duration,
    is_crowded: bool,
}

/// The place of a call, which is free again when this is dropped.
pub(crate) struct Place<'a> {
    room: &'a Room,
    is_crowded: bool,
    took: Option<Duration>,
}

impl Default for Room {
    fn default() -> Self {
        Self::with(thread::available_parallelism().map_or(1, NonZero::get))
    }
}

impl Room {
    fn with(processors: usize) -> Self {
        Self { processors, calls: Mutex::default(), moved: Condvar::new() }
    }

    fn calls(&self) -> MutexGuard<'_, Calls> {
        self.calls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs a call that is not ordered, as soon as it has room.
    pub(crate) fn run<T: Send>(&self, limits: &FunctionLimits, call: impl Fn() -> T + Sync) -> T {
        let mut place = self.enter(limits);
        let timed = || {
            let began = thread_time();
            (call(), thread_time().saturating_sub(began))
        };
        let (result, took) = if place.is_crowded { in_background(&timed) } else { timed() };
        place.took = Some(took);
        result
    }

    /// Waits until an ordered call has room. There is only one at a time, so it does not wait for others, unless two calls would
    /// be too large.
    pub(crate) fn enter_ordered(&self, limits: &FunctionLimits) -> Option<Place<'_>> {
        (limits.memory > MEMORY).then(|| self.enter(limits))
    }

    fn enter(&self, limits: &FunctionLimits) -> Place<'_> {
        let (mut calls, at_once) = (self.calls(), calls_at_once(limits));
        let turn = calls.arrived;
        calls.arrived += 1;
        let present = calls.arrived - calls.left;
        // A crowd lasts until its calls are short, or one arrives when hardly any is there.
        let least = if calls.is_crowded { 2 } else { at_once.clamp(2, CROWD) };
        calls.is_crowded = calls.mean >= LONG && present >= least;
        let waits = |calls: &mut Calls| {
            let most = if calls.is_crowded { at_once.min(self.processors) } else { at_once };
            calls.entered != turn || calls.entered - calls.left >= most
        };
        let mut calls = self.moved.wait_while(calls, waits).unwrap_or_else(PoisonError::into_inner);
        calls.entered += 1;
        self.tell(&calls);
        Place { room: self, is_crowded: calls.is_crowded, took: None }
    }

    fn tell(&self, calls: &Calls) {
        if calls.arrived > calls.entered {
            self.moved.notify_all();
        }
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        let mut calls = self.room.calls();
        calls.left += 1;
        calls.mean = self.took.map_or(calls.mean, |took| (7 * calls.mean + took) / 8);
        self.room.tell(&calls);
    }
}

fn thread_time() -> Duration {
    clock_gettime(ClockId::ThreadCPUTime).try_into().unwrap_or_default()
}

/// Does work with a low priority. A thread can't get its priority back, so this takes a new one.
fn in_background<T: Send>(work: &(impl Fn() -> T + Sync)) -> T {
    thread::scope(|scope| {
        let lowered = || {
            // Other systems have one value for a whole process.
            if cfg!(target_os = "linux") {
                let _ = rustix::process::nice(NICE); // without it, the call only has the usual priority
            }
            work()
        };
        match thread::Builder::new().name("crowded-call".into()).spawn_scoped(scope, lowered) {
            Ok(thread) => thread.join().unwrap_or_else(|panic| resume_unwind(panic)),
            Err(_) => work(),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustix::process::getpriority_process;
    use std::sync::{
        RwLock,
        atomic::{AtomicUsize, Ordering::SeqCst},
    };

    #[test]
    fn a_crowd_of_long_calls_runs_one_for_each_processor_with_a_low_priority() {
        let (room, limits) = (Room::with(2), FunctionLimits::default());
        let nice = || getpriority_process(None).expect("it is known");
        let long = || {
            let began = thread_time();
            while thread_time() < began + 20 * LONG {}
            nice()
        };
        assert_eq!([room.run(&limits, long), room.run(&limits, long)], [nice(); 2]);

        let (gate, lowered, most) = (RwLock::new(()), AtomicUsize::new(0), AtomicUsize::new(0));
        let call = || {
            drop(gate.read());
            if thread::current().name() == Some("crowded-call") {
                most.fetch_max(lowered.fetch_add(1, SeqCst) + 1, SeqCst);
                long();
                lowered.fetch_sub(1, SeqCst);
            }
            nice()
        };
        let seen: Vec<_> = thread::scope(|scope| {
            let closed = gate.write();
            let callers = (3..23).map(|arrived| {
                let caller = scope.spawn(|| room.run(&limits, call));
                while room.calls().arrived < arrived {
                    thread::yield_now();
                }
                caller
            });
            let callers: Vec<_> = callers.collect();
            drop(closed);
            callers.into_iter().map(|caller| caller.join().expect("it ends")).collect()
        });
        assert_eq!(seen, [vec![nice(); 11], vec![(nice() + NICE).min(19); 9]].concat());
        assert!((1..=2).contains(&most.into_inner()));
        assert_eq!(room.run(&limits, nice), nice(), "the crowd is gone");
    }
}
