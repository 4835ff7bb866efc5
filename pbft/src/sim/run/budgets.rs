//! What a group may spend after the faults of a run have ended: bytes on its links, memory for their queues, and time
//! for a failover. The memory of the replicas themselves is checked throughout the run (`checker/memory`).

use std::time::Duration;

use super::{OWN_NAMES, Reason, Run};
use crate::group::{ClientId, Limits, ReplicaId};
use crate::replica::Replica;

/// The `runtime` drops messages beyond this.
const QUEUE_BYTES_MAX: u128 = 32 << 20;
/// The bytes of votes and other small messages on a link, for one operation.
const OVERHEAD_BYTES: u64 = 64 << 10;
/// How long a group gets to come to rest, in ticks.
const TICKS_MAX: u32 = 600;
/// The message delays of a failover: REQUEST, VOUCH, STATUS, VIEW-CHANGE, NEW-VIEW, REQUEST, three to agree, and REPLY.
const FAILOVER_DELAYS: u32 = 10;
/// A sync that takes this long hangs.
const HANGS: Duration = Duration::from_secs(3600);

impl Run {
    /// Checks the budgets, which hold for a group without faulty replicas.
    pub(super) fn check_budgets(&mut self, has_drills: bool) -> Result<(), Reason> {
        if self.good().count() < self.cluster.replica_ids().count() {
            return Ok(());
        }
        self.report.faults.add("checked budgets", 1);
        let queued = self.cluster.network.links.values().map(|link| link.queued_max).max().unwrap_or(0);
        assert!(queued <= QUEUE_BYTES_MAX, "memory budget: {queued} bytes waited for a link");
        // Orders and versions that were pending take effect.
        self.probe(0, 0, false)?;
        if let Some(rate) = self.cluster.network.rate {
            self.check_traffic(rate)?;
        }
        // These would be further faults: a build that halts at the next version, and a replica that has left its view alone.
        let is_mixed = self.cluster.nodes.iter().any(|node| node.versions != self.cluster.nodes[0].versions);
        if is_mixed || self.good().filter_map(|id| self.cluster.replica(id)).any(Replica::is_changing) {
            return self.check_failover();
        }
        if has_drills {
            self.drill()?;
        }
        if self.cluster.setup.seed % 4 < 2 { self.check_failover() } else { self.check_hung_disk() }
    }

    /// A large operation or result crosses each link at most twice.
    fn check_traffic(&mut self, rate: u32) -> Result<(), Reason> {
        let large = Limits::default().operation_bytes_max;
        for (size, result, is_read) in
            [(large, 0, false), (large, 0, true), (0, 4 * large, true), (0, 4 * large, false)]
        {
            self.cluster.take_traffic();
            self.probe(size, result, is_read)?;
            let (sent, bytes) = (self.cluster.take_traffic(), u64::from(size + result));
            assert!(
                sent <= 2 * bytes + OVERHEAD_BYTES,
                "traffic budget: {sent} bytes at {rate} a second for size={size} result={result} read={is_read}"
            );
        }
        Ok(())
    }

    /// A crashed primary gets no more than the longest view timeout, and the time until it counts as silent.
    fn check_failover(&mut self) -> Result<(), Reason> {
        let primary = self.primary();
        self.cluster.crash(primary);
        self.away.insert(primary);
        let pause = self.probe(0, 0, false)?;
        let (settings, client) = (&self.cluster.setup.settings, &self.cluster.setup.client_settings);
        let budget =
            settings.view_timeout_max + 2 * settings.status_idle + client.retry_max + 10 * self.tick();
        assert!(pause <= budget, "failover budget: no progress for {pause:?}");
        Ok(())
    }

    /// A primary whose disk hangs costs at most twice the time in which a client asks the backups and their timers expire,
    /// however large the operations before were.
    fn check_hung_disk(&mut self) -> Result<(), Reason> {
        if self.cluster.network.rate.is_none() {
            self.probe(Limits::default().operation_bytes_max, 0, false)?;
        }
        let primary = self.primary();
        self.cluster.set_disk(primary, (HANGS, HANGS));
        self.away.insert(primary);
        let budget = 2 * self.usual_failover();
        self.submit_probe(ClientId(0), 0, 0, false);
        self.wait(budget)?;
        let replicas = self.good().filter_map(|id| self.cluster.replica(id));
        let views: Vec<_> =
            replicas.map(|one| (one.view().0, one.is_changing(), one.view_change_reason())).collect();
        assert!(
            self.open() == 0,
            "failover budget: a primary whose disk hangs stays for over {budget:?}: {views:?}"
        );
        Ok(())
    }

    /// How long it takes to replace a primary that has crashed, and to respond.
    pub(super) fn usual_failover(&self) -> Duration {
        let replicas = self.good().filter_map(|id| self.cluster.replica(id));
        let timeout = replicas.map(Replica::view_timeout).max().expect("some are up");
        let delay = self.cluster.network.distance.0 + self.cluster.network.weather.delay_max;
        self.cluster.client(ClientId(0)).backoff(1) + timeout + FAILOVER_DELAYS * delay
    }

    /// The primary of the latest view.
    pub(super) fn primary(&self) -> ReplicaId {
        let replicas = self.good().filter_map(|id| self.cluster.replica(id));
        replicas.max_by_key(|replica| replica.view()).expect("all are up").primary()
    }

    /// Submits a quick operation.
    pub(super) fn submit_probe(&mut self, client: ClientId, size: u32, result: u32, is_read: bool) {
        self.submit_sized(client, OWN_NAMES + 4 * self.report.submitted, size, result, is_read);
    }

    /// Submits a quick operation, waits until the group is at rest, and returns how long the response took.
    pub(super) fn probe(&mut self, size: u32, result: u32, is_read: bool) -> Result<Duration, Reason> {
        self.submit_probe(ClientId(0), size, result, is_read);
        let mut took = Duration::ZERO;
        for _ in 0..TICKS_MAX {
            took += self.tick() * u32::from(self.open() > 0);
            self.upgrade();
            self.cluster.run_for(self.tick());
            self.collect()?;
            let is_idle = self.cluster.network.is_idle(self.cluster.now())
                && !self.cluster.has_late_messages(self.tick());
            if self.open() == 0 && self.is_converged() && is_idle {
                break;
            }
        }
        assert!(self.open() == 0, "liveness: an operation is not answered after all faults");
        Ok(took)
    }
}
