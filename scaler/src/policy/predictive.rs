mod burst_reserve;
mod filter_bank;
mod settings;
mod trend_persistence;

use self::burst_reserve::{BurstReserve, TickLoad};
use self::filter_bank::FilterBank;
use self::trend_persistence::TrendPersistence;
use super::Policy;
use super::conditions::Conditions;
use crate::decision::{Decision, Reason};
use crate::observation::Observation;
use crate::queueing::{Staffing, to_count};
use crate::seconds::Seconds;
use crate::window::{Peak, Recent};

pub use settings::PredictiveSettings;

/// The largest number of requests in a tick, so that sums over all ticks can't overflow.
const REQUESTS_MAX: u64 = 1 << 48;

/// The longest start delay in ticks that the forecast covers.
const DELAY_MAX: usize = 600;

/// The weight of the former service time in completions, for its recent value and for the lasting one. If a
/// service time is known within a few percent, its noise does not change the number of pods.
const RECENT_WEIGHT: f64 = 200.0;
const SERVICE_WEIGHT: f64 = 2000.0;

/// If the recent service time differs by this share, the service time has changed permanently.
const SERVICE_CHANGED: f64 = 0.25;

/// The weight of the former start delay in starts.
const START_WEIGHT: f64 = 3.0;

/// The learning rate for the variability of service times, and the largest effect of one tick.
const VARIABILITY_GAIN: f64 = 0.001;
const VARIABILITY_MAX: f64 = 9.0;

/// Backlogs up to this number of requests are left to the existing pods.
const BACKLOG_MIN: f64 = 2.0;

/// A slot is only removed if it would not be worth its cost even if a late request cost this many times as
/// much.
const KEPT_WORTH: f64 = 5.0;

/// The due times of expected work are estimates, so the policy uses their mean over half a start delay,
/// beginning after one start delay.
const EXPECTED_SPAN: f64 = 1.5;

/// The share of the announced but missing requests for which a tick still waits.
const OWED: f64 = 0.8;

/// The project's own policy. It forecasts the load at the time when a new pod would be ready, chooses the
/// number of pods for an objective of waiting times, and keeps reserve capacity that is worth its cost.
///
/// Let `Q` be the number of waiting requests, `R` the ready slots, `G` the starting slots, `y` the arrivals
/// of a tick, `d` the start delay, and `h` the start delay in ticks plus one:
///
/// 1. The policy measures the mean service time `S`, its variability `c²` and the start delay.
/// 2. A bank of filters follows the arrivals: levels with memories of two to eighty ticks, and trends with
///    memories of up to ten minutes. The filters with the best recent forecasts get the largest weights, and
///    each estimates its own uncertainty. A single spike is mostly ignored.
/// 3. The policy learns from the errors of former forecasts for `h` how this load continues when it rises or
///    falls, and corrects the forecast.
/// 4. The load `a` at `h` is a distribution. A late request costs as much as serving `worth` others. The
///    policy chooses the number of slots `n` with the lowest cost, which is `n` plus `worth` times the
///    requests that wait too long, `a·ErlangC(n, a)·exp(−2(n − a)·objective/(S·(1 + c²)))` (Allen and
///    Cunneen), averaged over the distribution. `a` is at most the present requests and those that arrive until `h`.
/// 5. Look-ahead: requests that are [expected](crate::Expected) at `h` are added to `a`. When they arrive,
///    they are subtracted from the arrivals from which the bank learns. Pods that will be needed for earlier
///    expected work are kept.
/// 6. Backlog: the requests that will be left when a new pod is ready (`Q` and new arrivals, minus `R·d/S`
///    and `G·d/(2S)`) have to be served within `T`. Requests that take longer than `h` keep their slots.
/// 7. Reserve: the policy remembers loads for which it had provided too few slots, and keeps as many slots in
///    reserve as are worth their cost at this frequency. It keeps more of them at the minutes of the half
///    hour at which such loads occurred before. For sudden bursts, only existing pods help.
/// 8. Hold: the policy removes slots only after they were not worth their cost for `H` ticks, with a `worth`
///    five times as high. Removing a single pod takes 90 ticks, and within this time the number falls at most
///    by a little more than half. (`LEAN` has no such limit; `STRICT` has only a long `H`.) If a tick is longer than
///    a second, these times are seconds.
///
/// Every constant is in [`PredictiveSettings`].
#[derive(Clone, Debug)]
pub struct Predictive {
    settings: PredictiveSettings,
    conditions: Conditions,
    state: PredictiveState,
}

/// The state of a [`Predictive`] between ticks.
#[derive(Clone, Debug, Default, PartialEq)]
#[cfg_attr(feature = "serde", derive(serde::Serialize, serde::Deserialize), serde(default))]
pub struct PredictiveState {
    /// Mean service time in seconds, its recent value, and its squared coefficient of variation.
    service: f64,
    recent_service: f64,
    variability: f64,
    /// Start delay in seconds.
    delay: f64,
    bank: FilterBank,
    course: TrendPersistence,
    /// The forecast loads and servers for ticks in the future.
    forecasts: Recent<(f64, u32)>,
    /// Expected requests of future ticks, and overdue ones that have not arrived.
    announced: Recent<f64>,
    owed: f64,
    /// The slots that the former arrivals would keep busy now, for observations that do not count the requests in service.
    occupied: f64,
    standing: BurstReserve,
    hold: Peak<u32>,
    calm: Peak<u32>,
    ticks: u64,
    /// The number of successive invalid samples.
    unseen: u32,
    /// The time of the last valid one.
    seen_at: Option<Seconds>,
    desired: u32,
}

/// The largest need so far, and its reason.
#[derive(Clone, Copy, Debug)]
struct Need {
    slots: u32,
    reason: Reason,
}

/// The needs at one tick.
#[derive(Clone, Copy, Debug)]
struct Outlook {
    need: Need,
    /// The slots that are not removed yet; at least the needed ones.
    kept: u32,
    /// The load at the horizon.
    load: f64,
}

impl Need {
    fn at_least(&mut self, slots: u32, reason: Reason) {
        if slots > self.slots {
            *self = Self { slots, reason };
        }
    }
}

impl Predictive {
    /// Creates a policy without any observations.
    #[must_use]
    pub fn new(settings: PredictiveSettings, conditions: &Conditions) -> Self {
        // Both values are divisors.
        let least = Seconds::from_micros(1);
        let conditions = Conditions {
            tick: conditions.tick.max(least),
            service_prior: conditions.service_prior.max(least),
            ..*conditions
        };
        let mut policy = Self { settings, conditions, state: PredictiveState::default() };
        policy.state.service = conditions.service_prior.as_f64();
        policy.state.recent_service = policy.state.service;
        policy.state.variability = 1.0;
        policy.state.delay = conditions.start_delay.as_f64();
        policy.state.standing = BurstReserve::new();
        policy.make_room();
        policy
    }

    /// The uncertainty of the filters' levels and slopes, for tests of their stability.
    #[must_use]
    pub fn covariances(&self) -> Vec<[[f64; 2]; 2]> {
        self.state.bank.covariances().to_vec()
    }

    /// The start delay in ticks, up to the longest forecast.
    fn delay_ticks(&self) -> f64 {
        (self.state.delay / self.conditions.tick.as_f64()).clamp(0.0, DELAY_MAX as f64)
    }

    fn horizon(&self) -> usize {
        to_count(self.delay_ticks().ceil()) as usize + 1
    }

    /// Durations are given in ticks of at most a second. A longer tick counts as so many of them.
    fn pace(&self) -> u32 {
        to_count(self.conditions.tick.as_f64()).max(1)
    }

    /// The length of the window that covers such a duration before this tick.
    fn window(&self, duration: usize) -> usize {
        (duration - 1).div_ceil(self.pace() as usize) + 1
    }

    fn hold_ticks(&self, delay_ticks: f64) -> usize {
        (to_count((self.settings.hold_delays * delay_ticks).ceil()) as usize)
            .max(self.window(self.settings.hold_ticks))
    }

    /// Allocates space for the longest start delay, which can change, and removes surplus data of a stored
    /// state.
    fn make_room(&mut self) {
        let longest = DELAY_MAX as f64;
        let (hold_ticks, calm_ticks) = (self.hold_ticks(longest), self.settings.calm_ticks);
        let state = &mut self.state;
        state.forecasts.fit(DELAY_MAX + 1);
        state.announced.fit(DELAY_MAX + 1);
        state.course.make_room(DELAY_MAX + 1);
        state.hold.fit(hold_ticks, |_| true);
        state.calm.fit(calm_ticks, |_| true);
    }

    /// Updates service times and start delays.
    fn learn_times(&mut self, observation: &Observation) {
        let state = &mut self.state;
        if observation.completions > 0 && observation.service_time > Seconds::ZERO {
            let completions = observation.completions as f64;
            let time = observation.service_time.as_f64();
            let error = time - completions * state.service;
            let spread = error * error / (completions * state.service * state.service);
            state.variability += VARIABILITY_GAIN * (spread.min(VARIABILITY_MAX) - state.variability);
            let learn = |service: &mut f64, weight: f64| {
                *service += completions / (completions + weight) * (time / completions - *service);
                *service = service.max(1e-6);
            };
            learn(&mut state.recent_service, RECENT_WEIGHT);
            learn(&mut state.service, SERVICE_WEIGHT);
            let changed = (state.recent_service / state.service - 1.0).abs() > SERVICE_CHANGED;
            if changed {
                state.service = state.recent_service;
            }
        }
        if observation.started > 0 {
            let started = f64::from(observation.started);
            let mean = observation.start_time.as_f64() / started;
            state.delay += started / (started + START_WEIGHT) * (mean - state.delay);
        }
    }

    fn predict(&mut self, observation: &Observation) -> Outlook {
        self.learn_times(observation);
        let PredictiveSettings { worth, standing: standing_worth, .. } = self.settings;
        let (horizon, delay_ticks) = (self.horizon(), self.delay_ticks());
        let (tick, pace) = (self.conditions.tick, self.pace());
        let (tick_s, slo) = (tick.as_f64(), self.conditions.wait_objective.as_f64());
        let state = &mut self.state;
        // After failed or late samples, the next valid one has the arrivals of the whole time, which are not a burst.
        let ticks = match state.seen_at.filter(|at| *at < observation.now) {
            Some(at) => (observation.now.saturating_sub(at).as_f64() / tick_s).round().max(1.0),
            None => f64::from(state.unseen.saturating_add(1)),
        };
        let arrivals = observation.arrivals.min(REQUESTS_MAX) as f64 / ticks;
        let service = state.service;
        let expected = observation.expected.per_second(state.delay, EXPECTED_SPAN * state.delay + tick_s);
        let due = state.announced.push(expected * tick_s, horizon).unwrap_or(0.0);
        state.owed = OWED * state.owed + due;
        let announced = state.owed.min(arrivals);
        state.owed -= announced;

        state.bank.observe(arrivals - announced);
        let (mut loads, rate) = state.bank.loads(horizon as f64, service / tick_s);
        let corrected = state.course.correct(arrivals - announced, rate, horizon);
        let correction = if rate > 0.0 { corrected / rate } else { 1.0 };
        let known = service * expected;
        // A rate takes a service time to build up its load. Until the horizon, each arrival adds one busy slot at most.
        state.occupied = state.occupied * (-tick_s / service).exp() + arrivals;
        let present = state.occupied.max(observation.waiting as f64 + observation.in_service as f64);
        let horizon_s = tick_s * horizon as f64;
        let reachable = |load: f64| load.min(present + load / service * horizon_s);
        for it in loads.iter_mut().filter(|it| it.weight > 0.0) {
            it.load = reachable(correction * it.load) + known;
        }
        let load = reachable(service / tick_s * corrected) + known;
        let wait = slo / service * 2.0 / (1.0 + state.variability);
        let [servers, kept] = Staffing::new(&loads, wait).cheapest([worth, KEPT_WORTH * worth]);

        // Until the first order is complete, the former number counts.
        let ready = observation.ready.saturating_mul(observation.slots_per_pod.get());
        state.standing.observe(&TickLoad {
            now: observation.now,
            requests: arrivals,
            pace,
            provided: state.forecasts.push((load, servers), horizon).map_or(ready, |(_, servers)| servers),
            served: tick_s / service,
            // A free slot accepts one request, however long its service takes.
            served_in_time: ((tick_s + slo) / service).max(1.0),
            delay_ticks,
        });
        let ahead = Seconds::from_micros(tick.as_micros().saturating_mul(horizon as u64));
        let then = observation.now.saturating_add(ahead);
        let standing = &state.standing;
        let recurring = standing.recurring(then, standing_worth);
        let ready = standing.always(standing_worth).max(recurring);
        // Reserve slots are kept until the recurring load for which they exist is over.
        let recurring_soon = standing.recurring_until(observation.now, then, standing_worth);
        let soon = service * observation.expected.per_second_most(state.delay);

        let mut need = Need { slots: servers, reason: Reason::Forecast };
        need.at_least(self.backlog(observation, self.state.bank.rate / tick_s, load), Reason::Backlog);
        if service > horizon_s {
            let outlasting = observation.in_service as f64 + BACKLOG_MIN.min(observation.waiting as f64);
            need.at_least(to_count(outlasting), Reason::Backlog);
        }
        let there = observation.current().saturating_mul(observation.slots_per_pod.get());
        need.at_least(to_count(ready.ceil()), Reason::Standing);
        need.at_least(to_count(recurring_soon.ceil()).min(there), Reason::Standing);
        need.at_least(to_count(soon.ceil()).min(there), Reason::Expected);
        Outlook { need, kept: kept.max(need.slots), load }
    }

    /// The slots that are needed to serve the remaining backlog in time when a new pod is ready.
    fn backlog(&self, observation: &Observation, rate: f64, load: f64) -> u32 {
        let (settings, state) = (&self.settings, &self.state);
        let (service, delay) = (state.service, state.delay);
        let slots = f64::from(observation.slots_per_pod.get());
        let (ready, starting) =
            (f64::from(observation.ready) * slots, f64::from(observation.starting) * slots);
        let expected = observation.expected.until(delay);
        let waiting = observation.waiting as f64;
        let coming = (rate * delay).max(expected);
        let left = waiting + coming - ready * delay / service - starting * delay / (2.0 * service);
        let left = left.clamp(0.0, settings.backlog_cap * (waiting + expected));
        if left <= BACKLOG_MIN {
            return 0;
        }
        let within = settings.backlog_seconds + settings.backlog_per_delay * delay;
        let one_each = observation.in_service as f64 + waiting + coming;
        to_count((load + (left * service / within).min(one_each)).ceil())
    }

    /// Delays the removal of pods. `kept` is at least the needed number.
    fn hold(&mut self, need: u32, kept: u32, observation: &Observation, decision: &mut Decision) {
        let current = observation.current();
        let (hold_ticks, calm_ticks) =
            (self.hold_ticks(self.delay_ticks()), self.window(self.settings.calm_ticks));
        let held = self.state.hold.push(kept, hold_ticks).min(current.max(need));
        let calm = self.state.calm.push(kept, calm_ticks);
        if held > need {
            decision.replace(held, Reason::Hold);
        }
        if held < current && current - held <= (current / self.settings.calm_share).max(1) {
            decision.replace(calm.clamp(held, current), Reason::SmallStep);
        }
        let floor = to_count((f64::from(calm) * self.settings.calm_floor).ceil()).min(current);
        if floor > decision.desired {
            decision.replace(floor, Reason::Hold);
        }
    }
}

impl Policy for Predictive {
    type State = PredictiveState;

    fn decide(&mut self, observation: &Observation) -> Decision {
        let mut decision = Decision::keep(observation, self.state.desired, self.conditions.tick);
        if observation.valid && self.state.ticks > 0 {
            let Outlook { need, kept, load } = self.predict(observation);
            decision.forecast = Some(load);
            let pods = observation.pods_for(need.slots.into());
            decision.replace(pods, need.reason);
            self.hold(pods, observation.pods_for(kept.into()), observation, &mut decision);
            decision.replace(decision.desired.max(self.conditions.pods_min), Reason::PodsMin);
        }
        self.state.unseen = if observation.valid { 0 } else { self.state.unseen.saturating_add(1) };
        self.state.seen_at = observation.valid.then_some(observation.now).or(self.state.seen_at);
        self.state.ticks = self.state.ticks.saturating_add(1);
        self.state.desired = decision.desired;
        decision
    }

    fn restore(&mut self, state: PredictiveState) {
        self.state = state;
        let conditions = self.conditions;
        let state = &mut self.state;
        let sound = |value: &mut f64, low: f64, prior: f64| {
            if !(value.is_finite() && *value >= low) {
                *value = prior;
            }
        };
        sound(&mut state.service, 1e-6, conditions.service_prior.as_f64());
        let service = state.service;
        sound(&mut state.recent_service, 1e-6, service);
        sound(&mut state.variability, 0.0, 1.0);
        sound(&mut state.occupied, 0.0, 0.0);
        sound(&mut state.delay, 0.0, conditions.start_delay.as_f64());
        let possible = |requests: f64| (0.0..=REQUESTS_MAX as f64).contains(&requests);
        if !(possible(state.owed) && state.announced.iter().all(possible)) {
            state.owed = 0.0;
            state.announced.clear();
        }
        state.bank.fit();
        state.standing.fit();
        self.make_room();
    }

    fn state(&self) -> PredictiveState {
        self.state.clone()
    }
}
