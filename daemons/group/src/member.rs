//! A member of a group: a replica, a relay that submits operations to all replicas, and a front for HTTP.
//!
//! `folder` has its keys and files. `front` answers clients within the `limits` for strangers, with the help of `relay`,
//! `reading` and `health`. `duties` does what the group needs done without being asked, such as `archiving` the log in `history`.

mod archiving;
mod duties;
mod folder;
mod front;
#[doc(hidden)]
pub mod fuzz;
mod health;
mod history;
mod ids;
mod limits;
mod observed;
mod peers;
mod reading;
mod relay;
mod reply;
mod scrub;
mod states;

pub use folder::{Folder, Whereabouts};
pub use observed::Observed;

use crate::{
    Card, Client, Directory, Error, GroupFile, Head, Key, PublicKey, Rules,
    client::{Heard, seen_beside},
    debut::Debut,
    tls,
};
use archiving::Coverage;
use futures::future::BoxFuture;
use history::History;
use quorate_pbft::{
    ClientId, Incarnation, Readiness, ReplicaId, Service,
    crypto::{Identity, SeedRng},
    runtime::{
        self, AddressBook, ClientSetup, JournalSetup, LocalState, Protection, ReplicaDetails, ReplicaSetup,
        ReplicaStatus,
    },
};
use quorate_transport::network::TlsSessions;
use reading::Reading;
use std::{
    num::NonZero,
    path::{Path, PathBuf},
    sync::{Arc, atomic::AtomicU64},
    time::Duration,
};
use tokio::{
    net::TcpListener,
    sync::{Notify, mpsc, watch},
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
    /// Where the clients of the same group file keep the members.
    seen: PathBuf,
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
        let (readers, rate, seen) = (Vec::new(), Self::RATE, seen_beside(path));
        Ok(Self {
            folder,
            file,
            module,
            state,
            front,
            peers,
            via: None,
            readers,
            is_log_public: false,
            rate,
            seen,
        })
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
    /// Its replica has caught up with a quorum for the first time, and it has the log.
    Ready,
}

/// What the parts of a running member share.
struct Member {
    card: Card,
    index: ReplicaId,
    /// The key of its replica.
    identity: Identity,
    reader: Key,
    /// The member's own client of its group, which has the directory.
    client: Client,
    relay: runtime::Client,
    observed: Observed,
    /// Each clone begins with the current state.
    states: watch::Receiver<LocalState>,
    /// Tells that the archive has grown.
    archived: Notify,
    replica: watch::Receiver<ReplicaStatus>,
    details: watch::Receiver<ReplicaDetails>,
    history: History,
    coverage: watch::Sender<Coverage>,
    /// How many entries it still has to copy from the others.
    missing: AtomicU64,
    /// The genuine log up to the damage that its archive is known to have; an empty one for damage in the state at its base.
    damage: watch::Sender<Option<Head>>,
    /// Tells that it may have some.
    suspicion: Notify,
    /// Tells that a member has called whose debut is not known here.
    unacquainted: Notify,
    addresses: watch::Sender<AddressBook>,
}

/// Runs a member until the group removes it. To stop it earlier, drop the future: its journal has all that it has promised.
///
/// # Errors
/// When its files can't be used.
pub async fn run(setup: Setup, tell: impl Fn(Stage)) -> Result<(), Error> {
    let (stages, mut reached) = mpsc::unbounded_channel();
    let telling = async {
        while let Some(stage) = reached.recv().await {
            tell(stage);
        }
    };
    tokio::join!(run_boxed(setup, stages), telling).0
}

/// It is neither generic nor `async`, so that the member is compiled once, with this crate's optimisation, and not for each caller.
fn run_boxed(setup: Setup, stages: mpsc::UnboundedSender<Stage>) -> BoxFuture<'static, Result<(), Error>> {
    Box::pin(run_as(setup, move |stage| stages.send(stage).unwrap_or_default(), |service, _| service))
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
    let Setup { folder, file, module, state, front, peers, via, readers, is_log_public, rate, seen } = setup;
    let (card, keys, home) = (folder.card()?, folder.keys()?, folder.home(&file));
    let _lock = folder.lock(&home)?;
    let client = Client::new(file.clone()).remembering(folder.directory(&file)).via(via);
    let debut = folder::debut(&home)?;
    if debut.is_none() {
        client.recall(&seen);
    }
    let own = tls::own(&keys.replica);
    let seated = tokio::select! {
        seated = wait_for_seat(&client, &card, debut.is_none(), &tell) => seated,
        never = front::decline(&front, tls::front(&own)) => match never {},
    };
    let Some((joined, index, relay)) = seated else { return Ok(()) };
    client.learn(|directory| directory.add_card(&card));
    let (directory, group) = (client.directory(), *file.fingerprint());
    folder::check_debut(&directory, &card, debut.as_ref())?;
    let (chain, history) = (directory.chain(), History::open(home.clone(), &group)?);

    let rules = Rules::new(file);
    // This file is first written when the replica has started, and so its journal has the state.
    let incarnation = home.join("incarnation");
    let needs_state = joined == 0 && !incarnation.exists();
    let state = needs_state.then(|| rules.first_state(&module, state.as_deref())).transpose()?;
    let journal = folder.journal(&home, chain.get(joined).expect("it is in the chain"), index)?;
    let debut = debut.map_or_else(|| folder::make_debut(&home, &keys.replica, &group), Ok)?;
    client.learn(|directory| directory.add_debut(debut.clone()));
    let peers_tls =
        peers::Peers { own: Arc::clone(&own), directory: client.watch(), sessions: TlsSessions::default() };
    let protection = Protection(Some(Arc::new(peers_tls)));
    let (addresses, book) = watch::channel(address_book(&directory));
    let mut random = SeedRng::from_os();

    let mut setup = ReplicaSetup::new(
        chain.genesis().clone(),
        index,
        keys.replica.clone(),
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
    let Some(mut states) = handle.state().await else { return Ok(handle.stopped().await?) };
    states.mark_changed();

    let incarnation = Incarnation::from_file(&incarnation).map_err(Error::at(&incarnation))?;
    let mut setup =
        ClientSetup::new(chain.latest().clone(), relay, keys.relay, incarnation, book, random.next_seed());
    setup.transport.protection = protection;
    let relay = runtime::Client::connect(setup)?;
    relay.gather_answers(false);

    let member = Arc::new(Member {
        index,
        card,
        identity: keys.replica,
        reader: keys.reader,
        client,
        relay,
        observed,
        states,
        archived: Notify::new(),
        replica: handle.status(),
        details: handle.details(),
        history,
        coverage: watch::Sender::new(Coverage::Pending),
        missing: 0.into(),
        damage: watch::Sender::new(None),
        suspicion: Notify::new(),
        unacquainted: Notify::new(),
        addresses,
    });
    let reading = Reading::new(Arc::clone(&member), readers, is_log_public);
    let front = front::serve(Arc::clone(&member), front, tls::front(&own), reading, rate);
    tokio::select! {
        stopped = handle.stopped() => return Ok(stopped?),
        error = duties::fulfil(&member) => return Err(error),
        () = front => {}
        lived = live(&member, &debut, tell) => lived?,
    }
    Ok(handle.shutdown().await?)
}

/// Tells the stages of a member that has started, until it is removed or turns out to have lost a journal.
async fn live(member: &Member, debut: &Debut, tell: impl Fn(Stage)) -> Result<(), Error> {
    tell(Stage::Started);
    let ready = async {
        let _ = member.replica.clone().wait_for(|status| status.readiness == Readiness::Ready).await;
        let _ = member.coverage.subscribe().wait_for(|coverage| coverage.is_enough()).await;
        tell(Stage::Ready);
        std::future::pending().await
    };
    let removed = async {
        let mut known = member.client.watch();
        loop {
            let directory = Arc::clone(&known.borrow_and_update());
            if seat(&directory, &member.card).is_none() {
                return Ok::<_, Error>(());
            }
            folder::check_debut(&directory, &member.card, Some(debut))?;
            known.changed().await.expect("the member keeps the sender");
        }
    };
    tokio::select! {
        () = ready => {}
        removed = removed => removed?,
    }
    sleep(FAREWELL).await;
    Ok(())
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
    is_new: bool,
    tell: &impl Fn(Stage),
) -> Option<(u64, ReplicaId, ClientId)> {
    let [_, relay] = card.keys();
    // Those who are down must not delay a member that knows its seat, unless they may know that it has run before.
    let mut heard =
        timeout(if is_new { Duration::MAX } else { VIEW_TIMEOUT }, client.exchange(None)).await.ok();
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
