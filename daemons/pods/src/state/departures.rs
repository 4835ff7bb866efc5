//! Knows which messages may have left before, so that no reply says "refused" about one that may have taken effect.
//!
//! Attempts are not recorded, because each would cost a round of consensus. Instead, one worker at a time has a claim on the
//! outbox, and knows its own attempts. It *inherits* the messages that waited when it made its claim, and those from before a
//! restore. One place in each lane marks the last of them. A worker that ends in order *leaves*, and says how far it has come.
//!
//! A delayed message or a dead letter gets a new place when it is to be sent. If it may have been sent in another place, it is
//! marked as a *repeat*: by a state that a restore has replaced, by the original of a backup, or before the outcome `unknown`.

use super::{
    books::{Books, CLAIM, CODE, VARIABLES, more_terms, stored},
    budget::Budget,
    mail::{Mail, Shelved, send_to},
    outbox::take,
    round::Round,
};
use quorate_formats::{
    encoding::Encoded,
    state::{
        RULES_OF_OUTCOMES, Reply,
        outbox::{Consignment, Message, Outcome, Place, Reach, Response, Sender, Take},
    },
    target::{REPEAT, is_function},
};
use quorate_pbft::State;

/// The claim after a worker has left. No worker has this number.
const NOBODY: u64 = 0;

fn has_claim(worker: u64, state: &State) -> bool {
    CODE.get(state, CLAIM).is_some_and(|claim| stored::<u64>(&claim) == worker)
}

pub(super) fn claim(worker: u64, state: &mut State) {
    if has_claim(worker, state) {
        return;
    }
    let (mail, has_left) = (Mail::live(state), has_claim(NOBODY, state));
    CODE.insert(state, CLAIM, &worker.to_bytes());
    for (name, lane) in mail.lanes(state).into_iter().filter(|(_, lane)| lane.waiting > 0 && !has_left) {
        mail.change_departures(&name, state, |departures| departures.inherited = lane.last);
    }
}

pub(super) fn leave(worker: u64, reached: &[(String, Place)], state: &mut State) {
    if !has_claim(worker, state) {
        return;
    }
    CODE.insert(state, CLAIM, &NOBODY.to_bytes());
    for (name, last) in reached {
        Mail::live(state)
            .change_departures(name, state, |known| known.inherited = known.inherited.max(*last));
    }
}

/// The last inherited place of a lane in a state with this epoch.
fn inherited(lane: &str, epoch: u64, state: &State) -> Place {
    Mail::live(state).departures(lane, state).inherited.max(Place { epoch, number: 0 })
}

pub(super) fn fetch(worker: u64, wanted: &Take, books: &Books, state: &State) -> Reply {
    let Some(release) = books.release.filter(|_| has_claim(worker, state)) else { return Reply::Closed };
    let digest = release.code.environment.filter(|_| !is_function(&wanted.lane));
    let sender = Sender {
        version: release.version,
        is_allowed: send_to(state).contains(&wanted.lane),
        terms: more_terms(state),
        variables: digest.and_then(|digest| Some((digest, CODE.get(state, VARIABLES)?.into_owned().into()))),
    };
    let batch = take(wanted, state);
    Reply::Consignment(Consignment {
        inherited: inherited(&wanted.lane, batch.epoch, state),
        rest_until_ms: Mail::live(state).departures(&wanted.lane, state).rest_until_ms,
        fill: Budget::of_others(state).fill(&wanted.lane),
        batch,
        sender,
    })
}

impl Round<'_> {
    /// The response that counts for a waiting message. Its worker may have lost the claim since it has sent it.
    pub(super) fn in_truth(&self, shelved: &Shelved, response: Response) -> Response {
        // A function recognises a message that comes again in the same place, so its refusal holds for all attempts.
        let is_inherited = || {
            !is_function(&shelved.lane)
                && shelved.place() <= inherited(&shelved.lane, self.lineage.epoch, self.state)
        };
        let is_in_doubt = self.rules() >= RULES_OF_OUTCOMES
            && response.outcome == Outcome::Refused
            && (shelved.message.is_repeat() || is_inherited());
        if is_in_doubt { Response { outcome: Outcome::Unknown, ..response } } else { response }
    }

    /// The last message of a lane that its receiver can have seen, if this worker can know that.
    pub(super) fn last_seen(&self, lane: &str, reach: Reach) -> Option<Place> {
        has_claim(reach.worker, self.state)
            .then(|| reach.last.max(inherited(lane, self.lineage.epoch, self.state)))
    }

    /// The message of a dead letter or a delayed one, as it gets a place among the waiting ones.
    pub(super) fn leaving(&self, shelved: &Shelved) -> Message {
        let departures = self.mail.departures(&shelved.lane, self.state);
        let serial = shelved.place().number;
        let may_have_left = match &shelved.death {
            Some(death) => death.response.outcome == Outcome::Unknown,
            None => {
                shelved.message.due_ms <= self.mail.restored_ms(self.state) || serial <= departures.copied
            }
        };
        let mut message = shelved.message.clone();
        if self.rules() >= RULES_OF_OUTCOMES && may_have_left && !message.is_repeat() {
            message.options.push((REPEAT.into(), String::new()));
        }
        message
    }

    /// Notes when a pause that a receiver has asked for ends.
    pub(super) fn rest_until(&mut self, lane: &str, until_ms: u64) {
        self.mail.change_departures(lane, self.state, |departures| departures.rest_until_ms = until_ms);
    }
}
