//! The budgets of a group under load. They take many events, so only some runs have them.

use std::time::Duration;

use super::{Reason, Run};
use crate::crypto::Principal;
use crate::group::{ClientId, Limits, ReplicaId};
use crate::message::Message;

/// The time between two operations, which is enough for an agreement.
const INTERVAL: Duration = Duration::from_millis(5);
/// How long the messages of the distant replica take.
const FAR: Duration = Duration::from_millis(50);
/// How long it is down, and how long it may take to vote again.
const DOWN: Duration = Duration::from_secs(1);
const RETURN: Duration = Duration::from_secs(5);
/// For how many usual failovers a primary may stay whose syncs each take twice as long as one.
const CRAWLING_FAILOVERS: u32 = 4;

impl Run {
    /// Checks these budgets, unless the group is too slow for the load.
    pub(super) fn drill(&mut self) -> Result<(), Reason> {
        let cluster = &self.cluster;
        let is_slow = cluster.network.rate.is_some() || !cluster.network.distance.0.is_zero();
        if is_slow || cluster.processing > INTERVAL / 100 {
            return Ok(());
        }
        self.report.faults.add("drills", 1);
        self.check_return()?;
        self.check_crawling_disk()
    }

    /// A replica in another region votes again after a restart, although the others never wait for it.
    fn check_return(&mut self) -> Result<(), Reason> {
        let primary = self.primary();
        let far = ReplicaId((primary.0 + 1) % self.cluster.nodes[primary.index()].configuration().n());
        for near in self.cluster.replica_ids().map(Principal::Replica) {
            self.cluster.slow(near, Principal::Replica(far), FAR);
            self.cluster.slow(Principal::Replica(far), near, FAR);
        }
        self.cluster.crash(far);
        self.load(DOWN)?;
        self.cluster.restart(far);
        let end = self.cluster.now() + RETURN;
        self.cluster.take_sent();
        while !self.has_just_voted(far) {
            assert!(
                self.cluster.now() < end,
                "return budget: a distant replica does not vote after {RETURN:?}"
            );
            self.load(4 * INTERVAL)?;
        }
        self.cluster.sent = None;
        self.cluster.mend();
        self.probe(0, 0, false).map(drop)
    }

    /// Whether a replica has sent a COMMIT since the last call, and has executed nearly as far.
    fn has_just_voted(&mut self, id: ReplicaId) -> bool {
        let executed = self.cluster.replica(id).expect("it was restarted").executed();
        let sent = self.cluster.take_sent();
        let mut own = sent.iter().filter(|sent| sent.from == Principal::Replica(id));
        own.any(|sent| matches!(sent.message, Message::Commit(commit) if commit.sequence <= executed))
    }

    /// A primary whose disk crawls is replaced, although a large operation is always under way.
    fn check_crawling_disk(&mut self) -> Result<(), Reason> {
        let primary = self.primary();
        let failover = self.usual_failover();
        self.cluster.set_disk(primary, (2 * failover, 2 * failover));
        let budget = CRAWLING_FAILOVERS * failover;
        let end = self.cluster.now() + budget;
        while self.primary() == primary {
            assert!(
                self.cluster.now() < end,
                "failover budget: a primary whose disk crawls stays for {budget:?}"
            );
            if self.open() == 0 {
                self.submit_probe(ClientId(0), Limits::default().operation_bytes_max, 0, false);
                self.submit_probe(ClientId(0), 0, 0, false);
            }
            self.wait(INTERVAL)?;
        }
        self.cluster.set_disk(primary, self.cluster.setup.sync);
        self.wait(2 * failover)?;
        self.probe(0, 0, false).map(drop)
    }

    /// Submits operations at a steady rate, as long as the client's window has room.
    fn load(&mut self, time: Duration) -> Result<(), Reason> {
        let end = self.cluster.now() + time;
        while self.cluster.now() < end {
            if self.hosts[0].backlog.is_empty() {
                self.submit_probe(ClientId(0), 0, 0, false);
            }
            self.wait(INTERVAL)?;
        }
        Ok(())
    }
}
