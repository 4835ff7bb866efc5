//! The actions of a replica, and why it ignores messages.

use crate::crypto::Principal;
use crate::evidence::Evidence;
use crate::journal::{JournalPosition, Record};
use crate::message::{Message, Unverified};

/// An action that the driver has to carry out for a replica.
///
/// Carry out actions in the order in which they come. Messages may overtake one another and may be lost, and
/// an [`Action::Append`] may be written later: a message that depends on a record is held back inside the
/// replica until [`Input::Durable`] reports the record as durable. So a driver can send at once and sync
/// whenever it likes. On slow links, it should let small messages pass those above 64 KiB, with a second connection for
/// example, because a primary whose messages wait for two seconds counts as silent.
///
/// [`Input::Durable`]: super::Input::Durable
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a message to a replica or client. The driver need not wait for the journal. Messages that are
    /// promises (PRE-PREPARE, PREPARE, COMMIT, CHECKPOINT, VIEW-CHANGE, NEW-VIEW) come out only after their
    /// records are durable. All others (REPLY, BUSY, SEAL, STATUS, FETCH, META-DATA, DATA, STABLE, WANT,
    /// BODY, VOUCH, DOUBT, a relayed REQUEST) promise nothing; a REPLY relies on 2f+1 replicas that have the
    /// batch on their disks.
    Send {
        /// The receiver.
        to: Principal,
        /// The message.
        message: Unverified<Message>,
    },
    /// Send a message to all other replicas, with the same rules as for [`Action::Send`].
    Broadcast {
        /// The message.
        message: Unverified<Message>,
    },
    /// Append a record to the journal, in the order of the positions, which have no gaps. Pass
    /// [`Input::Durable`](super::Input::Durable) when this record and all before it would survive a crash. One input and one sync can
    /// cover any number of records.
    Append {
        /// The position of the record.
        position: JournalPosition,
        /// The record.
        record: Record,
    },
    /// The journal may delete all records before this position. This is only a hint: newer records already
    /// replace the old ones, so the driver can delete them later or never.
    Truncate {
        /// The first position that is still needed.
        before: JournalPosition,
    },
    /// A replica broke the protocol. This is for the user to store and display; the protocol does not depend
    /// on it. Each kind of misbehaviour is reported only once for each replica.
    Evidence(Evidence),
}

/// Why a message was ignored. Some ignored messages are normal; a growing number indicates a problem.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Ignored {
    /// The MAC or signature was missing or wrong.
    Unproven,
    /// The sender may not send this message to this replica.
    NotForUs,
    /// It belongs to another view.
    WrongView,
    /// Its sequence number is outside the watermarks, because one of the two replicas lags.
    OutsideWindow,
    /// Its content was already known.
    Repeated,
    /// The agreed time of a batch is too far ahead of the replicas' clocks, or too far behind them.
    TimeAhead,
    /// A batch switches to a version of the service that too few replicas are known to support.
    VersionAhead,
    /// This replica can't check a request, and too few others vouch for it.
    Doubted,
    /// An unsigned request of a client that has to sign.
    Unsigned,
    /// A request exceeds the limits.
    Oversized,
    /// A request is outside its client's window.
    OutsideClientWindow,
    /// A request belongs to an incarnation that a higher one has ended.
    OldIncarnation,
    /// The sender has reached its rate limit.
    TooOften,
    /// A batch names operations that are missing.
    Incomplete,
    /// It requests data that this replica no longer has, or answers a request that is already done.
    Stale,
    /// This replica has halted ([`Misbehaviour::Split`](super::Misbehaviour::Split)).
    Halted,
    /// Only later versions know this kind of message.
    Unknown,
}

impl Ignored {
    /// Whether a message that is ignored for this reason is useless in any case. Other reasons are normal for
    /// a replica that lags, because it receives many messages that it can't use yet.
    pub(crate) fn is_waste(self) -> bool {
        match self {
            Self::Unproven
            | Self::Repeated
            | Self::Doubted
            | Self::Unsigned
            | Self::Oversized
            | Self::OutsideClientWindow
            | Self::OldIncarnation
            | Self::TooOften => true,
            Self::NotForUs
            | Self::WrongView
            | Self::OutsideWindow
            | Self::TimeAhead
            | Self::VersionAhead
            | Self::Incomplete
            | Self::Stale
            | Self::Halted
            | Self::Unknown => false,
        }
    }

    /// Every reason.
    pub const ALL: [Self; 17] = [
        Self::Unproven,
        Self::NotForUs,
        Self::WrongView,
        Self::OutsideWindow,
        Self::Repeated,
        Self::TimeAhead,
        Self::VersionAhead,
        Self::Doubted,
        Self::Unsigned,
        Self::Oversized,
        Self::OutsideClientWindow,
        Self::OldIncarnation,
        Self::TooOften,
        Self::Incomplete,
        Self::Stale,
        Self::Halted,
        Self::Unknown,
    ];
}
