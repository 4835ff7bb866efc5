//! Answers the questions to a replica.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch},
    task::JoinSet,
    time::{Instant, timeout, timeout_at},
};

use super::{
    backup,
    directory::Directory,
    locked,
    log::{Cursor, Found, Log},
    question::{Answer, Question},
    seat::{LEASE, RENEWAL},
    types::Types,
};
use crate::{
    crypto::PublicKey,
    group::{ClientId, Sequence},
    replica::Readiness,
    runtime::{Inquiries, ReplicaHandle, ReplicaStatus},
};

/// How long an answer waits for something to say.
const POLL: Duration = Duration::from_secs(2);
/// A connection without a question for this long is closed.
const IDLE_MAX: Duration = Duration::from_secs(30);
/// The most connections of a key, besides two for each of its seats.
const VISITS_MAX: usize = 16;
/// The most backups that are sent to a key at once. Each keeps a thread and a former state.
const BACKUPS_MAX: usize = 2;

/// A connection with questions.
pub(super) struct Visit {
    pub(super) peer: PublicKey,
    pub(super) questions: mpsc::Receiver<Bytes>,
    pub(super) answers: mpsc::Sender<Bytes>,
}

/// What a connection keeps between its questions.
struct Visitor {
    /// All connections of a key share it, which also counts them.
    backups: Arc<Semaphore>,
    /// When it has last asked for its seat. Dropping this frees the seat.
    lease: Option<Arc<Instant>>,
    cursor: Cursor,
    backup: Option<(mpsc::Receiver<Bytes>, OwnedSemaphorePermit)>,
}

pub(super) struct Desk {
    directory: Arc<Directory>,
    log: Arc<Log>,
    status: watch::Receiver<ReplicaStatus>,
    inquiries: Inquiries,
    types: Types,
    leases: Mutex<HashMap<ClientId, Weak<Instant>>>,
    /// A restart forgets the leases, so their holders come first.
    claims_from: Instant,
}

impl Desk {
    pub(super) fn new(
        directory: Arc<Directory>,
        log: Arc<Log>,
        replica: &ReplicaHandle,
        types: Types,
        is_restart: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            directory,
            log,
            status: replica.status(),
            inquiries: replica.inquiries.clone(),
            types,
            leases: Mutex::default(),
            claims_from: Instant::now() + if is_restart { 2 * RENEWAL } else { Duration::ZERO },
        })
    }

    pub(super) async fn serve(self: Arc<Self>, mut visits: mpsc::UnboundedReceiver<Visit>) {
        let mut tasks = JoinSet::new();
        let mut keys = HashMap::new();
        while let Some(visit) = visits.recv().await {
            while tasks.try_join_next().is_some() {}
            let backups =
                keys.entry(visit.peer.clone()).or_insert_with(|| Arc::new(Semaphore::new(BACKUPS_MAX)));
            if Arc::strong_count(backups) <= VISITS_MAX + 2 * self.directory.file().seats(&visit.peer).len() {
                tasks.spawn(Arc::clone(&self).receive(visit, Arc::clone(backups)));
            }
        }
    }

    async fn receive(self: Arc<Self>, mut visit: Visit, backups: Arc<Semaphore>) -> Option<()> {
        let mut visitor = Visitor { backups, lease: None, cursor: Cursor::default(), backup: None };
        loop {
            let question = timeout(IDLE_MAX, visit.questions.recv()).await.ok()??;
            let answer = tokio::select! {
                answer = self.answer(&visit.peer, &question, &mut visitor) => answer?,
                () = visit.answers.closed() => return None,
            };
            visit.answers.send(answer.to_bytes()).await.ok()?;
        }
    }

    async fn answer(&self, peer: &PublicKey, question: &[u8], visitor: &mut Visitor) -> Option<Answer> {
        let (question, known) = Question::from_bytes(question)?;
        let file = self.directory.file();
        if let Some(next) = file.chain.successions().get(usize::try_from(known).ok()?) {
            return Some(Answer::Succession(next.to_bytes()));
        }
        Some(match question {
            Question::Claim(seat) | Question::Renew(seat) => match &file.seats(peer)[..] {
                seats if !seats.contains(&seat) => Answer::Forbidden,
                [_, _, ..] if question == Question::Claim(seat) && Instant::now() < self.claims_from => {
                    Answer::Later
                }
                [_, _, ..] if !self.lease(seat, visitor) => Answer::Taken,
                _ => Answer::Granted(self.inquiries.incarnation(seat).await?),
            },
            _ if !file.may_follow(peer) => Answer::Forbidden,
            Question::Types(version) => {
                self.types.of(version).map_or(Answer::Later, |lines| Answer::Data(lines.to_owned().into()))
            }
            Question::Entries(position) => self.entries(position, &mut visitor.cursor).await?,
            Question::Checkpoint(sequence) => {
                visitor.backup = None;
                self.checkpoint(sequence).await?
            }
            Question::Part => {
                if visitor.backup.is_none() {
                    let Ok(permit) = timeout(POLL, Arc::clone(&visitor.backups).acquire_owned()).await else {
                        return Some(Answer::Later);
                    };
                    visitor.backup = Some((backup::parts(self.inquiries.backup().await?), permit.ok()?));
                }
                Answer::Data(visitor.backup.as_mut()?.0.recv().await.unwrap_or_default())
            }
        })
    }

    /// Gives a seat to a visitor, unless another one has it.
    fn lease(&self, seat: ClientId, visitor: &mut Visitor) -> bool {
        let mut leases = locked(&self.leases);
        visitor.lease = None;
        let is_free = leases.get(&seat).and_then(Weak::upgrade).is_none_or(|since| since.elapsed() > LEASE);
        if is_free {
            leases.insert(seat, Arc::downgrade(visitor.lease.insert(Instant::now().into())));
        }
        is_free
    }

    async fn entries(&self, position: u64, cursor: &mut Cursor) -> Option<Answer> {
        let until = Instant::now() + POLL;
        let mut changes = self.log.changes();
        loop {
            let end = match self.log.find(position, cursor).await.ok()? {
                Found::Entries { records, .. } => return Some(Answer::Data(records)),
                Found::Hole { end, .. } => return Some(Answer::Gone(end)),
                Found::End(end) => end,
            };
            if timeout_at(until, changes.changed()).await.is_err() || Instant::now() >= until {
                let is_beyond = position > end && self.status.borrow().readiness == Readiness::Ready;
                return Some(if is_beyond { Answer::End(end) } else { Answer::Later });
            }
        }
    }

    async fn checkpoint(&self, sequence: Sequence) -> Option<Answer> {
        let mut status = self.status.clone();
        let has_batch =
            timeout(POLL, status.wait_for(|status| status.last_executed >= sequence)).await.is_ok();
        let before = status.borrow().stable;
        if has_batch && before < sequence {
            self.inquiries.hurry_checkpoint().await?;
            let _ = timeout(POLL, status.wait_for(|status| status.stable > before)).await;
        }
        if status.borrow().stable < sequence {
            return Some(Answer::Later);
        }
        Some(Answer::Stable(self.inquiries.backup().await?.memory_bytes()))
    }
}
