//! `quorate dev`: runs a platform for a project, and deploys the project again after each change.
//!
//! That platform has its own data folder, so that it can't replace a function of another platform on the same
//! machine.

mod watch;

use super::{
    data,
    deploy::{deploy, line},
    failure::Failure,
    logs,
    options::GlobalOptions,
    output::print,
    platform::Up,
    project::Project,
    project_error::ProjectError,
    up::{UpCommand, serve},
    variables::read_file,
};
use clap::Args;
use quorate_config::{Config, excerpt::tame};
use quorate_engines::clock::epoch_ms;
use quorate_formats::environment::VariableChanges;
use quorate_gateway::{
    api::DeployedFunction,
    client::{Client, ClientError},
};
use quorate_process::retry::until;
use quorate_transport::token::{Scope, Tokens};
use std::{
    net::TcpListener,
    path::{self, PathBuf},
    time::Duration,
};
use tokio::time::sleep;
use watch::{LOOK_EVERY, Stamps};
use zeroize::Zeroizing;

const AFTER_HELP: &str = "\
Examples:
  quorate dev
  quorate call shop.open ada        in another terminal
  quorate dev --play                lets you kill replicas on the page

The command starts a platform, builds the project of this folder, deploys the function and prints its
log. It builds and deploys again whenever you save a file. Other commands find this platform by
themselves. The variables in .env are set, too. The state is in .quorate/; to begin again, end the
command and delete that folder.";

/// The file with the variables that are only for development.
const ENV: &str = ".env";
/// The name of the command's token.
const TOKEN: &str = "quorate-dev";

#[derive(Args, Debug)]
#[command(after_help = AFTER_HELP)]
pub(crate) struct Dev {
    #[command(flatten)]
    up: UpCommand,
}

impl Dev {
    pub(super) async fn run(self, global: GlobalOptions) -> Result<(), Failure> {
        let project = Project::find()?;
        let ((program, mut config), usual) = (self.up.prepare(&global)?, Config::default());
        if config.data == usual.data {
            config.data = data::of_project(&project.folder);
        }
        if !self.up.has_address()
            && config.listen == usual.listen
            && TcpListener::bind(config.listen).is_err()
        {
            config.listen.set_port(0);
        }
        let (data, tokens) =
            (path::absolute(&config.data).map_err(Failure::Runtime)?, config.gateway.tokens(&config.data));
        serve("dev", program, config, async |up| {
            data::announce(&usual.data, &data);
            eprintln!("the platform runs at {}, where a browser shows it; building {}", up.url, project.name);
            Session { project, up, data, tokens, token: Zeroizing::default(), json: global.json }
                .develop()
                .await
        })
        .await
    }
}

/// A project and its running platform.
struct Session {
    project: Project,
    up: Up,
    data: PathBuf,
    /// The file of the platform's tokens, and the one of this command, if there is such a file.
    tokens: PathBuf,
    token: Zeroizing<String>,
    json: bool,
}

impl Session {
    /// Deploys the project whenever it changes, and prints its log.
    async fn develop(mut self) -> Result<(), Failure> {
        let (mut log, mut has_run) = (Log { since_ms: epoch_ms(), after: 0, json: self.json }, false);
        loop {
            // A file that is saved during the build causes another one.
            let before = Stamps::of(&self.project, &self.data);
            let read = Project::at(&self.project.folder)
                .map(|project| std::mem::replace(&mut self.project, project).name);
            if let Ok(former) = read.as_ref()
                && *former != self.project.name
            {
                eprintln!(
                    "note: {former} stays deployed, with its state; `quorate functions remove {former}` removes it"
                );
            }
            let (mut client, mut reader) = (self.client().await?, self.client().await?);
            let round = async {
                let deployed = async {
                    read.map(drop)?;
                    self.deploy(&mut client, has_run).await
                }
                .await;
                has_run = deployed.inspect_err(|failure| self.explain(failure)).is_ok();
                let changed = before.changed(&self.project, &self.data).await?;
                eprintln!("{} has changed", tame(&changed.display().to_string()));
                Ok::<_, Failure>(())
            };
            tokio::select! {
                ended = round => ended?,
                failure = log.follow(&mut reader, &self.project.name) => return Err(failure),
            }
        }
    }

    /// A client of the platform. If the author has made tokens, to try who may call, it gets one, too.
    async fn client(&mut self) -> Result<Client, Failure> {
        let Some(mut tokens) = Tokens::read(&self.tokens)? else { return Ok(self.up.client(None)?) };
        if tokens.find(&self.token).is_none() {
            // An earlier run may have left one.
            let _ = tokens.revoke(TOKEN);
            self.token = tokens.make(TOKEN, vec![Scope::Deploy], None)?;
            tokens.write(&self.tokens)?;
        }
        let client = || Ok::<_, ClientError>(self.up.client(None)?.with_token(Some(&self.token)));
        let _ = until(async || client()?.functions().await, Result::is_ok).await;
        Ok(client()?)
    }

    /// Builds and deploys the project. `has_run` tells whether the last attempt has succeeded.
    async fn deploy(&self, client: &mut Client, has_run: bool) -> Result<(), Failure> {
        let project = &self.project;
        let module = project.build().await?;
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
        let function = deploy(client, module, &project.deployment(), &variables).await?;
        if has_run && former.is_some_and(|former| former.current == function.current) {
            eprintln!("{} is the same as before", function.name);
            return Ok(());
        }
        eprintln!("{}", tame(&line(&function)));
        let is_program = function.current().is_some_and(|version| {
            version.export == "_start" || version.functions.iter().any(|function| function.name == "_start")
        });
        if is_program {
            eprintln!("it answers at {}/f/{}/", self.up.url, function.name);
        }
        Ok(())
    }

    fn explain(&self, failure: &Failure) {
        failure.print(self.json);
        let said = failure.to_string();
        if said.contains("can't continue the state")
            || said.contains("keeps state, and this module would not")
        {
            eprintln!(
                "to begin without that state, run `quorate functions remove {} --delete-state`, and save a file",
                self.project.name
            );
        }
        eprintln!("waiting for a change");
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
