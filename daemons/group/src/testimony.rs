//! What a member signs about its archive. A client believes what f + 1 of the present members say, since one of them is correct.
//!
//! A proof by the hashes in the log would need all later entries, which most callers may not read.

use crate::{Base, Card, Head, Logged, text::as_base64};
use bytes::Bytes;
use quorate_formats::{encoded, encoding::Encoded, hex};
use quorate_pbft::crypto::{Identity, Signature};
use serde::{Deserialize, Serialize};

/// What a client asks. An answer stays true, so it does no harm to replay one.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Question {
    /// The [`Mark`] of the entry with this index.
    Entry(u64),
    /// The [`Finding`] for the call with this id among the entries before an index.
    Outcome { id: [u8; 32], before: u64 },
}

/// The log that ends with an entry, and the [digest](Logged::digest) of its call.
pub(crate) type Mark = (Head, Option<[u8; 32]>);

encoded! {
    pub(crate) enum Finding {
        /// The member has searched from this base on, or the whole log.
        Absent(base: Option<Base>) = 0,
        Logged(logged: Logged) = 1,
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Testimony {
    #[serde(with = "as_base64")]
    answer: Bytes,
    #[serde(with = "as_base64")]
    signature: Bytes,
}

impl Question {
    pub(crate) fn path(self) -> String {
        match self {
            Self::Entry(index) => format!("/v1/entry?index={index}"),
            Self::Outcome { id, before } => {
                format!("/v1/outcome?id={}&before={before}", hex::encode(&id))
            }
        }
    }

    fn statement(self, group: &[u8; 32], answer: &[u8]) -> Vec<u8> {
        [&b"quorate testimony 1\n"[..], group, &self.path().to_bytes(), answer].concat()
    }

    pub(crate) fn answered(self, answer: Bytes, replica: &Identity, group: &[u8; 32]) -> Testimony {
        Testimony { signature: replica.sign(&self.statement(group, &answer)).0, answer }
    }

    /// The answer, if this member has signed it.
    pub(crate) fn answer_in(self, testimony: Testimony, member: &Card, group: &[u8; 32]) -> Option<Bytes> {
        let (Testimony { answer, signature }, [replica, _]) = (testimony, member.keys());
        replica.verify(&self.statement(group, &answer), &Signature(signature)).is_ok().then_some(answer)
    }
}
