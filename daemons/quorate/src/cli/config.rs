//! `quorate config check`: prints every setting with its value and source.

use super::{
    failure::Failure,
    options::{ConfigOptions, GlobalOptions},
    output::{print, print_json},
};
use clap::{Args, Subcommand};
use quorate_config::{LoadedConfig, PodBackend, ValueSource};
use quorate_process::files::check_writable;
use quorate_transport::{
    identity::Identities,
    tls::{ControlTls, public},
};
use std::fmt::{Display, Write as _};
use unicode_width::UnicodeWidthStr;

#[derive(Debug, Subcommand)]
pub(crate) enum Config {
    /// Checks the configuration and the files that it names, and prints every setting with its value and source.
    Check(Check),
}

const AFTER_HELP: &str = "\
The first of these sources that has a setting wins:
  1. flags: --data, --set KEY=VALUE
  2. the environment: QUORATE_LIMITS_NODES for limits.nodes
  3. the file: --config FILE, QUORATE_CONFIG, or ./quorate.toml if it exists
  4. the default
The section [functions.default] applies to all functions. The output is itself a valid
configuration file.

This opens the certificates, keys and tokens that a start would open, and checks that the folders
for data and backups can be written. It changes nothing. Run it as the platform's user.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Check {
    #[command(flatten)]
    settings: ConfigOptions,
}

impl Config {
    pub(super) fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let Self::Check(check) = self;
        let loaded = check.settings.load_own(&[])?;
        if global.json {
            print_json(&loaded.in_force().iter().map(as_json).collect::<Vec<_>>())?;
        } else {
            print(&text(&loaded))?;
        }
        // Each pod has only the files of its daemon.
        let (obstacles, is_elsewhere) =
            (obstacles(&loaded.config), loaded.config.backend == PodBackend::Kubernetes);
        for why in &obstacles {
            eprintln!("{}: {why}", if is_elsewhere { "warning" } else { "error" });
        }
        if obstacles.is_empty() || is_elsewhere { Ok(()) } else { Err(Failure::Unusable) }
    }
}

/// Why a platform could not start here, or could not take its backups.
fn obstacles(config: &quorate_config::Config) -> Vec<String> {
    fn why<T>(result: Result<T, impl Display>) -> Option<String> {
        result.err().map(|error| error.to_string())
    }
    let data = why(check_writable(&config.data));
    let engines = &config.engines.settings;
    [
        data.map(|why| format!("can't write to the data folder {}: {why}", config.data.display())),
        why(quorate_gateway::check_settings(config)),
        why(Identities::at(&config.data).check()).map(|why| {
            format!(
                "{why}; but it protects the variables of functions, so take it from a backup if you have one"
            )
        }),
        // Without a CA of the operator, the start creates one.
        config.tls.ca.as_ref().and_then(|_| why(ControlTls::of(config))),
        config.outbound.ca.as_ref().and_then(|ca| why(public::client(Some(ca)))),
        why(quorate_cluster::backup::check_settings(config)),
    ]
    .into_iter()
    .chain(engines.files.keys().map(|key| why(engines.read(key))))
    .flatten()
    .collect()
}

fn as_json(value: &quorate_config::EffectiveSetting) -> serde_json::Value {
    serde_json::json!({
        "key": value.key,
        "value": value.value.trim_matches('"'),
        "from": value.place.to_string(),
        "about": value.about(),
    })
}

/// TOML has letters outside ASCII in quotes.
fn as_toml(key: &str) -> String {
    let part = |part: &str| if part.is_ascii() { part.to_owned() } else { format!("\"{part}\"") };
    key.split('.').map(part).collect::<Vec<_>>().join(".")
}

fn text(loaded: &LoadedConfig) -> String {
    let values = loaded.in_force();
    let lines: Vec<_> =
        values.iter().map(|value| format!("{} = {}", as_toml(&value.key), value.value)).collect();
    // A long value shifts only its own remark.
    let width = lines.iter().map(|line| line.width()).filter(|width| *width <= 60).max().unwrap_or(0);
    let mut text = match &loaded.file {
        Some(file) => format!("# {} is valid.\n", file.display()),
        None => "# No configuration file: ./quorate.toml does not exist, and none was named.\n".to_owned(),
    };
    for name in &loaded.ignored {
        writeln!(text, "# {name} in the environment is no setting.").expect("a String takes all");
    }
    let mut section = "";
    for (value, line) in values.iter().zip(lines) {
        let (this, _) = value.key.rsplit_once('.').unwrap_or(("", ""));
        if this != section {
            text.push('\n');
            section = this;
        }
        let pad = width.saturating_sub(line.width());
        let place = match &value.place {
            ValueSource::Default => String::new(),
            place => format!("[{place}] "),
        };
        writeln!(text, "{line}{:pad$}  # {place}{}", "", value.about()).expect("a String takes all");
    }
    text
}
