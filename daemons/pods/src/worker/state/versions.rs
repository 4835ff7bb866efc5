//! Asks the replicas for another version, or for a dry run of one, and drives its migration.

use super::{
    AGAIN, Failed, Keepers, UPGRADING, UPKEEP,
    disks::{Room, Work},
    idle::Purpose,
    progress::Progress,
    wanted::Wanted,
};
use crate::program::here_and_now;
use bytes::Bytes;
use quorate_formats::state::{
    Install, MODULE_PART_BYTES_MAX, Migrating, ModulePart, Order, RULES_OF_LINEAGE, RULES_OF_OUTCOMES,
    RULES_OF_SALT, RULES_OF_STEPS, Reply, Status,
};
use quorate_transport::{pod::FromPod, proto::failure::Kind};
use quorate_wasm::Rule;
use std::sync::{Arc, PoisonError, atomic::Ordering};
use tokio::{
    sync::watch,
    time::{sleep, timeout},
};

/// The size of a part of a large module. Calls wait for one part at most.
const UPLOAD_BYTES: usize = 1 << 20;

const DISK_FULL: &str = "the disk has filled up during the migration; make room, and try again";

/// A reply with the reason of a refusal.
type Explained = Result<(Reply, String), Failed>;

/// Tells whether the worker was handed another version since some work has begun. Such work ends between two orders, because
/// one that was broken off could still be executed after a later one.
pub(super) struct Successor(pub(super) watch::Receiver<Arc<Wanted>>);

impl Successor {
    fn overtaken() -> Failed {
        (Kind::Unavailable, "another version was deployed meanwhile".into())
    }

    fn check(&self) -> Result<(), Failed> {
        if self.0.has_changed().unwrap_or(false) { Err(Self::overtaken()) } else { Ok(()) }
    }

    async fn arrival(&self) -> Failed {
        let _ = self.0.clone().changed().await;
        Self::overtaken()
    }
}

fn new_salt() -> Order {
    Order::Salt(here_and_now().seed)
}

/// Takes the module out of an order, and returns the orders that bring it in parts.
pub(super) fn uploads(install: &mut Install) -> Vec<Order> {
    let (module, whole) = (install.release.code.module, std::mem::take(&mut install.module));
    let parts = (0..).zip(whole.chunks(UPLOAD_BYTES));
    parts
        .map(|(index, part)| Order::Upload(ModulePart { module, index, bytes: whole.slice_ref(part) }))
        .collect()
}

impl Keepers {
    /// Sends an order until the replicas have responded to it. A backup holds it back like a call.
    async fn insist(&self, order: &Order) -> Explained {
        loop {
            let in_flight = self.admission().await;
            let replied = self.explained(order, false).await;
            drop(in_flight);
            match replied {
                end @ (Ok((
                    Reply::Done(_) | Reply::Refused(_) | Reply::Lineage(_) | Reply::Migrating(_),
                    _,
                ))
                | Err((Kind::Invalid, _))) => return end,
                _ => sleep(AGAIN).await,
            }
        }
    }

    /// Gives an order with a module, until its migration has ended or it has a successor. If the module is too large for one
    /// operation, its parts are uploaded first.
    pub(super) async fn with_module(
        &self,
        mut install: Install,
        order: impl Fn(Install) -> Order,
        successor: &Successor,
    ) -> Explained {
        let (is_large, release) = (install.module.len() > MODULE_PART_BYTES_MAX, install.release);
        let may_have_steps = release.rule >= Rule::Third.number();
        if may_have_steps && self.rules < RULES_OF_STEPS {
            return Ok((Reply::Invalid, UPGRADING.into()));
        }
        if !is_large && !may_have_steps {
            successor.check()?;
            return self.insist(&order(install)).await;
        }
        let _spare = tokio::select! {
            spare = self.spare_side.lock() => spare,
            overtaken = successor.arrival() => return Err(overtaken),
        };
        if is_large {
            for upload in uploads(&mut install) {
                successor.check()?;
                self.insist(&upload).await?;
            }
        }
        successor.check()?;
        let reply = self.insist(&order(install.clone())).await;
        let Ok((Reply::Migrating(begun), _)) = reply else {
            self.tidy().await;
            return reply;
        };
        // The replicas have kept the module.
        let order = order(Install { module: Bytes::new(), ..install });
        // One that a former worker has begun has its copy of the state.
        let uncopied = if begun.steps == 0 { self.status().await.bytes } else { 0 };
        let (room, work) = (self.disks.room(), Work { added: uncopied, copied: 0 });
        let reply = match room.admit(work, 0) {
            Ok(()) => self.migrate(&order, release.version, (successor, room)).await,
            Err(shortage) => Ok((Reply::Invalid, shortage.refusal("the migration", work))),
        };
        self.give_room_back().await;
        reply
    }

    /// Repeats an order until its migration has ended. Calls that only read are answered meanwhile.
    async fn migrate(&self, order: &Order, version: u32, (successor, room): (&Successor, Room)) -> Explained {
        let mut hold = Some(self.migrating.write().await);
        self.insist(&Order::Lineage).await?;
        self.opened.notify_one();
        let what = if matches!(order, Order::Try(_)) { "a dry run" } else { "a migration" };
        let mut progress = Progress::new(&self.bell, what, version);
        loop {
            successor.check()?;
            let replied = self.insist(order).await;
            if self.running.is_closed() && !matches!(replied, Ok((Reply::Done(_), _))) {
                // This worker is about to end. It may give the migration up for its last replies, which is no refusal.
                return std::future::pending().await;
            }
            let Migrating { steps, holds_writes } = match replied? {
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
            // The steps may add entries, and others write to the disk, too.
            if room.is_used_up() {
                progress.end(DISK_FULL);
                return Ok((Reply::Invalid, DISK_FULL.into()));
            }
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

    /// Asks the replicas to switch to a version, and returns the reason of a refusal.
    async fn install(&self, wanted: &Wanted, install: Install, successor: &Successor) -> Option<String> {
        let order = match wanted.order(self.rules) {
            Ok(order) => order,
            Err(why) => return Some(why.into()),
        };
        match self.with_module(install, order, successor).await {
            Ok((Reply::Done(_), _)) => {
                // The worker has learnt all this about the former version.
                self.paths.lock().unwrap_or_else(PoisonError::into_inner).clear();
                self.running.restart(None);
                self.switched.send_replace(());
                self.note_change();
                None
            }
            Ok((_, why)) | Err((_, why)) => Some(why),
        }
    }

    async fn status(&self) -> Status {
        match self.insist(&Order::Status).await {
            Ok((Reply::Done(status), _)) => status,
            _ => Status::default(),
        }
    }

    /// Offers the state a salt, unless this worker has. Returns whether the replicas have just responded to that.
    pub(super) async fn salt(&self) -> bool {
        if self.rules < RULES_OF_SALT || self.is_salted.load(Ordering::Relaxed) {
            return false;
        }
        let _in_flight = self.admission().await;
        let is_done = matches!(self.order(&new_salt(), false).await, Ok(Reply::Done(_)));
        self.is_salted.store(is_done, Ordering::Relaxed);
        is_done
    }

    /// Installs the latest version if that is due, reports which one runs, and returns when the replicas have a state.
    async fn switch(&self, latest: &mut watch::Receiver<Arc<Wanted>>, send: impl Fn(&FromPod)) {
        let wanted = Arc::clone(&latest.borrow_and_update());
        let (mut status, mut refused) = (self.status().await, None);
        // With earlier rules, a worker can send only with the variables that it was started with.
        let switches = (self.rules >= RULES_OF_OUTCOMES).then_some(wanted.settings.switches);
        let report = |status: &Status, refused, is_pending| {
            let (version, is_waiting) = (status.release.map_or(0, |runs| runs.version), status.is_waiting);
            send(&FromPod::Installed { version, refused, is_waiting, switches, is_pending });
        };
        if status.release.is_none() && self.rules >= RULES_OF_SALT {
            // No call of a new state draws numbers without it.
            self.is_salted.store(self.insist(&new_salt()).await.is_ok(), Ordering::Relaxed);
        }
        // The module is dropped here if the replicas have it.
        if let Some(install) = status.release.is_none_or(|runs| wanted.is_due(runs)).then_some(wanted.take())
        {
            if status.release.is_some() && switches.is_some() {
                report(&status, None, true);
            }
            refused = self.install(&wanted, install, &Successor(latest.clone())).await;
            status = self.status().await;
        }
        loop {
            // Either order gives the state a lineage.
            if !self.salt().await && self.rules >= RULES_OF_LINEAGE {
                // This also waits until the replicas have agreed on the newest rules.
                let _ = self.insist(&Order::Lineage).await;
            }
            wanted.note_running(status.release);
            if wanted.may_send() {
                self.claim().await;
            }
            report(&status, refused.clone(), false);
            if !status.is_waiting {
                if status.is_untidy {
                    self.untidy.notify_one();
                }
                return;
            }
            // A restore of a former worker may still end.
            let _ = timeout(UPKEEP, self.untidy.notified()).await;
            status = self.status().await;
        }
    }

    /// Switches to the version that this worker was started with, and then to each one that it is handed. Never returns.
    pub(in crate::worker) async fn follow_versions(&self, send: impl Fn(&FromPod)) {
        let mut latest = self.wanted.subscribe();
        self.switch(&mut latest, &send).await;
        self.opened.notify_one();
        while latest.changed().await.is_ok() {
            let _visit = self.activity.enter_to_call(Purpose::Use).await;
            // Calls go on, so the new version may send before the worker hears of the switch.
            self.claim().await;
            self.switch(&mut latest, &send).await;
        }
    }

    /// Takes another version, unless a later one has overtaken it.
    pub(super) fn hand_over(&self, wanted: Wanted) {
        self.wanted.send_if_modified(|known| {
            let is_later = wanted.settings.switches > known.settings.switches;
            if is_later {
                *known = Arc::new(wanted);
            }
            is_later
        });
    }

    /// Returns after a switch to another version since this receiver has last looked, or after a while. A former worker may have
    /// asked for one, too.
    pub(super) async fn await_switch(switched: &mut watch::Receiver<()>) {
        let _ = timeout(UPKEEP, switched.changed()).await;
    }
}
