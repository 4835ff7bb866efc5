//! `quorate functions states`, `discard` and `undone`: what restores and recoveries have left behind.

use super::{
    failure::Failure,
    faults::time,
    options::{GlobalOptions, PlatformOptions},
    output::{print, print_json},
    platform::{Platform, progress},
    table::{size_of, table},
};
use clap::Args;
use quorate_gateway::api::{StateStatus, UndoneCall};
use serde_json::json;

#[derive(Args, Debug)]
pub(crate) struct Discard {
    /// The function, as it was deployed.
    name: String,
    /// The copy, as `quorate functions states` names it.
    copy: String,
    /// Deletes it although the function may need it to run again.
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    at: PlatformOptions,
}

impl Discard {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        Platform::find(&self.at).await?.client().discard(&self.name, &self.copy, self.force).await?;
        if global.json {
            return print_json(&json!({ "function": self.name, "discarded": self.copy }));
        }
        print(&format!("{} was deleted", self.copy))
    }
}

pub(super) async fn states(at: &PlatformOptions, global: &GlobalOptions) -> Result<(), Failure> {
    let mut platform = Platform::find(at).await?;
    let client = platform.client();
    let states = client.states().await?;
    if states.is_empty() {
        // While a restore waits, the list is empty, because the status needs it. This question is refused then.
        client.functions().await?;
    }
    if global.json {
        return print_json(&states);
    }
    if states.is_empty() {
        return print("no function keeps state");
    }
    let row = |state: &StateStatus| {
        [
            state.function.clone(),
            state.id.clone().unwrap_or_default(),
            state.epoch.map(|epoch| epoch.to_string()).unwrap_or_default(),
        ]
    };
    let stops: String =
        states.iter().filter_map(|state| Some(format!("\n{}.\n", state.stopped.as_ref()?))).collect();
    print(
        &(table(["FUNCTION", "ID", "EPOCH"], &Vec::from_iter(states.iter().map(row)))
            + &of_copies(&states)
            + &stops),
    )
}

/// A table of all copies, if there are some.
pub(super) fn of_copies(states: &[StateStatus]) -> String {
    let mut rows = Vec::new();
    for StateStatus { function, copies, .. } in states {
        rows.extend(copies.iter().map(|copy| {
            let role = if copy.needed { "may be needed" } else { "set aside" };
            [
                function.clone(),
                copy.name.clone(),
                copy.bytes.map(size_of).unwrap_or_default(),
                role.to_owned(),
                copy.path.clone().unwrap_or_default(),
            ]
        }));
    }
    if rows.is_empty() {
        return String::new();
    }
    let copies = table(["FUNCTION", "COPY", "SIZE", "ROLE", "PATH"], &rows);
    let unused = states.iter().filter(|state| {
        state.stopped.is_none() && state.id.is_none() && state.copies.iter().any(|copy| copy.needed)
    });
    let advice = String::from_iter(unused.map(|StateStatus { function, .. }| {
 format!("If `{function}` is not deployed, deploy it, and give it its state with `quorate functions recover {function}`.\n")
}));
    format!(
        "\n{copies}These copies of states stay until `quorate functions discard FUNCTION COPY` deletes them.\n{advice}"
    )
}

pub(super) async fn undone(name: &str, at: &PlatformOptions, global: &GlobalOptions) -> Result<(), Failure> {
    let (mut platform, progress) = (Platform::find(at).await?, progress("reading all requests"));
    let mut calls = platform.client().undone(name).await?;
    drop(progress);
    calls.sort_by_key(|call| call.accepted_ms);
    if global.json {
        return print_json(&calls);
    }
    if calls.is_empty() {
        return print(&format!("no stored request is known to have lost a call of {name}"));
    }
    let row = |call: &UndoneCall| [time(call.accepted_ms), call.id.to_string(), call.function.clone()];
    print(&table(["ACCEPTED", "REQUEST", "CALL"], &Vec::from_iter(calls.iter().map(row))))
}
