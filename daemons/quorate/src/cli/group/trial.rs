//! `quorate group try`: four real members in one process, with a folder that lasts as long as they do.

use super::{LimitOptions, write};
use crate::cli::{
    failure::Failure,
    input::read_module,
    options::GlobalOptions,
    output::{print, print_json},
    platform::progress,
};
use clap::Args;
use futures::future::{join_all, try_join_all};
use quorate_formats::hex;
use quorate_group::{
    Client, Error, GroupFile, Key, Limits,
    member::{self, Folder, Setup, Whereabouts},
};
use quorate_process::shutdown::asked_to_end;
use std::{
    fs::{self, File},
    io,
    num::NonZero,
    path::{Path, PathBuf},
};
use tokio::net::TcpListener;

const NAMES: [&str; 4] = ["acme", "bolt", "cora", "dyn"];
/// The file that marks a folder as a trial's, and is locked while that runs.
const MARK: &str = "trial.lock";

#[derive(Args, Debug)]
#[command(after_help = "\
The members are real ones, but one process has all their keys, so this is only for trying things out.
Their log is public. With --log quorate_group=debug, the command shows what the function prints.")]
pub(crate) struct Try {
    /// The WebAssembly module.
    module: PathBuf,
    /// Begins with the state in this file, which `quorate state --json` has printed.
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    #[command(flatten)]
    limits: LimitOptions,
    /// A new folder for the group file and the keys. It is removed at the end.
    #[arg(long, value_name = "DIR", default_value = "trial")]
    data: PathBuf,
}

/// The folder of a trial, which is removed when this is dropped.
struct Place<'a> {
    folder: &'a Path,
    _lock: File,
}

impl<'a> Place<'a> {
    fn take(folder: &'a Path) -> Result<Self, Failure> {
        let (mark, shown) = (folder.join(MARK), folder.display());
        let taken =
            |why| Failure::from(Error::Invalid(format!("{shown} {why}; name another folder with --data")));
        let failed = |source| Failure::Write { path: folder.to_owned(), source };
        if let Ok(former) = File::open(&mark) {
            former.try_lock().map_err(|_| taken("belongs to a trial that runs"))?;
            fs::remove_dir_all(folder).map_err(failed)?;
        }
        fs::create_dir(folder).map_err(|error| match error.kind() {
            io::ErrorKind::AlreadyExists => taken("exists, and would be removed at the end"),
            _ => failed(error),
        })?;
        let lock = File::create(&mark).map_err(failed)?;
        lock.lock().map_err(failed)?;
        Ok(Self { folder, _lock: lock })
    }
}

impl Drop for Place<'_> {
    fn drop(&mut self) {
        // The replicas' threads may write once more while they end.
        let _ = fs::remove_dir_all(self.folder).or_else(|_| fs::remove_dir_all(self.folder));
    }
}

impl Try {
    pub(super) async fn run(self, global: &GlobalOptions) -> Result<(), Failure> {
        let (module, ended) = (read_module(&self.module)?, asked_to_end());
        let _place = Place::take(&self.data)?;
        let starting = progress("starting four members");
        let (cards, members): (_, Vec<_>) =
            try_join_all(NAMES.map(|name| self.party(name))).await?.into_iter().unzip();
        let limits = self.limits.over(Limits::default());
        let file = GroupFile::create((&self.module, &module), self.state.as_deref(), limits, cards)?;
        let (path, user) = (self.data.join("try.group"), self.data.join("ada.key"));
        write(&path, file.to_json())?;
        Key::generate().write(&user)?;
        let running = try_join_all(members.into_iter().map(|(folder, listeners)| async {
            let mut setup = Setup::new(folder, &path, listeners)?;
            (setup.module, setup.state) = (self.module.clone(), self.state.clone());
            (setup.is_log_public, setup.rate) = (true, NonZero::<u32>::MAX);
            member::run(setup, drop).await
        }));
        let announced = async {
            Client::new(file.clone()).status().await?;
            drop(starting);
            let fingerprint = hex::encode(file.fingerprint());
            if global.json {
                print_json(&serde_json::json!({ "fingerprint": fingerprint, "group": path, "key": user }))?;
            } else {
                let (group, user, voter) = (path.display(), user.display(), self.data.join("acme.key"));
                print(&format!(
                    "{} run the group {}, until Ctrl-C. In another terminal:\n\n  \
                     quorate group call {group} FUNCTION INPUT --key {user}\n  \
                     quorate group status {group}\n  \
                     quorate group log {group} --follow\n  \
                     quorate group approve {group} --module v2.wasm --key {}",
                    NAMES.join(", "),
                    &fingerprint[..16],
                    voter.display()
                ))?;
            }
            std::future::pending().await
        };
        tokio::select! {
            ran = running => Ok(ran.map(drop)?),
            failed = announced => failed,
            _ = ended => Ok(()),
        }
    }

    async fn party(
        &self,
        name: &'static str,
    ) -> Result<(quorate_group::Card, (Folder, [TcpListener; 2])), Failure> {
        let listeners: io::Result<Vec<_>> =
            join_all([(); 2].map(|()| TcpListener::bind("127.0.0.1:0"))).await.into_iter().collect();
        let listeners: [TcpListener; 2] =
            listeners.map_err(Failure::Runtime)?.try_into().expect("there are two");
        let [address, peer_address] =
            listeners.each_ref().map(|listener| listener.local_addr().ok().map(|at| at.to_string()));
        let at = Whereabouts { address: address.unwrap_or_default(), peer_address, url: None };
        let (voter, folder) = (Key::generate(), Folder::at(self.data.join(name)));
        voter.write(&self.data.join(name).with_extension("key"))?;
        let made = tokio::task::spawn_blocking(move || {
            folder.init(name, at, voter.public()).map(|card| (card, folder))
        })
        .await;
        let (card, folder) = made.expect("making keys does not panic")?;
        Ok((card, (folder, listeners)))
    }
}
