//! A ledger under load: clients take money from one account, and the history of their answers is checked.
//!
//! Each transfer takes 1 from the bank and returns what the bank has left, so the answer tells the place of the transfer in
//! the order that the replicas agreed on. That order has to be one in which the clients could have seen it
//! (linearizability): no transfer or read that began after another one had ended comes before it.

use crate::{Http, PATIENCE, Platform};
use std::{
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};
use tokio::{sync::watch, task::JoinSet};

/// The module of the ledger, which is written in C.
pub const MODULE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/functions/c/account.wasm");

/// What the bank has at first.
const MONEY: u64 = 1_000_000_000;

/// The pause before a retry after a refusal or a broken connection.
const AGAIN: Duration = Duration::from_millis(20);

/// One of this many requests only reads.
const READ_EVERY: u64 = 4;

/// Clients that transfer money until [`finish`](Self::finish).
#[derive(Debug)]
pub struct Ledger {
    url: String,
    http: Http,
    stop: watch::Sender<bool>,
    answered: watch::Receiver<u64>,
    loops: JoinSet<Vec<Answered>>,
    clients: u64,
}

/// A request with its answer.
#[derive(Clone, Copy, Debug)]
struct Answered {
    began: Instant,
    ended: Instant,
    /// How many transfers there had been then, according to the answer.
    place: u64,
    is_read: bool,
}

/// Calls a function until there is an answer, as careful clients do.
async fn call(http: &Http, url: &str, function: &str, input: &str) -> String {
    static KEYS: AtomicU64 = AtomicU64::new(0);
    let key = format!("ledger-{}", KEYS.fetch_add(1, Ordering::Relaxed));
    let url = format!("{url}/v1/functions/account.{function}?wait=10");
    let since = Instant::now();
    loop {
        let request = http.post(&url).header("idempotency-key", &key).body(input.to_owned());
        match request.send().await {
            Ok(answer) if answer.status == 200 => return answer.text(),
            // It is on its way, or nobody has accepted it.
            Ok(answer) if [202, 429, 502, 503].contains(&answer.status.as_u16()) => {}
            Ok(answer) => panic!("{function} {input}: {answer:?}"),
            Err(_) => {}
        }
        assert!(since.elapsed() < PATIENCE, "no answer to {function} {input}");
        tokio::time::sleep(AGAIN).await;
    }
}

impl Ledger {
    /// Deploys the ledger, and starts this number of clients.
    pub async fn start(platform: &Platform, clients: u64) -> Self {
        platform.data.answer(&["deploy", MODULE]).await;
        Self::at(platform.url.clone(), platform.http.clone(), clients).await
    }

    /// Starts this number of clients of a ledger that is deployed.
    pub async fn at(url: String, http: Http, clients: u64) -> Self {
        call(&http, &url, "open", &format!("bank {MONEY}")).await;
        for client in 0..clients {
            call(&http, &url, "open", &format!("client{client} 0")).await;
        }
        let (stop, stopped) = watch::channel(false);
        let (count, answered) = watch::channel(0);
        let (count, mut loops) = (Arc::new(count), JoinSet::new());
        for client in 0..clients {
            let (url, http, stopped, count) = (url.clone(), http.clone(), stopped.clone(), count.clone());
            loops.spawn(async move {
                let mut history = Vec::new();
                for n in 1.. {
                    if *stopped.borrow() {
                        break;
                    }
                    let (began, is_read) = (Instant::now(), n % READ_EVERY == 0);
                    let left = if is_read {
                        call(&http, &url, "balance", "bank").await
                    } else {
                        call(&http, &url, "transfer", &format!("bank client{client} 1")).await
                    };
                    let place = MONEY - left.parse::<u64>().expect("a balance");
                    history.push(Answered { began, ended: Instant::now(), place, is_read });
                    count.send_modify(|answered| *answered += 1);
                }
                history
            });
        }
        Self { url, http, stop, answered, loops, clients }
    }

    /// Waits until this number of further requests has been answered.
    ///
    /// # Panics
    /// When they have not within [`PATIENCE`].
    pub async fn answered(&mut self, more: u64) {
        let until = *self.answered.borrow() + more;
        let reached = self.answered.wait_for(|answered| *answered >= until);
        let reached = tokio::time::timeout(PATIENCE, reached).await;
        assert!(matches!(reached, Ok(Ok(_))), "{more} more answers have not come within {PATIENCE:?}");
    }

    /// Stops the clients, and checks that each transfer is there exactly once and in an order that they could have seen.
    /// Returns the number of transfers.
    ///
    /// # Panics
    /// When this is not so.
    pub async fn finish(mut self) -> u64 {
        self.stop.send_replace(true);
        let mut history = Vec::new();
        while let Some(ended) = self.loops.join_next().await {
            history.extend(ended.expect("a client does not panic"));
        }
        let transfers = check(history);
        let balance = async |account: &str| {
            let balance = call(&self.http, &self.url, "balance", account).await;
            balance.parse::<u64>().expect("a balance")
        };
        assert_eq!(balance("bank").await, MONEY - transfers, "what was answered is what has happened");
        let mut paid = 0;
        for client in 0..self.clients {
            paid += balance(&format!("client{client}")).await;
        }
        assert_eq!(paid, transfers, "no money has appeared or vanished");
        transfers
    }
}

/// Checks a history, and returns the number of transfers.
fn check(mut history: Vec<Answered>) -> u64 {
    // A read has seen the transfer at its place.
    history.sort_by_key(|one| (one.place, one.is_read, one.began));
    let transfers: Vec<_> = history.iter().filter(|one| !one.is_read).map(|one| one.place).collect();
    let count = u64::try_from(transfers.len()).expect("it fits");
    assert!(transfers.iter().copied().eq(1..=count), "transfers are missing or doubled: {transfers:?}");
    let mut latest: Option<Answered> = None;
    for one in history {
        if let Some(latest) = latest {
            assert!(
                latest.began <= one.ended,
                "{one:?} had ended before {latest:?} began, but comes after it"
            );
        }
        latest = latest.filter(|latest| latest.began > one.began).or(Some(one));
    }
    count
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::panic::catch_unwind;

    /// Whether a history of (place, begin, end, is read) is possible.
    fn is_possible(history: &[(u64, u64, u64, bool)]) -> bool {
        let zero = Instant::now();
        let at = |ms| zero + Duration::from_millis(ms);
        let answered = |&(place, began, ended, is_read): &(u64, u64, u64, bool)| Answered {
            began: at(began),
            ended: at(ended),
            place,
            is_read,
        };
        let history: Vec<_> = history.iter().map(answered).collect();
        catch_unwind(|| check(history)).is_ok()
    }

    #[test]
    fn only_a_history_that_could_have_been_seen_is_accepted() {
        let (transfer, read) = (false, true);
        assert!(is_possible(&[(2, 0, 9, transfer), (1, 1, 2, transfer), (1, 3, 4, read), (2, 3, 5, read)]));
        assert!(!is_possible(&[(1, 0, 1, transfer), (1, 2, 3, transfer)]), "a doubled place");
        assert!(!is_possible(&[(1, 0, 1, transfer), (3, 2, 3, transfer)]), "a missing one");
        assert!(!is_possible(&[(2, 0, 1, transfer), (1, 2, 3, transfer)]), "the later one comes first");
        assert!(!is_possible(&[(1, 0, 1, transfer), (0, 2, 3, read)]), "a read that goes back");
        assert!(!is_possible(&[(1, 4, 5, transfer), (1, 1, 2, read)]), "a read of what was not there yet");
    }
}
