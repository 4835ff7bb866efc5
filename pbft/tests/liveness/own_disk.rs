//! Backups do not count their own slow syncs against the primary, and a primary gains nothing from them.

use quorate_pbft::{
    ReplicaId,
    sim::{Adversary, Ledger, Setup},
};

use super::{Load, MS, SECOND};

/// Twenty times, the primary proposes a batch at once, and then one sync of each backup takes 600 ms.
#[test]
fn slow_syncs_of_the_backups_cost_no_view() {
    let (usual, long) = ((10 * MS, 10 * MS), (600 * MS, 600 * MS));
    let mut load = Load::new(Setup { sync: usual, ..Setup::new(1, 1) }, Ledger, &[(1, 8)]);
    for _ in 0..20 {
        load.work(200 * MS);
        (1..4).for_each(|id| load.cluster.set_disk(ReplicaId(id), long));
        load.work(100 * MS);
        (1..4).for_each(|id| load.cluster.set_disk(ReplicaId(id), usual));
        load.work(SECOND);
    }
    assert_eq!(load.view(), 0);
}

#[test]
fn a_primary_that_censors_a_client_is_replaced_while_it_keeps_the_backups_syncing() {
    let slow = (200 * MS, 200 * MS);
    let mut load = Load::new(Setup::new(1, 2), Ledger, &[(4, 8), (4, 8)]);
    (1..4).for_each(|id| load.cluster.set_disk(ReplicaId(id), slow));
    load.cluster.corrupt_as(ReplicaId(0), Adversary::Favouritism);

    for _ in 0..300 {
        load.work(100 * MS);

        if load.view() > 0 {
            break;
        }
    }
    let reasons: Vec<_> =
        (1..4).filter_map(|id| load.cluster.replica(ReplicaId(id))?.view_change_reason()).collect();
    assert!(load.view() > 0);
    assert!(reasons.iter().any(|(_, reason)| reason.contains("passed over a client")), "{reasons:?}");
}

#[test]
fn backups_whose_disks_hang_do_not_excuse_the_primary_for_ever() {
    let mut load = Load::new(Setup::new(1, 1), Ledger, &[(1, 8)]);
    load.work(100 * MS);
    (1..4).for_each(|id| load.cluster.set_disk(ReplicaId(id), (3600 * SECOND, 3600 * SECOND)));
    load.work(10 * SECOND);
    let reason = load.cluster.replica(ReplicaId(1)).unwrap().view_change_reason();
    assert!(reason.is_some_and(|(_, reason)| reason.contains("not been committed")), "{reason:?}");
}
