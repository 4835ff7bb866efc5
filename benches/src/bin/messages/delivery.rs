//! Messages from one function to another, beside one-way messages between virtual objects of Restate.

use crate::{
    cpu, median, ms,
    pair::{KEYS, Pair},
    percentile, ratio,
};
use futures::future::join_all;
use std::time::{Duration, Instant, SystemTime};
use tokio::time::sleep;

/// The most calls in flight.
const CLIENTS: u32 = 64;

/// The most messages of a measurement. All of them fit into the outbox at once.
const MESSAGES_MAX: u32 = 40_000;

/// The pause between two reads of a counter. It does not affect the rate, because the receiver notes the time itself.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// The pause before each call whose latency is measured.
const REST: Duration = Duration::from_millis(100);

/// Restate executes the messages for one object one after the other, and those for different objects concurrently.
const SHAPES: [Shape; 4] = [
    Shape { per_call: 1, keys: KEYS },
    Shape { per_call: 100, keys: KEYS },
    Shape { per_call: 1, keys: 1 },
    Shape { per_call: 100, keys: 1 },
];

#[derive(clap::Args)]
pub(crate) struct Arguments {
    /// The address at which Restate takes requests.
    #[arg(long, requires = "restate_pid")]
    restate: Option<String>,
    /// The process of Restate's server or of its service, for the CPU time; can be repeated.
    #[arg(long)]
    restate_pid: Vec<u32>,
    /// How many times each row is measured.
    #[arg(long, default_value_t = 3)]
    turns: usize,
    /// About how long a measurement of the rate takes.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u64).range(1..))]
    seconds: u64,
    /// The number of calls for each latency in a turn.
    #[arg(long, default_value_t = 11, value_parser = clap::value_parser!(u32).range(1..))]
    samples: u32,
}

#[derive(Clone, Copy)]
struct Shape {
    per_call: u32,
    keys: u32,
}

/// A measurement of the rate.
struct Flow {
    messages: f64,
    took: Duration,
    cpu: Duration,
}

impl Flow {
    fn rate(&self) -> f64 {
        self.messages / self.took.as_secs_f64()
    }

    fn cpu_us(&self) -> f64 {
        self.cpu.as_secs_f64() * 1e6 / self.messages
    }
}

/// The measurements of one system, with an element for each turn.
#[derive(Default)]
struct Measured {
    /// The number of calls for each shape.
    calls: [Option<u32>; SHAPES.len()],
    flows: [Vec<Flow>; SHAPES.len()],
    latencies: Vec<[f64; 3]>,
}

pub(crate) async fn measure(arguments: &Arguments) {
    let (mut quorate, mut restate) = (Measured::default(), Measured::default());
    for turn in 1..=arguments.turns {
        // No platform runs during Restate's turn.
        quorate.take_turn(Pair::in_quorate().await, arguments).await;
        if let Some(url) = &arguments.restate {
            restate.take_turn(Pair::in_restate(url, &arguments.restate_pid).await, arguments).await;
        }
        eprintln!("turn {turn} of {} has ended", arguments.turns);
    }
    let systems = [("Quorate", &quorate), ("Restate", &restate)];
    let systems = systems.iter().filter(|(_, measured)| !measured.latencies.is_empty());

    println!(
        "| messages per call | keys | system | messages in a turn | messages/s | CPU per message, µs | rate ÷ Restate's | CPU ÷ Restate's |"
    );
    println!("| ---: | ---: | --- | ---: | ---: | ---: | ---: | ---: |");
    for (at, Shape { per_call, keys }) in SHAPES.iter().enumerate() {
        for (name, measured) in systems.clone() {
            let (ours, theirs) = (&measured.flows[at], &restate.flows[at]);
            println!(
                "| {per_call} | {keys} | {name} | {} | {} | {} | {} | {} |",
                median(ours.iter().map(|flow| flow.messages), 0),
                median(ours.iter().map(Flow::rate), 0),
                median(ours.iter().map(Flow::cpu_us), 0),
                ratio(ours, theirs, Flow::rate),
                ratio(ours, theirs, Flow::cpu_us),
            );
        }
    }

    println!("\n| p50 time from a call of an idle sender until | system | ms | ÷ Restate's |");
    println!("| --- | --- | ---: | ---: |");
    let ends = ["its response", "the receiver's time of the message", "a read shows the message's effect"];
    for (at, end) in ends.iter().enumerate() {
        for (name, Measured { latencies, .. }) in systems.clone() {
            let time = median(latencies.iter().map(|turn| turn[at]), 1);
            println!(
                "| {end} | {name} | {time} | {} |",
                ratio(latencies, &restate.latencies, |turn| turn[at])
            );
        }
    }
}

impl Measured {
    async fn take_turn(&mut self, mut pair: Pair, arguments: &Arguments) {
        for ((shape, calls), flows) in SHAPES.into_iter().zip(&mut self.calls).zip(&mut self.flows) {
            let calls = match *calls {
                Some(calls) => {
                    // This warms the server up, as the search does in the first turn.
                    deliver(&mut pair, shape, calls.div_ceil(4)).await;
                    calls
                }
                None => {
                    *calls.insert(calls_in(&mut pair, shape, Duration::from_secs(arguments.seconds)).await)
                }
            };
            let pids = pair.processes();
            let (before, took) = (cpu(&pids), deliver(&mut pair, shape, calls).await);
            // Reading each counter once more tells what the check has cost, which is no part of the messages.
            let after = cpu(&pids);
            pair.received(shape.keys, Duration::ZERO).await;
            let cpu = (after - before).saturating_sub(cpu(&pids) - after);
            flows.push(Flow { messages: f64::from(calls * shape.per_call), took, cpu });
        }
        self.latencies.push(latencies(&mut pair, arguments.samples).await);
        pair.finish().await;
    }
}

/// Finds the number of calls whose messages take about this time.
async fn calls_in(pair: &mut Pair, shape: Shape, time: Duration) -> u32 {
    let (most, mut calls) = (MESSAGES_MAX / shape.per_call, CLIENTS.div_ceil(shape.per_call));
    // The first messages are slower than later ones.
    deliver(pair, shape, calls).await;
    loop {
        let took = deliver(pair, shape, calls).await;
        if took >= time / 4 || calls == most {
            let fitting = u128::from(calls) * time.as_nanos() / took.as_nanos();
            return u32::try_from(fitting).unwrap_or(most).clamp(1, most);
        }
        calls = most.min(3 * calls);
    }
}

/// Makes the calls, and waits for all their messages. Returns the time until the execution of the last one.
async fn deliver(pair: &mut Pair, Shape { per_call, keys }: Shape, calls: u32) -> Duration {
    (0..calls).for_each(|call| pair.expect(call % keys, per_call, keys));
    let (pair, began) = (&*pair, SystemTime::now());
    let client = async |first| {
        for call in (first..calls).step_by(CLIENTS as usize) {
            pair.send(call % keys, per_call, keys).await;
        }
    };
    join_all((0..CLIENTS).map(client)).await;
    let took = pair.received(keys, LOOK_EVERY).await.duration_since(began).expect("the clock goes forwards");
    pair.settled().await;
    took
}

/// The median milliseconds from a call until its response, until the receiver's time of its message, and until a read shows
/// the effect. Replicas agree on the time before they execute a message, so the last two enclose the execution.
async fn latencies(pair: &mut Pair, samples: u32) -> [f64; 3] {
    let mut times = Vec::new();
    for _ in 0..samples {
        // Nobody reads while the first message travels.
        pair.expect(0, 1, 1);
        sleep(REST).await;
        let (sent, began) = (SystemTime::now(), Instant::now());
        pair.send(0, 1, 1).await;
        let responded = began.elapsed();
        sleep(REST / 2).await;
        let executed = pair.received(1, LOOK_EVERY).await.duration_since(sent).unwrap_or_default();

        pair.expect(0, 1, 1);
        sleep(REST).await;
        let began = Instant::now();
        pair.send(0, 1, 1).await;
        pair.received(1, Duration::ZERO).await;
        times.push([responded, executed, began.elapsed()]);
    }
    std::array::from_fn(|at| percentile(times.iter().map(|one| ms(one[at])), 50).expect("there are samples"))
}
