//! The worker of a module with state. It passes orders on to its replicas, and decides nothing.

mod alarms;
mod consignments;
mod disks;
mod drain;
mod errands;
mod failed_alarms;
mod idle;
mod lanes;
mod post;
mod progress;
pub mod rehearsal;
mod requests;
mod restore;
mod running;
mod secrets;
mod service;
mod versions;
mod wanted;

pub(super) use disks::Disks;
pub(super) use errands::Taken;
pub(super) use service::StatesService;

use super::{
    fast_path::FastPath,
    outcome::{failure, outcome_of},
    replicated::{Agreed, Proof, Replicas},
};
use crate::{call::reason, program::module_of, state::kind_of};
use alarms::Bell;
use bytes::Bytes;
use errands::Errands;
use idle::{Activity, Purpose};
use quorate_formats::{
    encoding::Encoded,
    environment::EnvironmentKey,
    function::Answer,
    state::{
        Answered, Attempt, Call, Fate, Order, RULES_OF_LINEAGE, RULES_OF_MESSAGES, Refusal, Reply, Signed,
        Status,
    },
};
use quorate_pbft::{Options, Sequence, runtime::ClientFailed};
use quorate_request::ProblemKind;
use quorate_transport::{
    pod::{PodSpec, SpecError},
    proto::{self, failure::Kind},
};
use running::Running;
use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::{
    sync::{Notify, OnceCell, RwLock, watch},
    time::{Instant, timeout_at},
};
use wanted::Wanted;

/// How long the replicas may take for an order other than a call. They may have to compile a module and to migrate.
const PATIENCE: Duration = Duration::from_secs(60);
/// The pause until an order is sent again, as while the replicas agree on the version of their service.
const AGAIN: Duration = Duration::from_millis(20);
/// How often the replicas remove expired answers, and prove a state that has changed. That state is what a single one of them
/// can give to a new group.
const UPKEEP: Duration = Duration::from_secs(15);

/// How much of the log of a failed migration becomes a part of the reason.
const LOG_BYTES: usize = 1024;
/// Why an order of newer rules is refused.
const UPGRADING: &str = "the replicas still have the rules of an earlier release; \
                         try again when their upgrade is final (kubernetes.upgrades)";

/// The replicas of a module with state.
pub(super) struct Keepers {
    pub(super) replicas: Replicas,
    /// The version that this worker was started with, or the last one that it was handed.
    wanted: watch::Sender<Arc<Wanted>>,
    /// Tells that the replicas have switched to another version.
    switched: watch::Sender<()>,
    /// Opens the variables that come with messages.
    key: Option<EnvironmentKey>,
    /// What tells this worker from others in its claim on the outbox.
    number: u64,
    /// The newest version of the service that the replicas may use.
    rules: u32,
    /// Whether lone calls of each kind are tried without an order. A function has at most two kinds.
    paths: Mutex<BTreeMap<String, FastPath>>,
    /// Shared by the ordered calls in flight, and taken by a backup.
    calls: Arc<RwLock<()>>,
    /// Shared like `calls`, and taken by a restore from the copy of the former state until the switch. A backup can pass it.
    /// The cell is full once a call has asked for the epoch, and a restore empties it.
    fence: RwLock<OnceCell<()>>,
    disks: Disks,
    /// Taken by a restore, a migration or the upload of a module, and by what would remove their parts.
    spare_side: tokio::sync::Mutex<()>,
    /// Taken by a migration while the replicas hold back writes.
    migrating: RwLock<()>,
    /// Tells that a restore has ended, or that a migration may have been left behind.
    untidy: Notify,
    /// Whether the replicas wait for one more checkpoint to give room back.
    has_tidied: AtomicBool,
    /// Whether the state is known to have a [salt](Order::Salt).
    is_salted: AtomicBool,
    /// Tells that the replicas can answer calls.
    pub(super) opened: Notify,
    /// Counts the changes of the state. It begins with the time, so that no other worker has the same count.
    changes: watch::Sender<u64>,
    started_ms: u64,
    bell: Bell,
    pub(super) errands: Errands,
    running: Running,
    /// Set when the worker has sent its last message.
    drained: OnceCell<()>,
    activity: Activity,
    /// The latest epoch that the replicas have named.
    epoch: AtomicU64,
    /// The number of operations that have ended and may have changed the state.
    ordered: AtomicU64,
    /// The last checkpoint, with that number before it.
    proven: tokio::sync::Mutex<Option<(u64, Sequence)>>,
}

type Failed = (Kind, String);

/// A reply with its proof and the function's log.
type Replied = (Reply, Option<Proof>, Bytes);

impl Keepers {
    pub(super) fn new(replicas: Replicas, spec: &PodSpec, disks: Disks) -> Result<Self, SpecError> {
        let file = spec.module.as_ref();
        let key = file.and_then(|file| Some(file.key.as_ref()?.cipher()));
        let variables = key.as_ref().zip(file.and_then(|file| file.variables.as_ref()));
        let variables = variables.map(|(key, variables)| key.encrypt(variables)).unwrap_or_default();
        let (paths, calls, fence, spare_side, migrating, untidy, opened, bell, epoch, ordered, proven) =
            Default::default();
        let started_ms = alarms::now_ms();
        Ok(Self {
            replicas,
            wanted: watch::Sender::new(Arc::new(Wanted::of(&spec.set, module_of(spec)?, variables))),
            switched: watch::Sender::default(),
            key,
            number: uuid::Uuid::now_v7().as_u64_pair().1,
            changes: watch::Sender::new(started_ms << 20),
            started_ms,
            errands: Errands::default(),
            running: Running::new(),
            drained: OnceCell::new(),
            rules: spec.rules(),
            paths,
            calls,
            fence,
            disks,
            spare_side,
            migrating,
            untidy,
            has_tidied: false.into(),
            is_salted: false.into(),
            opened,
            bell,
            activity: Activity::default(),
            epoch,
            ordered,
            proven,
        })
    }

    /// Waits until no backup and no restore holds back what may change the state. They wait until the result is dropped.
    async fn admission(&self) -> impl Send + use<'_> {
        (self.fence.read().await, self.calls.read().await)
    }

    fn note_change(&self) {
        self.changes.send_modify(|count| *count += 1);
    }

    async fn submit(&self, order: Bytes, options: Options, patience: Duration) -> Result<Replied, Failed> {
        let submitted = self.replicas.submit(order, options, patience).await;
        let may_write = !options.read_only || self.rules < RULES_OF_LINEAGE;
        self.ordered.fetch_add(may_write.into(), Ordering::SeqCst);
        let Agreed { answer, proof, log, .. } = submitted?;
        let former = || (Kind::Unavailable, "the replicas run a former version of their service".to_owned());
        Ok((Reply::from_bytes(answer).ok_or_else(former)?, proof, log))
    }

    async fn order(&self, order: &Order, read_only: bool) -> Result<Reply, Failed> {
        Ok(self.explained(order, read_only).await?.0)
    }

    /// The reply to an order, with the reason of a refusal.
    async fn explained(&self, order: &Order, read_only: bool) -> Result<(Reply, String), Failed> {
        let (reply, _, log) =
            self.submit(order.to_bytes(), Options { read_only, receipt: false }, PATIENCE).await?;
        if let Reply::Lineage(Some(lineage)) = &reply {
            self.epoch.fetch_max(lineage.epoch, Ordering::Relaxed);
        }
        let Reply::Refused((status, refusal)) = &reply else { return Ok((reply, String::new())) };
        let reason = match String::from_utf8_lossy(&log[log.len().saturating_sub(LOG_BYTES)..]).trim() {
            "" => described(refusal, status),
            log => format!("{}; the log of the migration ends with:\n{log}", described(refusal, status)),
        };
        Ok((reply, reason))
    }

    /// Lets the replicas remove what they no longer need, and prove their state. Never returns.
    pub(super) async fn keep_up(&self) {
        let mut proven_ms = 0;
        loop {
            let is_calm = tokio::time::timeout(UPKEEP, self.untidy.notified()).await.is_err();
            let Ok(Reply::Done(status)) = self.order(&Order::Status, true).await else { continue };
            // The replicas may have agreed on the rules for it only now.
            self.salt().await;
            if let Ok(_spare) = self.spare_side.try_lock()
                && (status.is_untidy || status.answer_bytes > 0)
            {
                self.tidy().await;
            }
            let frees_room = status.is_untidy || is_calm && self.has_tidied.swap(false, Ordering::Relaxed);
            if (status.changed_ms != proven_ms || frees_room) && self.checkpoint().await.is_ok() {
                proven_ms = status.changed_ms;
            }
        }
    }

    /// A checkpoint with all calls that were answered. The last one serves again if nothing was ordered since.
    async fn checkpoint(&self) -> Result<Sequence, ClientFailed> {
        let needed = self.ordered.load(Ordering::SeqCst);
        let mut proven = self.proven.lock().await;
        match *proven {
            Some((ordered, sequence)) if ordered >= needed => Ok(sequence),
            _ => {
                Ok(proven.insert((self.ordered.load(Ordering::SeqCst), self.replicas.checkpoint().await?)).1)
            }
        }
    }

    async fn tidy(&self) {
        while matches!(self.order(&Order::Tidy, false).await, Ok(Reply::Done(status)) if status.is_untidy) {}
    }

    /// Empties the spare side. The replicas free its room on their disks at the next two checkpoints.
    async fn give_room_back(&self) {
        self.tidy().await;
        self.has_tidied.store(true, Ordering::Relaxed);
        let _ = self.checkpoint().await;
    }

    /// The outcome of a call.
    pub(super) async fn call(&self, asked: &proto::Operation) -> proto::Outcome {
        let _visit = self.activity.enter_to_call(Purpose::Use).await;
        self.answer(asked).await.unwrap_or_else(|(kind, detail)| failure(asked.tag, kind, detail))
    }

    fn on_path<T>(&self, kind: &str, step: impl FnOnce(&mut FastPath) -> T) -> T {
        step(self.paths.lock().unwrap_or_else(PoisonError::into_inner).entry(kind.into()).or_default())
    }

    /// Submits a call as a read; `None` if it has to be ordered.
    async fn try_read(
        &self,
        order: Bytes,
        kind: &str,
        patience: Duration,
    ) -> Result<Option<Replied>, Failed> {
        let replied = self.submit(order, Options { read_only: true, ..Options::default() }, patience).await?;
        self.on_path(kind, |path| match replied.0 {
            Reply::NeedsOrder(true) | Reply::Answered(Answered { fate: Fate::Changed, .. }) => path.close(),
            _ => path.note(!matches!(replied.0, Reply::NeedsOrder(_))),
        });
        Ok((!matches!(replied.0, Reply::NeedsOrder(_))).then_some(replied))
    }

    async fn answer(&self, asked: &proto::Operation) -> Result<proto::Outcome, Failed> {
        let end = Instant::now() + Duration::from_millis(asked.patience_ms.into());
        loop {
            if let Some(outcome) = self.try_call(asked, end).await? {
                return Ok(outcome);
            }
            let late = |_| (Kind::Busy, "writes wait for a migration".to_owned());
            timeout_at(end, self.after_migration()).await.map_err(late)?;
        }
    }

    /// The epoch of the state, for which the replicas are asked once for each cell. A call that is stored with another epoch is
    /// misjudged after a restore.
    async fn epoch(&self, has_asked: &OnceCell<()>, end: Instant) -> Result<u64, Failed> {
        if self.rules >= RULES_OF_LINEAGE {
            let ask = || async { self.order(&Order::Lineage, false).await.map(drop) };
            let late = |_| (Kind::Busy, "the replicas do not answer".to_owned());
            timeout_at(end, has_asked.get_or_try_init(ask)).await.map_err(late)??;
        }
        Ok(self.epoch.load(Ordering::Relaxed))
    }

    /// `None` if the call has to wait for a migration.
    async fn try_call(
        &self,
        asked: &proto::Operation,
        end: Instant,
    ) -> Result<Option<proto::Outcome>, Failed> {
        let Some(Order::Call(call)) = Order::from_bytes(asked.state_call.clone()) else {
            // A scheduler of another release may soon be replaced.
            return Err((Kind::Unavailable, "the call has another encoding".to_owned()));
        };
        let patience = Duration::from_millis(asked.patience_ms.into());
        let is_alone = asked.alone && !asked.receipt && call.attempt == Attempt::First;
        let content = call.content.as_ref().filter(|_| is_alone);
        let kind = content.map(|content| kind_of(content, self.rules));
        let mut reader = kind.as_deref().filter(|kind| self.on_path(kind, FastPath::admits));
        if let Some(kind) = reader.take_if(|_| self.rules >= RULES_OF_LINEAGE)
            && let Some(replied) = self.try_read(Order::Read(call.clone()).to_bytes(), kind, patience).await?
        {
            return outcome(asked.tag, call.attempt, replied).map(Some);
        }
        let late = |_| (Kind::Busy, "writes wait for a restore".to_owned());
        let fence = timeout_at(end, self.fence.read()).await.map_err(late)?;
        let _in_flight = self.calls.read().await;
        // A restore of a former worker may have ended since this one has asked.
        let afresh = OnceCell::new();
        let epoch = self.epoch(if asked.epoch_max > 0 { &afresh } else { &fence }, end).await?;
        let is_stale = (1..epoch).contains(&asked.epoch_max);
        let (attempt, order) = if is_stale {
            let last = Call { attempt: Attempt::Last, content: None, ..call };
            (last.attempt, Order::Call(last).to_bytes())
        } else if self.wanted.borrow().may_send()
            && self.rules >= RULES_OF_MESSAGES
            && !asked.traceparent.is_empty()
            && !asked.receipt
        {
            // A receipt proves an order without a trace.
            (call.attempt, Order::Traced((call.clone(), asked.traceparent.clone())).to_bytes())
        } else {
            (call.attempt, asked.state_call.clone())
        };
        // Earlier rules have no order that only reads, so their attempt can end as an ordered call.
        let replied = if let Some(kind) = reader
            && let Some(replied) = self.try_read(order.clone(), kind, patience).await?
        {
            replied
        } else {
            let options = Options { receipt: asked.receipt, ..Options::default() };
            self.submit(order, options, patience).await?
        };
        if let Reply::Migrating(_) = replied.0 {
            return Ok(None);
        }
        if is_stale && replied.0 == Reply::Unanswered(Fate::Cancelled) {
            let detail = "the state was restored again before this call could repeat an undone one";
            return Ok(Some(unanswered(asked.tag, proto::Fate::Stopped, ProblemKind::Undone, detail)));
        }
        if matches!(
            replied.0,
            Reply::Answered(Answered { fate: Fate::Changed, .. }) | Reply::Unanswered(Fate::Changed)
        ) {
            self.note_change();
        }
        let head = if let Reply::Answered(answered) = &replied.0 { answered.head } else { None };
        let (epoch, position) = head.map_or((0, 0), |head| (epoch, head.position));
        Ok(Some(proto::Outcome { epoch, position, ..outcome(asked.tag, attempt, replied)? }))
    }
}

/// What a scheduler learns from the reply to a call.
fn outcome(tag: u64, attempt: Attempt, (reply, proof, log): Replied) -> Result<proto::Outcome, Failed> {
    let decoded =
        |answer: &Bytes| Answer::from_bytes(answer).map_err(|error| (Kind::Unavailable, error.to_string()));
    let known = |fate| match fate {
        Fate::Read => proto::Fate::Read,
        Fate::Changed => proto::Fate::Changed,
        Fate::Refused | Fate::Cancelled => proto::Fate::Stopped,
    };
    let (fate, reason, detail) = match reply {
        Reply::Read(answer) => return Ok(outcome_of(tag, decoded(&answer)?, None, log)),
        Reply::Answered(Answered { fate, head, answer }) => {
            let signed =
                head.filter(|_| proof.is_some()).map(|head| Signed { attempt, fate, head }.to_bytes());
            let (fate, signed) = (known(fate).into(), signed.unwrap_or_default());
            return Ok(proto::Outcome {
                fate,
                signed,
                repeatable: true,
                ..outcome_of(tag, decoded(&answer)?, proof, log)
            });
        }
        Reply::Unanswered(Fate::Cancelled) => {
            (proto::Fate::Stopped, ProblemKind::Deadline, "the call was given up")
        }
        Reply::Unanswered(fate) => (
            known(fate),
            ProblemKind::AnswerForgotten,
            "the call was executed, but its answer had to make room for later ones",
        ),
        Reply::Forgotten => (
            proto::Fate::Forgotten,
            ProblemKind::OutcomeUnknown,
            "the replicas have forgotten whether the call was executed, and will not execute it again",
        ),
        Reply::KeyReused => (
            proto::Fate::Stopped,
            ProblemKind::IdempotencyKeyReused,
            "this key was used before with another body",
        ),
        _ => return Err((Kind::Unavailable, "the replicas have no module or no state yet".to_owned())),
    };
    Ok(unanswered(tag, fate, reason, detail))
}

fn unanswered(tag: u64, fate: proto::Fate, reason: ProblemKind, detail: &str) -> proto::Outcome {
    let failure =
        proto::Failure { kind: Kind::Failed.into(), reason: reason.name().into(), detail: detail.into() };
    let result = Some(proto::outcome::Result::Failure(failure));
    proto::Outcome { tag, result, fate: fate.into(), ..proto::Outcome::default() }
}

fn described(refusal: &Refusal, status: &Status) -> String {
    match refusal {
        Refusal::Migration(error) => reason(error).1,
        Refusal::GoesBack(version) => format!(
            "version {version} has migrated the entries, and this module is older and has no `migrate` of its own; \
             deploy the module of that version or a later one, or let this one use them as they are with `skip_migration=true` \
             (`--skip-migration`)"
        ),
        Refusal::Unusable => "the replicas can't use the module or its variables".to_owned(),
        Refusal::TooLarge => format!(
            "the entries would exceed the version's `state_mib` (`--state-mib`); the present state has {} bytes",
            status.bytes
        ),
        Refusal::Interrupted => "a deployment or another restore came between; try again".to_owned(),
    }
}
