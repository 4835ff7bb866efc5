//! Counts a vote, and makes the change that 2f + 1 parties have voted for.

use super::{ENGINES, Moment, Rules, books};
use crate::{Call, Change, Failure, Proposal, Seats};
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
        let proposal = Proposal::from_bytes(call.request.input.clone());
        let proposal = proposal.ok_or_else(|| invalid("the vote is malformed".into()))?;
        seats.check(voter, &proposal)?;
        let Proposal { change, module, .. } = proposal;
        if let Change::Members(members) = &change
            && let Some(card) = members.add.iter().find(|card| books::was_seated(card, state))
        {
            let name = &card.name;
            return Err(invalid(format!(
                "a member has had the keys of {name} before; it needs a card from a new folder"
            )));
        }
        seats.all[voter].ballots += 1;
        seats.all[voter].vote = Some(change.clone()).filter(|change| *change != Change::Withdrawal);
        let votes = seats.counted().iter().filter(|seat| seat.vote.as_ref() == Some(&change)).count();
        let needed = seats.quorum();
        if votes >= needed {
            match &change {
                Change::Module(code) => {
                    let how = (ENGINES[now.version as usize], code.limits.of_function());
                    self.engine.install(now.time, module, how, code.force, state)?;
                }
                Change::Members(members) => seats = seats.after(members).map_err(invalid)?,
                Change::Withdrawal => unreachable!("it is no open vote"),
            }
            seats.all.iter_mut().for_each(|seat| seat.vote = None);
            seats.changes += 1;
        }
        books::seat(&seats, state);
        Ok(format!(r#"{{"votes":{votes},"needed":{needed}}}"#).into())
    }
}
