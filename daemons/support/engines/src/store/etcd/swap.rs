//! Compare-and-swap in etcd.

use super::{
    members::{Failure, Kind, Members, Repetition, TimeLimit},
    number, revision,
};
use crate::store::Revision;
use bytes::Bytes;
use etcd_client::{
    Client, Compare, CompareOp, Error, KeyValue, PutOptions, Txn, TxnOp, TxnOpResponse, TxnResponse,
};

/// The first answer must arrive within this fraction of the time limit. The rest is reserved for finding out
/// the result if the answer is lost.
const FIRST: u32 = 2;

/// A compare-and-swap.
pub(super) struct Swap {
    pub(super) key: String,
    pub(super) seen: Option<Revision>,
    pub(super) value: Option<Bytes>,
    /// 0: none.
    pub(super) lease: i64,
}

impl Swap {
    /// Executes the swap and returns its revision; `None` if the key does not have the expected revision.
    ///
    /// If an answer is lost, it is unknown whether the swap took effect. A simple retry would report a
    /// conflict with our own write, so the key's current state is examined:
    ///
    /// - If the key still has the expected revision, the swap is repeated: revisions only grow, so the first
    ///   request had no effect and can't have one later. This does not apply to keys that should not exist:
    ///   our first request may have created the key and another client removed it.
    /// - If the key has our lease and our value, the swap took effect: nobody else uses our lease.
    /// - In all other cases, the result stays unknown and the error is returned. Without a lease, another
    ///   client may have written the same value, and both would believe that they succeeded. Our write may
    ///   also have taken effect and been changed again.
    pub(super) async fn carry_out(&self, members: &Members) -> Result<Option<Revision>, Failure> {
        let all = members.limit();
        let first = TimeLimit { each: all.each / FIRST, ..all };
        let lost = match members.ask(first, Repetition::More, |client| self.swap(client)).await {
            Ok(answer) => return Ok(answer.succeeded().then(|| revision(answer.header()))),
            Err(failure) if failure.kind == Kind::Unknown => failure,
            Err(failure) => return Err(failure),
        };
        let looked = match self.seen {
            Some(_) => members.ask(all, Repetition::Same, |client| self.swap(client)).await,
            None => members.ask(all, Repetition::Same, |client| self.look(client)).await,
        };
        let Ok(answer) = looked else { return Err(lost) };
        if self.seen.is_some() && answer.succeeded() {
            return Ok(Some(revision(answer.header())));
        }
        match stands(&answer) {
            Some(kv) if self.is_ours(&kv) => Ok(Some(number(kv.mod_revision()))),
            _ => Err(lost),
        }
    }

    async fn swap(&self, mut client: Client) -> Result<TxnResponse, Error> {
        let seen = self.seen.map_or(0, |seen| i64::try_from(seen.0).unwrap_or(i64::MAX));
        let change = match &self.value {
            Some(value) => {
                let options = PutOptions::new().with_lease(self.lease);
                TxnOp::put(self.key.clone(), value.clone(), Some(options))
            }
            None => TxnOp::delete(self.key.clone(), None),
        };
        // A key that is not there has revision 0.
        let swap = Txn::new()
            .when([Compare::mod_revision(self.key.clone(), CompareOp::Equal, seen)])
            .and_then([change])
            .or_else([TxnOp::get(self.key.clone(), None)]);
        client.txn(swap).await
    }

    async fn look(&self, mut client: Client) -> Result<TxnResponse, Error> {
        client.txn(Txn::new().and_then([TxnOp::get(self.key.clone(), None)])).await
    }

    fn is_ours(&self, kv: &KeyValue) -> bool {
        self.lease != 0
            && kv.lease() == self.lease
            && self.value.as_deref() == Some(kv.value())
            && self.seen.is_none_or(|seen| number(kv.mod_revision()) > seen)
    }
}

/// The key's state at the time of the transaction.
fn stands(answer: &TxnResponse) -> Option<KeyValue> {
    answer.op_responses().iter().find_map(|answer| match answer {
        TxnOpResponse::Get(got) => got.kvs().first().cloned(),
        _ => None,
    })
}
