use crate::observation::Observation;
use crate::seconds::Seconds;

/// The busy time of a layer and the total time of its slots since the last reset.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
pub(super) struct Usage {
    pub(super) busy_time: Seconds,
    pub(super) slot_time: Seconds,
    last_at: Option<Seconds>,
}

impl Usage {
    /// Adds a tick. Its ready and draining pods count for the time since the previous tick, or for the usual
    /// interval at the first one.
    pub(super) fn observe(&mut self, observation: &Observation, tick: Seconds) {
        let now = observation.now;
        let passed =
            self.last_at.replace(now).map_or(tick, |last_at| now.saturating_sub(last_at)).as_micros();
        let pods = u64::from(observation.ready.saturating_add(observation.draining));
        let slots = pods.saturating_mul(observation.slots_per_pod.get().into());
        self.slot_time = self.slot_time.saturating_add(Seconds::from_micros(slots.saturating_mul(passed)));
        self.busy_time = self.busy_time.saturating_add(observation.busy_time);
    }

    /// The share of busy time, if there were any slots.
    pub(super) fn utilisation(&self) -> Option<f64> {
        let share = self.busy_time.as_f64() / self.slot_time.as_f64();
        share.is_finite().then_some(share)
    }

    /// Resets the sums.
    pub(super) fn clear(&mut self) {
        (self.busy_time, self.slot_time) = (Seconds::ZERO, Seconds::ZERO);
    }
}
