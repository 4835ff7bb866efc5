//! Errors of commands: their messages and exit codes.

use super::{
    env_file::EnvFileError,
    project_error::{FILE, NewError, ProjectError},
};
use crate::{control, data_lock::DataLockError, log::FilterError, supervisor::SupervisorError};
use quorate_config::{
    ConfigErrors,
    excerpt::{Excerpt, tame},
};
use quorate_dag::ExpressionError;
use quorate_formats::environment::EnvironmentError;
use quorate_gateway::{
    api::Problem,
    client::{ClientError, Unsettled},
};
use quorate_group::Error as GroupError;
use quorate_records::{
    deployed::NotSwitched,
    fault::FaultProofError,
    receipt::{AuditError, ReceiptError},
};
use quorate_request::{Consequence, ProblemKind};
use quorate_scaler::sim::{TraceError, WorkloadError};
use quorate_transport::{identity::IdentityError, tls::TlsError, token::TokenError};
use std::{
    fs::File,
    io::{self, Write},
    os::{fd::AsFd, unix::fs::FileTypeExt},
    path::PathBuf,
};

/// How a command ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The command succeeded.
    Answer = 0,
    /// The expression, receipt or proof is invalid, or the build or test of a project has failed.
    Expression = 1,
    /// Invalid arguments or configuration.
    Usage = 2,
    /// No platform is reachable.
    Unavailable = 3,
    /// The command timed out or was interrupted.
    TimedOut = 4,
}

/// An error that ends a command.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Failure {
    /// The expression is malformed, or evaluating it failed, for example with a division by zero.
    #[error("{detail}")]
    Expression {
        kind: String,
        detail: String,
        span: Option<[usize; 2]>,
        text: String,
        problem: Option<Box<Problem>>,
    },
    #[error("{0}")]
    Config(#[from] ConfigErrors),
    #[error(transparent)]
    Filter(#[from] FilterError),
    #[error("`--set {given}`: expected KEY=VALUE, such as limits.nodes=1000")]
    Set { given: String },
    #[error("parameter `{name}` is given twice")]
    ParameterTwice { name: String },
    #[error("{place} is no access token: it has white space or other characters that no token has")]
    NotAToken { place: String },
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("no platform is running on the data folder {}; start one with `quorate {}`, or select one with --url", data.display(), if data.with_file_name(FILE).exists() { "dev" } else { "up" })]
    NoPlatform { data: PathBuf },
    #[error("can't read standard input: {0}")]
    Input(#[source] io::Error),
    #[error("can't write the result: {0}")]
    Output(#[source] io::Error),
    #[error("can't write {}: {source}", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("can't read {}: {source}", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Backup(#[from] quorate_cluster::backup::BackupError),
    #[error("{} is not a file of public keys: {source}", path.display())]
    Keys { path: PathBuf, source: serde_json::Error },
    #[error("invalid receipt: {0}")]
    Receipt(#[from] ReceiptError),
    #[error("invalid receipt: the {0}")]
    Audit(#[from] AuditError),
    #[error("invalid proof: {0}")]
    Fault(#[from] FaultProofError),
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error(transparent)]
    Simulate(#[from] SimulateError),
    #[error(
        "version {current} of {name} is the earliest that was kept; to return to a later one, name its number{hint}"
    )]
    NoEarlierVersion { name: String, current: u32, hint: String },
    #[error("there is no entry with the key `{key}`")]
    NoEntry { key: String },
    #[error("none of the receipt's functions is this module, whose sha256 is {sha256}")]
    OtherModule { sha256: String },
    #[error("{}", match refusal {
        Some(refusal) => format!("the receipt proves no result, but a refusal ({refusal}); --refusal verifies that"),
        None => "the receipt proves a result, not a refusal".to_owned(),
    })]
    OtherEnding { refusal: Option<String> },
    #[error("{} has {bytes} bytes: {error}", path.display())]
    LargeFile { path: PathBuf, bytes: u64, error: quorate_wasm::ModuleError },
    #[error(transparent)]
    NotSwitched(#[from] NotSwitched),
    #[error("version {version} is not installed yet, and will be when the replicas answer again: {why}")]
    Stopped { version: u32, why: String },
    #[error(
        "`{name}` has not stopped, and a new group would lose its latest calls; --force begins one anyway"
    )]
    NotStopped { name: String },
    #[error("{0}; name a file that `quorate functions save` or `quorate backup` has written")]
    NothingToRecover(String),
    #[error("the backup in {} was written, but {lacks}", folder.display())]
    Incomplete { folder: PathBuf, lacks: String },
    #[error("the backup in {} is incomplete: {lacks}", folder.display())]
    Unverified { folder: PathBuf, lacks: String },
    #[error("{} does not belong to `{name}`: {why}; nothing was changed, and --use-file takes it anyway", path.display())]
    OtherState { path: PathBuf, name: String, why: String },
    #[error("`quorate top` needs a terminal; use `quorate top --json` or `quorate status` in a pipe")]
    NoTerminal,
    #[error(transparent)]
    Variable(#[from] EnvironmentError),
    #[error("{}, {source}", path.display())]
    EnvFile { path: PathBuf, source: EnvFileError },
    #[error("`--env {name}` has no value, and the environment of this command has no such variable")]
    NotInEnvironment { name: String },
    #[error("can't read the secret: {0}")]
    SecretInput(#[source] io::Error),
    #[error("the secret `{name}` is empty")]
    EmptySecret { name: String },
    #[error(
        "standard input has {lines} lines for {secrets} secrets; expected one line for each, in the order of the options"
    )]
    SecretLines { lines: usize, secrets: usize },
    #[error(
        "the secret has several lines; pass it on standard input, as in `quorate deploy … --secret NAME < FILE`"
    )]
    SecretOfLines,
    #[error("there is no terminal to ask for the secret; `--env NAME` takes it from the environment")]
    NoTerminalForSecret,
    #[error(transparent)]
    Project(#[from] ProjectError),
    #[error(transparent)]
    New(#[from] NewError),
    #[error(transparent)]
    Link(#[from] quorate_link::LinkError),
    #[error("{} is {found}, not a WebAssembly module; {advice}", path.display())]
    NotBuilt { path: PathBuf, found: &'static str, advice: String },
    #[error("nothing is to be changed; name a setting, such as --public, --fuel UNITS or --secret NAME")]
    NothingToSet,
    #[error("{0}")]
    Request(String),
    #[error(transparent)]
    Group(#[from] GroupError),
    /// The outcome of a group's call has not reached the user. `path` has the signed call.
    #[error("{cause}. The call {fate}. Its id is {id}; {}", match path {
        Some(path) => format!("to get its outcome without a second call, repeat the command with --signed {}", path.display()),
        None => "`quorate group outcome` looks it up".to_owned(),
    })]
    Undecided { cause: Box<Self>, fate: &'static str, id: String, path: Option<PathBuf> },
    /// The outcome of a request that may have been accepted has not reached the user.
    #[error(
        "{cause}. The request may take effect, or may have done so. To get its outcome without executing it twice, repeat the \
         command with --idempotency-key {}", request.key
    )]
    Unsettled { cause: Box<Self>, request: Unsettled },
    /// The command has sent a change, and its failure does not say what has become of that.
    #[error("{}", unconfirmed(cause, change))]
    Unconfirmed { cause: Box<Self>, change: Change },
    /// A group's log has no such call from the index `first` on.
    #[error("until {date}, {}", match first {
        0 => "the call was not executed. It can't be after it has expired, usually five minutes after it was signed".to_owned(),
        _ => format!("the call is in no entry from index {first} on. The earlier ones are pruned; name their exports with --file"),
    })]
    NotLogged { first: u64, date: String },
    #[error(
        "interrupted. The vote may count; `quorate group status` shows that, and it is safe to vote again"
    )]
    InterruptedVote,
    #[error("{failed} of {all} checks have failed")]
    Checks { failed: usize, all: usize },
    /// The conditions were printed.
    #[error("the platform is not healthy")]
    Unhealthy,
    /// The obstacles were printed.
    #[error("a platform could not start with this configuration")]
    Unusable,
    #[error("interrupted")]
    Interrupted,
    #[error("can't start: {0}")]
    Runtime(#[source] io::Error),
    #[error(transparent)]
    DataLock(#[from] DataLockError),
    #[error(transparent)]
    Platform(#[from] SupervisorError),
    #[error("{0}")]
    Daemon(control::Failure),
    /// The control plane failed. It has told its supervisor, or written it to the log.
    #[error("the control plane failed")]
    Control,
}

/// Why the loads can't be replayed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SimulateError {
    /// The file is not a trace.
    #[error("{}: {source}", path.display())]
    Trace { path: PathBuf, source: TraceError },
    /// The file is binary: a spreadsheet or a compressed file.
    #[error("{} is not a text file: save it as CSV, or decompress it", path.display())]
    Binary { path: PathBuf },
    /// The file is larger than the limit.
    #[error("{} is larger than {} MiB, the limit for a trace", path.display(), limit >> 20)]
    Large { path: PathBuf, limit: u64 },
    /// Two traces would have the same column and chart.
    #[error("two traces are named {name:?}, after their files; rename {}", path.display())]
    SameName { name: String, path: PathBuf },
    /// More lines than a chart has colours.
    #[error("a chart shows at most {most} policies, not {given}; name fewer with --policy")]
    Crowded { given: usize, most: usize },
    /// The trace has too few points for a line.
    #[error(
        "{} covers {seconds} s, and a chart needs at least {least} s; omit --chart, or use a longer trace",
        path.display()
    )]
    Short { path: PathBuf, seconds: u64, least: u64 },
    /// The trace yields no requests.
    #[error("{}: {source}", path.display())]
    Workload { path: PathBuf, source: WorkloadError },
    /// The chart could not be drawn.
    #[error("can't draw {}: {detail}", path.display())]
    Chart { path: PathBuf, detail: String },
}

impl Failure {
    /// An error that the parser found in `text`.
    pub(crate) fn of_expression(error: &ExpressionError, text: &str) -> Self {
        Self::Expression {
            kind: error.kind.as_str().to_owned(),
            detail: error.kind.to_string(),
            span: Some([error.span.start, error.span.end]),
            text: text.to_owned(),
            problem: None,
        }
    }

    /// An error that a platform reported for the expression `text`.
    pub(crate) fn of_client(error: ClientError, text: &str) -> Self {
        match error {
            ClientError::Problem(problem) if is_of_expression(&problem) => {
                let (kind, detail, span) = (problem.kind.clone(), problem.detail.clone(), problem.span);
                Self::Expression { kind, detail, span, text: text.to_owned(), problem: Some(problem) }
            }
            error => Self::Client(error),
        }
    }

    /// The same with the way to learn the outcome, if a request is unsettled.
    pub(crate) fn or_unsettled(self, request: Option<&Unsettled>) -> Self {
        match request {
            Some(request) => Self::Unsettled { cause: self.into(), request: request.clone() },
            None => self,
        }
    }

    /// The same with the command that shows the outcome of a change, unless this is its outcome.
    pub(super) fn after(self, change: Option<Change>) -> Self {
        let leaves_open = match &self {
            // These come in place of a gateway's response.
            Self::Client(ClientError::Moved { .. } | ClientError::Foreign { .. }) => false,
            Self::Client(_) | Self::Output(_) | Self::Write { .. } => true,
            Self::Backup(error) => matches!(error, quorate_cluster::backup::BackupError::Vault { .. }),
            other => other.is_cut_off(),
        };
        match change {
            Some(change) if leaves_open => Self::Unconfirmed { cause: self.into(), change },
            _ => self,
        }
    }

    /// Whether the command was interrupted, or has lost the platform.
    fn is_cut_off(&self) -> bool {
        match self {
            Self::Client(ClientError::Proxy { status, .. }) => status.is_server_error(),
            Self::Client(
                ClientError::Unreachable { .. }
                | ClientError::Untrusted { .. }
                | ClientError::Broken { .. }
                | ClientError::TimedOut { .. },
            )
            | Self::NoPlatform { .. }
            | Self::Interrupted => true,
            _ => false,
        }
    }

    pub(crate) fn exit(&self) -> Exit {
        match self {
            Self::Unconfirmed { cause, .. } if cause.is_cut_off() => Exit::TimedOut,
            Self::Unconfirmed { cause, .. } => cause.exit(),
            Self::Expression { .. }
            | Self::Receipt(_)
            | Self::OtherModule { .. }
            | Self::OtherEnding { .. }
            | Self::Audit(_)
            | Self::Project(ProjectError::Failed { .. })
            | Self::Checks { .. }
            | Self::Unhealthy
            | Self::Fault(_) => Exit::Expression,
            Self::Backup(quorate_cluster::backup::BackupError::Vault { .. }) => Exit::Unavailable,
            Self::Project(_)
            | Self::New(_)
            | Self::Link(_)
            | Self::NotBuilt { .. }
            | Self::NothingToSet
            | Self::Request(_) => Exit::Usage,
            Self::Group(GroupError::Unproven(_) | GroupError::Rewound(_) | GroupError::Expired { .. }) => {
                Exit::Expression
            }
            Self::Group(GroupError::File { .. } | GroupError::Invalid(_) | GroupError::Pruned(_)) => {
                Exit::Usage
            }
            Self::Group(
                GroupError::TimedOut { .. } | GroupError::Untimely { .. } | GroupError::Executed(_),
            )
            | Self::Undecided { .. }
            | Self::Unsettled { .. }
            | Self::NotLogged { .. }
            | Self::InterruptedVote => Exit::TimedOut,
            Self::Group(_) | Self::Stopped { .. } | Self::Incomplete { .. } | Self::Unverified { .. } => {
                Exit::Unavailable
            }
            Self::NotSwitched(_)
            | Self::LargeFile { .. }
            | Self::NotStopped { .. }
            | Self::NothingToRecover(_) => Exit::Usage,
            Self::Client(ClientError::TimedOut { .. } | ClientError::Unknown { .. }) | Self::Interrupted => {
                Exit::TimedOut
            }
            Self::Client(
                ClientError::Url { .. }
                | ClientError::Moved { .. }
                | ClientError::Ca(_)
                | ClientError::File(_),
            ) => Exit::Usage,
            Self::Client(ClientError::Problem(problem)) => {
                match Consequence::of(&problem.kind, problem.status) {
                    Consequence::Refused | Consequence::OverRate => Exit::Usage,
                    Consequence::Passing | Consequence::Broken => Exit::Unavailable,
                    Consequence::Unfinished => Exit::TimedOut,
                }
            }
            Self::Client(_) | Self::NoPlatform { .. } | Self::Runtime(_) => Exit::Unavailable,
            Self::Platform(SupervisorError::Misconfigured { .. }) => Exit::Usage,
            Self::Daemon(error) if control::is_misconfigured(error) => Exit::Usage,
            Self::DataLock(DataLockError::Held { .. })
            | Self::Platform(_)
            | Self::Daemon(_)
            | Self::Control
            | Self::Identity(_) => Exit::Unavailable,
            Self::Config(_)
            | Self::Unusable
            | Self::Filter(_)
            | Self::Set { .. }
            | Self::ParameterTwice { .. }
            | Self::NotAToken { .. } => Exit::Usage,
            Self::DataLock(DataLockError::Unusable { .. } | DataLockError::Unreadable { .. }) => Exit::Usage,
            Self::Input(_) | Self::Output(_) | Self::Write { .. } | Self::NoTerminal => Exit::Usage,
            Self::Variable(_)
            | Self::EnvFile { .. }
            | Self::NotInEnvironment { .. }
            | Self::SecretInput(_)
            | Self::EmptySecret { .. }
            | Self::SecretLines { .. }
            | Self::SecretOfLines
            | Self::NoTerminalForSecret => Exit::Usage,
            Self::Backup(_)
            | Self::OtherState { .. }
            | Self::NoEarlierVersion { .. }
            | Self::NoEntry { .. } => Exit::Usage,
            Self::Read { .. } | Self::Keys { .. } | Self::Token(_) | Self::Tls(_) | Self::Simulate(_) => {
                Exit::Usage
            }
        }
    }

    /// Whether there is nothing more to say. A reader that closes its pipe has read enough.
    pub(crate) fn is_silent(&self) -> bool {
        match self {
            Self::Output(error) => error.kind() == io::ErrorKind::BrokenPipe,
            Self::Unconfirmed { cause, change } => change.is_made && cause.is_silent(),
            Self::Control | Self::Unhealthy | Self::Unusable => true,
            _ => false,
        }
    }

    fn kind(&self) -> &str {
        match self {
            Self::Expression { kind, .. } => kind,
            Self::Client(ClientError::Problem(problem)) => &problem.kind,
            Self::Receipt(_) | Self::Audit(_) | Self::OtherModule { .. } | Self::OtherEnding { .. } => {
                "unproven-receipt"
            }
            Self::Fault(_) => "unproven-fault",
            Self::Checks { .. } => "check-failed",
            Self::Group(GroupError::Unproven(_) | GroupError::Rewound(_)) => "unproven",
            Self::Group(GroupError::Expired { .. }) => "expired",
            Self::Group(GroupError::Pruned(_)) => "pruned",
            Self::Group(GroupError::Untimely { .. } | GroupError::TimedOut { call: Some(_), .. })
            | Self::Undecided { .. }
            | Self::NotLogged { .. }
            | Self::InterruptedVote => ProblemKind::OutcomeUnknown.name(),
            Self::LargeFile { error, .. } => error.as_str(),
            Self::NotSwitched(_) => ProblemKind::NotDeployable.name(),
            Self::NotBuilt { .. } => "not-webassembly",
            Self::Project(ProjectError::Failed { .. }) => "command-failed",
            Self::Client(ClientError::Unknown { .. }) => "not-yet-known",
            Self::Unsettled { cause, .. } if cause.exit() == Exit::TimedOut => cause.kind(),
            Self::Unconfirmed { cause, .. } if cause.exit() == self.exit() => cause.kind(),
            Self::Unsettled { .. } | Self::Unconfirmed { .. } => "not-yet-known",
            _ => match self.exit() {
                Exit::TimedOut => "timed-out",
                Exit::Unavailable => "platform-unavailable",
                _ => "usage",
            },
        }
    }

    /// Whether it says how to learn an outcome after a signal.
    fn is_advice_after_signal(&self) -> bool {
        match self {
            Self::Unconfirmed { cause, .. }
            | Self::Unsettled { cause, .. }
            | Self::Undecided { cause, .. } => {
                matches!(**cause, Self::Interrupted)
            }
            other => matches!(other, Self::InterruptedVote),
        }
    }

    /// Prints it to standard error.
    pub(crate) fn print(&self, json: bool) {
        let line = format!("error: {}", tame(&self.to_string()));
        if self.is_advice_after_signal() {
            print_past_pipe(&line);
        }
        if json {
            let mut error = serde_json::json!({ "kind": self.kind(), "detail": self.to_string() });
            let mut cause = self;
            if let Self::Unconfirmed { cause: inner, change } = self {
                error["check"] = serde_json::json!(change.inquiry);
                cause = inner;
            }
            if let Self::Expression { span: Some(span), .. } = self {
                error["span"] = serde_json::json!(span);
            }
            if let Self::Expression { problem: Some(problem), .. }
            | Self::Client(ClientError::Problem(problem)) = cause
            {
                if let Some(log) = &problem.log {
                    error["log"] = serde_json::json!(log);
                }
                if let Some(effects) = &problem.effects {
                    error["effects"] = serde_json::json!(effects);
                }
            }
            if let Self::Unsettled { request, .. } = self {
                error["idempotency_key"] = serde_json::json!(request.key);
                if let Some(id) = request.id {
                    error["id"] = serde_json::json!(id);
                }
            }
            if let Self::Undecided { id, .. } = self {
                error["id"] = serde_json::json!(id);
            }
            if let Self::Undecided { path: Some(path), .. } = self {
                error["signed"] = serde_json::json!(path.to_string_lossy());
            }
            let _ = writeln!(io::stderr(), "{error}");
            return;
        }
        match self {
            Self::Config(errors) => eprintln!("{errors}"),
            Self::Expression { kind, detail, span, text, problem } => {
                if let Some(log) = problem.as_ref().and_then(|problem| problem.log.as_ref()) {
                    eprintln!("{}", tame(log.trim_end()));
                }
                eprintln!("error: {detail} ({kind})");
                if let Some([start, end]) = *span {
                    let excerpt = Excerpt::new(text, start..end);
                    eprintln!("{excerpt}");
                }
            }
            Self::Client(ClientError::Problem(problem)) if problem.status == 401 => eprintln!(
                "error: the platform needs a valid token; put one into QUORATE_TOKEN, or into a file for --token-file. \
                 `quorate tokens make` creates one"
            ),
            _ => _ = writeln!(io::stderr(), "{line}"),
        }
    }
}

/// Prints a line to the terminal if standard error is a pipe. In `quorate … 2>&1 | tee log`, Ctrl-C ends the reader, too.
fn print_past_pipe(line: &str) {
    let stderr = io::stderr().as_fd().try_clone_to_owned().and_then(|stderr| File::from(stderr).metadata());
    if stderr.is_ok_and(|stderr| stderr.file_type().is_fifo())
        && let Ok(mut terminal) = File::options().write(true).open("/dev/tty")
    {
        let _ = writeln!(terminal, "\n{line}");
    }
}

/// The latest change of a command, unless the platform has said that it has failed.
#[derive(Clone, Debug)]
pub(crate) struct Change {
    /// The command that shows its outcome.
    pub(super) inquiry: String,
    /// Whether it is known to have taken effect.
    pub(super) is_made: bool,
    /// What to do if it has broken off halfway.
    pub(super) remedy: Option<&'static str>,
}

/// Says what is known about a change, and how to learn the rest.
fn unconfirmed(cause: &Failure, Change { inquiry, is_made, remedy }: &Change) -> String {
    let why = match cause {
        // The usual words would read as if nothing had been sent.
        Failure::Client(ClientError::Unreachable { url, source }) => {
            format!("the platform at {url} has gone away: {source}")
        }
        cause => cause.to_string(),
    };
    match (is_made, cause.is_cut_off()) {
        (true, _) => format!("{why}. A change was made before that; `{inquiry}` shows it"),
        (false, true) => {
            let remedy = remedy.map(|remedy| format!(". {remedy}")).unwrap_or_default();
            format!(
                "{why}. The change may take effect, or may have done so; `{inquiry}` shows the outcome{remedy}"
            )
        }
        (false, false) => format!("{why}. `{inquiry}` shows whether anything has changed"),
    }
}

/// Whether the problem is an error of the submitted expression.
fn is_of_expression(problem: &Problem) -> bool {
    matches!(problem.status, 413 | 422) || problem.kind == ProblemKind::Trap
}
