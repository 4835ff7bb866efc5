//! Retries after temporary failures, such as a full disk or an unreachable store.
//!
//! A daemon logs the failure from time to time and retries after increasing pauses. It must not exit, because
//! that would also end the other daemons of its process, including the gateway.

use crate::shutdown::{self, Shutdown};
use std::{
    fmt::Display,
    time::{Duration, Instant},
};

/// The first and the longest pause. Each pause doubles.
const PAUSE: (Duration, Duration) = (Duration::from_millis(50), Duration::from_secs(5));

/// The shortest time between two log lines, because a daemon may recover and fail again many times per
/// second.
const SILENCE: Duration = Duration::from_secs(60);

/// How long a process may take to start.
const START: Duration = Duration::from_secs(20);
/// How often it is asked meanwhile.
pub const AGAIN: Duration = Duration::from_millis(50);

/// Asks until the answer is final, for as long as a process may take to start. Returns the last answer.
pub async fn until<F: Future>(
    mut ask: impl FnMut() -> F,
    is_final: impl Fn(&F::Output) -> bool,
) -> F::Output {
    let end = Instant::now() + START;
    loop {
        // An answer may hold something up, so it is dropped before the pause.
        match ask().await {
            answer if is_final(&answer) || Instant::now() >= end => return answer,
            _ => {}
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// The state of a daemon's retries.
pub struct Retries {
    daemon: &'static str,
    /// The number of successive failures.
    failures: u32,
    said: Option<Instant>,
}

impl Retries {
    /// Creates the state without failures.
    #[must_use]
    pub fn of(daemon: &'static str) -> Self {
        Self { daemon, failures: 0, said: None }
    }

    /// Notes a failure, and waits for the next retry or for the shutdown.
    pub async fn pause(&mut self, error: &(dyn Display + Sync), shutdown: &mut Shutdown) {
        if self.said.is_none_or(|said| said.elapsed() >= SILENCE) {
            self.said = Some(Instant::now());
            tracing::error!(daemon = self.daemon, %error, "the daemon can't work; retrying until it can");
        } else {
            tracing::debug!(daemon = self.daemon, %error, "retry failed");
        }
        let pause = self.next_pause();
        tokio::select! {
            () = shutdown::requested(shutdown) => {}
            () = tokio::time::sleep(pause) => {}
        }
    }

    fn next_pause(&mut self) -> Duration {
        let pause = PAUSE.0.saturating_mul(2u32.saturating_pow(self.failures)).min(PAUSE.1);
        self.failures = self.failures.saturating_add(1);
        pause
    }

    /// Notes a success.
    pub fn succeeded(&mut self) {
        self.failures = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::sync::watch;

    #[test]
    fn pauses_grow_up_to_a_limit_and_start_again_after_a_success() {
        let mut retries = Retries::of("admin");
        let pauses: Vec<_> = (0..40).map(|_| retries.next_pause().as_millis()).collect();
        assert_eq!(pauses[..3], [50, 100, 200]);
        assert_eq!(pauses[7..], [5000; 33]);
        retries.succeeded();
        assert_eq!(retries.next_pause(), PAUSE.0);
    }

    #[tokio::test]
    async fn a_shutdown_ends_the_pause() {
        let (_end, mut shutdown) = watch::channel(true);
        let mut retries = Retries { failures: 40, ..Retries::of("admin") };
        let pause = retries.pause(&"the disk is full", &mut shutdown);
        tokio::time::timeout(PAUSE.1 / 2, pause).await.expect("returns at once");
    }
}
