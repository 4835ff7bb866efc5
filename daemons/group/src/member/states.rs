//! What a member sees of its replica's state.

use super::Member;
use quorate_pbft::{State, runtime::LocalState};
use std::time::Duration;
use tokio::{sync::watch, time::timeout};

/// How long a request waits until the member sees the batch that its replica is executing.
const CATCHING_UP: Duration = Duration::from_secs(2);

/// A replica has no pages until it has fetched them.
fn fetched(local: &LocalState) -> Option<State> {
    local.state.pages().next().map(|_| local.state.clone())
}

/// The next state that the replica shows. If it stops, so does the member.
pub(super) async fn next(states: &mut watch::Receiver<LocalState>) -> State {
    while states.changed().await.is_ok() {
        if let Some(state) = fetched(&states.borrow_and_update()) {
            return state;
        }
    }
    std::future::pending().await
}

impl Member {
    pub(super) fn state(&self) -> Option<State> {
        fetched(&self.states.borrow())
    }

    /// Whether something holds in the state; `None` if the replica has none. Before the answer is no, this waits for a
    /// state with all that the replica has executed.
    pub(super) async fn finds(&self, holds: impl Fn(&State) -> bool) -> Option<bool> {
        if holds(&self.state()?) {
            return Some(true);
        }
        let executed = self.observed.sequence();
        let _ = timeout(CATCHING_UP, self.states.clone().wait_for(|shown| shown.sequence >= executed)).await;
        self.state().as_ref().map(holds)
    }
}
