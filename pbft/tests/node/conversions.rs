//! An upgrade whose conversion panics, and a mended build with the same version.

use quorate_pbft::{
    Context, ReplicaId,
    crypto::Principal,
    machine::{Replicated, Upgrade},
    message::Message,
    runtime::{ReplicaDetails, Twist},
};
use serde::{Deserialize, Serialize};

use super::*;

/// Counts its commands, and replies with its version and the count.
#[derive(Default, Serialize, Deserialize)]
struct Former(u64);

impl Machine for Former {
    type Command = ();
    type Query = ();
    type Reply = (u32, u64);

    fn apply(&mut self, context: &Context, (): ()) -> (u32, u64) {
        self.0 += 1;
        (context.version, self.0)
    }

    fn query(&self, (): ()) -> (u32, u64) {
        unreachable!()
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Next<const PANICS_FROM: u64>(Former);

type Broken = Next<2>;
type Mended = Next<{ u64::MAX }>;

impl<const PANICS_FROM: u64> Machine for Next<PANICS_FROM> {
    const VERSION: u32 = 1;
    type Command = ();
    type Query = ();
    type Reply = (u32, u64);

    fn upgrade() -> Option<Upgrade<Self>> {
        Some(Upgrade::new(
            |former: Former| if former.0 < PANICS_FROM { Self(former) } else { panic!("it is broken") },
        ))
    }

    fn apply(&mut self, context: &Context, (): ()) -> (u32, u64) {
        self.0.apply(context, ())
    }

    fn query(&self, (): ()) -> (u32, u64) {
        unreachable!()
    }
}

struct Rollout {
    home: Home,
    /// With their names. The first primary comes first.
    replicas: Vec<(&'static str, Option<Replica<()>>)>,
    client: Client<Former>,
    count: u64,
    /// Replicas that start from now on send no COMMIT to this one.
    deaf: Option<Principal>,
}

async fn start<M: Machine>(home: &Home, name: &str, deaf: Option<Principal>) -> Result<Replica<()>, Error> {
    let twist = Twist(Box::new(move |_, to, message| {
        (Some(to) != deaf || !matches!(message.body, Message::Commit(_))).then_some(message)
    }));
    Replica::start_service(home.file(), home.path(name), Replicated::<M>::new().unwrap(), |setup| {
        setup.twist = Some(twist)
    })
    .await
}

impl Rollout {
    /// A group with the former build and the count 1.
    async fn new() -> Self {
        let home = Home::new();
        let mut replicas = Vec::new();
        for name in NAMES {
            replicas.push((name, Some(start::<Former>(&home, name, None).await.unwrap())));
        }
        let client = Client::connect(home.file(), home.path("app")).await.unwrap();
        let mut group = Self { home, replicas, client, count: 0, deaf: None };
        group.call().await;
        let primary = group.replica(0).handle().status().borrow().primary;
        group.replicas.swap(0, primary.index());
        group
    }

    fn replica(&self, index: usize) -> &Replica<()> {
        self.replicas[index].1.as_ref().unwrap()
    }

    /// Returns the version.
    async fn call(&mut self) -> u32 {
        let (version, count) = self.client.call(()).await.unwrap();
        self.count += 1;
        assert_eq!(count, self.count);
        version
    }

    async fn settle(&self) {
        for index in 0..4 {
            soon(self.replica(index).state().await.unwrap().wait_for(|state| state.position == self.count))
                .await
                .unwrap();
        }
    }

    async fn restart<M: Machine>(&mut self, index: usize) -> Result<(), Error> {
        let (name, replica) = &mut self.replicas[index];
        if let Some(replica) = replica.take() {
            replica.shutdown().await.unwrap();
        }
        soon(replica.insert(start::<M>(&self.home, name, self.deaf).await?).ready()).await
    }

    async fn deploy<M: Machine>(&mut self, indices: std::ops::Range<usize>) {
        self.settle().await;
        for index in indices {
            self.restart::<M>(index).await.unwrap();
        }
    }

    async fn shows(&self, index: usize, is_so: fn(&ReplicaDetails) -> bool) {
        soon(self.replica(index).handle().details().wait_for(is_so)).await.unwrap();
    }

    /// All four have the new version and the same log.
    async fn has_switched(&mut self) {
        soon(async { while self.call().await == 0 {} }).await;
        self.settle().await;
        let mut logs = Vec::new();
        for index in 0..4 {
            assert_eq!(self.replica(index).handle().status().borrow().evidence[..], []);
            logs.push(soon(self.replica(index).follow(self.count - 1).next()).await.unwrap());
        }
        assert!(logs.iter().all(|log| *log == logs[0]));
    }
}

#[tokio::test]
async fn a_conversion_that_panics_at_the_start_is_not_offered() {
    let mut group = Rollout::new().await;
    group.call().await;
    group.deploy::<Broken>(0..4).await;
    for index in 0..4 {
        group.shows(index, |details| details.failing_version == Some(1)).await;
    }
    group.deploy::<Mended>(0..2).await;
    for _ in 0..20 {
        assert_eq!(group.call().await, 0);
    }
    group.deploy::<Mended>(2..4).await;
    group.has_switched().await;
}

#[tokio::test]
async fn broken_builds_wait_when_mended_ones_have_switched() {
    let mut group = Rollout::new().await;
    group.deploy::<Broken>(0..2).await;
    group.call().await;
    group.deploy::<Mended>(2..4).await;
    let client = group.client.clone();
    let switching = tokio::spawn(async move {
        loop {
            if let (1, count) = client.call(()).await.unwrap() {
                return count;
            }
        }
    });
    for index in 0..2 {
        group.shows(index, |details| details.missing_version == Some(1)).await;
    }
    fails_with(group.restart::<Broken>(0).await, "version 1, but its migration panics");
    for index in 0..2 {
        group.restart::<Mended>(index).await.unwrap();
    }
    group.count = soon(switching).await.unwrap();
    group.has_switched().await;
}

#[tokio::test]
async fn a_group_goes_on_when_the_conversion_panics_on_a_quorum_at_the_switch() {
    let mut group = Rollout::new().await;
    let last = (0..).map(ReplicaId).zip(NAMES).find(|(_, name)| *name == group.replicas[3].0);
    group.deaf = last.map(|(id, _)| Principal::Replica(id));
    // Without the primary, they do not switch yet.
    group.deploy::<Broken>(1..4).await;
    group.deaf = None;
    group.call().await;
    group.replicas[0].1.take().unwrap().shutdown().await.unwrap();
    while group.replica(1).handle().details().borrow().failing_version.is_none() {
        assert_eq!(group.call().await, 0);
    }
    assert_eq!(group.call().await, 0);
    group.restart::<Former>(0).await.unwrap();
    group.deploy::<Mended>(0..4).await;
    group.has_switched().await;
}
