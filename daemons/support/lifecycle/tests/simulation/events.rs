//! What operators and accidents do. Each event can come between any two actions, so commands overlap.

use super::{
    pods::DUE,
    service::{forget_closing, pod},
    world::{Accidents, Checked, Store, World},
};
use quorate_lifecycle::{Backup, Deployed, Journal, Process, Rest, Stop, Wish};

impl World {
    pub(super) fn disturb(&mut self) -> Checked {
        let events: [(&str, u32, fn(&mut Self)); 23] = [
            ("deploy", 6, Self::deploy),
            ("remove", 1, Self::remove),
            ("resize", 1, Self::resize),
            ("recover", 4, |world| {
                if world.store.record.stop.is_some() || world.random.u32(..8) == 0 {
                    world.abandon();
                }
            }),
            ("restore", 5, |world| world.is_restore_asked = true),
            ("save", 3, Self::save),
            ("renew", 3, |world| world.store.groups.iter_mut().for_each(|group| group.is_renewal_due = true)),
            ("kill or lie", 4, Self::strike),
            ("hang", 2, Self::hang),
            ("cut observers off", 2, Self::blind),
            ("lose a disk", 3, Self::lose_disk),
            ("crash the service", 4, Self::crash),
            ("upgrade the service", 1, Self::upgrade),
            ("damage the function's record", 1, |world| world.is_unreadable = true),
            ("copy the stopped platform", 2, |world| {
                world.power_off();
                world.copies.push((world.store.clone(), world.disks.clone()));
            }),
            ("wait a minute", 2, |world| world.now_ms += 60_000),
            ("mix up files", 3, Self::mix_up),
            ("fall silent", 8, Self::fall_silent),
            ("call", 3, |world| world.is_called = true),
            ("an alarm is near", 2, |world| {
                (world.has_alarm, world.is_crowded) = (true, world.random.bool())
            }),
            ("sleep for a day", 1, |world| {
                world.store.groups.iter_mut().for_each(|group| group.is_check_due = true)
            }),
            ("pause for a backup", 1, |world| world.is_paused = true),
            ("crowd", 1, |world| world.is_crowded = true),
        ];
        let drawn = self.random.u32(..events.iter().map(|(_, weight, _)| weight).sum::<u32>());
        let mut lots = events.iter().flat_map(|event| (0..event.1).map(move |_| event));
        let (name, _, event) = lots.nth(drawn as usize).expect("it is below the sum");
        self.show((name, self.accidents));
        (self.is_unreadable, self.is_paused, self.is_crowded) = Default::default();
        event(self);
        if std::mem::take(&mut self.is_restore_asked) { self.restore() } else { Ok(()) }
    }

    pub(super) fn fall_silent(&mut self) {
        let awake = self.store.groups.iter_mut().filter(|group| group.rest == Rest::Awake);
        awake.for_each(|group| group.rest = Rest::Quiet);
    }

    /// Deploys a version, or rolls back.
    pub(super) fn deploy(&mut self) {
        (self.is_unreadable, self.is_paused, self.is_crowded) = Default::default();
        self.store.latest += 1;
        let latest = self.store.latest;
        let Deployed::Stateful(wish) = &mut self.store.deployed else {
            let wish = Wish {
                since: latest,
                current: latest,
                latest,
                is_used: true,
                replicas: 4,
                ..Wish::default()
            };
            self.store.deployed = Deployed::Stateful(wish);
            return;
        };
        wish.latest = latest;
        let version = if self.random.bool() { latest } else { self.random.u32(wish.since..latest) };
        match self.store.record.stop {
            None => wish.next = Some((version, self.random.bool())),
            Some(Stop::NoState) => (wish.current, wish.next) = (version, None),
            Some(_) => {}
        }
    }

    fn remove(&mut self) {
        if let Deployed::Stateful(_) = self.store.deployed {
            self.store.deployed = Deployed::Stateless;
            self.removed.extend(self.store.groups.iter().map(|group| group.id));
            self.used.clear();
        }
    }

    fn resize(&mut self) {
        if let Deployed::Stateful(wish) = &mut self.store.deployed {
            wish.replicas = 11 - wish.replicas;
        }
    }

    pub(super) fn abandon(&mut self) {
        if let Deployed::Stateful(wish) = &mut self.store.deployed
            && self.store.record.since == Some(wish.since)
        {
            wish.abandoned = self.store.record.next_number.checked_sub(1);
            self.store.may_succeed = wish.abandoned.is_some();
        }
    }

    pub(super) fn restore(&mut self) -> Checked {
        self.give_state(|_| true)
    }

    fn strike(&mut self) {
        let Some(group) = self.random.choice(&mut self.store.groups) else { return };
        let member = self.random.usize(..=group.replicas.len()).checked_sub(1);
        match member.filter(|_| self.random.u32(..4) == 0) {
            Some(index) => group.replicas[index].has_lied = true,
            None => pod(group, member).process = Process::Ended,
        }
    }

    fn lose_disk(&mut self) {
        if matches!(self.accidents, Accidents::Disks | Accidents::Volumes) {
            self.has_had_accident = true;
            for _ in 0..self.random.usize(1..4) {
                let key = self.random.choice(self.disks.keys().rev().take(7)).copied();
                self.detached = key.and_then(|key| self.disks.remove_entry(&key));
            }
        }
    }

    fn crash(&mut self) {
        (self.run, self.creating) = (self.run + 1, None);
        if self.backup == Backup::Restoring {
            self.backup = Backup::Present;
        }
        for group in &mut self.store.groups {
            (group.epoch, group.has_leftovers) = (None, group.configuration > 0);
            forget_closing(group);
        }
    }

    fn upgrade(&mut self) {
        self.crash();
        for group in &mut self.store.groups {
            (group.has_other_rules, group.can_roll) = (true, self.accidents == Accidents::Volumes);
            super::service::outdate(group);
            group.replicas.iter_mut().for_each(|replica| replica.is_unready = self.random.u8(..4) == 0);
            self.outdated.extend((0..group.replicas.len()).map(|index| (group.id, Some(index))));
        }
    }

    pub(super) fn power_off(&mut self) {
        self.crash();
        for group in &mut self.store.groups {
            (group.worker, group.report) = (DUE, None);
            for replica in &mut group.replicas {
                replica.pod = DUE;
                if replica.journal == Journal::Missing {
                    replica.journal = Journal::Begun;
                }
            }
        }
    }

    fn mix_up(&mut self) {
        if self.accidents == Accidents::Volumes {
            // A volume of a replica that had not voted yet may have been created anew.
            return self
                .detached
                .take()
                .into_iter()
                .for_each(|(key, folder)| _ = self.disks.entry(key).or_insert(folder));
        }
        self.power_off();
        let Some((store, disks)) = self.random.choice(&self.copies).cloned() else { return };
        self.has_had_accident |= self.accidents != Accidents::None;
        let way = self.random.u32(..6);
        self.show(way);
        match (self.accidents, way) {
            (Accidents::Disks, 0..2) => self.disks = disks,
            (Accidents::Disks, 2..5) => self.disks.extend(disks.into_iter().filter(|_| self.random.bool())),
            (Accidents::Disks, _) => {
                self.store.unreadable.extend(self.store.groups.pop().map(|group| group.id))
            }
            (Accidents::Store, 0) => self.store = Store::empty(),
            (Accidents::Store, 1..4) => self.store = store,
            (Accidents::Store, _) => self.start_on_backup(store, way == 4),
            (Accidents::Volumes | Accidents::None, _) => {}
        }
    }

    /// A backup has no groups. It is in a folder of its own, or was copied over the journals.
    fn start_on_backup(&mut self, mut store: Store, is_elsewhere: bool) {
        store.reserved.extend(store.groups.drain(..).map(|group| group.id));
        (store.record.is_backup, store.may_succeed) = (store.record.next_number > 0, true);
        (self.store, self.is_crowded) = (store, self.random.bool());
        self.backup = if self.random.u32(..4) == 0 { Backup::Unusable } else { Backup::Present };
        if is_elsewhere {
            self.disks.clear();
            self.copies.clear();
        }
    }
}
