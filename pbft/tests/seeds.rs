//! Tests whole clusters under faults with random seeds.
//!
//! If a seed fails, the command for a replay and a shorter failing schedule are printed.
#![cfg(feature = "sim")]

use quorate_pbft::sim::run::{self, Report};
use quorate_pbft::sim::schedule::{Course, Scheme};

use crate::fixtures::seeds;

fn agree_and_lose_nothing(scheme: Scheme, seeds: std::ops::Range<u64>, operations: u64) -> Report {
    let mut sum = Report::default();
    for seed in seeds {
        match run::under(scheme, seed, operations) {
            Ok(report) => sum += report,
            Err(failed) => panic!("{}", failed.in_full()),
        }
    }
    println!("{sum:?}");
    sum
}

/// There are four tests, so that they can run in parallel.
fn agree_and_lose_nothing_under_faults(seeds: std::ops::Range<u64>) {
    let sum = agree_and_lose_nothing(Scheme::Faults, seeds, 25);
    assert!(sum.answered > 0 && sum.receipts > 0 && sum.views > 0, "the runs did nothing: {sum:?}");
    let kinds: Vec<_> = sum.faults.by_kind().map(|(kind, _)| kind).collect();
    let all = [
        "backups",
        "busy processors",
        "calm periods",
        "changes of size",
        "changes of the weather",
        "checked budgets",
        "clients that withhold operations",
        "clients with wrong MACs",
        "crashes",
        "cuts",
        "distant members",
        "drills",
        "duplicated messages",
        "early checkpoints",
        "flipped bits",
        "large operations",
        "liars",
        "lost disks",
        "lost messages",
        "new groups",
        "other builds",
        "pauses",
        "refreshed keys",
        "renewed replicas",
        "replaced clients",
        "replaced replicas",
        "replicas that stay away",
        "restarts",
        "restarts of clients",
        "reversible builds",
        "runs on real keys",
        "salvages",
        "skewed clocks",
        "slow disks",
        "slow links",
        "slow operations",
        "suspended machines",
        "torn writes",
        "wrong dates",
    ];
    assert_eq!(kinds, all, "the runs did what they are for");
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn clusters_under_faults_agree_and_lose_nothing_1() {
    agree_and_lose_nothing_under_faults(seeds(0..500));
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn clusters_under_faults_agree_and_lose_nothing_2() {
    agree_and_lose_nothing_under_faults(500..1000);
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn clusters_under_faults_agree_and_lose_nothing_3() {
    agree_and_lose_nothing_under_faults(1000..1500);
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn clusters_under_faults_agree_and_lose_nothing_4() {
    agree_and_lose_nothing_under_faults(1500..2000);
}

/// Uses fewer and longer runs, so that windows advance many times and journals are truncated.
#[test]
#[ignore = "slow: tests/all seeds"]
fn long_runs_agree_and_lose_nothing() {
    agree_and_lose_nothing(Scheme::Faults, 10_000..10_010, 1000);
    // A client loses a response, and is then cut off.
    for seed in [5_000_071, 6_000_054] {
        agree_and_lose_nothing(Scheme::Faults, seed..seed + 1, 400);
    }
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn fuzzed_runs_agree_and_lose_nothing() {
    let sum = agree_and_lose_nothing(Scheme::ByzzFuzz, 0..500, 25);
    let fuzzed =
        sum.faults.by_kind().find(|(kind, _)| *kind == "fuzzed messages").map_or(0, |(_, count)| count);
    assert!(fuzzed > 500, "a run has more than one message changed or lost: {sum:?}");
}

fn succeeds(course: &str) {
    let course: Course = course.parse().expect("it is a course");
    course.run().unwrap_or_else(|reason| panic!("{reason}\n{course}"));
}

/// Only one replica executed the operation that a client asks for, and the primary is down. Another replica
/// has lost the vouches for the request in a crash, or never received them.
#[test]
fn schedules_that_once_failed_succeed() {
    succeeds(include_str!("schedules/words_forgotten_in_a_crash.txt"));
    succeeds(include_str!("schedules/words_forgotten_by_a_laggard.txt"));
}

/// A faulty primary proposed a request to some replicas, which then crashed, and another batch got its place.
#[test]
fn a_request_that_was_proposed_before_a_crash_is_ordered_in_the_end() {
    succeeds(include_str!("schedules/proposed_before_a_crash.txt"));
}

/// Replicas restart while they write the state that their group begins with, and later.
#[test]
fn a_group_that_began_with_a_backup_can_restart() {
    succeeds(include_str!("schedules/restarts_after_a_backup.txt"));
}

/// One backup after the other executes more slowly than the rest, and misses the batches beyond its window.
#[test]
fn backups_whose_windows_open_late_keep_their_primary() {
    succeeds(include_str!("schedules/windows_that_open_late.txt"));
}

/// The client's quorum has a replica that skipped the operation by a state transfer, and one that it had spared.
#[test]
fn a_remark_arrives_although_the_answer_of_a_spared_replica_is_needed() {
    succeeds(include_str!("schedules/remark_of_a_spared_replica.txt"));
}

/// Two clocks were wrong when it made the batch. Its VOUCH was lost, and a liar sends none.
#[test]
fn a_correct_primary_is_replaced_if_its_batch_has_a_time_that_nobody_accepts() {
    succeeds(include_str!("schedules/proposed_with_a_wrong_time.txt"));
}

/// The requests of a burst wait for one another, while the primary has as many unfinished batches as it may.
#[test]
fn a_burst_after_a_quiet_time_does_not_depose_the_primary() {
    succeeds(include_str!("schedules/burst_after_a_quiet_time.txt"));
}

/// A replica wakes up, and follows the others through seven views before its disk reports anything.
#[test]
fn promises_of_former_views_do_not_pile_up() {
    succeeds(include_str!("schedules/views_during_one_sync.txt"));
}

/// The others go through many windows during one sync of a replica's disk. With an odd seed, it has a page store.
#[test]
fn transferred_states_do_not_pile_up() {
    let operations: String = (1..=200).map(|id| format!("submit c0 {id} size=0\nwait 1000000us\n")).collect();
    for seed in [1, 2] {
        succeeds(&format!(
            "group seed={seed} f=1 clients=1 keys=fast wire=no primaries=identity history=yes k=2 l=4 batch=1 \
             in-flight=2 snapshot=18471 view-timeout=75000us bundle=1\n\
             disk 2 210000000us..210000000us\n{operations}"
        ));
    }
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn members_can_be_replaced_with_real_keys() {
    succeeds(
        "group seed=1 f=1 clients=2 keys=real wire=yes primaries=seeded history=yes k=2 l=4 batch=8 in-flight=2 \
         snapshot=1000 view-timeout=250000us bundle=1\nsubmit c0 1 size=9\nreplace 1\nwait 900000us\n\
         submit c1 2 size=9 receipt\nrefresh\nlose 3\nwait 900000us\nbackup 1",
    );
}

#[test]
fn equal_seeds_have_equal_hashes() {
    for scheme in [Scheme::Faults, Scheme::ByzzFuzz] {
        for seed in 0..5 {
            let run = || run::under(scheme, seed, 25).expect("the run succeeds");
            assert_eq!(run(), run());
        }
    }
}

#[test]
fn a_parsed_schedule_has_the_same_run_as_its_seed() {
    for seed in 0..20 {
        let text = Course::draw(Scheme::Faults, seed, 25).to_string();
        let course: Course = text.parse().expect("it is a course");
        assert_eq!(
            course.run().expect("the schedule succeeds"),
            run::seed(seed, 25).expect("the seed succeeds")
        );
    }
}

#[test]
fn replay() {
    let number = |name| std::env::var(name).ok().and_then(|value| value.parse().ok());
    let (seed, operations) = (number("PBFT_SEED").unwrap_or(1), number("PBFT_OPERATIONS").unwrap_or(25));
    match run::seed(seed, operations) {
        Ok(report) => println!("seed {seed}: {report:?}"),
        Err(failed) => panic!("{}", failed.in_full()),
    }
}

/// The window of a slow backup opens twice within a status period, so the others repeat the batches that it has ignored only later.
#[test]
fn a_backup_whose_window_opens_late_does_not_blame_the_primary() {
    succeeds(include_str!("schedules/two_checkpoints_in_a_period.txt"));
}

/// The execution of these operations alone takes longer than a run may take after its last step.
#[test]
#[ignore = "slow: tests/all slow"]
fn a_schedule_waits_for_a_slow_group_as_long_as_it_answers() {
    let operations: String = (1..=1500).map(|id| format!("submit c0 {id} size=0\n")).collect();
    let waits = "wait 1000us\n".repeat(40);
    succeeds(&format!(
        "group seed=2 f=1 clients=1 keys=fast wire=no primaries=identity history=no k=7 l=28 batch=1 \
         in-flight=1 snapshot=16737 view-timeout=250000us bundle=1\n\
         work 1000000us\n{operations}{waits}"
    ));
}
