//! A member of a group: a replica, a relay that submits operations to all replicas, and a front for HTTP.
//!
//! `folder` has its keys and files. `front` answers clients within the `limits` for strangers, with the help of `relay` and
//! `health`. `duties` does what the group needs done without being asked.

mod duties;
mod folder;
mod front;
mod health;
mod limits;
mod observed;
mod peers;
mod relay;
mod reply;

pub use folder::{Folder, Whereabouts};
pub use observed::Observed;

use crate::{
    Archive, Card, Client, Directory, Error, GroupFile, Head, Key, PublicKey, Rules, client::Heard, tls,
};
use quorate_pbft::{
    ClientId, Incarnation, Readiness, ReplicaId, Service,
    crypto::SeedRng,
    runtime::{
        self, AddressBook, ClientSetup, JournalSetup, Protection, ReplicaDetails, ReplicaSetup, ReplicaStatus,
    },
};
use quorate_transport::network::TlsSessions;
use std::{
    num::NonZero,
    path::{Path, PathBuf},
    pin::pin,
    sync::Arc,
    time::Duration,
};
use tokio::{
    net::TcpListener,
    sync::watch,
    time::{sleep, timeout},
};

/// How long a backup waits for a request before it wants another primary. Members are far apart, and have other work.
const VIEW_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a member that has been removed still tells the others about it.
const FAREWELL: Duration = Duration::from_secs(5);

/// How a member runs.
#[derive(Debug)]
#[non_exhaustive]
pub struct Setup {
    /// Its keys and files.
    pub folder: Folder,
    /// Its group.
    pub file: GroupFile,
    /// The group's first module. Only a founder reads it, until its journal has it.
    pub module: PathBuf,
    /// The same for the state that the group began with, if there is one.
    pub state: Option<PathBuf>,
    /// Listens at the address in its card.
    pub front: TcpListener,
    /// Listens at the address for other members.
    pub peers: TcpListener,
    /// The address of a member, in case none of the founders is left.
    pub via: Option<String>,
    /// Who may read the log, besides the members and their voters.
    pub readers: Vec<PublicKey>,
    /// Whether anybody may.
    pub is_log_public: bool,
    /// The most requests per second from one network address.
    pub rate: NonZero<u32>,
}

impl Setup {
    /// The default of [`Setup::rate`].
    pub const RATE: NonZero<u32> = NonZero::new(200).expect("it is not zero");

    /// A setup with the defaults, for the group file at `path`.
    ///
    /// # Errors
    /// When that file is invalid.
    pub fn new(folder: Folder, path: &Path, [front, peers]: [TcpListener; 2]) -> Result<Self, Error> {
        let file = GroupFile::read(path)?;
        let (module, state) = file.attachments(path);
        let (readers, rate) = (Vec::new(), Self::RATE);
        Ok(Self { folder, file, module, state, front, peers, via: None, readers, is_log_public: false, rate })
    }
}

/// The stages of a member's life, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Stage {
    /// It is no founder, and reaches no member of its group.
    Searching,
    /// The group has not voted it in yet.
    Waiting,
    /// Its replica runs, and it listens.
    Started,
    /// Its replica has caught up with a quorum for the first time.
    Ready,
}

/// What the parts of a running member share.
struct Member {
    card: Card,
    index: ReplicaId,
    reader: Key,
    /// The member's own client of its group, which has the directory.
    client: Client,
    relay: runtime::Client,
    observed: Observed,
    replica: watch::Receiver<ReplicaStatus>,
    details: watch::Receiver<ReplicaDetails>,
    /// The folder with the archive.
    home: PathBuf,
    archive: Archive,
    archived: watch::Sender<Head>,
    addresses: watch::Sender<AddressBook>,
}

/// Runs a member until the group removes it. To stop it earlier, drop the future: its journal has all that it has promised.
///
/// # Errors
/// When its files can't be used.
pub async fn run(setup: Setup, tell: impl Fn(Stage)) -> Result<(), Error> {
    run_as(setup, tell, |service, _| service).await
}

/// Runs a member whose replica has another service or setup. Tests use this for members that lie.
///
/// # Errors
/// As [`run`].
pub async fn run_as<S: Service + Send + Sync + 'static>(
    setup: Setup,
    tell: impl Fn(Stage),
    adjust: impl FnOnce(Observed, &mut ReplicaSetup) -> S,
) -> Result<(), Error> {
    let Setup { folder, file, module, state, front, peers, via, readers, is_log_public, rate } = setup;
    let (card, keys, home) = (folder.card()?, folder.keys()?, folder.home(&file));
    let _lock = folder.lock(&home)?;
    let client = Client::new(file.clone()).remembering(folder.directory(&file)).via(via);
    let seated = tokio::select! {
        seated = wait_for_seat(&client, &card, &tell) => seated,
        never = front::decline(&front) => match never {},
    };
    let Some((joined, index, relay)) = seated else { return Ok(()) };
    client.learn(|directory| directory.add_card(&card));
    let (directory, archive) = (client.directory(), Archive::open(&home, true)?);
    let (chain, archived) = (directory.chain(), archive.head(file.fingerprint())?);

    let rules = Rules::new(file);
    // This file is first written when the replica has started, and so its journal has the state.
    let incarnation = home.join("incarnation");
    let needs_state = joined == 0 && !incarnation.exists();
    let state = needs_state.then(|| rules.first_state(&module, state.as_deref())).transpose()?;
    let journal = folder.journal(&home, chain.get(joined).expect("it is in the chain"), index)?;
    let own = tls::own(&keys.replica);
    let peers_tls =
        peers::Peers { own: Arc::clone(&own), directory: client.watch(), sessions: TlsSessions::default() };
    let protection = Protection(Some(Arc::new(peers_tls)));
    let (addresses, book) = watch::channel(address_book(&directory));
    let mut random = SeedRng::from_os();

    let mut setup = ReplicaSetup::new(
        chain.genesis().clone(),
        index,
        keys.replica,
        peers,
        book.clone(),
        random.next_seed(),
    );
    setup.successions =
        (0..joined).zip(chain.successions()).map(|(_, succession)| succession.clone()).collect();
    (setup.journal, setup.state) = (Some(JournalSetup::new(journal)), state);
    (setup.settings.view_timeout, setup.transport.protection) = (VIEW_TIMEOUT, protection.clone());
    let observed = Observed::new(rules);
    let service = adjust(observed.clone(), &mut setup);
    let mut handle = setup.start(service).await?;

    let incarnation = Incarnation::from_file(&incarnation).map_err(Error::at(&incarnation))?;
    let mut setup =
        ClientSetup::new(chain.latest().clone(), relay, keys.relay, incarnation, book, random.next_seed());
    setup.transport.protection = protection;
    let relay = runtime::Client::connect(setup)?;
    relay.gather_answers(false);

    let (replica, details, archived) = (handle.status(), handle.details(), watch::Sender::new(archived));
    let reader = keys.reader;
    let member = Arc::new(Member {
        index,
        card,
        reader,
        client,
        relay,
        observed,
        replica,
        details,
        home,
        archive,
        archived,
        addresses,
    });
    let front = front::serve(Arc::clone(&member), front, tls::front(&own), (readers, is_log_public), rate);
    let life = async {
        tell(Stage::Started);
        let (mut replica, mut directory) = (member.replica.clone(), member.client.watch());
        let mut removed = pin!(async {
            directory.wait_for(|directory| seat(directory, &member.card).is_none()).await.is_ok()
        });
        let ready = async { replica.wait_for(|status| status.readiness == Readiness::Ready).await.is_ok() };
        tokio::select! {
            _ = &mut removed => {}
            true = ready => {
                tell(Stage::Ready);
                removed.await;
            }
        }
        sleep(FAREWELL).await;
    };
    tokio::select! {
        stopped = handle.stopped() => return Ok(stopped?),
        error = duties::fulfil(&member) => return Err(error),
        () = front => {}
        () = life => {}
    }
    Ok(handle.shutdown().await?)
}

fn address_book(directory: &Directory) -> AddressBook {
    directory.members().map(|(index, card)| (ReplicaId(index), &card.peer_address)).collect()
}

/// The configuration in which a member has joined, and the index of its replica; `None` if it is not in the latest one.
fn seat(directory: &Directory, card: &Card) -> Option<(u64, ReplicaId)> {
    let index = |number| {
        (0..).zip(&directory.chain().get(number)?.replicas).find(|(_, key)| key.to_der() == card.replica)
    };
    let numbers = (0..=directory.chain().latest().number).rev();
    numbers.map_while(|number| index(number).map(|(index, _)| (number, ReplicaId(index)))).last()
}

/// Waits until the group has the keys of the member's replica and relay; `None` if it has had them, and removed them.
async fn wait_for_seat(
    client: &Client,
    card: &Card,
    tell: &impl Fn(Stage),
) -> Option<(u64, ReplicaId, ClientId)> {
    let [_, relay] = card.keys();
    // Those who are down must not delay a member that knows its seat.
    let mut heard = timeout(VIEW_TIMEOUT, client.exchange(None)).await.ok();
    let mut told = None;
    loop {
        let directory = client.directory();
        let relay = (0..).zip(&directory.chain().latest().clients).find(|(_, key)| **key == relay);
        match (seat(&directory, card), relay) {
            (Some((joined, index)), Some((relay, _))) => return Some((joined, index, ClientId(relay))),
            (None, _) if directory.has_had(&card.replica) => return None,
            _ => {}
        }
        let stage = heard.map(|heard| if heard == Heard::Member { Stage::Waiting } else { Stage::Searching });
        stage.filter(|stage| told.replace(*stage) != Some(*stage)).into_iter().for_each(tell);
        heard = Some(tokio::join!(client.exchange(None), sleep(VIEW_TIMEOUT)).0);
    }
}
