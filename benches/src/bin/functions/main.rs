//! The processor time of functions: in the engines, for a unit of fuel, over HTTP, in their first call, and after a heavy one.
//!
//!     benches/functions/run [--only PART] [--turns N]

mod cases;
mod engines;
mod first_call;
mod fuel;
mod heavy;
mod http;

use clap::{Parser, ValueEnum};

/// The processor time of functions. `benches/functions/run` builds what this program needs.
#[derive(Parser)]
struct Arguments {
    /// Measures only this part; can be repeated.
    #[arg(long)]
    only: Vec<Part>,
    /// How many times each figure is measured. The tables have medians.
    #[arg(long, default_value_t = 3)]
    turns: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Calls of the examples, beside native code.
    Engines,
    /// The time of a unit of fuel in each import and bulk instruction, beside a plain loop.
    Fuel,
    /// Calls over HTTP with four replicas, beside workerd and Node.js.
    Http,
    /// A long first call of a function, beside the same call later on.
    FirstCall,
    /// Light calls after one that writes much memory, beside those before it.
    Heavy,
}

#[tokio::main]
async fn main() {
    let Arguments { only, turns } = Arguments::parse();
    let is_wanted = |part| only.is_empty() || only.contains(&part);
    if is_wanted(Part::Engines) {
        engines::measure(turns);
    }
    if is_wanted(Part::Fuel) {
        fuel::measure(turns);
    }
    if is_wanted(Part::Http) {
        http::measure(turns).await;
    }
    if is_wanted(Part::FirstCall) {
        first_call::measure(turns).await;
    }
    if is_wanted(Part::Heavy) {
        heavy::measure(turns).await;
    }
}
