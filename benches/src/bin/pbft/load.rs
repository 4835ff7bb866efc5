//! The client process: sends operations in a closed or open loop and measures their latencies.

use std::{
    cell::Cell,
    path::Path,
    time::{Duration, Instant},
};

use bytes::Bytes;
use futures::{StreamExt as _, stream::FuturesUnordered};
use hdrhistogram::Histogram;
use quorate_pbft::{
    ClientId, ClientSettings, Incarnation,
    runtime::{Client, ClientFailed, Link, LinkSetup},
};
use serde::{Deserialize, Serialize};
use tokio::{
    sync::{mpsc, watch},
    time::{sleep_until, timeout_at},
};

use crate::{Outcome, group, process::seed, puts, report::Row};

/// The time limit for an operation. After it, the benchmark fails.
const DEADLINE: Duration = Duration::from_secs(30);

/// The highest recorded latency in microseconds. Longer ones count as this.
const LATENCY_MAX: u64 = 60_000_000;

/// The load of a client process.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Load {
    pub(crate) clients: usize,
    /// The number of concurrent operations of each client in a closed loop.
    pub(crate) outstanding: usize,
    pub(crate) request_bytes: usize,
    /// Whether the operations are entries for a map. Otherwise all are the same bytes.
    pub(crate) puts: bool,
    pub(crate) seconds: f64,
    /// The rate of an open loop in operations per second; `None` for a closed loop.
    pub(crate) rate: Option<f64>,
    /// Whether each client has its own connections.
    pub(crate) connections: bool,
    /// Whether the group has a faulty member. The warm-up is then longer, because the others must detect it
    /// first.
    pub(crate) patient: bool,
}

/// The result of a client process.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Measured {
    pub(crate) operations: u64,
    seconds: f64,
    pub(crate) p50_us: u64,
    pub(crate) p99_us: u64,
    max_us: u64,
    gap_us: u64,
}

impl Measured {
    /// The row for this result.
    pub(crate) fn row(&self, name: &str, load: &Load) -> Row {
        Row {
            name: name.to_owned(),
            clients: load.clients,
            outstanding: Some(load.outstanding),
            request_bytes: load.request_bytes,
            ops_per_s: self.operations as f64 / self.seconds,
            p50_us: self.p50_us,
            p99_us: self.p99_us,
            max_ms: Some(self.max_us as f64 / 1e3),
            gap_ms: Some(self.gap_us as f64 / 1e3),
            ..Row::default()
        }
    }
}

/// Counts the answers between two points in time.
pub(crate) struct Meter {
    begin: Instant,
    end: Instant,
    latencies: Histogram<u64>,
    last: Cell<Instant>,
    gap: Cell<Duration>,
    /// In an open loop, operations that were due before the end count even if they are answered later.
    open: bool,
}

impl Meter {
    pub(crate) fn new(begin: Instant, end: Instant) -> Outcome<Self> {
        let (last, gap) = (Cell::new(begin), Cell::default());
        Ok(Self { begin, end, latencies: Histogram::new_with_max(LATENCY_MAX, 3)?, last, gap, open: false })
    }

    /// Records the answer to an operation that was due at `due`.
    pub(crate) fn record(&mut self, due: Instant) -> Instant {
        let now = Instant::now();
        if due >= self.begin && due < self.end && (self.open || now <= self.end) {
            let micros = u64::try_from((now - due).as_micros()).unwrap_or(u64::MAX);
            self.latencies.saturating_record(micros);
            self.gap.set(self.gap.get().max(now.saturating_duration_since(self.last.replace(now))));
        }
        now
    }

    pub(crate) fn measured(&self) -> Measured {
        let gap = self.gap.get().max(self.end.saturating_duration_since(self.last.get()));
        Measured {
            operations: self.latencies.len(),
            seconds: (self.end - self.begin).as_secs_f64(),
            p50_us: self.latencies.value_at_quantile(0.5),
            p99_us: self.latencies.value_at_quantile(0.99),
            max_us: self.latencies.max(),
            gap_us: u64::try_from(gap.as_micros()).unwrap_or(u64::MAX),
        }
    }
}

/// Reports the beginning and the end of the measurement.
pub(crate) async fn signal(begin: Instant, end: Instant) {
    sleep_until(begin.into()).await;
    println!("begin");
    sleep_until(end.into()).await;
    println!("end");
}

/// The process of a client.
pub(crate) fn client(directory: &Path, load: &Load) -> Outcome<()> {
    let clients = connect(directory, load)?;
    let (same, sent) = (Bytes::from(vec![7; load.request_bytes]), Cell::new(0));
    let operation = || if load.puts { puts::entry(sent.replace(sent.get() + 1)) } else { same.clone() };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        clients[0].call(operation()).await?;
        println!("first reply");
        let measured = Duration::from_secs_f64(load.seconds);
        let warm_up =
            if load.patient { Duration::from_secs(3) } else { measured.min(Duration::from_secs(1)) };
        let begin = Instant::now() + warm_up;
        let end = begin + measured;
        let mut meter = Meter { open: load.rate.is_some(), ..Meter::new(begin, end)? };
        let work = async {
            match load.rate {
                None => closed(&clients, load.outstanding, &operation, &mut meter).await,
                Some(rate) => open(&clients, rate, &operation, &mut meter).await,
            }
        };
        let late = end + Duration::from_secs(5);
        let ((), done) = tokio::join!(signal(begin, end), timeout_at(late.into(), work));
        done.unwrap_or(Ok(()))?; // a stalled group answers no more operations
        println!("{}", serde_json::to_string(&meter.measured())?);
        Ok(())
    })
}

fn connect(directory: &Path, load: &Load) -> Outcome<Vec<Client>> {
    let configuration = group::configuration(directory)?;
    let (_book, peers) = watch::channel(group::read_book()?);
    let setup = || {
        let (transport, configuration, peers) = (Default::default(), configuration.clone(), peers.clone());
        Outcome::Ok(LinkSetup { configuration, peers, seed: seed()?, transport })
    };
    let shared = Link::connect(setup()?)?;
    let client = |index: usize| {
        let id = ClientId(u32::try_from(index)?);
        let identity = group::client_identity(directory, index)?;
        let link = if load.connections && index > 0 { shared.beside(setup()?)? } else { shared.clone() };
        Ok(link.client(id, identity, Incarnation(1), ClientSettings::default(), DEADLINE)?)
    };
    (0..load.clients).map(client).collect()
}

/// Each client keeps its number of concurrent operations. All of them run in one task, because the answers to
/// many arrive together.
async fn closed(
    clients: &[Client],
    outstanding: usize,
    operation: &impl Fn() -> Bytes,
    meter: &mut Meter,
) -> Result<(), ClientFailed> {
    let invoke = |client: &Client, due: Instant| {
        let (client, operation) = (client.clone(), operation());
        async move { client.call(operation).await.map(|_| (client, due)) }
    };
    let mut now = Instant::now();
    let all = clients.iter().flat_map(|client| std::iter::repeat_n(client, outstanding));
    let mut under_way: FuturesUnordered<_> = all.map(|client| invoke(client, now)).collect();
    while let Some(answered) = under_way.next().await {
        let (client, due) = answered?;
        now = meter.record(due);
        if now < meter.end {
            under_way.push(invoke(&client, now));
        }
    }
    Ok(())
}

/// Operations arrive at a fixed rate, independent of former ones. The latency is measured from the time at
/// which an operation was due, not from when it was sent. A stall therefore counts for all operations that it
/// delayed, which a correction for coordinated omission would only estimate.
async fn open(
    clients: &[Client],
    rate: f64,
    operation: &impl Fn() -> Bytes,
    meter: &mut Meter,
) -> Result<(), ClientFailed> {
    let (due_in, mut due) = mpsc::unbounded_channel();
    let end = meter.end;
    // The runtime's timers have a resolution of one millisecond.
    let clock = std::thread::spawn(move || {
        let (start, mut count) = (Instant::now(), 0u64);
        while start + Duration::from_secs_f64(count as f64 / rate) < end {
            let next = start + Duration::from_secs_f64(count as f64 / rate);
            std::thread::sleep(next.saturating_duration_since(Instant::now()).max(Duration::from_micros(50)));
            let now = Instant::now().min(end);
            let mut next = next;
            while next <= now {
                if due_in.send(next).is_err() {
                    return;
                }
                count += 1;
                next = start + Duration::from_secs_f64(count as f64 / rate);
            }
        }
    });
    let mut turns = clients.iter().cycle();
    let mut under_way = FuturesUnordered::new();
    let mut coming = true;
    while coming || !under_way.is_empty() {
        tokio::select! {
            biased;
            Some(answered) = under_way.next(), if !under_way.is_empty() => {
                let due: Result<Instant, ClientFailed> = answered;
                meter.record(due?);
            }
            arrived = due.recv(), if coming => match arrived {
                None => coming = false,
                Some(due) => if let Some(client) = turns.next() {
                    let operation = operation();
                    under_way.push(async move { client.call(operation).await.map(|_| due) });
                }
            },
        }
    }
    clock.join().expect("the clock doesn't panic");
    Ok(())
}
