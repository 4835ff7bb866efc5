//! What users wait for: whole processes, calls of a deployed function beside a built-in one, and long sums, with the
//! clients on the same machine.
//!
//!     cargo run --profile production -p quorate-benches --bin eval [-- --json] [--quick] [--only PART]

use hdrhistogram::Histogram;
use quorate_tests::{Data, Http, Load, Mix, Platform, binary, keys};
use serde_json::json;
use std::time::{Duration, Instant};

const EXAMPLE: &str = "((3+5)*(4/2))";

/// The module of the deployed function.
const PRICE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/functions/rust/price.wasm");

/// The number and duration of measurements.
struct Effort {
    cold: usize,
    warm: usize,
    load: Duration,
    /// The numbers in each of the measured sums.
    terms: &'static [u64],
}

const FULL: Effort =
    Effort { cold: 5, warm: 15, load: Duration::from_secs(6), terms: &[2, 1024, 10_000, 100_000, 1_000_000] };
const QUICK: Effort = Effort { cold: 1, warm: 3, load: Duration::from_secs(1), terms: &[2, 1024, 10_000] };

/// The parts of the measurements, in their order.
const PARTS: [&str; 3] = ["processes", "functions", "sums"];

/// The names and values of `replication`.
const REPLICATIONS: [(&str, &str); 2] = [("f = 1", "{ f = 1 }"), ("none", "\"none\"")];

/// How long a sum may take.
const SUM: Duration = Duration::from_secs(1800);

/// The number of concurrent requests for measuring throughput.
const OUTSTANDING: usize = 64;

/// One line of the table.
struct Row {
    what: String,
    /// The target: at most this many milliseconds, or at least this many requests per second.
    target: Option<f64>,
    unit: &'static str,
    /// The median latency, or the throughput.
    measured: f64,
    /// The 99th percentile, or the slowest of a few measurements.
    tail: Option<f64>,
    runs: u64,
}

impl Row {
    fn is_met(&self) -> Option<bool> {
        let target = self.target?;
        Some(if self.unit == "ms" { self.measured <= target } else { self.measured >= target })
    }
}

#[tokio::main]
async fn main() {
    let (mut json, mut effort, mut parts) = (false, FULL, PARTS.to_vec());
    let mut arguments = std::env::args().skip(1);
    while let Some(argument) = arguments.next() {
        match argument.as_str() {
            "--json" => json = true,
            "--quick" => effort = QUICK,
            "--only" => {
                let only = arguments.next().unwrap_or_default();
                parts.retain(|part| *part == only);
                if parts.is_empty() {
                    refuse(&format!("there is no part `{only}`"));
                }
            }
            unknown => refuse(&format!("unknown argument `{unknown}`")),
        }
    }
    // The program is built and the keys are created before the measurements.
    let _ = (binary(), keys());
    let mut rows = Vec::new();
    for part in parts {
        rows.extend(match part {
            "processes" => whole_processes(&effort).await,
            "functions" => functions(&effort).await,
            _ => sums(effort.terms).await,
        });
    }
    if json {
        let rows: Vec<_> = rows
            .iter()
            .map(|row| {
                json!({
                    "what": row.what, "target": row.target, "unit": row.unit, "measured": row.measured,
                    "tail": row.tail, "runs": row.runs, "met": row.is_met(),
                })
            })
            .collect();
        println!("{}", serde_json::Value::from(rows));
    } else {
        table(&rows);
    }
}

fn refuse(why: &str) -> ! {
    eprintln!("{why}; there are --json, --quick and --only PART, which is one of {}", PARTS.join(", "));
    std::process::exit(2);
}

fn table(rows: &[Row]) {
    println!("| what | target | measured | p99 or slowest | runs | |");
    println!("| --- | --- | --- | --- | --- | --- |");
    for row in rows {
        let bound = if row.unit == "ms" { "≤" } else { "≥" };
        let target = row.target.map_or(String::new(), |target| format!("{bound} {target} {}", row.unit));
        let tail = row.tail.map_or(String::new(), |tail| format!("{tail:.2} {}", row.unit));
        let met = row.is_met().map_or("", |met| if met { "met" } else { "missed" });
        let digits = if row.unit == "ms" { 2 } else { 0 };
        println!(
            "| {} | {target} | {:.digits$} {} | {tail} | {} | {met} |",
            row.what, row.measured, row.unit, row.runs
        );
    }
}

/// The duration of `quorate eval` processes.
async fn whole_processes(effort: &Effort) -> Vec<Row> {
    let mut rows = Vec::new();
    let mut cold = times();
    for _ in 0..effort.cold {
        let data = Data::empty();
        cold += eval(&data, &[]).await;
    }
    rows.push(row("eval on an empty data folder", Some(3000.0), &cold));

    let data = Data::new();
    for (what, target, flags) in [
        ("eval with identities, f = 1", Some(300.0), &[][..]),
        ("eval with identities, f = 1, plain text", None, &["--set", "tls.inside=off"]),
        ("eval with identities, none", None, &["--none"]),
        ("eval with identities, none, plain text", None, &["--none", "--set", "tls.inside=off"]),
    ] {
        let mut warm = times();
        for _ in 0..effort.warm {
            warm += eval(&data, flags).await;
        }
        rows.push(row(what, target, &warm));
    }

    let platform = Platform::up_on(data, "").await;
    eval(&platform.data, &[]).await;
    let mut running = times();
    for _ in 0..effort.warm * 4 {
        running += eval(&platform.data, &[]).await;
    }
    rows.push(row("eval against a running platform, f = 1, disk", Some(10.0), &running));
    platform.stop().await;
    rows
}

/// The duration of one `eval` in microseconds.
async fn eval(data: &Data, flags: &[&str]) -> u64 {
    let mut arguments = vec!["eval", EXAMPLE];
    arguments.extend_from_slice(flags);
    let since = Instant::now();
    let output = data.run(&arguments).await;
    let took = micros(since.elapsed());
    assert_eq!((output.code, output.stdout.as_str()), (Some(0), "16\n"), "{output:?}");
    took
}

/// Measures the throughput with 64 concurrent requests.
async fn throughput(platform: &Platform, mix: Mix, mode: &str, target: Option<f64>, during: Duration) -> Row {
    let load = Load::start(platform, mix, OUTSTANDING);
    tokio::time::sleep(during / 6).await;
    let (before, since) = (load.count(), Instant::now());
    tokio::time::sleep(during).await;
    let (answered, took) = (load.count() - before, since.elapsed());
    load.finish().await.assert_flawless();
    #[expect(clippy::cast_precision_loss, reason = "a count far below 2^52")]
    let measured = answered as f64 / took.as_secs_f64();
    let what = format!("{OUTSTANDING} outstanding, {mode}");
    Row { what, target, unit: "/s", measured, tail: None, runs: answered }
}

/// The throughput of a deployed function beside that of the built-in `add`. One worker set for each, since more
/// of them would share the same processors.
async fn functions(effort: &Effort) -> Vec<Row> {
    /// The part of the throughput of `add` that a deployed function should reach.
    const SHARE: f64 = 0.7;
    /// The functions take turns, because the machine may be faster at some times than at others.
    const TURNS: usize = 5;
    let mut rows = Vec::new();
    for (name, replication) in REPLICATIONS {
        let platform = Platform::up(&format!(
            "durability = \"process\"\n[functions.default]\nreplication = {replication}\nsets_max = 1\n"
        ))
        .await;
        platform.data.answer(&["deploy", PRICE]).await;
        // Both worker sets start before anything is measured.
        assert_eq!(platform.result("price(120, 250) + 1").await, "27001");
        let (mut of_add, mut of_price) = (Vec::new(), Vec::new());
        for _ in 0..TURNS {
            for (function, rates) in [("add", &mut of_add), ("price", &mut of_price)] {
                rates.push(throughput(&platform, Mix::Only(function), function, None, effort.load / 2).await);
            }
        }
        platform.stop().await;
        let (add, price) = (median(of_add), median(of_price));
        let target = Some((SHARE * add.measured).round());
        rows.push(Row { what: format!("{OUTSTANDING} outstanding, add, {name}"), ..add });
        rows.push(Row {
            what: format!("{OUTSTANDING} outstanding, deployed function, {name}"),
            target,
            ..price
        });
    }
    rows
}

/// The middle one of an odd number of measurements.
fn median(mut rows: Vec<Row>) -> Row {
    rows.sort_unstable_by(|a, b| a.measured.total_cmp(&b.measured));
    rows.swap_remove(rows.len() / 2)
}

/// Sums of different numbers, so that each addition is an operation of its own. The time should grow with their
/// number. One worker set, since more of them would share the same processors.
async fn sums(terms: &[u64]) -> Vec<Row> {
    let seconds = SUM.as_secs();
    let mut rows = Vec::new();
    for (name, replication) in REPLICATIONS {
        let platform = Platform::up(&format!(
            "durability = \"process\"\n[functions.add]\nreplication = {replication}\nsets_min = 1\nsets_max = 1\n\
             [limits]\nbody_bytes = 16777216\nexpression_bytes = 16777216\n\
             [timeouts]\nrequest = \"{seconds}s\"\nwait = \"{seconds}s\"\n"
        ))
        .await;
        let http = Http::new(SUM);
        let url = format!("{}/v1/expressions?wait={seconds}", platform.url);
        // Its worker set starts before anything is measured.
        assert_eq!(platform.result("1+2").await, "3");
        for &terms in terms {
            let mut took = times();
            let runs = if terms > 10_000 { 1 } else { 5 };
            for run in 0..runs {
                // No sum has a part in common with an earlier one, whose result could be reused.
                let first = 10_000_000 * (run + 1);
                let text = (first..first + terms).map(|term| term.to_string()).collect::<Vec<_>>().join("+");
                let since = Instant::now();
                let answer = http.post(&url).json(&json!({ "expression": text })).send().await;
                let answer = answer.expect("the gateway answers");
                took += micros(since.elapsed());
                let sum = terms * first + terms * (terms - 1) / 2;
                assert_eq!(
                    answer.json::<serde_json::Value>()["result"],
                    sum.to_string(),
                    "{}",
                    answer.text()
                );
            }
            rows.push(row(&format!("sum of {terms} numbers, {name}"), None, &took));
        }
        platform.stop().await;
    }
    rows
}

fn times() -> Histogram<u64> {
    Histogram::new(3).expect("three digits are allowed")
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).expect("took less than an age")
}

fn row(what: &str, target_ms: Option<f64>, times: &Histogram<u64>) -> Row {
    #[expect(clippy::cast_precision_loss, reason = "microseconds far below 2^52")]
    let at = |quantile| times.value_at_quantile(quantile) as f64 / 1000.0;
    Row {
        what: what.into(),
        target: target_ms,
        unit: "ms",
        measured: at(0.5),
        tail: Some(at(0.99)),
        runs: times.len(),
    }
}
