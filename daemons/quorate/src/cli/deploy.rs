//! `quorate deploy` and `quorate functions`: deploy and manage functions.

use super::{
    failure::Failure,
    input::{read_module, size},
    options::{GlobalOptions, PlatformOptions},
    output::{print, print_json},
    platform::{Platform, progress},
    saved::{Recover, Restore, Save},
    table::table,
    variables::{Variables, warn_unless_read},
};
use clap::{Args, Subcommand};
use quorate_gateway::{
    api::{Chosen, DeployedFunction, Deployment, FunctionVersion, Settings},
    client::Client,
};
use quorate_records::deployed::NotSwitched;
use quorate_wasm::{Module, Rule};
use std::{
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

/// How often a command looks whether the replicas have switched.
const LOOK_EVERY: Duration = Duration::from_millis(200);

const AFTER_HELP: &str = "\
Examples:
  quorate deploy price.wasm
  quorate eval 'price(120, 250) * 1.19'
  quorate deploy shop.wasm --export unitPrice --name unit_price
  quorate deploy greet.wasm --content-type application/json
  curl \"$URL/v1/functions/greet?wait=5\" -d '{\"name\": \"Ada\"}'
  quorate deploy hook.wasm --env-file .env --secret API_KEY
  quorate deploy hook.wasm --secret API_KEY < key.txt
  quorate deploy account.wasm                  account.open, account.transfer, …

The module exports functions of numbers or of bytes. A new version serves requests that are accepted
from then on; `quorate functions roll-back` makes an earlier one current again. A module that keeps
state is deployed with all of its functions, and a new version continues the state.

A new version keeps the environment variables of the current one. --env, --env-file and --secret add
and replace some, and --unset removes one. Without a terminal, a single --secret is read from the
whole standard input, and several from a line each, in their order. No command shows a value again.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Deploy {
    /// The WebAssembly module.
    file: PathBuf,
    /// The name of the function in expressions; by default, the name of the export, or that of the file for programs and
    /// modules that keep state.
    #[arg(long)]
    name: Option<String>,
    /// The export to deploy, if the module has several.
    #[arg(long)]
    export: Option<String>,
    #[command(flatten)]
    settings: Settings,
    /// Only tells whether the module would be accepted. Its `migrate` runs on the live state, and nothing changes.
    #[arg(long)]
    dry_run: bool,
    /// Lets a module without `migrate` use entries that a later version has migrated.
    #[arg(long)]
    skip_migration: bool,
    /// Fuel for each call; most instructions take one unit. Without it, the configuration's limit applies.
    #[arg(long, value_name = "UNITS")]
    fuel: Option<u32>,
    /// Memory for each call, such as 128Mi. Without it, the configuration's limit applies.
    #[arg(long, value_name = "BYTES", value_parser = size)]
    memory: Option<u32>,
    /// The longest input of a function of bytes. Without it, the configuration's limit applies.
    #[arg(long, value_name = "BYTES", value_parser = size)]
    input: Option<u32>,
    /// The longest output of a function of bytes. Without it, the configuration's limit applies.
    #[arg(long, value_name = "BYTES", value_parser = size)]
    output: Option<u32>,
    #[command(flatten)]
    variables: Variables,
    /// Removes a variable that the current version has.
    #[arg(long, value_name = "NAME", help_heading = "Environment variables")]
    unset: Vec<String>,
    #[command(flatten)]
    at: PlatformOptions,
}

impl Deploy {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let bytes = read_module(&self.file)?;
        let mut platform = Platform::find(&self.at).await?;
        let mut variables = self.variables.read(false)?;
        let module = Module::new(&bytes).ok();
        module.iter().for_each(|module| warn_unless_read(module, &variables));
        self.unset.iter().for_each(|name| variables.unset(name));
        let how = Deployment {
            name: self.name.or_else(|| file_name(&self.file, &module?)),
            export: self.export,
            settings: self.settings,
            dry_run: self.dry_run,
            skip_migration: self.skip_migration,
            fuel: self.fuel,
            memory: self.memory,
            input: self.input,
            output: self.output,
        };
        let deployed = platform.client().deploy_with(bytes.into(), &how, &variables).await?;
        let removed = deployed.removed.clone();
        for version in &removed {
            eprintln!("note: removed version {version} of {} to make room for this one", deployed.name);
        }
        let deployed = if how.dry_run { deployed } else { switched(platform.client(), deployed).await? };
        let deployed = DeployedFunction { removed, ..deployed };
        if global.json {
            return print_json(&deployed);
        }
        if how.dry_run {
            let size = deployed
                .would_keep
                .map(|size| format!(", and keep {} entries with {} bytes", size.count, size.bytes));
            return print(&format!(
                "{} would be deployed{}; nothing was changed",
                deployed.name,
                size.unwrap_or_default()
            ));
        }
        print(&current(&deployed).map(|version| line(&deployed.name, version)).unwrap_or_default())
    }
}

/// Waits until the replicas of a state have switched to its next version. Fails if they refuse it, or have stopped.
async fn switched(client: &mut Client, mut function: DeployedFunction) -> Result<DeployedFunction, Failure> {
    let Some(version) = function.next else { return Ok(function) };
    let _progress = progress("waiting for the replicas to switch");
    // If another version is chosen meanwhile, they may still switch to this one first, and refuse the other.
    while function.next.is_some() {
        if let Some(why) = function.stopped {
            return Err(Failure::Stopped { version, why });
        }
        tokio::time::sleep(LOOK_EVERY).await;
        function = client.function(&function.name).await?;
    }
    NotSwitched::of(version, function.current, function.refused.as_ref())
        .map_or(Ok(function), |why| Err(why.into()))
}

/// The file names a program, and a module that keeps state, because no function in them does.
fn file_name(file: &Path, module: &Module) -> Option<String> {
    let is_program = module.exports().keys().eq(["_start"]);
    let name = file.file_stem()?.to_str()?.replace('-', "_").to_lowercase();
    (is_program || module.keeps_state()).then_some(name)
}

fn current(deployed: &DeployedFunction) -> Option<&FunctionVersion> {
    deployed.versions.iter().find(|version| version.version == deployed.current)
}

fn line(name: &str, version: &FunctionVersion) -> String {
    let FunctionVersion { version: number, signature, sha256, bytes, .. } = version;
    let variables = variables(version).map(|names| format!(", with {names}")).unwrap_or_default();
    let sha256 = sha256.get(..8).unwrap_or(sha256);
    let about = format!("version {number}, sha256 {sha256}…, {bytes} bytes{variables}");
    if version.functions.is_empty() {
        return format!("{name}{signature}     {about}");
    }
    format!("{}     {about}, keeps state", functions(name, version))
}

/// The functions of a module that keeps state, as expressions call them.
fn functions(name: &str, version: &FunctionVersion) -> String {
    version.called(name).into_iter().map(|(name, _)| name).collect::<Vec<_>>().join(", ")
}

/// What a version is, in a table.
fn signature(name: &str, version: &FunctionVersion) -> String {
    match &*version.functions {
        [] => version.signature.clone(),
        _ => functions(name, version),
    }
}

/// The names of a version's environment variables.
fn variables(version: &FunctionVersion) -> Option<String> {
    version.environment.as_ref().map(|environment| environment.variables.join(", "))
}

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
    /// Replaces the state of a function by a saved one, or by the entries that `quorate state --json` has printed.
    Restore(Restore),
    /// Begins a new group of replicas after too many have lost their journals.
    Recover(Recover),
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
    /// The version's number; without it, the last one before the current one that has been current, too.
    #[arg(value_name = "VERSION")]
    number: Option<u32>,
    /// Lets a module without `migrate` use entries that a later version has migrated.
    #[arg(long)]
    skip_migration: bool,
}

#[derive(Args, Debug)]
pub(crate) struct Remove {
    #[command(flatten)]
    named: Named,
    /// Removes this version alone, which must not be the current one.
    #[arg(value_name = "VERSION")]
    number: Option<u32>,
    /// Deletes the state of the function, too. Nothing but a backup brings it back.
    #[arg(long, conflicts_with = "number")]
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
                    let current = current(function);
                    [
                        function.name.clone(),
                        current.map(|version| signature(&function.name, version)).unwrap_or_default(),
                        function.current.to_string(),
                        function.versions.len().to_string(),
                    ]
                };
                let rows: Vec<_> = functions.iter().map(row).collect();
                print(&table(["FUNCTION", "SIGNATURE", "VERSION", "KEPT"], &rows))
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
                    None => {
                        let function = client.function(&named.name).await?;
                        let earlier = function
                            .versions
                            .iter()
                            .filter(|version| !version.untried)
                            .map(|version| version.version);
                        let earlier = match function.next {
                            // During a switch, the way back leads to the version that it began with.
                            Some(next) if next > function.current => Some(function.current),
                            next => {
                                earlier.filter(|version| *version < next.unwrap_or(function.current)).max()
                            }
                        };
                        earlier.ok_or(Failure::NoEarlierVersion {
                            name: function.name,
                            current: function.next.unwrap_or(function.current),
                        })?
                    }
                };
                let chosen = client.choose(&named.name, &Chosen { version, skip_migration }).await?;
                show(&switched(client, chosen).await?, global)
            }
            Self::Save(save) => save.run(global).await,
            Self::Restore(restore) => restore.run(global).await,
            Self::Recover(recover) => recover.run(global).await,
            Self::Remove(Remove { named, number: version, delete_state }) => {
                let mut platform = Platform::find(&named.at).await?;
                if delete_state {
                    platform.client().remove_with_state(&named.name).await?;
                } else {
                    platform.client().remove(&named.name, version).await?;
                }
                let what = version.map_or_else(String::new, |version| format!("version {version} of "));
                print(&format!("{what}{} was removed", named.name))
            }
        }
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
        ]
    };
    let rows: Vec<_> = function.versions.iter().map(row).collect();
    let head =
        ["VERSION", "", "FUNCTION", "SHA256", "BYTES", "FUEL", "MEMORY", "INPUT", "OUTPUT", "DEPLOYED"];
    let variables = function.versions.iter().filter_map(|version| {
        Some(format!("version {} has the variables {}\n", version.version, variables(version)?))
    });
    let is_former = |version: &&FunctionVersion| version.rule < Rule::NEWEST.number();
    let rule = current(function).filter(is_former).map(|FunctionVersion { version, .. }| {
        format!("version {version} has a former rule for fuel, and is not compiled; deploy its module again to change that\n")
    });
    let stopped = function.stopped.iter().map(|why| format!("{why}\n"));
    print(&(table(head, &rows) + &variables.chain(rule).chain(stopped).collect::<String>()))
}

/// `64Mi` for 64 times 2^20 bytes.
fn binary(bytes: u32) -> String {
    match bytes.trailing_zeros() {
        20.. => format!("{}Mi", bytes >> 20),
        10.. => format!("{}Ki", bytes >> 10),
        _ => bytes.to_string(),
    }
}
