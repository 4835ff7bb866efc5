//! Limits the number of unfinished requests, and divides their places among callers and functions.
//!
//! The records tell how many places are free. The shares are those of the requests that this gateway has accepted.

use super::problem::WithDetail;
use crate::api::Problem;
use quorate_engines::records::Records;
use quorate_process::shares::Shares;
use quorate_records::deployed::module_of;
use quorate_request::{ProblemKind, Request};
use std::{
    collections::{HashMap, hash_map::Entry},
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};
use tokio::time::Instant;
use uuid::Uuid;

/// How long a count of the records stays valid after a request was refused.
const COUNT_AGAIN: Duration = Duration::from_millis(20);
/// How often the places of requests whose end was not reported are looked for.
const SWEEP_EVERY: Duration = Duration::from_secs(1);
/// How much of a stranger's body takes one more place.
pub(super) const PLACE_BYTES: usize = 32 << 10;

/// Limits the requests that are accepted and not finished.
pub(super) struct Admission {
    limit: u64,
    /// The places for all callers without a token together.
    strangers_max: u64,
    counted: tokio::sync::Mutex<Option<Instant>>,
    places: Arc<Mutex<Places>>,
    unfinished: Mutex<Unfinished>,
}

struct Places {
    /// The number of unfinished requests. It only grows until one is refused; then the records are counted again. A count for
    /// each request would cost as much as the request.
    estimate: u64,
    tokens: Shares<String>,
    /// The built-in functions have no name here.
    functions: Shares<String>,
    /// Of the places of strangers: by program, and by program and address.
    programs: Shares<String>,
    visitors: Shares<(String, IpAddr)>,
}

/// The places of accepted requests, each until the request ends, or else until its deadline.
struct Unfinished {
    places: HashMap<Uuid, (Instant, Arc<[Place]>)>,
    swept: Instant,
}

/// A part of some shares, which is given back when this is dropped.
pub(super) struct Place {
    places: Arc<Mutex<Places>>,
    claim: Claim,
}

enum Claim {
    Request { token: Option<String>, functions: Vec<String> },
    Stranger { visitor: (String, IpAddr), size: u64 },
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Admission {
    /// Strangers get half of the places. A request that waits keeps its connection, so they get only half of those, too.
    pub(super) fn new(limit: usize, connections_max: usize) -> Self {
        let places = Places {
            // The first request counts those that a former process left unfinished.
            estimate: limit as u64,
            // A function's share is larger than that of each of its callers, so that one of them can't use it up.
            tokens: Shares::new(400),
            functions: Shares::new(800),
            programs: Shares::new(400),
            visitors: Shares::new(12),
        };
        Self {
            limit: limit as u64,
            strangers_max: limit.min(connections_max).div_ceil(2) as u64,
            counted: tokio::sync::Mutex::new(None),
            places: Arc::new(Mutex::new(places)),
            unfinished: Mutex::new(Unfinished { places: HashMap::new(), swept: Instant::now() }),
        }
    }

    /// A place for one more request. Refuses it with 429 if its caller or function has its share, and with 503 if none is free.
    pub(super) async fn admit(&self, records: &dyn Records, request: &Request) -> Result<Place, Problem> {
        self.sweep();
        if let Ok(place) = self.take(request) {
            return Ok(place);
        }
        let mut counted = self.counted.lock().await;
        if counted.is_none_or(|at| at.elapsed() >= COUNT_AGAIN) {
            let accepted = records.accepted().await?;
            locked(&self.places).estimate = accepted;
            *counted = Some(Instant::now());
        }
        drop(counted);
        self.take(request)
    }

    fn take(&self, request: &Request) -> Result<Place, Problem> {
        let token = Some(&request.caller).filter(|name| !name.is_empty()).cloned();
        let mut functions: Vec<_> = request.functions.keys().map(|name| module_of(name).to_owned()).collect();
        functions.dedup();
        if functions.is_empty() {
            functions.push(String::new());
        }
        let mut places = locked(&self.places);
        let (limit, free) = (self.limit, self.limit.saturating_sub(places.estimate));
        if free == 0 {
            return Err(ProblemKind::Overloaded
                .with(format!("{limit} requests are not finished yet, the limit (limits.accepted)")));
        }
        if let Some(token) = token.as_ref().filter(|token| !places.tokens.allows(token, 1, free)) {
            return Err(over_share(&format!("token {token}")));
        }
        if let Some(function) = functions.iter().find(|function| !places.functions.allows(function, 1, free))
        {
            return Err(over_share(&if function.is_empty() {
                "arithmetic".into()
            } else {
                format!("`{function}`")
            }));
        }
        places.estimate += 1;
        token.iter().for_each(|token| places.tokens.take(token, 1));
        functions.iter().for_each(|function| places.functions.take(function, 1));
        Ok(Place { places: Arc::clone(&self.places), claim: Claim::Request { token, functions } })
    }

    /// What a caller without a token needs besides that, before it may send a body of this size to a program.
    pub(super) fn admit_stranger(&self, program: &str, from: IpAddr, bytes: usize) -> Result<Place, Problem> {
        self.sweep();
        let (visitor, size) = ((program.to_owned(), from), 1 + (bytes / PLACE_BYTES) as u64);
        let mut places = locked(&self.places);
        let free = self.strangers_max.saturating_sub(places.programs.used());
        if !places.programs.allows(&visitor.0, size, free) {
            return Err(over_share(&format!("`{program}`, for callers without a token,")));
        }
        if !places.visitors.allows(&visitor, size, free) {
            return Err(over_share(&format!("the address {from}")));
        }
        places.programs.take(&visitor.0, size);
        places.visitors.take(&visitor, size);
        Ok(Place { places: Arc::clone(&self.places), claim: Claim::Stranger { visitor, size } })
    }

    /// Keeps places until their request has [`ended`](Self::ended), but not beyond its deadline. Returns whether the request
    /// had none yet.
    pub(super) fn keep(&self, id: Uuid, deadline: Instant, places: &Arc<[Place]>) -> bool {
        let mut unfinished = locked(&self.unfinished);
        let Entry::Vacant(entry) = unfinished.places.entry(id) else { return false };
        entry.insert((deadline, Arc::clone(places)));
        true
    }

    pub(super) fn ended(&self, id: Uuid) {
        locked(&self.unfinished).places.remove(&id);
    }

    fn sweep(&self) {
        let (now, mut unfinished) = (Instant::now(), locked(&self.unfinished));
        if now >= unfinished.swept + SWEEP_EVERY {
            unfinished.swept = now;
            unfinished.places.retain(|_, (deadline, _)| now < *deadline);
        }
    }
}

fn over_share(who: &str) -> Problem {
    ProblemKind::OverShare
        .with(format!("{who} has as many unfinished requests as its share of limits.accepted allows"))
}

impl Drop for Place {
    fn drop(&mut self) {
        let mut places = locked(&self.places);
        match &self.claim {
            Claim::Request { token, functions } => {
                token.iter().for_each(|token| places.tokens.give_back(token, 1));
                functions.iter().for_each(|function| places.functions.give_back(function, 1));
            }
            Claim::Stranger { visitor, size } => {
                places.programs.give_back(&visitor.0, *size);
                places.visitors.give_back(visitor, *size);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strangers_leave_room_for_other_addresses_and_programs() {
        let admission = Admission::new(10_000, 8192);
        let flood = |program, from: u8, bytes| -> Vec<_> {
            std::iter::from_fn(|| admission.admit_stranger(program, [10, 0, 0, from].into(), bytes).ok())
                .collect()
        };
        assert_eq!([0, 1 << 20].map(|bytes| flood("shop", 0, bytes).len()), [439, 13]);
        let crowd: Vec<_> = (0..=255).flat_map(|from| flood("shop", from, 0)).collect();
        assert_eq!((crowd.len(), flood("blog", 0, 0).len()), (3277, 88));
    }

    #[tokio::test]
    async fn a_place_is_free_after_the_deadline_if_nobody_reports_the_end() {
        let admission = Admission::new(2, 8192);
        let take = || admission.admit_stranger("shop", [10, 0, 0, 1].into(), 0);
        admission.keep(Uuid::nil(), Instant::now(), &Arc::from([take().expect("it is free")]));
        locked(&admission.unfinished).swept += 3600 * SWEEP_EVERY;
        assert_eq!(take().err().map(|problem| problem.status), Some(429));
        locked(&admission.unfinished).swept = Instant::now() - SWEEP_EVERY;
        assert!(take().is_ok());
    }
}
