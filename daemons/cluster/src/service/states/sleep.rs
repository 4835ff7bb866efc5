//! The facts and effects of sleep: when to ask a worker whether it is idle, who needs a sleeper, and when to look at one.
//!
//! A platform may have thousands of sleepers. So the service looks at only a few of them at a time, and at those whose alarm
//! is near.

use super::{Background, Finished, Observations, Stored};
use crate::service::{COMPARE, Cluster, ClusterError, TICK, members::reincarnate};
use quorate_config::Scaling;
use quorate_engines::clock::millis;
use quorate_formats::{
    encoding::Encoded,
    function::Function,
    state::{Lineage, Status},
};
use quorate_lifecycle::{Cause, Facts, Group, GroupId, Rest};
use quorate_records::set::{SetRecord, Sleep};
use quorate_transport::{
    calendar,
    proto::{CloseRequest, CloseResponse},
};
use std::{
    ops::Bound,
    sync::Arc,
    time::{Duration, Instant},
};

/// The shortest idle time. A set that has woken must stay until the call that has asked for it arrives.
const IDLE_MIN: Duration = Duration::from_secs(1);
/// After this much sleep, a set wakes so that its replicas read their journals.
const CHECK_EVERY_MS: u64 = 24 * 3_600_000;
/// The most sets that are awake only for their upkeep, and for how long one that does not finish it counts.
const UPKEEP_MAX: usize = 2;
const UPKEEP_TIME: Duration = Duration::from_secs(120);
/// The number of sleepers whose disks are compared with the store in each [`COMPARE`].
const LOOKS_MAX: usize = 32;

/// What the service knows about the sleep of one function.
#[derive(Default)]
pub(super) struct Slumber {
    /// Until when its worker is not asked whether it is idle.
    busy_until: Option<Instant>,
    is_closing: bool,
    /// What a closed worker has said, with its incarnation.
    closed: Option<(u64, Sleep)>,
    /// Whether somebody has asked for it since it began to fall asleep.
    is_wanted: bool,
    /// Since when it is awake only for its upkeep.
    upkeep: Option<Instant>,
    /// Its sleep, if nothing was left to do at the last look.
    resting: Option<Sleep>,
    /// Whether it sleeps during the pause of a backup, whose end nobody reports.
    is_paused: bool,
}

/// A worker's response about its sleep.
pub(in crate::service) struct Closing {
    group: GroupId,
    incarnation: u64,
    now_ms: u64,
    response: Option<CloseResponse>,
}

impl Background {
    pub(super) fn is_resting(&self) -> bool {
        self.slumber.resting.is_some()
    }

    /// It does not count as resting until a look has ended.
    pub(super) fn stir(&mut self) {
        self.slumber.resting = None;
    }

    pub(super) fn on_closing(&mut self, Closing { group, incarnation, now_ms, response }: Closing) {
        let again = response.as_ref().map_or(COMPARE, |response| Duration::from_millis(response.again_ms));
        let closed = response.and_then(|response| {
            let closed = response.closed?;
            let Status { changed_ms, bytes, answer_bytes, .. } = Status::from_bytes(closed.status)?;
            self.lineage = Some((group, Lineage::from_bytes(closed.lineage)?));
            Some(Sleep { since_ms: now_ms, alarm_ms: closed.alarm_ms, changed_ms, bytes, answer_bytes })
        });
        let slumber = &mut self.slumber;
        (slumber.is_closing, slumber.busy_until) = (false, Instant::now().checked_add(again.max(TICK)));
        slumber.is_wanted &= closed.is_some();
        slumber.closed = closed.map(|sleep| (incarnation, sleep));
    }
}

impl Observations {
    /// When a function has to be looked at because of its sleep.
    pub(in crate::service) fn next_look(&self, now: Instant) -> Option<Instant> {
        let slumbers = self.functions.values().map(|background| &background.slumber);
        slumbers.filter_map(|slumber| if slumber.is_paused { Some(now) } else { slumber.busy_until }).min()
    }
}

impl Cluster {
    /// Whether the set of a state sleeps when it is idle. A pod in Kubernetes may take longer to get its volume back than a
    /// request lasts.
    fn may_sleep(&self, function: Function) -> bool {
        let settings = self.config.functions.of(function);
        settings.sets_min == 0 && settings.scaling == Scaling::On && self.states.copies.state.is_some()
    }

    /// The latest alarm for which a set has to wake now.
    fn alarm_horizon_ms(&self) -> u64 {
        calendar::now_ms().saturating_add(millis(self.config.timeouts.pod_start + COMPARE))
    }

    /// Marks the functions that may be idle by now, and the sleepers whose alarm is near. This does not wait for a tick,
    /// which comes late while pods send many events.
    pub(super) fn touch_due(&mut self) {
        let (now, horizon_ms) = (Instant::now(), self.alarm_horizon_ms());
        for (name, Background { slumber, .. }) in &mut self.states.functions {
            let alarm_ms = slumber.resting.and_then(|sleep| sleep.alarm_ms);
            if slumber.busy_until.take_if(|until| *until <= now).is_some()
                || slumber.is_paused
                || alarm_ms.is_some_and(|at_ms| at_ms <= horizon_ms)
            {
                self.states.changed.insert(name.clone());
            }
        }
    }

    /// Marks the next few sleepers.
    pub(super) fn touch_sleepers(&mut self) {
        let Observations { functions, changed, last_sleeper, .. } = &mut self.states;
        let last = std::mem::take(last_sleeper);
        let later = functions.range::<str, _>((Bound::Excluded(&*last), Bound::Unbounded));
        let earlier = functions.range::<str, _>((Bound::Unbounded, Bound::Included(&*last)));
        for (name, _) in later.chain(earlier).filter(|(_, of)| of.is_resting()).take(LOOKS_MAX) {
            last_sleeper.clone_from(name);
            changed.insert(name.clone());
        }
    }

    /// Somebody needs the set of a state.
    pub(in crate::service) fn want(&mut self, function: Function) {
        let Some((name, _)) = function.version().filter(|_| function.keeps_state()) else { return };
        let is_asleep = self.keepers().any(|set| set.function == function && set.sleep.is_some());
        let slumber = &mut self.states.functions.entry(name).or_default().slumber;
        slumber.is_wanted |= is_asleep || slumber.is_closing || slumber.closed.is_some();
        slumber.upkeep = None;
        self.states.touch(function);
    }

    pub(super) fn rest_of(&self, stored: &Stored, set: &SetRecord) -> Rest {
        let slumber = &self.states.functions[&stored.name].slumber;
        let is_present = |incarnation| {
            self.states.running.get(&set.worker.pod) == Some(&(incarnation, false))
                && !self.states.due.contains_key(&set.worker.pod)
        };
        match slumber.closed {
            _ if set.sleep.is_some() => Rest::Asleep,
            Some((incarnation, _)) if is_present(incarnation) => Rest::Closed,
            _ if slumber.is_closing || slumber.busy_until.is_some() || !self.may_sleep(set.function) => {
                Rest::Awake
            }
            _ => Rest::Quiet,
        }
    }

    pub(super) fn is_check_due(&self, set: &SetRecord) -> bool {
        set.sleep
            .is_some_and(|sleep| self.engine.records().now_ms().abs_diff(sleep.since_ms) >= CHECK_EVERY_MS)
    }

    /// See [`Facts::is_needed`].
    pub(super) fn is_needed(&self, stored: &Stored, groups: &[Group]) -> bool {
        let sleep = groups.iter().find_map(|group| self.sets.get(&stored.set(group.id))?.sleep);
        self.states.functions[&stored.name].slumber.is_wanted
            || stored.function().is_some_and(|function| !self.may_sleep(function))
            || sleep.and_then(|sleep| sleep.alarm_ms).is_some_and(|at_ms| at_ms <= self.alarm_horizon_ms())
    }

    /// See [`Facts::has_room`].
    pub(super) fn has_room(&self) -> bool {
        let since = self.states.functions.values().filter_map(|background| background.slumber.upkeep);
        since.filter(|since| since.elapsed() < UPKEEP_TIME).count() < UPKEEP_MAX
    }

    /// The life cycle has nothing more to do with these facts.
    pub(super) fn note_rest(&mut self, stored: &Stored, facts: &Facts) {
        let resting = facts.keeper().filter(|keeper| keeper.is_at_rest());
        let resting = resting.and_then(|keeper| self.sets.get(&stored.set(keeper.id))?.sleep);
        let is_asleep = facts.keeper().is_some_and(|keeper| keeper.rest == Rest::Asleep);
        let slumber = &mut self.states.functions.entry(stored.name.clone()).or_default().slumber;
        (slumber.resting, slumber.is_paused) = (resting, is_asleep && facts.is_paused);
        // A closed worker has led to an action by now.
        slumber.closed = None;
        slumber.is_wanted &= is_asleep || slumber.is_closing;
    }

    pub(super) fn close(&mut self, stored: &Stored, group: GroupId) {
        let (name, set) = (stored.name.clone(), self.sets[&stored.set(group)].clone());
        let idle = self.config.functions.of(set.function).keep_alive.max(IDLE_MIN);
        let alarms_after_ms = self.alarm_horizon_ms().saturating_add(millis(IDLE_MIN));
        let slumber = &mut self.states.functions.entry(name.clone()).or_default().slumber;
        slumber.is_closing = true;
        let request =
            CloseRequest { idle_ms: millis(idle), was_not_wanted: slumber.upkeep.is_some(), alarms_after_ms };
        let (states, now_ms) = (Arc::clone(&self.states.copies.states), self.engine.records().now_ms());
        self.states.tasks.spawn(async move {
            let response = states.close(&set, request).await;
            let response = response
                .inspect_err(|status| {
                    tracing::debug!(set = set.name, why = status.message(), "a set stays awake")
                })
                .ok();
            (
                name,
                Finished::Closing(Closing { group, incarnation: set.worker.incarnation, now_ms, response }),
            )
        });
    }

    pub(super) async fn fall_asleep(&mut self, stored: &Stored, group: GroupId) -> Result<(), ClusterError> {
        let name = stored.set(group);
        let Some((_, sleep)) = self.states.functions[&stored.name].slumber.closed else { return Ok(()) };
        let members =
            Vec::from_iter(self.sets[&name].members().map(|one| (one.pod.clone(), one.incarnation)));
        // If the response to the write is lost, the members restart unless the record says that they sleep.
        self.states.due.extend(members.iter().map(|(pod, incarnation)| (pod.clone(), incarnation + 1)));
        self.update(&name, |set| {
            members.iter().for_each(|(pod, incarnation)| reincarnate(set, pod, *incarnation));
            for member in set.replicas.iter_mut().chain([&mut set.worker]) {
                (member.address, member.transport) = (None, None);
            }
            set.sleep = Some(sleep);
        })
        .await?;
        let slumber = &mut self.states.functions.entry(stored.name.clone()).or_default().slumber;
        (slumber.closed, slumber.upkeep, slumber.busy_until) = (None, None, None);
        tracing::info!(set = name, "an idle worker set sleeps");
        Ok(())
    }

    pub(super) async fn wake(
        &mut self,
        stored: &Stored,
        group: GroupId,
        cause: Cause,
    ) -> Result<(), ClusterError> {
        let name = stored.set(group);
        for member in self.sets[&name].members() {
            self.states.due.entry(member.pod.clone()).or_insert(member.incarnation);
        }
        self.update(&name, |set| set.sleep = None).await?;
        let upkeep = (cause == Cause::Upkeep).then(Instant::now);
        self.states.functions.entry(stored.name.clone()).or_default().slumber =
            Slumber { upkeep, ..Slumber::default() };
        tracing::info!(set = name, ?cause, "a worker set wakes");
        Ok(())
    }
}
