//! Pods as child processes of this machine.
//!
//! The [`PodProcesses`] owns them. It is part of the supervisor, so that pods survive a crash of the control
//! plane. The control plane's [`ProcessBackend`] communicates with it by [`PodCommand`]s and [`PodReport`]s: lines of
//! JSON over the pipes between the two processes, or a channel if both are in the same process.

use super::{Backend, BackendError, PodDaemon, PodEvent, RunningPod, Stop};
use async_trait::async_trait;
use quorate_formats::state::outbox::DRAIN;
use quorate_records::set::pod_name;
use quorate_transport::{
    calendar,
    pod::{FromPod, LAST_COPY, PodSpec, ToPod},
    tls::{Authority, Name, TlsError},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    process::Stdio,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    process::{Child, ChildStdin, ChildStdout, Command},
    sync::{mpsc, oneshot, watch},
    time::Instant,
};

/// The time limit for a pod to end after its standard input was closed.
const GRACE: Duration = Duration::from_secs(2);

/// The longest valid line from a pod. After a longer one, the rest of its output is ignored.
const LINE_BYTES_MAX: u64 = 64 << 10;

/// The number of lines that may wait to be written to a pod. If a pod does not read, further lines are
/// dropped.
const TOLD_MAX: usize = 64;

/// Freed blocks of at least this many bytes go back to the system. Without this setting, glibc soon keeps those
/// of up to 32 MiB: the control plane stays twice as large after large requests, and the memory of each call of a
/// deployed function has to be filled with zeros, which takes more than half of the processor time with replicas.
const MEMORY_RETURNED_FROM: (&str, &str) = ("MALLOC_MMAP_THRESHOLD_", "1048576");

/// The time limit for the supervisor's list of pods before the request is repeated.
const ANSWER: Duration = Duration::from_secs(1);

/// An order from the control plane to the supervisor.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PodCommand {
    /// Starts a pod and ends an earlier one with the same name.
    Start {
        /// Its program.
        daemon: PodDaemon,
        /// Its name.
        pod: String,
        /// Its incarnation.
        incarnation: u64,
        /// The file with its specification.
        spec: PathBuf,
    },
    /// Ends a pod.
    Stop {
        /// The pod.
        pod: String,
        /// How to end it.
        how: Stop,
    },
    /// Sends a message to a pod.
    Tell {
        /// The pod.
        pod: String,
        /// The message.
        #[serde(rename = "told")]
        message: ToPod,
    },
    /// Requests a list of all running pods.
    List {
        /// The request's number, which the answer repeats, so that answers can be matched to requests.
        question: u64,
    },
}

/// A report from the supervisor to the control plane.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PodReport {
    /// An event about a pod.
    Event(PodEvent),
    /// The answer to [`PodCommand::List`].
    Running {
        /// The request's number.
        question: u64,
        /// All running pods.
        pods: Vec<RunningPod>,
    },
}

/// The control plane's backend, which sends commands to the supervisor.
pub struct ProcessBackend {
    folder: PathBuf,
    /// Issues the pods' certificates, if connections are protected.
    authority: Option<Arc<Authority>>,
    orders: mpsc::UnboundedSender<PodCommand>,
    /// For events that don't come from the supervisor. Weak, so that the channel closes with the supervisor's
    /// reports.
    events: mpsc::WeakUnboundedSender<PodEvent>,
    /// The number of the last answered request, and the answer.
    answered: watch::Receiver<(u64, Vec<RunningPod>)>,
    questions: AtomicU64,
}

impl ProcessBackend {
    /// Creates a backend that writes specifications to `folder`, lets `authority` issue certificates, sends
    /// `orders` and receives `reports`. Also returns the events among the reports. The channel for orders
    /// needs no limit, because each one has only a few hundred bytes.
    #[must_use]
    pub fn new(
        folder: &Path,
        authority: Option<Arc<Authority>>,
        orders: mpsc::UnboundedSender<PodCommand>,
        mut reports: mpsc::UnboundedReceiver<PodReport>,
    ) -> (Self, mpsc::UnboundedReceiver<PodEvent>) {
        let (answer, answered) = watch::channel((0, Vec::new()));
        let (events, event_list) = mpsc::unbounded_channel();
        let weak = events.downgrade();
        tokio::spawn(async move {
            while let Some(report) = reports.recv().await {
                match report {
                    PodReport::Event(event) => {
                        // The receiver is only gone when the daemon shuts down.
                        let _ = events.send(event);
                    }
                    PodReport::Running { question, pods } => {
                        answer.send_replace((question, pods));
                    }
                }
            }
        });
        let questions = AtomicU64::new(0);
        (Self { folder: folder.into(), authority, orders, events: weak, answered, questions }, event_list)
    }

    /// Issues a certificate for this incarnation of a pod and writes its specification to a file.
    fn prepare(&self, daemon: PodDaemon, spec: &PodSpec) -> Result<PathBuf, String> {
        let certify = |authority: &Arc<Authority>| {
            authority.issue(daemon.role(), Some(&Name::of_pod(&spec.pod)))?.write(&spec.data)
        };
        let tls = self.authority.as_ref().map(certify).transpose();
        let tls = tls.map_err(|error: TlsError| format!("can't create its certificate: {error}"))?;
        let spec = PodSpec { tls, ..spec.clone() };
        self.write(&spec)
            .map_err(|error| format!("can't write its specification to {}: {error}", self.folder.display()))
    }

    /// Writes a pod's specification to its file atomically.
    fn write(&self, spec: &PodSpec) -> std::io::Result<PathBuf> {
        std::fs::create_dir_all(&self.folder)?;
        let path = self.spec(&spec.pod);
        let draft = path.with_extension("draft");
        std::fs::write(&draft, serde_json::to_vec_pretty(spec).expect("a spec is plain data"))?;
        std::fs::rename(&draft, &path)?;
        Ok(path)
    }

    fn spec(&self, pod: &str) -> PathBuf {
        self.folder.join(format!("{pod}.json"))
    }

    fn order(&self, order: PodCommand) -> Result<(), BackendError> {
        self.orders.send(order).map_err(|_| BackendError::Gone)
    }
}

#[async_trait]
impl Backend for ProcessBackend {
    async fn start(&self, daemon: PodDaemon, spec: &PodSpec) -> Result<(), BackendError> {
        let (pod, incarnation) = (spec.pod.clone(), spec.incarnation);
        match self.prepare(daemon, spec) {
            Ok(spec) => self.order(PodCommand::Start { daemon, pod, incarnation, spec }),
            // This may be temporary, for example if the disk is full. It counts as a fault of the pod, which
            // is restarted like any other.
            Err(status) => {
                let events = self.events.upgrade().ok_or(BackendError::Gone)?;
                events.send(PodEvent::Ended { pod, incarnation, status }).map_err(|_| BackendError::Gone)
            }
        }
    }

    async fn stop(&self, pod: &str, how: Stop) -> Result<(), BackendError> {
        self.order(PodCommand::Stop { pod: pod.into(), how })
    }

    async fn tell(&self, pod: &str, message: ToPod) -> Result<(), BackendError> {
        self.order(PodCommand::Tell { pod: pod.into(), message })
    }

    async fn forget(&self, set: &str, _life: &str) -> Result<(), BackendError> {
        // Replicas are numbered from 0. A file that can't be removed does no harm.
        let mut members = std::iter::once(None).chain((0..).map(Some));
        while members
            .next()
            .is_some_and(|index| std::fs::remove_file(self.spec(&pod_name(set, index))).is_ok())
        {}
        Ok(())
    }

    async fn forget_former(&self, replicas: &[PodSpec]) -> Result<(), BackendError> {
        let Some(Ok(folders)) =
            replicas.first().and_then(|spec| Some(std::fs::read_dir(spec.data.parent()?)))
        else {
            return Ok(());
        };
        // The worker's folder has no journal.
        let is_former = |folder: &PathBuf| {
            folder.join("journal").exists() && replicas.iter().all(|spec| spec.data != *folder)
        };
        for folder in folders.flatten().map(|folder| folder.path()).filter(is_former) {
            if let Err(error) = tokio::fs::remove_dir_all(&folder).await {
                tracing::warn!(folder = %folder.display(), %error, "can't delete the journal of a former replica");
            }
        }
        Ok(())
    }

    async fn follow_size(&self, _: &PodSpec, removed: &[PodSpec]) -> Result<(), BackendError> {
        // A file that can't be removed does no harm.
        removed.iter().for_each(|spec| drop(std::fs::remove_file(self.spec(&spec.pod))));
        Ok(())
    }

    async fn list(&self) -> Result<Vec<RunningPod>, BackendError> {
        let mut answered = self.answered.clone();
        loop {
            let question = self.questions.fetch_add(1, Ordering::Relaxed) + 1;
            self.order(PodCommand::List { question })?;
            // Reports, including answers, are dropped if this process does not read fast enough.
            let answer = answered.wait_for(|(of, _)| *of >= question);
            match tokio::time::timeout(ANSWER, answer).await {
                Ok(Ok(answer)) => return Ok(answer.1.clone()),
                Ok(Err(_)) => return Err(BackendError::Gone),
                Err(_) => tracing::warn!("the supervisor did not list its pods within {ANSWER:?}"),
            }
        }
    }
}

/// The program of the child processes with its first arguments, which configure its logs.
#[derive(Clone, Debug)]
pub struct Program {
    /// The binary.
    pub binary: PathBuf,
    /// Arguments before the subcommand.
    pub arguments: Vec<String>,
}

/// The file of this process on Linux. It stays the same when an installer removes or replaces the program.
const OWN_FILE: &str = "/proc/self/exe";

impl Program {
    /// The program that this process runs.
    ///
    /// # Errors
    /// When the system does not tell its file.
    pub fn own(arguments: Vec<String>) -> std::io::Result<Self> {
        let path = std::env::current_exe()?;
        Ok(Self { binary: if cfg!(target_os = "linux") { OWN_FILE.into() } else { path }, arguments })
    }

    /// The command for a child process with pipes for standard input and output. It does not receive Ctrl-C
    /// from the terminal, because the supervisor ends its children in order.
    pub fn command(&self, subcommand: &str) -> Command {
        let mut command = Command::new(&self.binary);
        if let Some(name) = std::env::args_os().next().filter(|_| self.binary == Path::new(OWN_FILE)) {
            command.arg0(name);
        }
        command.args(&self.arguments).arg(subcommand).env(MEMORY_RETURNED_FROM.0, MEMORY_RETURNED_FROM.1);
        command.envs([calendar::variable()]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).kill_on_drop(true);
        command.process_group(0);
        command
    }
}

/// The supervisor's side, which owns the child processes.
pub struct PodProcesses {
    program: Program,
    pods: HashMap<String, Pod>,
    event_sender: mpsc::UnboundedSender<ProcessEvent>,
    event_receiver: mpsc::UnboundedReceiver<ProcessEvent>,
    /// The start of a successor, which is reported after the end of its predecessor.
    next: Option<PodEvent>,
    /// When the time that pods start with was last read.
    clock_read: Instant,
}

struct Pod {
    daemon: PodDaemon,
    running: RunningPod,
    /// Lines for its standard input. Closing the channel makes the pod end.
    lines: Option<mpsc::Sender<String>>,
    /// Kills the process.
    kill: Option<oneshot::Sender<()>>,
    /// The next incarnation, which starts after this one has ended, so that they never share a journal or a
    /// port.
    successor: Option<Start>,
}

/// The data for starting a pod.
struct Start {
    daemon: PodDaemon,
    pod: String,
    incarnation: u64,
    spec: PathBuf,
}

/// An event from the tasks that serve a child process.
enum ProcessEvent {
    Message { pod: String, incarnation: u64, message: FromPod },
    Ended { pod: String, incarnation: u64, status: String },
}

impl PodProcesses {
    /// Creates an instance without pods. Its pods will run `program`.
    ///
    /// It must be used on a thread that runs as long as the pods, because on Linux child processes end with
    /// the thread that started them.
    #[must_use]
    pub fn new(program: Program) -> Self {
        let (event_sender, event_receiver) = mpsc::unbounded_channel();
        let _ = calendar::now(); // only a later jump can be noticed
        Self {
            program,
            pods: HashMap::new(),
            event_sender,
            event_receiver,
            next: None,
            clock_read: Instant::now(),
        }
    }

    /// Executes a command and returns its immediate results.
    pub fn carry_out(&mut self, order: PodCommand) -> Vec<PodReport> {
        match order {
            PodCommand::Start { daemon, pod, incarnation, spec } => {
                let start = Start { daemon, pod, incarnation, spec };
                if let Some(before) = self.pods.get_mut(&start.pod) {
                    before.successor = Some(start);
                    before.stop(Stop::Now);
                    return Vec::new();
                }
                vec![PodReport::Event(self.start(start))]
            }
            PodCommand::Stop { pod, how } => {
                if let Some(pod) = self.pods.get_mut(&pod) {
                    pod.stop(how);
                }
                Vec::new()
            }
            PodCommand::Tell { pod, message } => {
                let line = serde_json::to_string(&message).expect("plain data");
                if let Some(lines) = self.pods.get(&pod).and_then(|pod| pod.lines.as_ref())
                    && lines.try_send(line).is_err()
                {
                    tracing::warn!(%pod, "the pod does not read its standard input");
                }
                Vec::new()
            }
            PodCommand::List { question } => {
                let mut running: Vec<_> = self.pods.values().map(|pod| pod.running.clone()).collect();
                running.sort_by(|a, b| a.pod.cmp(&b.pod));
                vec![PodReport::Running { question, pods: running }]
            }
        }
    }

    /// The process of a pod that runs.
    #[must_use]
    pub fn pid(&self, pod: &str) -> Option<u32> {
        self.pods.get(pod)?.running.pid
    }

    /// Waits for the next event about a pod. Cancelling this loses no events.
    pub async fn next_event(&mut self) -> PodEvent {
        if let Some(event) = self.next.take() {
            return event;
        }
        loop {
            let event = tokio::select! {
                event = self.event_receiver.recv() => event.expect("`self` holds a sender itself"),
                () = tokio::time::sleep_until(self.clock_read + calendar::READ_EVERY) => {
                    let _ = calendar::now();
                    self.clock_read = Instant::now();
                    continue;
                }
            };
            match event {
                ProcessEvent::Message { pod, incarnation, message } => {
                    let Some(known) =
                        self.pods.get_mut(&pod).filter(|p| p.running.incarnation == incarnation)
                    else {
                        continue;
                    };
                    let same_kind =
                        |other: &FromPod| std::mem::discriminant(other) == std::mem::discriminant(&message);
                    known.running.messages.retain(|other| !same_kind(other));
                    known.running.messages.push(message.clone());
                    return PodEvent::Message { pod, incarnation, message };
                }
                ProcessEvent::Ended { pod, incarnation, status } => {
                    if let Some(successor) = self.pods.remove(&pod).and_then(|ended| ended.successor) {
                        self.next = Some(self.start(successor));
                    }
                    return PodEvent::Ended { pod, incarnation, status };
                }
            }
        }
    }

    /// Ends all pods and waits for them. After the time limit, they are killed.
    pub async fn end_all(&mut self) {
        for pod in self.pods.values_mut() {
            pod.successor = None;
        }
        // A worker that outlived its replicas would warn that it has lost them.
        for daemon in [PodDaemon::Worker, PodDaemon::Replica] {
            for pod in self.pods.values_mut().filter(|pod| pod.daemon == daemon) {
                // The worker of a state first brings the replies that it has to its replicas.
                let has_state =
                    pod.running.messages.iter().any(|said| matches!(said, FromPod::Installed { .. }));
                pod.end_within(if has_state { DRAIN + GRACE } else { GRACE });
            }
            while self.pods.values().any(|pod| pod.daemon == daemon) {
                self.next_event().await;
            }
        }
    }

    fn start(&mut self, Start { daemon, pod, incarnation, spec }: Start) -> PodEvent {
        let mut command = self.program.command(daemon.name());
        command.arg("--spec").arg(spec);
        let mut child = match command.spawn() {
            Ok(child) => child,
            Err(error) => {
                let status = format!("can't run {}: {error}", self.program.binary.display());
                return PodEvent::Ended { pod, incarnation, status };
            }
        };
        let pid = child.id();
        let stdin = child.stdin.take().expect("piped above");
        let stdout = child.stdout.take().expect("piped above");
        let (lines, to_write) = mpsc::channel(TOLD_MAX);
        let (kill, killed) = oneshot::channel();
        tokio::spawn(listen(stdout, pod.clone(), incarnation, self.event_sender.clone()));
        tokio::spawn(write_lines(stdin, to_write));
        tokio::spawn(wait(child, killed, pod.clone(), incarnation, self.event_sender.clone()));
        let running = RunningPod { pod: pod.clone(), incarnation, pid, messages: Vec::new() };
        self.pods.insert(
            pod.clone(),
            Pod { daemon, running, lines: Some(lines), kill: Some(kill), successor: None },
        );
        PodEvent::Started { pod, incarnation, pid }
    }
}

impl Pod {
    /// Starts to end it. [`PodEvent::Ended`] follows.
    fn stop(&mut self, how: Stop) {
        if how == Stop::Gently {
            let has_state =
                self.daemon == PodDaemon::Replica && self.running.messages.contains(&FromPod::CaughtUp);
            return self.end_within(if has_state { LAST_COPY + GRACE } else { GRACE });
        }
        self.lines = None;
        if let Some(kill) = self.kill.take() {
            // The child's task may already have noticed its end.
            let _ = kill.send(());
        }
    }

    /// Asks it to end, and kills it after a time limit.
    fn end_within(&mut self, limit: Duration) {
        self.lines = None;
        if let Some(kill) = self.kill.take() {
            tokio::spawn(async move {
                tokio::time::sleep(limit).await;
                let _ = kill.send(());
            });
        }
    }
}

/// Reads a pod's messages.
async fn listen(
    stdout: ChildStdout,
    pod: String,
    incarnation: u64,
    event_sender: mpsc::UnboundedSender<ProcessEvent>,
) {
    let mut reader = BufReader::new(stdout);
    let mut line = Vec::new();
    loop {
        line.clear();
        match (&mut reader).take(LINE_BYTES_MAX).read_until(b'\n', &mut line).await {
            Ok(0) | Err(_) => return,
            Ok(_) => {}
        }
        match serde_json::from_slice(&line) {
            Ok(message) => {
                let _ = event_sender.send(ProcessEvent::Message { pod: pod.clone(), incarnation, message });
            }
            Err(error) => tracing::warn!(%pod, %error, "skipped a malformed line from the pod"),
        }
    }
}

/// Writes lines until the channel closes. Then the pipe is closed, which makes the pod end.
async fn write_lines(mut stdin: ChildStdin, mut lines: mpsc::Receiver<String>) {
    while let Some(line) = lines.recv().await {
        if stdin.write_all(format!("{line}\n").as_bytes()).await.is_err() {
            return;
        }
    }
}

/// Waits for the end of a child process and reaps it.
async fn wait(
    mut child: Child,
    killed: oneshot::Receiver<()>,
    pod: String,
    incarnation: u64,
    event_sender: mpsc::UnboundedSender<ProcessEvent>,
) {
    let status = tokio::select! {
        status = child.wait() => status,
        Ok(()) = killed => {
            // The process may have just ended. `wait` below returns its status.
            let _ = child.start_kill();
            child.wait().await
        }
    };
    let status = match status {
        Ok(status) => status.to_string(),
        Err(error) => format!("its exit status is unknown: {error}"),
    };
    let _ = event_sender.send(ProcessEvent::Ended { pod, incarnation, status });
}
