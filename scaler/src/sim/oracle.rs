use super::workload::Workload;
use crate::seconds::Seconds;

const SECOND: u64 = 1_000_000;

/// The lengths of blocks with a constant number of pods, in seconds. The length with the cheapest plan is
/// used.
const BLOCKS_S: [u64; 8] = [1, 2, 3, 5, 10, 20, 30, 60];

/// The cost of a plan that knows every request in advance and lets none wait too long.
///
/// Each block has the smallest constant number of pods with which all requests that arrive in it start in
/// time, given the state at the end of the previous block. Level `j` of the plan is a pod that runs in all
/// blocks that need at least `j` pods. It costs the start delay at its first start, the cheaper of keeping it
/// and starting it again in each gap, and one mean service time at its end. One more block follows the trace
/// for the remaining requests, after which the plan ends.
///
/// This is an upper bound for the optimum. The total service time is a lower bound.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Oracle {
    plans: Vec<Plan>,
    /// The total service time in µs, and the number of requests.
    service_sum_us: u64,
    requests: u64,
}

/// The number of pods in each block.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Plan {
    block_s: u64,
    pods: Vec<u32>,
}

impl Oracle {
    /// Creates the plans for a workload, which apply to all start delays.
    #[must_use]
    pub fn new(workload: &Workload, slo: Seconds) -> Self {
        let plan = |&block_s| Plan::new(workload, slo.as_micros(), block_s);
        Self {
            plans: BLOCKS_S.iter().map(plan).collect(),
            service_sum_us: workload.service_sum_us(),
            requests: workload.requests(),
        }
    }

    /// The pod-seconds of the cheapest plan.
    #[must_use]
    pub fn cost(&self, start_delay: Seconds) -> f64 {
        let mean_service = self.service_sum_us as f64 / 1e6 / self.requests.max(1) as f64;
        let costs = self.plans.iter().map(|plan| plan.cost(start_delay.as_f64(), mean_service));
        costs.fold(f64::INFINITY, f64::min)
    }
}

impl Plan {
    fn new(workload: &Workload, slo: u64, block_s: u64) -> Self {
        let blocks = workload.seconds().div_ceil(block_s) + 1;
        let mut pods = Vec::new();
        let (mut state, mut trial) = (State::default(), State::default());
        for block in 0..blocks {
            let (start, end) = (block * block_s * SECOND, (block + 1) * block_s * SECOND);
            let mut fits = |count| {
                trial.clone_from(&state);
                trial.resize(count);
                trial.serve(workload, start, end, None, slo)
            };
            let mut count = pods.last().copied().unwrap_or(0);
            if fits(count) {
                while count > 0 && fits(count - 1) {
                    count -= 1;
                }
            } else {
                count += 1;
                while !fits(count) {
                    count += 1;
                }
            }
            state.resize(count);
            state.serve(workload, start, end, Some(end), slo);
            pods.push(count);
        }
        Self { block_s, pods }
    }

    fn cost(&self, start_delay: f64, mean_service: f64) -> f64 {
        let block_s = self.block_s as f64;
        let mut cost = 0.0;
        for level in 1..=self.pods.iter().copied().max().unwrap_or(0) {
            // The number of blocks since the level last ran.
            let mut gap = None;
            for pods in &self.pods {
                if *pods < level {
                    cost += if gap == Some(0) { mean_service } else { 0.0 };
                    gap = gap.map(|blocks| blocks + 1);
                    continue;
                }
                cost +=
                    block_s + gap.map_or(start_delay, |blocks| start_delay.min(f64::from(blocks) * block_s));
                gap = Some(0);
            }
        }
        cost
    }
}

/// The state of the pods at one time of a plan.
#[derive(Debug, Default)]
struct State {
    /// The completion times of the requests in service, latest first.
    ends: Vec<u64>,
    idle: u32,
    /// The number of pods to be removed: those that finish next.
    leaving: u32,
    /// The index of the first request that has not started.
    head: usize,
}

/// Reuses the allocation, because there is a copy for each attempt.
impl Clone for State {
    fn clone(&self) -> Self {
        let mut copy = Self::default();
        copy.clone_from(self);
        copy
    }

    fn clone_from(&mut self, other: &Self) {
        self.ends.clone_from(&other.ends);
        (self.idle, self.leaving, self.head) = (other.idle, other.leaving, other.head);
    }
}

impl State {
    fn count(&self) -> u32 {
        self.idle + u32::try_from(self.ends.len()).unwrap_or(u32::MAX) - self.leaving
    }

    /// Adds idle pods, or removes pods: first idle ones, then those that finish next.
    fn resize(&mut self, count: u32) {
        let current = self.count();
        self.idle += count.saturating_sub(current);
        let fewer = current.saturating_sub(count);
        let idle = fewer.min(self.idle);
        self.idle -= idle;
        self.leaving += fewer - idle;
    }

    /// Completes the next request in service, if it ends by this time.
    fn end_by(&mut self, at: u64) -> bool {
        if self.ends.last().is_none_or(|ends| *ends > at) {
            return false;
        }
        self.ends.pop();
        if self.leaving > 0 {
            self.leaving -= 1
        } else {
            self.idle += 1
        }
        true
    }

    /// Serves the requests that arrive before `end`, beginning at `start`. Returns whether all of them start
    /// in time. With `until`, only serves requests that start before that time.
    fn serve(&mut self, workload: &Workload, start: u64, end: u64, until: Option<u64>, slo: u64) -> bool {
        let mut clock = start;
        while let Some(&arrival) = workload.arrivals.get(self.head)
            && arrival < end
        {
            clock = clock.max(arrival);
            while self.end_by(clock) {}
            while self.idle == 0 {
                let Some(&ends) = self.ends.last() else { return false };
                if until.is_some_and(|until| ends >= until) {
                    return true;
                }
                clock = ends;
                self.end_by(clock);
            }
            if clock - arrival > slo {
                return false;
            }
            self.idle -= 1;
            let ends = clock + u64::from(workload.services[self.head]);
            self.head += 1;
            let place = self.ends.iter().rposition(|at| *at >= ends).map_or(0, |last| last + 1);
            self.ends.insert(place, ends);
        }
        while until.is_some_and(|until| self.end_by(until)) {}
        true
    }
}
