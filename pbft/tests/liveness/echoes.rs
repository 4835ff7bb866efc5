//! The VOUCHes for a burst of requests come to an end.

use quorate_pbft::{
    ClientId,
    message::Message,
    sim::{Ledger, Setup},
};

use super::{Load, MS, SECOND, replica};
use crate::fixtures::CLIENT;

/// The VOUCHes of the other region arrive when a replica has forgotten its own for the same requests.
#[test]
fn a_group_in_two_regions_falls_silent_after_a_burst() {
    for (f, unreached) in [(1, 1), (1, 2), (2, 1)] {
        let mut load = Load::new(Setup::new(f, 1), Ledger, &[]);
        let pairs = (0..=3 * f).flat_map(|from| (0..=3 * f).map(move |to| (from, to)));
        for (from, to) in pairs.filter(|(from, to)| from % 2 != to % 2) {
            load.cluster.slow(replica(from), replica(to), 25 * MS);
        }
        (0..unreached).for_each(|id| load.cluster.cut(CLIENT, replica(id)));
        for _ in 0..60 {
            load.submit(0, 8);
            load.cluster.run_for(MS / 20);
        }
        load.cluster.take_sent();
        let [busy, idle] = [(); 2].map(|()| {
            load.work(SECOND);
            load.cluster.take_sent().iter().filter(|sent| matches!(sent.message, Message::Vouch(_))).count()
        });
        assert_eq!(load.cluster.client(ClientId(0)).in_flight(), 0);
        assert!(
            busy > 0 && idle == 0,
            "{busy} VOUCHes in the first second, {idle} in the next, with f = {f}"
        );
    }
}
