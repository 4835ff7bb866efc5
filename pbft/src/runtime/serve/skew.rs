//! Decides when the log says that this machine's clock is wrong.

use std::time::Duration;

use crate::Instant;

/// A clock that is wrong by more is reported, and again whenever its offset has changed by more.
const OFFSET_MAX_MS: u64 = 1000;
/// After a pause or a burst, the messages that have waited make the other clocks seem late, until fresh ones arrive.
const LASTING: Duration = Duration::from_secs(5);

#[derive(Default)]
pub(super) struct Skew {
    since: Option<Instant>,
    reported_ms: Option<i64>,
}

impl Skew {
    /// Notes the clock's offset from the group's, and returns whether to report it.
    pub(super) fn note(&mut self, now: Instant, offset_ms: i64) -> bool {
        if offset_ms.unsigned_abs() <= OFFSET_MAX_MS {
            *self = Self::default();
            return false;
        }
        let is_news = now.since(*self.since.get_or_insert(now)) >= LASTING
            && self.reported_ms.is_none_or(|reported| reported.abs_diff(offset_ms) > OFFSET_MAX_MS);
        if is_news {
            self.reported_ms = Some(offset_ms);
        }
        is_news
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which one of these offsets, one for each second, is reported.
    fn reported(offsets_ms: &[&[i64]]) -> Vec<u64> {
        let (mut skew, offsets) = (Skew::default(), (0..).zip(offsets_ms.concat()));
        let reports =
            offsets.filter(|(second, ms)| skew.note(Instant(0) + Duration::from_secs(*second), *ms));
        reports.map(|(second, _)| second).collect()
    }

    #[test]
    fn only_an_offset_that_lasts_is_reported() {
        assert_eq!(reported(&[&[9000; 4], &[20], &[3000; 4], &[0]]), [0; 0]);
        assert_eq!(reported(&[&[-3000; 7], &[-3400, -60_000], &[0], &[2000; 6]]), [5, 8, 15]);
    }
}
