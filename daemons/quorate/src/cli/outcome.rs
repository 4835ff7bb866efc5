//! Lets each command that has sent a change end with its outcome, or with the command that shows it.
//!
//! The client of a [`Platform`](super::platform::Platform) reports each change here by itself, and a command that writes to a data
//! folder calls [`note`]. From the first change on, a thread waits for Ctrl-C, so that a command that blocks is accounted for, too.
//! Calls have an idempotency key instead, and groups a signed call.

use super::failure::{Change, Failure};
use quorate_gateway::client::ChangeEvent;
use quorate_process::shutdown::signalled;
use std::{
    io::{IsTerminal, stderr},
    sync::{Mutex, MutexGuard, Once, PoisonError, mpsc},
    thread,
    time::Duration,
};

/// How long a command that was interrupted tries to say so.
const LAST_WORDS: Duration = Duration::from_secs(1);

/// The command of this process. There is one, as there is one handler for a signal.
struct Command {
    change: Option<Change>,
    remedy: Option<&'static str>,
    is_json: bool,
    /// Whether it has returned, so that a signal adds nothing to what it says.
    has_ended: bool,
}

fn command() -> MutexGuard<'static, Command> {
    static COMMAND: Mutex<Command> =
        Mutex::new(Command { change: None, remedy: None, is_json: false, has_ended: false });
    COMMAND.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Runs a command, and adds to its failure what has become of its change.
pub(super) fn account_for(is_json: bool, run: impl FnOnce() -> Result<(), Failure>) -> Result<(), Failure> {
    command().is_json = is_json;
    let ended = run();
    let mut command = command();
    command.has_ended = true;
    ended.map_err(|failure| failure.after(command.change.take()))
}

/// Says what to do if one of the command's next changes breaks off halfway.
pub(super) fn advise(remedy: &'static str) {
    command().remedy = Some(remedy);
}

/// Notes what has become of the command's latest change.
pub(super) fn note(event: ChangeEvent) {
    static WATCH: Once = Once::new();
    let mut command = command();
    match event {
        ChangeEvent::Sent(arguments) => {
            let (inquiry, remedy) = (format!("quorate {arguments}"), command.remedy);
            command.change = Some(Change { inquiry, is_made: false, remedy });
            WATCH.call_once(watch_signals);
        }
        ChangeEvent::Made => command.change.iter_mut().for_each(|change| change.is_made = true),
        ChangeEvent::Failed => command.change = None,
    }
}

/// Returns when signals are caught. If that is impossible, they end the process as usual.
fn watch_signals() {
    let (catching, caught) = mpsc::channel::<()>();
    let _ = thread::Builder::new().spawn(move || {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else { return };
        let signal = runtime.block_on(async {
            let signal = signalled();
            drop(catching);
            signal.await
        });
        // The lock keeps the command from reporting another end meanwhile.
        let mut command = command();
        if !command.has_ended {
            let (failure, is_json) = (Failure::Interrupted.after(command.change.take()), command.is_json);
            let (printing, printed) = mpsc::channel::<()>();
            // A full pipe would block it.
            let _ = thread::Builder::new().spawn(move || {
                if stderr().is_terminal() {
                    // The line has `^C`, or a progress bar.
                    eprintln!();
                }
                failure.print(is_json);
                drop(printing);
            });
            let _ = printed.recv_timeout(LAST_WORDS);
            // This is what a shell reports for a command that has sent nothing yet, which the signal itself ends.
            std::process::exit(128 + signal);
        }
    });
    let _ = caught.recv();
}
