//! Limits the number of open connections.
//!
//! A connection is idle while the server waits for its client: for a request, or for the rest of one. At the
//! limit, a new connection closes the one that has been idle for longest, so that a client can't lock others
//! out with connections that it does not use.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::{Duration, Instant},
};
use tokio::sync::Notify;

/// Minimum time between two log lines about the limit.
const SAY_EVERY: Duration = Duration::from_secs(60);

/// The connections of a listener.
pub(super) struct Connections {
    most: usize,
    known: Mutex<ConnectionTable>,
    /// Notified when a connection ends.
    room: Notify,
}

#[derive(Default)]
struct ConnectionTable {
    open: usize,
    /// Idle connections in the order in which they became idle, each with the signal that closes it.
    idle: BTreeMap<u64, Arc<Notify>>,
    next: u64,
    said: Option<Instant>,
}

impl Connections {
    pub(super) fn new(most: usize) -> Arc<Self> {
        Arc::new(Self { most, known: Mutex::default(), room: Notify::new() })
    }

    fn known(&self) -> MutexGuard<'_, ConnectionTable> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Waits until there is room for a new connection.
    pub(super) async fn enter(self: &Arc<Self>) -> Connection {
        loop {
            // Registered before the check, so that no ending connection is missed.
            let room = self.room.notified();
            if let Some(connection) = self.try_enter() {
                return connection;
            }
            room.await;
        }
    }

    fn try_enter(self: &Arc<Self>) -> Option<Connection> {
        let mut known = self.known();
        if known.open < self.most {
            known.open += 1;
            let requests = Requests { all: Arc::clone(self), end: Arc::default(), state: Arc::default() };
            requests.rest(&mut known);
            return Some(Connection(requests));
        }
        let oldest = known.idle.pop_first();
        if known.said.is_none_or(|said| said.elapsed() >= SAY_EVERY) {
            known.said = Some(Instant::now());
            let (connections, idle) = (known.open, known.idle.len() + usize::from(oldest.is_some()));
            tracing::warn!(
                connections,
                idle,
                "the limit of open connections is reached; closing those that have been idle for longest"
            );
        }
        if let Some((_, end)) = oldest {
            end.notify_one();
        }
        None
    }
}

/// An open connection. It counts towards the limit until it is dropped.
pub(super) struct Connection(Requests);

impl Connection {
    /// Resolves when this connection has to close for a new one.
    pub(super) fn ended(&self) -> impl Future<Output = ()> + Send + use<> {
        let end = Arc::clone(&self.0.end);
        async move { end.notified().await }
    }

    /// A handle that counts the connection's requests.
    pub(super) fn requests(&self) -> Requests {
        self.0.clone()
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        let mut known = self.0.all.known();
        known.open -= 1;
        self.0.stir(&mut known);
        drop(known);
        self.0.all.room.notify_one();
    }
}

/// The requests of one connection.
#[derive(Clone)]
pub struct Requests {
    all: Arc<Connections>,
    end: Arc<Notify>,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    /// Requests without a complete response.
    requests: usize,
    /// The connection's key in `idle`, if it is idle.
    idle: Option<u64>,
}

impl Requests {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Marks the connection as idle.
    fn rest(&self, known: &mut ConnectionTable) {
        let mut state = self.state();
        if state.idle.is_none() {
            let place = known.next;
            known.next += 1;
            known.idle.insert(place, Arc::clone(&self.end));
            state.idle = Some(place);
        }
    }

    /// Marks the connection as busy.
    fn stir(&self, known: &mut ConnectionTable) {
        if let Some(idle) = self.state().idle.take() {
            known.idle.remove(&idle);
        }
    }

    /// Marks the connection as busy until the result is dropped.
    pub(super) fn begin(&self) -> ActiveRequest {
        self.stir(&mut self.all.known());
        self.state().requests += 1;
        ActiveRequest(self.clone())
    }

    /// Marks the connection as idle until [`go_on`](Self::go_on), because its request has not arrived completely.
    pub fn wait_for_client(&self) {
        self.rest(&mut self.all.known());
    }

    /// Closes the connection, even if its client reads nothing.
    pub fn hang_up(&self) {
        self.end.notify_one();
    }

    /// Marks the connection as busy again.
    pub fn go_on(&self) {
        self.stir(&mut self.all.known());
    }
}

/// A request in progress.
pub(super) struct ActiveRequest(Requests);

impl Drop for ActiveRequest {
    fn drop(&mut self) {
        let mut known = self.0.all.known();
        let mut state = self.0.state();
        state.requests -= 1;
        let is_idle = state.requests == 0;
        drop(state);
        if is_idle {
            self.0.rest(&mut known);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_connection_that_was_idle_for_longest_makes_room() {
        let all = Connections::new(3);
        let (first, second, third) = (all.enter().await, all.enter().await, all.enter().await);
        let busy = first.requests().begin();
        // The first connection is busy, and the second one was busy after the third one had opened.
        drop(second.requests().begin());
        let entering = tokio::spawn({
            let all = Arc::clone(&all);
            async move { all.enter().await }
        });
        third.ended().await;
        drop(third);
        let fourth = entering.await.expect("there is room");
        let next = tokio::spawn({
            let all = Arc::clone(&all);
            async move { all.enter().await }
        });
        second.ended().await;
        drop((second, fourth));
        drop(next.await.expect("there is room"));
        drop(busy);
        drop(first);
        let known = all.known();
        assert_eq!((known.open, known.idle.len()), (0, 0));
    }

    #[tokio::test]
    async fn a_connection_whose_client_owes_a_body_makes_room() {
        let all = Connections::new(1);
        let first = all.enter().await;
        let underway = first.requests().begin();
        first.requests().wait_for_client();
        let entering = tokio::spawn({
            let all = Arc::clone(&all);
            async move { all.enter().await }
        });
        first.ended().await;
        drop(underway);
        drop(first);
        let second = entering.await.expect("there is room");
        let _underway = second.requests().begin();
        second.requests().wait_for_client();
        second.requests().go_on();
        assert!(all.known().idle.is_empty(), "the request has arrived");
    }
}
