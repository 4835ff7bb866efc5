//! Gets the messages of a lane from the replicas, and brings them the news, under the rules of any release.

use super::{Keepers, post::AGAIN, running::Lane};
use crate::relay::BACKOFF_MAX_MS;
use quorate_formats::state::{
    Order, RULES_OF_OUTCOMES, Reply,
    outbox::{Consignment, News, Place, Post, Reach, Sender, Settlement, Take},
};
use std::time::Duration;
use tokio::time::sleep;

/// The longest pause before a reply that has had no room is brought again.
const BACKOFF_MAX: Duration = Duration::from_millis(BACKOFF_MAX_MS);

impl Keepers {
    /// Tries once to become the worker that sends the messages. Those that are sent before it has count as inherited.
    pub(super) async fn claim(&self) {
        if self.rules >= RULES_OF_OUTCOMES && !self.running.is_closed() {
            // `fetch` notices if this has failed.
            let _ = self.order(&Order::Claim(self.number), false).await;
        }
    }

    pub(super) async fn fetch(&self, take: &Take) -> Consignment {
        loop {
            // During a backup, nothing leaves that its checkpoint may lack.
            let in_flight = self.admission().await;
            let reply = if self.rules >= RULES_OF_OUTCOMES {
                self.order(&Order::Fetch((self.number, take.clone())), true).await
            } else {
                Ok(Reply::Invalid)
            };
            match reply {
                Ok(Reply::Consignment(consignment)) => return consignment,
                Ok(Reply::Closed) => self.claim().await,
                Ok(Reply::Invalid) if let Some(consignment) = self.fetch_by_former_rules(take).await => {
                    return consignment;
                }
                _ => {}
            }
            drop(in_flight);
            sleep(AGAIN).await;
        }
    }

    /// These rules have no claims, so the clock has to tell what is inherited. Nor do they hand out the variables.
    async fn fetch_by_former_rules(&self, take: &Take) -> Option<Consignment> {
        let ask = async |order| self.order(&order, true).await.ok();
        let Reply::Batch(batch) = ask(Order::Take(take.clone())).await? else { return None };
        let Reply::Lanes(lanes) = ask(Order::Lanes).await? else { return None };
        let Reply::Done(status) = ask(Order::Status).await? else { return None };
        let runs = status.release?;
        let install = self.wanted.borrow().install.clone();
        let own = runs.code.environment.filter(|_| runs.code.environment == install.release.code.environment);
        let sender = Sender {
            version: runs.version,
            is_allowed: lanes.lanes.iter().any(|lane| lane.to == take.lane && lane.allowed),
            variables: own.map(|digest| (digest, install.variables)),
            ..Sender::default()
        };
        let older = batch.messages.iter().filter(|(_, message)| message.due_ms <= self.started_ms);
        let inherited =
            older.map(|(place, _)| *place).fold(Place { epoch: batch.epoch, number: 0 }, Place::max);
        Some(Consignment { batch, inherited, rest_until_ms: 0, fill: 0, sender })
    }

    /// Brings news to the replicas until they have dealt with all of them.
    pub(super) async fn settle(&self, lane: &Lane, mut settlement: Settlement) {
        let mut backoff = AGAIN;
        loop {
            match (self.post(Post::Settle(settlement.clone())).await, &mut settlement.news) {
                (Ok(Reply::Progress(done)), News::Responses(all)) if done.count < all.len() as u64 => {
                    all.drain(..usize::try_from(done.count).unwrap_or(0));
                    let why = done.next.filter(|_| done.count == 0);
                    let described =
                        |why| format!("`_reply` waits for room: {}", String::from_utf8_lossy(why));
                    lane.note_hindrance(why.as_deref().map(described));
                    if why.is_some() {
                        sleep(backoff).await;
                    }
                    backoff = if why.is_some() { BACKOFF_MAX.min(2 * backoff) } else { AGAIN };
                }
                (Ok(Reply::Progress(_)), _) => return lane.note_hindrance(None),
                // The replies would be lost with this worker, whereas its successor can begin the migration again.
                (Ok(Reply::Migrating(_)), _) if self.running.is_closed() => {
                    _ = self.order(&Order::Tidy, false).await
                }
                (Ok(Reply::Migrating(_)), _) => {
                    lane.note_hindrance(Some("replies wait for a migration".into()));
                    sleep(AGAIN).await;
                }
                _ => sleep(AGAIN).await,
            }
        }
    }

    /// The same for the news that a receiver has moved, with the last message that may have reached it.
    pub(super) async fn settle_move(&self, lane: &Lane, settlement: Settlement) {
        let last = lane.relay().reach();
        if !self.post_if_known(Post::Move((settlement.clone(), Reach { worker: self.number, last }))).await {
            self.settle(lane, settlement).await;
        }
    }

    /// Insists on an order of the rules for outcomes. Returns false if the replicas do not have those yet.
    pub(super) async fn post_if_known(&self, post: Post) -> bool {
        if self.rules < RULES_OF_OUTCOMES {
            return false;
        }
        loop {
            match self.post(post.clone()).await {
                Ok(Reply::Progress(_)) => return true,
                Ok(Reply::Invalid) => return false,
                _ => sleep(AGAIN).await,
            }
        }
    }
}
