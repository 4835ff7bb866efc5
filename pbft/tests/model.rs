//! A model checker for small groups. It explores all possible orders of messages, timeouts and crashes within
//! a limited scope by breadth-first search. The model uses the real [`Replica`](quorate_pbft::Replica) and
//! [`Client`](quorate_pbft::Client), so there is no second description of the protocol.
//!
//! Each scope has four replicas, one of which is faulty, one or two views, and a single sequence number; or the last one
//! before a change of members. The
//! network keeps all messages and can deliver each of them at any time, repeatedly or never. Therefore, the
//! messages in the network follow from the states of the replicas, and the state of the group consists only
//! of these (`model/locals.rs`). Two states are considered equal if everything that determines the future
//! behaviour is equal ([`Replica::fingerprint`](quorate_pbft::Replica::fingerprint), compared by its
//! SHA-256), and also the past actions.
//!
//! Some transitions are omitted because they can't change the checked properties (`model/reduction.rs`;
//! `Scope::in_full` includes them):
//!
//! * Votes arrive when they can count: a PREPARE when the batch is known, and a COMMIT when the batch is
//!   prepared or its view was left. Earlier votes would be stored, and later ones ignored.
//! * Equal votes arrive in the order of their senders, because they are only counted. A vote of the faulty
//!   replica is not sufficient without a correct one, which can be delayed instead, so it arrives immediately.
//! * A replica that can leave its view after a timeout doesn't need requests of others to do so, and a
//!   replica that is not the next primary only counts them.
//! * The first batch that the first backup receives is called A, because both batches contain one operation
//!   of a client. This does not apply if that backup crashes. (As a consequence, the order of the digests is
//!   always the same if two batches have equal claims.)
//! * A CHECKPOINT arrives when its receiver has that state. A batch arrives when the one before is committed.
//! * The Q claims of the faulty replica contain all batches, because missing ones could only delay a view.
//!
//! In the scopes with early checkpoints, the faulty replica confirms every CHECKPOINT of a correct one.
//!
//! The model does not include state transfer, further sequence numbers,
//! batches that are received after leaving their view, slow disks of replicas that don't crash, STATUS
//! messages (no message is lost forever), and liveness.
//!
//! The default run takes seconds. `PBFT_STATES=n cargo test --release -p quorate-pbft --features sim --test
//! all large_scopes -- --ignored --nocapture` explores up to n transitions of each large scope.
#![cfg(feature = "sim")]

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::{Mutex, MutexGuard};

use bytes::Bytes;
use quorate_pbft::{
    ClientAction, ClientId, Configuration, Instant, ReplicaId, Sequence, Settings, View,
    crypto::{Digest, Principal},
    message::{Batch, Message, Unverified, ViewChange},
    sim::Setup,
};
use stateright::{Checker as _, Expectation, HasDiscoveries, Model, Property};

mod checkpoints;
mod locals;
mod reduction;
mod words;

use locals::{Facts, Input, LocalId, Locals, MessageId, Messages};
use reduction::Ear;
use words::{Liar, OPERATIONS, PLACE};

/// The number of replicas.
const N: u32 = 4;

/// The behaviour of the faulty replica, in addition to the messages in this module. Each one includes the
/// previous ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Tongue {
    /// It proposes a batch to some replicas and is silent afterwards.
    Silent,
    /// It votes for everything, to some replicas, and its VIEW-CHANGEs contain no prepared batch.
    Forgetful,
    /// It also proposes different batches to different backups, and its VIEW-CHANGEs contain either of them.
    Forked,
}

/// What the batch A asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Wish {
    Nothing,
    /// An early checkpoint.
    Checkpoint,
    /// The same, as the last batch but one before the faulty replica is replaced. All have executed it at the beginning.
    CheckpointBeforeBoundary,
}

/// The last batch of the first members, after an order in batch 1.
const BOUNDARY: Sequence = Sequence(6);
const PERIOD: u64 = 2;

/// The possible events.
#[derive(Clone, Copy, Debug)]
struct Scope {
    /// The faulty replica.
    liar: ReplicaId,
    tongue: Tongue,
    wish: Wish,
    /// The last view that a replica can enter.
    views: u64,
    /// The replicas whose timers can expire once, as a bit set. The others leave a view after f+1 replicas
    /// have left it.
    may_leave: u32,
    /// The replicas that can crash once, as a bit set.
    may_crash: u32,
    /// Whether no transitions are omitted.
    in_full: bool,
}

impl Scope {
    /// The sequence number of the batches A, B and C.
    fn place(&self) -> Sequence {
        if self.wish == Wish::CheckpointBeforeBoundary { Sequence(BOUNDARY.0 - 1) } else { PLACE }
    }
}

/// All replicas, as a bit set.
const ALL: u32 = (1 << N) - 1;

/// A faulty primary sends different batches in view 0.
const ONE_VIEW: Scope = Scope {
    liar: ReplicaId(0),
    tongue: Tongue::Forked,
    wish: Wish::Nothing,
    views: 0,
    may_leave: 0,
    may_crash: 0,
    in_full: false,
};
/// The same, and a backup can crash.
const ONE_CRASH: Scope = Scope { may_crash: 0b0100, ..ONE_VIEW };
/// A faulty primary proposes a batch and omits it from its VIEW-CHANGE, and the next primary proposes another
/// one.
const TWO_VIEWS: Scope = Scope { tongue: Tongue::Forgetful, views: 1, may_leave: 0b1100, ..ONE_VIEW };

/// The maximum number of transitions in each scope by default.
const USUAL: usize = 200_000;

/// The state of the group, which consists of the states of the replicas. That of the faulty one is not used.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
struct Group([LocalId; N as usize]);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Step {
    replica: usize,
    input: Input,
}

struct Pbft {
    scope: Scope,
    configuration: Configuration,
    /// The messages of the faulty replica that don't depend on the state, and the requests of the clients.
    words: Messages,
    /// The messages that lead to the first state.
    prelude: Messages,
    /// The names of the batches.
    names: BTreeMap<Digest, &'static str>,
    table: Mutex<Table>,
}

struct Table {
    locals: Locals,
    /// The NEW-VIEWs of the faulty replica, by the VIEW-CHANGEs in them.
    forged: HashMap<Vec<MessageId>, Vec<MessageId>>,
    /// The CHECKPOINTs of the faulty replica, by the one that they confirm.
    confirmed: HashMap<MessageId, Vec<MessageId>>,
    /// The results that clients accept, by the replies.
    accepted: HashMap<Vec<MessageId>, BTreeSet<(Sequence, Bytes)>>,
}

impl Pbft {
    fn new(scope: Scope) -> Self {
        let mut setup = Setup::new(1, 4);
        setup.with_operator();
        let configuration = &mut setup.configuration;
        configuration.history = false;
        configuration.limits.checkpoint_period = PERIOD;
        configuration.limits.window = 4;
        configuration.limits.client_window = 8;
        let configuration = configuration.clone();
        let mut locals = Locals::new(configuration.clone(), Settings::default(), scope.may_crash);
        locals.has_checkpoints = scope.wish > Wish::Nothing;
        let version = |client| if client == 0 && scope.wish > Wish::Nothing { Batch::CHECKPOINT } else { 0 };
        let batches = [0, 1, 2].map(|client| words::batch(&configuration, ClientId(client), version(client)));
        let [a, b, c] = batches.each_ref().map(|batch| batch.digest(&configuration.scope()));
        let null = words::null().digest(&configuration.scope());
        let proposed: Vec<_> =
            batches.iter().zip([a, b]).take(if scope.tongue == Tongue::Forked { 2 } else { 1 }).collect();
        let liar = Liar { configuration: &configuration, me: scope.liar, place: scope.place() };
        let (mut words, mut prelude) = (Messages::default(), Messages::default());
        if scope.wish == Wish::CheckpointBeforeBoundary {
            let order = words::order(setup, scope.liar);
            for to in (0..N).map(ReplicaId).filter(|to| *to != scope.liar) {
                let null_batch = words::null();
                let proposed = [&order, &null_batch, &null_batch, &null_batch, &batches[0]];
                for (place, batch) in (1..).map(Sequence).zip(proposed) {
                    prelude
                        .insert(locals.name(1 << to.0, Liar { place, ..liar }.proposes(View(0), batch, to)));
                }
                let last = Liar { place: BOUNDARY, ..liar };
                let votes = [last.prepares(View(0), null, to), last.commits(View(0), null, to)];
                for message in votes.into_iter().chain([last.proposes(View(0), &null_batch, to)]) {
                    words.insert(locals.name(1 << to.0, message));
                }
            }
        }
        let first = ReplicaId(u32::from(scope.liar == ReplicaId(0)));
        for to in (0..N).map(ReplicaId).filter(|to| *to != scope.liar) {
            let mut say = |message| words.insert(locals.name(1 << to.0, message));
            for view in (0..=scope.views).map(View) {
                for (batch, digest) in proposed.iter().copied() {
                    // The first batch that the first backup receives is called A.
                    let in_full =
                        scope.in_full || scope.may_crash >> first.0 & 1 == 1 || scope.wish > Wish::Nothing;
                    let in_order = in_full || view > View(0) || to != first || digest == a;
                    if reduction::primary(view) == scope.liar && in_order {
                        say(liar.proposes(view, batch, to));
                    }
                    if scope.tongue > Tongue::Silent {
                        say(liar.prepares(view, digest, to));
                        say(liar.commits(view, digest, to));
                    }
                }
                if view == View(0) || scope.tongue == Tongue::Silent {
                    continue;
                }
                say(liar.prepares(view, c, to));
                say(liar.commits(view, c, to));
                say(liar.leaves(view, None, &[a, b]));
                // Only the primary of the view uses the content.
                if scope.tongue == Tongue::Forked && (scope.in_full || reduction::primary(view) == to) {
                    say(liar.leaves(view, Some((View(0), a)), &[a, b]));
                    say(liar.leaves(view, Some((View(0), b)), &[a, b]));
                }
            }
        }
        // Each correct primary receives a request. The first one receives that of the batch that a faulty
        // primary would propose.
        for view in (0..=scope.views).map(View) {
            let primary = reduction::primary(view);
            if primary != scope.liar {
                let client = ClientId(if view == View(0) { 0 } else { 2 });
                words.insert(locals.name(1 << primary.0, words::client(&configuration, client).1));
            }
        }
        let table =
            Table { locals, forged: HashMap::new(), confirmed: HashMap::new(), accepted: HashMap::new() };
        let names = BTreeMap::from([(a, "A"), (b, "B"), (c, "C"), (null, "null")]);
        Self { scope, configuration, words, prelude, names, table: Mutex::new(table) }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().expect("nobody panicked")
    }

    fn liar(&self) -> Liar<'_> {
        Liar { configuration: &self.configuration, me: self.scope.liar, place: self.scope.place() }
    }

    fn correct(&self) -> impl Iterator<Item = usize> + use<> {
        let liar = self.scope.liar.index();
        (0..N as usize).filter(move |index| *index != liar)
    }

    /// Returns all messages that were ever sent, which can arrive repeatedly at any time.
    fn network(&self, table: &mut Table, state: &Group) -> Messages {
        let mut network = self.words.clone();
        for replica in self.correct() {
            network.extend(&table.locals.facts(state.0[replica]).sent);
        }
        if self.scope.wish > Wish::Nothing {
            self.confirm(table, &mut network);
        }
        for view in (1..=self.scope.views).map(View) {
            if reduction::primary(view) == self.scope.liar {
                self.forge(table, &mut network, view);
            }
        }
        network
    }

    /// Adds a CHECKPOINT of the faulty replica for each one of a correct replica.
    fn confirm(&self, Table { locals, confirmed, .. }: &mut Table, network: &mut Messages) {
        for id in network.clone().iter() {
            let Message::Checkpoint(checkpoint) = locals.message(id).body.clone() else { continue };
            let named = confirmed.entry(id).or_insert_with(|| {
                let others = (0..N).map(ReplicaId).filter(|to| *to != self.scope.liar);
                others
                    .map(|to| locals.name(1 << to.0, self.liar().confirms(checkpoint.clone(), to)))
                    .collect()
            });
            named.iter().for_each(|id| network.insert(*id));
        }
    }

    /// Adds NEW-VIEWs of the faulty replica for each quorum of VIEW-CHANGEs.
    fn forge(&self, table: &mut Table, network: &mut Messages, view: View) {
        let Table { locals, forged, .. } = table;
        let mut of = vec![vec![None]; N as usize];
        for id in network.iter() {
            let message = locals.message(id);
            if let (Principal::Replica(sender), Message::ViewChange(it)) = (message.sender, &message.body)
                && it.view == view
                && !of[sender.index()].iter().flatten().any(|other| locals.message(*other) == message)
            {
                of[sender.index()].push(Some(id));
            }
        }
        let liar = self.liar();
        for choice in 0..of.iter().map(Vec::len).product::<usize>() {
            let mut rest = choice;
            let pick = of.iter().filter_map(|of| {
                let one = of[rest % of.len()];
                rest /= of.len();
                one
            });
            let set: Vec<MessageId> = pick.collect();
            if set.len() < 3 {
                continue;
            }
            let named = forged.entry(set).or_insert_with_key(|set| {
                let message =
                    liar.begins(view, set.iter().map(|id| view_change(locals.message(*id))).collect());
                let others = (0..N).filter(|to| *to != self.scope.liar.0);
                others.map(|to| locals.name(1 << to, message.clone())).collect()
            });
            named.iter().for_each(|id| network.insert(*id));
        }
    }

    /// Returns the results that clients may have accepted. They receive all replies, and the faulty replica
    /// confirms any of them.
    fn accepted(&self, table: &mut Table, state: &Group) -> BTreeSet<(Sequence, Bytes)> {
        let mut answers = Vec::new();
        for replica in self.correct() {
            answers.extend(table.locals.facts(state.0[replica]).answers.iter().copied());
        }
        if answers.len() < 2 {
            return BTreeSet::new();
        }
        let Table { locals, accepted, .. } = table;
        let accepted = accepted.entry(answers).or_insert_with_key(|answers| {
            let messages = answers.iter().map(|id| locals.message(*id));
            self.answer(&messages.collect::<Vec<_>>())
        });
        accepted.clone()
    }

    fn answer(&self, answers: &[&Unverified<Message>]) -> BTreeSet<(Sequence, Bytes)> {
        let liar = self.liar();
        let mut accepted = BTreeSet::new();
        for answer in answers {
            let Message::Reply(reply) = &answer.body else { continue };
            if reply.client == words::OPERATOR {
                continue;
            }
            let (mut client, _) = words::client(&self.configuration, reply.client);
            client.handle_message(Instant(0), liar.answers(reply.clone()));
            answers.iter().for_each(|answer| client.handle_message(Instant(0), (*answer).clone()));
            while let Some(action) = client.poll_action(Instant(0)) {
                if let ClientAction::Outcome(outcome) = action {
                    let result = outcome.result().cloned().unwrap_or_default();
                    accepted.insert((outcome.sequence, result));
                }
            }
        }
        accepted
    }

    /// Returns the past actions of the correct replicas.
    fn facts(&self, state: &Group) -> Vec<Facts> {
        let table = self.table();
        self.correct().map(|replica| table.locals.facts(state.0[replica]).clone()).collect()
    }

    fn any(&self, state: &Group, holds: impl Fn(&Facts) -> bool) -> bool {
        let table = self.table();
        self.correct().any(|replica| holds(table.locals.facts(state.0[replica])))
    }

    fn all(&self, state: &Group, holds: impl Fn(&Facts) -> bool) -> bool {
        !self.any(state, |facts| !holds(facts))
    }

    fn describe(&self, locals: &Locals, message: MessageId) -> String {
        let message = locals.message(message);
        let name = |digest: &Digest| self.names.get(digest).copied().unwrap_or("?");
        let what = match &message.body {
            Message::PrePrepare(it) => {
                let digest = it.batch.digest(&self.configuration.scope());
                format!("PRE-PREPARE v={} n={} {}", it.view, it.sequence, name(&digest))
            }
            Message::Prepare(it) => format!("PREPARE v={} n={} {}", it.view, it.sequence, name(&it.digest)),
            Message::Commit(it) => format!("COMMIT v={} n={} {}", it.view, it.sequence, name(&it.digest)),
            Message::ViewChange(it) => {
                let claims = |claims: &[quorate_pbft::message::Claim]| {
                    claims.iter().map(|claim| name(&claim.digest)).collect::<Vec<_>>().join(" ")
                };
                let (p, q) = (claims(&it.prepared), claims(&it.pre_prepared));
                format!("VIEW-CHANGE v={} P=[{p}] Q=[{q}]", it.view)
            }
            Message::NewView(it) => {
                let senders = it.view_changes.iter().map(|one| format!("{:?}", one.sender));
                format!("NEW-VIEW v={} of {}", it.view, senders.collect::<Vec<_>>().join(", "))
            }
            other => format!("{:?}", other.kind()),
        };
        format!("{what} from {:?}", message.sender)
    }
}

fn view_change(message: &Unverified<Message>) -> Unverified<ViewChange> {
    let Unverified { sender, body, bytes, proof } = message.clone();
    let Message::ViewChange(body) = body else { unreachable!("chosen as one") };
    Unverified { sender, body, bytes, proof }
}

impl Model for Pbft {
    type State = Group;
    type Action = Step;

    fn init_states(&self) -> Vec<Group> {
        let mut table = self.table();
        let locals = &mut table.locals;
        let mut state =
            Group(std::array::from_fn(|index| locals.begin(ReplicaId(u32::try_from(index).expect("few")))));
        let mut network = self.prelude.clone();
        let is_early = |message: &Unverified<Message>| matches!(&message.body, Message::Checkpoint(it) if it.sequence == self.scope.place());
        loop {
            let before = state;
            for replica in self.correct() {
                let local = &mut state.0[replica];
                if let Some(first) =
                    locals.hearable(*local, &network, |_, message| !is_early(message)).first()
                {
                    *local = locals.step(*local, Input::Hear(*first));
                }
                network.extend(&locals.facts(*local).sent);
            }
            if state == before || self.scope.place() == PLACE {
                return vec![before];
            }
        }
    }

    fn actions(&self, state: &Group, actions: &mut Vec<Step>) {
        let table = &mut *self.table();
        let network = self.network(table, state);
        let locals = &mut table.locals;
        for replica in self.correct() {
            let (me, local) = (ReplicaId(u32::try_from(replica).expect("few")), state.0[replica]);
            let facts = locals.facts(local);
            let (crashes, unsafe_records) = (facts.crashes, facts.unsafe_records);
            let in_time = self.scope.may_leave >> replica & 1 == 1
                && facts.timeouts == 0
                && facts.view.0 < self.scope.views;
            let may_leave = in_time && locals.step(local, Input::Timeout) != local;
            let heard = locals.hearable(local, &network, |facts, message| {
                self.scope.in_full || Ear { me, facts, may_leave }.wants(message)
            });
            let with_message = |id: &MessageId| (*id, locals.message(*id));
            // A replica that crashed may not have the batch that it voted for, so it could miss a vote of the
            // faulty replica.
            if !self.scope.in_full && crashes == 0 {
                let of_liar =
                    |id: &&MessageId| reduction::is_vote_of(self.scope.liar, me, with_message(id).1);
                if let Some(vote) = heard.iter().find(of_liar) {
                    actions.clear();
                    return actions.push(Step { replica, input: Input::Hear(*vote) });
                }
            }
            let heard = match self.scope.in_full {
                true => heard,
                false => reduction::first_votes(heard.iter().map(with_message)),
            };
            actions.extend(heard.into_iter().map(|id| Step { replica, input: Input::Hear(id) }));
            if unsafe_records > 0 {
                actions.push(Step { replica, input: Input::Sync });
            }
            if may_leave {
                actions.push(Step { replica, input: Input::Timeout });
            }
            if self.scope.may_crash >> replica & 1 == 1 && crashes == 0 {
                let kept = 0..=unsafe_records;
                actions.extend(kept.map(|kept| Step { replica, input: Input::Crash(kept) }));
            }
        }
    }

    fn next_state(&self, last: &Group, Step { replica, input }: Step) -> Option<Group> {
        let mut next = *last;
        next.0[replica] = self.table().locals.step(last.0[replica], input);
        (next != *last).then_some(next)
    }

    fn format_action(&self, Step { replica, input }: &Step) -> String {
        match input {
            Input::Hear(message) => {
                format!("{replica} hears {}", self.describe(&self.table().locals, *message))
            }
            Input::Sync => format!("{replica}'s disk has synced"),
            Input::Timeout => format!("{replica}'s timer runs out"),
            Input::Crash(kept) => format!("{replica} crashes and comes back, {kept} records more than safe"),
        }
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::always("correct replicas agree", |model: &Self, state| {
                let facts = model.facts(state);
                let mut committed: BTreeMap<_, BTreeSet<&Digest>> = BTreeMap::new();
                let mut executed: BTreeMap<_, BTreeSet<&Bytes>> = BTreeMap::new();
                for facts in &facts {
                    for (place, batches) in &facts.committed {
                        committed.entry(place).or_default().extend(batches.iter().map(|(_, batch)| batch));
                    }
                    for (place, operations) in &facts.executed {
                        executed.entry(place).or_default().extend(operations);
                    }
                }
                committed.values().all(|batches| batches.len() == 1)
                    && executed.values().all(|operations| operations.len() == 1)
            }),
            Property::always("only what a client wanted is executed", |model, state| {
                model.all(state, |facts| {
                    let wanted = |operation: &Bytes| {
                        operation.is_empty() || OPERATIONS.iter().any(|wanted| wanted.as_bytes() == operation)
                    };
                    facts.executed.values().flatten().all(wanted)
                })
            }),
            Property::always("what a client accepted stays", |model, state| {
                let accepted = model.accepted(&mut model.table(), state);
                accepted.iter().all(|(place, result)| {
                    let agrees = |facts: &Facts| {
                        facts
                            .executed
                            .get(place)
                            .is_none_or(|here| here.iter().all(|operation| operation == result))
                    };
                    model.all(state, agrees)
                })
            }),
            Property::always("nobody correct is accused", |model, state| {
                model.all(state, |facts| facts.accused.iter().all(|culprit| *culprit == model.scope.liar))
            }),
            Property::sometimes("a batch is committed", |model, state| {
                model.any(state, |facts| facts.committed.contains_key(&model.scope.place()))
            }),
            Property::sometimes("a client accepts an answer", |model, state| {
                !model.accepted(&mut model.table(), state).is_empty()
            }),
        ];
        if self.scope.wish > Wish::Nothing {
            properties.extend(checkpoints::properties(&self.scope));
        }
        if self.scope.views > 0 {
            properties.push(Property::sometimes("what was prepared is kept", |model, state| {
                model.any(state, |facts| {
                    facts.committed.get(&PLACE).into_iter().flatten().any(|(view, batch)| {
                        let before = (PLACE, View(0), *batch);
                        *view == Some(View(1)) && facts.prepared.contains(&before)
                    })
                })
            }));
        }
        // A time-out moves a replica's clock so far that it accepts a new batch only with the vote of the faulty one.
        if self.scope.views > 0 && self.scope.tongue > Tongue::Silent {
            properties.push(Property::sometimes("the next primary orders something else", |model, state| {
                let of = |batch: &Digest| model.names.get(batch).copied();
                model.any(state, |facts| {
                    facts.committed.values().flatten().any(|(_, batch)| of(batch) == Some("C"))
                })
            }));
        }
        if self.scope.may_crash > 0 {
            properties.push(Property::sometimes("who crashed commits", |model, state| {
                model.any(state, |facts| facts.crashes > 0 && facts.committed.contains_key(&PLACE))
            }));
        }
        properties
    }
}

/// Explores a scope breadth-first, up to a number of transitions. Fails if something happens that must not.
/// Fails, too, if something never happens that should be possible, except in the beginning of a large scope.
fn holds(scope: Scope, transitions_max: usize) {
    let end = HasDiscoveries::AnyFailures;
    let search = Pbft::new(scope).checker().finish_when(end).target_state_count(transitions_max);
    let checker = search.spawn_bfs().join();
    println!(
        "{scope:?}: {} transitions, {} states, {} states of replicas, {} steps deep",
        checker.state_count(),
        checker.unique_state_count(),
        checker.model().table().locals.len(),
        checker.max_depth(),
    );
    let (found, is_whole) = (checker.discoveries(), checker.state_count() < transitions_max);
    for Property { name, expectation, .. } in checker.model().properties() {
        match (expectation, found.get(name)) {
            (Expectation::Sometimes, None) if is_whole || transitions_max == USUAL => {
                panic!("never happened: {name}");
            }
            (Expectation::Always, Some(path)) => {
                let steps = path.clone().into_actions().into_iter();
                let steps: Vec<_> = steps.map(|step| checker.model().format_action(&step)).collect();
                panic!("not so: {name}\n{}", steps.join("\n"));
            }
            _ => {}
        }
    }
}

#[test]
#[ignore = "slow: tests/all slow"]
fn an_equivocating_primary_cannot_violate_agreement() {
    holds(ONE_VIEW, USUAL);
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_replica_restored_from_its_journal_does_not_contradict_itself() {
    holds(ONE_CRASH, USUAL);
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn a_prepared_batch_is_kept_after_the_primary_fails() {
    holds(TWO_VIEWS, USUAL);
}

#[test]
#[ignore = "slow: tests/all slow"]
fn an_equivocating_primary_cannot_make_replicas_take_different_checkpoints() {
    holds(Scope { wish: Wish::Checkpoint, ..ONE_VIEW }, USUAL);
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn an_early_checkpoint_is_kept_after_the_primary_fails() {
    holds(Scope { wish: Wish::Checkpoint, tongue: Tongue::Silent, ..TWO_VIEWS }, USUAL);
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn an_early_checkpoint_does_not_move_a_change_of_members() {
    holds(Scope { wish: Wish::CheckpointBeforeBoundary, tongue: Tongue::Forgetful, ..ONE_VIEW }, USUAL);
}

/// Explores only the beginning of each scope by default.
#[test]
#[ignore = "slow: tests/all slow"]
fn large_scopes() {
    let given = std::env::var("PBFT_STATES").ok().and_then(|given| given.parse().ok());
    let transitions_max = given.unwrap_or(2_000);
    for scope in [
        Scope { in_full: true, ..ONE_VIEW },
        Scope { wish: Wish::Checkpoint, ..TWO_VIEWS },
        Scope { tongue: Tongue::Silent, may_leave: ALL, ..TWO_VIEWS },
        Scope { may_leave: ALL, ..TWO_VIEWS },
        Scope { tongue: Tongue::Forked, may_leave: ALL, ..TWO_VIEWS },
        Scope { tongue: Tongue::Forked, may_leave: ALL, liar: ReplicaId(1), ..TWO_VIEWS },
    ] {
        holds(scope, transitions_max);
    }
}
