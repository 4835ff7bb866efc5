//! The records of the journal, from which a replica restarts after a crash, and their encoding.

use bytes::Bytes;

use crate::{
    crypto::Digest,
    group::{ClientId, Sequence, View},
    membership::Succession,
    message::{
        Batch, Certificate, NewView, Page, PrePrepare, Unverified, ViewChange,
        wire::{
            Malformed,
            fields::{Encoded, Field, Reader, Sink},
        },
    },
};

/// The position of a record in the journal. The first record has position 1; 0 means "before all records".
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct JournalPosition(pub u64);

impl JournalPosition {
    /// The next position.
    #[must_use]
    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }
}

/// A record of the journal. A record is durable only when all records before it are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// The primary proposed this batch, or a backup accepted it. The record contains every operation,
    /// including those that requests only name, and it confirms that all requests are authentic.
    PrePrepared(PrePrepare),
    /// The replica had a prepared certificate. This is the promise behind a COMMIT.
    Prepared {
        /// The certificate's view.
        view: View,
        /// The sequence number.
        sequence: Sequence,
        /// The batch's digest.
        digest: Digest,
    },
    /// The batch is committed-local and may be executed. This is not a promise; it saves asking others after
    /// a restart.
    Committed {
        /// The view in which it committed.
        view: View,
        /// The sequence number.
        sequence: Sequence,
        /// The batch's digest.
        digest: Digest,
    },
    /// Others committed this batch, so it may be executed. This is not a promise.
    Learned {
        /// The sequence number.
        sequence: Sequence,
        /// The batch.
        batch: Batch,
    },
    /// The state after this batch had this digest. This is the promise behind a CHECKPOINT: the replica can
    /// restore the state from the earlier records. With the digest zero, the record says instead that the batch's step
    /// of migration panicked.
    Checkpoint {
        /// The last batch in the state.
        sequence: Sequence,
        /// The digest of the whole replicated state.
        state: Digest,
    },
    /// 2f+1 replicas have this state. It is the low watermark.
    Stable(Certificate),
    /// This replica left all lower views. This is the promise behind a VIEW-CHANGE: not to vote in them any
    /// more, and not to make other statements about them.
    ViewChange(Unverified<ViewChange>),
    /// This replica entered the view. All batches that the NEW-VIEW adopted are pre-prepared here, as far as
    /// the replica has them.
    NewView(Unverified<NewView>),
    /// The next configuration is in force. Earlier records belong to the former one, and their promises are
    /// no longer binding.
    Succession(Box<Succession>),
    /// Clients that have to sign. This repeats older records that a copy of the state replaces.
    Marks {
        /// The clients that f+1 replicas marked.
        bound: Vec<ClientId>,
        /// The clients that this replica marked itself.
        suspected: Vec<ClientId>,
    },
    /// A copy of the whole state begins.
    SnapshotBegin {
        /// The last batch in the state.
        sequence: Sequence,
        /// The proofs that lead from the genesis to the current configuration.
        successions: Vec<Succession>,
    },
    /// A part of the copy, unless its pages are in a [`PageStore`](super::PageStore).
    SnapshotPages {
        /// Pages that are not empty.
        pages: Vec<Page>,
    },
    /// The copy is complete and certified. When this record is durable, the copy replaces all records before
    /// its beginning.
    SnapshotEnd(Certificate),
}

/// The approximate size of a [`Succession`].
const SUCCESSION_BYTES: u64 = 2048;

impl Record {
    /// The approximate size of the record in the journal, in bytes.
    pub(crate) fn weight(&self) -> u64 {
        64 + match self {
            Self::PrePrepared(pre_prepare) => pre_prepare.batch.weight() as u64,
            Self::Learned { batch, .. } => batch.weight() as u64,
            Self::ViewChange(message) => message.bytes.len() as u64,
            Self::NewView(message) => message.bytes.len() as u64,
            Self::Succession(_) => SUCCESSION_BYTES,
            Self::SnapshotBegin { successions, .. } => successions.len() as u64 * SUCCESSION_BYTES,
            Self::Marks { bound, suspected } => 4 * (bound.len() + suspected.len()) as u64,
            Self::SnapshotPages { pages } => pages.iter().map(|page| page.bytes.len() as u64 + 16).sum(),
            _ => 0,
        }
    }
}

/// A record is a message with one field, whose number tells its kind.
impl Encoded for Record {
    fn write(&self, out: &mut impl Sink) {
        fn put<T: Encoded>(kind: u8, content: T, out: &mut impl Sink) {
            Some(content).put(kind, out);
        }
        match self {
            Self::PrePrepared(PrePrepare { view, sequence, batch }) => {
                put(1, (*view, *sequence, batch.clone(), batch.beside()), out);
            }
            Self::Prepared { view, sequence, digest } => put(2, (*view, *sequence, *digest), out),
            Self::Committed { view, sequence, digest } => put(3, (*view, *sequence, *digest), out),
            Self::Checkpoint { sequence, state } => put(4, (*sequence, *state), out),
            Self::Stable(certificate) => put(5, certificate.clone(), out),
            Self::SnapshotBegin { sequence, successions } => put(6, (*sequence, successions.clone()), out),
            Self::SnapshotPages { pages } => put(7, (pages.clone(),), out),
            Self::SnapshotEnd(certificate) => put(8, certificate.clone(), out),
            Self::ViewChange(message) => put(9, message.clone(), out),
            Self::NewView(message) => put(10, message.clone(), out),
            Self::Learned { sequence, batch } => put(11, (*sequence, batch.clone(), batch.beside()), out),
            Self::Succession(succession) => put(12, Succession::clone(succession), out),
            Self::Marks { bound, suspected } => put(13, (bound.clone(), suspected.clone()), out),
        }
    }

    fn read(mut fields: Reader<'_>) -> Result<Self, Malformed> {
        let missing = Malformed::Missing { field: "record" };
        let Some((kind, value)) = fields.next()? else { return Err(missing) };
        let content = value.content("record", &fields)?;
        Ok(match kind {
            1 => {
                let (view, sequence, batch, operations) = Encoded::read(content)?;
                let batch = Batch::with_operations(batch, operations)?;
                Self::PrePrepared(PrePrepare { view, sequence, batch })
            }
            2 => {
                let (view, sequence, digest) = Encoded::read(content)?;
                Self::Prepared { view, sequence, digest }
            }
            3 => {
                let (view, sequence, digest) = Encoded::read(content)?;
                Self::Committed { view, sequence, digest }
            }
            4 => {
                let (sequence, state) = Encoded::read(content)?;
                Self::Checkpoint { sequence, state }
            }
            5 => Self::Stable(Encoded::read(content)?),
            6 => {
                let (sequence, successions) = Encoded::read(content)?;
                Self::SnapshotBegin { sequence, successions }
            }
            7 => {
                let (pages,) = Encoded::read(content)?;
                Self::SnapshotPages { pages }
            }
            8 => Self::SnapshotEnd(Encoded::read(content)?),
            9 => Self::ViewChange(Encoded::read(content)?),
            10 => Self::NewView(Encoded::read(content)?),
            11 => {
                let (sequence, batch, operations) = Encoded::read(content)?;
                Self::Learned { sequence, batch: Batch::with_operations(batch, operations)? }
            }
            12 => Self::Succession(Box::new(Encoded::read(content)?)),
            13 => {
                let (bound, suspected) = Encoded::read(content)?;
                Self::Marks { bound, suspected }
            }
            _ => return Err(missing),
        })
    }
}

/// Encodes a record.
pub fn encode_record(record: &Record) -> Bytes {
    record.encode()
}

/// Decodes the output of [`encode_record`].
///
/// # Errors
/// When the bytes are malformed.
pub fn decode_record(bytes: Bytes) -> Result<Record, Malformed> {
    Record::decode("record", &bytes)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::message::wire::tests::{
        certificate, clients, digest, encodings_stay_as_they_are, new_view, pages, pre_prepare, succession,
        view_change,
    };

    fn record() -> impl Strategy<Value = Record> {
        let signed = (certificate(), view_change(), new_view(), succession());
        let clients = (clients(), clients());
        (0..13, any::<u64>(), any::<u64>(), digest(), pre_prepare(), pages(), signed, clients).prop_map(
            |(
                kind,
                view,
                sequence,
                digest,
                pre_prepare,
                pages,
                (stable, view_change, new_view, succession),
                marks,
            )| {
                let (view, sequence, state) = (View(view), Sequence(sequence), digest);
                match kind {
                    0 => Record::PrePrepared(pre_prepare),
                    1 => Record::Prepared { view, sequence, digest },
                    2 => Record::Committed { view, sequence, digest },
                    3 => Record::Checkpoint { sequence, state },
                    4 => Record::Stable(stable),
                    8 => Record::ViewChange(view_change),
                    9 => Record::NewView(new_view),
                    10 => Record::Learned { sequence, batch: pre_prepare.batch },
                    11 => Record::Succession(succession.into()),
                    5 => Record::SnapshotBegin { sequence, successions: vec![succession] },
                    12 => Record::Marks { bound: marks.0, suspected: marks.1 },
                    6 => Record::SnapshotPages { pages },
                    _ => Record::SnapshotEnd(stable),
                }
            },
        )
    }

    proptest! {
        #[test]
        fn every_record_survives_the_journal(record in record()) {
            prop_assert_eq!(decode_record(encode_record(&record)), Ok(record));
        }
    }

    #[test]
    fn encodings_of_records_stay_as_they_are() {
        let some = record().prop_map(|record| {
            let meaning = format!("{record:?}");
            let what = meaning.split([' ', '(']).next().expect("a name");
            (format!("record:{what}"), encode_record(&record))
        });
        encodings_stay_as_they_are("journal/encodings.txt", some, |bytes| {
            let record = decode_record(bytes.clone()).expect("it is a record");
            (format!("{record:?}"), encode_record(&record))
        });
    }
}
