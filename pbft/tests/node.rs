//! Tests groups that run from a group file, on loopback.
#![allow(clippy::unwrap_used, reason = "helpers of tests fail by panicking, as tests do")]

mod conversions;
mod files;
mod following;
mod liars;
#[path = "../examples/bank/logic.rs"]
pub(crate) mod logic;
#[path = "../examples/sqlite/mirror.rs"]
mod mirror;
mod operating;
mod processes;
mod provider;
mod sharing;
mod upgrades;

use std::{
    fs,
    net::TcpListener,
    path::PathBuf,
    sync::{
        LazyLock,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

use quorate_pbft::{
    Entry, Limits,
    machine::Machine,
    node::{Client, Error, Follower, Operator, Plan, Replica, Role, create_key},
};
use tempfile::TempDir;

use self::logic::{Bank, Deposit};

const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// The files of keys that all tests use, because generating them is slow.
static KEYS: LazyLock<Vec<(PathBuf, Vec<u8>)>> = LazyLock::new(|| {
    let home = tempfile::tempdir().unwrap();
    let folders = NAMES.iter().chain(&["operator", "app", "single"]).map(|name| home.path().join(name));
    let files = folders
        .inspect(|folder| drop(create_key(folder).unwrap()))
        .flat_map(|folder| fs::read_dir(folder).unwrap());
    let paths = files.map(|file| file.unwrap().path());
    paths.map(|path| (path.strip_prefix(&home).unwrap().into(), fs::read(path).unwrap())).collect()
});

/// A replica has to find its port again after a restart, so it is below those that the system hands out.
fn free_address() -> String {
    static NEXT: AtomicU32 = AtomicU32::new(0);
    let ports = std::iter::repeat_with(|| {
        10_000 + std::process::id() % 50 * 200 + NEXT.fetch_add(1, Ordering::Relaxed)
    });
    ports.map(|port| format!("127.0.0.1:{port}")).find(|address| TcpListener::bind(address).is_ok()).unwrap()
}

async fn soon<T>(event: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(90), event).await.expect("in time")
}

#[track_caller]
fn fails_with<T>(outcome: Result<T, Error>, part: &str) {
    let text = outcome.err().expect("it fails").to_string();
    assert!(text.contains(part), "{text}");
}

/// The folder of a group. Its client `app` has four seats and may follow, whereas `single` has the default role.
struct Home(TempDir);

impl Home {
    fn new() -> Self {
        Self::with(|plan| plan)
    }

    fn with(adjust: impl FnOnce(Plan) -> Plan) -> Self {
        let home = Self(tempfile::tempdir().unwrap());
        for (path, bytes) in &*KEYS {
            fs::create_dir_all(home.0.path().join(path).parent().unwrap()).unwrap();
            fs::write(home.0.path().join(path), bytes).unwrap();
        }
        let plan = Plan::new(NAMES.map(|name| (name, free_address())));
        let plan = plan.client("app", Role::shared(4).following()).client("single", Role::default());
        adjust(plan.limits(Limits { checkpoint_period: 8, window: 16, ..Limits::default() }))
            .create(home.file())
            .unwrap();
        home
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn file(&self) -> PathBuf {
        self.path("group.toml")
    }

    async fn start<M: Machine>(&self, name: &str) -> Result<Replica<M>, Error> {
        Replica::start(self.file(), self.path(name)).await
    }

    async fn start_all<M: Machine>(&self) -> Vec<Replica<M>> {
        let mut replicas = Vec::new();
        for name in NAMES {
            replicas.push(self.start(name).await.unwrap());
        }
        replicas
    }

    async fn client(&self, name: &str) -> Result<Client<Bank>, Error> {
        Client::connect(self.file(), self.path(name)).await
    }

    async fn operator(&self) -> Operator {
        Operator::connect(self.file(), self.path("operator")).await.unwrap()
    }

    /// Replaces a replica whose disk is lost by one at another address.
    async fn replace(&self, name: &str) {
        fs::remove_dir_all(self.path(name)).unwrap();
        self.operator().await.replace_replica(name, &free_address()).await.unwrap();
    }
}

async fn deposit(client: &Client<Bank>) -> Result<i64, Error> {
    Ok(client.call(Deposit("ann".into(), 1)).await?.unwrap())
}

/// Deposits 1 until each of these balances was reached.
async fn count(client: &Client<Bank>, balances: impl IntoIterator<Item = i64>) {
    for balance in balances {
        assert_eq!(deposit(client).await.unwrap(), balance);
    }
}

/// The entries up to the deposit that has reached a balance.
async fn entries_until(follower: &mut Follower, balance: i64) -> Vec<Entry> {
    let first = follower.position();
    let mut entries: Vec<Entry> = Vec::new();
    while !entries
        .iter()
        .any(|entry| entry.command::<Bank>().unwrap().is_some_and(|(_, reply)| reply == Ok(balance)))
    {
        entries.extend(soon(follower.next()).await.unwrap());
    }
    assert!(entries.iter().map(|entry| entry.position).eq(first..follower.position()));
    entries
}

#[tokio::test]
async fn a_replica_shows_its_state_and_its_metrics() {
    let home = Home::new();
    let replicas = home.start_all::<Bank>().await;
    for replica in &replicas {
        soon(replica.handle().status().wait_for(|status| status.connected.len() == 3)).await.unwrap();
    }
    let mut state = replicas[0].state().await.unwrap();
    let client = home.client("single").await.unwrap();
    count(&client, 1..=5).await;
    soon(state.wait_for(|state| state.position == 5)).await.unwrap();
    assert_eq!(replicas[0].inspect(|bank| bank.accounts["ann"]).await.unwrap(), 5);

    let metrics = replicas[0].metrics().await.unwrap();
    let counts = [metrics.sync, metrics.commit, metrics.execution].map(|histogram| histogram.count());
    assert!(!counts.contains(&0) && metrics.sent_bytes.min(metrics.received_bytes) > 0, "{metrics}");
    for line in [
        "pbft_operations 5",
        "pbft_peers 3",
        &format!("pbft_sync_seconds_bucket{{le=\"+Inf\"}} {}", counts[0]),
    ] {
        assert!(metrics.to_string().lines().any(|shown| shown == line), "{metrics}");
    }
    assert_eq!(client.query("ann".into()).await.unwrap(), Ok(5));
}

/// The simulator runs the settings of a real replica, so that the stall has an exact length.
#[cfg(feature = "sim")]
#[tokio::test]
async fn a_primary_keeps_its_place_through_a_stall_of_less_than_a_second() {
    use quorate_pbft::{
        ClientId, Options, ReplicaId, View,
        sim::{Cluster, Ledger, Setup},
    };

    let home = Home::new();
    let mut view_timeout = Duration::ZERO;
    let starting = Replica::<Bank>::start_with(home.file(), home.path("a"), |setup| {
        view_timeout = setup.settings.view_timeout;
    });
    starting.await.unwrap().shutdown().await.unwrap();

    for (milliseconds, view) in [(900, View(0)), (2000, View(1))] {
        let mut setup = Setup::new(1, 1);
        setup.settings.view_timeout = view_timeout;
        let mut cluster = Cluster::new(setup, Ledger);
        cluster.run_for(Duration::from_secs(1));
        cluster.pause(ReplicaId(0), Duration::from_millis(milliseconds));
        cluster.submit(ClientId(0), vec![1; 8].into(), Options::default()).unwrap();
        cluster.run_for(Duration::from_secs(3));
        assert_eq!(cluster.replica(ReplicaId(1)).unwrap().view(), view, "after {milliseconds} ms");
    }
}

#[test]
fn the_bank_has_at_most_40_lines_beside_its_logic() {
    assert!(include_str!("../examples/bank/main.rs").lines().count() <= 40);
}

#[test]
fn the_readme_is_a_short_guide_with_the_code_of_the_bank() {
    let readme = include_str!("../README.md");
    assert!(readme.split_whitespace().count() <= 1200, "{}", readme.split_whitespace().count());
    assert!(readme.contains(include_str!("../examples/bank/main.rs").split_once("const GROUP").unwrap().1));
    assert!(readme.contains(include_str!("../examples/bank/logic.rs").split_once("impl Machine").unwrap().1));
}
