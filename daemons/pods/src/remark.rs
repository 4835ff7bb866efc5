//! What a replica tells its worker about calls besides their result: what they have spent, and then their log.
//!
//! A remark is in no result, page or journal, and the worker takes it only if f+1 replicas have sent the same one.

use bytes::Bytes;
use quorate_formats::{encoded, encoding::Encoded, state::RULES_OF_MESSAGES};
use quorate_pbft::{Context, service::REMARK_BYTES_MAX};
use quorate_transport::proto::Usage;

/// Tells these remarks from the bare logs that replicas of earlier releases send. No text in UTF-8 has this byte.
const MARK: [u8; 2] = [0xff, 1];

encoded! {
    /// The calls of one operation.
    #[derive(Copy, Default)]
    pub(crate) struct Spent {
        /// The version of a function with state; otherwise 0.
        pub(crate) version: u32,
        calls: u32,
        errors: u32,
        pub(crate) fuel: u64,
        fuel_max: u64,
    }
}

impl Spent {
    /// No calls yet.
    pub(crate) fn by(version: u32) -> Self {
        Self { version, ..Self::default() }
    }

    /// The same with one more call.
    pub(crate) fn and(self, fuel: u64) -> Self {
        Self { calls: self.calls + 1, fuel: self.fuel + fuel, fuel_max: self.fuel_max.max(fuel), ..self }
    }

    /// Counts the error of a call whose outcome reaches no scheduler.
    pub(crate) fn failed_if(self, has_failed: bool) -> Self {
        Self { errors: self.errors + u32::from(has_failed), ..self }
    }

    /// The remark with this log, or with as much of its end as has room.
    pub(crate) fn remark(self, log: &[u8]) -> Bytes {
        let mut remark = Vec::with_capacity(size_of::<Self>() + log.len());
        (MARK, self).write(&mut remark);
        remark.extend_from_slice(&log[log.len().saturating_sub(REMARK_BYTES_MAX - remark.len())..]);
        remark.into()
    }

    /// The same in a group with state. Under earlier rules, its worker may have a release that expects a bare log.
    pub(crate) fn remark_in(self, context: &Context, log: Bytes) -> Bytes {
        if self.calls > 0 && context.version >= RULES_OF_MESSAGES { self.remark(&log) } else { log }
    }

    /// The two parts of a remark.
    pub(crate) fn split(remark: Bytes) -> (Self, Bytes) {
        let mut log = remark.clone();
        match <([u8; 2], Self)>::read(&mut log) {
            Some((MARK, spent)) => (spent, log),
            _ => (Self::default(), remark),
        }
    }
}

impl From<Spent> for Usage {
    fn from(Spent { calls, errors, fuel, fuel_max, .. }: Spent) -> Self {
        Self { calls: calls.into(), errors: errors.into(), fuel, fuel_max, ..Self::default() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_log_gives_up_its_beginning() {
        let (spent, log) = (Spent::by(3).and(7), [&vec![b'a'; REMARK_BYTES_MAX][..], b"end"].concat());
        let remark = spent.remark(&log);
        assert_eq!(remark.len(), REMARK_BYTES_MAX);
        let (read, rest) = Spent::split(remark);
        assert!(read == spent && log.ends_with(&rest));
        assert!(
            REMARK_BYTES_MAX - rest.len() <= 32,
            "the log of a round leaves this much room, and can't be cut"
        );
    }

    #[test]
    fn the_bare_log_of_an_earlier_release_stays_whole() {
        for log in ["", "short", "a log that is longer than the figures would be"] {
            assert_eq!(Spent::split(log.into()), (Spent::default(), log.into()));
        }
    }
}
