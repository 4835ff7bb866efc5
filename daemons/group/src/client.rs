//! The client of a group. It believes no member, and turns to the next one on silence or nonsense.

mod history;
mod http;
mod pages;
mod race;
mod seen;
mod votes;

pub use history::Lookup;
pub use pages::Entries;
#[allow(unused_imports, reason = "only members use it, and quorate-group-client has none")]
pub(crate) use pages::{Wanted, log_before};

use crate::{
    Call, Card, Directory, Error, GroupFile, Key, NotExecuted, Outcome, Receipt, Report, Request, Status,
    call::{LOG, STATUS, WINDOW_S, WITH_CHARTER},
    directory::Listing,
    disk::{FILE_BYTES_MAX, read_json},
    receipt::Relayed,
    text::now_ms,
};
use bytes::Bytes;
use futures::future::join_all;
use http::{Ask, Connections, Miss};
use quorate_pbft::{
    crypto::SeedRng,
    receipt::{Receipt as Proof, Verifier},
};
use seen::Seen;
use std::{
    path::{Path, PathBuf},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicI64, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};

/// How long a member has before the next one is asked, too. Large calls get a second more for each MiB.
const PATIENCE: Duration = Duration::from_secs(1);
/// How long a member has for its directory or its report.
const BRIEFLY: Duration = Duration::from_secs(3);
/// How long a client waits for members to switch to later rules. They don't while the primary lacks these.
const SWITCHING: Duration = Duration::from_secs(15);
/// How often a client asks all members who the members are, because the one that answers its calls could withhold that.
const REFRESH: Duration = Duration::from_hours(1);
/// A clock that is closer to the group's time counts as right.
const OFFSET_MS_MIN: u64 = 60_000;
/// The longest answer: a verdict with the longest output or status, and the signatures.
const ANSWER_BYTES_MAX: usize = 4 << 20;

/// What has come of asking who the members are.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Heard {
    /// No member of this group is at the address.
    Nobody,
    /// There was no answer in time.
    NotYet,
    Member,
}

/// Calls a group, and checks every answer. Threads and tasks can share one, and its connections.
#[derive(Debug)]
pub struct Client {
    file: GroupFile,
    directory: watch::Sender<Arc<Directory>>,
    /// The file that keeps the directory.
    memory: Option<PathBuf>,
    via: Option<String>,
    timeout: Duration,
    connections: Connections,
    verifier: Mutex<Verifier>,
    /// The place in the directory of the member that is asked first.
    preferred: AtomicUsize,
    /// By how much the group's time is known to be ahead of this machine's.
    offset_ms: AtomicI64,
    /// When it has last asked all members along with a call.
    refreshed: Mutex<Instant>,
    /// The edition that it has last fetched. A member's may differ from its own because the member knows less.
    consulted: Mutex<Option<String>>,
    seen: Mutex<Seen>,
}

impl Client {
    /// A client that knows only the founders, and forgets what it learns when it is dropped.
    #[must_use]
    pub fn new(file: GroupFile) -> Self {
        Self {
            directory: watch::Sender::new(Arc::new(Directory::new(&file))),
            file,
            memory: None,
            via: None,
            timeout: Duration::from_secs(60),
            connections: Connections::default(),
            verifier: Mutex::default(),
            preferred: usize::from(SeedRng::from_os().next_seed()[0]).into(),
            offset_ms: 0.into(),
            refreshed: Instant::now().into(),
            consulted: Mutex::default(),
            seen: Mutex::default(),
        }
    }

    /// A client of the group in this file. It remembers the members and the end of the log beside it, in a file that ends with `.seen`.
    ///
    /// # Errors
    /// When the group file is invalid.
    pub fn open(path: &Path) -> Result<Self, Error> {
        Ok(Self::new(GroupFile::read(path)?).remembering(seen_beside(path)))
    }

    /// Keeps the latest members in a file, so that former ones can't answer in the group's name, and the end of the log, so that
    /// members who have gone back to old copies of their disks are noticed. What the file says about the members is checked.
    #[must_use]
    pub fn remembering(mut self, path: PathBuf) -> Self {
        if let Ok(listing) = read_json::<Listing>(&path, "a directory") {
            if listing.group == self.directory().name() {
                lock(&self.seen).head = listing.head;
            }
            self.learn(|directory| directory.merge(listing));
        }
        self.memory = Some(path);
        self
    }

    /// Takes what is proven from a file in which another client or a member keeps the members, if there is one.
    pub fn recall(&self, path: &Path) {
        if let Ok(listing) = read_json(path, "a directory") {
            self.learn(|directory| directory.merge(listing));
        }
    }

    /// Also asks this `host:port` who the members are, in case none of the known ones is left.
    #[must_use]
    pub fn via(mut self, address: Option<String>) -> Self {
        self.via = address;
        self
    }

    /// Sets how long a call may take. Default: 60 s.
    #[must_use]
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout;
        self
    }

    /// Asks the member at this place of [`Directory::members`] first, for instance the nearest one.
    pub fn prefer(&self, place: usize) {
        self.preferred.store(place, Relaxed);
    }

    /// The group file.
    #[must_use]
    pub fn file(&self) -> &GroupFile {
        &self.file
    }

    /// What the client knows about the members.
    #[must_use]
    pub fn directory(&self) -> Arc<Directory> {
        Arc::clone(&self.directory.borrow())
    }

    /// Reads a receipt, and checks it against the group file and the members that this client knows. It asks nobody, so a
    /// receipt of former members that passes may still be backdated; [`Client::prove`] rules that out.
    ///
    /// # Errors
    /// When the file can't be read, any of its fields is not proven, or its signers had left.
    pub fn read_receipt(&self, path: &Path) -> Result<Receipt, Error> {
        Receipt::read_knowing(path, &self.file, self.directory())
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Arc<Directory>> {
        self.directory.subscribe()
    }

    pub(crate) fn learn(&self, change: impl FnOnce(&mut Directory)) {
        self.directory.send_if_modified(|known| {
            let mut next = Directory::clone(known);
            change(&mut next);
            let is_news = next != **known;
            if let Some(path) = self.memory.as_ref().filter(|_| is_news) {
                // Another process may have learnt more meanwhile.
                let stored: Listing = read_json(path, "a directory").unwrap_or_default();
                let head = stored.head.filter(|_| stored.group == next.name());
                next.merge(stored);
                seen::write(path, &Listing { head, ..next.listing() });
            }
            if is_news {
                *known = Arc::new(next);
            }
            is_news
        });
    }

    /// Asks all known members who the members are.
    pub async fn refresh(&self) {
        self.exchange(None).await;
    }

    /// The same for a member, which tells the others its card. Returns the best that has come of it.
    pub(crate) async fn exchange(&self, own: Option<&Card>) -> Heard {
        let directory = self.directory();
        let addresses = directory.addresses().chain(&self.via);
        join_all(addresses.map(|address| self.consult(address, own)))
            .await
            .into_iter()
            .max()
            .unwrap_or(Heard::Nobody)
    }

    /// A directory is public and proves itself, so it needs no TLS, and the address may have another member by now.
    async fn consult(&self, address: &str, own: Option<&Card>) -> Heard {
        let body = own.map(|card| card.to_json().into());
        let ask =
            Ask { address, key: None, path: "/v1/group", ticket: None, body, bytes_max: FILE_BYTES_MAX };
        let Ok(body) = timeout(BRIEFLY, self.connections.ask(ask)).await else { return Heard::NotYet };
        let listing = body.ok().and_then(|body| serde_json::from_slice::<Listing>(&body).ok());
        let Some(listing) = listing.filter(|listing| listing.group == self.directory().name()) else {
            return Heard::Nobody;
        };
        self.learn(|directory| directory.merge(listing));
        Heard::Member
    }

    /// What a member says about itself, or why it does not answer.
    ///
    /// # Errors
    /// When it is not reachable.
    pub async fn report(&self, member: &Card) -> Result<Report, String> {
        let body =
            timeout(BRIEFLY, self.connections.ask(Ask::of(member, "/v1/member", ANSWER_BYTES_MAX))).await;
        let body = body.map_err(|_| "no answer".to_owned())?.map_err(|miss| miss.to_string())?;
        serde_json::from_slice(&body).map_err(|_| "a malformed answer".to_owned())
    }

    /// Signs a call that expires in five minutes, so that this machine's clock may be that far off.
    ///
    /// # Errors
    /// When the input is too long.
    pub fn sign(&self, key: &Key, request: Request) -> Result<Call, Error> {
        let expires = now_ms().saturating_add_signed(self.offset_ms.load(Relaxed)) / 1000 + WINDOW_S / 2;
        request.sign(key, self.file.fingerprint(), expires).map_err(|error| Error::Invalid(error.to_string()))
    }

    /// The permission to read the log.
    fn ticket(&self, reader: &Key) -> Result<Bytes, Error> {
        Ok(self.sign(reader, Request::new(LOG, Bytes::new()).read())?.signed)
    }

    /// Asks for the group's proven time, by which the client signs from then on.
    ///
    /// # Errors
    /// When no member answers in time.
    pub async fn adopt_time(&self) -> Result<(), Error> {
        self.note_time(self.ping().await?.verdict().time_ms);
        Ok(())
    }

    /// Takes the time from the verdict on a new call. That on an older one may have been kept since.
    fn note_time(&self, group_ms: u64) {
        let offset_ms = group_ms.wrapping_sub(now_ms()).cast_signed();
        self.offset_ms.store(if offset_ms.unsigned_abs() < OFFSET_MS_MIN { 0 } else { offset_ms }, Relaxed);
    }

    /// A short verdict with the time and the end of the log: a status for a module that no group has.
    pub(crate) async fn ping(&self) -> Result<Receipt, Error> {
        let request = Request { module: Some([0; 32]), ..Request::new(STATUS, Bytes::new()).read() };
        let call = self.sign(&Key::generate(), request)?;
        self.race(PATIENCE, |member| self.relay(member, &call)).await
    }

    async fn refresh_if_due(&self) {
        {
            let mut refreshed = lock(&self.refreshed);
            if refreshed.elapsed() < REFRESH {
                return;
            }
            *refreshed = Instant::now();
        }
        self.refresh().await;
    }

    /// Sends a signed call until a member has a proven verdict. After an error, send the same call again: a new one would be
    /// executed, too.
    ///
    /// # Errors
    /// When no member answers in time, or the call's time does not fit the group's. [`Error::Rewound`] if the members' log does not
    /// continue the one that this client has seen.
    pub async fn send(&self, call: &Call) -> Result<Receipt, Error> {
        // The members may need a second for each 512 KiB, and another member would send it over the same links again.
        let patience = PATIENCE * (1 + u32::try_from(call.signed.len() >> 19).unwrap_or(0));
        let before = lock(&self.seen).head;
        let (mut receipt, ()) =
            tokio::join!(self.race(patience, |member| self.relay(member, call)), self.refresh_if_due());
        if let Err(Error::TimedOut { call: open, .. }) = &mut receipt {
            *open = (!call.request.is_read).then(|| call.clone().into());
        }
        let receipt = receipt?;
        self.follow(before, receipt.verdict().head).await?;
        let (expires_ms, group_ms) = (call.expires.saturating_mul(1000), receipt.verdict().time_ms);
        let Outcome::NotExecuted(why) = receipt.verdict().outcome else { return Ok(receipt) };
        Err(match why {
            NotExecuted::Expired => Error::Expired { expires_ms, group_ms },
            NotExecuted::TooEarly | NotExecuted::Forgotten => Error::Untimely { expires_ms, group_ms },
            NotExecuted::NoVoter => no_voter(call.key.thumbprint()),
            NotExecuted::NoCaller => Error::Invalid(call.not_admitted()),
            NotExecuted::Invalid | NotExecuted::Busy => {
                Error::Invalid("the group takes the call for invalid".into())
            }
        })
    }

    async fn relay(&self, member: Card, call: &Call) -> Result<Receipt, Miss> {
        let ask = Ask { body: Some(call.signed.clone()), ..Ask::of(&member, "/v1/calls", ANSWER_BYTES_MAX) };
        let nonsense = |why: &dyn std::fmt::Display| Miss::Failed(format!("an invalid answer ({why})"));
        let Relayed { answer, directory: edition } =
            serde_json::from_slice(&self.connections.ask(ask).await?).map_err(|_| nonsense(&"malformed"))?;
        let proof = Proof::from_bytes(&answer.proof).map_err(|error| nonsense(&error))?;
        let known = self.directory();
        let is_news = edition.as_ref().is_some_and(|edition| *edition != known.edition())
            && *lock(&self.consulted) != edition;
        if (is_news || proof.configuration > known.chain().latest().number)
            && self.consult(&member.address, None).await == Heard::Member
        {
            *lock(&self.consulted) = edition;
        }
        let directory = self.directory();
        // The keys of former members may have been found since.
        if proof.configuration < directory.chain().latest().number {
            return Err(nonsense(&"former members have signed it"));
        }
        let receipt = Receipt::check(
            *self.file.fingerprint(),
            call.clone(),
            (answer.verdict, proof),
            directory,
            &mut lock(&self.verifier),
        );
        match receipt.map_err(|why| nonsense(&why))? {
            receipt if receipt.verdict().outcome == Outcome::NotExecuted(NotExecuted::Busy) => {
                Err(Miss::Failed("its quota is used up, or the archives are behind".into()))
            }
            receipt => Ok(receipt),
        }
    }

    /// Signs and sends a call. It signs once more, by the group's clock, only if the first call can have no effect.
    ///
    /// # Errors
    /// As [`Client::send`].
    pub async fn request(&self, key: &Key, request: Request) -> Result<Receipt, Error> {
        self.request_noting(key, request, |_| ()).await
    }

    /// The same for a program that may be interrupted: `note` sees each signed call before it is sent.
    ///
    /// # Errors
    /// As [`Client::send`].
    pub async fn request_noting(
        &self,
        key: &Key,
        request: Request,
        mut note: impl FnMut(&Call),
    ) -> Result<Receipt, Error> {
        let keep = |call: &Call| {
            note(call);
            Ok(())
        };
        self.request_keeping(key, request, keep).await
    }

    /// The same for a program that stores each call, which is sent only if `keep` succeeds.
    ///
    /// # Errors
    /// As [`Client::send`], and those of `keep`.
    pub async fn request_keeping<E: From<Error>>(
        &self,
        key: &Key,
        request: Request,
        mut keep: impl FnMut(&Call) -> Result<(), E>,
    ) -> Result<Receipt, E> {
        let mut sign = || {
            let call = self.sign(key, request.clone())?;
            keep(&call).map(|()| call)
        };
        if request.is_read {
            return self.read(sign).await;
        }
        // The group's time may stand still until the clocks have caught up, so an offset does not last.
        if self.offset_ms.load(Relaxed) != 0 {
            self.adopt_time().await?;
        }
        let outcome = self.send_or_look_up(key, &sign()?, true).await;
        let is_void = self.corrects_time(&outcome) && matches!(outcome, Err(Error::Expired { .. }));
        Ok(if is_void { self.send(&sign()?).await } else { outcome }?)
    }

    async fn read<E: From<Error>>(&self, mut sign: impl FnMut() -> Result<Call, E>) -> Result<Receipt, E> {
        let outcome = self.send(&sign()?).await;
        Ok(if self.corrects_time(&outcome) { self.send(&sign()?).await } else { outcome }?)
    }

    /// Notes the group's time if a new call did not fit it.
    fn corrects_time(&self, outcome: &Result<Receipt, Error>) -> bool {
        let Err(Error::Expired { group_ms, .. } | Error::Untimely { group_ms, .. }) = outcome else {
            return false;
        };
        self.note_time(*group_ms);
        true
    }

    /// Calls a function.
    ///
    /// # Errors
    /// As [`Client::send`].
    pub async fn call(&self, key: &Key, function: &str, input: &[u8]) -> Result<Receipt, Error> {
        self.request(key, Request::new(function, Bytes::copy_from_slice(input))).await
    }

    /// The members and their open votes. The receipt proves them, and the end of the log.
    ///
    /// # Errors
    /// As [`Client::send`].
    pub async fn status(&self) -> Result<(Status, Receipt), Error> {
        let receipt =
            self.read(|| self.sign(&Key::generate(), Request::new(STATUS, WITH_CHARTER).read())).await?;
        Ok((receipt.status().ok_or_else(|| Error::later("the group"))?, receipt))
    }

    /// The same under the second rules. Every group begins with the first ones, and switches soon after enough members can.
    async fn status_with_charter(&self) -> Result<(Status, Receipt), Error> {
        let end = Instant::now() + self.timeout.min(SWITCHING);
        loop {
            let (status, receipt) = self.status().await?;
            if status.charter.is_some() {
                return Ok((status, receipt));
            }
            let directory = self.directory();
            let reports = join_all(directory.members().map(|(_, card)| self.report(card))).await;
            let upgraded = reports.iter().flatten().filter(|report| report.commit.is_some()).count();
            if upgraded < status.seats.quorum() || Instant::now() > end {
                return Err(Error::first_rules());
            }
            sleep(PATIENCE / 5).await;
        }
    }
}

pub(crate) fn seen_beside(group: &Path) -> PathBuf {
    group.with_added_extension("seen")
}

fn lock<T>(value: &Mutex<T>) -> MutexGuard<'_, T> {
    value.lock().unwrap_or_else(PoisonError::into_inner)
}

fn no_voter(thumbprint: String) -> Error {
    Error::Invalid(format!(
        "the key {thumbprint} votes for no member that counts; `quorate group status` lists them"
    ))
}
