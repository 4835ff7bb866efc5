//! Tests rolling upgrades of a group under load, with real processes that are killed.
//!
//! `PREVIOUS_BUILD` is the path of the test program of an earlier commit, which runs the replicas before their upgrade.
//! `tests/parts/upgrades/run` builds it and sets the variable. Without it, both builds are this program.

use std::{
    io::{BufRead as _, BufReader, Write as _},
    process::{Child, ChildStdin, Command, Stdio},
    sync::mpsc,
};

use bytes::Bytes;
use quorate_pbft::{
    Context, Readiness, ReplicaId, Service, State,
    crypto::SeedRng,
    journal::{Journal, Owner},
    runtime::{AddressBook, Exclusive, JournalSetup, ReplicaSetup, ServeFailed, SyncPolicy},
};
use tokio::{net::TcpListener, sync::watch};

use super::{Cluster, KEYS, PATIENCE, TransportSettings, add, configuration, journal_path};

/// A service that adds each operation to a sum. From version 1 on, it adds twice the value.
struct Adder {
    /// The latest version that this build supports.
    newest: u32,
}

impl Service for Adder {
    fn versions(&self) -> std::ops::RangeInclusive<u32> {
        0..=self.newest
    }

    fn execute(&self, context: &Context, operation: &[u8], state: &mut State) -> Bytes {
        let number = u64::from(operation[0]) * u64::from(context.version + 1);
        let sum = state.page(0).try_into().map_or(0, u64::from_be_bytes) + number;
        state.write(0, &sum.to_be_bytes());
        Bytes::copy_from_slice(&sum.to_be_bytes())
    }
}

/// The program of each [`Process`]: a replica that receives the addresses of its peers, and prints its own
/// address and readiness. It is part of the test program and does nothing if all tests run.
/// Earlier builds use the same name, so it must not change.
#[test]
fn replica_of_a_build() {
    if std::env::var_os("INDEX").is_none() {
        return;
    }
    let argument = |name| std::env::var(name).expect("the other test gives it");
    let (index, newest): (u32, u32) =
        (argument("INDEX").parse().expect("a number"), argument("NEWEST").parse().expect("a number"));
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.expect("a port");
        println!("\naddress {}", listener.local_addr().expect("it has one"));
        let (book, peers) = watch::channel(AddressBook::default());
        std::thread::spawn(move || {
            for line in std::io::stdin().lines().map_while(Result::ok) {
                if let Some((index, address)) = line.split_once(' ') {
                    book.send_modify(|book| book.set(ReplicaId(index.parse().expect("a number")), address));
                }
            }
            std::process::exit(0); // the parent has ended
        });
        let seed = SeedRng::new([u8::try_from(index).expect("below 4"); 32]).next_seed();
        let identity = KEYS.replicas[index as usize].clone();
        let mut setup = ReplicaSetup::new(configuration(), ReplicaId(index), identity, listener, peers, seed);
        let path = journal_path(argument("FOLDER").as_ref(), index);
        setup.journal = Some(JournalSetup { create: !path.exists(), path, sync: SyncPolicy::Process });
        let handle = match setup.start(Exclusive::new(Adder { newest })).await {
            Ok(handle) => handle,
            Err(ServeFailed::Recovery(error)) => return println!("refused {error}"),
            Err(error) => panic!("{error}"),
        };
        let (mut status, mut told) = (handle.status(), None);
        loop {
            let now = status.borrow_and_update().clone();
            let word = (now.readiness, now.version);
            if told != Some(word) {
                told = Some(word);
                println!("version {} {}", now.version, now.readiness);
            }
            status.changed().await.expect("the replica runs");
        }
    });
}

struct Process {
    child: Child,
    orders: ChildStdin,
    said: mpsc::Receiver<String>,
}

impl Process {
    fn start(folder: &std::path::Path, index: u32, newest: u32) -> Self {
        let previous = std::env::var_os("PREVIOUS_BUILD").filter(|_| newest == 0).map(Into::into);
        let program = previous.unwrap_or_else(|| std::env::current_exe().expect("this test runs"));
        let mut child = Command::new(program)
            .args(["--exact", "runtime::upgrades::replica_of_a_build", "--nocapture"])
            .env("FOLDER", folder)
            .env("INDEX", index.to_string())
            .env("NEWEST", newest.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("it starts");
        let (orders, out) = (child.stdin.take().expect("piped"), child.stdout.take().expect("piped"));
        let (say, said) = mpsc::channel();
        std::thread::spawn(move || {
            for line in BufReader::new(out).lines().map_while(Result::ok) {
                let _ = say.send(line); // the test may have ended
            }
        });
        Self { child, orders, said }
    }

    /// Waits for a line that starts with `beginning`, and returns its rest.
    fn until(&self, beginning: &str) -> String {
        loop {
            let line =
                self.said.recv_timeout(PATIENCE).unwrap_or_else(|_| panic!("it never said: {beginning}"));
            if let Some(rest) = line.strip_prefix(beginning) {
                return rest.to_owned();
            }
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The processes of the group with their addresses.
struct Group {
    folder: tempfile::TempDir,
    processes: Vec<Process>,
    /// Its address book is that of the clients.
    clients: Cluster,
}

impl Group {
    fn start() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let processes = (0..4).map(|index| Process::start(folder.path(), index, 0)).collect();
        let mut group =
            Self { folder, processes, clients: Cluster::new(false, TransportSettings::default()) };
        (0..4).for_each(|index| group.introduce(index));
        // Whoever has a status has a journal, so it may be killed.
        group.processes.iter().for_each(|process| _ = process.until("version 0 "));
        group
    }

    /// Sends the address of a replica to all others, and their addresses to it.
    fn introduce(&mut self, index: u32) {
        let address = self.processes[index as usize].until("address ");
        self.clients.book.send_modify(|book| book.set(ReplicaId(index), &address));
        let book = self.clients.book.borrow().clone();
        for process in &mut self.processes {
            for id in (0..4).map(ReplicaId) {
                if let Some(address) = book.get(id) {
                    let _ = writeln!(process.orders, "{id} {address}"); // the process may have ended
                }
            }
        }
    }

    /// Kills a replica and restarts it from its journal, with a build that supports versions up to `newest`.
    fn restart(&mut self, index: u32, newest: u32) {
        self.processes[index as usize] = Process::start(self.folder.path(), index, newest);
        self.introduce(index);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "slow: tests/all upgrades"]
async fn replicas_can_be_upgraded_one_by_one_under_load() {
    let mut group = tokio::task::block_in_place(Group::start);
    let client = group.clients.client(0);
    // Clients work all the time. Each operation adds one, and two after the upgrade of all replicas.
    let (stop, stopped) = watch::channel(false);
    let (count, mut counted) = watch::channel(0);
    let load = tokio::spawn(async move {
        let (mut sum, mut steps) = (0, Vec::new());
        while !*stopped.borrow() {
            let next = add(&client, 1).await;
            steps.push(next - sum);
            sum = next;
            count.send_replace(steps.len());
        }
        steps
    });
    let ready = |version| format!("version {version} {}", Readiness::Ready);
    // Earlier builds say "outdated".
    let has_halted = |said: String| said.starts_with("halted") || said.starts_with("outdated");
    tokio::task::block_in_place(|| {
        for index in [1, 2, 0] {
            group.restart(index, 1);
            group.processes[index as usize].until(&ready(if index == 0 { 1 } else { 0 }));
        }
        // The last replica has the old build, so it can't continue, not even after a restart.
        while !has_halted(group.processes[3].until("version 0 ")) {}
        group.restart(3, 0);
        group.processes[3].until("refused ");
        group.restart(3, 1);
        group.processes[3].until(&ready(1));
    });
    // The replica is needed for a quorum again.
    drop(group.processes.remove(1));
    let enough = *counted.borrow() + 20;
    let goes_on = tokio::time::timeout(PATIENCE, counted.wait_for(|count| *count >= enough)).await;
    goes_on.expect("in time").expect("clients work");
    stop.send_replace(true);
    let steps = load.await.expect("each call was answered");
    let changed = steps.iter().position(|step| *step == 2).expect("the version changed");
    assert!(steps[..changed].iter().all(|step| *step == 1) && steps[changed..].iter().all(|step| *step == 2));
    assert!(changed > 10 && steps.len() > changed + 10, "{} operations, {changed} before", steps.len());
}

#[test]
fn a_journal_belongs_to_one_process_until_that_is_killed() {
    let folder = tempfile::tempdir().expect("a folder");
    let process = Process::start(folder.path(), 0, 1);
    process.until("address ");
    process.until("version 0 ");
    let (path, configuration) = (journal_path(folder.path(), 0), configuration());
    let owner =
        Owner { group: configuration.group, configuration: configuration.digest(), replica: ReplicaId(0) };
    let open = || Journal::open(&JournalSetup::new(&path), owner).map(drop);
    let refused = open().expect_err("it is in use").to_string();
    assert_eq!(refused, format!("{}: a running replica uses this journal", path.display()));
    drop(process); // kills it
    open().expect("nothing is left of the lock");
}
