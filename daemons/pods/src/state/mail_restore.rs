//! What a restore does to the mail of a state.
//!
//! Saved messages keep their epoch and their number, so their receiver recognises those that it has executed. A function that has
//! gone back alone repeats its alarms and replies, which send *new* messages. So its lanes wait for an operator.

use super::{
    books::Books,
    mail::{Lane, Mail, Mark, Reason, Way},
};
use quorate_formats::{
    encoding::Encoded,
    state::{
        Adoption, Lineage,
        outbox::{Lost, Place},
    },
    target::is_function,
};
use quorate_pbft::State;
use sha2::{Digest as _, Sha256};

/// `lineage` and `books` are those after and before the restore.
pub(super) fn adopt(adoption: &Adoption, lineage: &Lineage, books: &Books, state: &mut State) {
    let (live, saved) = (Mail::live(state), Mail::spare(state));
    let heritage = adoption.heritage.as_ref();
    end_epoch(live, state);
    // Bare entries and the state of another function say nothing about the messages of this one.
    if heritage.is_none_or(|heritage| heritage.lineage.as_ref().is_some_and(|its| its.name != lineage.name)) {
        if books.is_waiting {
            let digest = Sha256::digest(lineage.to_bytes());
            live.set_birth(*digest.first_chunk().expect("a digest is longer"), state);
        }
        forget_losses(live, state);
        return;
    }
    end_epoch(saved, state);
    let is_alone = !adoption.keeps_time;
    let saved_epoch = heritage.and_then(|heritage| heritage.lineage.as_ref()).map_or(0, |saved| saved.epoch);
    for name in saved.lane_names(state) {
        let is_unaware = books.is_waiting || live.lane(&name, state).remembered.is_some();
        saved.change_lane(&name, state, |lane| {
            // The platform of which the backup was taken may still send the same requests.
            lane.is_paused |= is_alone || !is_function(&name);
            if is_alone && is_function(&name) {
                lane.remembered = is_unaware.then(|| lane.last.max(Place { epoch: saved_epoch, number: 0 }));
                // Any state of the receiver may have executed them.
                if lane.peer.is_none() {
                    lane.given_up = Some((lane.last, Reason::Restored));
                }
            }
        });
    }
    forget_losses(saved, state);
    if is_alone {
        if saved.earliest_delayed(state).is_some() {
            saved.set_restored_ms(books.time_ms, state);
        }
        count_losses(live, saved, state);
    }
    Mail::swap(state);
}

/// The report is about the last restore.
fn forget_losses(mail: Mail, state: &mut State) {
    for (partner, _) in mail.lost(state) {
        mail.change_lost(&partner, state, |lost| *lost = Lost::default());
    }
}

/// A group that waits for its state has nothing to compare. It learns of lost messages with the next batch in each direction.
fn count_losses(live: Mail, saved: Mail, state: &mut State) {
    for way in [Way::In, Way::Out] {
        for ((partner, epoch), former) in live.marks(way, state) {
            let mut mark = saved.mark(way, (&partner, epoch), state);
            // Earlier losses count again if the saved state does not know of them, as when a command is repeated.
            let earlier = former.undone.saturating_sub(former.last.max(mark.last).max(mark.undone));
            let count = former.last.saturating_sub(mark.last) + earlier;
            saved.change_lost(&partner, state, |lost| match way {
                Way::In => lost.received += count,
                Way::Out => lost.sent += count,
            });
            mark.undone = mark.undone.max(former.undone).max(former.last);
            saved.set_mark(way, (&partner, epoch), &mark, state);
        }
    }
}

/// Notes the last messages that a receiver has got before a recovery of this sender, as a restore would have.
pub(super) fn count_forgotten(mail: Mail, receiver: &str, lasts: &[Place], state: &mut State) {
    let mut count = 0;
    for &Place { epoch, number } in lasts {
        let mut mark = mail.mark(Way::Out, (receiver, epoch), state);
        count += number.saturating_sub(mark.last);
        mark.undone = mark.undone.max(number);
        mail.set_mark(Way::Out, (receiver, epoch), &mark, state);
    }
    mail.change_lane(receiver, state, |lane| lane.remembered = None);
    mail.change_lost(receiver, state, |lost| lost.sent = lost.sent.max(count));
}

/// Notes how far each lane has got, before the next epoch begins its numbers again.
fn end_epoch(mail: Mail, state: &mut State) {
    for (name, Lane { last, .. }) in mail.lanes(state).into_iter().filter(|(_, lane)| lane.last.number > 0) {
        let mark = Mark { last: last.number, ..mail.mark(Way::Out, (&name, last.epoch), state) };
        mail.set_mark(Way::Out, (&name, last.epoch), &mark, state);
    }
}
