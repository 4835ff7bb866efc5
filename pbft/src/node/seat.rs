//! Finds a client's process an id and an incarnation.
//!
//! Each replica leases a seat of a shared key to one connection at a time, and a process needs the leases of 2f+1 replicas. So
//! two processes never begin on one seat. That only spares them failed calls: whatever happens to the leases, the higher
//! incarnation ends the lower one, and no call is executed twice.

use std::{sync::Arc, time::Duration};

use tokio::{
    sync::watch,
    task::JoinSet,
    time::{Instant, sleep, timeout, timeout_at},
};

use super::{
    Error,
    directory::Directory,
    line::{Line, RETRY},
    question::{Answer, Question},
};
use crate::{
    crypto::SeedRng,
    group::{ClientId, Group, Incarnation, ReplicaId},
};

pub(super) const LEASE: Duration = Duration::from_secs(10);
pub(super) const RENEWAL: Duration = Duration::from_secs(1);
/// How long a process waits for a quorum.
const PATIENCE: Duration = Duration::from_secs(10);
/// How long replicas may take to accept a key that was just added.
const NEWS: Duration = Duration::from_secs(2);
/// How long it goes on trying while all seats are taken. Processes that start together may block one another for a moment.
const CROWDED: Duration = Duration::from_secs(2);

/// The last question that each replica was asked, and what became of it.
type Heard = Vec<Option<(Question, Result<Answer, String>)>>;

/// A seat. Its leases are renewed until it is dropped, which also keeps the directory up to date.
#[derive(Debug)]
pub(super) struct Seat {
    pub(super) id: ClientId,
    pub(super) incarnation: Incarnation,
    _question: watch::Sender<Question>,
    _lines: JoinSet<()>,
}

async fn keep_asking(mut line: Line, mut question: watch::Receiver<Question>, heard: watch::Sender<Heard>) {
    loop {
        let asked = *question.borrow_and_update();
        heard.send_modify(|heard| {
            _ = heard[line.replica.index()].take_if(|(former, answer)| *former != asked && answer.is_ok())
        });
        let answer = line.ask(asked).await.map_err(|error| error.to_string());
        let pause = if matches!(answer, Ok(Answer::Granted(_))) { RENEWAL } else { RETRY };
        heard.send_modify(|heard| heard[line.replica.index()] = Some((asked, answer)));
        if let Ok(Err(_)) = timeout(pause, question.changed()).await {
            return;
        }
    }
}

/// The incarnations in the grants of a seat, highest first, and the number of refusals.
fn tally(heard: &Heard, seat: ClientId) -> (Vec<Incarnation>, usize) {
    let answers = heard.iter().flatten().filter(|(asked, _)| *asked == Question::Claim(seat));
    let answers = answers.filter_map(|(_, answer)| answer.as_ref().ok());
    let grant = |answer: &Answer| if let Answer::Granted(last) = answer { Some(*last) } else { None };
    let mut grants: Vec<_> = answers.clone().filter_map(grant).collect();
    grants.sort_unstable_by(|a, b| b.cmp(a));
    (grants, answers.filter(|answer| **answer == Answer::Taken).count())
}

fn unreachable(directory: &Directory, heard: &Heard) -> Error {
    let troubles = (0..).map(ReplicaId).zip(heard).filter_map(|(replica, heard)| {
        let trouble = match heard {
            Some((_, Ok(Answer::Granted(_) | Answer::Taken))) => return None,
            Some((_, Ok(Answer::Forbidden))) => super::session::NOT_ACCEPTED,
            Some((_, Err(error))) => error,
            _ => "no answer",
        };
        Some(format!("{}: {trouble}", directory.describe(replica)))
    });
    Error::Unreachable(troubles.collect::<Vec<_>>().join("; "))
}

impl Seat {
    pub(super) async fn take(directory: &Arc<Directory>) -> Result<Self, Error> {
        let file = directory.file();
        let group = Group::new(file.chain.latest());
        let [faulty, quorum] = [group.f(), group.quorum()].map(|count| count as usize);
        let mut random = SeedRng::from_os();
        let mut seats = file.seats(directory.identity.public_key());
        seats.sort_by_cached_key(|_| random.next_seed());
        let first = seats
            .first()
            .ok_or_else(|| Error::invalid(&directory.path, "it has no client with the key in this folder"))?;

        let question = watch::Sender::new(Question::Claim(*first));
        let (told, mut heard) = watch::channel(vec![None; group.n() as usize]);
        let lines = Line::to_all(directory)
            .map(|line| keep_asking(line, question.subscribe(), told.clone()))
            .collect();
        let mut crowded_since = None;
        loop {
            for &id in &seats {
                question.send_if_modified(|asked| std::mem::replace(asked, Question::Claim(id)) != *asked);
                let has_quorum = |heard: &Heard| matches!(tally(heard, id), (grants, refusals) if grants.len() + refusals >= quorum);
                let began = Instant::now();
                while timeout(NEWS, heard.wait_for(has_quorum)).await.is_err() {
                    let heard = heard.borrow();
                    if heard.iter().flatten().filter(|(_, answer)| *answer == Ok(Answer::Forbidden)).count()
                        >= quorum
                    {
                        return Err(Error::Removed);
                    }
                    if began.elapsed() >= PATIENCE {
                        return Err(unreachable(directory, &heard));
                    }
                }
                // A liar may have refused, and a slower replica may make up for it.
                let is_decided = |heard: &Heard| matches!(tally(heard, id), (grants, refusals) if grants.len() >= quorum || refusals > faulty);
                let _ = timeout_at(began + RENEWAL, heard.wait_for(is_decided)).await;
                let (grants, _) = tally(&heard.borrow(), id);
                if grants.len() >= quorum {
                    question.send_replace(Question::Renew(id));
                    let incarnation =
                        Incarnation::from_clock().max(Incarnation(grants[faulty].0.saturating_add(1)));
                    return Ok(Self { id, incarnation, _question: question, _lines: lines });
                }
            }
            if crowded_since.get_or_insert_with(Instant::now).elapsed() > CROWDED {
                return Err(Error::NoSeat(seats.len()));
            }
            sleep(Duration::from_millis(random.next_seed()[0].into())).await;
            seats.sort_by_cached_key(|_| random.next_seed());
        }
    }
}
