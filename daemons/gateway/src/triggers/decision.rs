//! The decisions about one delivery of a message, as a state machine without I/O and without a clock.
//!
//! They keep one rule: "it had no effect" is said only where that is certain, and "it failed" is final unless somebody
//! retries or redrives the message.
//!
//! - An attempt begins only if all earlier ones of the key have ended, and none of them has an effect.
//! - Before `failed` is replied, a verdict takes the slot that the next attempt would need. It stops all messages.
//! - After the reply, a second verdict notes its time. It stops the messages that were sent until then. A later one is a
//!   deliberate retry. Both times are those of SQS, so the clocks of gateways and senders do not matter.
//!
//! The owner carries out [`Decision::step`], and reports its result, until the step is [`Step::End`]. It may repeat a step whose
//! response was lost, and it may stop at any point.

#[cfg(test)]
mod tests;

use super::history::{Attempt, Entry, Epochs, Fate, History, Search, Slot};
use quorate_request::{Ground, Verdict};
use std::collections::VecDeque;
use uuid::Uuid;

/// How long after the time of a reply a message still counts as a duplicate. SQS tells that time only in whole seconds, and
/// the clocks of its servers differ a little.
pub(super) const RETRY_GAP_MS: u64 = 2000;

/// What is known about a delivery when it begins.
#[derive(Clone, Debug)]
pub(super) struct Facts {
    /// The digest of what the sender has written.
    pub(super) content: String,
    /// When SQS has received the message.
    pub(super) sent_ms: u64,
    /// Whether the redrive policy allows no further delivery; `None` if the queue has no policy.
    pub(super) is_last: Option<bool>,
    /// Whether the trigger has a reply queue.
    pub(super) has_replies: bool,
}

/// What the owner has to do. Unless a step names another method, [`Decision::proceed`] reports that it is done.
#[derive(Clone, Debug)]
pub(super) enum Step {
    /// Read a slot, for [`Decision::found`].
    Read(Slot),
    /// Submit the message's request in a slot unless that is taken, and wait for its outcome. [`Decision::succeeded`] and
    /// [`Decision::refused`] report two of the results.
    Run {
        slot: Slot,
        epochs: Epochs,
        verdict: Option<Verdict>,
    },
    /// Wait for the outcome of a request.
    Await(Uuid),
    /// Wait a moment, because the store learns of a restore after the replicas.
    Pause,
    /// Store a verdict in a slot unless that is taken.
    Write(Slot, Verdict),
    /// Tell operators why the delivery has failed.
    Note(Ground),
    /// Send a reply, for [`Decision::replied`].
    Reply(Ground),
    End(End),
}

/// What becomes of the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum End {
    /// It has succeeded, and is deleted.
    Done,
    /// Its failure was replied, and no dead-letter queue would take it, so it is deleted.
    Discard,
    /// It has failed, and returns to its queue. `is_clean` says that its key has no effect.
    Return { is_clean: bool, has_verdict: bool },
}

pub(super) struct Decision {
    facts: Facts,
    /// The steps that are decided. While there are none, the search goes on.
    steps: VecDeque<Step>,
    search: Search,
    /// Whether this delivery has made an attempt, or has waited for that of a duplicate.
    has_tried: bool,
    /// Why the platform has not accepted its request.
    refusal: Option<Ground>,
}

impl Decision {
    pub(super) fn new(facts: Facts) -> Self {
        Self { facts, steps: VecDeque::new(), search: Search::default(), has_tried: false, refusal: None }
    }

    pub(super) fn step(&self) -> Step {
        self.steps.front().cloned().unwrap_or_else(|| Step::Read(self.search.slot()))
    }

    /// `None` stands for a free slot.
    pub(super) fn found(&mut self, entry: Option<Entry>) {
        assert!(self.steps.is_empty(), "only a search reads");
        if let Some(history) = self.search.found(entry) {
            self.steps = self.decide(history).into();
        }
    }

    pub(super) fn proceed(&mut self) {
        self.steps.pop_front().expect("a step was taken");
    }

    /// The request is done. Any other outcome is read from the history, where a duplicate may have got further.
    pub(super) fn succeeded(&mut self, id: Uuid) {
        self.steps = self.succeed(id).into();
    }

    /// The platform does not accept the request, for a reason that will not pass.
    pub(super) fn refused(&mut self, problem: String) {
        self.refusal = Some(Ground::Refusal(problem));
        self.proceed();
    }

    /// SQS has received the reply at this time on its own clock.
    pub(super) fn replied(&mut self, at_ms: u64) {
        self.proceed();
        if let Some(Step::Write(_, verdict)) = self.steps.front_mut() {
            verdict.until_ms = verdict.until_ms.max(at_ms + RETRY_GAP_MS);
        }
    }

    fn decide(&mut self, history: History) -> Vec<Step> {
        if let Some(id) = history.success() {
            return self.succeed(id);
        }
        let last = match &history.last {
            Some(Entry::Expired) => return self.fail(Ground::Expired, &history),
            Some(Entry::Attempt(attempt)) => Some(attempt),
            Some(Entry::Verdict(_)) | None => None,
        };
        if let Some(open) = last.filter(|last| last.fate == Fate::Open) {
            self.has_tried = true;
            return vec![Step::Await(open.id)];
        }
        if let Some(ground) = self.obstacle(&history) {
            return self.fail(ground, &history);
        }
        match last.filter(|last| self.has_tried && last.is_same) {
            Some(Attempt { fate: Fate::Cancelled, .. }) => {
                self.has_tried = false;
                vec![Step::Pause]
            }
            // Without a redrive policy, the message has deliveries to spare.
            Some(Attempt { fate: Fate::Hindered, id, .. }) if self.facts.is_last.is_none() => {
                Self::give_back(Ground::Request(*id), &history)
            }
            Some(own) => self.fail(Ground::Request(own.id), &history),
            None => {
                self.has_tried = true;
                vec![Step::Run { slot: history.next, epochs: history.epochs, verdict: history.verdict }]
            }
        }
    }

    /// Why the message must not run.
    fn obstacle(&self, history: &History) -> Option<Ground> {
        let if_same = |is_same, ground| Some(if is_same { ground } else { Ground::KeyReused });
        if let Some(first) = &history.effective {
            return if_same(first.is_same, Ground::Request(first.id));
        }
        match self.binding(history) {
            Some(verdict) => if_same(verdict.content == self.facts.content, verdict.ground.clone()),
            None => self.refusal.clone(),
        }
    }

    /// The verdict that holds for the message.
    fn binding<'a>(&self, history: &'a History) -> Option<&'a Verdict> {
        let verdict = history.verdict.as_ref()?;
        // If the reply queue was removed, nobody would ever send the reply.
        let awaits_reply = !verdict.is_replied && self.facts.has_replies;
        (awaits_reply || self.facts.sent_ms <= verdict.until_ms).then_some(verdict)
    }

    fn succeed(&self, id: Uuid) -> Vec<Step> {
        let reply = self.facts.has_replies.then_some(Step::Reply(Ground::Request(id)));
        reply.into_iter().chain([Step::End(End::Done)]).collect()
    }

    /// Ends the delivery without a reply.
    fn give_back(ground: Ground, history: &History) -> Vec<Step> {
        vec![Step::Note(ground), Step::End(Self::returned(history))]
    }

    fn returned(history: &History) -> End {
        End::Return { is_clean: history.is_clean(), has_verdict: history.verdict.is_some() }
    }

    fn fail(&self, ground: Ground, history: &History) -> Vec<Step> {
        let Facts { content, sent_ms, is_last, has_replies } = self.facts.clone();
        if !has_replies || is_last == Some(false) {
            return Self::give_back(ground, history);
        }
        let after_reply = match self.binding(history) {
            // No attempt follows an expired one.
            _ if ground == Ground::Expired => None,
            // The next search shows whether the verdict or an attempt has got the slot.
            None => {
                let verdict = Verdict { content, ground, until_ms: sent_ms, is_replied: false };
                return vec![Step::Write(history.next, verdict)];
            }
            // Another gateway may be about to note a reply that is older than this message.
            Some(verdict) if verdict.until_ms < sent_ms => {
                return vec![Step::Write(history.next, Verdict { until_ms: sent_ms, ..verdict.clone() })];
            }
            Some(verdict) if verdict.is_replied => None,
            Some(verdict) => Some(Step::Write(history.next, Verdict { is_replied: true, ..verdict.clone() })),
        };
        let end = if is_last.is_some() { Self::returned(history) } else { End::Discard };
        let reply = [Step::Note(ground.clone()), Step::Reply(ground)];
        reply.into_iter().chain(after_reply).chain([Step::End(end)]).collect()
    }
}
