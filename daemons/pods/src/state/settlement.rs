//! Ends each message once: one operation removes it from the outbox and calls `_reply`.
//!
//! If the receiver has trapped, if `_reply` fails, or if nobody hears that the message has, it becomes a dead letter, and its lane
//! goes on. If `_reply` has no room for its own messages, the message stays, and its worker brings the reply again.

use super::{
    books::more_terms,
    budget::{Budget, Source},
    mail::{Mail, Reason, Shelved, Way, lane_bytes_max},
    round::{Envelope, NotCalled, Round},
};
use quorate_formats::{
    state::{
        RULES_OF_OUTCOMES,
        outbox::{Death, Message, News, Outcome, Place, Progress, Reach, Response, Settlement, Shelf, kind},
    },
    target::is_function,
};
use quorate_pbft::State;
use quorate_request::ProblemKind;
use quorate_wasm::{CallError, Handler};
use uuid::Uuid;

impl Reason {
    const fn as_str(self) -> &'static str {
        match self {
            Self::Dropped => "an operator has dropped the message",
            Self::Restored => "this function was restored, and may have sent the message before",
            Self::Replaced => "the receiver has another state now, which does not know what it has executed",
        }
    }
}

/// The first message that was given up and has not ended yet.
pub(super) fn given_up(state: &State) -> Option<(Shelved, Reason)> {
    let mail = Mail::live(state);
    mail.lanes(state).into_iter().filter(|(_, lane)| lane.given_up.is_some()).find_map(|(name, lane)| {
        let first = mail.waiting(&name, Place::default(), state).next()?;
        lane.reason_for(first.place()).map(|reason| (first, reason))
    })
}

/// Whether a function has failed at a message for another reason than its own refusal.
pub(super) fn is_trap(response: &Response) -> bool {
    response.kind().is_some_and(|its| !["failed", kind::DEADLINE].contains(&its))
}

/// What the import `reply` returns.
fn reply_fields(message: &Message, response: &Response) -> Vec<(String, String)> {
    let own = [
        (":id", Some(Uuid::from_bytes(message.id).to_string())),
        (":target", Some(message.target.clone())),
        (":tag", Some(message.tag.clone())),
        (":outcome", Some(response.outcome.as_str().into())),
        (":status", (response.status != 0).then(|| response.status.to_string())),
        (":truncated", response.is_truncated.then(|| "1".into())),
    ];
    let own = own.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?)));
    own.chain(response.headers.iter().cloned()).collect()
}

impl Round<'_> {
    /// The count says how many of the responses need not be brought again.
    pub(super) fn settle(
        &mut self,
        Settlement { lane: name, epoch, peer, news }: Settlement,
        reach: Option<Reach>,
    ) -> Progress {
        let lane = self.mail.lane(&name, self.state);
        let is_current = (epoch, peer) == (self.lineage.epoch, lane.peer);
        // A server's response stays true after a restore, and a place still names the same message.
        let is_current = is_current || self.rules() >= RULES_OF_OUTCOMES && !is_function(&name);
        let (mut count, mut next) = (0, None);
        match news {
            News::Moved(new) if is_current => {
                self.step();
                let seen = reach.and_then(|reach| self.last_seen(&name, reach)).unwrap_or(lane.last);
                self.mail.change_lane(&name, self.state, |lane| {
                    if lane.peer.replace(new).is_some_and(|former| former.birth != new.birth) {
                        let later = lane.given_up.filter(|(until, _)| *until > seen);
                        lane.given_up = later.or(Some((seen, Reason::Replaced)));
                        lane.answered = Place::default();
                    }
                });
            }
            News::Forgotten(lasts) if is_current => {
                self.step();
                self.mail.change_lane(&name, self.state, |lane| lane.unsure_from = None);
                for last in lasts {
                    self.mail.note_reached(Way::Out, &name, last, self.state);
                }
            }
            News::Moved(_) | News::Forgotten(_) | News::Wait(_) => {}
            News::Responses(responses) => {
                let mut answered = lane.answered;
                for (place, response) in responses {
                    if self.is_over() {
                        break;
                    }
                    if let Some(shelved) =
                        self.mail.waiting_at(&name, place, self.state).filter(|_| is_current)
                    {
                        let response = self.in_truth(&shelved, response);
                        if self.keeps(&response) {
                            self.keep(shelved, response);
                        } else if let Err(why) = self.try_to_end(shelved, response, true) {
                            next = Some(why.into());
                            break;
                        }
                        answered = answered.max(place);
                    }
                    count += 1;
                }
                if answered != lane.answered {
                    self.mail.change_lane(&name, self.state, |lane| lane.answered = answered);
                }
            }
        }
        Progress { count, next }
    }

    pub(super) fn advance(&mut self) -> Progress {
        let mut count = 0;
        while !self.is_over() {
            let due = || {
                self.mail.earliest_delayed(self.state).filter(|one| one.message.due_ms <= self.books.time_ms)
            };
            if let Some((shelved, reason)) = given_up(self.state) {
                self.give_up(shelved, reason);
            } else if let Some(due) = due() {
                // It had no number yet, so its receiver could not tell a repeat.
                if is_function(&due.lane) && due.message.due_ms <= self.mail.restored_ms(self.state) {
                    self.give_up(due, Reason::Restored);
                } else {
                    self.step();
                    let (message, is_reminder) =
                        (self.leaving(&due), self.mail.is_reminder(&due, self.state));
                    self.mail.remove(&due, self.state);
                    let waiting = self.mail.put(
                        (&due.lane, Shelf::Waiting),
                        (message, None),
                        self.lineage.epoch,
                        self.state,
                    );
                    if is_reminder {
                        self.mail.note_reminder(&waiting, self.state);
                    }
                }
            } else {
                break;
            }
            count += 1;
        }
        Progress { count, next: None }
    }

    pub(super) fn give_up(&mut self, shelved: Shelved, reason: Reason) {
        if reason == Reason::Dropped && !self.module.has_reply() {
            self.step();
            return self.mail.remove(&shelved, self.state);
        }
        self.end_message(shelved, Response::new(Outcome::Unknown, reason.as_str()));
    }

    /// Whether a message with this reply becomes a dead letter before `_reply` hears of it.
    fn keeps(&self, response: &Response) -> bool {
        // A version from before dead letters for traps has not asked to hear of the platform's own limits.
        let of_platform =
            [kind::CYCLE, ProblemKind::OutboxFull.name(), CallError::StateFull { limit: 0 }.as_str()];
        let is_of_platform = response.kind().is_some_and(|its| of_platform.contains(&its));
        self.rules() >= RULES_OF_OUTCOMES
            && is_trap(response)
            && (is_of_platform || more_terms(self.state).keeps_traps)
    }

    fn keep(&mut self, shelved: Shelved, response: Response) {
        self.step();
        self.mail.remove(&shelved, self.state);
        let why = format!("its receiver has failed: {}", String::from_utf8_lossy(&response.body));
        self.bury(shelved, Death { response, error: None }, &why);
    }

    /// Removes a message or a dead letter, and tells the module about it.
    pub(super) fn end_message(&mut self, shelved: Shelved, response: Response) {
        self.try_to_end(shelved, response, false).expect("it can't wait");
    }

    /// The same, unless `_reply` has to wait for the returned reason.
    fn try_to_end(&mut self, shelved: Shelved, response: Response, can_wait: bool) -> Result<(), String> {
        self.step();
        let leaves_first = self.rules() < RULES_OF_OUTCOMES;
        if leaves_first {
            self.mail.remove(&shelved, self.state);
        }
        let failure = if self.module.has_reply() {
            let (message, source) = (&shelved.message, Source::Own(&shelved.lane));
            let reply = reply_fields(message, &response);
            let envelope =
                Envelope { message, source, can_wait, caller: String::new(), request: None, reply };
            match self.call(Handler::Reply(&response.body), envelope) {
                Ok(_) => None,
                Err(NotCalled::Waits(why)) => return Err(why),
                Err(NotCalled::Failed(halt)) => {
                    let (kind, detail) = halt.reason();
                    Some((Some(halt.error), format!("`_reply` has failed: {detail} ({kind})")))
                }
            }
        } else {
            let why =
                format!("its outcome is `{}`, and the module has no `_reply`", response.outcome.as_str());
            (response.outcome != Outcome::Ok).then_some((None, why))
        };
        // `_reply` may have cancelled it.
        if self.mail.has(&shelved, self.state) {
            self.mail.remove(&shelved, self.state);
        }
        if let Some((error, why)) = failure {
            self.bury(shelved, Death { response, error }, &why);
        }
        Ok(())
    }

    /// Makes a dead letter of a message that was removed.
    fn bury(&mut self, Shelved { lane, message, .. }: Shelved, mut death: Death, why: &str) {
        let line =
            format!("the message {} to {lane} is a dead letter: {why}\n", Uuid::from_bytes(message.id));
        self.write(&message.cause, line.as_bytes());
        let bytes = Budget::of_others(self.state).bytes(&lane) + message.bytes() + death.bytes();
        if death.error.is_none() || bytes > lane_bytes_max(self.state) {
            let kind = death.response.kind().filter(|_| self.rules() >= RULES_OF_OUTCOMES).map(str::to_owned);
            death.response = death.response.excerpt(kind.as_deref());
        }
        self.mail.put((&lane, Shelf::Dead), (message, Some(death)), self.lineage.epoch, self.state);
    }
}
