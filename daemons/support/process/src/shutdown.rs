//! Signals for shutting down daemons.

use std::pin::Pin;
use tokio::{
    signal::unix::{SignalKind, signal},
    sync::watch,
};

/// Becomes true when a daemon has to finish its work and return.
pub type Shutdown = watch::Receiver<bool>;

/// The task of a daemon. It is boxed so that its code is compiled in the daemon's own crate, in parallel with
/// the others. The code of an `async fn` would be generated where it is polled, in the program.
pub type Running<T = ()> = Pin<Box<dyn Future<Output = T> + Send>>;

/// Waits for the shutdown. A closed channel counts as one, too.
pub async fn requested(shutdown: &mut Shutdown) {
    let _ = shutdown.wait_for(|end| *end).await;
}

/// Who wants a process to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndSignal {
    /// The user or the service manager: Ctrl-C or SIGTERM.
    Stop,
    /// SIGHUP: the terminal was closed, or somebody expects the process to read its configuration again. The
    /// process ends with an error, so that a service manager starts it with the changed configuration.
    Hangup,
}

/// Listens for Ctrl-C, SIGTERM and SIGHUP from now on; the future resolves with the first one.
pub fn asked_to_end() -> impl Future<Output = EndSignal> {
    let signal = signalled();
    async {
        if signal.await == SignalKind::hangup().as_raw_value() { EndSignal::Hangup } else { EndSignal::Stop }
    }
}

/// The same with the number of the signal.
pub fn signalled() -> impl Future<Output = i32> {
    let listening = [SignalKind::interrupt(), SignalKind::terminate()].map(signal);
    let hangup = if hears_hangups() { signal(SignalKind::hangup()).ok() } else { None };
    async move {
        let [Ok(mut interrupt), Ok(mut terminate)] = listening else {
            // Without a handler, the signal ends the process anyway.
            return std::future::pending().await;
        };
        let hung_up = async {
            match hangup {
                Some(mut hangup) => hangup.recv().await,
                None => std::future::pending().await,
            }
        };
        let kind = tokio::select! {
            _ = interrupt.recv() => SignalKind::interrupt(),
            _ = terminate.recv() => SignalKind::terminate(),
            _ = hung_up => SignalKind::hangup(),
        };
        kind.as_raw_value()
    }
}

/// Whether SIGHUP reaches this process. `nohup` starts programs that ignore it, and a handler would undo that.
/// Where this is unknown, there is no handler, and the signal ends the process.
fn hears_hangups() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    // Signal 1 is the lowest bit.
    ignored.and_then(|set| u64::from_str_radix(set.trim(), 16).ok()).is_some_and(|set| set & 1 == 0)
}
