//! `quorate scale`: sets a function's number of worker sets, or shows how it came about.

use super::{
    failure::Failure,
    faults::time,
    options::{GlobalOptions, PlatformOptions},
    output::{print, print_json},
    platform::Platform,
    table::table,
};
use clap::Args;
use quorate_gateway::api::ScalingStatus;

#[derive(Args, Debug)]
pub(crate) struct Scale {
    /// The function, built in or deployed. A stateful one always has one set.
    function: String,
    /// Number of worker sets, between sets_min and sets_max. The autoscaler may change it again; see the
    /// setting functions.NAME.scaling. Without a number, the command prints the decisions of the last hour.
    desired: Option<u32>,
    #[command(flatten)]
    at: PlatformOptions,
}

impl Scale {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let mut platform = Platform::find(&self.at).await?;
        let Some(desired) = self.desired else {
            let decisions = platform.client().scaling_history(&self.function).await?;
            return if global.json { print_json(&decisions) } else { print(&decisions_of(&decisions)) };
        };
        let scale = platform.client().scale(&self.function, desired).await?;
        if global.json {
            return print_json(&scale);
        }
        print(&format!(
            "{}: scaling to {} worker set{}",
            self.function,
            scale.desired,
            if scale.desired == 1 { "" } else { "s" }
        ))
    }
}

fn decisions_of(decisions: &[ScalingStatus]) -> String {
    if decisions.is_empty() {
        return "the autoscaler has not observed this function in the last hour".into();
    }
    let number = |number: Option<f64>| number.map(|number| format!("{number:.2}")).unwrap_or_default();
    let rows: Vec<_> = decisions
        .iter()
        .map(|one| {
            [
                time(one.at_ms),
                format!("{}/{}", one.ready, one.desired),
                number(Some(one.observed)),
                number(one.forecast),
                one.waiting.to_string(),
                number(one.wait_ms),
                one.reason.replace('_', " "),
            ]
        })
        .collect();
    table(["TIME", "SETS", "LOAD", "FORECAST", "WAITING", "WAIT MS", "REASON"], &rows)
}
