//! Knows which messages may have left before, so that no reply says "refused" about one that may have taken effect.
//!
//! Attempts are not recorded, because each would cost a round of consensus. Instead, one worker at a time has a claim on the
//! outbox, and knows its own attempts. All messages that it may not be the first to send are *inherited*:
//!
//! * those that waited when it made its claim;
//! * those from before a restore, which the replaced state or the original of a backup may have sent;
//! * those that an operator sends again after the outcome `unknown`.
//!
//! One place in each lane marks the last of them, so a message that waits before an inherited one counts as inherited, too.

use super::{
    books::{Books, CLAIM, CODE, VARIABLES, more_terms, stored},
    mail::{Mail, Shelved, send_to},
    outbox::take,
    round::Round,
};
use quorate_formats::{
    encoding::Encoded,
    state::{
        RULES_OF_OUTCOMES, Reply,
        outbox::{Consignment, Outcome, Place, Reach, Response, Sender, Take},
    },
    target::is_function,
};
use quorate_pbft::State;

fn has_claim(worker: u64, state: &State) -> bool {
    CODE.get(state, CLAIM).is_some_and(|claim| stored::<u64>(&claim) == worker)
}

pub(super) fn claim(worker: u64, state: &mut State) {
    if has_claim(worker, state) {
        return;
    }
    CODE.insert(state, CLAIM, &worker.to_bytes());
    let mail = Mail::live(state);
    for (name, lane) in mail.lanes(state).into_iter().filter(|(_, lane)| lane.waiting > 0) {
        mail.change_departures(&name, state, |departures| departures.inherited = lane.last);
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
        batch,
        sender,
    })
}

impl Round<'_> {
    /// The response that counts for a waiting message. Its worker may have lost the claim since it has sent it.
    pub(super) fn in_truth(&self, shelved: &Shelved, response: Response) -> Response {
        // A function recognises a repeat, so its refusal holds for all attempts.
        let is_in_doubt = self.rules() >= RULES_OF_OUTCOMES
            && response.outcome == Outcome::Refused
            && !is_function(&shelved.lane)
            && shelved.place() <= inherited(&shelved.lane, self.lineage.epoch, self.state);
        if is_in_doubt { Response { outcome: Outcome::Unknown, ..response } } else { response }
    }

    /// The last message of a lane that its receiver can have seen, if this worker can know that.
    pub(super) fn last_seen(&self, lane: &str, reach: Reach) -> Option<Place> {
        has_claim(reach.worker, self.state)
            .then(|| reach.last.max(inherited(lane, self.lineage.epoch, self.state)))
    }

    /// Whether a delayed message can have been sent by a state that was replaced, or by the original of a backup.
    pub(super) fn may_have_left(&self, delayed: &Shelved) -> bool {
        delayed.message.due_ms <= self.mail.restored_ms(self.state)
            || delayed.place().number <= self.mail.departures(&delayed.lane, self.state).copied
    }

    /// Notes that the newest waiting request of a lane may have been sent before.
    pub(super) fn inherit_last(&mut self, lane: &str) {
        if self.rules() >= RULES_OF_OUTCOMES && !is_function(lane) {
            let last = self.mail.lane(lane, self.state).last;
            self.mail.change_departures(lane, self.state, |departures| departures.inherited = last);
        }
    }

    /// Notes when a pause that a receiver has asked for ends.
    pub(super) fn rest_until(&mut self, lane: &str, until_ms: u64) {
        self.mail.change_departures(lane, self.state, |departures| departures.rest_until_ms = until_ms);
    }
}
