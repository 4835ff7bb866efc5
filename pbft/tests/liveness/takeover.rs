//! A client believes f+1 replicas that another process has taken over its key.

use quorate_pbft::{
    ClientId, Incarnation,
    sim::{Ledger, Setup},
};

use super::{Load, SECOND, replica};
use crate::fixtures::CLIENT;

#[test]
fn one_replica_cannot_end_a_client() {
    let mut load = Load::new(Setup::new(1, 1), Ledger, &[]);
    load.cluster.restart_client(ClientId(0), Incarnation(9));
    load.ask(8);
    load.cluster.restart_client(ClientId(0), Incarnation(5));
    (1..4).for_each(|id| load.cluster.cut(replica(id), CLIENT));
    load.submit(0, 8);
    load.cluster.run_for(2 * SECOND);
    assert!(!load.cluster.client(ClientId(0)).is_superseded());
    load.cluster.mend();
    load.cluster.run_for(5 * SECOND);
    assert!(load.cluster.client(ClientId(0)).is_superseded());
}
