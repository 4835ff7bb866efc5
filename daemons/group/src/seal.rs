//! The proof that the history had gone no further than some point when the present members took over.
//!
//! Former members keep their keys, or lose them to a thief, and can sign receipts for ever. A seal refutes those that claim a
//! later point. Only the log refutes one that is backdated.

use crate::{Call, Verdict, text::as_base64};
use bytes::Bytes;
use quorate_formats::encoding::Encoded;
use quorate_pbft::{
    Configuration,
    receipt::{Receipt as Proof, Verifier},
};
use serde::{Deserialize, Serialize};

/// The most bytes of the call and the verdict of a seal, which every client stores.
const BYTES_MAX: usize = 4 << 10;

/// A read that the members have answered soon after a change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Seal {
    pub(crate) call: String,
    #[serde(with = "as_base64")]
    pub(crate) verdict: Bytes,
    #[serde(with = "as_base64")]
    pub(crate) proof: Bytes,
}

impl Seal {
    pub(crate) fn verdict(&self) -> Option<Verdict> {
        Verdict::from_bytes(self.verdict.clone())
    }

    /// Whether these members have executed it themselves. The verdict on a call that is no read may be a remembered one.
    pub(crate) fn is_of(&self, members: &Configuration, group: &[u8; 32]) -> bool {
        let is_signed = |proof: Proof| {
            proof.leaf.sequence > members.start
                && Verifier::default().verify(&proof, members, self.call.as_bytes(), &self.verdict).is_ok()
        };
        self.call.len() + self.verdict.len() <= BYTES_MAX
            && Call::parse(self.call.clone().into(), group).is_ok_and(|(call, ..)| call.request.is_read)
            && Proof::from_bytes(&self.proof).is_ok_and(is_signed)
    }
}
