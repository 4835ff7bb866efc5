//! A minimal embedding with a custom transport, based on threads and channels of the standard library.
//!
//! Four replicas with real keys and journal files run in one process with a client. A replica is stopped and
//! restarted from its journal, and then the group needs it for a quorum.
//!
//! ```text
//! cargo run -p quorate-pbft --example embed
//! ```
//!
//! To adapt the example, replace the inboxes and the service. A transport may lose, repeat and reorder
//! messages. The rest is the loop that each replica and client needs.

use std::collections::HashMap;
use std::error::Error;
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use quorate_pbft::crypto::{Identity, Keychain, Principal, SeedRng};
use quorate_pbft::journal::{Journal, JournalSetup, Owner, create_journal};
use quorate_pbft::membership::Chain;
use quorate_pbft::message::{Message, Unverified, wire};
use quorate_pbft::{
    Action, Client, ClientAction, ClientId, Configuration, Context, GroupId, Incarnation, Input, Instant,
    JournalPosition, Options, Outcome, Output, Permutation, Replica, ReplicaId, Service, Start, State,
};

type Failed = Box<dyn Error + Send + Sync>;

/// The service, which counts operations in page 0.
struct Counter;

impl Service for Counter {
    fn execute(&self, _: &Context, _: &[u8], state: &mut State) -> Bytes {
        let next = state.page(0).try_into().map_or(0, u64::from_be_bytes) + 1;
        state.write(0, &next.to_be_bytes());
        Bytes::copy_from_slice(&next.to_be_bytes())
    }
}

// A frame consists of a byte for its type and the content.
const NEW_KEY: &[u8] = &[0];
const MESSAGE: &[u8] = &[1];

/// The state shared by all participants: the genesis configuration, the transport and the clock.
struct World {
    configuration: Configuration,
    inboxes: Mutex<HashMap<Principal, Sender<Bytes>>>,
    start: std::time::Instant,
}

impl World {
    fn now(&self) -> Instant {
        Instant::default() + self.start.elapsed()
    }

    fn replicas(&self) -> impl Iterator<Item = Principal> {
        (0..self.configuration.n()).map(|index| Principal::Replica(ReplicaId(index)))
    }

    fn send_frame(&self, to: Principal, kind: &[u8], body: &[u8]) {
        if let Some(inbox) = self.inboxes.lock().expect("nobody panics with it").get(&to) {
            let _ = inbox.send([kind, body].concat().into()); // messages to stopped participants are lost
        }
    }

    fn send(&self, to: Principal, message: &Unverified<Message>) {
        self.send_frame(to, MESSAGE, &wire::encode(message));
    }

    /// Opens an inbox, creates session keys and sends them to all others.
    fn join(&self, me: Principal, identity: Identity) -> (Receiver<Bytes>, Keychain) {
        let (inbox, frames) = channel();
        self.inboxes.lock().expect("nobody panics with it").insert(me, inbox);
        let (scope, keys) = (self.configuration.scope(), self.configuration.public_keys());
        let mut keychain = Keychain::new(scope, keys, me, identity);
        let hello = wire::encode_new_key(keychain.renew(unix_nanos(), secret()));
        for to in self.replicas().chain([Principal::Client(ClientId(0))]).filter(|to| *to != me) {
            self.send_frame(to, NEW_KEY, &hello);
        }
        (frames, keychain)
    }

    /// Handles a frame. Returns the message if it contains one, which is then verified by the state machine.
    fn receive(&self, keychain: &mut Keychain, frame: &Bytes) -> Option<Unverified<Message>> {
        let (kind, body) = (frame.get(..1)?, frame.slice(1..));
        if kind == MESSAGE {
            return wire::decode(body).ok();
        }
        let new_key = wire::decode_new_key(body).ok()?;
        if keychain.accept(&new_key).ok()? {
            // The sender has started or restarted and may not have our key.
            self.send_frame(new_key.sender, NEW_KEY, &wire::encode_new_key(keychain.announcement()?));
        }
        None
    }
}

/// Runs a replica until its inbox is closed.
fn run_replica(world: &World, id: ReplicaId, identity: Identity, path: PathBuf) -> Result<(), Failed> {
    let (me, configuration) = (Principal::Replica(id), &world.configuration);
    let owner = Owner { group: configuration.group, configuration: configuration.digest(), replica: id };
    let (mut journal, first, records) = Journal::open(&JournalSetup::new(path), owner)?;
    let records = (first.0..).map(JournalPosition).zip(records);
    let (inbox, keychain) = world.join(me, identity);
    let chain = Chain::new(configuration.clone()); // no member was replaced so far
    let mut replica = Replica::open(Start::new(chain, id, keychain, records), Counter)?;
    loop {
        replica.handle(world.now(), Input::Clock(unix_nanos()));
        if replica.poll_timeout() <= world.now() {
            replica.handle(world.now(), Input::Timeout);
        }
        // Output: perform the actions of the replica. When its records are durable, there can be more.
        loop {
            let mut wrote = false;
            while let Some(Output::Action(action)) = replica.poll(world.now()) {
                match action {
                    Action::Send { to, message } => world.send(to, &message),
                    Action::Broadcast { message } => {
                        world.replicas().filter(|to| *to != me).for_each(|to| world.send(to, &message));
                    }
                    Action::Append { position, record } => {
                        journal.append(position, &record);
                        wrote = true;
                    }
                    Action::Truncate { before } => journal.truncate(before)?,
                    Action::Evidence(misbehaviour) => eprintln!("replica {id}: {misbehaviour}"),
                }
            }
            if !wrote {
                break;
            }
            let durable = journal.commit()?; // a single sync for all records
            replica.handle(world.now(), Input::Durable(durable));
        }
        // Input: pass all available messages to the replica.
        match inbox.recv_timeout(replica.poll_timeout().since(world.now())) {
            Ok(first) => {
                for frame in [first].into_iter().chain(inbox.try_iter()) {
                    if let Some(message) = world.receive(replica.keychain_mut(), &frame) {
                        replica.handle(world.now(), Input::Message(message));
                    }
                }
            }
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
        }
    }
}

/// Submits an operation and waits for the result that 2f+1 replicas agree on.
fn invoke(world: &World, client: &mut Client, inbox: &Receiver<Bytes>) -> Result<Outcome, Failed> {
    let give_up = world.now() + Duration::from_secs(30);
    client.submit(world.now(), Bytes::from_static(b"count"), Options::default())?;
    while world.now() < give_up {
        while let Some(action) = client.poll_action(world.now()) {
            match action {
                ClientAction::Send { to, message } => world.send(Principal::Replica(to), &message),
                ClientAction::Broadcast { message } => {
                    world.replicas().for_each(|to| world.send(to, &message));
                }
                ClientAction::Outcome(outcome) => return Ok(outcome),
                ClientAction::Disagreed { replica, .. } => eprintln!("{replica} lies"),
                ClientAction::Succession(_) => {} // no members are replaced here
            }
        }
        let due = client.poll_timeout().map_or(give_up, |due| due.min(give_up));
        match inbox.recv_timeout(due.since(world.now())) {
            Ok(frame) => {
                if let Some(message) = world.receive(client.keychain_mut(), &frame) {
                    client.handle_message(world.now(), message);
                }
            }
            Err(_) => client.handle_timeout(world.now()),
        }
    }
    Err("no quorum answered within 30 s".into())
}

fn main() -> Result<(), Failed> {
    // In production, each participant generates its own identity and distributes the public key.
    let mut rng = SeedRng::new(secret());
    let identities = (0..5).map(|_| Identity::generate(&mut rng)).collect::<Result<Vec<_>, _>>()?;
    let keys: Vec<_> = identities.iter().map(|identity| identity.public_key().clone()).collect();
    let group = GroupId(*b"one that embeds!"); // unique for each genesis
    let mut configuration = Configuration::new(group, keys[..4].to_vec(), keys[4..].to_vec());
    configuration.permutation = Permutation::Identity; // replica 0 is the first primary
    let (genesis, start) = (configuration.clone(), std::time::Instant::now());
    let world = Arc::new(World { configuration, inboxes: Mutex::default(), start });
    let folder = tempfile::tempdir()?;
    let start = |index: u32| {
        let (world, identity) = (Arc::clone(&world), identities[index as usize].clone());
        let journal = folder.path().join(format!("replica-{index}"));
        thread::spawn(move || run_replica(&world, ReplicaId(index), identity, journal))
    };
    let kill = |index: u32, thread: JoinHandle<Result<(), Failed>>| {
        let me = Principal::Replica(ReplicaId(index));
        world.inboxes.lock().expect("nobody panics with it").remove(&me);
        thread.join().expect("a replica does not panic")
    };
    let (inbox, keychain) = world.join(Principal::Client(ClientId(0)), identities[4].clone());
    let mut client = Client::new(genesis, ClientId(0), Incarnation(1), keychain, Default::default());
    let mut count = |what: &str, expected: u64| -> Result<(), Failed> {
        let outcome = invoke(&world, &mut client, &inbox)?;
        let agreed: Vec<_> = outcome.agreed.iter().map(|id| id.0).collect();
        println!("{what}: {expected}, say replicas {agreed:?}");
        assert_eq!(outcome.result().map(|count| &count[..]), Some(&expected.to_be_bytes()[..]));
        Ok(())
    };

    // Journals are created once, at installation. A replica that later finds no journal must not vote.
    for index in 0..4 {
        let path = folder.path().join(format!("replica-{index}"));
        create_journal(&path, &world.configuration, ReplicaId(index))?;
    }
    let mut replicas: Vec<_> = (0..4).map(start).collect();
    count("four replicas", 1)?;
    kill(3, replicas.remove(3))?;
    count("without replica 3", 2)?;
    replicas.push(start(3));
    kill(0, replicas.remove(0))?;
    count("replica 3 is back from its journal, and 0 is gone", 3)?; // each quorum needs replica 3 now
    (1..).zip(replicas).try_for_each(|(index, thread)| kill(index, thread))
}

fn unix_nanos() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

/// Returns random bytes from the operating system.
fn secret() -> [u8; 32] {
    let bytes = ring::rand::generate(&ring::rand::SystemRandom::new());
    bytes.expect("the system has randomness").expose()
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_stopped_replica_restarts_and_is_needed() -> Result<(), super::Failed> {
        super::main()
    }
}
