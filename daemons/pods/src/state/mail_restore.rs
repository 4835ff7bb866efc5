//! What a restore does to the mail of a state.
//!
//! Saved messages keep their epoch and their number, so their receiver recognises those that it has executed. A function that has
//! gone back alone repeats its alarms and replies, which send *new* messages. So its lanes wait for an operator.

use super::{
    books::Books,
    mail::{Lane, Mail, Reason, Shelved, Way},
};
use quorate_formats::{
    encoding::Encoded,
    state::{
        Adoption, Lineage, RULES_OF_OUTCOMES,
        outbox::{ALARMS, Death, Outcome, Place, Response, Shelf, kind},
    },
    target::is_function,
};
use quorate_pbft::State;
use sha2::{Digest as _, Sha256};

/// `lineage` and `books` are those after and before the restore.
pub(super) fn adopt(adoption: &Adoption, lineage: &Lineage, books: &Books, rules: u32, state: &mut State) {
    let (live, saved) = (Mail::live(state), Mail::spare(state));
    let heritage = adoption.heritage.as_ref();
    end_epoch(live, state);
    // Bare entries and the state of another function say nothing about the messages of this one.
    if heritage.is_none_or(|heritage| heritage.lineage.as_ref().is_some_and(|its| its.name != lineage.name)) {
        if books.is_waiting {
            let digest = Sha256::digest(lineage.to_bytes());
            live.set_birth(*digest.first_chunk().expect("a digest is longer"), state);
        }
        // The file has these alarms as they were before they failed.
        let before = state.clone();
        let is_set = |dead: &Shelved| books.spare.alarms().time_of(&dead.message.tag, &before).is_some();
        let outdated = live.dead_letters(&before).filter(|dead| dead.lane == ALARMS && is_set(dead));
        outdated.for_each(|dead| live.remove(&dead, state));
        return;
    }
    end_epoch(saved, state);
    let is_alone = !adoption.keeps_time;
    let saved_epoch = heritage.and_then(|heritage| heritage.lineage.as_ref()).map_or(0, |saved| saved.epoch);
    for name in saved.lane_names(state) {
        let unsure_from =
            if books.is_waiting { Some(saved_epoch) } else { live.lane(&name, state).unsure_from };
        // Nothing is delivered before a receiver has introduced itself.
        let now = live.lane(&name, state);
        let is_unsent = |last: Place| {
            let is_ancestor = now.last.epoch == last.epoch && now.last >= last;
            rules >= RULES_OF_OUTCOMES && is_ancestor && now.peer.is_none() && now.given_up.is_none()
        };
        saved.change_lane(&name, state, |lane| {
            // The platform of which the backup was taken may still send the same requests.
            lane.is_paused |= is_alone || !is_function(&name);
            if is_alone && is_function(&name) {
                lane.unsure_from = lane.unsure_from.into_iter().chain(unsure_from).min();
                // Any state of the receiver may have executed them.
                if lane.peer.is_none() && !is_unsent(lane.last) {
                    lane.given_up = Some((lane.last, Reason::Restored));
                }
            }
        });
        let Lane { serial, delayed, .. } = saved.lane(&name, state);
        if rules >= RULES_OF_OUTCOMES && !is_alone && !is_function(&name) && delayed > 0 {
            saved.change_departures(&name, state, |departures| departures.copied = serial);
        }
    }
    if rules >= RULES_OF_OUTCOMES {
        doubt_dead_letters(live, saved, is_alone, state);
    }
    if is_alone {
        if saved.earliest_delayed(state).is_some() {
            saved.set_restored_ms(books.time_ms, state);
        }
        note_losses(live, saved, state);
    }
    Mail::swap(state);
}

/// A saved dead letter that the replaced state lacks may have been sent again since, and may have taken effect.
fn doubt_dead_letters(live: Mail, saved: Mail, is_alone: bool, state: &mut State) {
    let before = state.clone();
    for dead in saved.dead_letters(&before) {
        // A backup has the receivers that are functions as they were at the same moment.
        let may_differ = dead.lane != ALARMS && (is_alone || !is_function(&dead.lane));
        let is_sendable = dead.death.as_ref().is_some_and(|death| death.error.is_none());
        if may_differ && is_sendable && !saved.shares(live, &dead, &before) {
            saved.remove(&dead, state);
            let why = "this function was restored, and the message may have been retried before; `retry --id` sends it again";
            let response = Response::new(Outcome::Unknown, why).of_kind(Some(kind::RESTORED));
            saved.put(
                (&dead.lane, Shelf::Dead),
                (dead.message, Some(Death { response, error: None })),
                0,
                state,
            );
        }
    }
}

/// A group that waits for its state has nothing to compare. It learns of lost messages with the next batch in each direction.
fn note_losses(live: Mail, saved: Mail, state: &mut State) {
    for way in [Way::In, Way::Out] {
        for ((partner, epoch), former) in live.marks(way, state) {
            saved.note_reached(way, &partner, Place { epoch, number: former.highest() }, state);
        }
    }
}

/// Notes how far each lane has got, before the next epoch begins its numbers again.
fn end_epoch(mail: Mail, state: &mut State) {
    for (name, Lane { last, .. }) in mail.lanes(state).into_iter().filter(|(_, lane)| lane.last.number > 0) {
        let mut mark = mail.mark(Way::Out, (&name, last.epoch), state);
        mark.last = last.number;
        mail.set_mark(Way::Out, (&name, last.epoch), &mark, state);
    }
}
