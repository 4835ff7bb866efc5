//! A replicated counter whose replicas are processes with journals. The example `bank` does the same with a group file.

use std::{error::Error, fs, path::Path};

use bytes::Bytes;
use quorate_pbft::crypto::{Identity, SeedRng};
use quorate_pbft::runtime::{self, AddressBook, Client, ClientSetup, JournalSetup, ReplicaSetup};
use quorate_pbft::{ClientId, Configuration, Context, GroupId, Incarnation, ReplicaId, Service, State};
use tokio::{net::TcpListener, sync::watch};

struct Counter;

impl Service for Counter {
    fn execute(&self, _: &Context, _: &[u8], state: &mut State) -> Bytes {
        let next = state.page(0).try_into().map_or(0, u64::from_be_bytes) + 1;
        state.write(0, &next.to_be_bytes());
        next.to_string().into()
    }
}

/// Runs once. In production, each machine generates its own key, keeps it secret, and shares only the public key.
fn init(folder: &Path, rng: &mut SeedRng) -> Result<(), Box<dyn Error>> {
    fs::create_dir(folder)?;
    let identities = runtime::generate_identities(6, rng)?;
    let keys: Vec<_> = identities.iter().map(|identity| identity.public_key().clone()).collect();
    let group = GroupId(rng.next_seed()[..16].try_into()?);
    let mut genesis = Configuration::new(group, keys[..4].to_vec(), keys[4..5].to_vec());
    genesis.operator = Some(keys[5].clone()); // without one, no lost disk could ever be replaced
    fs::write(folder.join("genesis"), genesis.to_bytes())?;
    for (name, identity) in ["0", "1", "2", "3", "client", "operator"].iter().zip(&identities) {
        fs::write(folder.join(format!("{name}.key")), identity.to_pkcs8())?;
    }
    for id in (0..4).map(ReplicaId) {
        runtime::create_journal(&folder.join(id.to_string()), &genesis, id)?;
    }
    Ok(())
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<_> = std::env::args().collect();
    let [_, folder, role] = &arguments[..] else {
        return Err("usage: processes FOLDER init|0|1|2|3|client".into());
    };
    let (folder, mut rng) = (Path::new(folder), SeedRng::from_os());
    if role == "init" {
        return init(folder, &mut rng);
    }

    let genesis = Configuration::from_bytes(&fs::read(folder.join("genesis"))?)?;
    let identity = Identity::from_pkcs8(&fs::read(folder.join(format!("{role}.key")))?)?;
    let address = |id: ReplicaId| format!("127.0.0.1:{}", 7100 + id.0);
    let book: AddressBook = (0..4).map(ReplicaId).map(|id| (id, address(id))).collect();
    let (peers, seed) = (watch::channel(book).1, rng.next_seed());
    if role == "client" {
        // A client's key serves one process at a time: a new incarnation ends the one before.
        let incarnation = Incarnation::from_file(folder.join("client.incarnation"))?;
        let setup = ClientSetup::new(genesis, ClientId(0), identity, incarnation, peers, seed);
        println!("{}", str::from_utf8(&Client::connect(setup)?.call("count").await?.result)?);
        return Ok(());
    }

    let id = ReplicaId(role.parse()?);
    let listener = TcpListener::bind(address(id)).await?;
    let mut setup = ReplicaSetup::new(genesis, id, identity, listener, peers, seed);
    setup.journal = Some(JournalSetup::new(folder.join(role)));
    Ok(setup.start(Counter).await?.stopped().await?)
}
