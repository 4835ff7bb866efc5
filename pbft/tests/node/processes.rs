//! Replicas and the example `sqlite` as processes that are really killed. Each test starts itself again for their roles.

use std::{env, process::Stdio, thread};

use rusqlite::Connection;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader, Lines},
    process::{Child, ChildStdout, Command},
};

use super::*;

const ROLE: &str = "PBFT_TEST_ROLE";

struct Process(Child, Lines<BufReader<ChildStdout>>);

impl Process {
    fn start(home: &Home, role: &str) -> Self {
        let mut command = Command::new(env::current_exe().unwrap());
        command.args(["--exact", "--include-ignored", "--nocapture", thread::current().name().unwrap()]);
        command.env(ROLE, role).current_dir(&home.0).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn().unwrap();
        let lines = BufReader::new(child.stdout.take().unwrap()).lines();
        Self(child, lines)
    }

    async fn says(&mut self, end: &str) {
        while !self.1.next_line().await.unwrap().expect("it runs").ends_with(end) {}
    }

    async fn kill(&mut self) {
        self.0.kill().await.unwrap();
    }

    async fn restart(&mut self, home: &Home, role: &str) {
        self.kill().await;
        *self = Self::start(home, role);
    }
}

/// In a child, it plays its role until its parent has ended.
async fn play_role(snapshot_bytes_min: u64) {
    let Ok(role) = env::var(ROLE) else { return };
    thread::spawn(|| std::process::exit(std::io::stdin().lines().next().is_some().into()));
    if role == "mirror" {
        let client = Client::connect("group.toml", "app").await.unwrap();
        mirror::run(&client, Connection::open("bank.sqlite").unwrap()).await.unwrap();
    }
    let starting = Replica::<Bank>::start_with("group.toml", role, |setup| {
        setup.settings.snapshot_bytes_min = snapshot_bytes_min
    });
    let mut replica = starting.await.unwrap();
    replica.ready().await.unwrap();
    println!("ready after a transfer: {}", replica.metrics().await.unwrap().state_transfers > 0);
    panic!("{:?}", replica.stopped().await);
}

#[tokio::test]
async fn sqlite_stays_equal_to_the_log_through_kills_a_transfer_and_a_lost_disk() {
    play_role(4 << 10).await; // frequent copies of the state leave a restart few entries to execute again
    let home = Home::new();
    let mut replicas = NAMES.map(|name| Process::start(&home, name));
    let client = home.client("app").await.unwrap();
    let mut mirror = Process::start(&home, "mirror");
    soon(mirror.says("at position 1")).await;

    replicas[0].kill().await;
    count(&client, 1..=60).await;
    mirror.restart(&home, "mirror").await;
    let outage = async {
        entries_until(&mut client.follow(0), 65).await;
        for (replica, name) in replicas.iter_mut().zip(NAMES).rev() {
            replica.restart(&home, name).await;
        }
    };
    tokio::join!(count(&client, 61..=90), outage);
    soon(replicas[0].says("ready after a transfer: true")).await;

    mirror.kill().await;
    replicas[1].kill().await;
    home.replace("b").await;
    count(&client, 91..=100).await;
    replicas[1].restart(&home, "b").await;
    soon(replicas[1].says("ready after a transfer: true")).await;
    mirror.restart(&home, "mirror").await;
    let entries = entries_until(&mut client.follow(0), 100).await;
    soon(mirror.says(&format!("at position {}", entries.len()))).await;

    let database = Connection::open(home.path("bank.sqlite")).unwrap();
    let mut rows = database.prepare("SELECT position, time FROM deposits ORDER BY position").unwrap();
    let rows = rows.query_map([], |row| <(i64, i64)>::try_from(row)).unwrap().map(Result::unwrap);
    let deposits = entries.iter().filter(|entry| !entry.is_reconfiguration);
    assert!(rows.eq(deposits.map(|entry| (entry.position.cast_signed(), entry.context.time.cast_signed()))));
    assert_eq!(database.query_row("SELECT balance FROM accounts", [], |row| row.get(0)), Ok(100));
    replicas[2].kill().await;
    replicas[3].kill().await;
    assert_eq!(
        entries_until(&mut client.follow(0), 100).await,
        entries,
        "the other two have fetched what they had missed"
    );
}

#[cfg(target_os = "linux")]
#[tokio::test]
#[ignore = "slow: tests/all slow"]
async fn a_log_of_1_gib_leaves_each_replica_under_256_mib() {
    const ENTRIES: u64 = 1 << 14;
    play_role(quorate_pbft::Settings::default().snapshot_bytes_min).await;
    let home = Home::with(|plan| plan.limits(Limits::default()).log_mib(1100));
    let mut replicas = NAMES.map(|name| Process::start(&home, name));
    let client = home.client("app").await.unwrap();
    let writers = vec![client.clone(); 8].into_iter().map(|client| async move {
        for _ in 0..ENTRIES / 8 {
            client.submit(vec![9; 64 << 10]).await.unwrap();
        }
    });
    writers.collect::<tokio::task::JoinSet<_>>().join_all().await;
    replicas[0].kill().await;
    home.replace("a").await;
    replicas[0].restart(&home, "a").await;
    tokio::time::timeout(Duration::from_secs(900), replicas[0].says("ready after a transfer: true"))
        .await
        .unwrap();
    for (replica, name) in replicas.iter().zip(NAMES) {
        let files = fs::read_dir(home.path(name).join("log")).unwrap();
        assert!(
            files.filter_map(|file| file.unwrap().metadata().ok()).map(|file| file.len()).sum::<u64>()
                > 1000 << 20
        );
        let status = fs::read_to_string(format!("/proc/{}/status", replica.0.id().unwrap())).unwrap();
        let peak_kib: u64 =
            status.split_whitespace().skip_while(|word| *word != "VmHWM:").nth(1).unwrap().parse().unwrap();
        println!("{name}: {} MiB", peak_kib >> 10);
        assert!(peak_kib < 256 << 10);
    }
}
