//! The routes that read a member's archive, and who may use them.

use super::{
    Member,
    history::blocking,
    ids::{self, IDS_PER_BLOCK},
    limits::{Held, Rate},
    reply::{Problem, Reply, json, problem, reply},
};
use crate::{
    Archive, Call, Entry, Error, Event, PublicKey,
    call::{LOG, WINDOW_S},
    client::log_before,
    testimony::{Finding, Mark, Question},
    text::{digest, now_ms},
};
use bytes::Bytes;
use hyper::{StatusCode, header, http::request::Parts};
use quorate_formats::encoding::Encoded;
use std::{net::IpAddr, sync::Arc, time::Duration};
use tokio::{sync::Semaphore, time::timeout};

/// How long a request waits for entries that are not in the archive yet.
const ARCHIVE_TIME: Duration = Duration::from_secs(5);
/// A testimony costs a signature, so it counts as so many requests.
const REQUESTS_PER_TESTIMONY: u64 = 4;
/// It counts once more for each so many bytes of its entry.
const BYTES_PER_REQUEST: usize = 64 << 10;
/// The most testimonies in progress. Each may read an entry with a module.
const TESTIMONIES_MAX: usize = 2;

pub(super) struct Reading {
    member: Arc<Member>,
    readers: Vec<PublicKey>,
    is_log_public: bool,
    testimonies: Arc<Semaphore>,
}

fn parameter<T>(request: &Parts, name: &str, read: impl Fn(&str) -> Option<T>) -> Result<T, Problem> {
    let mut pairs = request.uri.query().unwrap_or_default().split('&');
    let value = pairs.find_map(|pair| read(pair.strip_prefix(name)?.strip_prefix('=')?));
    value.ok_or_else(|| problem(StatusCode::BAD_REQUEST, format!("the query has no valid `{name}`")))
}

fn number(request: &Parts, name: &str) -> Result<u64, Problem> {
    parameter(request, name, |value| value.parse().ok())
}

/// The index of the entry that a request asks about.
pub(super) fn index(request: &Parts) -> Result<u64, Problem> {
    number(request, "index")
}

/// The id of the call that a request asks about, and the index before which it is sought.
pub(super) fn sought(request: &Parts) -> Result<([u8; 32], u64), Problem> {
    Ok((parameter(request, "id", digest)?, number(request, "before")?))
}

pub(super) fn range(request: &Parts) -> Result<(u64, u64), Problem> {
    match (number(request, "from"), number(request, "before")) {
        (Ok(from), Ok(before)) if from < before => Ok((from, before)),
        _ => Err(problem(StatusCode::BAD_REQUEST, "expected ?from=INDEX&before=INDEX")),
    }
}

/// Whether each entry of a page has the hash that the next one names.
fn is_linked(archive: &Archive, page: &Bytes, from: u64, before: u64) -> bool {
    let is_last = archive.length().is_ok_and(|length| length == before);
    let head = if is_last { archive.head() } else { archive.entry(before).map(|next| next.previous) };
    head.is_ok_and(|head| log_before(page, from, head).is_some())
}

impl Reading {
    pub(super) fn new(member: Arc<Member>, readers: Vec<PublicKey>, is_log_public: bool) -> Self {
        Self { member, readers, is_log_public, testimonies: Semaphore::new(TESTIMONIES_MAX).into() }
    }

    fn unreadable(&self, error: &Error) -> Problem {
        tracing::error!(%error, "can't read the archive");
        self.member.suspicion.notify_one();
        problem(StatusCode::INTERNAL_SERVER_ERROR, "it can't read its archive")
    }

    /// The key that has signed the ticket of a request, by this machine's clock or by the group's time.
    fn bearer(&self, request: &Parts) -> Option<PublicKey> {
        let ticket = request.headers.get(header::AUTHORIZATION)?.as_bytes().strip_prefix(b"Bearer ")?;
        let ticket =
            Call::verify(Bytes::copy_from_slice(ticket), self.member.client.file().fingerprint()).ok()?;
        let is_timely = [now_ms() / 1000, self.member.states.borrow().time / 1_000_000_000]
            .iter()
            .any(|now_s| (*now_s..=now_s + WINDOW_S).contains(&ticket.expires));
        // A call from a receipt or from the log is no ticket.
        (ticket.request.function == LOG && ticket.request.is_read && is_timely).then_some(ticket.key)
    }

    async fn check_reader(&self, bearer: Option<PublicKey>, refusal: &str) -> Result<(), Problem> {
        match bearer {
            _ if self.is_log_public => Ok(()),
            Some(key) if self.readers.contains(&key) => Ok(()),
            Some(key) if self.member.has_seat(|card| card.reader == key || card.voter == key).await? => {
                Ok(())
            }
            _ => Err(problem(StatusCode::FORBIDDEN, refusal)),
        }
    }

    /// The archive, if it begins no later than `from`, and ends no earlier than `before`.
    async fn archive(&self, from: u64, before: u64) -> Result<Arc<Archive>, Problem> {
        let late =
            |_| problem(StatusCode::SERVICE_UNAVAILABLE, "its archive does not have these entries yet");
        let archive = timeout(ARCHIVE_TIME, self.member.history.reaching(before)).await.map_err(late)?;
        match archive.base() {
            Some(base) if from < base.log.length => Err(problem(StatusCode::GONE, Error::Pruned(base))),
            _ => Ok(archive),
        }
    }

    /// The archive of the state before an index, if it has so many entries.
    async fn state(&self, index: u64, length: u64) -> Result<Arc<Archive>, Problem> {
        let archive = self.archive(index, 0).await?;
        match archive.base().filter(|base| base.log.length == index) {
            Some(base) if length <= base.state.length => {
                Ok(archive.state(false).map_err(|error| self.unreadable(&error))?.into())
            }
            Some(_) => Err(problem(StatusCode::BAD_REQUEST, "that state has fewer entries")),
            None => Err(problem(StatusCode::SERVICE_UNAVAILABLE, "it is still pruning its log")),
        }
    }

    /// A page of the log, or of the state at its base. It is read only if there is `room` for it.
    pub(super) async fn page(
        &self,
        request: &Parts,
        is_state: bool,
        room: impl FnOnce(u64) -> Result<Held, Problem>,
    ) -> Result<Reply, Problem> {
        self.check_reader(self.bearer(request), "the log is for members, voters and the keys in --reader")
            .await?;
        let (from, before) = range(request)?;
        let archive = if is_state {
            self.state(number(request, "base")?, before).await?
        } else {
            self.archive(from, before).await?
        };
        let (place, archive) = blocking(move || (archive.page(from, before), archive)).await;
        let place = place.map_err(|error| self.unreadable(&error))?;
        let held = room(place.end - place.start)?;
        let member = Arc::clone(&self.member);
        let read = move || {
            let page = archive.bytes(place)?;
            // The damage may be in the next entry, so the reader decides.
            if !is_linked(&archive, &page, from, before) {
                member.suspicion.notify_one();
            }
            Ok(held.with(page))
        };
        let page = blocking(read).await;
        Ok(reply(StatusCode::OK, "application/octet-stream", page.map_err(|error| self.unreadable(&error))?))
    }

    /// The mark of an entry, for anybody.
    pub(super) async fn entry(&self, request: &Parts, payer: (&Rate, IpAddr)) -> Result<Reply, Problem> {
        let index = index(request)?;
        let archive = self.archive(index, index.saturating_add(1)).await?;
        let read = move || {
            let entry = archive.entry(index)?;
            let mark: Mark = (entry.head(), entry.logged().map(|logged| logged.digest()));
            Ok((mark.to_bytes(), Some(entry)))
        };
        Ok(self.testify(Question::Entry(index), read, payer).await?.0)
    }

    /// The outcome of a call, for its caller and for the readers of the log.
    pub(super) async fn outcome(
        &self,
        request: &Parts,
        (rate, stranger): (&Rate, IpAddr),
    ) -> Result<Reply, Problem> {
        let (id, before) = sought(request)?;
        let (archive, bearer) = (self.archive(u64::MAX, before).await?, self.bearer(request));
        rate.charge(stranger, before.saturating_sub(archive.first.length) / IDS_PER_BLOCK);
        let read = move || {
            let entry = ids::find(&archive, &id, archive.first.length..before)?;
            let finding = entry
                .as_ref()
                .and_then(Entry::logged)
                .map_or(Finding::Absent(archive.base()), Finding::Logged);
            Ok((finding.to_bytes(), entry))
        };
        let (reply, caller) = self.testify(Question::Outcome { id, before }, read, (rate, stranger)).await?;
        if caller.is_some() && caller != bearer {
            self.check_reader(bearer, "an outcome is for the key of its call, and for readers of the log")
                .await?;
        }
        Ok(reply)
    }

    /// Signs an answer. Returns it with the key of the call in the entry that it is about.
    async fn testify(
        &self,
        question: Question,
        read: impl FnOnce() -> Result<(Bytes, Option<Entry>), Error> + Send + 'static,
        (rate, stranger): (&Rate, IpAddr),
    ) -> Result<(Reply, Option<PublicKey>), Problem> {
        rate.charge(stranger, REQUESTS_PER_TESTIMONY);
        let (turn, member) = (Arc::clone(&self.testimonies).acquire_owned().await, Arc::clone(&self.member));
        let work = move || {
            let (_turn, (answer, entry), group) = (turn, read()?, member.client.file().fingerprint());
            let (caller, bytes) = match entry.map(|entry| entry.event) {
                Some(Event::Call(signed)) => {
                    let call = Call::parse(signed, group)
                        .map_err(|error| member.history.archive().damaged(error))?
                        .0;
                    (Some(call.key), call.signed.len())
                }
                Some(Event::Begin(bytes) | Event::Import(bytes)) => (None, bytes.len()),
                _ => (None, 0),
            };
            Ok((json(&question.answered(answer, &member.identity, group)), caller, bytes))
        };
        let (reply, caller, bytes) = blocking(work).await.map_err(|error| self.unreadable(&error))?;
        rate.charge(stranger, (bytes / BYTES_PER_REQUEST) as u64);
        Ok((reply, caller))
    }
}
