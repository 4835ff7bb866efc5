//! Runs the state machine against a model of store, pods and disks, in which a seed draws faults and commands.
//!
//! `world` has the model, `service` carries out actions and checks them, `pods` lets processes make progress, `events`
//! has what operators and accidents do, `repair` has hanging members and blind observers, and `recovery` gives groups their states.
//! `SEED=n` runs one seed and prints its steps.

mod events;
mod pods;
mod recovery;
mod repair;
mod service;
mod world;

use quorate_lifecycle::{
    Deployed, Facts, Group, Process, Rest, Stop,
    recovery::{File, Kept},
    repair::Finding,
};
use world::{Checked, Invariant, Mistakes, World, ensure};

const STEPS: usize = 1000;

/// Hides or changes a fact, which has the effect of a mistake in the rule that needs it.
type Mistake = fn(&mut Facts);

fn run(seed: u64, mistake: Mistake, is_shown: bool) -> Checked<World> {
    live(World::new(seed, mistake, is_shown))
}

fn live(mut world: World) -> Checked<World> {
    let calm = world.random.u32(8..60);
    for _ in 0..STEPS {
        match world.random.u32(..calm) {
            0 => world.disturb()?,
            1 => _ = world.probe()?,
            turn if turn % 2 == 0 => _ = world.act()?,
            _ => _ = world.let_pods_work(false)?,
        }
    }
    world.restore_sight();
    world.deploy();
    come_to_rest(&mut world)?;
    if let Some(stop) = world.store.record.stop {
        ensure(world.has_had_accident || stop == Stop::NoState, Invariant::Progress)?;
        world.abandon();
        come_to_rest(&mut world)?;
        world.restore()?;
        come_to_rest(&mut world)?;
    }
    // A sleep restarts all members, which would hide some mistakes.
    check_call(&mut world)?;
    check_sleep(&mut world)?;
    check_call(&mut world)?;
    Ok(world)
}

/// Makes a call, after which the keeper has to be whole.
fn check_call(world: &mut World) -> Checked {
    world.is_called = true;
    come_to_rest(world)?;
    ensure(!world.is_called && world.silence.is_over(), Invariant::Progress)?;
    let facts = world.facts();
    let (Some(group), Deployed::Stateful(wish)) = (facts.keeper(), facts.deployed) else {
        return Err(Invariant::Progress);
    };
    let is_whole =
        group.replicas.iter().all(|replica| replica.pod.process == Process::CaughtUp && !replica.has_lied);
    ensure(is_whole && [group.voters, group.replicas.len()] == [wish.replicas; 2], Invariant::Progress)?;
    ensure(
        facts.record.stop.is_none() && wish.next.is_none() && facts.groups.len() == 1,
        Invariant::Progress,
    )?;
    let is_outdated =
        group.worker.is_outdated || group.replicas.iter().any(|replica| replica.pod.is_outdated);
    ensure(!group.has_other_rules && !is_outdated, Invariant::Progress)?;
    ensure(world.agreed[&group.id].version == wish.current, Invariant::ReportedVersion)
}

/// Lets the keeper fall asleep.
fn check_sleep(world: &mut World) -> Checked {
    let is_at_rest = |world: &World| world.facts().keeper().is_some_and(Group::is_at_rest);
    for _ in 0..20 {
        if !is_at_rest(world) {
            world.fall_silent();
            come_to_rest(world)?;
        }
    }
    ensure(is_at_rest(world), Invariant::Progress)
}

fn come_to_rest(world: &mut World) -> Checked {
    for _ in 0..STEPS {
        if !world.act()? && !world.let_pods_work(true)? && !world.probe()? {
            return Ok(());
        }
    }
    Err(Invariant::Progress)
}

fn check_seeds(count: u64) {
    let chosen = std::env::var("SEED").ok().map(|seed| seed.parse().expect("SEED is a number"));
    let mut seen = std::collections::HashSet::new();
    for seed in chosen.map_or(0..count, |seed| seed..seed + 1) {
        let world = run(seed, |_| (), chosen.is_some())
            .unwrap_or_else(|broken| panic!("SEED={seed} breaks {broken:?}"));
        seen.extend(world.actions);
    }
    assert!(chosen.is_some() || seen.len() == 20, "the runs have needed only {} kinds of action", seen.len());
}

#[test]
fn the_invariants_hold() {
    check_seeds(2000);
}

#[test]
#[ignore = "slow: tests/all slow"]
fn a_hundred_thousand_seeds_keep_the_invariants() {
    check_seeds(100_000);
}

#[test]
fn a_copy_of_running_journals_is_old_after_a_minute() {
    let mut worlds = (0..100).filter_map(|seed| run(seed, |_| (), false).ok());
    let mut world = worlds.find(|world| world.facts().reads_journals).expect("one has folders");
    let copy = world.disks.clone();
    world.now_ms += 60_000;
    come_to_rest(&mut world).expect("it only stamps");
    world.power_off();
    world.disks = copy;
    come_to_rest(&mut world).expect("no replica starts");
    assert_eq!(world.store.record.stop, Some(Stop::OldJournals));
}

/// A world with folders whose group has fallen asleep.
fn sleeping_world() -> World {
    let mut worlds = (0..100).filter_map(|seed| run(seed, |_| (), false).ok());
    let mut world = worlds.find(|world| world.facts().reads_journals).expect("one has folders");
    while !world.facts().keeper().is_some_and(Group::is_at_rest) {
        world.fall_silent();
        come_to_rest(&mut world).expect("it falls asleep");
    }
    world
}

#[test]
fn a_sleeper_needs_no_write_when_time_passes_or_the_platform_restarts() {
    let mut world = sleeping_world();
    world.now_ms += 3_600_000;
    world.power_off();
    assert_eq!(world.act(), Ok(false));
}

#[test]
fn a_disk_that_is_lost_during_sleep_is_replaced_when_there_is_room() {
    let mut world = sleeping_world();
    let group = world.facts().keeper().expect("it sleeps").clone();
    world.disks.retain(|(id, index, _), _| (*id, *index) != (group.id, 0));
    let mut configuration_with = |is_crowded| {
        world.is_crowded = is_crowded;
        come_to_rest(&mut world).expect("one disk may be lost");
        world.store.group(group.id).configuration
    };
    assert_eq!([true, false].map(&mut configuration_with), [group.configuration, group.configuration + 1]);
}

#[test]
fn an_alarm_waits_for_room_and_a_call_does_not() {
    let mut world = sleeping_world();
    let mut rings_with = |is_crowded, is_called| {
        check_sleep(&mut world).expect("it falls asleep");
        (world.has_alarm, world.is_crowded, world.is_called) = (true, is_crowded, is_called);
        come_to_rest(&mut world).expect("nothing fails");
        !world.has_alarm
    };
    assert_eq!(
        [rings_with(true, false), rings_with(true, true), rings_with(false, false)],
        [false, true, true]
    );
}

#[test]
fn a_mistake_is_noticed_for_each_invariant() {
    use Invariant::*;
    fn replicas(facts: &mut Facts) -> impl Iterator<Item = &mut quorate_lifecycle::Replica> {
        facts.groups.iter_mut().flat_map(|group| &mut group.replicas)
    }
    fn count_starting_replicas(facts: &mut Facts) {
        let starting = replicas(facts).filter(|replica| replica.pod.process == Process::Starting);
        starting.for_each(|replica| replica.pod.process = Process::CaughtUp);
    }
    let mistakes: [(&str, Invariant, Mistake); 24] = [
        ("a retired worker is left running", OneGroup, |facts| {
            facts.groups.retain(|group| !group.is_retired)
        }),
        ("nobody looks for journals", NoForgottenVote, |facts| {
            replicas(facts).for_each(|it| it.disk.has_journal = true)
        }),
        ("stamps are not written", NoForgottenVote, |facts| facts.reads_journals = false),
        ("a newer stamp is accepted", NoForgottenVote, |facts| {
            facts.found.iter_mut().for_each(|it| (it.stamp, it.epoch) = (0, 0))
        }),
        ("an open reconfiguration is ignored", SafeChange, |facts| {
            facts.groups.iter_mut().for_each(|it| it.is_reconfiguring = false)
        }),
        ("a renewal does not wait", SafeChange, count_starting_replicas),
        ("unknown journals are ignored", NoEmptyState, |facts| facts.found.clear()),
        ("a stopped function recovers by itself", NoEmptyState, |facts| {
            if let (Deployed::Stateful(wish), Some(_)) = (&mut facts.deployed, facts.record.stop) {
                wish.abandoned = facts.record.next_number.checked_sub(1);
            }
        }),
        ("pruning does not wait", NoLostCopy, count_starting_replicas),
        ("an unreadable function counts as removed", NoLostCopy, |facts| {
            if facts.deployed == Deployed::Unreadable {
                facts.deployed = Deployed::Stateless;
            }
        }),
        ("a refused version counts as installed", ReportedVersion, |facts| {
            for group in &mut facts.groups {
                group.report.iter_mut().for_each(|report| report.version = group.version);
            }
        }),
        ("members with old rules keep running", SameRules, |facts| {
            facts.groups.iter_mut().for_each(|it| it.has_other_rules = false)
        }),
        ("an upgrade does not wait", SafeChange, |facts| {
            if facts.keeper().is_some_and(|group| group.worker.is_outdated && !group.is_renewal_due) {
                count_starting_replicas(facts);
            }
        }),
        ("new rules do not wait for the last replica", SameRules, |facts| {
            replicas(facts).take(1).for_each(|it| it.pod.is_outdated = false)
        }),
        ("a worker keeps its old program", Progress, |facts| {
            facts.groups.iter_mut().for_each(|it| it.worker.is_outdated = false)
        }),
        ("an upgrade ignores readiness", SafeChange, |facts| {
            replicas(facts).for_each(|it| it.is_unready = false)
        }),
        ("a group sleeps with an open worker", TrueSleep, |facts| {
            facts.groups.iter_mut().filter(|it| it.rest == Rest::Quiet).for_each(|it| it.rest = Rest::Closed)
        }),
        ("a sleeper's members start", TrueSleep, |facts| {
            facts.groups.iter_mut().filter(|it| it.rest == Rest::Asleep).for_each(|it| it.rest = Rest::Awake)
        }),
        ("sleepers wake without room", WithinRoom, |facts| facts.has_room |= !facts.record.is_backup),
        ("all states of a backup start at once", WithinRoom, |facts| {
            facts.has_room |= facts.record.is_backup
        }),
        ("all groups roll at once", WithinRoom, |facts| facts.may_roll = true),
        ("a call wakes nobody", Progress, |facts| facts.is_needed = false),
        ("a backup's pause never ends", Progress, |facts| facts.is_paused = true),
        ("a liar stays", Progress, |facts| replicas(facts).for_each(|it| it.has_lied = false)),
    ];
    for (what, invariant, mistake) in mistakes {
        assert!(
            (0..5000).any(|seed| run(seed, mistake, false).err() == Some(invariant)),
            "nothing notices that {what}"
        );
    }
}

#[test]
fn a_mistake_in_the_choice_of_a_state_is_noticed() {
    fn reverse_epochs(kept: &mut [Kept]) {
        for state in kept {
            if let Kept::Journals(_, (epoch, _)) = state {
                *epoch = u64::MAX - *epoch;
            }
        }
    }
    let mistakes: [(&str, Mistakes); 5] = [
        ("older journals win", (|kept| reverse_epochs(kept), |_| ())),
        ("damaged journals are skipped", (|kept| kept.retain(|it| !matches!(it, Kept::Damaged(..))), |_| ())),
        ("any file wins", (|_| (), |offers| offers.file = offers.file.and(Some(File::Final)))),
        ("any file is the function's", (|_| (), |offers| offers.kept.iter_mut().for_each(|it| it.id = None))),
        ("only calls are compared", (|_| (), |offers| offers.kept.iter_mut().for_each(|it| it.age.0 = 0))),
    ];
    for (what, recovery_mistakes) in mistakes {
        let run = |seed| live(World { recovery_mistakes, ..World::new(seed, |_| (), false) });
        assert!(
            (0..5000).any(|seed| run(seed).err() == Some(Invariant::LatestState)),
            "nothing notices that {what}"
        );
    }
}

#[test]
fn a_mistake_in_a_repair_is_noticed() {
    fn mistake_for(replicas: &mut [Finding], found: Finding, taken_for: Finding) {
        replicas.iter_mut().filter(|it| **it == found).for_each(|it| *it = taken_for);
    }
    let mistakes: [(&str, Invariant, repair::Mistake); 4] = [
        ("one observer's word is enough", Invariant::FairRepair, |_, replicas| {
            mistake_for(replicas, Finding::Silent, Finding::Failed)
        }),
        ("nobody waits for a successor", Invariant::FairRepair, |_, replicas| {
            mistake_for(replicas, Finding::Awaited, Finding::Absent)
        }),
        ("a blind service ends the worker", Invariant::FairRepair, |_, replicas| {
            mistake_for(replicas, Finding::Failed, Finding::Answers)
        }),
        ("a hanging worker stays", Invariant::Progress, |worker, _| *worker = Finding::Silent),
    ];
    for (what, invariant, repair_mistake) in mistakes {
        let run = |seed| live(World { repair_mistake, ..World::new(seed, |_| (), false) });
        assert!((0..5000).any(|seed| run(seed).err() == Some(invariant)), "nothing notices that {what}");
    }
}
