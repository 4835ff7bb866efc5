//! `quorate up`: runs a whole platform on this machine until Ctrl-C.

use super::{
    failure::Failure,
    options::{ConfigOptions, GlobalOptions},
    output::{print, print_json},
    platform::Up,
};
use crate::{
    control::state_folder,
    data_lock::DataLock,
    process::tell_service_manager,
    supervisor::{Platform, SupervisorError},
};
use clap::Args;
use quorate_cluster::{backend::process::Program, backup};
use quorate_config::{Config, PodBackend};
use quorate_process::shutdown::{EndSignal, asked_to_end};
use std::{
    path::{self, Path, PathBuf},
    pin::pin,
};

const AFTER_HELP: &str = "\
Examples:
  quorate up
  quorate up --listen 127.0.0.1:0 --data /tmp/try        on any free port
  quorate up --play                                      kill replicas, and see what happens
  quorate up --set functions.add.replication=none        additions without replicas

Prints the gateway's URL as soon as the platform is ready. Open it in a browser to see the platform
at work. Ctrl-C or SIGTERM stops all processes.
Accepted requests survive: the next `quorate up` on the same data folder finishes them.";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct UpCommand {
    /// Address and port of the gateway; port 0 selects a free port.
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<String>,
    /// Lets administrators make workers and replicas fail, with `quorate inject` or on the gateway's page.
    #[arg(long)]
    play: bool,
    #[command(flatten)]
    settings: ConfigOptions,
}

impl UpCommand {
    pub(super) async fn run(self, global: GlobalOptions) -> Result<(), Failure> {
        let (program, config) = self.prepare(&global)?;
        serve("up", program, config, async |up| {
            if global.json {
                print_json(&up)?
            } else {
                print(&up.url)?
            }
            tell_service_manager();
            std::future::pending().await
        })
        .await
    }

    pub(super) const fn has_address(&self) -> bool {
        self.listen.is_some()
    }

    /// How the processes of the platform are started, and its configuration.
    pub(super) fn prepare(&self, global: &GlobalOptions) -> Result<(Program, Config), Failure> {
        let listen = self.listen.clone().map(|listen| ("--listen", "listen", listen));
        let config = self.settings.load_own(listen.as_slice())?.config;
        let mut program = global.program()?;
        if self.play {
            if config.backend != PodBackend::Process {
                let reason = "--play works only with the pods of this machine: backend = \"process\"".into();
                return Err(SupervisorError::Misconfigured { reason }.into());
            }
            program.arguments.push("--accept-faults".into());
        }
        Ok((program, config))
    }
}

/// Runs a platform until Ctrl-C, or until the work that begins when it is ready has ended.
pub(super) async fn serve(
    command: &str,
    program: Program,
    config: Config,
    work: impl AsyncFnOnce(Up) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let data = config.data.clone();
    let certificate =
        config.gateway.tls_cert.as_ref().map(|path| path::absolute(path).unwrap_or(path.clone()));
    backup::check_finished(&data)?;
    let _lock = DataLock::alone_as(&data, command)?;
    PlatformFile::remove(&data);
    backup::prepare_folder(&data)?;
    // One future for both waits, so that a Ctrl-C between them is not lost.
    let mut asked_to_end = pin!(asked_to_end());
    let mut platform = Platform::start(program, config, &state_folder(&data));
    let url = tokio::select! {
        url = platform.url() => url?,
        signal = &mut asked_to_end => return stopped(platform, signal).await,
    };
    let up = Up { url, pid: std::process::id(), certificate };
    let _sign = PlatformFile::put(&data, &up)?;
    tokio::select! {
        biased;
        signal = &mut asked_to_end => stopped(platform, signal).await,
        ended = platform.ended() => Ok(ended?),
        worked = work(up) => worked.and(platform.stop().await.map_err(Failure::from)),
    }
}

/// Stops the platform in order, whoever asked for it.
async fn stopped(platform: Platform, signal: EndSignal) -> Result<(), Failure> {
    platform.stop().await?;
    if signal == EndSignal::Hangup { Err(Failure::Interrupted) } else { Ok(()) }
}

/// The file `up.json`, which tells other commands where the platform is. It is removed when this is dropped.
struct PlatformFile {
    path: PathBuf,
}

impl PlatformFile {
    /// Removes the file that a killed platform left behind.
    fn remove(data: &Path) {
        let _ = std::fs::remove_file(Self::path(data));
    }

    fn path(data: &Path) -> PathBuf {
        data.join("up.json")
    }

    fn put(data: &Path, up: &Up) -> Result<Self, Failure> {
        let path = Self::path(data);
        let draft = data.join("up.json.draft");
        let text = serde_json::to_vec(up).expect("plain data");
        std::fs::write(&draft, text)
            .and_then(|()| std::fs::rename(&draft, &path))
            .map_err(|source| Failure::Write { path: path.clone(), source })?;
        Ok(Self { path })
    }
}

impl Drop for PlatformFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}
