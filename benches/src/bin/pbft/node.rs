//! Groups from a group file, with journals, TLS and a retained log: the typed machine, and "put" beside it.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    net::TcpListener,
    path::Path,
    time::{Duration, Instant},
};

use futures::{TryStreamExt as _, stream::FuturesUnordered};
use quorate_pbft::{
    Context,
    machine::{Machine, Refused},
    node::{Client, Error, Plan, Replica, Role},
    runtime::ReplicaSetup,
};
use serde::{Deserialize, Serialize};

use crate::{
    Asked, Outcome,
    load::{Load, Measured, Meter, signal},
    process::{Process, cpu, wait_for_parent},
    puts::{self, KEY_BYTES, Store, VALUE_BYTES},
    report::{Report, Row},
};

const REPLICAS: [&str; 4] = ["a", "b", "c", "d"];
const OUTSTANDING: usize = 256;

/// What the callers of a row do.
#[derive(Clone, Copy)]
enum Work {
    /// Puts into the sorted map.
    Puts,
    /// The same puts into a [`Table`].
    TypedPuts,
    /// With `panics`, a further command panics and is retried ten times a second.
    Deposits { accounts: u64, panics: bool },
}

const ROWS: [(&str, Work); 5] = [
    ("node, put with a retained log", Work::Puts),
    ("node, put into a typed machine", Work::TypedPuts),
    ("node, typed, 1,000 accounts", Work::Deposits { accounts: 1000, panics: false }),
    ("node, typed, 1,000,000 accounts", Work::Deposits { accounts: 1_000_000, panics: false }),
    ("node, typed, 1,000,000 accounts, a panic", Work::Deposits { accounts: 1_000_000, panics: true }),
];

#[derive(Default, Serialize, Deserialize)]
struct Table(BTreeMap<u64, String>);

impl Machine for Table {
    type Command = (u64, String);
    type Query = ();
    type Reply = ();

    fn apply(&mut self, _: &Context, (key, value): (u64, String)) {
        self.0.insert(key, value);
    }

    fn query(&self, (): ()) {}
}

#[derive(Default, Serialize, Deserialize)]
struct Bank(BTreeMap<String, u64>);

#[derive(Serialize, Deserialize)]
enum Command {
    Open(u64),
    Deposit(String),
}

fn account(number: u64) -> String {
    format!("account-{number}")
}

impl Machine for Bank {
    type Command = Command;
    type Query = ();
    type Reply = u64;

    fn apply(&mut self, _: &Context, command: Command) -> u64 {
        match command {
            Command::Open(count) => self.0.extend((0..count).map(|number| (account(number), 1000))),
            Command::Deposit(name) => {
                *self.0.get_mut(&name).expect("this panic is part of the benchmark") += 1
            }
        }
        self.query(())
    }

    fn query(&self, (): ()) -> u64 {
        self.0.len() as u64
    }
}

pub(crate) fn names() -> impl Iterator<Item = String> {
    ROWS.iter().map(|(name, ..)| (*name).to_owned())
}

pub(crate) fn measure(asked: &Asked, report: &mut Report) -> Outcome<()> {
    for (row, (name, work)) in ROWS.into_iter().enumerate().filter(|(_, (name, ..))| asked.wants(name, false))
    {
        let home = tempfile::tempdir()?;
        let ports = REPLICAS.map(|_| TcpListener::bind("127.0.0.1:0"));
        let addresses = ports.into_iter().map(|port| port?.local_addr()).collect::<Result<Vec<_>, _>>()?;
        let plan = Plan::new(REPLICAS.iter().zip(addresses)).client("app", Role::default());
        plan.log_mib(1024).create(home.path().join("group.toml"))?;
        let path = home.path().to_str().ok_or("the temporary directory is not UTF-8")?;
        let start =
            |role| Process::start(&["node", path, role, &row.to_string(), &asked.seconds().to_string()]);
        let mut processes = REPLICAS.into_iter().chain(["app"]).map(start).collect::<Outcome<Vec<_>>>()?;
        processes[4].expect("begin")?;
        processes[0].tell("\n")?;
        let before = cpu(&processes)?;
        processes[4].expect("end")?;
        let used = cpu(&processes)? - before;
        let measured: Measured = serde_json::from_str(&processes[4].line()?)?;
        processes[0].tell("\n")?;
        eprintln!(
            "{name}: view changes at the beginning {}, at the end {}",
            processes[0].line()?,
            processes[0].line()?
        );
        let load = Load {
            clients: 1,
            outstanding: OUTSTANDING,
            request_bytes: match work {
                Work::Deposits { accounts, .. } => 11 + account(accounts - 1).len(),
                Work::Puts | Work::TypedPuts => KEY_BYTES + VALUE_BYTES,
            },
            puts: !matches!(work, Work::Deposits { .. }),
            seconds: asked.seconds(),
            rate: None,
            connections: false,
            patient: false,
        };
        let cpu_us_per_op = Some(used.as_secs_f64() * 1e6 / measured.operations as f64);
        report.print(Row { cpu_us_per_op, ..measured.row(name, &load) })?;
    }
    Ok(())
}

/// The process of a replica or of the client.
#[tokio::main(flavor = "current_thread")]
pub(crate) async fn play(home: &Path, role: &str, row: usize, seconds: f64) -> Outcome<()> {
    let (file, own) = (home.join("group.toml"), home.join(role));
    let adjust = |setup: &mut ReplicaSetup| setup.settings.batches_in_flight = 2; // as in the other rows with puts
    let begin = || Instant::now() + Duration::from_secs(2);
    match (role, ROWS[row].1) {
        ("app", Work::Puts) => {
            let client = Client::<Table>::connect(file, own).await?;
            load(begin(), seconds, async |nth| client.submit(puts::entry(nth)).await.map(drop)).await?;
        }
        ("app", Work::TypedPuts) => {
            let (client, rest) = (Client::<Table>::connect(file, own).await?, "7".repeat(VALUE_BYTES - 20));
            let put = async |nth| client.call((puts::key(nth), format!("{nth:020}") + &rest)).await.map(drop);
            load(begin(), seconds, put).await?;
        }
        ("app", Work::Deposits { accounts, panics }) => {
            let client = Client::<Bank>::connect(file, own).await?;
            client.call(Command::Open(accounts)).await?;
            let deposit =
                async |nth| client.call(Command::Deposit(account(nth * 61_803 % accounts))).await.map(drop);
            let (begin, length) = (begin(), Duration::from_secs_f64(seconds));
            let retrying = async {
                tokio::time::sleep_until((begin + length / 2).into()).await;
                while panics && Instant::now() < begin + length {
                    let refused = client.call(Command::Deposit("nobody".into())).await;
                    assert!(matches!(refused, Err(Error::Refused(Refused::Panicked(_)))), "{refused:?}");
                    tokio::time::sleep(Duration::from_millis(100)).await;
                }
            };
            tokio::join!(load(begin, seconds, deposit), retrying).0?;
        }
        (_, Work::Puts) => serve(Replica::start_service(file, own, Store, adjust).await?).await?,
        (_, Work::TypedPuts) => serve(Replica::<Table>::start_with(file, own, adjust).await?).await?,
        (_, Work::Deposits { .. }) => serve(Replica::<Bank>::start_with(file, own, adjust).await?).await?,
    }
    wait_for_parent()
}

async fn serve<M>(replica: Replica<M>) -> Outcome<()> {
    for _ in ["begin", "end"] {
        tokio::task::spawn_blocking(|| std::io::stdin().read_line(&mut String::new())).await??;
        let reason =
            replica.handle().details().borrow().view_change_reason.map(|(_, reason)| format!(" ({reason})"));
        println!("{}{}", replica.metrics().await?.view_changes, reason.unwrap_or_default());
    }
    Ok(())
}

/// `call` makes the call with a number.
async fn load(begin: Instant, seconds: f64, call: impl AsyncFn(u64) -> Result<(), Error>) -> Outcome<()> {
    let end = begin + Duration::from_secs_f64(seconds);
    let meter = RefCell::new(Meter::new(begin, end)?);
    let sent = Cell::new(0);
    let caller = async |_| {
        let mut due = Instant::now();
        while due < end {
            call(sent.replace(sent.get() + 1)).await?;
            due = meter.borrow_mut().record(due);
        }
        Ok::<_, Error>(())
    };
    let callers: FuturesUnordered<_> = (0..OUTSTANDING).map(caller).collect();
    tokio::join!(callers.try_collect::<()>(), signal(begin, end)).0?;
    println!("{}", serde_json::to_string(&meter.borrow().measured())?);
    Ok(())
}
