//! Asks the replicas for another version, or for a dry run of one, and drives its migration.

use super::{AGAIN, Failed, Keepers, UPGRADING, UPKEEP, progress::Progress};
use bytes::Bytes;
use quorate_formats::state::{
    Install, MODULE_PART_BYTES_MAX, Migrating, ModulePart, Order, RULES_OF_LINEAGE, RULES_OF_MESSAGES,
    RULES_OF_OUTCOMES, RULES_OF_STEPS, Release, Reply, STATE_BYTES_MAX,
    outbox::{MoreTerms, Terms},
};
use quorate_transport::{pod::FromPod, proto::failure::Kind};
use quorate_wasm::Rule;
use std::sync::{PoisonError, atomic::Ordering};
use tokio::time::{sleep, timeout};

/// The size of a part of a large module. Calls wait for one part at most.
const UPLOAD_BYTES: usize = 1 << 20;

/// A reply with the reason of a refusal.
type Explained = Result<(Reply, String), Failed>;

impl Keepers {
    /// Sends an order until the replicas have responded to it.
    async fn insist(&self, order: &Order) -> Explained {
        loop {
            match self.explained(order, false).await {
                end @ (Ok((
                    Reply::Done(_) | Reply::Refused(_) | Reply::Lineage(_) | Reply::Migrating(_),
                    _,
                ))
                | Err((Kind::Invalid, _))) => return end,
                _ => sleep(AGAIN).await,
            }
        }
    }

    /// Gives an order with a module, until its migration has ended. If the module is too large for one operation, its parts
    /// are uploaded first.
    pub(super) async fn with_module(
        &self,
        mut install: Install,
        order: impl Fn(Install) -> Order,
    ) -> Explained {
        let (is_large, release) = (install.module.len() > MODULE_PART_BYTES_MAX, install.release);
        let may_have_steps = release.rule >= Rule::Third.number();
        if may_have_steps && self.rules < RULES_OF_STEPS {
            return Ok((Reply::Invalid, UPGRADING.into()));
        }
        if !is_large && !may_have_steps {
            return self.insist(&order(install)).await;
        }
        let _spare = self.spare_side.lock().await;
        if is_large {
            let (module, whole) = (release.code.module, std::mem::take(&mut install.module));
            for (index, part) in (0..).zip(whole.chunks(UPLOAD_BYTES)) {
                self.insist(&Order::Upload(ModulePart { module, index, bytes: whole.slice_ref(part) }))
                    .await?;
            }
        }
        let mut reply = self.insist(&order(install.clone())).await;
        if let Ok((Reply::Migrating(_), _)) = reply {
            // The replicas have kept the module.
            reply = self.migrate(&order(Install { module: Bytes::new(), ..install }), release.version).await;
        }
        self.tidy().await;
        reply
    }

    /// Repeats an order until its migration has ended. Calls that only read are answered meanwhile.
    async fn migrate(&self, order: &Order, version: u32) -> Explained {
        let mut hold = Some(self.migrating.write().await);
        self.insist(&Order::Lineage).await?;
        self.opened.notify_one();
        let what = if matches!(order, Order::Try(_)) { "a dry run" } else { "a migration" };
        let mut progress = Progress::new(&self.bell, what, version);
        loop {
            let Migrating { steps, holds_writes } = match self.insist(order).await? {
                (Reply::Migrating(migrating), _) => migrating,
                (reply, why) => {
                    progress.end(&why);
                    return Ok((reply, why));
                }
            };
            if holds_writes != hold.is_some() {
                hold = if holds_writes { Some(self.migrating.write().await) } else { None };
            }
            progress.note(steps);
        }
    }

    /// Waits until the replicas may accept writes again.
    pub(super) async fn after_migration(&self) {
        if self.migrating.try_read().is_ok() {
            // Its worker or the client of its dry run is gone, unless it has ended just now.
            self.untidy.notify_one();
            sleep(AGAIN).await;
        }
        drop(self.migrating.read().await);
    }

    /// Asks the replicas to switch to this worker's version, and returns the reason of a refusal.
    async fn install(&self) -> Option<String> {
        let needs_terms = self.uses_outbox || !self.send_to.is_empty() || self.undoes_5xx;
        // A version that is deployed during an upgrade treats traps as the earlier ones do.
        let needs_more = self.more_terms != MoreTerms::default() && self.rules >= RULES_OF_OUTCOMES;
        if needs_terms && self.rules < RULES_OF_MESSAGES
            || self.more_terms.requests_at_once.is_some() && !needs_more
            || self.bytes_max.is_some() && self.rules < RULES_OF_LINEAGE
        {
            return Some(UPGRADING.into());
        }
        let order = |install| match self.bytes_max {
            limit if needs_terms || needs_more => {
                let (bytes_max, send_to) = (limit.unwrap_or(STATE_BYTES_MAX), self.send_to.clone());
                let terms = Terms { bytes_max, send_to, undoes_5xx: self.undoes_5xx };
                if needs_more {
                    Order::InstallWithMore((install, (terms, self.more_terms)))
                } else {
                    Order::InstallWith((install, terms))
                }
            }
            None => Order::Install(install),
            Some(limit) => Order::InstallWithin((install, limit)),
        };
        let reply = self.with_module(self.install.clone(), order).await;
        // The calls during a migration have taught the worker about the former module.
        self.paths.lock().unwrap_or_else(PoisonError::into_inner).clear();
        match reply {
            Ok((Reply::Done(_), _)) => None,
            Ok((_, why)) | Err((_, why)) => Some(why),
        }
    }

    /// Installs this worker's version if that is wanted, reports which one runs, and returns when the replicas have a state.
    pub(in crate::worker) async fn open(&self, send: impl Fn(&FromPod)) {
        let (mut refused, mut is_asked) = (None, false);
        loop {
            let status = match self.insist(&Order::Status).await {
                Ok((Reply::Done(status), _)) => status,
                _ => Default::default(),
            };
            let Release { version, code, .. } = self.install.release;
            // The settings of the same version can have changed in the configuration.
            let is_due = |runs: Release| self.switches || (runs.version, runs.code) == (version, code);
            if !is_asked && status.release.is_none_or(|runs| runs != self.install.release && is_due(runs)) {
                (refused, is_asked) = (self.install().await, true);
                continue;
            }
            if self.rules >= RULES_OF_LINEAGE {
                // This also waits until the replicas have agreed on the newest rules.
                let _ = self.insist(&Order::Lineage).await;
            }
            self.runs_own_version.store(status.release == Some(self.install.release), Ordering::Relaxed);
            if self.may_send() {
                self.claim().await;
            }
            let version = status.release.map_or(0, |runs| runs.version);
            send(&FromPod::Installed { version, refused: refused.clone(), is_waiting: status.is_waiting });
            if !status.is_waiting {
                if status.is_untidy {
                    self.untidy.notify_one();
                }
                return self.opened.notify_one();
            }
            // A restore of a former worker may still end.
            let _ = timeout(UPKEEP, self.untidy.notified()).await;
        }
    }
}
