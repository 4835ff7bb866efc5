//! A group of four replica processes and its configuration.

use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
};

use bytes::Bytes;
use quorate_pbft::{
    Configuration, Context, GroupId, ReplicaId, Service, State,
    crypto::Identity,
    runtime::{AddressBook, Exclusive, JournalSetup, ReplicaSetup, SyncPolicy},
};
use tempfile::TempDir;
use tokio::{net::TcpListener, sync::watch};

use crate::{
    CLIENT_KEYS, Outcome,
    process::{Process, seed, wait_for_parent},
    puts::Store,
    split,
};

/// A service that accepts any operation and returns an empty result.
pub(crate) struct Empty;

impl Service for Empty {
    fn execute(&self, _: &Context, _: &[u8], _: &mut State) -> Bytes {
        Bytes::new()
    }
}

/// The configuration of a group with these members. The clients share a few keys.
pub(crate) fn configure(
    identities: &[Identity],
    group: [u8; 32],
    clients: usize,
    history: bool,
) -> Outcome<Configuration> {
    let (replicas, keys) = split(identities);
    Ok(Configuration {
        history,
        ..Configuration::new(
            GroupId(*group.first_chunk().ok_or("a seed has 32 bytes")?),
            replicas.iter().map(|identity| identity.public_key().clone()).collect(),
            (0..clients).map(|index| keys[index % CLIENT_KEYS].public_key().clone()).collect(),
        )
    })
}

/// Creates a directory with the configuration of a group and the keys of its processes.
pub(crate) fn prepare(configuration: &Configuration, identities: &[Identity]) -> Outcome<TempDir> {
    let directory = tempfile::tempdir()?;
    fs::write(directory.path().join("configuration"), configuration.to_bytes())?;
    for (index, identity) in identities.iter().enumerate() {
        fs::write(key_path(directory.path(), index), identity.to_pkcs8().as_slice())?;
    }
    Ok(directory)
}

/// Reads the addresses of the first four processes, which are the replicas, and sends them to all.
pub(crate) fn introduce(processes: &mut [Process]) -> Outcome<()> {
    let mut book = String::new();
    for replica in &mut processes[..4] {
        book.push_str(&replica.line()?);
        book.push('\n');
    }
    processes.iter_mut().try_for_each(|process| process.tell(&book))
}

/// Reads the addresses of the four replicas from the parent process.
pub(crate) fn read_book() -> Outcome<AddressBook> {
    let lines = std::io::stdin().lines().take(4).collect::<Result<Vec<_>, _>>()?;
    Ok((0..).map(ReplicaId).zip(lines).collect())
}

fn key_path(directory: &Path, index: usize) -> PathBuf {
    directory.join(format!("key-{index}"))
}

pub(crate) fn identity(directory: &Path, index: usize) -> Outcome<Identity> {
    Ok(Identity::from_pkcs8(&fs::read(key_path(directory, index))?)?)
}

/// The identity of a client.
pub(crate) fn client_identity(directory: &Path, index: usize) -> Outcome<Identity> {
    identity(directory, 4 + index % CLIENT_KEYS)
}

pub(crate) fn configuration(directory: &Path) -> Outcome<Configuration> {
    Ok(Configuration::from_bytes(&fs::read(directory.join("configuration"))?)?)
}

/// The process of a replica: reports its address, receives those of the others, and serves until its input
/// ends.
pub(crate) fn replica(directory: &Path, index: u32, journal: &str, service: &str) -> Outcome<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (book, peers) = watch::channel(AddressBook::default());
    let handle = runtime.block_on(async {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        println!("{}", listener.local_addr()?);
        let (configuration, id) = (configuration(directory)?, ReplicaId(index));
        let identity = identity(directory, id.index())?;
        let mut setup = ReplicaSetup::new(configuration, id, identity, listener, peers, seed()?);
        // One connection for each client and those of the other replicas.
        setup.transport.connections_max = 4096;
        let sync = match journal {
            "data" => Some(SyncPolicy::Data),
            "process" => Some(SyncPolicy::Process),
            _ => None,
        };
        let path = directory.join(format!("journal-{index}"));
        setup.journal = sync.map(|sync| JournalSetup { path, sync, create: true });
        Outcome::Ok(match service {
            "store" => {
                setup.settings.batches_in_flight = 2; // as the module `runtime` advises for replicas that are close
                setup.start(Store).await?
            }
            _ => setup.start(Exclusive::new(Empty)).await?,
        })
    })?;
    book.send_replace(read_book()?);
    wait_for_parent()?;
    runtime.block_on(handle.shutdown())?;
    Ok(())
}
