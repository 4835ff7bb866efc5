//! A replica in another region votes again after a restart, although the others never wait for it.

use quorate_pbft::{
    ReplicaId,
    message::Message,
    sim::{Ledger, Setup},
};

use super::{Load, MS, SECOND, replica};

/// Three replicas are in one region, and the fourth is 100 ms away. There are 500 calls a second on less than 100 KiB.
#[test]
#[ignore = "slow: tests/all slow"]
fn a_far_replica_votes_again_after_a_restart() {
    let (mut load, far) = (Load::new(Setup::new(1, 1), Ledger, &[]), ReplicaId(3));
    for near in (0..3).map(replica) {
        load.cluster.slow(near, replica(3), 50 * MS);
        load.cluster.slow(replica(3), near, 50 * MS);
    }
    // Returns the far replica's votes, and how often it has asked for the root of a state.
    let seconds = |load: &mut Load<Ledger>, seconds: u32| {
        let (mut votes, mut roots) = (0, 0);
        for _ in 0..500 * seconds {
            load.submit(0, 8);
            load.work(2 * MS);
            let sent = load.cluster.take_sent();
            let own = sent.iter().filter(|sent| (sent.from, sent.to) == (replica(3), replica(0)));
            votes += own.filter(|sent| matches!(sent.message, Message::Commit(_))).count();
            roots += sent
                .iter()
                .filter(|sent| matches!(&sent.message, Message::Fetch(it) if it.level == 9))
                .count();
        }
        (votes, roots)
    };
    load.cluster.run_for(5 * SECOND);
    load.cluster.crash(far);
    seconds(&mut load, 1);
    load.cluster.restart(far);
    seconds(&mut load, 4);
    let (votes, roots) = seconds(&mut load, 1);
    let condition = load.cluster.replica(far).unwrap().condition(load.cluster.now());
    assert!(votes > 400 && roots == 0, "{votes} votes for 500 batches, {roots} transfers begun, {condition}");
}
