//! Options that several commands share.

use super::{
    data,
    failure::Failure,
    input::{file, idempotency_key},
};
use crate::log::LogFormat;
use clap::Args;
use quorate_cluster::backend::process::Program;
use quorate_config::{Config, LoadedConfig, Sources};
use quorate_formats::text::{bare, utf8};
use std::path::{Path, PathBuf};
use zeroize::Zeroizing;

/// Options of every command.
#[derive(Args, Debug)]
pub(crate) struct GlobalOptions {
    /// Prints results and errors as JSON.
    #[arg(long, global = true, help_heading = "Output")]
    pub(crate) json: bool,
    /// Log level (error, warn, info, debug, trace) or filter, such as quorate::gateway=debug; logs go to
    /// standard error.
    #[arg(long, global = true, value_name = "FILTER", env = "QUORATE_LOG", help_heading = "Output")]
    #[arg(hide_env_values = true)]
    pub(super) log: Option<String>,
    /// Format of log lines.
    #[arg(long, global = true, value_enum, value_name = "text|json", default_value = "text")]
    #[arg(help_heading = "Output", hide_possible_values = true)]
    pub(super) log_format: LogFormat,
    /// Lets administrators make pods fail. `quorate up --play` starts its processes with it.
    #[arg(long, global = true, hide = true)]
    pub(super) accept_faults: bool,
}

impl GlobalOptions {
    /// This binary as a child process runs it, with the same log options.
    pub(crate) fn program(&self) -> Result<Program, Failure> {
        let log = self.log.iter().flat_map(|filter| ["--log".to_owned(), filter.clone()]);
        let format = ["--log-format".to_owned(), self.log_format.to_string()];
        Program::own(log.chain(format).collect()).map_err(Failure::Runtime)
    }
}

/// The option with which a command can repeat its request.
#[derive(Args, Debug)]
pub(crate) struct KeyOption {
    /// Executes the request at most once, however often the command is run with this key before the key expires.
    #[arg(long, value_name = "KEY", value_parser = idempotency_key)]
    idempotency_key: Option<String>,
}

impl KeyOption {
    /// The key that the user has chosen.
    pub(super) fn key(&self) -> Option<String> {
        self.idempotency_key.clone()
    }
}

/// Options that select and override the configuration.
#[derive(Args, Clone, Debug, Default)]
#[command(next_help_heading = "Configuration")]
pub(crate) struct ConfigOptions {
    /// Configuration file; without it, ./quorate.toml is read if it exists.
    #[arg(long, value_name = "FILE", env = "QUORATE_CONFIG", hide_env_values = true, value_parser = file())]
    config: Option<PathBuf>,
    /// Data folder: keys, the database and journals.
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Overrides a configuration key, such as limits.nodes=1000; `quorate config check` lists all keys.
    #[arg(long, value_name = "KEY=VALUE")]
    set: Vec<String>,
}

impl ConfigOptions {
    /// Loads the configuration for a command that uses a platform, which can be that of `quorate dev`.
    pub(crate) fn load(&self, flags: &[(&str, &str, String)]) -> Result<LoadedConfig, Failure> {
        let mut loaded = self.load_own(flags)?;
        if loaded.config.data == Config::default().data && self.data.is_none() {
            loaded.config.data = data::meant(loaded.config.data);
        }
        Ok(loaded)
    }

    /// Loads the configuration of a platform that is to be started. `flags` (flag, key, value) override everything else.
    pub(crate) fn load_own(&self, flags: &[(&str, &str, String)]) -> Result<LoadedConfig, Failure> {
        let mut all = Vec::new();
        for set in &self.set {
            let (key, value) = set.split_once('=').ok_or_else(|| Failure::Set { given: set.clone() })?;
            all.push((format!("--set {key}"), key.trim().to_owned(), value.trim().to_owned()));
        }
        if let Some(data) = &self.data {
            all.push(("--data".to_owned(), "data".to_owned(), data.display().to_string()));
        }
        all.extend(flags.iter().map(|(flag, key, value)| ((*flag).into(), (*key).into(), value.clone())));
        Ok(Sources::of_process(given(&self.config).map(Path::to_owned), all).load()?)
    }
}

/// Options that select the platform and authenticate with it. The configuration names its data folder.
#[derive(Args, Clone, Debug)]
#[command(next_help_heading = "Platform")]
pub(crate) struct PlatformOptions {
    /// URL of the platform's gateway; without it, the platform that `quorate up` or `quorate dev` runs.
    #[arg(long, value_name = "URL", env = "QUORATE_URL", hide_env_values = true)]
    url: Option<String>,
    /// CA certificates to trust for an https:// gateway (PEM); without it, those of the system.
    #[arg(long, value_name = "FILE", env = "QUORATE_CA", hide_env_values = true, value_parser = file())]
    ca: Option<PathBuf>,
    /// File with the access token for the gateway; without it, the token in QUORATE_TOKEN.
    #[arg(long, value_name = "FILE", env = "QUORATE_TOKEN_FILE", hide_env_values = true, value_parser = file())]
    token_file: Option<PathBuf>,
    #[command(flatten)]
    pub(super) settings: ConfigOptions,
}

impl PlatformOptions {
    /// The gateway's URL.
    pub(crate) fn url(&self) -> Option<&str> {
        self.url.as_deref().map(bare).filter(|url| !url.is_empty())
    }

    /// The file of trusted CA certificates.
    pub(crate) fn ca(&self) -> Option<&Path> {
        given(&self.ca)
    }

    /// The files that these options name.
    pub(super) fn files(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.ca, &self.token_file, &self.settings.config].into_iter().flatten()
    }

    /// The access token. It can't be given as an argument, because every user of a machine sees the arguments
    /// of its processes.
    pub(super) fn token(&self) -> Result<Option<Zeroizing<String>>, Failure> {
        let (place, text) = match given(&self.token_file) {
            Some(path) => {
                let bytes = std::fs::read(path)
                    .map(Zeroizing::new)
                    .map_err(|source| Failure::Read { path: path.to_owned(), source })?;
                (path.display().to_string(), String::from_utf8_lossy(&utf8(&bytes)).into_owned())
            }
            None => {
                let text = std::env::var_os("QUORATE_TOKEN").unwrap_or_default();
                ("QUORATE_TOKEN".to_owned(), text.to_string_lossy().into_owned())
            }
        };
        let text = Zeroizing::new(text);
        let token = Zeroizing::new(bare(&text).to_owned());
        if !token.bytes().all(|byte| byte.is_ascii_graphic()) {
            return Err(Failure::NotAToken { place });
        }
        Ok(Some(token).filter(|token| !token.is_empty()))
    }
}

/// The path, unless it is empty: variables that are declared but not set reach a program as empty texts.
fn given(path: &Option<PathBuf>) -> Option<&Path> {
    path.as_deref().filter(|path| !path.as_os_str().is_empty())
}
