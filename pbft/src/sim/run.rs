//! Executes a schedule and checks the result.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::AddAssign;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};

use super::checker::Violation;
use super::schedule::{CLIENT_WINDOW, Course, Event, Schedule, Scheme, Step};
use super::{Cluster, Ledger, Weather};
use crate::client::Options;
use crate::group::{ClientId, Incarnation, ReplicaId, Sequence};
use crate::message::Ending;

mod budgets;
mod drills;
mod operator;

use operator::Operator;

/// The statistics of one or several runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The hash of all events, or the sum of these hashes for several runs.
    pub hash: u64,
    /// Events.
    pub events: u64,
    /// Submitted operations, including reads.
    pub submitted: u64,
    /// Operations that were answered.
    pub answered: u64,
    /// Batches that were executed.
    pub batches: u64,
    /// The highest final view of any replica.
    pub views: u64,
    /// Receipts that clients received.
    pub receipts: u64,
    /// The number of faults of each kind.
    pub faults: Faults,
}

/// The number of faults of each kind in a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Faults(BTreeMap<&'static str, u64>);

impl Faults {
    /// The number of faults of each kind, sorted by name, without those that never happened.
    pub fn by_kind(&self) -> impl Iterator<Item = (&'static str, u64)> {
        self.0.iter().map(|(kind, count)| (*kind, *count))
    }

    fn add(&mut self, kind: &'static str, count: u64) {
        if count > 0 {
            *self.0.entry(kind).or_default() += count;
        }
    }
}

impl AddAssign for Report {
    fn add_assign(&mut self, other: Self) {
        self.hash = self.hash.wrapping_add(other.hash);
        self.events += other.events;
        self.submitted += other.submitted;
        self.answered += other.answered;
        self.batches += other.batches;
        self.views += other.views;
        self.receipts += other.receipts;
        other.faults.by_kind().for_each(|(kind, count)| self.faults.add(kind, count));
    }
}

/// Why a seed failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "seed {seed}: {reason}; replay it with\n    \
     cargo run --release -p quorate-pbft --features sim --example simulate -- {flag}--from {seed} --seeds 1 --operations {operations}",
    flag = match scheme { Scheme::Faults => "", Scheme::ByzzFuzz => "--byzzfuzz " }
)]
pub struct Failed {
    /// How the schedule was generated from the seed.
    pub scheme: Scheme,
    /// The seed.
    pub seed: u64,
    /// The operations that the run was to have.
    pub operations: u64,
    /// The reason.
    pub reason: Reason,
}

/// The reason of a failed run.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    /// A checker found a violation.
    #[error(transparent)]
    Violation(#[from] Violation),
    /// After the end of all faults, some operations were not answered or some replicas did not catch up.
    #[error(
        "liveness: {open} operations are not answered and replicas are at {places:?} a minute after all faults ended"
    )]
    Stuck {
        /// The number of unanswered operations.
        open: usize,
        /// The last executed batch of each replica; `None` for crashed ones.
        places: Vec<Option<u64>>,
    },
    /// A client's result shows that its operation was executed several times or never.
    #[error("exactly once: client {client} was told that operation {name} was executed {count} times")]
    Count {
        /// Who.
        client: u32,
        /// Which.
        name: u64,
        /// How often.
        count: u64,
    },
    /// An acknowledged operation is missing in a replica's state.
    #[error("durability: operation {name} of client {client} is not in the state of replica {replica}")]
    Forgotten {
        /// The replica.
        replica: u32,
        /// The client.
        client: u32,
        /// Which.
        name: u64,
    },
    /// A receipt does not match its operation.
    #[error("client {client} has a receipt for operation {name} that is for another one")]
    Receipt {
        /// Who.
        client: u32,
        /// Which.
        name: u64,
    },
    /// An assertion failed.
    #[error("assertion: {message}")]
    Panicked {
        /// The panic's message.
        message: Box<str>,
    },
}

impl Reason {
    /// Whether both failures are of the same kind, regardless of the involved replicas and clients.
    #[must_use]
    pub fn is_like(&self, other: &Self) -> bool {
        use std::mem::discriminant;
        match (self, other) {
            (Self::Violation(one), Self::Violation(other)) => discriminant(one) == discriminant(other),
            // The numbers in an assertion's message may differ.
            (Self::Panicked { message: one }, Self::Panicked { message: other }) => {
                let kind = |text: &str| text.split(|c: char| c.is_ascii_digit()).next().map(str::to_owned);
                kind(one) == kind(other)
            }
            _ => discriminant(self) == discriminant(other),
        }
    }
}

/// Runs a seed with `operations` operations to its end.
///
/// # Errors
/// The reason of the failure and how to reproduce it.
pub fn seed(seed: u64, operations: u64) -> Result<Report, Failed> {
    under(Scheme::Faults, seed, operations)
}

/// Runs the schedule that a scheme generates from a seed.
///
/// # Errors
/// As [`seed`].
pub fn under(scheme: Scheme, seed: u64, operations: u64) -> Result<Report, Failed> {
    let report = Course::draw(scheme, seed, operations).run();
    report.map_err(|reason| Failed { scheme, seed, operations, reason })
}

/// Runs a schedule to its end.
///
/// # Errors
/// The reason of the failure.
pub fn run(schedule: &Schedule) -> Result<Report, Reason> {
    Course::from(schedule.clone()).run()
}

impl Course {
    /// Runs the course to its end.
    ///
    /// # Errors
    /// The reason of the failure.
    pub fn run(&self) -> Result<Report, Reason> {
        // A failed assertion is reported like other failures, so that it does not end a series of runs.
        catch_unwind(AssertUnwindSafe(|| Run::new(self).whole(self))).unwrap_or_else(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let message = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("without a word");
            Err(Reason::Panicked { message: message.into() })
        })
    }
}

/// An operation that a client wants to submit.
#[derive(Debug)]
struct Wanted {
    name: u64,
    operation: Bytes,
    options: Options,
}

/// The waiting and open operations of a client.
#[derive(Debug)]
struct Host {
    incarnation: u64,
    /// The number of processes before the current one.
    life: u64,
    /// The operations that don't fit into its window yet, in order.
    backlog: VecDeque<Wanted>,
    /// The open operations since its last restart by timestamp: the name, and whether it is a read.
    waiting: BTreeMap<u64, (u64, bool)>,
    /// The bytes of the large results that it has asked for since it last had nothing to wait for.
    result_bytes: u64,
}

/// The driver of a run.
struct Run {
    cluster: Cluster<Ledger>,
    hosts: Vec<Host>,
    /// Replicas that stay down at the end.
    away: BTreeSet<ReplicaId>,
    operator: Operator,
    /// The newest version of the service in the builds of the course; `None` if the group does not change.
    newest: Option<u32>,
    /// Acknowledged operations, each with its batch; 0 if a former group executed it.
    done: Vec<(ClientId, u64, Sequence)>,
    /// The number of answered operations whose remark was lost.
    unremarked: u64,
    /// Whether an operation was answered without its result.
    has_lost_result: bool,
    /// For how long replicas were suspended, or their clocks have leapt, which makes what they know of other clocks as wrong.
    unaware: Duration,
    report: Report,
}

/// The first name of additional operations of a run, which is above those in the schedule.
const OWN_NAMES: u64 = 1 << 32;

/// While more operations than this are not even submitted, each wait of the schedule goes on until so many ticks in a row
/// have brought no answer. Otherwise a slow group would see most of a long run only after its faults have ended.
const BACKLOG_MAX: usize = 400;
const SILENT_TICKS: u32 = 4;

impl Run {
    fn new(course: &Course) -> Self {
        let Course { terms, events } = course;
        let host = || Host {
            incarnation: 1,
            life: 0,
            backlog: VecDeque::new(),
            waiting: BTreeMap::new(),
            result_bytes: 0,
        };
        let mut report = Report::default();
        report.faults.add("runs on real keys", u64::from(terms.real_keys));
        let newest = events.iter().filter_map(|event| match event {
            Event::Step(_) | Event::Distance(_) | Event::Work(_) | Event::Calm => None,
            Event::Rate(_) | Event::Large { .. } | Event::Rot(_) | Event::Budgets => None,
            Event::Processing(_) | Event::Drills | Event::Reversible(_) | Event::Hurry => None,
            Event::Build { newest, .. } => Some(*newest),
            _ => Some(0),
        });
        let (mut setup, newest) = (terms.setup(), newest.max());
        if newest.is_some() {
            setup.with_operator();
        }
        setup.settings.unix_at_zero = operator::BEGIN;
        Self {
            cluster: Cluster::new(setup, Ledger),
            hosts: (0..terms.clients).map(|_| host()).collect(),
            away: BTreeSet::new(),
            operator: Operator::default(),
            newest,
            done: Vec::new(),
            unremarked: 0,
            has_lost_result: false,
            unaware: Duration::ZERO,
            report,
        }
    }

    fn whole(mut self, course: &Course) -> Result<Report, Reason> {
        let mut last = None;
        for event in &course.events {
            let client = match event {
                Event::Step(Step::Submit { client, .. } | Step::Read { client, .. }) => Some(*client),
                _ => None,
            };
            if last != client
                && let Some(last) = last
            {
                self.submit(last);
            }
            last = client;
            match event {
                Event::Step(step) => self.perform(step)?,
                change => self.change(change)?,
            }
        }
        self.heal();
        for tenth in 1..=600 {
            self.upgrade();
            self.submit_all();
            self.cluster.run_for(self.tick());
            self.collect()?;
            if self.open() == 0 && self.operator.waiting() == 0 && self.is_converged() {
                self.check_states()?;
                if course.events.contains(&Event::Budgets) {
                    self.check_budgets(course.events.contains(&Event::Drills))?;
                }
                self.add_counts();
                return Ok(self.report);
            }
            // If f replicas are down, a replica that is behind may have to wait for the next request, because
            // the others only change the view if a client's request is waiting. So may one that has not heard of
            // the next configuration.
            let few = self.good().count() < self.cluster.replica_ids().count() || self.newest.is_some();
            if self.open() == 0 && few && tenth % 10 == 0 {
                self.want(ClientId(0), OWN_NAMES + tenth, 0, Options::default());
            }
        }
        let places = self.cluster.replica_ids().map(|id| Some(self.cluster.replica(id)?.executed().0));
        Err(Reason::Stuck { open: self.open(), places: places.collect() })
    }

    /// The step in which a run waits for its end.
    fn tick(&self) -> Duration {
        let work = self.cluster.work.map_or(Duration::ZERO, |(_, most)| most);
        Duration::from_millis(100) + 2 * self.cluster.network.distance.0 + work / 8
    }

    /// Waits for all answers, and checks what holds as long as nothing fails.
    fn check_calm(&mut self) -> Result<(), Reason> {
        for _ in 0..600 {
            if self.open() > 0 {
                self.wait(self.tick())?;
            }
        }
        let mut replicas = self.cluster.replica_ids().filter_map(|id| self.cluster.replica(id));
        assert!(
            replicas.all(|replica| replica.view().0 == 0),
            "a correct primary was deposed in a calm period"
        );
        assert!(!self.has_lost_result, "a result was lost in a calm period");
        assert!(self.open() == 0 && self.unremarked == 0, "an answer or a remark was lost in a calm period");
        let error = self.cluster.times.error;
        assert!(error < Duration::from_millis(200), "the agreed time was off by {error:?} in a calm period");
        Ok(())
    }

    fn perform(&mut self, step: &Step) -> Result<(), Reason> {
        let faults = &mut self.report.faults;
        match step {
            Step::Submit { client, name, size, receipt } => {
                let options = Options { read_only: false, receipt: *receipt };
                self.want(*client, *name, *size, options);
            }
            Step::Read { client, name } => {
                let options = Options { read_only: true, receipt: false };
                self.want(*client, *name, 0, options);
            }
            Step::Wait(duration) => {
                self.wait(*duration)?;
                let mut silent = 0;
                while silent < SILENT_TICKS && self.is_behind() {
                    let open = self.open();
                    self.wait(self.tick())?;
                    silent = if self.open() < open { 0 } else { silent + 1 };
                }
            }
            Step::Crash(id) => {
                faults.add("crashes", u64::from(self.cluster.replica(*id).is_some()));
                self.machine(*id).for_each(|id| self.cluster.crash(id));
            }
            Step::Restart(id) => {
                faults.add("restarts", u64::from(self.cluster.replica(*id).is_none()));
                self.machine(*id).for_each(|id| self.restart(id));
            }
            Step::RestartClient(id) => {
                faults.add("restarts of clients", 1);
                let host = &mut self.hosts[id.index()];
                host.incarnation += 1;
                host.life += 1;
                host.waiting.clear();
                self.cluster.restart_client(*id, Incarnation(host.incarnation));
                self.operator.lose_order(*id);
            }
            Step::Cut(pairs) => {
                faults.add("cuts", 1);
                pairs.iter().for_each(|(from, to)| self.cluster.cut(*from, *to));
            }
            Step::Mend => self.cluster.mend(),
            Step::Weather(weather) => {
                faults.add("changes of the weather", 1);
                self.cluster.set_weather(weather.clone());
            }
            Step::Clock { replica, leap, ticks } => {
                faults.add("skewed clocks", 1);
                self.cluster.set_clock(*replica, *leap, *ticks);
                self.unaware += *leap;
            }
            Step::Disk { replica, least, most } => {
                faults.add("slow disks", u64::from(*most > SLOW));
                self.cluster.set_disk(*replica, (*least, *most));
            }
            Step::Withhold { client, replicas } => {
                faults.add("clients that withhold operations", 1);
                self.cluster.withhold(*client, replicas.iter().copied());
            }
            Step::Lie(id) => {
                faults.add("liars", u64::from(self.cluster.is_correct(*id)));
                self.cluster.corrupt(*id);
            }
            Step::Refresh => {
                faults.add("refreshed keys", u64::from(self.cluster.setup.real_keys));
                self.cluster.refresh_keys();
            }
            Step::Strike(fault) => self.cluster.strike(fault.clone()),
            Step::Away(id) => _ = self.away.insert(*id),
        }
        Ok(())
    }

    fn wait(&mut self, duration: Duration) -> Result<(), Reason> {
        self.cluster.run_for(duration);
        self.collect()?;
        self.submit_all();
        Ok(())
    }

    fn is_behind(&self) -> bool {
        self.hosts.iter().map(|host| host.backlog.len()).sum::<usize>() > BACKLOG_MAX
    }

    /// A replica, and the newcomer that shares its machine if the group has grown.
    fn machine(&self, id: ReplicaId) -> impl Iterator<Item = ReplicaId> + use<> {
        (id.0..self.cluster.members).step_by(self.cluster.setup.configuration.n() as usize).map(ReplicaId)
    }

    /// Adds an operation to a client's backlog.
    fn want(&mut self, client: ClientId, name: u64, size: usize, options: Options) {
        let mut operation = BytesMut::with_capacity(8 + size);
        operation.put_u64(name);
        if options.read_only {
            operation.put_slice(b"all?");
        } else {
            operation.put_bytes(b'.', size);
            operation.put_slice(if has_remark(name) { b"say" } else { b"" });
        }
        let wanted = Wanted { name, operation: operation.freeze(), options };
        self.hosts[client.index()].backlog.push_back(wanted);
    }

    /// Submits an operation with these sizes, as soon as the client's window has room.
    fn submit_sized(&mut self, client: ClientId, name: u64, size: u32, result: u32, is_read: bool) {
        let (host, options) =
            (&mut self.hosts[client.index()], Options { read_only: is_read, receipt: false });
        host.result_bytes += u64::from(result);
        // These names have no remark, and are quick if the given one is.
        let name = 2 * OWN_NAMES.next_multiple_of(20) + 5 * name + 4;
        host.backlog.push_back(Wanted {
            name,
            operation: Ledger::sized(name, size, result, is_read),
            options,
        });
        self.submit(client);
    }

    fn submit_all(&mut self) {
        for index in 0..self.hosts.len() {
            self.submit(ClientId(u32::try_from(index).expect("few")));
        }
    }

    /// Submits a client's waiting operations as far as they fit into its window.
    fn submit(&mut self, client: ClientId) {
        let host = &mut self.hosts[client.index()];
        if host.backlog.is_empty() {
            return;
        }
        let first = host.backlog.iter().take(CLIENT_WINDOW as usize);
        let operations: Vec<_> = first.map(|wanted| (wanted.operation.clone(), wanted.options)).collect();
        for id in self.cluster.submit_all(client, &operations) {
            let Wanted { name, options, .. } = host.backlog.pop_front().expect("it was taken from there");
            host.waiting.insert(id.0.0, (name, options.read_only));
            self.report.submitted += 1;
        }
    }

    fn open(&self) -> usize {
        self.hosts.iter().map(|host| host.waiting.len() + host.backlog.len()).sum()
    }

    /// Ends the faults: restores the network, makes the disks fast, corrects dates and MACs, and restarts all
    /// replicas except those that stay down. Byzantine replicas stay Byzantine.
    fn heal(&mut self) {
        self.cluster.mend();
        self.cluster.set_weather(Weather::calm());
        for id in self.cluster.replica_ids() {
            self.cluster.set_disk(id, self.cluster.setup.sync);
            if self.newest.is_some() {
                self.set_date(id, 0, true);
            }
            if self.away.contains(&id) {
                self.cluster.crash(id);
            } else {
                self.restart(id);
            }
        }
        for client in (0..).map(ClientId).take(self.hosts.len()) {
            self.cluster.spoil_tags(client, &[]);
        }
        self.report.faults.add("replicas that stay away", self.away.len() as u64);
    }

    /// The replicas that are neither down nor Byzantine.
    fn good(&self) -> impl Iterator<Item = ReplicaId> {
        let all = self.cluster.replica_ids();
        all.filter(|id| self.cluster.is_correct(*id) && !self.away.contains(id))
    }

    /// Whether they are in the same configuration and have executed the same batches.
    fn is_converged(&self) -> bool {
        let place = |id| {
            let replica = self.cluster.replica(id).filter(|replica| !replica.is_retired())?;
            Some((replica.configuration().number, replica.executed(), replica.history_size()))
        };
        let places: BTreeSet<_> = self.good().map(place).collect();
        places.len() == 1 && !places.contains(&None)
    }

    /// Checks the clients' outcomes, and lets the operator continue.
    fn collect(&mut self) -> Result<(), Reason> {
        for (client, (host, process)) in (0..).zip(self.hosts.iter_mut().zip(&self.cluster.hosts)) {
            if host.life != process.life {
                // The operator has given the client's index to another key.
                host.waiting.clear();
                (host.incarnation, host.life) = (1, process.life);
                self.operator.lose_order(ClientId(client));
            }
        }
        let remarks = self.cluster.take_remarks();
        for (client, outcome) in self.cluster.take_outcomes() {
            if self.operator.hear(client, &outcome) {
                continue;
            }
            let host = &mut self.hosts[client.index()];
            let Some((name, is_read)) = host.waiting.remove(&outcome.request.0.0) else { continue };
            self.report.answered += 1;
            self.has_lost_result |= outcome.ending == Ending::Done && outcome.result().is_none();
            // Beyond this limit, replicas discard the results that the client has not confirmed.
            let may_lose =
                host.result_bytes + 1024 > self.cluster.setup.configuration.limits.reply_bytes_max.into();
            if host.waiting.is_empty() && host.backlog.is_empty() {
                host.result_bytes = 0;
            }
            if is_read {
                continue;
            }
            self.done.push((client, name, outcome.sequence));
            match remarks.iter().find(|(to, request, _)| (*to, *request) == (client, outcome.request)) {
                Some((.., remark)) => {
                    assert_eq!(remark[..], name.to_be_bytes(), "a client believed a wrong remark")
                }
                None => self.unremarked += u64::from(has_remark(name)),
            }
            let count = outcome.result().and_then(|result| result.get(..8)?.try_into().ok());
            let count = count.map_or(0, u64::from_be_bytes);
            if outcome.ending == Ending::Done && count != 1 && !(may_lose && outcome.result().is_none()) {
                return Err(Reason::Count { client: client.0, name, count });
            }
            if let Some(receipt) = &outcome.receipt {
                self.report.receipts += 1;
                let leaf = &receipt.leaf;
                if (leaf.client, leaf.timestamp) != (client, outcome.request.0) {
                    return Err(Reason::Receipt { client: client.0, name });
                }
            }
        }
        if let Some(violation) = self.cluster.violation() {
            return Err(violation.clone().into());
        }
        if let Some(id) = self.operator.act(&mut self.cluster)
            && self.away.contains(&id)
        {
            self.cluster.crash(id);
        }
        Ok(())
    }

    /// Checks the times of the cluster, and adds its counts to the report.
    fn add_counts(&mut self) {
        // Clocks whose speed is wrong add to the limit.
        let (error, limit) = (self.cluster.times.error, self.cluster.setup.settings.time_ahead_max * 3 / 2);
        assert!(error <= limit + self.unaware, "the agreed time was off by {error:?}");
        let error = self.cluster.times.error_of_primaries;
        assert!(error <= limit, "a correct primary proposed a time that was off by {error:?}");
        let counts = self.cluster.counts();
        self.report.hash ^= self.cluster.hash();
        self.report.events += counts.events;
        for (kind, count) in [
            ("lost messages", counts.lost),
            ("duplicated messages", counts.duplicated),
            ("torn writes", counts.torn),
            ("fuzzed messages", counts.fuzzed),
        ] {
            self.report.faults.add(kind, count);
        }
    }

    fn check_states(&mut self) -> Result<(), Reason> {
        for id in self.good().collect::<Vec<_>>() {
            let replica = self.cluster.replica(id).expect("all others are up");
            self.report.batches = replica.executed().0;
            self.report.views = self.report.views.max(replica.view().0);
            for (client, name, _) in &self.done {
                if Ledger::count(replica.state(), *client, *name) != 1 {
                    return Err(Reason::Forgotten { replica: id.0, client: client.0, name: *name });
                }
            }
        }
        Ok(())
    }
}

/// A disk that takes longer than this for a sync is slow.
const SLOW: Duration = Duration::from_millis(10);

/// Whether the service is asked for a remark on the operation with this name.
fn has_remark(name: u64) -> bool {
    name.is_multiple_of(5)
}
