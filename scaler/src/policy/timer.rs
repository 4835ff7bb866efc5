use crate::seconds::Seconds;

/// A periodic action of policies that are called more often.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(transparent))]
pub(super) struct Timer {
    /// The last due time, or the time of the first call.
    last: Option<Seconds>,
}

impl Timer {
    /// Whether a period has passed. The first period begins with the first call. After a gap, the action is
    /// due once. If time goes backwards, a new period begins.
    pub(super) fn due(&mut self, now: Seconds, period: Seconds) -> bool {
        let Some(last) = self.last.filter(|last| *last <= now) else {
            self.last = Some(now);
            return false;
        };
        let passed = now.saturating_sub(last);
        if passed < period {
            return false;
        }
        // A slightly late tick does not make the period longer.
        let on_time = passed < period.saturating_add(period);
        self.last = Some(if on_time { last.saturating_add(period) } else { now });
        true
    }
}
