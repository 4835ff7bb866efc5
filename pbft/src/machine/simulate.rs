//! Tests a machine in the simulator.

use std::{
    fmt::Debug,
    ops::{Range, RangeInclusive},
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    time::Duration,
};

use bytes::{Buf as _, Bytes};

use super::{
    Machine, Replicated,
    codec::{REPLY, decode, encode},
    replicated::sound,
};
use crate::{
    client::{Options, Outcome},
    group::{ClientId, ReplicaId, Sequence},
    service::{Context, Service, State},
    sim::{Cluster, Random, Setup, Weather},
};

const COMMANDS: u64 = 120;
const CLIENTS: u32 = 3;
/// After this much virtual time without an answer, the replicas that have crashed come back.
const OUTAGE: Duration = Duration::from_secs(1);
const PATIENCE: Duration = Duration::from_secs(600);

/// Tests a machine in a simulated group, in which one replica lies, the others crash, and the network loses messages.
///
/// For each seed, it submits 120 commands that `command` draws, and passes the state after each of them to `check`, where you
/// assert your invariants. It compares the group's replies with those of a struct that is never serialised. Only the newest
/// version of the machine runs. The same seed gives the same run.
///
/// # Panics
/// When a command panics, the machine is not deterministic, or serialising it loses something. It prints the seed and the command.
pub fn simulate<M: Machine<Command: Debug>>(
    seeds: Range<u64>,
    mut command: impl FnMut(&mut Random) -> M::Command,
    mut check: impl FnMut(&M),
) {
    let service = sound(Replicated::<M>::new());
    for seed in seeds {
        let mut run = Run::new(seed, service.clone());
        let mut random = Random::new(!seed);
        for number in 0..COMMANDS {
            let command = command(&mut random);
            if let Err(panic) = catch_unwind(AssertUnwindSafe(|| check(run.step(number, &command)))) {
                eprintln!("seed {seed} has failed at command {number}: {command:?}");
                resume_unwind(panic);
            }
        }
    }
}

/// Skips the number that makes each operation unique, and puts the agreed time before each result.
#[derive(Clone)]
struct Numbered<S>(S);

impl<S: Service> Service for Numbered<S> {
    fn versions(&self) -> RangeInclusive<u32> {
        let newest = *self.0.versions().end();
        newest..=newest
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        let result = self.0.execute(context, operation.get(8..).unwrap_or_default(), state);
        [&context.time.to_be_bytes(), &result[..]].concat().into()
    }
}

struct Run<M> {
    cluster: Cluster<Numbered<Replicated<M>>>,
    random: Random,
    /// The struct that is never serialised, and the context of its last command.
    plain: M,
    context: Context,
}

/// The encoded result and state after a command.
fn effect<M: Machine>(machine: &mut M, context: &Context, command: &[u8]) -> (Vec<u8>, Vec<u8>) {
    let reply = machine.apply(context, sound(decode(command)));
    (sound(encode(&[REPLY], &reply)), sound(encode(&[], machine)))
}

impl<M: Machine> Run<M> {
    fn new(seed: u64, service: Replicated<M>) -> Self {
        let weather =
            Weather { delay_max: Duration::from_millis(5), loss: 10, duplication: 10, ..Weather::calm() };
        let mut setup = Setup { seed, weather, ..Setup::new(1, CLIENTS) };
        setup.configuration.limits.checkpoint_period = 8; // so that a short outage needs a state transfer
        setup.configuration.limits.window = 16;
        let context = Context {
            client: ClientId(0),
            time: setup.settings.unix_at_zero,
            sequence: Sequence(1),
            version: M::VERSION,
        };
        let mut random = Random::new(seed);
        let mut cluster = Cluster::new(setup, Numbered(service));
        cluster.corrupt(ReplicaId(random.below_u32(4)));
        Self { cluster, random, plain: M::default(), context }
    }

    fn step(&mut self, number: u64, command: &M::Command) -> &M {
        let operation = sound(Replicated::<M>::command(command));
        let before = sound(encode(&[], &self.plain));
        let on_copy = |context: &Context| effect::<M>(&mut sound(decode(&before)), context, &operation[1..]);
        self.context.client = ClientId(self.random.below_u32(CLIENTS));
        self.cause_fault();
        let outcome = self.submit([&number.to_be_bytes(), &operation[..]].concat().into());
        let mut result = outcome.as_ref().and_then(Outcome::result).cloned();
        if let (Some(outcome), Some(result)) = (outcome, &mut result) {
            self.context = Context { time: result.get_u64(), sequence: outcome.sequence, ..self.context };
        }

        let expected = effect(&mut self.plain, &self.context, &operation[1..]);
        assert!(
            on_copy(&self.context) == expected && self.cluster.violation().is_none(),
            "the machine is not deterministic: this command has another effect on a copy of the state; \
             look for a HashMap, a HashSet, a clock, a random number, or a field that serde skips{}",
            self.cluster.violation().map(|violation| format!(" ({violation})")).unwrap_or_default()
        );
        assert_eq!(
            result,
            Some(expected.0.into()),
            "the group's result differs from that of a single struct"
        );
        &self.plain
    }

    fn cause_fault(&mut self) {
        let victim = ReplicaId(self.random.below_u32(4));
        match self.random.below(30) {
            0 | 1 if self.cluster.is_correct(victim) && self.cluster.replica(victim).is_some() => {
                self.cluster.crash(victim)
            }
            2 => self.restart_crashed(),
            _ => {}
        }
    }

    fn restart_crashed(&mut self) {
        for replica in self.cluster.replica_ids() {
            if self.cluster.replica(replica).is_none() {
                self.cluster.restart(replica);
            }
        }
    }

    fn submit(&mut self, operation: Bytes) -> Option<Outcome> {
        let began = self.cluster.now();
        if let Err(refused) = self.cluster.submit(self.context.client, operation, Options::default()) {
            panic!("{refused}");
        }
        while self.cluster.now().since(began) < PATIENCE
            && self.cluster.violation().is_none()
            && self.cluster.step()
        {
            if let Some((_, outcome)) = self.cluster.take_outcomes().pop() {
                return Some(outcome);
            }
            if self.cluster.now().since(began) > OUTAGE {
                self.restart_crashed();
            }
        }
        None
    }
}
