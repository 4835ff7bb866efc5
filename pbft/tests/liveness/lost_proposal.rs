//! A primary repeats lost batches before the backups give up on it, although they could still be in transit on a slow link.

use quorate_pbft::sim::{Ledger, Setup};

use super::{Load, MS, SECOND, replica};
use crate::fixtures::CLIENT;

/// 1,000 calls are in flight, and all that the machine of primary and client sends in 100 ms is lost.
#[test]
fn a_short_loss_under_large_batches_is_repaired_at_once() {
    let mut load = Load::new(Setup::new(1, 1), Ledger, &[(1000, 1000)]);
    load.work(20 * MS);
    for from in [CLIENT, replica(0)] {
        (1..4).for_each(|backup| load.cluster.cut(from, replica(backup)));
    }
    load.work(100 * MS);
    load.cluster.mend();
    let pause = load.ask(8);
    assert!(pause < SECOND && load.view() == 0, "a pause of {pause:?}, view {}", load.view());
}
