//! A new field and a new command, one replica at a time.

use quorate_pbft::{Context, machine::Upgrade};
use serde::{Deserialize, Serialize};

use super::*;

#[derive(Default, Serialize, Deserialize)]
struct Former<const STEP: u64 = 1, const VERSION: u32 = 0>(u64);

#[derive(Serialize, Deserialize)]
enum FormerCommand {
    Add(String),
}

impl<const STEP: u64, const VERSION: u32> Machine for Former<STEP, VERSION> {
    const VERSION: u32 = VERSION;
    type Command = FormerCommand;
    type Query = ();
    type Reply = u64;

    fn apply(&mut self, _: &Context, _: FormerCommand) -> u64 {
        self.0 += STEP;
        self.0
    }

    fn query(&self, (): ()) -> u64 {
        self.0
    }
}

#[derive(Default, Serialize, Deserialize)]
struct Next {
    count: u64,
    step: u64,
}

#[derive(Serialize, Deserialize)]
enum Command {
    Step(u64),
    Add(String),
}

impl Machine for Next {
    type Command = Command;
    type Query = ();
    type Reply = u64;
    const VERSION: u32 = 1;

    fn upgrade() -> Option<Upgrade<Self>> {
        Some(Upgrade::new(|Former(count): Former| Self { count, step: 1 }))
    }

    fn apply(&mut self, _: &Context, command: Command) -> u64 {
        match command {
            Command::Step(step) => self.step = step,
            Command::Add(_) => self.count += self.step,
        }
        self.count
    }

    fn query(&self, (): ()) -> u64 {
        self.count
    }
}

#[tokio::test]
async fn both_builds_write_the_same_snapshots_until_the_group_switches() {
    let home = Home::new();
    let replicas = home.start_all::<Former>().await;
    let former = Client::<Former>::connect(home.file(), home.path("app")).await.unwrap();
    let next = Client::<Next>::connect(home.file(), home.path("app")).await.unwrap();
    let mut upgraded = Vec::new();
    let mut counts = 1..;
    for (name, replica) in NAMES.into_iter().zip(replicas) {
        for count in counts.by_ref().take(10) {
            assert_eq!(next.call(Command::Add("x".repeat(2000))).await.unwrap(), count);
        }
        if upgraded.len() < 3 {
            fails_with(next.call(Command::Step(5)).await, "can't decode the request");
        }
        replica.shutdown().await.unwrap();
        fails_with(home.start::<Bank>(name).await, "without a new `VERSION`: `state: struct` is new");
        upgraded.push(home.start::<Next>(name).await.unwrap());
        soon(upgraded.last().unwrap().ready()).await.unwrap();
    }
    soon(async { while next.call(Command::Step(5)).await.is_err() {} }).await;
    assert_eq!(former.call(FormerCommand::Add(String::new())).await.unwrap(), 45);
    assert_eq!(next.snapshot().await.unwrap().0.step, 5);
    for replica in &upgraded {
        assert_eq!(replica.handle().status().borrow().evidence[..], []);
    }
}

#[tokio::test]
async fn a_change_without_a_version_or_an_upgrade_alters_no_past_result() {
    let home = Home::new();
    let mut replicas = Vec::new();
    for name in ["a", "b", "c"] {
        replicas.push(home.start::<Former>(name).await.unwrap());
    }
    fails_with(home.start::<Bank>("d").await, "compared with the other replicas");
    let client = Client::<Former<2>>::connect(home.file(), home.path("app")).await.unwrap();
    assert_eq!(client.call(FormerCommand::Add(String::new())).await.unwrap(), 1);
    for replica in replicas {
        replica.shutdown().await.unwrap();
    }
    fails_with(home.start::<Bank>("a").await, "types-0.txt");
    fails_with(home.start::<Former<1, 1>>("a").await, "has no `upgrade`");
    fails_with(
        soon(async { home.start::<Former<2>>("a").await?.stopped().await }).await,
        "entry 0 has another result",
    );

    let _replicas = home.start_all::<Former>().await;
    fails_with(client.snapshot().await, "another reply");
    home.operator().await.backup(home.path("backup")).await.unwrap();
    let restored = Home::with(|plan| plan.restore(home.path("backup")));
    fails_with(restored.start::<Former<2>>("a").await, "another reply");
    assert_eq!(restored.start::<Former>("a").await.unwrap().inspect(|former| former.0).await.unwrap(), 1);
}
