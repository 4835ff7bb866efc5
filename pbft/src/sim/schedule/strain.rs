//! Adds slow links, large operations, long suspensions, bit rot, processor time and early checkpoints to a course, with random numbers of their own.

use std::time::Duration;

use super::{Course, Event, Random, Step};
use crate::group::{Limits, ReplicaId};

/// 10 Mbit/s.
const RATE_MIN: u32 = 1_250_000;

/// `spare` is a replica that may fail besides those that the course has made faulty.
pub(super) fn add(course: &mut Course, spare: Option<ReplicaId>) {
    let mut random = Random::new(course.terms.seed ^ 0x9b05_688c_2b3e_6c1f);
    if random.chance(200) {
        enlarge(course, &mut random);
        course.events.insert(0, Event::Rate(RATE_MIN << random.below(4).pow(2)));
    }
    if random.chance(50) {
        let time = Duration::from_millis(16_000 + random.below(30_000));
        let stops = (0..=3 * course.terms.f).map(ReplicaId).filter_map(|id| match random.below(4) {
            0 => None,
            1 => Some(Event::Pause(id, time)),
            _ => Some(Event::Suspend(id, time)),
        });
        let events = stops.chain([Event::Step(Step::Wait(time))]).collect();
        insert(course, events, &mut random);
    }
    let lost =
        course.events.iter().find_map(|event| if let Event::Lose(id) = event { Some(*id) } else { None });
    if let Some(replica) = spare.or(lost).filter(|_| course.terms.seed % 2 == 1) {
        (0..random.below(4)).for_each(|_| insert(course, vec![Event::Rot(replica)], &mut random));
    }
    if random.chance(330) {
        course.events.insert(0, Event::Processing(Duration::from_micros(5 << random.below(6))));
    }
    if random.chance(400) {
        hurry(course, &mut random);
    }
    course.events.push(Event::Budgets);
    if random.chance(50) {
        course.events.push(Event::Drills);
    }
}

/// Asks for a checkpoint after some waits. In some runs, a member does not allow early ones.
fn hurry(course: &mut Course, random: &mut Random) {
    let chance = 1000 >> random.below(4);
    for event in std::mem::take(&mut course.events) {
        let follows = matches!(event, Event::Step(Step::Wait(_))) && random.chance(chance);
        course.events.push(event);
        course.events.extend(follows.then_some(Event::Hurry));
    }
    if random.chance(200) {
        course.events.insert(0, Event::Reversible(ReplicaId(random.below_u32(3 * course.terms.f + 1))));
    }
}

/// Gives some operations and results sizes up to their limits. Each order of magnitude is about as likely as the others.
fn enlarge(course: &mut Course, random: &mut Random) {
    let limits = Limits::default();
    for event in &mut course.events {
        let (client, name, is_read) = match *event {
            Event::Step(Step::Submit { client, name, .. }) if random.chance(50) => (client, name, false),
            Event::Step(Step::Read { client, name }) if random.chance(300) => (client, name, true),
            _ => continue,
        };
        let (size, result) =
            (limits.operation_bytes_max >> random.below(4), limits.reply_bytes_max >> random.below(20));
        *event = Event::Large { client, name, size, result, is_read };
    }
}

/// Inserts events after a random wait that is not part of a calm period.
fn insert(course: &mut Course, events: Vec<Event>, random: &mut Random) {
    let later = course.events.iter().enumerate().rev().take_while(|(_, event)| **event != Event::Calm);
    let waits = later.filter(|(_, event)| matches!(event, Event::Step(Step::Wait(_))));
    let after = waits.min_by_key(|_| random.number()).map_or(course.events.len(), |(index, _)| index + 1);
    course.events.splice(after..after, events);
}
