//! The supervisor of a platform on one machine: the parent process of the control plane and the pods.
//!
//! The supervisor starts the control plane, restarts it when it ends, and manages the pods on its behalf
//! ([`PodProcesses`]), so that they continue while the control plane restarts. It makes no decisions about
//! functions. All child processes end with the supervisor: in order at a regular shutdown, and also if it is
//! killed, because each child holds the other end of a pipe and asks the kernel to be killed with its parent.

use quorate_cluster::backend::process::{PodCommand, PodProcesses, PodReport, Program};
use quorate_config::Config;
use quorate_formats::state::outbox::DRAIN;
use quorate_records::fault::{InjectedFault, Injection};
use rustix::process::{Pid, Signal, kill_process};
use serde::{Deserialize, Serialize};
use std::{
    io,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout},
    sync::{oneshot, watch},
};

/// The time limit for a graceful shutdown of the control plane, whose scheduler lets running requests end.
const GRACE: Duration = DRAIN.saturating_add(Duration::from_secs(3));

/// The first pause before the control plane is restarted, which doubles with every restart, and its upper
/// limit.
const RESTART_PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_secs(2));

/// A control plane that ran for this long is restarted without a pause.
const STEADY: Duration = Duration::from_secs(10);

/// The time after which a control plane that is silent counts as hanging. It says every few seconds that it serves.
const SILENCE_MAX: Duration = Duration::from_secs(30);

/// The first line that the control plane receives, as JSON.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ControlSetup {
    /// The whole configuration.
    pub config: Config,
    /// The folder of the database, the pods' specifications and the journals. Identities are in the
    /// configuration's data folder, which ephemeral platforms share with others.
    pub state: PathBuf,
    /// How often the control plane was restarted.
    pub restarts: u64,
    /// The supervisor's process ID.
    pub supervisor: u32,
}

/// A line from the supervisor to the control plane, after the [`ControlSetup`].
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ToControl {
    /// A message about pods.
    Report(PodReport),
}

/// A line from the control plane to the supervisor.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FromControl {
    /// The gateway accepts requests. This is repeated as long as it does.
    Serving {
        /// The gateway's URL.
        url: String,
    },
    /// The control plane can't start. If it has never been ready before, the supervisor gives up.
    Refused {
        /// Why.
        reason: String,
        /// Whether the reason is the configuration.
        #[serde(default)]
        is_misconfigured: bool,
    },
    /// A message about pods.
    Order(PodCommand),
    /// Makes a pod fail.
    Inject(Injection),
}

/// Why a platform did not start or ended.
#[derive(Debug, thiserror::Error)]
pub enum SupervisorError {
    /// The program can't be executed.
    #[error("can't run {}: {source}", binary.display())]
    Binary {
        /// The binary.
        binary: PathBuf,
        /// Why.
        source: io::Error,
    },
    /// The control plane reported that it can't start.
    #[error("{reason}")]
    Refused {
        /// Why.
        reason: String,
    },
    /// The control plane can't start with this configuration.
    #[error("{reason}")]
    Misconfigured {
        /// Why.
        reason: String,
    },
    /// The control plane ends after every start.
    #[error("the control plane exited {times} times before it was ready; its log is on standard error")]
    Failing {
        /// The number of starts.
        times: u64,
    },
    /// The platform was stopped before it was ready.
    #[error("the platform was stopped before it was ready")]
    Ended,
}

/// A platform whose supervisor runs in this process.
#[derive(Debug)]
pub struct Platform {
    url: watch::Receiver<Option<String>>,
    stop: Option<oneshot::Sender<()>>,
    thread: Option<std::thread::JoinHandle<Result<(), SupervisorError>>>,
    ended: watch::Receiver<bool>,
}

impl Platform {
    /// Starts a platform and returns at once.
    ///
    /// The supervisor has its own thread, because on Linux the child processes end with the thread that
    /// started them.
    #[must_use]
    pub fn start(program: Program, config: Config, state: &Path) -> Self {
        Self::start_with(program, config, state, SILENCE_MAX)
    }

    /// Does the same with another time after which a silent control plane is restarted.
    #[must_use]
    pub fn start_with(program: Program, config: Config, state: &Path, silence_max: Duration) -> Self {
        let (tell_url, url) = watch::channel(None);
        let (stop, stopped) = oneshot::channel();
        let (end, ended) = watch::channel(false);
        let setup = ControlSetup { config, state: state.into(), restarts: 0, supervisor: std::process::id() };
        let thread = std::thread::Builder::new().name("supervisor".into()).spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let outcome = match runtime {
                Ok(runtime) => runtime.block_on(supervise(&program, setup, &tell_url, stopped, silence_max)),
                Err(source) => Err(SupervisorError::Binary { binary: program.binary, source }),
            };
            end.send_replace(true);
            outcome
        });
        Self { url, stop: Some(stop), thread: thread.ok(), ended }
    }

    /// Waits until the platform is ready and returns the gateway's URL.
    ///
    /// # Errors
    /// When it can't start.
    pub async fn url(&mut self) -> Result<String, SupervisorError> {
        loop {
            if let Some(url) = self.url.borrow_and_update().clone() {
                return Ok(url);
            }
            if self.url.changed().await.is_err() {
                return Err(self.join().err().unwrap_or(SupervisorError::Ended));
            }
        }
    }

    /// Waits until the platform has ended by itself, which only happens after a fatal error.
    ///
    /// # Errors
    /// The fatal error.
    pub async fn ended(&mut self) -> Result<(), SupervisorError> {
        // The sender reports the end before it is dropped.
        let _ = self.ended.wait_for(|ended| *ended).await;
        self.join()
    }

    /// Stops the platform and returns when all of its processes have ended.
    ///
    /// # Errors
    /// When the platform had already failed.
    pub async fn stop(mut self) -> Result<(), SupervisorError> {
        drop(self.stop.take());
        self.ended().await
    }

    fn join(&mut self) -> Result<(), SupervisorError> {
        self.thread.take().map_or(Ok(()), |thread| thread.join().unwrap_or(Err(SupervisorError::Ended)))
    }
}

impl Drop for Platform {
    fn drop(&mut self) {
        drop(self.stop.take());
        let _ = self.join();
    }
}

/// The control plane's process.
struct Control {
    child: Child,
    /// If the control plane does not read, reports are dropped, because the queue is bounded.
    lines_out: tokio::sync::mpsc::Sender<String>,
    lines_in: Lines<BufReader<ChildStdout>>,
    since: Instant,
    /// When it last said that it serves; `None` before it has repeated this.
    heard: Option<tokio::time::Instant>,
    is_serving: bool,
}

/// The number of lines to the control plane that may wait. If it misses some, it lists the pods again.
const REPORTS_MAX: usize = 4096;

impl Control {
    fn start(program: &Program, setup: &ControlSetup) -> io::Result<Self> {
        let mut child = program.command("control").spawn()?;
        let stdin = child.stdin.take().expect("piped above");
        let stdout = child.stdout.take().expect("piped above");
        let (lines_out, to_write) = tokio::sync::mpsc::channel(REPORTS_MAX);
        let setup = serde_json::to_string(setup).expect("a configuration is plain data");
        tokio::spawn(write_lines(stdin, setup, to_write));
        let lines_in = BufReader::new(stdout).lines();
        Ok(Self { child, lines_out, lines_in, since: Instant::now(), heard: None, is_serving: false })
    }

    /// Notes that it serves. From the second time on, it is expected to say so again.
    fn serves(&mut self) {
        if std::mem::replace(&mut self.is_serving, true) {
            self.heard = Some(tokio::time::Instant::now());
        }
    }

    /// Returns when the control plane has been silent for too long.
    async fn hangs(heard: Option<tokio::time::Instant>, silence_max: Duration) {
        match heard {
            Some(heard) => tokio::time::sleep_until(heard + silence_max).await,
            None => std::future::pending().await,
        }
    }

    fn tell(&self, line: &ToControl) {
        let line = serde_json::to_string(line).expect("plain data");
        if self.lines_out.try_send(line).is_err() {
            tracing::warn!("the control plane does not read its standard input");
        }
    }
}

async fn write_lines(mut stdin: ChildStdin, first: String, mut lines: tokio::sync::mpsc::Receiver<String>) {
    let mut next = Some(first);
    while let Some(line) = next {
        if stdin.write_all(format!("{line}\n").as_bytes()).await.is_err() {
            return;
        }
        next = lines.recv().await;
    }
}

/// Makes a pod fail in the way that a broken machine would: without any of its own code running.
fn inject(processes: &PodProcesses, Injection { how, target }: &Injection) {
    let signal = match how {
        InjectedFault::Kill => Signal::KILL,
        InjectedFault::Stop => Signal::STOP,
        InjectedFault::Lie => Signal::USR1,
    };
    let process = processes.pid(target).and_then(|pid| Pid::from_raw(pid.try_into().ok()?));
    // It may have ended meanwhile.
    let sent = process.is_some_and(|process| kill_process(process, signal).is_ok());
    tracing::warn!(pod = target, ?how, sent, "a fault was injected");
}

async fn supervise(
    program: &Program,
    mut setup: ControlSetup,
    url: &watch::Sender<Option<String>>,
    mut stopped: oneshot::Receiver<()>,
    silence_max: Duration,
) -> Result<(), SupervisorError> {
    let mut processes = PodProcesses::new(program.clone());
    let unrunnable = |source| SupervisorError::Binary { binary: program.binary.clone(), source };
    let mut control = Control::start(program, &setup).map_err(unrunnable)?;
    let mut pause = RESTART_PAUSE.0;
    let outcome = loop {
        tokio::select! {
            biased;
            _ = &mut stopped => break Ok(()),
            line = control.lines_in.next_line() => match line {
                Ok(Some(line)) => match serde_json::from_str(&line) {
                    Ok(FromControl::Order(order)) => {
                        for report in processes.carry_out(order) {
                            control.tell(&ToControl::Report(report));
                        }
                    }
                    Ok(FromControl::Inject(injection)) => inject(&processes, &injection),
                    Ok(FromControl::Serving { url: at }) => {
                        control.serves();
                        // After a restart, the gateway listens at the address that clients already know.
                        if let Some(address) = at.split_once("://").and_then(|(_, at)| at.parse().ok()) {
                            setup.config.listen = address;
                        }
                        url.send_replace(Some(at));
                    }
                    Ok(FromControl::Refused { reason, is_misconfigured }) if url.borrow().is_none() => {
                        break Err(if is_misconfigured {
                            SupervisorError::Misconfigured { reason }
                        } else {
                            SupervisorError::Refused { reason }
                        });
                    }
                    // The control plane was ready before, so the problem may be temporary (a full disk, a
                    // port in use). The pods continue meanwhile. The control plane ends and is restarted.
                    Ok(FromControl::Refused { reason, .. }) => {
                        tracing::error!(%reason, "the control plane can't start; retrying");
                    }
                    Err(error) => tracing::warn!(%error, "skipped a malformed line from the control plane"),
                },
                // The output has ended, so the process has ended or is about to.
                Ok(None) | Err(_) => {
                    let _ = control.child.start_kill();
                    let status = control.child.wait().await;
                    tracing::warn!(?status, "the control plane exited; restarting it");
                    setup.restarts += 1;
                    if url.borrow().is_none() && setup.restarts >= 3 {
                        break Err(SupervisorError::Failing { times: setup.restarts });
                    }
                    if control.since.elapsed() > STEADY {
                        pause = RESTART_PAUSE.0;
                    }
                    tokio::select! {
                        _ = &mut stopped => break Ok(()),
                        () = tokio::time::sleep(pause) => {}
                    }
                    pause = (pause * 2).min(RESTART_PAUSE.1);
                    control = Control::start(program, &setup).map_err(unrunnable)?;
                }
            },
            () = Control::hangs(control.heard, silence_max) => {
                tracing::error!("the control plane has not answered for {silence_max:?}; restarting it");
                control.heard = None;
                let _ = control.child.start_kill();
            }
            event = processes.next_event() => {
                control.tell(&ToControl::Report(PodReport::Event(event)));
            }
        }
    };
    // Stop the control plane first, so that it does not report the pods' end as faults.
    let Control { mut child, lines_out, lines_in, .. } = control;
    drop(lines_out);
    if tokio::time::timeout(GRACE, child.wait()).await.is_err() {
        let _ = child.start_kill();
        let _ = child.wait().await;
    }
    drop(lines_in);
    processes.end_all().await;
    outcome
}
