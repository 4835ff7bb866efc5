//! `quorate inject`: makes a pod of a platform fail that was started for this.

use super::{
    failure::Failure,
    options::{GlobalOptions, PlatformOptions},
    output::{print, print_json},
    platform::Platform,
};
use clap::{Args, ValueEnum};
use quorate_gateway::api::{InjectedFault, Injection};

const AFTER_HELP: &str = "\
TARGET is a pod that `quorate status` lists, such as add-0-worker or add-0-replica-2, or the
primary of a worker set, such as add-0-primary. A worker can't lie.

The platform must have been started with `quorate up --play`. Answers go on meanwhile, and
`quorate faults` shows what the platform has noticed and done.

Examples:
  quorate inject kill add-0-primary
  quorate inject stop add-0-worker
  quorate inject lie add-0-replica-1";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Inject {
    /// What happens to the pod.
    #[arg(value_enum)]
    how: How,
    /// The pod, or the primary of a worker set.
    target: String,
    #[command(flatten)]
    at: PlatformOptions,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum How {
    /// Its process ends at once.
    Kill,
    /// Its process stops working, without ending.
    Stop,
    /// It becomes Byzantine, and returns wrong results.
    Lie,
}

impl Inject {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let (how, done) = match self.how {
            How::Kill => (InjectedFault::Kill, "killed"),
            How::Stop => (InjectedFault::Stop, "stopped"),
            How::Lie => (InjectedFault::Lie, "lies from now on"),
        };
        let injected = platform.client().inject(&Injection { how, target: self.target }).await?;
        if global.json {
            return print_json(&injected);
        }
        print(&format!("{}: {done}", injected.target))
    }
}
