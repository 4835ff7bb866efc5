//! Answers the questions to a replica.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex, Weak},
    time::Duration,
};

use bytes::Bytes;
use tokio::{
    sync::{mpsc, watch},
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

/// A connection with questions.
pub(super) struct Visit {
    pub(super) peer: PublicKey,
    pub(super) questions: mpsc::Receiver<Bytes>,
    pub(super) answers: mpsc::Sender<Bytes>,
}

/// What a connection keeps between its questions.
#[derive(Default)]
struct Visitor {
    /// When it has last asked for its seat. Dropping this frees the seat.
    lease: Option<Arc<Instant>>,
    cursor: Cursor,
    backup: Option<mpsc::Receiver<Bytes>>,
}

pub(super) struct Desk {
    directory: Arc<Directory>,
    log: Arc<Log>,
    status: watch::Receiver<ReplicaStatus>,
    inquiries: Inquiries,
    leases: Mutex<HashMap<ClientId, Weak<Instant>>>,
    /// A restart forgets the leases, so their holders come first.
    claims_from: Instant,
}

impl Desk {
    pub(super) fn new(
        directory: Arc<Directory>,
        log: Arc<Log>,
        replica: &ReplicaHandle,
        is_restart: bool,
    ) -> Arc<Self> {
        Arc::new(Self {
            directory,
            log,
            status: replica.status(),
            inquiries: replica.inquiries.clone(),
            leases: Mutex::default(),
            claims_from: Instant::now() + if is_restart { 2 * RENEWAL } else { Duration::ZERO },
        })
    }

    pub(super) async fn serve(self: Arc<Self>, mut visits: mpsc::UnboundedReceiver<Visit>) {
        let mut tasks = JoinSet::new();
        let mut counts: HashMap<PublicKey, Arc<()>> = HashMap::new();
        while let Some(visit) = visits.recv().await {
            while tasks.try_join_next().is_some() {}
            let count = counts.entry(visit.peer.clone()).or_default();
            if Arc::strong_count(count) <= VISITS_MAX + 2 * self.directory.file().seats(&visit.peer).len() {
                tasks.spawn(Arc::clone(&self).receive(visit, Arc::clone(count)));
            }
        }
    }

    async fn receive(self: Arc<Self>, mut visit: Visit, _counted: Arc<()>) -> Option<()> {
        let mut visitor = Visitor::default();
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
            Question::Entries(position) => self.entries(position, &mut visitor.cursor).await?,
            Question::Checkpoint(sequence) => {
                visitor.backup = None;
                self.checkpoint(sequence).await?
            }
            Question::Part => {
                if visitor.backup.is_none() {
                    visitor.backup = Some(backup::parts(self.inquiries.backup().await?));
                }
                Answer::Data(visitor.backup.as_mut()?.recv().await.unwrap_or_default())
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
        let before = status.borrow().stable;
        if before < sequence {
            self.inquiries.hurry_checkpoint().await?;
            let _ = timeout(POLL, status.wait_for(|status| status.stable > before)).await;
        }
        Some(if status.borrow().stable < sequence { Answer::Later } else { Answer::Data(Bytes::new()) })
    }
}
