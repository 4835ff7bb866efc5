//! `quorate check`: checks an installation in Kubernetes. `roles` has what its pods try.

mod roles;

pub(super) use roles::CheckAs;

use super::{
    failure::Failure,
    options::GlobalOptions,
    output::{print, print_json},
    platform::progress,
    table::table,
};
use clap::Args;
use quorate_cluster::check::Finding;
use quorate_config::parse_time;
use std::time::Duration;

const AFTER_HELP: &str = "\
It starts a short-lived copy of each daemon's pod, with the same service account, network policies
and configuration, and stand-ins for a worker and a replica. They try the requests and connections
that the real ones need, and one writes to a new volume of 1 GiB. The command then deletes all of
them. It uses kubectl's current context, also works while the daemons crash, and is safe under load.
It exits with code 1 if anything is missing. Groups that one zone would take down are only a warning.

Examples:
  quorate check
  quorate check --namespace staging --json";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Check {
    /// The namespace of the daemons.
    #[arg(long, short, default_value = "quorate")]
    namespace: String,
    /// How long each pod may take to start.
    #[arg(long, value_name = "TIME", default_value = "2m")]
    #[arg(value_parser = |text: &str| parse_time(text).ok_or("expected a time such as 30s or 2m"))]
    timeout: Duration,
}

impl Check {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let progress = progress("checking the installation");
        let mut findings = inspect(&self.namespace, self.timeout).await?;
        drop(progress);
        // What is missing stays on the screen.
        findings.sort_by_key(|finding| {
            (finding.problem.is_some(), finding.warning.is_some(), finding.who.clone())
        });
        let (all, failed) =
            (findings.len(), findings.iter().filter(|finding| finding.problem.is_some()).count());
        if global.json {
            print_json(&findings)?;
        } else {
            let row = |Finding { who, what, problem, warning, .. }| match (problem, warning) {
                (None, None) => ["ok".into(), who, what],
                (None, Some(warning)) => ["warning".into(), who, format!("{what}: {warning}")],
                (Some(problem), _) => ["FAILED".into(), who, format!("{what}: {problem}")],
            };
            print(&table(["RESULT", "WHO", "CHECK"], &Vec::from_iter(findings.into_iter().map(row))))?;
        }
        if failed == 0 { Ok(()) } else { Err(Failure::Checks { failed, all }) }
    }
}

#[cfg(feature = "kubernetes")]
async fn inspect(namespace: &str, patience: Duration) -> Result<Vec<Finding>, Failure> {
    use quorate_cluster::backend::kubernetes::inspection::Inspection;
    let inspection = Inspection::new(namespace, patience).await.map_err(Failure::Daemon)?;
    let findings = tokio::select! {
        findings = inspection.run() => Ok(findings),
        _ = quorate_process::shutdown::asked_to_end() => Err(Failure::Interrupted),
    };
    if let Err(error) = inspection.clean_up().await {
        tracing::warn!(%error, "can't delete the pods and the claim with the label quorate.io/check");
    }
    findings
}

#[cfg(not(feature = "kubernetes"))]
async fn inspect(_: &str, _: Duration) -> Result<Vec<Finding>, Failure> {
    Err(Failure::Request(
        "this program was built without the cargo feature `kubernetes`, which `--features engines` includes"
            .into(),
    ))
}
