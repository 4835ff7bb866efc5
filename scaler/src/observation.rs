use std::num::NonZeroU32;

use crate::expected::Expected;
use crate::seconds::Seconds;

/// The state of a layer at one tick. This is the only input of a policy.
///
/// A *layer* is the queue of one function, and is scaled independently. A *pod* is the unit of scaling and
/// serves `slots_per_pod` requests at a time. [`pods_for`](Self::pods_for) converts a number of slots into
/// pods.
///
/// The sums (`arrivals` to `response_time`, `started`, `start_time`) cover the time since the last valid
/// sample. All other fields are the state at `now`. If you can't measure them all, use an [`Estimator`](crate::Estimator).
///
/// ```
/// use quorate_scaler::{Observation, Seconds};
///
/// let observation =
///     Observation { now: Seconds::new(7), arrivals: 9, waiting: 6, in_service: 2, ready: 2, ..Observation::default() };
/// assert_eq!(observation.current(), 2);
/// assert!(!observation.has_idle_pod());
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize))]
pub struct Observation {
    /// The time of this tick, from an origin that all leaders share. If a new leader counts from its own
    /// start, time goes backwards, which only restarts the keep-alive and the minute of changes.
    pub now: Seconds,
    /// Whether the sample is valid. Set it to false if sampling failed or the sample is older than three
    /// ticks. Then policies ignore the numbers of requests, and never reduce the number of pods. They still
    /// use the numbers of pods, which come from the cluster. If those are unknown, too, leave them 0, and
    /// only add pods but never remove any after this decision, because a policy that has just started has no
    /// former decision to keep.
    pub valid: bool,
    /// The number of requests that arrived at the layer.
    pub arrivals: u64,
    /// The number of answered requests.
    pub completions: u64,
    /// The number of requests that are waiting for a slot.
    pub waiting: u64,
    /// The waiting time of the first of them.
    pub oldest_wait: Seconds,
    /// The number of requests that ready pods are serving, without those of draining pods.
    pub in_service: u64,
    /// The number of pods that accept work.
    pub ready: u32,
    /// The number of pods that were ordered and are not ready, so that [`current`](Self::current) equals the
    /// last order. This includes pods that are being replaced. A new order has to count at once; otherwise
    /// the policy would repeat it.
    pub starting: u32,
    /// The number of pods that finish their requests and then stop. This includes pods that will do so
    /// because the last order was smaller.
    pub draining: u32,
    /// The number of requests that a pod serves at a time.
    pub slots_per_pod: NonZeroU32,
    /// The integral of the number of busy slots over time.
    pub busy_time: Seconds,
    /// The integral of the number of waiting and served requests over time.
    pub in_system_time: Seconds,
    /// The total service time of the answered requests. Zero says that it was not measured.
    pub service_time: Seconds,
    /// The total time from arrival to answer of the answered requests.
    pub response_time: Seconds,
    /// The number of pods that started their first request.
    pub started: u32,
    /// The total time from ordering these pods to their first requests. Policies learn the start delay from
    /// it.
    pub start_time: Seconds,
    /// The known future requests, if there are any.
    pub expected: Expected,
}

impl Observation {
    /// The number of pods that are ready or starting. Draining pods do not count, because they never accept
    /// work again.
    #[must_use]
    pub fn current(&self) -> u32 {
        self.ready.saturating_add(self.starting)
    }

    /// The smallest number of pods with at least this many slots; `u32::MAX` if there is none.
    #[must_use]
    pub fn pods_for(&self, slots: u64) -> u32 {
        u32::try_from(slots.div_ceil(u64::from(self.slots_per_pod.get()))).unwrap_or(u32::MAX)
    }

    /// The number of requests in service. Each draining pod counts as one request, because it would have
    /// stopped without any.
    pub(crate) fn in_service_with_draining(&self) -> u64 {
        self.in_service.saturating_add(self.draining.into())
    }

    /// Whether the requests in service would fit on one ready pod fewer.
    ///
    /// With one slot per pod, this means that a pod is idle. With more slots, it means that the free slots
    /// are worth one pod, even if the requests are spread over all pods.
    #[must_use]
    pub fn has_idle_pod(&self) -> bool {
        self.pods_for(self.in_service) < self.ready
    }
}

/// A valid sample of an empty layer without pods, and with one slot per pod.
impl Default for Observation {
    fn default() -> Self {
        Self {
            now: Seconds::ZERO,
            valid: true,
            arrivals: 0,
            completions: 0,
            waiting: 0,
            oldest_wait: Seconds::ZERO,
            in_service: 0,
            ready: 0,
            starting: 0,
            draining: 0,
            slots_per_pod: NonZeroU32::MIN,
            busy_time: Seconds::ZERO,
            in_system_time: Seconds::ZERO,
            service_time: Seconds::ZERO,
            response_time: Seconds::ZERO,
            started: 0,
            start_time: Seconds::ZERO,
            expected: Expected::default(),
        }
    }
}
