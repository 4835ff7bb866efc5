//! The states of single replicas for the model checker, and the transitions between them.
//!
//! A replica's behaviour depends only on its own state. Therefore, the real state machine executes each
//! transition only once, although the state can be part of many group states. Replicas are not copied, but
//! restored by replaying their inputs.

use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use quorate_pbft::{
    Action, Configuration, Context, Instant, JournalPosition, Output, Record, Replica, ReplicaId, Sequence,
    Service, Settings, Start, State, View,
    crypto::{Digest, DigestAlgorithm, Principal},
    membership::Chain,
    message::{Message, Status, Unverified},
};

use crate::fixtures::{actions, keys, new_replica};

/// Longer than any timeout.
const LONG: Duration = Duration::from_secs(1 << 20);
/// The number of replicas that are kept in memory, because they are likely to be used again soon.
const LIVE_MAX: usize = 4096;

/// Writes each operation to the page of its batch.
#[derive(Clone, Copy, Debug)]
struct Notebook;

impl Service for Notebook {
    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        state.write(context.sequence.0, operation);
        Bytes::copy_from_slice(operation)
    }
}

/// The state of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct LocalId(u32);

/// A message that can be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct MessageId(u32);

/// An event at a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Input {
    /// A message arrives.
    Hear(MessageId),
    /// All records are durable.
    Sync,
    /// The timers expire.
    Timeout,
    /// The replica crashes and restarts with the durable records and this number of others.
    Crash(usize),
}

/// A set of messages, with a bit for each.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Messages(Vec<u64>);

impl Messages {
    pub(crate) fn insert(&mut self, MessageId(id): MessageId) {
        let (word, bit) = (id as usize / 64, id % 64);
        self.0.resize(self.0.len().max(word + 1), 0);
        self.0[word] |= 1 << bit;
    }

    pub(crate) fn extend(&mut self, others: &Self) {
        self.0.resize(self.0.len().max(others.0.len()), 0);
        self.0.iter_mut().zip(&others.0).for_each(|(word, other)| *word |= other);
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = MessageId> {
        self.but(self, &Self(Vec::new())).collect::<Vec<_>>().into_iter()
    }

    /// Returns the messages that are also in `these`, but not in `others`.
    fn but(&self, these: &Self, others: &Self) -> impl Iterator<Item = MessageId> {
        let word = |set: &Self, index: usize| set.0.get(index).copied().unwrap_or(0);
        (0..).zip(&self.0).flat_map(move |(index, mine)| {
            let mut left = mine & word(these, index as usize) & !word(others, index as usize);
            std::iter::from_fn(move || {
                let bit = left.trailing_zeros();
                left &= left.wrapping_sub(1);
                (bit < 64).then_some(MessageId(index * 64 + bit))
            })
        })
    }
}

/// The past actions of a replica, including those before a crash.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Facts {
    /// The batches that were committed for each sequence number, with their views; there is no view if the
    /// batch was learned from others.
    pub(crate) committed: BTreeMap<Sequence, BTreeSet<(Option<View>, Digest)>>,
    /// The operations that were executed for each sequence number; empty for an empty batch.
    pub(crate) executed: BTreeMap<Sequence, BTreeSet<Bytes>>,
    /// The batches that were prepared, with their views.
    pub(crate) prepared: BTreeSet<(Sequence, View, Digest)>,
    /// The batch that the replica voted for in each view and sequence number, and whether it claimed to have
    /// prepared it.
    pub(crate) said: BTreeMap<(View, Sequence), (Digest, bool)>,
    /// The states that it has taken checkpoints of, and the last stable one.
    pub(crate) checkpoints: BTreeMap<Sequence, Digest>,
    pub(crate) stable: Sequence,
    /// The checkpoint from which its view began, and the batch after which its configuration did.
    pub(crate) base: Sequence,
    pub(crate) start: Sequence,
    /// Whether the replica has left its view and the next one has not started.
    pub(crate) is_changing: bool,
    /// The replicas that it accused.
    pub(crate) accused: BTreeSet<ReplicaId>,
    /// The replies to clients.
    pub(crate) answers: Vec<MessageId>,
    /// The messages to other replicas.
    pub(crate) sent: Messages,
    /// The replicas that it sent a missing batch to, as a bit set.
    pub(crate) helped: u32,
    /// The number of timeouts.
    pub(crate) timeouts: u32,
    /// The number of crashes.
    pub(crate) crashes: u32,
    /// The current view, or the next one during a view change.
    pub(crate) view: View,
    /// The number of records that are not durable yet.
    pub(crate) unsafe_records: usize,
}

/// A running replica with its disk.
struct Life {
    replica: Replica<Notebook>,
    now: Instant,
    journal: Vec<(JournalPosition, Record)>,
    durable: JournalPosition,
    facts: Facts,
}

struct Local {
    me: ReplicaId,
    /// The previous state and the input that led to this one.
    origin: Option<(LocalId, Input)>,
    facts: Facts,
    /// The known transitions. They can lead to the same state.
    next: HashMap<Input, LocalId>,
    /// Messages that have no effect in this state.
    deaf: Messages,
    /// The replica itself, if it is in memory.
    live: Option<Box<Life>>,
}

/// All known states of replicas, and all messages.
pub(crate) struct Locals {
    configuration: Configuration,
    settings: Settings,
    /// The replicas with slow disks, because they can crash.
    may_crash: u32,
    /// Whether the replicas begin by telling each other that they can take early checkpoints.
    pub(crate) has_checkpoints: bool,
    locals: Vec<Local>,
    by_fingerprint: HashMap<Digest, LocalId>,
    live: VecDeque<LocalId>,
    posts: Vec<Unverified<Message>>,
    /// The messages for each replica.
    addressed: Vec<Messages>,
    by_text: HashMap<(u32, String), MessageId>,
}

impl Locals {
    pub(crate) fn new(configuration: Configuration, settings: Settings, may_crash: u32) -> Self {
        Self {
            addressed: vec![Messages::default(); configuration.n() as usize],
            configuration,
            settings: Settings { status_period: LONG * 64, status_idle: LONG * 64, ..settings },
            may_crash,
            has_checkpoints: false,
            locals: Vec::new(),
            by_fingerprint: HashMap::new(),
            live: VecDeque::new(),
            posts: Vec::new(),
            by_text: HashMap::new(),
        }
    }

    /// Returns the number of known states.
    pub(crate) fn len(&self) -> usize {
        self.locals.len()
    }

    pub(crate) fn facts(&self, local: LocalId) -> &Facts {
        &self.locals[local.0 as usize].facts
    }

    pub(crate) fn message(&self, message: MessageId) -> &Unverified<Message> {
        &self.posts[message.0 as usize]
    }

    /// Adds a replica in its initial state.
    pub(crate) fn begin(&mut self, me: ReplicaId) -> LocalId {
        let mut life = self.born(me);
        self.drive(&mut life);
        self.found(me, None, Box::new(life))
    }

    /// Returns the messages in `wanted` that change the state of a replica.
    pub(crate) fn hearable(
        &mut self,
        local: LocalId,
        network: &Messages,
        wanted: impl Fn(&Facts, &Unverified<Message>) -> bool,
    ) -> Vec<MessageId> {
        let Local { me, deaf, facts, .. } = &self.locals[local.0 as usize];
        let candidates = network.but(&self.addressed[me.index()], deaf);
        let wanted = candidates.filter(|id| wanted(facts, self.message(*id)));
        let mut wanted: Vec<_> = wanted.collect();
        wanted.retain(|id| self.step(local, Input::Hear(*id)) != local);
        wanted
    }

    /// Returns the state after an input, which can be the same one.
    pub(crate) fn step(&mut self, from: LocalId, input: Input) -> LocalId {
        if let Some(next) = self.locals[from.0 as usize].next.get(&input) {
            return *next;
        }
        let mut life = match self.locals[from.0 as usize].live.take() {
            Some(life) => life,
            None => Box::new(self.again(from)),
        };
        self.apply(&mut life, input);
        let me = self.locals[from.0 as usize].me;
        let next = self.found(me, Some((from, input)), life);
        let local = &mut self.locals[from.0 as usize];
        match input {
            Input::Hear(message) if next == from => local.deaf.insert(message),
            _ => _ = local.next.insert(input, next),
        }
        next
    }

    /// Returns the id of a message.
    pub(crate) fn name(&mut self, to: u32, message: Unverified<Message>) -> MessageId {
        let text = format!("{message:?}");
        let fresh = MessageId(u32::try_from(self.posts.len()).expect("few"));
        let id = *self.by_text.entry((to, text)).or_insert(fresh);
        if id == fresh {
            self.posts.push(message);
            for (_, addressed) in
                self.addressed.iter_mut().enumerate().filter(|(index, _)| to >> index & 1 == 1)
            {
                addressed.insert(id);
            }
        }
        id
    }

    /// Returns the id of the state of a replica.
    fn found(&mut self, me: ReplicaId, origin: Option<(LocalId, Input)>, life: Box<Life>) -> LocalId {
        // The content of a disk doesn't matter if the replica can't crash.
        let disk = self.is_slow(me, &life).then_some((&life.journal, life.durable));
        let text = format!("{me:?} {disk:?} {:?} {:?}", life.facts, life.replica.fingerprint());
        let digest = Digest::of(DigestAlgorithm::Sha256, &[text.as_bytes()]);
        let fresh = LocalId(u32::try_from(self.locals.len()).expect("few"));
        let id = *self.by_fingerprint.entry(digest).or_insert(fresh);
        if id == fresh {
            let facts = life.facts.clone();
            self.locals.push(Local {
                me,
                origin,
                facts,
                next: HashMap::new(),
                deaf: Messages::default(),
                live: None,
            });
        }
        let local = &mut self.locals[id.0 as usize];
        if local.live.replace(life).is_none() {
            self.live.push_back(id);
        }
        if self.live.len() > LIVE_MAX
            && let Some(oldest) = self.live.pop_front()
        {
            self.locals[oldest.0 as usize].live = None;
        }
        id
    }

    /// Restores a replica by replaying its inputs.
    fn again(&mut self, local: LocalId) -> Life {
        let mut inputs = Vec::new();
        let mut at = local;
        while let Some((before, input)) = self.locals[at.0 as usize].origin {
            inputs.push(input);
            at = before;
        }
        let mut life = self.born(self.locals[local.0 as usize].me);
        self.drive(&mut life);
        inputs.into_iter().rev().for_each(|input| self.apply(&mut life, input));
        life
    }

    fn born(&self, me: ReplicaId) -> Life {
        let mut life = self.born_alone(me);
        for other in
            (0..self.configuration.n()).map(ReplicaId).filter(|other| self.has_checkpoints && *other != me)
        {
            for action in actions(&mut self.born_alone(other).replica) {
                let Action::Broadcast { message } = action else { continue };
                life.replica.handle(life.now, quorate_pbft::Input::Message(message));
            }
        }
        life
    }

    fn born_alone(&self, me: ReplicaId) -> Life {
        let (configuration, keys) =
            (self.configuration.clone(), keys(&self.configuration, Principal::Replica(me)));
        let mut replica = new_replica(configuration, me, keys, Notebook, self.settings.clone());
        replica.handle(Instant(0), quorate_pbft::Input::Timeout); // a restarted replica asks for missing information
        Life {
            replica,
            now: Instant(0),
            journal: Vec::new(),
            durable: JournalPosition(0),
            facts: Facts::default(),
        }
    }

    /// Creates a message in which another replica requests a view change.
    fn wish(&self, me: ReplicaId, view: View) -> Unverified<Message> {
        let (active, stable, executed) = (View(0), Sequence(0), Sequence(0));
        let status = Status { view, active, stable, executed, slots: Bytes::new() };
        let other = Principal::Replica(ReplicaId((me.0 + 1) % self.configuration.n()));
        Message::Status(status).proven_by(&keys(&self.configuration, other), Principal::Replica(me))
    }

    fn is_slow(&self, me: ReplicaId, life: &Life) -> bool {
        self.may_crash >> me.0 & 1 == 1 && life.facts.crashes == 0
    }

    fn apply(&mut self, life: &mut Life, input: Input) {
        match input {
            Input::Hear(message) => {
                let message = self.message(message).clone();
                life.replica.handle(life.now, quorate_pbft::Input::Message(message));
            }
            Input::Sync => {
                life.durable = life.journal.last().map_or(life.durable, |(position, _)| *position);
                life.replica.handle(life.now, quorate_pbft::Input::Durable(life.durable));
            }
            Input::Timeout => {
                let (view, now) = (life.replica.view(), life.now + LONG);
                if life.replica.poll_timeout() <= now {
                    // The replica is not alone, because the faulty one can always request a view change, too.
                    let wish = self.wish(life.replica.id(), view.next());
                    life.replica.handle(life.now, quorate_pbft::Input::Message(wish));
                }
                life.replica.handle(now, quorate_pbft::Input::Timeout);
                // If the timeout did not change the view, it did not need to occur.
                if life.replica.view() > view {
                    life.now = now;
                    life.facts.timeouts += 1;
                }
            }
            Input::Crash(kept) => {
                let me = life.replica.id();
                let safe = life.journal.iter().filter(|(position, _)| *position <= life.durable).count();
                life.journal.truncate(safe + kept);
                life.facts.crashes += 1;
                if life.journal.is_empty() {
                    life.replica = self.born(me).replica;
                } else {
                    let chain = Chain::new(self.configuration.clone());
                    let keys = keys(&self.configuration, Principal::Replica(me));
                    let (settings, records) = (self.settings.clone(), life.journal.clone());
                    let recovered =
                        Replica::open(Start::new(chain, me, keys, records).settings(settings), Notebook);
                    life.replica = recovered.expect("a replica reads what it wrote");
                }
            }
        }
        self.drive(life);
    }

    /// Performs the actions of a replica.
    fn drive(&mut self, life: &mut Life) {
        let me = life.replica.id();
        loop {
            while let Some(Output::Action(action)) = life.replica.poll(life.now) {
                self.carry_out(me, life, action);
            }
            let written = life.journal.last().map_or(life.durable, |(position, _)| *position);
            if self.is_slow(me, life) || written == life.durable {
                break;
            }
            life.durable = written;
            life.replica.handle(life.now, quorate_pbft::Input::Durable(written));
        }
        let executed = life.facts.executed.last_key_value().map_or(0, |(last, _)| last.0);
        for sequence in executed + 1..=life.replica.executed().0 {
            let operation = Bytes::copy_from_slice(life.replica.state().page(sequence));
            life.facts.executed.entry(Sequence(sequence)).or_default().insert(operation);
        }
        // After a crash, the uncommitted operations can be executed differently.
        for (sequence, operations) in &mut life.facts.executed {
            if *sequence <= life.replica.executed() {
                operations.insert(Bytes::copy_from_slice(life.replica.state().page(sequence.0)));
            }
        }
        life.facts.stable = life.replica.stable();
        life.facts.start = life.replica.configuration().start;
        life.facts.view = life.replica.view();
        life.facts.is_changing = life.replica.is_changing();
        life.facts.unsafe_records =
            life.journal.iter().filter(|(position, _)| *position > life.durable).count();
    }

    fn carry_out(&mut self, me: ReplicaId, life: &mut Life, action: Action) {
        match action {
            Action::Send { to, message } => match to {
                Principal::Replica(to) => self.send(life, 1 << to.0, message),
                Principal::Client(_) => {
                    let answer = self.name(0, message);
                    if !life.facts.answers.contains(&answer) {
                        life.facts.answers.push(answer);
                    }
                }
            },
            Action::Broadcast { message } => {
                self.send(life, ((1 << self.configuration.n()) - 1) & !(1 << me.0), message);
            }
            Action::Append { position, record } => {
                match &record {
                    Record::Prepared { view, sequence, digest } => {
                        life.facts.prepared.insert((*sequence, *view, *digest));
                    }
                    Record::Committed { view, sequence, digest } => {
                        life.facts.committed.entry(*sequence).or_default().insert((Some(*view), *digest));
                    }
                    Record::Checkpoint { sequence, state } => {
                        _ = life.facts.checkpoints.insert(*sequence, *state)
                    }
                    Record::NewView(message) => {
                        let stable =
                            message.body.view_changes.iter().filter_map(|one| one.body.stable.as_ref());
                        life.facts.base = stable.map(|stable| stable.sequence).max().unwrap_or_default();
                    }
                    Record::Learned { sequence, batch } => {
                        let digest = batch.digest(&self.configuration.scope());
                        life.facts.committed.entry(*sequence).or_default().insert((None, digest));
                    }
                    _ => {}
                }
                life.journal.push((position, record));
            }
            Action::Evidence(evidence) => life.facts.accused.extend(evidence.culprit()),
            Action::Truncate { .. } => {} // optional
        }
    }

    fn send(&mut self, life: &mut Life, to: u32, message: Unverified<Message>) {
        match &message.body {
            Message::PrePrepare(it) if message.sender == Principal::Replica(life.replica.id()) => {
                let digest = it.batch.digest(&self.configuration.scope());
                life.facts.said.entry((it.view, it.sequence)).or_insert((digest, false));
            }
            Message::Prepare(it) => {
                life.facts.said.entry((it.view, it.sequence)).or_insert((it.digest, false));
            }
            Message::Body(_) => life.facts.helped |= to,
            Message::Commit(it) => {
                life.facts.said.insert((it.view, it.sequence), (it.digest, true));
            }
            _ => {}
        }
        // STATUS messages are always lost, because the requested messages are in the network anyway. So are those of a transfer.
        if !matches!(message.body, Message::Status(_) | Message::Fetch(_)) {
            let id = self.name(to, message);
            life.facts.sent.insert(id);
        }
    }
}
