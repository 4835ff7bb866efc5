//! One lane with couriers that stall, repeat themselves and crash, and with an operator who restores, replaces and drops.

use super::*;
use fastrand::Rng;
use std::collections::{BTreeMap, BTreeSet};

const SEEDS: u64 = 60;
const STEPS: usize = 120;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Accident {
    RestoreSender,
    RestoreReceiver,
    ReplaceReceiver,
    ImportReceiver,
    Drop,
    StartOnBackup,
}
use Accident::{Drop, ImportReceiver, ReplaceReceiver, RestoreReceiver, RestoreSender, StartOnBackup};

/// What a courier is carrying.
#[derive(Clone)]
enum Carried {
    Batch(Batch),
    News(Settlement),
}

struct World {
    shop: Replica,
    stock: Replica,
    carried: Vec<Carried>,
    /// Both states at some moments, and the messages that the sender had sent by then.
    saved: Vec<(Vec<u8>, Vec<u8>, Vec<String>)>,
    sent: Vec<String>,
    /// The messages that have a time, and so no place among the others.
    delayed: BTreeSet<String>,
    happened: BTreeSet<Accident>,
    /// The saved states that a restore has left behind, and whether a later restore has gone to one of them.
    abandoned: BTreeSet<usize>,
    has_mixed_histories: bool,
    time: u64,
    random: Rng,
}

impl World {
    fn tick(&mut self, ms: u64) {
        self.time = self.shop.context.time.max(self.stock.context.time).max(self.time) + ms * 1_000_000;
        (self.shop.context.time, self.stock.context.time) = (self.time, self.time);
    }

    fn step(&mut self, number: usize, accidents: &[Accident]) {
        self.tick(1);
        match self.random.u8(..20) {
            0..4 => {
                let body = number.to_string();
                let (is_delayed, at) = (self.random.u8(..4) == 0, (self.time / 1_000_000 + 8).to_string());
                let options = [(":tag", &*format!("t{body}")), (":at", if is_delayed { &at } else { "0" })];
                self.shop.send(&[letter("stock.note", &body, &options)]);
                self.delayed.extend(is_delayed.then(|| body.clone()));
                self.sent.push(body);
            }
            4..8 => {
                let batch = self.shop.take("stock", self.random.u32(1..4));
                self.carried.extend((!batch.messages.is_empty()).then_some(Carried::Batch(batch)));
            }
            8..16 if !self.carried.is_empty() => {
                let which = self.random.usize(..self.carried.len());
                let is_repeated = self.random.u8(..4) == 0;
                match if is_repeated { self.carried[which].clone() } else { self.carried.remove(which) } {
                    Carried::Batch(batch) => {
                        let news = self.stock.deliver("stock", refusing(batch, || self.random.u8(..4) == 0));
                        self.carried.extend((self.random.u8(..5) > 0).then_some(Carried::News(news)));
                    }
                    Carried::News(settlement) => _ = self.shop.post(Post::Settle(settlement)),
                }
            }
            16 => _ = self.shop.post(Post::Advance),
            17 | 18 if !accidents.is_empty() => {
                self.saved.push((self.shop.save(), self.stock.save(), self.sent.clone()))
            }
            19 if !self.saved.is_empty() => {
                let accident = accidents[self.random.usize(..accidents.len())];
                self.suffer(accident);
            }
            _ => {}
        }
    }

    fn suffer(&mut self, accident: Accident) {
        let which = self.random.usize(..self.saved.len());
        let (shop, stock, sent) = self.saved[which].clone();
        if matches!(accident, RestoreSender | RestoreReceiver) {
            self.has_mixed_histories |= self.abandoned.contains(&which);
            self.abandoned.extend(which + 1..self.saved.len());
        }
        self.happened.insert(accident);
        match accident {
            RestoreSender => {
                if self.random.bool() {
                    // A recovery begins with a new group.
                    self.shop = Replica::with("shop", &MODULE, self.time, true);
                }
                self.shop.restore(&shop);
                self.sent = sent;
            }
            RestoreReceiver => self.stock.restore(&stock),
            ReplaceReceiver => self.stock = Replica::with("stock", &MODULE, self.time, false),
            // A new group gets the entries, and with them the effects, but no marks.
            ImportReceiver => {
                let got = self.stock.lines("got").iter().map(|line| format!("{line}\\n")).collect::<String>();
                let Reply::Lineage(known) = self.stock.execute(&Order::Lineage) else {
                    panic!("it has no lineage")
                };
                self.stock = Replica::with("stock", &MODULE, self.time, true);
                let lines = format!(r#"{{"key": "got", "value": "{got}"}}"#);
                assert_eq!(
                    self.stock.adopt(lines.as_bytes(), Adoption { known, ..Adoption::default() }),
                    None
                );
            }
            Drop => {
                let letters = self.shop.letters();
                let one = self.random.choice(&letters).filter(|_| self.random.bool());
                self.shop.act(Action::Drop, one.map(|letter| letter.message.id));
            }
            StartOnBackup => {
                for (replica, name, file) in
                    [(&mut self.shop, "shop", shop), (&mut self.stock, "stock", stock)]
                {
                    *replica = Replica::with(name, &MODULE, self.time, true);
                    assert_eq!(
                        replica.adopt(&file, Adoption { keeps_time: true, ..Adoption::default() }),
                        None
                    );
                }
                (self.sent, self.carried) = (sent, Vec::new());
            }
        }
        self.shop.act(Action::Resume, None);
    }

    fn has_only(&self, allowed: &[Accident]) -> bool {
        self.happened.iter().all(|accident| *accident == StartOnBackup || allowed.contains(accident))
    }

    /// Returns the outcomes by the bodies of their messages.
    fn check(&self) -> Result<BTreeMap<String, String>, &'static str> {
        let rule = |holds: bool, broken| holds.then_some(()).ok_or(broken);
        let effects: Vec<_> =
            self.stock.lines("got").iter().map(|line| line["function:shop ".len()..].to_owned()).collect();
        let mut outcomes = BTreeMap::new();
        for line in self.shop.lines("heard") {
            let [tag, outcome, _, body] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else {
                panic!("{line}")
            };
            rule(
                outcomes.insert(tag[1..].to_owned(), outcome.to_owned()).is_none(),
                "a message has two replies",
            )?;
            rule(
                outcome == "unknown" || body.trim_start_matches('!') == &tag[1..],
                "a message has the reply to another one",
            )?;
            rule(
                outcome != "unknown" || !self.has_only(&[RestoreReceiver]),
                "an outcome is needlessly unknown",
            )?;
        }
        rule(BTreeSet::from_iter(&effects).len() == effects.len(), "a message has taken effect twice")?;
        let is_refused = |body| outcomes.get(body).is_some_and(|it| it == "refused");
        rule(
            self.has_mixed_histories || !effects.iter().any(is_refused),
            "a refused message has taken effect",
        )?;
        let place = |body: &String| self.sent.iter().position(|sent| sent == body);
        let is_placed = |body: &&String| {
            !self.delayed.contains(*body) && outcomes.get(*body).is_some_and(|it| it == "ok")
        };
        rule(effects.iter().filter(is_placed).filter_map(place).is_sorted(), "messages are out of order")?;
        let is_sent = effects.iter().all(|body| place(body).is_some());
        rule(
            is_sent || self.happened.contains(&RestoreSender),
            "a message that was never sent has taken effect",
        )?;
        let missing =
            outcomes.iter().filter(|(body, outcome)| *outcome == "ok" && !effects.contains(body)).count();
        rule(
            missing == 0 || !self.has_only(&[RestoreSender, ImportReceiver, Drop]),
            "a confirmed message has no effect",
        )?;
        Ok(outcomes)
    }
}

fn simulate(accidents: &[Accident]) {
    let mut confirmed = 0;
    for seed in 0..SEEDS {
        let ((shop, stock), (carried, saved, sent, delayed, happened)) = (pair(), Default::default());
        let mut world = World {
            shop,
            stock,
            carried,
            saved,
            sent,
            delayed,
            happened,
            abandoned: BTreeSet::new(),
            has_mixed_histories: false,
            time: 0,
            random: Rng::with_seed(seed),
        };
        for number in 0..STEPS {
            world.step(number, accidents);
            world.check().unwrap_or_else(|rule| panic!("seed {seed}, step {number}: {rule}"));
        }
        world.tick(100);
        world.shop.flush(&mut world.stock);
        let outcomes = world.check().unwrap_or_else(|rule| panic!("seed {seed}: {rule}"));
        assert_eq!(
            BTreeSet::from_iter(outcomes.keys()),
            BTreeSet::from_iter(&world.sent),
            "seed {seed}: each has a reply"
        );
        confirmed += outcomes.values().filter(|outcome| *outcome == "ok").count();
    }
    assert!(confirmed as u64 > 2 * SEEDS, "only {confirmed} messages have arrived");
}

#[test]
fn messages_take_effect_once_although_couriers_fail() {
    simulate(&[]);
}

#[test]
fn messages_take_effect_once_after_a_start_on_a_backup() {
    simulate(&[StartOnBackup]);
}

#[test]
fn no_message_takes_effect_twice_after_a_restore_of_the_sender() {
    simulate(&[RestoreSender]);
}

#[test]
fn no_outcome_is_unknown_after_a_restore_of_the_receiver() {
    simulate(&[RestoreReceiver]);
}

#[test]
fn no_message_takes_effect_twice_at_a_receiver_without_marks() {
    simulate(&[ImportReceiver, Drop]);
}

#[test]
fn no_message_takes_effect_twice_after_any_accidents() {
    simulate(&[RestoreSender, RestoreReceiver, ReplaceReceiver, ImportReceiver, Drop]);
}
