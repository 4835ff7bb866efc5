//! `quorate deploy` and `quorate functions`: deploy and manage functions.

use super::{
    failure::Failure,
    input::size,
    options::{GlobalOptions, PlatformOptions},
    output::{print, print_json},
    platform::Platform,
    table::table,
    variables::{Variables, warn_unless_read},
    verify::read,
};
use clap::{Args, Subcommand};
use quorate_gateway::api::{DeployedFunction, Deployment, FunctionVersion};
use quorate_wasm::Module;
use std::{
    path::{Path, PathBuf},
    time::{Duration, UNIX_EPOCH},
};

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
    /// The media type of the output of a function of bytes, such as text/plain.
    #[arg(long, value_name = "TYPE")]
    content_type: Option<String>,
    /// Lets anyone send requests to a program below /f/NAME, without a token.
    #[arg(long)]
    public: bool,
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
        let bytes = read(&self.file)?;
        let mut platform = Platform::find(&self.at).await?;
        let mut variables = self.variables.read(false)?;
        let module = Module::new(&bytes).ok();
        module.iter().for_each(|module| warn_unless_read(module, &variables));
        self.unset.iter().for_each(|name| variables.unset(name));
        let how = Deployment {
            name: self.name.or_else(|| file_name(&self.file, &module?)),
            export: self.export,
            content_type: self.content_type,
            public: self.public,
            fuel: self.fuel,
            memory: self.memory,
            input: self.input,
            output: self.output,
        };
        let deployed = platform.client().deploy_with(bytes.into(), &how, &variables).await?;
        if global.json {
            return print_json(&deployed);
        }
        print(&current(&deployed).map(|version| line(&deployed.name, version)).unwrap_or_default())
    }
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
    /// The version's number; without it, the one before the current one.
    #[arg(value_name = "VERSION")]
    number: Option<u32>,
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
            Self::RollBack(RollBack { named, number: version }) => {
                let mut platform = Platform::find(&named.at).await?;
                let client = platform.client();
                let version = match version {
                    Some(version) => version,
                    None => {
                        let function = client.function(&named.name).await?;
                        let earlier = function.versions.iter().map(|version| version.version);
                        let earlier = earlier.filter(|version| *version < function.current).max();
                        earlier.ok_or(Failure::NoEarlierVersion {
                            name: function.name,
                            current: function.current,
                        })?
                    }
                };
                show(&client.choose(&named.name, version).await?, global)
            }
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
            if version.version == function.current { "current" } else { "" }.to_owned(),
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
    print(&(table(head, &rows) + &variables.collect::<String>()))
}

/// `64Mi` for 64 times 2^20 bytes.
fn binary(bytes: u32) -> String {
    match bytes.trailing_zeros() {
        20.. => format!("{}Mi", bytes >> 20),
        10.. => format!("{}Ki", bytes >> 10),
        _ => bytes.to_string(),
    }
}
