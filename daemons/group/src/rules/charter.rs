//! Where a group keeps its [`Charter`], and whom that admits.

use super::books::{CHARTER, seats};
use crate::{Base, Call, Callers, Charter};
use quorate_formats::encoding::Encoded;
use quorate_pbft::State;
use quorate_pods::state::Bare;

const CALLERS: &[u8] = b"callers";
const BASE: &[u8] = b"base";
const FORMER: &[u8] = b"former";

/// How many names of former members are kept, to tell a vote that comes late from one with a mistyped name.
const FORMER_MAX: usize = 64;

fn read<T: Encoded + Default>(key: &[u8], state: &State) -> T {
    CHARTER.get(state, key).and_then(|bytes| T::from_slice(&bytes)).unwrap_or_default()
}

pub(crate) fn charter(state: &State) -> Charter {
    Charter { callers: read(CALLERS, state), base: read(BASE, state), former: read(FORMER, state) }
}

pub(super) fn set_callers(callers: Option<Callers>, state: &mut State) {
    CHARTER.insert(state, CALLERS, &callers.to_bytes());
}

pub(super) fn set_base(base: Base, state: &mut State) {
    CHARTER.insert(state, BASE, &Some(base).to_bytes());
}

pub(super) fn add_former(names: &[String], state: &mut State) {
    let mut former = [names, &read::<Vec<String>>(FORMER, state)].concat();
    former.truncate(FORMER_MAX);
    CHARTER.insert(state, FORMER, &former.to_bytes());
}

/// Whether the key of a call may make it.
pub(super) fn admits(call: &Call, state: &State) -> bool {
    let Some(Callers { keys, prefix, public_reads }) = read(CALLERS, state) else { return true };
    if call.request.is_vote() {
        return seats(state).of_voter(&call.key).is_some();
    }
    let caller = call.key.thumbprint();
    call.request.is_status()
        || call.request.is_read && public_reads
        || keys.binary_search(&caller).is_ok()
        || prefix.is_some_and(|prefix| Bare::has((prefix + &caller).as_bytes(), state))
}
