//! A replica from a group file and a folder.

mod host;

use std::{
    fs::{self, File, TryLockError},
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    path::Path,
    sync::Arc,
    time::Duration,
};

use tokio::{
    net::TcpListener,
    sync::{mpsc, watch},
    task::JoinSet,
};

use super::{
    Error, Follower, GroupFile, backup, blocking,
    desk::Desk,
    directory::Directory,
    file::split_address,
    folder::{self, UNUSED},
    log::Log,
    types::Types,
};
use crate::{
    crypto::SeedRng,
    group::{Configuration, ReplicaId},
    journal::{JournalFailed, JournalSetup, create_journal},
    machine::{Machine, RESULT_BYTES_MAX, Replicated},
    replica::{Readiness, RecoveryFailed},
    runtime::{LocalState, Metrics, ReplicaHandle, ReplicaSetup, ServeFailed},
    service::{Service, State},
};

pub(super) const JOURNAL: &str = "journal";

/// A single sync can take a quarter of a second while a large state is being copied. This is the same as etcd's election timeout
/// (<https://etcd.io/docs/v3.5/tuning>).
const VIEW_TIMEOUT: Duration = Duration::from_secs(1);

/// A running replica of the machine `M`, or of a [`Service`] of your own as `Replica<()>`. Dropping it stops it like a crash,
/// which loses nothing.
#[derive(Debug)]
pub struct Replica<M> {
    handle: ReplicaHandle,
    log: Arc<Log>,
    machine: Option<Arc<Replicated<M>>>,
    tasks: JoinSet<()>,
}

impl<M: Machine> Replica<M> {
    /// Starts the replica whose key is in a folder, which also gets its journal and its log. Returns when it listens.
    ///
    /// # Errors
    /// When the key is no replica's, the journal is lost, the address is in use, or the machine has a `HashMap` or has changed without
    /// a new [version](crate::machine#upgrades).
    pub async fn start(group_file: impl AsRef<Path>, folder: impl AsRef<Path>) -> Result<Self, Error> {
        Self::start_with(group_file, folder, |_| {}).await
    }

    /// The same with other settings, such as time limits or another listener.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_with(
        group_file: impl AsRef<Path>,
        folder: impl AsRef<Path>,
        adjust: impl FnOnce(&mut ReplicaSetup),
    ) -> Result<Self, Error> {
        let machine = Arc::new(Replicated::<M>::new()?);
        let types = Types(machine.shapes()?);
        let mut replica =
            Self::launch(group_file.as_ref(), folder.as_ref(), Arc::clone(&machine), types.clone(), adjust)
                .await?;
        replica.machine = Some(Arc::clone(&machine));
        let folder = folder.as_ref().to_owned();
        let warming = async {
            let state = replica.state().await?.borrow().state.clone();
            blocking(move || machine.warm(&state).map_err(Error::from).and_then(|()| types.store(&folder)))
                .await
        };
        match warming.await {
            Ok(()) => Ok(replica),
            Err(error) => replica.shutdown().await.and(Err(error)),
        }
    }

    /// Looks at this replica's own struct, without asking the others. It may lag behind the group. Commands wait meanwhile.
    ///
    /// # Errors
    /// When the replica has stopped.
    pub async fn inspect<T: Send + 'static>(
        &self,
        look: impl FnOnce(&M) -> T + Send + 'static,
    ) -> Result<T, Error> {
        let machine = self.machine.clone().expect("only `Replica<()>` has none");
        let state = self.state().await?.borrow().state.clone();
        Ok(blocking(move || machine.inspect(&state, look)).await?)
    }
}

impl Replica<()> {
    /// Starts a replica of a service. `adjust` may change its settings.
    ///
    /// # Errors
    /// As [`start`](Self::start).
    pub async fn start_service(
        group_file: impl AsRef<Path>,
        folder: impl AsRef<Path>,
        service: impl Service + Send + Sync + 'static,
        adjust: impl FnOnce(&mut ReplicaSetup),
    ) -> Result<Self, Error> {
        Self::launch(group_file.as_ref(), folder.as_ref(), service, Types::default(), adjust).await
    }
}

impl<M> Replica<M> {
    async fn launch(
        group_file: &Path,
        folder: &Path,
        service: impl Service + Send + Sync + 'static,
        types: Types,
        adjust: impl FnOnce(&mut ReplicaSetup),
    ) -> Result<Self, Error> {
        let folder = std::path::absolute(folder).map_err(Error::at(folder))?;
        let directory = Directory::open(group_file, &folder)?;
        types.check(&directory, &folder).await?;
        let file = directory.file();
        if !types.0.is_empty() && (file.chain.genesis().limits.reply_bytes_max as usize) < RESULT_BYTES_MAX {
            return Err(Error::Setup(format!(
                "a typed machine needs a group whose `reply_bytes_max` is at least {RESULT_BYTES_MAX}"
            )));
        }
        let (id, joined) = place(&directory, &folder)?;
        let lock = File::open(&folder).map_err(Error::at(&folder))?;
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(Error::invalid(&folder, "another replica is running with this folder"));
        }
        let address = file.addresses().get(id).unwrap_or_default().to_owned();
        let listener = listen(&address)
            .await
            .map_err(|error| Error::Setup(format!("can't listen at {address}: {error}")))?;
        let is_restart = !folder.join(UNUSED).exists();

        let genesis = file.chain.genesis().clone();
        let seed = SeedRng::from_os().next_seed();
        let mut setup = ReplicaSetup::new(
            genesis,
            id,
            directory.identity.clone(),
            listener,
            directory.addresses.subscribe(),
            seed,
        );
        let successions = file.chain.successions().iter();
        setup.successions = successions
            .take_while(|succession| succession.reconfigure.number <= joined.number)
            .cloned()
            .collect();
        setup.journal = Some(JournalSetup::new(folder.join(JOURNAL)));
        setup.settings.view_timeout = VIEW_TIMEOUT;
        setup.transport.protection = directory.protection();
        let initial = folder.join(backup::INITIAL);
        let log;
        (setup.state, log) = blocking(move || prepare(&file, &folder, &joined, id)).await?;
        let is_restored = setup.state.is_some();
        adjust(&mut setup);

        let (visits, visitors) = mpsc::unbounded_channel();
        let host = host::Node { directory: Arc::clone(&directory), log: Arc::clone(&log), visits, lock };
        let versions = service.versions();
        let handle = setup.start_in(Some(Arc::new(host)), None, service).await.map_err(|failed| match failed {
            ServeFailed::Recovery(RecoveryFailed::Version { version }) if versions.contains(&version) => {
                Error::Setup(format!("the group has ordered the switch to version {version}, but its migration panics; start a mended build"))
            }
            _ => failed.into(),
        })?;
        if is_restored {
            fs::remove_file(&initial).map_err(Error::at(&initial))?; // the journal has it
        }
        let mut tasks = JoinSet::new();
        tasks.spawn(
            Desk::new(Arc::clone(&directory), Arc::clone(&log), &handle, types, is_restart).serve(visitors),
        );
        tasks.spawn(host::repair(directory, Arc::clone(&log)));
        Ok(Self { handle, log, machine: None, tasks })
    }
}

/// The replica's index, and the configuration that has added it.
fn place(directory: &Directory, folder: &Path) -> Result<(ReplicaId, Configuration), Error> {
    let file = directory.file();
    let key = directory.identity.public_key();
    let first = (0..)
        .map_while(|number| file.chain.get(number))
        .find(|configuration| configuration.replicas.contains(key));
    match ((0..).map(ReplicaId).zip(&file.chain.latest().replicas).find(|(_, known)| *known == key), first) {
        (Some((id, _)), Some(joined)) => Ok((id, joined.clone())),
        (None, Some(_)) => Err(Error::invalid(folder, "the operator has replaced this replica")),
        _ => {
            let group_file = directory.path.display();
            Err(Error::invalid(
                folder,
                format!("its key is that of no replica in {group_file}; is that the latest group file?"),
            ))
        }
    }
}

async fn listen(address: &str) -> io::Result<TcpListener> {
    let (host, port) = split_address(address).map_err(io::Error::other)?;
    // Another name may stand for loopback on this machine, and for its real address elsewhere.
    if host == "localhost" || address.parse::<SocketAddr>().is_ok() {
        match TcpListener::bind(address).await {
            Err(error) if error.kind() == io::ErrorKind::AddrNotAvailable => {}
            bound => return bound,
        }
    }
    TcpListener::bind(
        &[SocketAddr::from((Ipv6Addr::UNSPECIFIED, port)), (Ipv4Addr::UNSPECIFIED, port).into()][..],
    )
    .await
}

/// Creates the journal at the first start. Returns the state that the group begins with, if it is still needed, and the log.
fn prepare(
    file: &GroupFile,
    folder: &Path,
    joined: &Configuration,
    id: ReplicaId,
) -> Result<(Option<State>, Arc<Log>), Error> {
    let unused = folder.join(UNUSED);
    let initial = folder.join(backup::INITIAL);
    let mut state = None;
    if file.restores.is_some() && joined.number == 0 && (unused.exists() || initial.exists()) {
        let (backup, digest) = backup::read(&initial)?;
        if file.restores != Some(digest) {
            return Err(Error::invalid(&initial, "it is not the backup from which the group was created"));
        }
        state = Some(backup.into_state());
    }
    if unused.exists() {
        match create_journal(&folder.join(JOURNAL), joined, id) {
            Ok(()) | Err(JournalFailed::Exists { .. }) => {}
            Err(error) => return Err(ServeFailed::from(error).into()),
        }
        fs::remove_file(&unused).and_then(|()| folder::sync(folder)).map_err(Error::at(&unused))?;
    }
    let path = folder.join("log");
    let log = Log::open(path.clone(), u64::from(file.log_mib.get()) << 20).map_err(Error::at(&path))?;
    Ok((state, log.into()))
}

impl<M> Replica<M> {
    /// Waits until it serves its group and has fetched the log. Then you may stop or replace the next one.
    ///
    /// # Errors
    /// When the replica has stopped.
    pub async fn ready(&self) -> Result<(), Error> {
        let mut status = self.handle.status();
        let mut changes = self.log.changes();
        while status.borrow_and_update().readiness != Readiness::Ready || !self.log.is_whole() {
            tokio::select! {
                changed = status.changed() => changed.map_err(|_| Error::Stopped)?,
                _ = changes.changed() => {}
            }
        }
        status.has_changed().map(drop).map_err(|_| Error::Stopped)
    }

    /// Follows [the log](super#the-log) from a position on, on this replica's own word. The first entry has position 0.
    #[must_use]
    pub fn follow(&self, position: u64) -> Follower {
        Follower::of_replica(Arc::clone(&self.log), self.handle.status(), position)
    }

    /// Watches this replica's own state, as [`ReplicaHandle::state`] does.
    ///
    /// # Errors
    /// When the replica has stopped.
    pub async fn state(&self) -> Result<watch::Receiver<LocalState>, Error> {
        self.handle.state().await.ok_or(Error::Stopped)
    }

    /// Its metrics. Serve their `to_string` to Prometheus.
    ///
    /// # Errors
    /// When the replica has stopped.
    pub async fn metrics(&self) -> Result<Metrics, Error> {
        self.handle.metrics().await.ok_or(Error::Stopped)
    }

    /// Its status and further details.
    #[must_use]
    pub fn handle(&self) -> &ReplicaHandle {
        &self.handle
    }

    /// Waits until the replica stops by itself, as when its disk fails.
    ///
    /// # Errors
    /// The reason why it has stopped.
    pub async fn stopped(&mut self) -> Result<(), Error> {
        Ok(self.handle.stopped().await?)
    }

    /// Stops the replica, and waits until its folder is free.
    ///
    /// # Errors
    /// When it has failed before.
    pub async fn shutdown(mut self) -> Result<(), Error> {
        self.tasks.shutdown().await;
        Ok(self.handle.shutdown().await?)
    }
}
