//! Answers that travel together.
//!
//! A client with connections of its own pays for each answer with system calls and packets, which cost more than the
//! agreement on its operation. So, if a batch has requests of many such clients, only the primary writes to them. The
//! rules, as events:
//!
//! * *on a backup, upon executing such a request*: give the answer, with its MAC for the client, to the primary. Send it
//!   to the client, too, if the client has asked this backup.
//! * *on the primary, upon its own answer and those of 2f backups*: send all of them to the client.
//!
//! The primary can neither check nor change the answers of others. If it withholds them, or one of them is wrong, the
//! client asks all replicas, and does without gathering for a minute (`client/repliers`). If it delays them, the client
//! notices that like a delayed request (`client/shown`).
//!
//! The primary gathers because it writes to these clients anyway. All backups send it their answers, so one slow backup
//! delays no client.

use std::collections::BTreeMap;

use super::execution::NewlyExecuted;
use super::{Action, Ignored, Replica};
use crate::crypto::Principal;
use crate::group::{ClientId, ReplicaId, Sequence};
use crate::message::{Batch, Message, Proof, Reply, Unverified, wire};
use crate::service::Service;

/// The fewest requests of a batch whose answers are gathered. With fewer, the processors have time, and clients would
/// only wait for one more message.
pub(crate) const GATHERED_REQUESTS_MIN: usize = 16;
/// The longest answer that is gathered. The replicas take turns at sending longer results.
const ANSWER_BYTES_MAX: usize = 512;

/// On the primary: the latest answer of each replica to each client.
#[derive(Debug, Default)]
pub(super) struct Gathering(BTreeMap<ClientId, Vec<Latest>>);

#[derive(Clone, Debug, Default)]
struct Latest {
    sequence: Sequence,
    /// `None` once the client has enough answers for this batch.
    message: Option<Unverified<Message>>,
}

#[cfg(feature = "sim")]
impl Gathering {
    pub(super) fn footprint(&self, clients: u64) -> super::footprint::Held {
        super::footprint::Held::new("clients whose answers are gathered", self.0.len(), clients)
    }
}

impl<S: Service> Replica<S> {
    /// Whether enough requests of a batch allow their answers to be gathered.
    pub(super) fn is_worth_gathering(&self, batch: &Batch) -> bool {
        batch.requests.iter().filter(|request| request.body.may_gather(&self.group)).count()
            >= GATHERED_REQUESTS_MIN
    }

    /// Gives the answer to a client's only operation to the primary. Returns whether the client needs nothing else.
    pub(super) fn hand_in(&mut self, batch: &Batch, executed: &[NewlyExecuted]) -> bool {
        let [operation] = executed else { return false };
        let NewlyExecuted { client, incarnation, request, ref remark, .. } = *operation;
        let request = &batch.requests[request];
        // A remark has to arrive ahead of its answer.
        if !request.body.may_gather(&self.group) || !remark.is_empty() {
            return false;
        }
        let answer = operation.answer(self.execution.table(), true);
        let Some(answer) = answer.filter(|answer| answer.weight() <= ANSWER_BYTES_MAX) else { return false };
        let (sequence, view) = (answer.sequence, self.views.active());
        let reply = Reply { view, client, incarnation, answers: vec![answer] };
        let message = Message::Reply(reply).proven_by(&self.keychain, Principal::Client(client));
        let primary = self.group.primary(view);
        if primary == self.me {
            self.gather(self.me, client, sequence, || Some(message));
            return true;
        }
        self.actions.push_back(Action::Send { to: Principal::Replica(primary), message });
        !self.was_asked(request)
    }

    /// Takes the answer of a backup for a client.
    pub(super) fn on_answer_for_client(&mut self, message: &Unverified<Message>, reply: &Reply) {
        let (Principal::Replica(from), Proof::Tag(_), [answer]) =
            (message.sender, &message.proof, &reply.answers[..])
        else {
            return self.put_aside(Ignored::Unproven);
        };
        if !self.group.has(from)
            || from == self.me
            || reply.client.index() >= self.configuration.clients.len()
        {
            self.put_aside(Ignored::Unproven);
        } else if message.bytes.len() > 2 * ANSWER_BYTES_MAX {
            self.put_aside(Ignored::Oversized);
        } else if answer.sequence > self.log.high() {
            self.put_aside(Ignored::OutsideWindow);
        } else {
            // Without a copy, a waiting answer would keep the whole buffer of its read alive.
            self.gather(from, reply.client, answer.sequence, || wire::decode(wire::encode(message)).ok());
        }
    }

    fn gather(
        &mut self,
        from: ReplicaId,
        client: ClientId,
        sequence: Sequence,
        message: impl FnOnce() -> Option<Unverified<Message>>,
    ) {
        let (me, n) = (self.me.index(), self.group.n() as usize);
        let all = self.gathering.0.entry(client).or_insert_with(|| vec![Latest::default(); n]);
        if sequence <= all[from.index()].sequence {
            return self.put_aside(Ignored::Repeated);
        }
        let is_needed =
            sequence > all[me].sequence || sequence == all[me].sequence && all[me].message.is_some();
        all[from.index()] = Latest { sequence, message: is_needed.then(message).flatten() };
        let waits = |latest: &Latest| latest.sequence == sequence && latest.message.is_some();
        if waits(&all[me])
            && all.iter().filter(|latest| waits(latest)).count() >= self.group.quorum() as usize
        {
            let ready =
                all.iter_mut().filter(|latest| waits(latest)).filter_map(|latest| latest.message.take());
            self.actions.extend(ready.map(|message| Action::Send { to: Principal::Client(client), message }));
        }
    }
}
