//! Runs of the simulator, with all that each replica and client has received.

use std::{collections::HashSet, sync::OnceLock, time::Duration};

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Configuration, Context, Instant, NotReadOnly, Options, ReplicaId, Service, State,
    crypto::{Principal, PublicKey, TAG_BYTES},
    membership::{Reconfigure, Roster},
    message::{Message, Unverified, wire},
    sim::{Cluster, Setup},
};

/// The client that is correct.
pub const CLIENT: ClientId = ClientId(0);
pub(crate) const REMARK: &[u8] = b"a remark";

/// The group of all stories. Its service permits any change of members, so that orders need no signature.
pub fn setup() -> &'static Setup {
    static MADE: OnceLock<Setup> = OnceLock::new();
    MADE.get_or_init(|| {
        let mut setup = Setup { sync: Default::default(), ..Setup::new(1, 2) };
        setup.configuration.operator = Some(PublicKey::NOBODY);
        (setup.configuration.limits.checkpoint_period, setup.configuration.limits.window) = (2, 4);
        setup.settings.snapshot_bytes_min = 1;
        setup.client_settings.inline_bytes_max = 32;
        setup
    })
}

/// Stores the beginning of each operation, and answers with all of it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Echo;

impl Service for Echo {
    fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
        state.write(operation.len() as u64 % 64, &operation[..operation.len().min(64)]);
        Bytes::copy_from_slice(operation)
    }

    fn execute_with_remark(&self, context: &Context, operation: &[u8], state: &mut State) -> (Bytes, Bytes) {
        (
            self.execute(context, operation, state),
            if operation.len() > 32 { REMARK.into() } else { Bytes::new() },
        )
    }

    fn read(&self, _: &Context, operation: &[u8], _: &State) -> Result<Bytes, NotReadOnly> {
        operation.starts_with(b"read").then(|| Bytes::copy_from_slice(operation)).ok_or(NotReadOnly)
    }

    fn permits(&self, _: &Context, _: &Configuration, _: &Configuration, _: &State) -> bool {
        true
    }
}

/// What the correct client is asked to do.
#[derive(Debug)]
pub(crate) enum Call {
    Operation(Bytes, Options),
    Order(Reconfigure),
}

/// A recorded run.
#[derive(Debug, Default)]
pub struct Story {
    /// The messages with their times and receivers.
    pub messages: Vec<(Instant, Principal, Unverified<Message>)>,
    pub(crate) calls: Vec<(Instant, Call)>,
    /// All pieces of the messages that are as long as a MAC.
    pieces: HashSet<[u8; TAG_BYTES]>,
}

impl Story {
    /// Whether somebody has sent this signature or these MACs.
    pub(crate) fn has_proof(&self, proof: &[u8]) -> bool {
        proof.as_chunks().0.iter().all(|tag| self.pieces.contains(tag))
    }

    /// What a replica or client has received.
    pub fn received_by(&self, who: Principal) -> Vec<(Instant, &Unverified<Message>)> {
        self.messages.iter().filter(|(_, to, _)| *to == who).map(|(at, _, message)| (*at, message)).collect()
    }
}

struct Recorder {
    cluster: Cluster<Echo>,
    story: Story,
}

fn record(plot: fn(&mut Recorder)) -> Story {
    let mut recorder = Recorder { cluster: Cluster::new(setup().clone(), Echo), story: Story::default() };
    plot(&mut recorder);
    recorder.run_until(|cluster| {
        let executed = cluster.replica_ids().filter_map(|id| Some(cluster.replica(id)?.executed()));
        executed.collect::<HashSet<_>>().len() == 1
    });
    recorder.story
}

impl Recorder {
    /// Also delivers the messages that are on their way then.
    fn run_until(&mut self, is_done: impl Fn(&Cluster<Echo>) -> bool) {
        while !is_done(&self.cluster) || self.cluster.next_delivery().is_some() {
            if let Some(delivery) = self.cluster.next_delivery() {
                self.story.pieces.extend(wire::encode(&delivery.2).array_windows());
                self.story.messages.push(delivery);
            }
            self.cluster.step();
            assert_eq!(self.cluster.violation(), None);
            assert!(self.cluster.now() < Instant(0) + Duration::from_secs(10), "the story does not end");
        }
    }

    fn call(&mut self, operation: &'static str, options: Options) {
        self.story.calls.push((self.cluster.now(), Call::Operation(operation.into(), options)));
        self.cluster.submit(CLIENT, operation.into(), options).expect("the window has room");
        self.run_until(|cluster| cluster.client(CLIENT).in_flight() == 0);
    }

    fn write(&mut self, operation: &'static str) {
        self.call(operation, Options::default());
    }

    fn add_learners(&mut self) {
        let mut roster = Roster::of(&setup().configuration);
        roster.replicas = Setup::new(2, 0).configuration.replicas;
        let order = roster.proposal(&setup().configuration).ok().flatten().expect("the group can grow");
        self.cluster.submit_reconfigure(CLIENT, &order).expect("the window has room");
        self.story.calls.push((self.cluster.now(), Call::Order(order)));
        self.run_until(|cluster| cluster.client(CLIENT).configuration().number == 1);
    }

    /// The last replica does not hear these.
    fn deafen(&mut self, senders: std::ops::Range<u32>) {
        senders.for_each(|from| self.cluster.cut(Principal::Replica(ReplicaId(from)), LAST));
    }
}

const LAST: Principal = Principal::Replica(ReplicaId(3));

/// Operations of every kind, and a client with a wrong MAC.
fn calm(recorder: &mut Recorder) {
    recorder.call("with a receipt", Options { receipt: true, ..Options::default() });
    recorder.write("so long that it travels beside its request");
    recorder.cluster.spoil_tags(ClientId(1), &[Principal::Replica(ReplicaId(2))]);
    recorder.cluster.submit(ClientId(1), "doubted".into(), Options::default()).expect("the window has room");
    recorder.write("plain");
    // A read that has to be ordered takes the next timestamp, so it comes last.
    recorder.call("read", Options { read_only: true, ..Options::default() });
}

/// The primary crashes, and the next view adopts a batch that the last replica lacks.
fn failover(recorder: &mut Recorder) {
    ["1", "22"].into_iter().for_each(|operation| recorder.write(operation));
    recorder.deafen(0..3);
    recorder.write("333");
    recorder.cluster.crash(ReplicaId(0));
    recorder.cluster.mend();
    recorder.write("4444");
}

/// The last replica falls behind, and fetches the state.
fn transfer(recorder: &mut Recorder) {
    recorder.deafen(0..3);
    ["1", "22", "333", "4444", "in another partition", "6"].into_iter().for_each(|it| recorder.write(it));
    recorder.cluster.mend();
    recorder.write("7");
}

/// The group adds learners, of which the last replica hears only afterwards.
fn succession(recorder: &mut Recorder) {
    recorder.deafen(0..3);
    recorder.add_learners();
    recorder.cluster.mend();
    recorder.write("1");
}

/// All stories.
pub fn stories() -> &'static [Story; 4] {
    static MADE: OnceLock<[Story; 4]> = OnceLock::new();
    MADE.get_or_init(|| [calm, failover, transfer, succession].map(record))
}
