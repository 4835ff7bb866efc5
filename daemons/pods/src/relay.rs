//! The messages of one function to another one, as a state machine without I/O.
//!
//! One batch is under way at a time. Its owner fetches what [`Relay::wanted`] names, gives that to [`Relay::fetched`], and carries
//! out the steps that follow. It may stop at any point, because a function recognises a batch that comes again.

use crate::flow::SLOWED;
use quorate_formats::state::outbox::{BATCH_MAX, Consignment, News, Peer, Place, Post, Settlement, Take};

/// The first pause before a batch is brought again, which doubles each time, and the longest one.
const BACKOFF_MS: u64 = 200;
pub(crate) const BACKOFF_MAX_MS: u64 = 5000;

/// What the owner has to do after it has fetched.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Start {
    /// Bring this to the receiver, for [`Relay::heard`].
    Send(Post),
    /// Wait for this many milliseconds, and fetch again.
    Rest(u64),
    /// End, because the lane has nothing to send.
    End,
}

/// What the owner has to do after the receiver's news, before it fetches again.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Bring this to its own replicas.
    Settle(Settlement),
    /// Wait. The pause ends early if the lane gets fuller than `fill`, because the receiver may take its messages then.
    Pause { ms: u64, fill: Option<u64> },
}

/// What is known about the batch that is under way.
#[derive(Default)]
struct Open {
    epoch: u64,
    peer: Option<Peer>,
    count: usize,
    last: Place,
    fill: u64,
}

pub(crate) struct Relay {
    lane: String,
    /// The most messages of the next batch.
    most: u32,
    backoff_ms: u64,
    /// Whether the receiver has said that it has no room. Only then is it known to understand the order that presses it.
    is_crowded: bool,
    /// The last message whose rest is over.
    rested: Place,
    open: Open,
    /// The last message that may have reached the receiver in an earlier batch.
    reached: Place,
    problem: Option<String>,
}

impl Relay {
    pub(crate) fn new(lane: &str) -> Self {
        Self {
            lane: lane.to_owned(),
            most: BATCH_MAX,
            backoff_ms: BACKOFF_MS,
            is_crowded: false,
            rested: Place::default(),
            open: Open::default(),
            reached: Place::default(),
            problem: None,
        }
    }

    /// Begins again after its owner has stopped. It remembers only how far it may have come.
    pub(crate) fn restart(&mut self) {
        *self = Self { reached: self.reach(), ..Self::new(&self.lane) };
    }

    /// The last message that may have reached the receiver.
    pub(crate) fn reach(&self) -> Place {
        self.reached.max(self.open.last)
    }

    /// Why its messages wait.
    pub(crate) fn problem(&self) -> Option<String> {
        self.problem.clone()
    }

    pub(crate) fn wanted(&self) -> Take {
        Take { lane: self.lane.clone(), after: Place::default(), most: self.most }
    }

    /// `now_ms` counts from 1970.
    pub(crate) fn fetched(&mut self, Consignment { mut batch, fill, .. }: Consignment, now_ms: u64) -> Start {
        let Some((place, first)) = batch.messages.first() else {
            self.problem = None;
            return Start::End;
        };
        // A message rests once, also if this clock is behind the agreed time.
        if first.rest_ms(now_ms) > 0 && std::mem::replace(&mut self.rested, *place) != *place {
            self.problem = Some(SLOWED.into());
            return Start::Rest(first.rest_ms(now_ms));
        }
        // Those whose rest is over by then go with the first one.
        let due_ms = first.due_ms.max(now_ms);
        let resting = batch.messages.iter().position(|(_, message)| message.rest_ms(due_ms) > 0);
        batch.messages.truncate(resting.unwrap_or(usize::MAX));
        let (last, _) = *batch.messages.last().expect("the first one is due");
        self.open = Open { epoch: batch.epoch, peer: batch.peer, count: batch.messages.len(), last, fill };
        Start::Send(if self.is_crowded { Post::Press((batch, fill)) } else { Post::Deliver(batch) })
    }

    /// Takes the receiver's news, or why there are none. `is_certain` says that nothing has happened besides them.
    pub(crate) fn heard(&mut self, news: Result<News, String>, is_certain: bool) -> Step {
        let Open { epoch, peer, count, last, fill } = std::mem::take(&mut self.open);
        if !is_certain || matches!(news, Ok(News::Responses(_))) {
            self.reached = self.reached.max(last);
        }
        let was_crowded = self.is_crowded;
        self.is_crowded = news.as_ref().is_ok_and(|news| was_crowded || matches!(news, News::Wait(_)));
        let news = match news {
            Ok(News::Wait(_)) if !was_crowded => return Step::Pause { ms: 0, fill: None },
            Ok(News::Wait(why)) => {
                return self.fail(format!("`{}` has no room: {why}", self.lane), Some(fill));
            }
            Err(why) => return self.fail(why, None),
            Ok(news) => news,
        };
        if let News::Responses(responses) = &news {
            // A receiver with slow functions executes only a few messages of each batch.
            let executed = u32::try_from(responses.len()).unwrap_or(BATCH_MAX);
            self.most = 2 * if responses.len() < count { executed.max(1) } else { self.most.min(BATCH_MAX) };
        }
        (self.backoff_ms, self.problem) = (BACKOFF_MS, None);
        Step::Settle(Settlement { lane: self.lane.clone(), epoch, peer, news })
    }

    fn fail(&mut self, why: String, fill: Option<u64>) -> Step {
        let ms = self.backoff_ms;
        (self.backoff_ms, self.problem) = (BACKOFF_MAX_MS.min(2 * ms), Some(why));
        Step::Pause { ms, fill }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use quorate_formats::state::outbox::{Batch, Cause, HOPS_MAX, Message, Outcome, Response, Sender};

    const FILL: u64 = 7;

    const fn place(number: u64) -> Place {
        Place { epoch: 1, number }
    }

    /// Each message is slowed down until its time, unless that is 0.
    fn consignment(times_ms: &[u64]) -> Consignment {
        let message = |&due_ms: &u64| Message {
            id: [0; 16],
            due_ms,
            cause: Cause { hops: if due_ms > 0 { HOPS_MAX + 1 } else { 1 }, ..Cause::default() },
            target: "stock.note".into(),
            tag: String::new(),
            options: Vec::new(),
            body: Bytes::new(),
        };
        let batch = Batch {
            messages: (1..).map(place).zip(times_ms.iter().map(message)).collect(),
            ..Batch::default()
        };
        Consignment {
            batch,
            inherited: Place::default(),
            rest_until_ms: 0,
            fill: FILL,
            sender: Sender::default(),
        }
    }

    fn responses(count: u64) -> News {
        News::Responses((1..=count).map(|number| (place(number), Response::new(Outcome::Ok, ""))).collect())
    }

    #[test]
    fn a_batch_has_reached_its_receiver_unless_the_opposite_is_certain() {
        let cases = [
            (Err("not deployed".to_owned()), true, 0),
            (Ok(News::Wait("full".into())), true, 0),
            (Err("no response".to_owned()), false, 2),
            (Ok(responses(1)), true, 2),
        ];
        for (news, is_certain, reach) in cases {
            let mut relay = Relay::new("stock");
            relay.fetched(consignment(&[0, 0]), 0);
            assert_eq!(relay.reach(), place(2), "it is under way");
            relay.heard(news, is_certain);
            assert_eq!(relay.reach().number, reach);
        }
    }

    #[test]
    fn a_batch_that_was_broken_off_stays_in_doubt() {
        let mut relay = Relay::new("stock");
        relay.fetched(consignment(&[0, 0]), 0);
        relay.restart();
        relay.fetched(consignment(&[0]), 0);
        relay.heard(Err("not deployed".into()), true);
        assert_eq!(relay.reach(), place(2));
    }

    #[test]
    fn only_a_receiver_without_room_is_pressed_and_its_pauses_double() {
        let mut relay = Relay::new("stock");
        let mut bring = |news| {
            let is_pressed =
                matches!(relay.fetched(consignment(&[0]), 0), Start::Send(Post::Press((_, FILL))));
            (is_pressed, relay.heard(news, true))
        };
        let full = || Ok(News::Wait("full".into()));
        assert_eq!(bring(full()), (false, Step::Pause { ms: 0, fill: None }));
        for ms in [200, 400, 800, 1600, 3200, 5000, 5000] {
            assert_eq!(bring(full()), (true, Step::Pause { ms, fill: Some(FILL) }));
        }
        assert!(matches!(bring(Ok(responses(1))), (true, Step::Settle(_))));
        // It may come back with the rules of an earlier release.
        assert_eq!(bring(Err("no response".into())), (true, Step::Pause { ms: 200, fill: None }));
        assert!(!bring(full()).0);
    }

    #[test]
    fn a_slowed_message_rests_once_and_takes_no_later_one_along() {
        let (mut relay, slowed) = (Relay::new("stock"), || consignment(&[9000, 0, 9000, 9001]));
        assert_eq!(relay.fetched(slowed(), 8600), Start::Rest(400));
        assert_eq!((relay.problem().as_deref(), relay.reach()), (Some(SLOWED), Place::default()));
        assert!(matches!(relay.fetched(slowed(), 8700), Start::Send(_)), "the clock is behind");
        assert_eq!(relay.reach(), place(3));
    }

    #[test]
    fn batches_shrink_for_a_slow_receiver_and_grow_again() {
        let mut relay = Relay::new("stock");
        let sizes = [(9, 2), (4, 4), (8, 8)].map(|(count, executed)| {
            relay.fetched(consignment(&vec![0; count]), 0);
            relay.heard(Ok(responses(executed)), true);
            relay.wanted().most
        });
        assert_eq!(sizes, [4, 8, 16]);
    }
}
