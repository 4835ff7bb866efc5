//! The replica state machine.
//!
//! The rules, as events (TOCS 4.3 and 4.4; `n` replicas, of which `f` may lie):
//!
//! * *upon a request*: answer it from the client table if it was already executed. The primary queues it; a
//!   backup vouches for it and relays it to the primary. `vouching` defines when a request is authentic, and
//!   `marks` whose MACs are not accepted.
//! * *when fewer than `batches_in_flight` batches are unfinished and the next sequence number is between the
//!   watermarks*: the primary puts all waiting requests into one batch, records it, and then sends
//!   PRE-PREPARE.
//! * *upon a PRE-PREPARE of the view's primary* for a free sequence number between the watermarks: once all
//!   its requests are authentic and all operations that they name have arrived (see `separate`), record it,
//!   then send PREPARE.
//! * *upon 2f matching PREPAREs of backups and the PRE-PREPARE*: record that, then send COMMIT.
//! * *upon 2f+1 matching COMMITs*, including its own: execute in order, and reply. Slow operations wait in the
//!   `backlog` while ordering goes on, and `reads` run beside them.
//! * *upon executing a multiple of K*, or a batch that asks for an `early` checkpoint: record the state's digest, then send
//!   CHECKPOINT.
//! * *upon 2f+1 matching CHECKPOINTs*, including its own: the checkpoint is stable; move the low watermark
//!   there and discard everything below it.
//! * *upon the certificate of a checkpoint that it can no longer reach by executing batches*: fetch the
//!   pages of that state that differ (see `transfer`), and then the batches after it (`catching_up`).
//! * *without progress*: send STATUS; the others send missing messages again.
//! * *when the primary does not order a request that every correct primary could order*: change the view
//!   (see `view_change`).
//! * *when an order changes the members*: switch to the next configuration (see `succession`).
//!
//! "Record, then send" is one rule: a replica sends a promise only after its journal has it. So a replica
//! that restarts from its journal never contradicts its earlier messages.
//!
//! # Where this differs from the paper
//!
//! * A replica may be unable to check a request's MAC, because a faulty client made valid MACs for some
//!   replicas only, or because the session ended with a restart. Then it accepts the request when f+1
//!   replicas vouch for it (`vouching`). The paper's view timers run for every request; here, only for
//!   requests that every correct primary can order.
//! * A replica executes a batch when f+1 others state that it is committed (`learning`).
//! * One message carries the replies to consecutive requests of a client.
//! * A backup counts its own PREPARE when it accepts a pre-prepare, not when the record is durable. This is
//!   safe, because every message that relies on it has a later record, which becomes durable later.
//! * CHECKPOINTs carry a signature over the state's digest, so that 2f+1 of them are a certificate that
//!   anyone can check.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use crate::crypto::{Digest, Domain, Keychain, Kind, Principal};
pub use crate::evidence::Misbehaviour;
use crate::evidence::{Evidence, Lie, MisbehaviourProof};
use crate::group::{ClientId, Configuration, Group, ReplicaId, Sequence, View};
pub use crate::journal::{JournalPosition, Record};
use crate::message::{Form, Message, PrePrepare, Proof, Unverified, Verified, placed, wire};
use crate::service::{Service, State};
use crate::time::Instant;

mod action;
mod admission;
mod allowance;
mod arrivals;
mod backlog;
mod batch;
mod catching_up;
mod checkpoint;
mod clock;
mod compat;
mod copy;
mod displaced;
mod distance;
mod driver;
mod durable;
mod early;
mod excuses;
mod execution;
#[cfg(feature = "sim")]
mod fingerprint;
#[cfg(feature = "sim")]
mod footprint;
mod gathering;
mod health;
mod kept;
mod learner;
mod learning;
mod leaving;
mod left_out;
mod log;
mod marks;
mod moments;
mod normal;
mod pace;
mod reads;
mod recovery;
mod relay;
mod repair;
#[cfg(feature = "runtime")]
mod report;
mod rewind;
pub mod salvage;
mod separate;
mod settings;
mod standings;
mod start;
mod status;
mod stored_batch;
mod succession;
mod table;
mod task;
mod trail;
mod transfer;
mod transit;
mod turns;
mod versions;
mod view_change;
mod vouching;

pub use action::{Action, Ignored};
pub use driver::{Input, Output};
#[cfg(feature = "sim")]
pub use footprint::Held;
pub use health::{Readiness, Stall};
pub use recovery::RecoveryFailed;
pub use settings::Settings;
pub use start::Start;
#[cfg(feature = "sim")]
pub(crate) use table::client_record;
pub use task::{Finished, Task};

use admission::Admission;
use allowance::Allowances;
use arrivals::Arrivals;
use backlog::Backlog;
use catching_up::CatchingUp;
use checkpoint::Checkpoints;
use clock::Clocks;
use copy::Copies;
use distance::Distances;
use durable::Outbox;
use early::Early;
use excuses::Excuses;
use execution::Execution;
#[cfg(feature = "sim")]
pub(crate) use gathering::GATHERED_REQUESTS_MIN;
use gathering::Gathering;
use health::Health;
use leaving::Leaving;
use log::Log;
use marks::Marks;
use pace::Pace;
use reads::Reads;
use rewind::Rewinds;
use separate::LateClients;
use standings::Standings;
use status::Retransmission;
use succession::SuccessionState;
use task::Ticket;
use trail::Trail;
use transfer::Transfer;
use transit::{Repairs, Transit};
use versions::{FailedSteps, PeerVersions};
use view_change::Views;
use vouching::Vouching;

/// A replica of a group, as a state machine without I/O, clock, threads or randomness.
///
/// A driver creates it with [`open`](Self::open), passes each [`Input`] to [`handle`](Self::handle), and carries out
/// each [`Output`] of [`poll`](Self::poll). The other methods report on the replica, or give access to its keys.
///
/// Pass all available input first, and then poll until nothing is left. The primary creates its batches during
/// polling, so requests that arrived together are ordered together.
///
/// ```text
/// loop {
///     replica.handle(now, Input::Clock(unix_nanos))
///     while let Some(input) = inputs.try_next() { replica.handle(now, input) }
///     if replica.poll_timeout() <= now { replica.handle(now, Input::Timeout) }
///     while let Some(output) = replica.poll(now) { carry_out(output) }
///     wait for an input, or until replica.poll_timeout()
/// }
/// ```
// `moments` says for each field what becomes of it in another view, configuration, state and process.
#[derive(Debug)]
pub struct Replica<S> {
    // The members of the group; they change only at a configuration's boundary.
    configuration: Configuration,
    group: Group,
    /// The proofs that lead to the current configuration, and the peers that received them.
    succeeding: SuccessionState,
    me: ReplicaId,
    settings: Settings,

    /// Keys and sessions for messages to and from all others.
    keychain: Keychain,

    // Ordering: promises and votes between the watermarks.
    /// The view this replica is in, or wants to enter.
    view: View,
    views: Views,
    /// Replicas that want to leave the view.
    leaving: Leaving,
    /// Whether the primary keeps requests waiting.
    pace: Pace,
    /// What the replicas' clocks show.
    clocks: Clocks,
    /// How long messages take.
    distances: Distances,
    /// When the primary may have waited for slow operations.
    excuses: Excuses,
    /// Large operations that may occupy the links.
    transit: Transit,
    repairs: Repairs,
    arrivals: Arrivals,
    log: Log,
    voter_views: learner::VoterViews,
    /// Up to this batch, a backup expects the primary to leave it out.
    left_out: Sequence,
    /// On the primary, requests that wait to be ordered; on a backup, requests that wait to be committed.
    admission: Admission,
    /// Statements of other replicas that requests are authentic.
    vouching: Vouching,
    /// Clients that have to sign their requests.
    marks: Marks,
    /// Clients whose large operations did not arrive in time.
    late: LateClients,
    /// Answers of several replicas that wait to be sent to their client together.
    gathering: Gathering,
    /// On the primary: the last sequence number that was assigned to a batch.
    last_proposed: Sequence,

    // The replicated state, its checkpoints, and the state transfer.
    execution: Execution<S>,
    backlog: Backlog,
    reads: Reads,
    /// The last task, if the driver takes tasks.
    tickets: Option<Ticket>,
    checkpoints: Checkpoints,
    early: Early,
    copies: Copies,
    transfer: Transfer,
    catching_up: CatchingUp,
    trail: Trail,
    health: Health,
    standings: Standings,
    rewinds: Rewinds,
    /// The versions of the service that the other replicas support.
    abilities: PeerVersions,
    /// The batches whose step of migration panicked.
    failed_steps: FailedSteps,
    /// Before a crash, this replica may have answered operations up to this batch. It answers no read before
    /// it has executed this batch again; otherwise 2f+1 restarted replicas could miss an acknowledged write.
    reads_from: Sequence,

    /// Messages that wait until their records are durable.
    outbox: Outbox,
    retransmission: Retransmission,
    /// Limits on the costly requests of each replica.
    allowances: Vec<Allowances>,

    /// Pending actions, in order.
    actions: VecDeque<Action>,
    /// The time of the current call.
    now: Instant,
    /// Number of ignored messages, by reason.
    ignored: BTreeMap<Ignored, u64>,
    /// Number of messages without any effect.
    wasted: u64,
    /// Accusations that were already reported. At most one for each replica and kind.
    accused: BTreeSet<(ReplicaId, &'static str)>,
}

impl<S: Service> Replica<S> {
    fn empty(
        configuration: Configuration,
        me: ReplicaId,
        mut keychain: Keychain,
        service: S,
        settings: Settings,
    ) -> Self {
        configuration.validate_ranges().expect("the caller validates its configuration");
        let group = Group::new(&configuration);
        assert!(group.knows(me), "replica {me} is not in a group of {}", group.members().len());
        keychain.set_voters(group.n());
        assert_eq!(keychain.me(), Principal::Replica(me), "the keychain is this replica's");
        Self {
            view: View(0),
            views: Views::new(&configuration.scope()),
            leaving: Leaving::default(),
            pace: Pace::default(),
            clocks: Clocks::new(&group, me, settings.unix_at_zero),
            distances: Distances::new(&group),
            excuses: Excuses::default(),
            transit: Transit::default(),
            repairs: Repairs::new(&group),
            arrivals: Arrivals::new(&group),
            left_out: Sequence(0),
            voter_views: BTreeMap::new(),
            succeeding: SuccessionState::default(),
            log: Log::new(&configuration),
            admission: Admission::new(configuration.clients.len(), &configuration.limits),
            last_proposed: configuration.start,
            vouching: Vouching::default(),
            marks: Marks::default(),
            late: LateClients::default(),
            gathering: Gathering::default(),
            execution: Execution::new(&configuration, service),
            backlog: Backlog::default(),
            reads: Reads::default(),
            tickets: None,
            checkpoints: Checkpoints::new(&configuration),
            early: Early::default(),
            copies: Copies::default(),
            transfer: Transfer::default(),
            catching_up: CatchingUp::default(),
            trail: Trail::default(),
            health: Health::new(&group),
            standings: Standings::default(),
            rewinds: Rewinds::default(),
            abilities: PeerVersions::default(),
            failed_steps: FailedSteps::default(),
            reads_from: Sequence(0),
            outbox: Outbox::new(settings.journal),
            retransmission: Retransmission::new(&group, &settings),
            allowances: vec![Allowances::default(); group.members().len()],
            actions: VecDeque::new(),
            now: Instant::default(),
            ignored: BTreeMap::new(),
            wasted: 0,
            accused: BTreeSet::new(),
            configuration,
            group,
            me,
            settings,
            keychain,
        }
    }

    /// The view this replica is in, or wants to enter if [`is_changing`](Self::is_changing).
    #[must_use]
    pub fn view(&self) -> View {
        self.view
    }

    /// The primary of that view.
    #[must_use]
    pub fn primary(&self) -> ReplicaId {
        self.group.primary(self.view)
    }

    /// Whether this replica is the primary.
    #[must_use]
    pub fn is_primary(&self) -> bool {
        self.primary() == self.me
    }

    /// Which replica this is.
    #[must_use]
    pub fn id(&self) -> ReplicaId {
        self.me
    }

    /// The last executed batch.
    #[must_use]
    pub fn executed(&self) -> Sequence {
        self.execution.executed()
    }

    /// The low watermark: the last stable checkpoint.
    #[must_use]
    pub fn stable(&self) -> Sequence {
        self.log.low()
    }

    /// Whether this replica is fetching a state because it cannot follow from its own.
    #[must_use]
    pub fn is_transferring(&self) -> bool {
        self.transfer.is_active()
    }

    /// The service's state after the last executed batch.
    #[must_use]
    pub fn state(&self) -> &State {
        self.execution.state()
    }

    /// The number of operations in the history.
    #[must_use]
    pub fn history_size(&self) -> u64 {
        self.execution.history().size()
    }

    /// Number of ignored messages, by reason.
    pub fn ignored(&self) -> impl Iterator<Item = (Ignored, u64)> {
        self.ignored.iter().map(|(reason, count)| (*reason, *count))
    }

    /// Number of messages that had no effect, because they were ignored or repeated known facts. A driver may
    /// slow down a peer whose messages keep increasing it.
    #[must_use]
    pub fn wasted(&self) -> u64 {
        self.wasted
    }

    /// The group's configuration.
    #[must_use]
    pub fn configuration(&self) -> &Configuration {
        &self.configuration
    }

    /// The keys, for checking messages on another thread.
    #[must_use]
    pub fn keychain(&self) -> &Keychain {
        &self.keychain
    }

    /// The keys, for accepting the NEW-KEY messages of others and for renewing this replica's session keys.
    pub fn keychain_mut(&mut self) -> &mut Keychain {
        &mut self.keychain
    }

    /// Verifies and handles a message.
    fn on_message(&mut self, now: Instant, message: Unverified<Message>) {
        self.begin_step(now);
        let sender = message.sender;
        match message.body {
            Message::Configured(theirs) => self.on_configured(sender, theirs),
            // This replica may be the only one with the proof that the former configuration has ended.
            _ if self.succeeding.is_retired() => self.tell_configuration(sender),
            Message::Succession(_) if message.is_padded() => self.put_aside(Ignored::Unproven),
            Message::Succession(succession) => self.on_succession(sender, &succession),
            Message::Reply(ref reply) if !self.is_learner() => self.on_answer_for_client(&message, reply),
            _ => match message.verify(&self.keychain) {
                Ok(message) => return self.on_verified(now, message),
                Err(_) => {
                    self.put_aside(Ignored::Unproven);
                    self.tell_configuration(sender);
                }
            },
        }
        self.conclude();
    }

    /// Handles a message that is authentic.
    fn on_verified(&mut self, now: Instant, message: Verified<Message>) {
        self.begin_step(now);
        if self.succeeding.is_retired() {
            return;
        }
        // The message was checked before this replica changed its configuration, perhaps with the key of a
        // replaced member.
        if message.configuration() != self.configuration.number {
            return self.put_aside(Ignored::Unproven);
        }
        let (doubts, batch) = (message.doubts().to_vec(), message.batch());
        let message = message.into_received();
        let Unverified { sender, body, bytes, proof } = message;
        if self.is_halted() && !matches!(body, Message::Status(_) | Message::Versions(_)) {
            return self.put_aside(Ignored::Halted);
        }
        if self.checkpoints.is_lost() && !repair::is_for_repair(&body) {
            return self.put_aside(Ignored::Stale);
        }
        if !succession::is_for_learners(&body) {
            if matches!(sender, Principal::Replica(from) if !self.group.has(from)) {
                return self.put_aside(Ignored::NotForUs);
            }
            if self.is_learner()
                && !matches!(
                    body,
                    Message::PrePrepare(_)
                        | Message::Checkpoint(_)
                        | Message::Committed(_)
                        | Message::Versions(_)
                )
            {
                return self.count(Ignored::NotForUs); // no waste, because voters broadcast to all members
            }
        }
        match (sender, body) {
            (Principal::Client(client), Message::Request(body)) => {
                let doubted = !doubts.is_empty();
                if doubted {
                    self.tell_configuration(sender); // the message may have MACs for another configuration
                }
                self.on_request(client, Unverified { sender, body, bytes, proof }, doubted);
            }
            (Principal::Replica(from), body) if self.group.knows(from) && from != self.me => {
                self.announce_start(from);
                self.health.hear(from, now);
                if matches!(body, Message::PrePrepare(_) | Message::Body(_)) {
                    self.arrivals.note_whole(now, from);
                }
                match body {
                    Message::PrePrepare(message) if self.is_learner() => {
                        self.follow_proposal(from, message, batch)
                    }
                    Message::PrePrepare(message) => {
                        let word = Unverified { sender, body: message.clone(), bytes, proof };
                        self.on_pre_prepare(from, message, batch, doubts);
                        self.keep_word(word, batch);
                    }
                    Message::Vouch(message) => self.on_vouch(from, &message),
                    Message::Doubt(message) => self.on_doubt(from, message),
                    Message::Prepare(message) => self.on_prepare(from, message),
                    Message::Commit(message) => self.on_commit(from, message),
                    Message::Checkpoint(message) => self.on_checkpoint(from, &message),
                    Message::Status(message) => self.on_encoded_status(from, &message, &bytes),
                    Message::Fetch(message) => self.on_fetch(from, &message),
                    Message::MetaData(message) => self.on_meta_data(from, message),
                    Message::Data(message) => self.on_data(from, message),
                    Message::Stable(certificate) => self.on_stable(from, certificate),
                    Message::ViewChange(body) => {
                        self.on_view_change(from, Unverified { sender, body, bytes, proof });
                    }
                    Message::NewView(body) => {
                        self.on_new_view(from, Unverified { sender, body, bytes, proof });
                    }
                    Message::Want(message) => match wire::added::source_in_want(&bytes) {
                        Some(source) => self.on_want_run(from, message.sequence, source),
                        None => self.on_want(from, message),
                    },
                    Message::Body(message) => self.on_body(from, message),
                    Message::Committed(message) => self.on_committed(from, message),
                    Message::Versions(message) => match wire::added::rewound_in_versions(&bytes) {
                        Some(rewound) => self.on_rewound(from, rewound),
                        None => self.on_versions(from, message, wire::added::reached_in_versions(&bytes)),
                    },
                    Message::Request(_) | Message::Reply(_) | Message::Busy(_) | Message::Seal(_) => {
                        self.put_aside(Ignored::NotForUs);
                    }
                    Message::Configured(_) | Message::Succession(_) => self.put_aside(Ignored::NotForUs),
                }
            }
            _ => self.put_aside(Ignored::NotForUs),
        }
        self.watch_progress();
        self.conclude();
    }

    /// Every record up to `position` is durable.
    fn on_synced(&mut self, now: Instant, position: JournalPosition) {
        self.begin_step(now);
        self.on_durable(position);
        self.conclude();
    }

    /// Handles expired timers.
    fn on_timeout(&mut self, now: Instant) {
        self.begin_step(now);
        if self.succeeding.is_retired() {
            return;
        }
        self.on_status_tick();
        self.on_read_tick();
        self.on_backlog_tick();
        if !self.is_halted() {
            self.on_transfer_tick();
            self.on_run_tick();
            if !self.is_learner() {
                self.on_view_tick();
            }
        }
        self.watch_progress();
        self.conclude();
    }

    /// The time at which to pass [`Input::Timeout`].
    #[must_use]
    pub fn poll_timeout(&self) -> Instant {
        if self.succeeding.is_retired() {
            return Instant(u64::MAX);
        }
        let others =
            self.transfer.due(self.now).into_iter().chain(self.view_due().filter(|_| !self.is_learner()));
        let others = others.chain(self.next_mark()).chain(self.run_due()).filter(|_| !self.is_halted());
        others.chain(self.reads.due()).chain(self.backlog.notice_due).fold(self.status_due(), Instant::min)
    }

    /// The next action, if there is one.
    fn next_action(&mut self, now: Instant) -> Option<Action> {
        self.send_read_answers();
        self.send_vouches();
        if self.actions.is_empty() && !self.is_halted() {
            self.begin_step(now);
            self.propose();
        }
        self.actions.pop_front()
    }

    fn send(&mut self, to: Principal, body: Message) {
        let message = body.proven_by(&self.keychain, to);
        self.actions.push_back(Action::Send { to, message });
    }

    fn send_to_client(&mut self, to: ClientId, body: Message) {
        self.send(Principal::Client(to), body);
    }

    fn broadcast(&mut self, body: Message) {
        let message = self.for_all(body);
        self.actions.push_back(Action::Broadcast { message });
    }

    /// Creates a message that every replica can check.
    fn for_all(&self, body: Message) -> Unverified<Message> {
        debug_assert_ne!(body.form(), Form::Tag, "nobody else could check it");
        body.proven_by(&self.keychain, Principal::Replica(self.me))
    }

    /// Sends a PRE-PREPARE for the batch with this digest to all replicas.
    fn broadcast_proposal(&mut self, pre_prepare: PrePrepare, digest: &Digest) {
        let pre_prepare = pre_prepare.in_brief();
        self.begin_proposal(pre_prepare.sequence, pre_prepare.batch.bytes.len());
        let domain = Domain::new(Kind::PrePrepare, pre_prepare.view.0);
        let tags = self.keychain.authenticator(domain, &placed(pre_prepare.sequence, digest));
        let body = Message::PrePrepare(pre_prepare);
        let bytes = wire::encode_body(&body);
        let (sender, proof) = (Principal::Replica(self.me), Proof::Authenticator(tags));
        self.actions.push_back(Action::Broadcast { message: Unverified { sender, body, bytes, proof } });
    }

    /// Reports misbehaviour for which there is no proof.
    fn accuse(&mut self, misbehaviour: Misbehaviour) {
        let configuration = self.configuration.number;
        self.testify(Evidence::Local { configuration, misbehaviour });
    }

    /// Reports misbehaviour with a proof: a signed statement that no correct replica makes.
    fn prove(&mut self, culprit: ReplicaId, lie: Lie) {
        let Configuration { group, number: configuration, .. } = self.configuration;
        self.testify(Evidence::Provable(MisbehaviourProof { group, configuration, culprit, lie }));
    }

    fn testify(&mut self, evidence: Evidence) {
        if evidence.culprit().is_none_or(|culprit| self.accused.insert((culprit, evidence.kind()))) {
            self.actions.push_back(Action::Evidence(evidence));
        } else {
            self.wasted += 1;
        }
    }

    fn put_aside(&mut self, reason: Ignored) {
        self.count(reason);
        self.wasted += u64::from(reason.is_waste());
    }

    /// Counts an ignored message that may still have an effect when it is sent again.
    fn count(&mut self, reason: Ignored) {
        *self.ignored.entry(reason).or_default() += 1;
    }

    /// Begins every step.
    fn begin_step(&mut self, now: Instant) {
        self.now = now;
        self.excuse_primary();
        self.observe_waiting();
    }

    /// Ends every step. Only here does a replica switch to the next configuration, because a step must not
    /// begin under one configuration and end under another.
    fn conclude(&mut self) {
        self.follow_run();
        self.send_runs();
        self.succeed_if_due();
        self.assert_invariants();
    }

    /// Checks what must hold after every step, whatever the input was.
    fn assert_invariants(&self) {
        let (low, high) = (self.log.low(), self.log.high());
        let is_fetching = self.is_joining() || self.checkpoints.is_lost();
        assert!(self.executed() >= low || is_fetching, "what is stable was executed here, or fetched");
        assert!(self.committed() <= high, "nothing is executed above the high watermark");
        let way = self.succeeding.successions().last().map_or(0, |last| last.reconfigure.number);
        assert_eq!(way, self.configuration.number, "the proof of the configuration is known");
        let decided = self.views.decided();
        assert!(self.last_proposed <= high.max(decided), "nothing is proposed above the high watermark");
        assert!(self.view >= self.views.active(), "no view is entered that was left");
    }
}
