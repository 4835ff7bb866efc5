//! What workers and operators see of an outbox, and what operators can do with it.

use super::{
    StateModule,
    adoption::lineage,
    books::Books,
    mail::{Lane, Mail, Reason, Shelved, lane_bytes_max, send_to},
    round::Round,
    settlement::{given_up, is_trap},
};
use crate::call::Effects;
use bytes::Bytes;
use quorate_formats::{
    encoding::Encoded,
    options::FORKS,
    state::{
        RULES_OF_OUTCOMES, Reply,
        outbox::{
            ALARMS, Action, BATCH_MAX, Batch, Death, EXCERPT_BYTES, Intervention, LaneStatus, Lanes, Letter,
            Message, Place, Post, Progress, Response, Shelf, Take, kind,
        },
    },
    target::is_function,
};
use quorate_pbft::{Context, State};

/// Once a batch is this long, it has no more messages.
const BATCH_BYTES: u64 = 256 << 10;
/// How many messages an operator sees at once.
const LETTERS_MAX: usize = 100;
/// How many messages one intervention looks at.
const LOOKS_MAX: usize = 10_000;

impl StateModule {
    pub(super) fn post(
        &self,
        context: &Context,
        post: Post,
        books: &mut Books,
        state: &mut State,
    ) -> (Reply, Bytes) {
        let Some(mut round) = Round::begin(self, context, books, state) else {
            return (Reply::Closed, Bytes::new());
        };
        let reply = match post {
            Post::Deliver(batch) => Reply::News(round.deliver(&batch, 0)),
            Post::Press((batch, fill)) => Reply::News(round.deliver(&batch, fill)),
            Post::Settle(settlement) => Reply::Progress(round.settle(settlement, None)),
            Post::Move((settlement, reach)) => Reply::Progress(round.settle(settlement, Some(reach))),
            Post::Rest((lane, pause_ms)) => {
                round.rest_until(&lane, round.books.time_ms.saturating_add(pause_ms));
                Reply::Progress(Progress::default())
            }
            Post::Advance => Reply::Progress(round.advance()),
            Post::Intervene(intervention) => Reply::Progress(round.intervene(&intervention)),
        };
        (reply, round.end())
    }

    pub(super) fn lanes(&self, books: &Books, state: &State) -> Lanes {
        let (mail, allowed) = (Mail::live(state), send_to(state));
        let status = |to: String| {
            let (lane, allowed) = (mail.lane(&to, state), allowed.contains(&to));
            let oldest_ms =
                mail.waiting(&to, Place::default(), state).next().map(|first| first.message.due_ms);
            let (waiting, delayed, dead, bytes, paused) =
                (lane.waiting, lane.delayed, lane.dead, lane.bytes, lane.is_paused);
            (allowed || bytes > 0).then_some(LaneStatus {
                to,
                waiting,
                delayed,
                dead,
                bytes,
                oldest_ms,
                paused,
                allowed,
                problem: None,
            })
        };
        let delayed_ms = || mail.earliest_delayed(state).map(|earliest| earliest.message.due_ms);
        let due_ms = given_up(state).map(|_| 0).or_else(delayed_ms);
        Lanes {
            can_send: self.current(books, state).is_some_and(|(_, module)| module.uses_outbox()),
            due_ms: due_ms.map(|due_ms| if due_ms <= books.time_ms { 0 } else { due_ms }),
            lane_bytes_max: lane_bytes_max(state),
            lanes: mail.lane_names(state).into_iter().chain([ALARMS.into()]).filter_map(status).collect(),
            lost: mail.lost(state),
        }
    }
}

/// Whether an order only begins or ends a pause. It calls no module, so it need not wait for a migration.
pub(super) const fn is_about_pauses(post: &Post) -> bool {
    matches!(
        post,
        Post::Rest(_) | Post::Intervene(Intervention { action: Action::Pause | Action::Resume, .. })
    )
}

/// A lane that is paused yields nothing, nor does one whose first message was given up.
pub(super) fn take(Take { lane: name, after, most }: &Take, state: &State) -> Batch {
    let (mail, lineage) = (Mail::live(state), lineage(state).unwrap_or_default());
    let (lane, mut messages, mut bytes) = (mail.lane(name, state), Vec::<(Place, Message)>::new(), 0);
    for shelved in mail.waiting(name, *after, state).take(BATCH_MAX.min(*most) as usize) {
        let place = shelved.place();
        let is_other_epoch = messages.first().is_some_and(|(first, _)| first.epoch != place.epoch);
        if lane.is_paused || lane.reason_for(place).is_some() || is_other_epoch || bytes >= BATCH_BYTES {
            break;
        }
        bytes += shelved.message.bytes();
        messages.push((place, shelved.message));
    }
    let Lane { peer, answered, unsure_from, .. } = lane;
    Batch { sender: lineage.name, epoch: lineage.epoch, peer, answered, unsure_from, messages }
}

pub(super) fn letters(from: &[u8], state: &State) -> (Vec<Letter>, Option<Bytes>) {
    let mut all = Mail::live(state).messages(from, state);
    let letter = |Shelved { shelf, mut message, death, .. }| {
        let bytes = message.body.len() as u64;
        message.body.truncate(EXCERPT_BYTES);
        message.options.clear();
        let death = death.map(|Death { response, error }| {
            let kind = response.kind().filter(|_| error.is_none()).map(str::to_owned);
            Death { response: response.excerpt(kind.as_deref()), error }
        });
        Letter { shelf, message, bytes, death, problem: None }
    };
    (all.by_ref().take(LETTERS_MAX).map(letter).collect(), all.next().map(|next| next.key.into()))
}

impl Round<'_> {
    /// The count is that of the lanes for a pause and its end, and otherwise that of the messages.
    fn intervene(&mut self, wish: &Intervention) -> Progress {
        if wish.action == Action::Retry && wish.id.is_none() {
            let names = self.mail.lane_names(self.state);
            for name in names.iter().filter(|name| wish.lane.as_ref().is_none_or(|lane| lane == *name)) {
                self.rest_until(name, 0);
            }
        }
        if wish.id.is_some() || matches!(wish.action, Action::Retry | Action::Discard) {
            return self.intervene_in_messages(wish);
        }
        let mut count = 0;
        for name in self.mail.lane_names(self.state) {
            if wish.lane.as_ref().is_none_or(|lane| *lane == name) {
                self.step();
                count += self.mail.change_lane(&name, self.state, |lane| {
                    if wish.action == Action::Drop {
                        lane.given_up = Some((lane.last, Reason::Dropped));
                        return lane.waiting;
                    }
                    let is_paused = wish.action == Action::Pause;
                    u64::from(std::mem::replace(&mut lane.is_paused, is_paused) != is_paused)
                });
            }
        }
        Progress { count, next: None }
    }

    /// Whether `_reply` still waits for a message whose receiver has trapped.
    fn is_unheard(&self, dead: &Shelved, response: &Response) -> bool {
        self.rules() >= RULES_OF_OUTCOMES
            && dead.lane != ALARMS
            && is_trap(response)
            && self.module.has_reply()
    }

    /// Lets a dead letter begin with the first generation again, because an operator has overruled the guard against cycles.
    fn forget_forks(&mut self, dead: &mut Shelved) {
        if dead.message.forks() > 0 {
            self.mail.amend(dead, self.state, |message| message.options.retain(|(name, _)| name != FORKS));
        }
    }

    /// Sets the alarm of a dead letter again, and returns whether the state had room.
    fn ring_again(&mut self, dead: &Shelved) -> bool {
        let Message { tag: name, due_ms, .. } = &dead.message;
        // A migration may have set it, which leaves its dead letter in place.
        let at_ms = self.books.live.alarms().time_of(name, self.state).unwrap_or(*due_ms);
        let effects = Effects { alarms: [(name.clone(), Some(at_ms))].into(), ..Effects::default() };
        let has_room = self.books.live.apply(&effects, self.state);
        if has_room {
            self.step();
            self.mail.remove(dead, self.state);
        }
        has_room
    }

    fn intervene_in_messages(&mut self, wish: &Intervention) -> Progress {
        let (before, mut count) = (self.state.clone(), 0);
        // A retried message may be a dead letter again by the next order, which must not retry it once more. So the
        // orders remember the lane that they have reached, and its last serial number at that time.
        let ((mut lane, mut serial), from) =
            <((String, u64), Bytes)>::from_slice(&wish.from).unwrap_or_default();
        let all = self.mail.messages(&from, &before);
        let concerned = all.take_while(|one| wish.id.is_some() || one.shelf == Shelf::Dead);
        for (looks, mut shelved) in concerned.enumerate() {
            if self.is_over() || looks >= LOOKS_MAX {
                return Progress { count, next: Some(((lane, serial), Bytes::from(shelved.key)).to_bytes()) };
            }
            if shelved.shelf == Shelf::Dead && shelved.lane != lane {
                (lane, serial) = (shelved.lane.clone(), self.mail.lane(&shelved.lane, &before).serial);
            }
            if wish.id.is_some_and(|id| id != shelved.message.id)
                || (shelved.shelf == Shelf::Dead && shelved.place().number > serial)
                || wish.lane.as_ref().is_some_and(|lane| *lane != shelved.lane)
            {
                continue;
            }
            // The call of an earlier one may have ended it.
            if !self.mail.has(&shelved, self.state) {
                continue;
            }
            if wish.action == Action::Retry && shelved.death.is_some() {
                self.forget_forks(&mut shelved);
            }
            match (wish.action, shelved.death.clone()) {
                (Action::Drop, None) => self.give_up(shelved, Reason::Dropped),
                (Action::Retry, Some(_)) if shelved.lane == ALARMS => {
                    if !self.ring_again(&shelved) {
                        continue;
                    }
                }
                (Action::Discard, Some(Death { response, error: None }))
                    if self.is_unheard(&shelved, &response) =>
                {
                    self.end_message(shelved, response)
                }
                // A function could not tell that it has executed this before, so an operator has to name it.
                (Action::Retry, Some(Death { response, error: None }))
                    if wish.id.is_none()
                        && is_function(&shelved.lane)
                        && response.kind() == Some(kind::RESTORED) =>
                {
                    continue;
                }
                (Action::Retry, Some(Death { response, error: Some(_) })) => {
                    self.end_message(shelved, response)
                }
                (Action::Retry | Action::Discard, Some(_)) => {
                    self.step();
                    self.mail.remove(&shelved, self.state);
                    if wish.action == Action::Retry {
                        let message = Message { due_ms: self.books.time_ms, ..self.leaving(&shelved) };
                        self.mail.put(
                            (&shelved.lane, Shelf::Waiting),
                            (message, None),
                            self.lineage.epoch,
                            self.state,
                        );
                    }
                }
                // Its worker ends the wait for the next attempt.
                (Action::Retry, None) if shelved.shelf == Shelf::Waiting => self.rest_until(&shelved.lane, 0),
                _ => continue,
            }
            count += 1;
            if wish.id.is_some() {
                break;
            }
        }
        Progress { count, next: None }
    }
}
