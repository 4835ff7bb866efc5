//! The cost of ordering operations: groups of real processes on loopback under load, the protocol without
//! processes, groups with faulty members, and etcd for comparison.
//!
//! `pbft --help` describes the options. The program starts itself again for each process, and stops all of
//! them before it ends.

mod attack;
mod core;
mod etcd;
mod group;
mod load;
mod node;
mod peer;
mod process;
mod puts;
mod report;
mod scenario;

use std::{error::Error, num::NonZeroU32, path::Path};

use quorate_pbft::{
    crypto::{Identity, SeedRng},
    runtime::generate_identities,
};

use report::Report;

/// Consensus allocates for each message, at which this allocator is faster than that of glibc.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type Outcome<T> = Result<T, Box<dyn Error>>;

/// The number of keys that the clients of a scenario share. The number does not affect the results, and
/// generating 256 keys would take seconds.
const CLIENT_KEYS: usize = 4;

const HELP: &str = "\
Measures the cost of ordering operations by PBFT on this machine, and etcd for comparison.

    pbft [--quick] [--json] [--only NAME]… [--turns N] [--seconds N] [--operations N] [--former PROGRAM] [--list]

  --quick      only the main rows with 1.5 s each; finishes within 45 s
  --json       one object per line instead of a table: name, clients, outstanding,
               request_bytes, ops_per_s, cpu_us_per_op, p50_us, p99_us, and further
               fields of some rows
  --only NAME  only rows whose name contains NAME, including those that --quick omits;
               \"=NAME\" selects the row with exactly this name; can be repeated, and measures
               the rows in this order
  --turns N    measures all rows N times, one after the other, and prints the measurement
               of each row with the median throughput; then, for rows that do the same
               work, the median and the range of their ratios within each turn
  --seconds N  measures each row for N seconds instead of 8, except for \"under\" rows
  --operations N
               stops \"core\" rows after N operations, so that a profiler can count their
               instructions
  --former PROGRAM
               measures each \"put\" row also with this program of a release, if it has that
               row; benches/former builds one
  --list       prints only the names of the rows

Each row starts a group of four replica processes (f = 1) and a client process. In a closed
loop, each client keeps `outstanding` operations in progress. In an open loop, operations
arrive at a fixed rate, and their latency is measured from the time at which they were due.
The CPU column is the processor time of all processes of a row, divided by the number of
operations.

In \"put\" rows, Quorate and etcd do the same work: they store values of 256 bytes under
100,000 keys, and sync them to the disk of the temporary directory (TMPDIR). \"node\" rows
run from a group file, with TLS and a retained log; \"typed\" ones deposit into the accounts
of a struct. In all other rows, Quorate's service does nothing.

\"core\" rows have no processes and no network: four replicas and the clients take turns in
one thread. \"under\" rows have a faulty replica or faulty clients, and `share` is their
throughput relative to the row \"fault-free\" of the same run. \"etcd\" rows need the program
etcd (Debian: etcd-server).

Compare only rows of the same run, because other work on the machine affects all of them, and
the throughput more than the processor time. `uptime` shows this load. If the machine's speed
changes within minutes, use --turns.
";

fn main() -> Outcome<()> {
    let arguments: Vec<_> = std::env::args().skip(1).collect();
    let arguments: Vec<_> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["replica", directory, index, journal, service] => {
            group::replica(Path::new(directory), index.parse()?, journal, service)
        }
        ["client", directory, load] => load::client(Path::new(directory), &serde_json::from_str(load)?),
        ["liar", directory, index, fault] => attack::replica(Path::new(directory), index.parse()?, fault),
        ["pest", directory, index, fault] => attack::client(Path::new(directory), index.parse()?, fault),
        ["node", home, role, row, seconds] => {
            node::play(Path::new(home), role, row.parse()?, seconds.parse()?)
        }
        ["etcd-client", load] => etcd::client(&serde_json::from_str(load)?),
        _ => {
            let (mut asked, mut names, mut turns) = (Asked::default(), Vec::new(), 1);
            let mut rest = arguments.iter();
            while let Some(argument) = rest.next() {
                match *argument {
                    "--quick" => asked.quick = true,
                    "--json" => asked.json = true,
                    "--list" => asked.list = true,
                    "--operations" => {
                        let number = rest.next().ok_or("--operations needs a number")?;
                        asked.operations = Some(number.parse()?);
                    }
                    "--seconds" => {
                        asked.seconds = Some(rest.next().ok_or("--seconds needs a number")?.parse()?);
                    }
                    "--former" => asked.former = Some(rest.next().ok_or("--former needs a program")?),
                    "--only" => names.push(*rest.next().ok_or("--only needs a part of a name")?),
                    "--turns" => turns = rest.next().ok_or("--turns needs a number")?.parse()?,
                    "--help" | "-h" => {
                        print!("{HELP}");
                        return Ok(());
                    }
                    other => return Err(format!("unknown option {other}; see --help").into()),
                }
            }
            if names.is_empty() {
                names.push("");
            }
            measure(&mut asked, &names, turns)
        }
    }
}

/// The command line options.
#[derive(Default)]
struct Asked<'a> {
    quick: bool,
    json: bool,
    list: bool,
    only: &'a str,
    former: Option<&'a str>,
    seconds: Option<NonZeroU32>,
    /// The number of operations after which a row without processes ends.
    operations: Option<usize>,
}

impl Asked<'_> {
    /// Whether a row is selected. `main` marks the rows of `--quick`.
    fn wants(&self, name: &str, main: bool) -> bool {
        let named = match self.only.strip_prefix('=') {
            Some(exactly) => name == exactly,
            None => name.contains(self.only),
        };
        named && (main || !self.quick || !self.only.is_empty())
    }

    /// The duration of the measurement for each row.
    fn seconds(&self) -> f64 {
        let usual = if self.quick { 1.5 } else { 8.0 };
        self.seconds.map_or(usual, |seconds| seconds.get().into())
    }
}

fn measure<'a>(asked: &mut Asked<'a>, names: &[&'a str], turns: usize) -> Outcome<()> {
    if asked.list {
        let names = scenario::names()
            .chain(node::names())
            .chain(core::names())
            .chain(attack::names())
            .chain(etcd::names());
        names.for_each(|name| println!("{name}"));
        return Ok(());
    }
    let mut rng = SeedRng::new(process::seed()?);
    let identities = generate_identities(4 + CLIENT_KEYS, &mut rng)?;
    let mut report = Report::new(asked.json, turns > 1);
    for turn in 1..=turns {
        if turns > 1 {
            eprintln!("turn {turn} of {turns}");
        }
        for name in names {
            asked.only = name;
            scenario::measure(asked, &identities, &mut rng, &mut report)?;
            node::measure(asked, &mut report)?;
            core::measure(asked, &identities, &mut rng, &mut report)?;
            attack::measure(asked, &identities, &mut rng, &mut report)?;
            etcd::measure(asked, &mut report)?;
        }
    }
    report.print_medians()
}

/// Splits the identities into those of the replicas and those of the clients.
fn split(identities: &[Identity]) -> (&[Identity], &[Identity]) {
    identities.split_at(4)
}
