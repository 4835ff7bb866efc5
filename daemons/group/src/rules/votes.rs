//! Counts a vote, and makes the change that 2f + 1 parties have voted for.

use super::{ENGINES, Moment, Rules, books, charter};
use crate::{Call, Change, Failure, Proposal, Seats, vote::RULES_OF_CHARTER};
use bytes::Bytes;
use quorate_formats::encoding::Encoded;
use quorate_pbft::State;

impl Rules {
    /// Each party has at most one open vote, which bounds the state. A vote that fails changes nothing.
    pub(super) fn vote(
        &self,
        now: Moment,
        call: &Call,
        (voter, mut seats): (usize, Seats),
        state: &mut State,
    ) -> Result<Bytes, Failure> {
        let invalid = |why: String| Failure::new("invalid-vote", why);
        let proposal = Proposal::from_bytes(call.request.input.clone())
            .filter(|vote| vote.change.version() <= now.version);
        let proposal = proposal.ok_or_else(|| invalid("the vote is malformed".into()))?;
        books::need_version(proposal.change.version(), state);
        seats.check(voter, &proposal)?;
        let Proposal { change, module, .. } = proposal;
        check_history(&change, state).map_err(invalid)?;
        seats.all[voter].ballots += 1;
        seats.all[voter].vote = Some(change.clone()).filter(|change| *change != Change::Withdrawal);
        let votes = seats.counted().iter().filter(|seat| seat.vote.as_ref() == Some(&change)).count();
        let is_own = matches!(&change, Change::Voter(new) if new.member == seats.all[voter].card.name);
        let needed = if is_own { votes } else { seats.quorum() };
        if votes >= needed {
            match &change {
                Change::Module(code) => {
                    let how = (ENGINES[now.version as usize], code.limits.of_function());
                    self.engine.install(now.time, module, how, code.force, state)?;
                }
                Change::Members(members) => {
                    seats = seats.after(members).map_err(invalid)?;
                    if now.version >= RULES_OF_CHARTER {
                        charter::add_former(&members.remove, state);
                    }
                }
                Change::Voter(new) => {
                    let index = seats.for_voter(new).map_err(invalid)?;
                    seats.all[index].card.voter = new.key;
                }
                Change::Callers(callers) => charter::set_callers(callers.clone(), state),
                Change::Prune(base) => charter::set_base(*base, state),
                Change::Withdrawal => unreachable!("it is no open vote"),
            }
            // If one party could void the others' votes, it could prevent its own removal.
            seats.all.iter_mut().for_each(|seat| _ = seat.vote.take_if(|vote| !is_own || *vote == change));
            seats.changes += u64::from(!is_own);
        }
        books::seat(&seats, state);
        Ok(format!(r#"{{"votes":{votes},"needed":{needed}}}"#).into())
    }
}

/// Refuses a change that does not fit what has happened before.
fn check_history(change: &Change, state: &State) -> Result<(), String> {
    match change {
        Change::Members(members)
            if let Some(card) = members.add.iter().find(|card| books::was_seated(card, state)) =>
        {
            Err(format!(
                "a member has had the keys of {} before; it needs a card from a new folder",
                card.name
            ))
        }
        Change::Prune(base) => {
            let (least, most) = (charter(state).first() + 1, books::Books::of(state).head.length);
            if (least..=most).contains(&base.log.length) {
                return Ok(());
            }
            Err(format!("the log can be pruned before an index from {least} to {most}"))
        }
        _ => Ok(()),
    }
}
