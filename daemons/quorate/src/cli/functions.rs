//! `quorate functions`: lists deployed functions, and selects and removes their versions.

use super::{
    copies::{self, Discard},
    deploy::{functions, switched, variables},
    failure::Failure,
    options::{GlobalOptions, PlatformOptions},
    output::{print, print_json},
    platform::Platform,
    saved::{Recover, Restore, Save},
    table::table,
};
use clap::{Args, Subcommand};
use quorate_gateway::api::{Chosen, DeployedFunction, FunctionVersion, MessageCounts};
use quorate_wasm::Rule;
use std::time::{Duration, UNIX_EPOCH};

#[derive(Debug, Subcommand)]
pub(crate) enum Functions {
    /// Lists all deployed functions.
    List(PlatformOptions),
    /// Shows a function's versions.
    Show(Named),
    /// Makes another version current, for example an earlier one.
    RollBack(RollBack),
    /// Removes a function, or one version of it.
    Remove(Remove),
    /// Saves the state of a function in a file, with the proof that its replicas held it.
    Save(Save),
    /// Replaces the state of a function by a saved one, or by entries in JSON Lines.
    Restore(Restore),
    /// Gives the state of a stopped function to a new group of replicas, from its journals or from a file.
    Recover(Recover),
    /// Lists the answered calls that a restore or a recovery has undone.
    Undone(Named),
    /// Lists the id and the epoch of each state, and the copies that were set aside.
    States(PlatformOptions),
    /// Deletes a copy of a state that was set aside.
    Discard(Discard),
}

#[derive(Args, Debug)]
pub(crate) struct Named {
    /// The function.
    name: String,
    #[command(flatten)]
    at: PlatformOptions,
}

#[derive(Args, Debug)]
pub(crate) struct RollBack {
    #[command(flatten)]
    named: Named,
    /// The version's number; without it, the highest number below the current one that has run.
    #[arg(value_name = "VERSION", help_heading = None)]
    number: Option<u32>,
    /// Lets a module without `migrate` use entries that a later version has migrated.
    #[arg(long, help_heading = None)]
    skip_migration: bool,
}

#[derive(Args, Debug)]
pub(crate) struct Remove {
    #[command(flatten)]
    named: Named,
    /// Removes this version alone, which must not be the current one.
    #[arg(value_name = "VERSION", help_heading = None)]
    number: Option<u32>,
    /// Deletes the state of the function, too, with the messages in its outbox. Nothing but a backup brings it back.
    #[arg(long, conflicts_with = "number", help_heading = None)]
    delete_state: bool,
}

impl Functions {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        match self {
            Self::List(at) => {
                let mut platform = Platform::find(&at).await?;
                let functions = platform.client().functions().await?;
                if global.json {
                    return print_json(&functions);
                }
                if functions.is_empty() {
                    return print("no functions were deployed; `quorate deploy` does that");
                }
                let row = |function: &DeployedFunction| {
                    let current = function.current();
                    [
                        function.name.clone(),
                        current.map(|version| signature(&function.name, version)).unwrap_or_default(),
                        function.current.to_string(),
                        function.versions.len().to_string(),
                        current.map(access).unwrap_or_default(),
                    ]
                };
                let rows: Vec<_> = functions.iter().map(row).collect();
                print(&table(["FUNCTION", "SIGNATURE", "VERSION", "KEPT", "ACCESS"], &rows))
            }
            Self::Show(named) => {
                let function = Platform::find(&named.at).await?.client().function(&named.name).await?;
                show(&function, global)
            }
            Self::RollBack(RollBack { named, number: version, skip_migration }) => {
                let mut platform = Platform::find(&named.at).await?;
                let client = platform.client();
                let version = match version {
                    Some(version) => version,
                    None => earlier(&client.function(&named.name).await?, global)?,
                };
                let chosen = client.choose(&named.name, &Chosen { version, skip_migration }).await?;
                show(&switched(client, chosen).await?, global)
            }
            Self::Undone(named) => copies::undone(&named.name, &named.at, global).await,
            Self::States(at) => copies::states(&at, global).await,
            Self::Discard(discard) => discard.run(global).await,
            Self::Save(save) => save.run(global).await,
            Self::Restore(restore) => restore.run(global).await,
            Self::Recover(recover) => recover.run(global).await,
            Self::Remove(Remove { named, number: version, delete_state }) => {
                let mut platform = Platform::find(&named.at).await?;
                if delete_state {
                    // The token of a pipeline may not list them.
                    let states = platform.client().states().await.unwrap_or_default();
                    let removed = platform.client().remove_with_state(&named.name).await?;
                    match removed.map(|removed| removed.dropped_messages.map(MessageCounts::any)) {
                        Some(Some(Some(messages))) => eprintln!("note: dropped {messages} with its outbox"),
                        Some(None) => {
                            eprintln!(
                                "note: dropped any messages in its outbox; its replicas could not count them"
                            );
                        }
                        Some(Some(None)) | None => {}
                    }
                    if states.iter().any(|state| {
                        state.function == named.name && state.copies.iter().any(|copy| !copy.needed)
                    }) {
                        eprintln!(
                            "note: the copies of its state that were set aside stay; `quorate functions states` lists them"
                        );
                    }
                } else {
                    platform.client().remove(&named.name, version).await?;
                }
                let what = version.map_or_else(String::new, |version| format!("version {version} of "));
                print(&format!("{what}{} was removed", named.name))
            }
        }
    }
}

/// The version to which a rollback goes. Says so if another one has run more recently.
fn earlier(function: &DeployedFunction, global: &GlobalOptions) -> Result<u32, Failure> {
    let DeployedFunction { name, current, next, previous, versions, .. } = function;
    let mut ran = versions.iter().filter(|version| !version.untried).map(|version| version.version);
    let from = next.unwrap_or(*current);
    // During a switch, the way back leads to the version that it began with.
    let earlier =
        if from > *current { Some(*current) } else { ran.clone().filter(|version| *version < from).max() };
    let other = previous
        .filter(|previous| next.is_none() && Some(*previous) != earlier && ran.any(|kept| kept == *previous));
    let hint = other.map(|other| format!("; version {other} ran before version {current}, and `quorate functions roll-back {name} {other}` goes to that"));
    match (earlier, hint) {
        (None, hint) => Err(Failure::NoEarlierVersion {
            name: name.clone(),
            current: from,
            hint: hint.unwrap_or_default(),
        }),
        (Some(earlier), Some(hint)) if !global.json => {
            eprintln!("note: rolling back to version {earlier}, the next lower number{hint}");
            Ok(earlier)
        }
        (Some(earlier), _) if from > *current && !global.json => {
            eprintln!("note: cancelling the switch to version {from}, with any migration that is under way");
            Ok(earlier)
        }
        (Some(earlier), _) => Ok(earlier),
    }
}

fn show(function: &DeployedFunction, global: &GlobalOptions) -> Result<(), Failure> {
    if global.json {
        return print_json(function);
    }
    let row = |version: &FunctionVersion| {
        let deployed = UNIX_EPOCH + Duration::from_millis(version.deployed_ms);
        [
            version.version.to_string(),
            match version.version {
                number if number == function.current => "current",
                number if Some(number) == function.next => "next",
                _ if version.untried => "never ran",
                _ => "",
            }
            .to_owned(),
            match &*version.functions {
                [] => format!("{}{}", function.name, version.signature),
                _ => signature(&function.name, version),
            },
            version.sha256.clone(),
            version.bytes.to_string(),
            version.limits.fuel.to_string(),
            binary(version.limits.memory),
            binary(version.limits.input),
            binary(version.limits.output),
            humantime::format_rfc3339_seconds(deployed).to_string(),
            access(version),
        ]
    };
    let rows: Vec<_> = function.versions.iter().map(row).collect();
    let head = [
        "VERSION", "", "FUNCTION", "SHA256", "BYTES", "FUEL", "MEMORY", "INPUT", "OUTPUT", "DEPLOYED",
        "ACCESS",
    ];
    let variables = function.versions.iter().filter_map(|version| {
        Some(format!("version {} has the variables {}\n", version.version, variables(version)?))
    });
    let limits = function.versions.iter().filter_map(|version| {
        Some(format!("version {} limits its state to {} MiB\n", version.version, version.settings.state_mib?))
    });
    let limits = limits.chain(
        function.versions.iter().filter(|version| !version.settings.send_to.is_empty()).map(|version| {
            format!("version {} may send to {}\n", version.version, version.settings.send_to.join(", "))
        }),
    );
    let limits = limits.chain(function.versions.iter().filter_map(|version| {
        let most = version.settings.requests_at_once?;
        Some(format!("version {} limits its requests to {most} at once for each receiver\n", version.version))
    }));
    let undoing = function.versions.iter().filter(|version| version.settings.undo_5xx);
    let limits = limits
        .chain(undoing.map(|version| {
            format!("version {} undoes requests that it answers with 5xx\n", version.version)
        }));
    let types = function.versions.iter().filter_map(|version| {
        Some(format!(
            "version {} answers with {}\n",
            version.version,
            version.settings.content_type.as_ref()?
        ))
    });
    let is_former = |version: &&FunctionVersion| version.rule == Rule::First.number();
    let rule = function.current().filter(is_former).map(|FunctionVersion { version, .. }| {
        format!("version {version} has a former rule for fuel, and is not compiled; deploy its module again to change that\n")
    });
    let stopped = function.stopped.iter().map(|why| format!("{why}\n"));
    print(
        &(table(head, &rows)
            + &variables.chain(limits).chain(types).chain(rule).chain(stopped).collect::<String>()),
    )
}

/// What a version is, in a table.
fn signature(name: &str, version: &FunctionVersion) -> String {
    match &*version.functions {
        [] => version.signature.clone(),
        _ => functions(name, version),
    }
}

fn access(version: &FunctionVersion) -> String {
    if version.settings.public { "public" } else { "private" }.to_owned()
}

/// `64Mi` for 64 times 2^20 bytes.
fn binary(bytes: u32) -> String {
    match bytes.trailing_zeros() {
        20.. => format!("{}Mi", bytes >> 20),
        10.. => format!("{}Ki", bytes >> 10),
        _ => bytes.to_string(),
    }
}
