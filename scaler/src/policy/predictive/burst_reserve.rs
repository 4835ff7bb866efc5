//! Reserve capacity for unpredictable load, either permanently or at recurring times.

use crate::seconds::Seconds;

/// The number of bins for each doubling of the load, and their total number: up to a million busy slots.
const BINS_PER_OCTAVE: f64 = 8.0;
const BINS: usize = 160;

/// The number of ticks after which the weight of a load has decayed to 1/e, and the minimum number of ticks
/// for averages, so that a burst in the first ticks of a layer has no permanent effect.
const MEMORY: f64 = 3000.0;
const TICKS_MIN: f64 = 60.0;

/// The largest number of successive ticks that count for one burst, because longer bursts contain no more
/// information about their frequency.
const BURST_TICKS: u32 = 16;

/// The number of ticks without a request after which there is no reserve.
const IDLE_TICKS: u32 = 300;

/// Many bursts recur at the same minute of each hour or half hour, because they are caused by timers.
const PHASE: Seconds = Seconds::new(30);
const PHASES: usize = 60;

/// The weight of a phase after half an hour.
const PHASE_KEPT: f64 = 0.7;

/// Statistics of unpredicted loads that would have made requests wait too long. If bursts end before a new
/// pod has started, only existing pods help. The frequency of the bursts determines how many pods are worth
/// their cost. Load that the forecast covers does not count, so predictable load creates no reserve.
#[derive(Clone, Debug, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
pub(super) struct BurstReserve {
    /// The number of ticks without enough slots, by the number of required slots, and the number of all
    /// ticks.
    bins: Vec<f64>,
    ticks: f64,
    phases: Vec<Phase>,
    phase: Option<usize>,
    /// The number of successive ticks without enough slots.
    burst: u32,
    /// The number of requests that would be waiting if there were only the forecast's slots.
    backlog: f64,
    /// The number of ticks since the last request.
    idle: u32,
}

/// The statistics of this phase of the last half hours.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
struct Phase {
    ticks: f64,
    /// The number of ticks without enough slots, and the sum of the required slots.
    lacked: f64,
    slots: f64,
}

/// The load of a tick and the capacity that was provided for it.
#[derive(Clone, Copy, Debug)]
pub(super) struct TickLoad {
    pub(super) now: Seconds,
    pub(super) requests: f64,
    /// For how many idle ticks it counts, if it is one.
    pub(super) pace: u32,
    /// The number of slots that the forecast requested.
    pub(super) provided: u32,
    /// The number of requests that a slot serves in a tick, and until the first of them has waited too long.
    pub(super) served: f64,
    pub(super) served_in_time: f64,
    /// The number of ticks from ordering a pod until it is ready.
    pub(super) delay_ticks: f64,
}

impl BurstReserve {
    pub(super) fn new() -> Self {
        Self { bins: vec![0.0; BINS], phases: vec![Phase::default(); PHASES], ..Self::default() }
    }

    /// Adds a tick.
    pub(super) fn observe(&mut self, arrived: &TickLoad) {
        let kept = 1.0 - 1.0 / MEMORY;
        for bin in &mut self.bins {
            *bin *= kept;
        }
        self.ticks = kept * self.ticks + 1.0;
        self.idle = if arrived.requests > 0.0 { 0 } else { self.idle.saturating_add(arrived.pace) };
        let phase = phase_of(arrived.now);
        let seen = &mut self.phases[phase];
        if self.phase.replace(phase) != Some(phase) {
            *seen = Phase {
                ticks: PHASE_KEPT * seen.ticks,
                lacked: PHASE_KEPT * seen.lacked,
                slots: PHASE_KEPT * seen.slots,
            };
        }
        seen.ticks += 1.0;
        let provided = f64::from(arrived.provided);
        // A burst of one tick can be served during the tick and the allowed waiting time. A longer burst
        // increases the backlog.
        let waiting = self.backlog + arrived.requests;
        let slots = (waiting / arrived.served_in_time).min(arrived.requests / arrived.served);
        let capacity = provided * arrived.served;
        self.backlog = (waiting - capacity).clamp(0.0, capacity * arrived.delay_ticks.max(2.0));
        if slots <= provided {
            self.burst = 0;
            return;
        }
        self.burst = self.burst.saturating_add(1);
        seen.lacked += 1.0;
        seen.slots += slots;
        if self.burst <= BURST_TICKS {
            let bin = (BINS_PER_OCTAVE * (1.0 + slots).log2()).round();
            #[expect(
                clippy::cast_possible_truncation,
                clippy::cast_sign_loss,
                reason = "clamped to the bins"
            )]
            let bin = bin.clamp(0.0, (BINS - 1) as f64) as usize;
            self.bins[bin] += 1.0;
        }
    }

    /// The permanent reserve of slots that is worth its cost, if a tick without a required slot costs as much
    /// as `worth` ticks of a slot; 0 for idle layers.
    pub(super) fn always(&self, worth: f64) -> f64 {
        if self.idle >= IDLE_TICKS {
            return 0.0;
        }
        let least = self.ticks.max(TICKS_MIN) / worth;
        let mut ticks = 0.0;
        let lacked = self.bins.iter().rposition(|bin| {
            ticks += bin;
            ticks > least
        });
        lacked.map_or(0.0, |bin| (bin as f64 / BINS_PER_OCTAVE).exp2() - 1.0)
    }

    /// The reserve for a future time, according to the load at the same minute of the previous half hours.
    pub(super) fn recurring(&self, at: Seconds, worth: f64) -> f64 {
        let then = &self.phases[phase_of(at)];
        let pays = self.idle < IDLE_TICKS && then.lacked * worth > then.ticks;
        if pays { then.slots / then.lacked } else { 0.0 }
    }

    /// The largest recurring reserve until a future time.
    pub(super) fn recurring_until(&self, now: Seconds, then: Seconds, worth: f64) -> f64 {
        let phases = then.saturating_sub(now).as_micros() / PHASE.as_micros();
        (0..=phases.min(PHASES as u64))
            .map(|phase| now.saturating_add(Seconds::from_micros(phase * PHASE.as_micros())))
            .chain([then])
            .map(|at| self.recurring(at, worth))
            .fold(0.0, f64::max)
    }

    /// Corrects invalid values, because a stored state is untrusted input.
    pub(super) fn fit(&mut self) {
        let sound = |value: f64| value.is_finite() && value >= 0.0;
        let whole = self.bins.len() == BINS && self.phases.len() == PHASES;
        let phases = self.phases.iter().all(|it| sound(it.ticks) && sound(it.lacked) && sound(it.slots));
        let bins = self.bins.iter().copied().all(sound);
        if !(whole && phases && bins && sound(self.ticks) && sound(self.backlog)) {
            *self = Self::new();
        }
    }
}

fn phase_of(at: Seconds) -> usize {
    usize::try_from(at.as_micros() / PHASE.as_micros() % PHASES as u64).unwrap_or(0)
}
