//! A member's signed statement that it has begun a journal. The others keep it, and so remind a member that has lost its disk.
//!
//! One correct member is enough for that, and a faulty one can't keep a new member from starting.

use crate::text::{as_base64, as_hex};
use bytes::Bytes;
use quorate_pbft::crypto::{Identity, PublicKey, Signature};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Debut {
    /// The key of the member's replica, as in its card.
    #[serde(with = "as_base64")]
    pub(crate) replica: Bytes,
    /// A random name for the journal.
    #[serde(with = "as_hex")]
    journal: [u8; 32],
    #[serde(with = "as_base64")]
    signature: Bytes,
}

fn statement(group: &[u8; 32], journal: &[u8; 32]) -> Vec<u8> {
    [&b"quorate debut 1\n"[..], group, journal].concat()
}

impl Debut {
    pub(crate) fn new(replica: &Identity, group: &[u8; 32], journal: [u8; 32]) -> Self {
        let signature = replica.sign(&statement(group, &journal)).0;
        Self { replica: replica.public_key().to_der(), journal, signature }
    }

    pub(crate) fn is_signed(&self, group: &[u8; 32]) -> bool {
        let (statement, signature) = (statement(group, &self.journal), Signature(self.signature.clone()));
        PublicKey::from_der(self.replica.clone()).is_ok_and(|key| key.verify(&statement, &signature).is_ok())
    }

    /// Whether both are about the same journal of the same member.
    pub(crate) fn repeats(&self, other: &Self) -> bool {
        (&self.replica, self.journal) == (&other.replica, other.journal)
    }
}
