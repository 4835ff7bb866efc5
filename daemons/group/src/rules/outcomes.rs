//! The verdicts on calls that may come again, and who pays for their room.
//!
//! Keys cost nothing, so the quota is that of the member that has relayed a call. A member that wastes its own harms no other.

use super::books::{ACCOUNTS, OUTCOMES, REMOVALS_MAX};
use crate::{Call, call::WINDOW_S};
use bytes::Bytes;
use quorate_formats::{encoded, encoding::Encoded};
use quorate_pbft::State;

/// The bytes that may be charged to one account.
pub(crate) const QUOTA_BYTES: u64 = 256 << 20;
/// What a verdict takes in the state besides its own bytes.
const OVERHEAD_BYTES: u64 = 64;

encoded! {
    /// Who pays, by the index of the member's relay.
    #[derive(Copy)]
    pub(super) enum Account {
        Relay(relay: u32) = 0,
        /// Votes have their own, so that a flood of calls blocks none.
        Voter(relay: u32) = 1,
    }
}

encoded! {
    struct Kept {
        account: Account,
        cost: u64,
        verdict: Bytes,
    }
}

impl Account {
    fn charged(self, state: &State) -> u64 {
        ACCOUNTS.get(state, &self.to_bytes()).and_then(|bytes| u64::from_slice(&bytes)).unwrap_or(0)
    }

    fn charge(self, bytes: u64, state: &mut State) {
        ACCOUNTS.insert(state, &self.to_bytes(), &bytes.to_be_bytes());
    }

    pub(super) fn is_full(self, state: &State) -> bool {
        self.charged(state) >= QUOTA_BYTES
    }
}

/// Those that expire first come first.
fn key(call: &Call) -> Bytes {
    (call.expires, call.id).to_bytes()
}

pub(super) fn recall(call: &Call, state: &State) -> Option<Bytes> {
    Kept::from_slice(&OUTCOMES.get(state, &key(call))?).map(|kept| kept.verdict)
}

/// The input is charged, too, so that the quota also limits how fast a member can make the others' archives grow.
pub(crate) fn cost(call: &Call, verdict: &[u8]) -> u64 {
    (call.request.input.len() + verdict.len()) as u64 + OVERHEAD_BYTES
}

pub(super) fn keep(call: &Call, account: Account, verdict: &Bytes, state: &mut State) {
    let cost = cost(call, verdict);
    OUTCOMES.insert(state, &key(call), &Kept { account, cost, verdict: verdict.clone() }.to_bytes());
    account.charge(account.charged(state) + cost, state);
}

/// A read has no verdict to keep, so the reads of one account and one minute share a record.
pub(super) fn charge_read(account: Account, cost: u64, now_s: u64, state: &mut State) {
    let key = (now_s.next_multiple_of(60), account).to_bytes();
    let before =
        OUTCOMES.get(state, &key).and_then(|kept| Kept::from_slice(&kept)).map_or(0, |kept| kept.cost);
    OUTCOMES.insert(state, &key, &Kept { account, cost: before + cost, verdict: Bytes::new() }.to_bytes());
    account.charge(account.charged(state) + cost, state);
}

/// Removes verdicts that nobody can ask for any more.
pub(super) fn forget(now_s: u64, state: &mut State) {
    let end = now_s.saturating_sub(WINDOW_S).to_be_bytes();
    for _ in 0..REMOVALS_MAX {
        let Some(oldest) = OUTCOMES.range(state, ..&end[..]).next() else { break };
        let (key, kept) = (oldest.key().to_vec(), Kept::from_slice(&oldest.value()));
        let Kept { account, cost, .. } = kept.expect("only this module writes here");
        OUTCOMES.remove(state, &key);
        account.charge(account.charged(state) - cost, state);
    }
}
