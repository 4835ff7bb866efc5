//! Connects a command to a platform: the one at --url, the one that runs on its [data folder](super::data), or a
//! temporary one.

use super::{failure::Failure, options::PlatformOptions, outcome};
use crate::{
    data_lock::{self, DataLock},
    supervisor,
};
use indicatif::{ProgressBar, ProgressStyle};
use quorate_cluster::backend::process::Program;
use quorate_config::{Access, Config, Durability, GatewayConfig};
use quorate_gateway::client::{Client, ClientError};
use quorate_process::retry::until;
use serde::{Deserialize, Serialize};
use std::{
    io::IsTerminal,
    net::SocketAddr,
    path::{Path, PathBuf},
    time::Duration,
};

/// The content of `up.json`, in which `quorate up` tells other commands where its platform is.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Up {
    /// URL of the gateway.
    pub url: String,
    /// Process id of the supervisor.
    pub pid: u32,
    /// The file with the gateway's certificate, which is usually for another name than the loopback address in
    /// `url`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub certificate: Option<PathBuf>,
}

impl Up {
    /// A client of the platform. It trusts `ca` unless the gateway's certificate is known.
    pub(super) fn client(&self, ca: Option<&Path>) -> Result<Client, ClientError> {
        match &self.certificate {
            Some(certificate) => Client::new(&self.url)?.with_certificate(certificate),
            None => Client::new(&self.url)?.with_ca(ca),
        }
    }
}

/// A connection to a platform.
pub(super) struct Platform {
    client: Client,
    /// The platform that was started for this command, and its temporary data folder.
    own: Option<(supervisor::Platform, tempfile::TempDir)>,
}

impl Platform {
    /// Connects to the platform at `--url`, or to the one that runs on the same data folder.
    pub(super) async fn find(at: &PlatformOptions) -> Result<Self, Failure> {
        let mut platform = Self::find_with(at, &at.settings.load(&[])?.config).await?;
        platform.client.observe_changes(outcome::note);
        Ok(platform)
    }

    async fn find_with(at: &PlatformOptions, config: &Config) -> Result<Self, Failure> {
        let token = at.token()?;
        let token = token.as_ref().map(|token| token.as_str());
        if let Some(url) = at.url() {
            let mut client = Client::new(url)?.with_ca(at.ca())?.with_token(token);
            client.connect().await?;
            return Ok(Self { client, own: None });
        }
        Self::running(&config.data, at, token)
            .await?
            .ok_or_else(|| Failure::NoPlatform { data: config.data.clone() })
    }

    /// Like [`find`](Self::find), but starts a temporary platform if none is running.
    pub(super) async fn find_or_start(
        at: &PlatformOptions,
        config: Config,
        program: Program,
    ) -> Result<Self, Failure> {
        match Self::find_with(at, &config).await {
            Err(Failure::NoPlatform { .. }) => {}
            found => return found,
        }
        let _progress = progress("starting a platform");
        Self::start(config, program).await
    }

    /// Starts a temporary platform. It shares only the identities with other platforms on the data folder.
    async fn start(mut config: Config, program: Program) -> Result<Self, Failure> {
        // Fails now: the platform itself would retry writing to the folder until the command times out.
        data_lock::check(&config.data)?;
        config.listen = SocketAddr::from(([127, 0, 0, 1], 0));
        config.durability = Durability::Process;
        // It ends with this command, so it must not take an application's messages or touch its backups.
        config.triggers.clear();
        config.backup = Config::default().backup;
        let state = tempfile::tempdir().map_err(Failure::Runtime)?;
        // Only this command knows the port, so the platform needs no tokens.
        let tokens = Some(state.path().join("tokens.json"));
        config.gateway = GatewayConfig { access: Access::Auto, tokens, ..GatewayConfig::default() };
        let mut own = supervisor::Platform::start(program, config, state.path());
        let mut client = Client::new(&own.url().await?)?;
        client.connect().await?;
        Ok(Self { client, own: Some((own, state)) })
    }

    /// The platform that `up.json` names. The lock proves that it runs: a killed platform leaves its file
    /// behind, and another program may listen at that address by now.
    async fn running(
        data: &Path,
        at: &PlatformOptions,
        token: Option<&str>,
    ) -> Result<Option<Self>, Failure> {
        let read =
            || std::fs::read(data.join("up.json")).ok().and_then(|text| serde_json::from_slice(&text).ok());
        // A platform that is starting has the lock already, and writes the file when all its daemons are ready.
        let look = || async { DataLock::is_alone(data).map(|is_up| is_up.then(read)) };
        let up = until(look, |up| !matches!(up, Ok(Some(None)))).await?.flatten();
        let Some(up): Option<Up> = up else { return Ok(None) };
        let mut client = up.client(at.ca())?.with_token(token);
        match client.connect().await {
            Ok(()) => Ok(Some(Self { client, own: None })),
            // The platform runs, but its certificate is not trusted.
            Err(error @ ClientError::Untrusted { .. }) => Err(error.into()),
            Err(_) => Ok(None),
        }
    }

    pub(super) fn client(&mut self) -> &mut Client {
        &mut self.client
    }

    /// Stops the temporary platform, if there is one.
    pub(super) async fn stop(self) {
        if let Some((own, state)) = self.own {
            // The result is already known; an error while stopping does not change it.
            let _ = own.stop().await;
            drop(state);
        }
    }
}

/// Shows a spinner on a terminal after half a second; shows nothing in a pipe.
pub(super) fn progress(doing: &'static str) -> Progress {
    if !std::io::stderr().is_terminal() {
        return Progress(None);
    }
    Progress(Some(tokio::spawn(async move {
        tokio::time::sleep(Duration::from_millis(500)).await;
        let style = ProgressStyle::with_template("{spinner} {msg} {elapsed}").expect("the template is valid");
        let bar = Bar(ProgressBar::new_spinner().with_style(style).with_message(doing));
        loop {
            bar.0.tick();
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    })))
}

/// A spinner, which disappears when this is dropped.
pub(super) struct Progress(Option<tokio::task::JoinHandle<()>>);

impl Drop for Progress {
    fn drop(&mut self) {
        if let Some(spinning) = &self.0 {
            spinning.abort();
        }
    }
}

/// Clears its line when the task that draws it is aborted.
struct Bar(ProgressBar);

impl Drop for Bar {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}
