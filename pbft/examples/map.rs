//! A replicated map: four replicas and a client in one process.

use bytes::Bytes;
use quorate_pbft::runtime::{AddressBook, Client, ClientSetup, ReplicaSetup, generate_identities};
use quorate_pbft::{ClientId, Configuration, Context, GroupId, Incarnation, ReplicaId};
use quorate_pbft::{Service, SortedMap, State, crypto::SeedRng};

/// `key=value` sets a key, and returns its former value.
struct Map(SortedMap);

impl Service for Map {
    fn execute(&self, _: &Context, operation: &[u8], state: &mut State) -> Bytes {
        let Some(at) = operation.iter().position(|byte| *byte == b'=') else { return Bytes::new() };
        let former = self.0.get(state, &operation[..at]).unwrap_or_default().into_owned();
        self.0.insert(state, &operation[..at], &operation[at + 1..]);
        former.into()
    }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut rng = SeedRng::from_os();
    let mut identities = generate_identities(5, &mut rng)?;
    let keys: Vec<_> = identities.iter().map(|identity| identity.public_key().clone()).collect();
    let genesis = Configuration::new(GroupId(*b"a replicated map"), keys[..4].to_vec(), keys[4..].to_vec());

    let (book, peers) = tokio::sync::watch::channel(AddressBook::default());
    let mut replicas = Vec::new(); // dropping a handle stops its replica
    for (id, identity) in (0..).map(ReplicaId).zip(identities.drain(..4)) {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await?;
        let (address, seed) = (listener.local_addr()?, rng.next_seed());
        book.send_modify(|book| book.set(id, address));
        let setup = ReplicaSetup::new(genesis.clone(), id, identity, listener, peers.clone(), seed);
        replicas.push(setup.start(Map(SortedMap::new(0..1 << 20))).await?);
    }

    let (identity, incarnation, seed) = (identities.remove(0), Incarnation::from_clock(), rng.next_seed());
    let client = Client::connect(ClientSetup::new(genesis, ClientId(0), identity, incarnation, peers, seed))?;
    client.call("colour=red").await?;
    assert_eq!(client.call("colour=blue").await?.result, "red");
    Ok(())
}
