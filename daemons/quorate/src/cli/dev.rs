//! `quorate dev`: runs a platform for a project, and deploys the project again after each change.

use super::{
    deploy::{deploy, line},
    failure::Failure,
    input::read_module,
    logs,
    options::GlobalOptions,
    output::print,
    platform::{Up, project_data, remember_project},
    project::{FILE, Project, ProjectError},
    up::{UpCommand, serve},
    variables::read_file,
};
use clap::Args;
use quorate_config::Config;
use quorate_engines::clock::epoch_ms;
use quorate_formats::environment::VariableChanges;
use quorate_gateway::{api::DeployedFunction, client::Client};
use std::{
    collections::BTreeMap,
    net::TcpListener,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};
use tokio::time::sleep;

const AFTER_HELP: &str = "\
Examples:
  quorate dev
  quorate call shop.open ada        in another terminal
  quorate dev --play                lets you kill replicas on the page

The command builds the project of this folder, starts a platform, deploys the function and prints its
log. It builds and deploys again whenever you save a file. Other commands find this platform by
themselves. The variables in .env are set, too. The state is in .quorate/; delete that folder to
begin again.";

/// The file with the variables that are only for development.
const ENV: &str = ".env";
/// How often the files are compared.
const LOOK_EVERY: Duration = Duration::from_millis(200);

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Dev {
    #[command(flatten)]
    up: UpCommand,
}

impl Dev {
    pub(super) async fn run(self, global: GlobalOptions) -> Result<(), Failure> {
        let project = Project::find()?;
        let (program, mut config) = self.up.prepare(&global)?;
        let usual = Config::default();
        if config.data == usual.data {
            config.data = project_data(&project.folder);
        }
        if !self.up.has_address()
            && config.listen == usual.listen
            && TcpListener::bind(config.listen).is_err()
        {
            config.listen.set_port(0);
        }
        let data = config.data.clone();
        serve(program, config, async |up| {
            remember_project(&data);
            eprintln!(
                "the platform runs at {}; open it in a browser to see {} at work",
                up.url, project.name
            );
            develop(project, &up, global.json).await
        })
        .await
    }
}

/// Deploys a project whenever it changes, and prints its log.
async fn develop(mut project: Project, up: &Up, json: bool) -> Result<(), Failure> {
    let (mut log, mut shown) = (Log { since_ms: epoch_ms(), after: 0, json }, None);
    loop {
        let (name, (mut client, mut reader)) = (project.name.clone(), (up.client(None)?, up.client(None)?));
        let round = async {
            // A file that is saved during the build causes another one.
            let before = stamps(&project);
            let deployed = async {
                project = Project::at(&project.folder)?;
                build_and_deploy(&project, &mut client).await
            };
            let deployed = deployed.await;
            match &deployed {
                Ok(function) if shown == Some(function.current) => {
                    eprintln!("{} has not changed", function.name)
                }
                Ok(function) => eprintln!("{}", described(function, &up.url)),
                Err(failure) => {
                    failure.print(json);
                    eprintln!("waiting for a change");
                }
            }
            shown = deployed.ok().map(|function| function.current);
            if project.name == name {
                changed(&project, before).await;
            }
        };
        tokio::select! {
            () = round => {}
            failure = log.follow(&mut reader, &name) => return Err(failure),
        }
    }
}

async fn build_and_deploy(project: &Project, client: &mut Client) -> Result<DeployedFunction, Failure> {
    let module = read_module(&project.build().await?)?;
    // The two files have all variables, so one that they no longer have is removed.
    let former = client.function(&project.name).await.ok();
    let mut variables: VariableChanges =
        former.iter().flat_map(DeployedFunction::variables).map(|name| (name.clone(), None)).collect();
    variables.extend(project.variables()?);
    let own = project.folder.join(ENV);
    if own.exists() {
        read_file(&own, &mut variables)?;
    }
    if let Some(name) = project.lacking_secret(&[], &variables) {
        let advice = format!("add a line {name}=… to {ENV}");
        return Err(ProjectError::NoSecret { name, advice }.into());
    }
    deploy(client, module, &project.deployment(), &variables).await
}

/// A version, and where a program answers.
fn described(function: &DeployedFunction, url: &str) -> String {
    let is_program = function.current().is_some_and(|version| {
        version.export == "_start" || version.functions.iter().any(|function| function.name == "_start")
    });
    line(function)
        + &if is_program { format!("\nit answers at {url}/f/{}/", function.name) } else { String::new() }
}

/// When each file of a project was changed, and its length.
type Stamps = BTreeMap<PathBuf, Option<(SystemTime, u64)>>;

fn stamps(project: &Project) -> Stamps {
    let stamp =
        |path: &Path| path.metadata().ok().and_then(|about| Some((about.modified().ok()?, about.len())));
    // Without a build, something else writes the module.
    let module = project.is_prebuilt().then(|| project.module());
    let others = [FILE, ENV].map(|name| project.folder.join(name)).into_iter().chain(module);
    project.sources().chain(others).map(|path| (path.clone(), stamp(&path))).collect()
}

/// Returns when the files differ from these, and an editor has finished writing them.
async fn changed(project: &Project, before: Stamps) {
    let mut last = before.clone();
    loop {
        sleep(LOOK_EVERY).await;
        let now = stamps(project);
        if now != before && now == last {
            return;
        }
        last = now;
    }
}

/// How much of the log was printed.
struct Log {
    since_ms: u64,
    after: u64,
    json: bool,
}

impl Log {
    /// Prints what a function writes, until that fails.
    async fn follow(&mut self, client: &mut Client, name: &str) -> Failure {
        loop {
            // The function may not be deployed yet.
            let Ok(part) = client.logs(name, self.after, Duration::MAX).await else {
                sleep(LOOK_EVERY).await;
                continue;
            };
            self.after = part.next;
            for entry in part.entries.iter().filter(|entry| entry.at_ms >= self.since_ms) {
                if let Err(failure) = print(&logs::shown(entry, self.json)) {
                    return failure;
                }
            }
        }
    }
}
