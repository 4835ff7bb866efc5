//! Sends the messages of one lane until it is empty.

use super::{
    Keepers,
    alarms::now_ms,
    post::AGAIN,
    requests::{Attempts, Prepared},
    running::Failure,
};
use futures::{StreamExt, future::OptionFuture, stream::FuturesUnordered};
use quorate_formats::{
    encoding::Encoded,
    state::{
        Order, Reply,
        outbox::{BATCH_MAX, Batch, Message, News, Place, Post, Response, Settlement, Take},
    },
};
use quorate_transport::proto::Errand;
use std::time::Duration;
use tokio::{
    sync::{Semaphore, watch},
    time::{Instant, sleep, sleep_until},
};
use uuid::Uuid;

/// The longest pause before a batch is brought to a function again.
const BACKOFF_MAX: Duration = Duration::from_secs(5);
/// How many requests go to one origin or queue at once.
const AT_ONCE: usize = 8;
/// How many messages for it are tried in turn, and how much they may take. Later ones wait until one of them has ended.
const WINDOW: usize = 1024;
const WINDOW_BYTES: u64 = 4 << 20;
/// How often a lane with such messages looks for new ones, at most.
const LOOK_EVERY: Duration = Duration::from_millis(20);

impl Keepers {
    async fn take(&self, lane: &str, after: Place, most: usize) -> Batch {
        let most = u32::try_from(most).unwrap_or(u32::MAX);
        let order = Order::Take(Take { lane: lane.to_owned(), after, most });
        loop {
            // During a backup, nothing leaves that its checkpoint may lack.
            let in_flight = self.calls.read().await;
            if let Ok(Reply::Batch(batch)) = self.order(&order, true).await {
                return batch;
            }
            drop(in_flight);
            sleep(AGAIN).await;
        }
    }

    /// Brings news to the replicas until they have dealt with all of them.
    async fn settle(&self, mut settlement: Settlement) {
        loop {
            match (self.post(Post::Settle(settlement.clone())).await, &mut settlement.news) {
                (Ok(Reply::Progress(done)), News::Responses(all)) if done.count < all.len() as u64 => {
                    all.drain(..usize::try_from(done.count).unwrap_or(0));
                }
                (Ok(Reply::Progress(_)), _) => return,
                _ => sleep(AGAIN).await,
            }
        }
    }

    pub(super) async fn send_to_function(&self, lane: &str) {
        let (mut most, mut backoff) = (BATCH_MAX as usize, AGAIN);
        loop {
            let batch = self.take(lane, Place::default(), most).await;
            if batch.messages.is_empty() {
                return;
            }
            let (epoch, peer, count) = (batch.epoch, batch.peer, batch.messages.len());
            let body = Order::Post(Post::Deliver(batch)).to_bytes();
            let result =
                self.errands.run(Errand { target: lane.to_owned(), body, ..Errand::default() }).await;
            let news = result.and_then(|result| match Reply::from_bytes(result.body) {
                Some(Reply::News(news)) => Ok(news),
                _ => Err(format!("`{lane}` has no state yet, or the rules of an earlier release")),
            });
            self.running.note_batch(lane, news.clone().err());
            let Ok(news) = news else {
                sleep(backoff).await;
                backoff = BACKOFF_MAX.min(2 * backoff);
                continue;
            };
            if let News::Responses(responses) = &news {
                // A receiver with slow functions executes only a few messages of each batch.
                most = 2 * if responses.len() < count {
                    responses.len().max(1)
                } else {
                    most.min(BATCH_MAX as usize)
                };
            }
            backoff = AGAIN;
            self.settle(Settlement { lane: lane.to_owned(), epoch, peer, news }).await;
        }
    }

    pub(super) async fn send_outside(&self, lane: &str, is_allowed: bool, ending: &watch::Receiver<bool>) {
        // A FIFO queue gets its messages in their order.
        let window = if lane.starts_with("sqs:") && lane.ends_with(".fifo") { 1 } else { WINDOW };
        let (places, mut changes) = (Semaphore::new(AT_ONCE), self.changes.subscribe());
        let (mut open, mut last, mut bytes) = (FuturesUnordered::new(), Place::default(), 0);
        while !*ending.borrow() {
            let (has_room, is_idle) = (open.len() < window && bytes < WINDOW_BYTES, open.is_empty());
            let (after, most) = (last, window - open.len());
            let mut more = Box::pin(async {
                if !is_idle {
                    sleep(LOOK_EVERY).await;
                    let _ = changes.changed().await;
                }
                self.take(lane, after, most).await
            });
            let batch = loop {
                tokio::select! {
                    batch = &mut more, if has_room => break Some(batch),
                    Some(ended) = open.next() => {
                        bytes -= ended;
                        if !has_room || open.is_empty() {
                            break None;
                        }
                    }
                }
            };
            drop(more);
            let Some(Batch { epoch, messages, .. }) = batch else { continue };
            if messages.is_empty() && open.is_empty() {
                return;
            }
            for (place, message) in messages {
                (last, bytes) = (place, bytes + message.bytes());
                let places = &places;
                open.push(async move {
                    if let Some(response) =
                        self.insist_on((lane, is_allowed), &message, places, ending.clone()).await
                    {
                        self.running.note(lane, message.id, None);
                        let news = News::Responses(vec![(place, response)]);
                        self.settle(Settlement { lane: lane.to_owned(), epoch, peer: None, news }).await;
                    }
                    message.bytes()
                });
            }
            if last != after {
                // The batch may not have had room for all.
                changes.mark_changed();
            }
        }
        while open.next().await.is_some() {}
    }

    /// Makes attempts at a message until it has a reply, or its task has to end. No attempt is broken off, because the server
    /// would go on with it.
    async fn insist_on(
        &self,
        (lane, is_allowed): (&str, bool),
        message: &Message,
        places: &Semaphore,
        mut ending: watch::Receiver<bool>,
    ) -> Option<Response> {
        let (mut attempts, mut next) = match self.running.recall(lane, message.id) {
            Some(failure) => (failure.attempts, Some(failure.next)),
            None => (Attempts::new(message, self.started_ms), None),
        };
        loop {
            let turn = async {
                OptionFuture::from(next.map(sleep_until)).await;
                places.acquire().await
            };
            let place = tokio::select! {
                biased;
                _ = ending.wait_for(|ending| *ending) => return None,
                place = turn => place,
            };
            let attempt = async {
                let _place = place;
                if !is_allowed {
                    return Err(format!("the current version does not list `{lane}` in `send_to`").into());
                }
                let Prepared { errand, secrets } = Prepared::of(message, self.variables.as_ref(), now_ms())?;
                attempts.judge(self.errands.run(errand).await?, &secrets)
            };
            let setback = match attempt.await {
                Ok(response) => return Some(response),
                Err(setback) => setback,
            };
            if attempts.is_first() {
                let id = Uuid::from_bytes(message.id);
                let line = format!("the message {id} to {lane} will be tried again: {}\n", setback.why);
                self.log(message.cause.request, self.install.release.version, line.into()).await;
            }
            let next = match attempts.after(&setback, now_ms()) {
                Ok(pause) => *next.insert(Instant::now() + pause),
                Err(unknown) => return Some(unknown),
            };
            self.running.note(
                lane,
                message.id,
                Some(Failure { attempts: attempts.clone(), why: setback.why, next }),
            );
        }
    }
}
