//! Tests replicas that are paused for a while, like a migrated virtual machine or a stopped process. After
//! the pause, they must vote again soon.
#![cfg(feature = "sim")]

use std::time::Duration;

use quorate_pbft::{
    ReplicaId,
    sim::{Cluster, Ledger, Setup},
};

use crate::fixtures::Busy;

fn loaded() -> Busy {
    let mut setup = Setup::new(1, 3);
    setup.configuration.limits.checkpoint_period = 16;
    setup.configuration.limits.window = 32;
    Busy::new(setup, 1)
}

impl Busy {
    /// Returns whether the group makes progress without `down`, which requires the votes of all others.
    fn needs_nobody_but(&mut self, down: ReplicaId) -> bool {
        self.cluster.crash(down);
        // This includes the time for a view change if the crashed replica was the primary.
        self.work(Duration::from_secs(2));
        let goes_on = self.work(Duration::from_secs(1)) > 0;
        self.cluster.restart(down);
        self.work(Duration::from_secs(1));
        goes_on
    }

    /// Returns whether all replicas are in the same view.
    fn is_together(&self) -> bool {
        let replicas = || self.cluster.replica_ids().filter_map(|id| self.cluster.replica(id));
        replicas().all(|replica| replica.view() == self.view() && !replica.is_changing())
    }
}

fn votes_after_a_pause(id: ReplicaId, pause: Duration) -> bool {
    votes_after(pause, |cluster| cluster.pause(id, pause), id)
}

fn votes_after(pause: Duration, stop: impl FnOnce(&mut Cluster<Ledger>), id: ReplicaId) -> bool {
    let mut group = loaded();
    group.work(Duration::from_millis(100));
    stop(&mut group.cluster);
    group.work(pause + Duration::from_secs(1));
    group.is_together() && group.needs_nobody_but(ReplicaId((id.0 + 1) % 4))
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn replicas_vote_again_after_a_pause() {
    for (id, pause) in [(0, 260), (1, 2_000), (2, 20), (3, 1_000)] {
        let (id, pause) = (ReplicaId(id), Duration::from_millis(pause));
        assert!(votes_after_a_pause(id, pause), "replica {id} after {pause:?}");
    }
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn replicas_vote_again_after_their_machine_was_suspended() {
    for id in [0, 3].map(ReplicaId) {
        let night = Duration::from_secs(12); // longer than `time_ahead_max`
        assert!(votes_after(night, |cluster| cluster.suspend(id, night), id), "replica {id}");
    }
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn all_replicas_vote_again_after_a_pause_of_any_length() {
    for id in (0..4).map(ReplicaId) {
        for pause in [20, 200, 260, 400, 1_000, 2_000, 9_000, 30_000].map(Duration::from_millis) {
            assert!(votes_after_a_pause(id, pause), "replica {id} after {pause:?}");
        }
    }
}

#[test]
#[ignore = "slow: tests/all seeds"]
fn replicas_vote_again_after_they_were_paused_in_turn() {
    let mut group = loaded();
    for round in 0..12 {
        let id = ReplicaId(round * 3 % 4);
        group.cluster.pause(id, Duration::from_millis(300 * u64::from(round % 5 + 1)));
        group.work(Duration::from_secs(3));
        assert!(group.is_together(), "round {round}, replica {id}");
    }
    for id in (0..4).map(ReplicaId) {
        assert!(group.needs_nobody_but(id), "without replica {id}");
    }
}
