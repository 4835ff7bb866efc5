//! A minimal example with the feature `runtime`: a group over loopback TCP with journal files, and a client
//! that submits an operation.
//!
//! ```text
//! cargo run -p quorate-pbft --example runtime
//! ```

use std::error::Error;
use std::net::Ipv4Addr;

use bytes::Bytes;
use quorate_pbft::{
    ClientId, Configuration, Context, GroupId, Incarnation, ReplicaId, Service, State,
    crypto::SeedRng,
    runtime::{
        AddressBook, Client, ClientSetup, JournalSetup, ReplicaSetup, create_journal, generate_identities,
    },
};
use tokio::{net::TcpListener, sync::watch};

/// Appends each operation to page 0 and returns its content.
struct Notebook;

impl Service for Notebook {
    fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
        let notes = [state.page(0), operation].concat();
        state.write(0, &notes);
        notes.into()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // The participants. In production, each one generates its own identity and distributes the public key.
    let mut rng = SeedRng::from_os();
    let mut identities = generate_identities(5, &mut rng)?;
    let keys: Vec<_> = identities.iter().map(|identity| identity.public_key().clone()).collect();
    let group = GroupId(*b"one for notebook");
    let genesis = Configuration::new(group, keys[..4].to_vec(), keys[4..].to_vec());
    let client_identity = identities.pop().expect("five were made");

    // The four replicas. In production, each one runs on its own machine with the body of this loop.
    let folder = tempfile::tempdir()?;
    let (book, peers) = watch::channel(AddressBook::default());
    let mut replicas = Vec::new();
    for (id, identity) in (0..).map(ReplicaId).zip(identities) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        book.send_modify(|book| book.set(id, listener.local_addr().expect("it is bound")));
        let path = folder.path().join(format!("replica-{id}"));
        let mut setup =
            ReplicaSetup::new(genesis.clone(), id, identity, listener, peers.clone(), rng.next_seed());
        create_journal(&path, &genesis, id)?; // once, before the first start
        setup.journal = Some(JournalSetup::new(path));
        replicas.push(setup.start(Notebook).await?);
    }

    // A client that submits an operation.
    let seed = rng.next_seed();
    let setup =
        ClientSetup::new(genesis, ClientId(0), client_identity, Incarnation::from_clock(), peers, seed);
    let reply = Client::connect(setup)?.call(Bytes::from_static(b"hello")).await?;
    let agreed: Vec<_> = reply.agreed.iter().map(|id| id.0).collect();
    println!("{:?} in batch {}, say replicas {agreed:?}", reply.result, reply.sequence);
    assert_eq!(reply.result, "hello");
    for replica in replicas {
        replica.shutdown().await?; // all of its votes are in the journal
    }
    Ok(())
}
