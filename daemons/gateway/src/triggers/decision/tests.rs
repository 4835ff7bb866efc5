//! Two gateways on one queue, with senders that repeat themselves, and a function that refuses at one time what it does at
//! another. The checks use only what senders and the state have seen.

use super::*;
use fastrand::Rng;
use std::collections::{BTreeMap, BTreeSet};

const SEEDS: u64 = 300;
const STEPS: usize = 700;
/// The most steps in which the queue has to become empty once senders have stopped.
const CALM_STEPS: usize = 20_000;
const KEYS: u8 = 3;
const GATEWAYS: u8 = 2;
const VISIBILITY_MS: u64 = 1000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Accident {
    /// A step takes effect, but its gateway does not learn of that.
    LoseResponse,
    /// SQS hands out a message that a gateway is still working on.
    DeliverTwice,
    /// The steps that the gateway has begun may still take effect later.
    RestartGateway,
    /// A gateway stands still right after a reply, and the sender answers that with another message.
    Stall,
    Redrive,
    Restore,
    /// A sender uses a key for another content.
    ReuseKey,
}
use Accident::{DeliverTwice, LoseResponse, Redrive, RestartGateway, Restore, ReuseKey, Stall};

const ALL: [Accident; 7] = [LoseResponse, DeliverTwice, RestartGateway, Stall, Redrive, Restore, ReuseKey];

#[derive(Clone, Copy, Debug)]
struct Message {
    id: u32,
    key: u8,
    content: u8,
    sent_ms: u64,
}

struct Queued {
    message: Message,
    receives: u32,
    /// `None` while a gateway keeps it invisible.
    visible_ms: Option<u64>,
}

struct Delivery {
    gateway: u8,
    message: Message,
    decision: Decision,
    /// The epoch of the state when it began.
    epoch: u64,
    /// Whether its gateway has ended, so that it takes one step at most.
    is_orphan: bool,
    /// It takes no step before this time.
    resumes_ms: u64,
}

struct Request {
    /// The message that has caused it.
    by: Message,
    epochs: Epochs,
    verdict: Option<Verdict>,
    fate: Fate,
}

enum Stored {
    Attempt(Uuid),
    Verdict(Verdict),
}

struct Reply {
    to: Message,
    is_done: bool,
    at_ms: u64,
}

struct World {
    max_receives: Option<u32>,
    has_replies: bool,
    accidents: Vec<Accident>,
    /// Whether each request is accepted and succeeds.
    is_healthy: bool,
    random: Rng,

    /// The clock of SQS.
    now_ms: u64,
    sent: Vec<Message>,
    queue: BTreeMap<u32, Queued>,
    dead_letters: Vec<Message>,
    replies: Vec<Reply>,
    /// For each key, the time of the last reply that was the first to tell of a failure.
    failed_ms: BTreeMap<u8, u64>,

    deliveries: Vec<Delivery>,
    slots: BTreeMap<(u8, Slot), Stored>,
    requests: BTreeMap<Uuid, Request>,

    /// The requests whose effects the state has.
    state: BTreeSet<Uuid>,
    epoch: u64,
    saved: Vec<BTreeSet<Uuid>>,
}

impl World {
    fn new(seed: u64, max_receives: Option<u32>, has_replies: bool, accidents: &[Accident]) -> Self {
        Self {
            max_receives,
            has_replies,
            accidents: accidents.into(),
            is_healthy: false,
            random: Rng::with_seed(seed),
            now_ms: 0,
            sent: Vec::new(),
            queue: BTreeMap::new(),
            dead_letters: Vec::new(),
            replies: Vec::new(),
            failed_ms: BTreeMap::new(),
            deliveries: Vec::new(),
            slots: BTreeMap::new(),
            requests: BTreeMap::new(),
            state: BTreeSet::new(),
            epoch: 0,
            saved: vec![BTreeSet::new()],
        }
    }

    fn happens(&mut self, accident: Accident, one_in: u32) -> bool {
        self.accidents.contains(&accident) && self.random.u32(..one_in) == 0
    }

    fn effect_of(&self, key: u8) -> Option<&Request> {
        self.state.iter().map(|id| &self.requests[id]).find(|request| request.by.key == key)
    }

    fn failures(&self, key: u8) -> impl Iterator<Item = &Reply> {
        self.replies.iter().filter(move |reply| reply.to.key == key && !reply.is_done)
    }

    fn send(&mut self, key: u8, content: u8) -> Message {
        let id = u32::try_from(self.sent.len()).expect("they are few");
        let message = Message { id, key, content, sent_ms: self.now_ms };
        self.sent.push(message);
        self.queue.insert(id, Queued { message, receives: 0, visible_ms: Some(0) });
        message
    }

    fn receive(&mut self) {
        let is_any = self.happens(DeliverTwice, 20);
        let is_visible = |queued: &&Queued| is_any || queued.visible_ms.is_some_and(|ms| ms <= self.now_ms);
        let visible = Vec::from_iter(self.queue.values().filter(is_visible).map(|queued| queued.message));
        let Some(message) = self.random.choice(visible) else { return };
        let queued = self.queue.get_mut(&message.id).expect("it was listed");
        if self.max_receives.is_some_and(|most| queued.receives >= most) {
            self.queue.remove(&message.id);
            self.dead_letters.push(message);
            return;
        }
        queued.receives += 1;
        queued.visible_ms = None;
        let decision = Decision::new(Facts {
            content: message.content.to_string(),
            sent_ms: message.sent_ms,
            is_last: self.max_receives.map(|most| queued.receives >= most),
            has_replies: self.has_replies,
        });
        let gateway = self.random.u8(..GATEWAYS);
        self.deliveries.push(Delivery {
            gateway,
            message,
            decision,
            epoch: self.epoch,
            is_orphan: false,
            resumes_ms: 0,
        });
    }

    fn hide(&mut self, message: Message, for_ms: u64) {
        if let Some(queued) = self.queue.get_mut(&message.id) {
            queued.visible_ms = Some(self.now_ms + for_ms);
        }
    }

    fn restart_gateway(&mut self) {
        let gateway = self.random.u8(..GATEWAYS);
        let mut held = Vec::new();
        for delivery in self.deliveries.iter_mut().filter(|it| it.gateway == gateway && !it.is_orphan) {
            delivery.is_orphan = true;
            held.push(delivery.message);
        }
        held.into_iter().for_each(|message| self.hide(message, VISIBILITY_MS));
        self.deliveries.retain(|delivery| !delivery.is_orphan || self.random.bool());
    }

    fn restore(&mut self) {
        self.saved.push(self.state.clone());
        self.state = self.saved[self.random.usize(..self.saved.len())].clone();
        self.epoch += 1;
    }

    /// Lets the platform finish a request.
    fn execute(&mut self) {
        let open = self.requests.iter().filter(|(_, request)| request.fate == Fate::Open);
        let Some(id) = self.random.choice(Vec::from_iter(open.map(|(id, _)| *id))) else { return };
        let Request { by, epochs, .. } = &self.requests[&id];
        let fate = match self.random.u8(..16) {
            _ if epochs.values().any(|epoch| *epoch < self.epoch) => Fate::Cancelled,
            _ if self.is_healthy => Fate::Done,
            0 | 1 => Fate::Done,
            2 => Fate::FailedWithEffect,
            3..6 => Fate::Hindered,
            _ => Fate::Failed,
        };
        assert!(self.failures(by.key).all(|reply| reply.to.id != by.id), "a message runs after its failure");
        assert!(
            self.failed_ms.get(&by.key).is_none_or(|failed_ms| by.sent_ms > *failed_ms),
            "a duplicate runs after the failure"
        );
        if matches!(fate, Fate::Done | Fate::FailedWithEffect) {
            assert!(self.effect_of(by.key).is_none(), "a key takes effect twice");
            self.state.insert(id);
        }
        self.requests.get_mut(&id).expect("it was listed").fate = fate;
    }

    fn read(&self, message: Message, slot: Slot) -> Option<Entry> {
        let id = match self.slots.get(&(message.key, slot))? {
            Stored::Verdict(verdict) => return Some(Entry::Verdict(verdict.clone())),
            Stored::Attempt(id) => *id,
        };
        let Request { by, verdict, fate, .. } = &self.requests[&id];
        let fate = match fate {
            Fate::Done | Fate::FailedWithEffect if !self.state.contains(&id) => {
                Fate::Undone([("shop".into(), self.epoch)].into())
            }
            fate => fate.clone(),
        };
        Some(Entry::Attempt(Attempt {
            id,
            fate,
            is_same: by.content == message.content,
            verdict: verdict.clone(),
        }))
    }

    fn reply(&mut self, Delivery { message, epoch, .. }: &Delivery, ground: &Ground) {
        assert!(self.has_replies, "there is no reply queue");
        let told = if let Ground::Request(id) = ground { Some((id, &self.requests[id])) } else { None };
        let fate = told.map(|(_, request)| &request.fate);
        assert!(
            told.is_none_or(|(_, it)| it.by.content == message.content),
            "a reply is about another content"
        );
        assert!(fate != Some(&Fate::Open), "a reply is about a request that still runs");
        assert!(fate != Some(&Fate::Cancelled), "a restore is replied as a failure");
        assert!(
            fate != Some(&Fate::Hindered) || self.max_receives.is_some(),
            "a passing trouble is replied as a failure"
        );
        assert!(
            *ground != Ground::KeyReused
                || self.sent.iter().any(|other| other.key == message.key && other.content != message.content),
            "a retry is taken for another content"
        );
        // A restore may overtake a reply.
        let is_current = *epoch == self.epoch;
        let id = told.map(|(id, _)| id);
        let is_done = fate == Some(&Fate::Done);
        assert!(
            !is_done || !is_current || id.is_some_and(|id| self.state.contains(id)),
            "a success has no effect"
        );
        // Any other failure repeats an earlier one, which a retry may have overtaken.
        let is_news =
            !is_done && self.failures(message.key).all(|reply| reply.at_ms + RETRY_GAP_MS < message.sent_ms);
        let denies_effect = *ground != Ground::KeyReused && fate != Some(&Fate::FailedWithEffect);
        if is_news {
            assert!(
                !denies_effect || !is_current || self.effect_of(message.key).is_none(),
                "a reply denies an effect"
            );
            self.failed_ms.insert(message.key, self.now_ms);
        }
        self.replies.push(Reply { to: *message, is_done, at_ms: self.now_ms });
    }

    fn end(&mut self, Delivery { message, epoch, .. }: &Delivery, end: End) {
        match end {
            End::Return { is_clean, has_verdict } => {
                // Only a message without a key depends on this, and it has no duplicates.
                let is_alone = self.sent.iter().filter(|other| other.key == message.key).count() == 1
                    && !self.accidents.contains(&DeliverTwice)
                    && !self.accidents.contains(&RestartGateway);
                let is_certain = is_clean && is_alone && *epoch == self.epoch;
                assert!(!is_certain || self.effect_of(message.key).is_none(), "an effect is forgotten");
                self.hide(*message, if has_verdict { RETRY_GAP_MS } else { VISIBILITY_MS });
            }
            End::Done | End::Discard => {
                let is_replied = self.replies.iter().any(|reply| reply.to.id == message.id);
                assert!(
                    is_replied || (end == End::Done && !self.has_replies),
                    "a message is lost without a reply"
                );
                assert!(end == End::Done || self.max_receives.is_none(), "a dead letter is lost");
                self.queue.remove(&message.id);
            }
        }
    }

    /// Lets a gateway take a step of a delivery.
    fn work(&mut self) {
        if self.deliveries.is_empty() {
            return;
        }
        let mut delivery = self.deliveries.swap_remove(self.random.usize(..self.deliveries.len()));
        let (message, is_heard) = (delivery.message, !self.happens(LoseResponse, 6));
        if delivery.resumes_ms > self.now_ms {
            return self.deliveries.push(delivery);
        }
        match delivery.decision.step() {
            Step::Read(slot) if is_heard => delivery.decision.found(self.read(message, slot)),
            Step::Run { slot, epochs, verdict } => self.run(&mut delivery, slot, epochs, verdict, is_heard),
            Step::Await(id) if self.requests[&id].fate == Fate::Open => {}
            Step::Await(_) | Step::Pause | Step::Note(_) if is_heard => delivery.decision.proceed(),
            Step::Read(_) | Step::Await(_) | Step::Pause | Step::Note(_) => {}
            Step::Write(slot, verdict) => {
                assert!(self.has_replies, "a verdict is stored although nobody is told");
                self.slots.entry((message.key, slot)).or_insert(Stored::Verdict(verdict));
                if is_heard {
                    delivery.decision.proceed();
                }
            }
            Step::Reply(ground) => {
                self.reply(&delivery, &ground);
                if is_heard {
                    delivery.decision.replied(self.now_ms / 1000 * 1000);
                }
                if self.happens(Stall, 3) {
                    self.now_ms += self.random.u64(1..2 * RETRY_GAP_MS);
                    delivery.resumes_ms = self.now_ms + self.random.u64(..4 * RETRY_GAP_MS);
                    self.send(message.key, message.content);
                }
            }
            Step::End(end) => return self.end(&delivery, end),
        }
        if !delivery.is_orphan {
            self.deliveries.push(delivery);
        }
    }

    fn run(
        &mut self,
        delivery: &mut Delivery,
        slot: Slot,
        epochs: Epochs,
        verdict: Option<Verdict>,
        is_heard: bool,
    ) {
        let by = delivery.message;
        // This can also follow a submission whose response was lost.
        if !self.is_healthy && self.random.u8(..25) == 0 {
            return delivery.decision.refused("forbidden".into());
        }
        self.slots.entry((by.key, slot)).or_insert_with(|| {
            let id = Uuid::from_u128(self.requests.len() as u128);
            self.requests.insert(id, Request { by, epochs, verdict, fate: Fate::Open });
            Stored::Attempt(id)
        });
        match self.read(by, slot) {
            _ if !is_heard => {}
            Some(Entry::Attempt(Attempt { fate: Fate::Open, is_same: true, .. })) => {}
            Some(Entry::Attempt(Attempt { fate: Fate::Done, is_same: true, id, .. })) => {
                delivery.decision.succeeded(id)
            }
            _ => delivery.decision.proceed(),
        }
    }

    fn serve(&mut self) {
        self.now_ms += self.random.u64(1..200);
        match self.random.u8(..10) {
            0 => self.receive(),
            1 => self.execute(),
            _ => self.work(),
        }
    }

    fn disturb(&mut self) {
        if self.random.u8(..35) == 0 {
            let key = self.random.u8(..KEYS);
            let content = u8::from(self.happens(ReuseKey, 8));
            self.send(key, content);
        }
        if self.happens(Redrive, 60)
            && let Some(dead) = self.dead_letters.pop()
        {
            self.send(dead.key, dead.content);
        }
        if self.happens(RestartGateway, 80) {
            self.restart_gateway();
        }
        if self.happens(Restore, 60) {
            self.restore();
        }
    }

    fn is_idle(&self) -> bool {
        self.queue.is_empty()
            && self.deliveries.is_empty()
            && self.requests.values().all(|request| request.fate != Fate::Open)
    }

    fn drain(&mut self) {
        // Without either queue, a message that can never succeed returns until SQS deletes it.
        let is_endless = !self.has_replies && self.max_receives.is_none();
        for _ in 0..CALM_STEPS {
            if is_endless {
                let is_hopeless = |queued: &&Queued| {
                    let Message { key, content, .. } = queued.message;
                    self.effect_of(key).is_some_and(|it| it.fate != Fate::Done || it.by.content != content)
                };
                let hopeless =
                    Vec::from_iter(self.queue.values().filter(is_hopeless).map(|it| it.message.id));
                self.queue.retain(|id, _| !hopeless.contains(id));
            }
            if self.is_idle() {
                return;
            }
            self.serve();
        }
        panic!("a message stays in the queue");
    }

    /// Retries each key that has no effect. A verdict can be left without the note of its reply, because its gateway has ended,
    /// or because a restore has brought a success back just then. The first retry then only gets that reply.
    fn retry_all(&mut self, retries: usize) {
        for key in 0..KEYS {
            for _ in 0..retries {
                self.now_ms += RETRY_GAP_MS + 1;
                self.send(key, 0);
                self.drain();
            }
            assert!(self.effect_of(key).is_some(), "a deliberate retry does not run");
        }
    }
}

/// Names the seed if a check fails.
struct Seed(u64);

impl Drop for Seed {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("the seed is {}", self.0);
        }
    }
}

fn simulate(max_receives: Option<u32>, has_replies: bool, accidents: &[Accident], check: impl Fn(&World)) {
    for seed in (0..SEEDS).map(Seed) {
        let max_receives = max_receives.map(|most| 1 + u32::try_from(seed.0).expect("it is small") % most);
        let mut world = World::new(seed.0, max_receives, has_replies, accidents);
        for _ in 0..STEPS {
            world.disturb();
            world.serve();
        }
        world.accidents.retain(|accident| matches!(accident, DeliverTwice | RestartGateway));
        world.is_healthy = true;
        world.drain();
        check(&world);
        world.retry_all(if accidents.contains(&RestartGateway) || accidents.contains(&Restore) {
            2
        } else {
            1
        });
    }
}

#[test]
fn a_failure_is_final_with_a_redrive_policy() {
    simulate(Some(3), true, &ALL, |_| {});
}

#[test]
fn a_failure_is_final_without_a_redrive_policy() {
    simulate(None, true, &ALL, |_| {});
}

#[test]
fn the_first_retry_after_a_reply_runs() {
    for max_receives in [None, Some(3)] {
        simulate(max_receives, true, &[LoseResponse, DeliverTwice, Stall, Redrive, ReuseKey], |_| {});
    }
}

#[test]
fn each_message_gets_one_reply_if_nothing_is_lost() {
    for max_receives in [None, Some(3)] {
        simulate(max_receives, true, &[Redrive, Restore, ReuseKey], |world| {
            for message in &world.sent {
                let replies = world.replies.iter().filter(|reply| reply.to.id == message.id);
                assert_eq!(replies.count(), 1, "a message has not exactly one reply");
            }
        });
    }
}

#[test]
fn without_a_reply_queue_a_message_runs_until_it_takes_effect() {
    simulate(Some(3), false, &ALL, |_| {});
    simulate(None, false, &[LoseResponse, DeliverTwice, RestartGateway], |world| {
        assert!(
            world.sent.iter().all(|message| world.effect_of(message.key).is_some()),
            "a message is given up"
        );
    });
}

fn facts(is_last: Option<bool>) -> Facts {
    Facts { content: "a".into(), sent_ms: 1, is_last, has_replies: true }
}

#[test]
fn an_expired_key_fails_and_does_not_run() {
    let mut decision = Decision::new(facts(None));
    decision.found(Some(Entry::Expired));
    decision.found(None);
    assert!(matches!(
        decision.steps.make_contiguous(),
        [Step::Note(_), Step::Reply(Ground::Expired), Step::End(End::Discard)]
    ));
}

#[test]
fn a_search_reads_few_of_many_attempts() {
    let (mut decision, mut reads) = (Decision::new(facts(Some(false))), 0);
    let failed = Attempt { id: Uuid::nil(), fate: Fate::Failed, is_same: true, verdict: None };
    while let Step::Read(slot) = decision.step() {
        decision.found((slot.number < 5000).then(|| Entry::Attempt(failed.clone())));
        reads += 1;
    }
    assert!(matches!(decision.step(), Step::Run { slot: Slot { round: 0, number: 5000 }, .. }));
    assert!(reads < 30, "{reads}");
}
