//! Requests over HTTP, with the clients on the same machine: expressions, and deposits and transfers on accounts that a function
//! keeps.
//!
//!     cargo run --profile production -p quorate-benches --bin requests [-- --only NAME --turns N --seconds N]
//!
//! `benches/restate/run` starts Restate, which then takes turns with Quorate. The clients are those of `wrk`, except
//! for a group, whose clients sign each call and check each answer.

use clap::Parser;
use quorate_group::{Client, Key};
use quorate_tests::{Parties, Platform, ledger::MODULE};
use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};
use tokio::process::Command;

/// The numbers of requests in flight.
const IN_FLIGHT: [u32; 2] = [1, 64];

/// The number of accounts, which take turns.
const ACCOUNTS: usize = 64;

/// Where Quorate takes expressions, and two of them.
const EXPRESSIONS: &str = "/v1/expressions?wait=45";
const SUM: &str = r#"{"expression": "3+5"}"#;
const THREE: &str = r#"{"expression": "((3+5)*(4/2))"}"#;

const DEPOSIT: &str = "/v1/functions/account.deposit?wait=45";
/// The input of a transfer from one of the accounts.
const TRANSFER: &str = "# shop 1";

/// The configurations of Quorate. All of them sync what they acknowledge to disk.
const REPLICATED: &str = "durability = \"disk\"\n";
const PLAIN: &str = "durability = \"disk\"\nfunctions.default.replication = \"none\"\n";

/// Requests over HTTP.
#[derive(Parser)]
struct Arguments {
    /// The address at which Restate takes requests.
    #[arg(long)]
    restate: Option<String>,
    /// The program `quorate` of a release, whose deposits take turns with ours. `benches/former` builds it.
    #[arg(long)]
    former: Option<PathBuf>,
    /// Measures only the rows whose name contains this; can be repeated.
    #[arg(long)]
    only: Vec<String>,
    /// How many times each row is measured.
    #[arg(long, default_value_t = 3)]
    turns: usize,
    /// The duration of a measurement.
    #[arg(long, default_value_t = 5)]
    seconds: u32,
}

/// Who answers a request.
enum Server {
    Quorate(&'static str),
    /// Four members with different keys. The path is the name of the function.
    Group,
    Restate,
    /// The program of `--former`. Its row follows ours with the same request.
    Former,
}

/// A row of the table: a name, a server, and the path and body of its requests. `#` stands for an account.
type Case = (&'static str, Server, &'static str, &'static str);

const CASES: [Case; 11] = [
    ("3+5, four replicas", Server::Quorate(REPLICATED), EXPRESSIONS, SUM),
    ("3+5, without replicas", Server::Quorate(PLAIN), EXPRESSIONS, SUM),
    ("3+5, Restate", Server::Restate, "/Calculator/add", "[3, 5]"),
    ("((3+5)*(4/2)), four replicas", Server::Quorate(REPLICATED), EXPRESSIONS, THREE),
    ("((3+5)*(4/2)), without replicas", Server::Quorate(PLAIN), EXPRESSIONS, THREE),
    ("((3+5)*(4/2)), Restate", Server::Restate, "/Calculator/example", "null"),
    ("deposit, four replicas", Server::Quorate(REPLICATED), DEPOSIT, "# 1"),
    ("deposit, former release", Server::Former, DEPOSIT, "# 1"),
    (
        "transfer, four replicas",
        Server::Quorate(REPLICATED),
        "/v1/functions/account.transfer?wait=45",
        TRANSFER,
    ),
    ("transfer, signed and checked in a group", Server::Group, "transfer", TRANSFER),
    ("deposit, Restate", Server::Restate, "/Account/#/deposit", "1"),
];

/// A measurement.
struct Measured {
    rate: f64,
    p50_ms: f64,
    p99_ms: f64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let arguments = Arguments::parse();
    println!(
        "| request | in flight | per second | p50 ms | p99 ms | rate ÷ Restate's | p50 ÷ Restate's | rate ÷ the former |"
    );
    println!("| --- | ---: | ---: | ---: | ---: | ---: | ---: | ---: |");
    let mut measured: Vec<Vec<[Measured; 2]>> = CASES.iter().map(|_| Vec::new()).collect();
    for _ in 0..arguments.turns {
        for ((name, server, path, body), turns) in CASES.iter().zip(&mut measured) {
            if !arguments.only.is_empty() && !arguments.only.iter().any(|part| name.contains(part)) {
                continue;
            }
            let measure = async |url: &str| {
                let script = script(path, body);
                // The first requests start workers, and create the keys of later ones.
                wrk(url, &script, IN_FLIGHT[1], 2).await;
                [
                    wrk(url, &script, IN_FLIGHT[0], arguments.seconds).await,
                    wrk(url, &script, IN_FLIGHT[1], arguments.seconds).await,
                ]
            };
            let on = async |platform: Platform| {
                if body.contains('#') {
                    open_accounts(&platform).await;
                }
                let measured = measure(&platform.url).await;
                platform.stop().await;
                measured
            };
            turns.push(match (server, &arguments.restate, &arguments.former) {
                (Server::Restate, Some(url), _) => measure(url).await,
                (Server::Former, _, Some(program)) => on(Platform::up_of(program, REPLICATED).await).await,
                (Server::Restate | Server::Former, ..) => continue,
                (Server::Group, ..) => group(path, body, arguments.seconds).await,
                (Server::Quorate(config), ..) => on(Platform::up(config).await).await,
            });
        }
    }
    for (row, ((name, ..), turns)) in CASES.iter().zip(&measured).enumerate() {
        // Restate's row follows those of Quorate with the same request.
        let restate = (row..CASES.len()).find(|row| matches!(CASES[*row].1, Server::Restate));
        let restate = &measured[restate.expect("the last row is Restate's")];
        for (at, in_flight) in IN_FLIGHT.iter().enumerate().filter(|_| !turns.is_empty()) {
            let of = |figure: fn(&Measured) -> f64, places| {
                median(turns.iter().map(|turn| figure(&turn[at])), places)
            };
            let (rate, p50, p99) = (of(|m| m.rate, 0), of(|m| m.p50_ms, 2), of(|m| m.p99_ms, 1));
            // The machine's speed changes over minutes, so only figures of the same turn are compared.
            let ratio = |other: &[[Measured; 2]], figure: fn(&Measured) -> f64, places| {
                let pairs = turns.iter().zip(other);
                median(pairs.map(|(ours, theirs)| figure(&ours[at]) / figure(&theirs[at])), places)
            };
            let (of_rate, of_p50) = (ratio(restate, |m| m.rate, 1), ratio(restate, |m| m.p50_ms, 2));
            let has_former = matches!(CASES.get(row + 1), Some((_, Server::Former, ..)));
            let of_former = ratio(if has_former { &measured[row + 1] } else { &[] }, |m| m.rate, 2);
            println!(
                "| {name} | {in_flight} | {rate} | {p50} | {p99} | {of_rate} | {of_p50} | {of_former} |"
            );
        }
    }
}

/// The median with so many decimal places, or a dash if there are no values.
fn median(values: impl Iterator<Item = f64>, places: usize) -> String {
    let mut values: Vec<_> = values.collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).map_or("–".into(), |median| format!("{median:.places$}"))
}

/// The inputs that open the accounts.
fn accounts() -> impl Iterator<Item = String> {
    (0..ACCOUNTS).map(|account| format!("{account} 1000000000")).chain(["shop 0".into()])
}

async fn open_accounts(platform: &Platform) {
    platform.data.answer(&["deploy", MODULE]).await;
    for account in accounts() {
        let opened = platform.post("/v1/functions/account.open?wait=45", &account).await;
        assert_eq!(opened.status, 200, "{opened:?}");
    }
}

/// Measures a group, with one thread for its clients, as `wrk` has.
async fn group(function: &str, input: &str, seconds: u32) -> [Measured; 2] {
    let parties = Parties::up(MODULE, &["--rate", "1000000"]).await;
    let client = Client::open(&parties.path(Parties::GROUP)).expect("the group file is valid");
    let call = async |key: &Key, function: &str, input: &str| {
        let receipt = client.call(key, function, input.as_bytes()).await.expect("the group answers");
        receipt.output().expect("the call succeeds");
    };
    for account in accounts() {
        call(&Key::generate(), "open", &account).await;
    }
    let measure = async |in_flight: u32, seconds: u32| {
        let began = Instant::now();
        let user = async |account: u32| {
            let (key, input, mut times) =
                (Key::generate(), input.replace('#', &account.to_string()), Vec::new());
            while began.elapsed() < Duration::from_secs(seconds.into()) {
                let sent = Instant::now();
                call(&key, function, &input).await;
                times.push(sent.elapsed());
            }
            times
        };
        let mut times = futures::future::join_all((0..in_flight).map(user)).await.concat();
        times.sort_unstable();
        let ms = |percent: usize| times[times.len() * percent / 100].as_secs_f64() * 1e3;
        Measured { rate: times.len() as f64 / began.elapsed().as_secs_f64(), p50_ms: ms(50), p99_ms: ms(99) }
    };
    measure(IN_FLIGHT[1], 2).await;
    [measure(IN_FLIGHT[0], seconds).await, measure(IN_FLIGHT[1], seconds).await]
}

/// The requests as a script for `wrk`, which prints what was measured, in microseconds.
fn script(path: &str, body: &str) -> String {
    format!(
        r##"
local requests, turn = {{}}, 0
function init()
    for account = 0, {ACCOUNTS} - 1 do
        local path, body = ("{path}"):gsub("#", account), ([=[{body}]=]):gsub("#", account)
        requests[account] = wrk.format("POST", path, {{["content-type"] = "application/json"}}, body)
    end
end
function request()
    turn = (turn + 1) % {ACCOUNTS}
    return requests[turn]
end
function done(summary, latency)
    local failed = summary.errors.status + summary.errors.timeout + summary.errors.read
    io.write("\nmeasured ", summary.requests, " ", summary.duration, " ", latency:percentile(50), " ",
        latency:percentile(99), " ", failed, "\n")
end"##
    )
}

async fn wrk(url: &str, script: &str, in_flight: u32, seconds: u32) -> Measured {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("requests.lua");
    fs::write(&file, script).expect("written");
    let output = run(url, &file, in_flight, seconds).await;
    let line = output.lines().find_map(|line| line.strip_prefix("measured ")).unwrap_or_default();
    let numbers: Vec<f64> = line.split(' ').filter_map(|number| number.parse().ok()).collect();
    let [requests, duration, p50, p99, failed] = numbers[..] else { panic!("wrk has printed: {output}") };
    assert!(failed == 0.0, "{failed} of {requests} requests failed: {output}");
    Measured { rate: requests / duration * 1e6, p50_ms: p50 / 1e3, p99_ms: p99 / 1e3 }
}

async fn run(url: &str, file: &Path, in_flight: u32, seconds: u32) -> String {
    let mut command = Command::new("wrk");
    command.args(["--threads", "1", "--timeout", "45s"]).arg("--script").arg(file);
    command.args(["--connections", &in_flight.to_string(), "--duration", &format!("{seconds}s"), url]);
    let output = command.output().await.expect("wrk is installed (Debian: wrk)");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
