//! The subcommands that run daemons and pods.

use super::{
    failure::Failure,
    options::{ConfigOptions, GlobalOptions},
};
use crate::{
    control::{self, Daemon},
    data_lock::DataLock,
};
use clap::Args;
use quorate_pods::{replica, worker};
use quorate_process::shutdown::EndSignal;
use quorate_transport::pod::{Attachment, PodSpec, attach};
use std::{net::SocketAddr, path::PathBuf};

/// Options of a control-plane daemon.
#[derive(Args, Debug)]
pub(crate) struct ControlDaemon {
    #[command(flatten)]
    settings: ConfigOptions,
}

/// Options of a pod.
#[derive(Args, Debug)]
pub(crate) struct Pod {
    /// The pod's specification, which the cluster service writes.
    #[arg(long, value_name = "FILE")]
    spec: PathBuf,
    /// Accepts connections from the cluster service at this address and keeps running without one. Without
    /// it, the pod talks to its parent on standard input and output, and ends with it.
    #[arg(long, value_name = "ADDRESS")]
    attach: Option<SocketAddr>,
}

impl ControlDaemon {
    pub(super) async fn run(self, daemon: Daemon, global: GlobalOptions) -> Result<(), Failure> {
        let config = self.settings.load_own(&[])?.config;
        let _lock = DataLock::shared(&config.data, daemon)?;
        quorate_cluster::backup::prepare_folder(&config.data)?;
        match control::run_one(daemon, config, global.program()?).await.map_err(Failure::Daemon)? {
            EndSignal::Stop => Ok(()),
            EndSignal::Hangup => Err(Failure::Interrupted),
        }
    }
}

impl Pod {
    pub(super) async fn run_worker(self) -> Result<(), Failure> {
        let (spec, attachment) = self.attach().await?;
        worker::run(spec, attachment).await.map_err(|error| Failure::Daemon(error.into()))
    }

    pub(super) async fn run_replica(self, global: &GlobalOptions) -> Result<(), Failure> {
        let (spec, attachment) = self.attach().await?;
        let run = if global.accept_faults { replica::run_to_play } else { replica::run };
        run(spec, attachment).await.map_err(|error| Failure::Daemon(error.into()))
    }

    pub(super) async fn run_reader(self) -> Result<(), Failure> {
        let spec = PodSpec::read(&self.spec).map_err(|error| Failure::Daemon(error.into()))?;
        replica::serve_journal(spec).await.map_err(|error| Failure::Daemon(error.into()))
    }

    async fn attach(self) -> Result<(PodSpec, Attachment), Failure> {
        let mut spec = PodSpec::read(&self.spec).map_err(|error| Failure::Daemon(error.into()))?;
        let replicas = spec.replication.replicas();
        let network = spec.network().map_err(|error| Failure::Daemon(error.into()))?;
        let attachment = match self.attach {
            None => Attachment::new(replicas),
            Some(address) => attach::listen(address, replicas, &network)
                .await
                .map_err(|error| Failure::Daemon(format!("can't listen on {address}: {error}").into()))?,
        };
        spec.receive(&attachment).await;
        Ok((spec, attachment))
    }
}
