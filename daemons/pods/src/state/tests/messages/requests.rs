//! Requests to a provider that loses responses, from workers that are replaced and states that are restored.

use super::*;
use crate::flow::{Attempt, Flow, Heard, Time};
use fastrand::Rng;
use std::collections::{BTreeMap, BTreeSet};

const SEEDS: u64 = 40;
const STEPS: usize = 250;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Accident {
    /// A response is lost, or a proxy gives up. The request may still arrive later.
    LoseResponse,
    /// The former worker goes on for a while.
    ReplaceWorker,
    /// The former worker leaves, at any point of its drain.
    Deploy,
    Restore,
    /// The original platform goes on sending.
    StartOnBackup,
    Intervene,
}
use Accident::{Deploy, Intervene, LoseResponse, ReplaceWorker, Restore, StartOnBackup};

struct Worker {
    number: u64,
    flow: Flow,
    /// The attempts under way, with the tags of their messages.
    open: Vec<(Place, String)>,
}

struct World {
    shop: Replica,
    /// The newest one is the last.
    workers: Vec<Worker>,
    /// The last saved state, with the messages that were sent by then.
    saved: Option<(Vec<u8>, BTreeSet<String>)>,
    sent: BTreeSet<String>,
    /// The messages that have taken effect, or still will.
    effects: BTreeSet<String>,
    accidents: Vec<Accident>,
    random: Rng,
}

impl World {
    fn new(seed: u64, accidents: &[Accident]) -> Self {
        let mut world = Self {
            shop: Replica::postman("shop"),
            workers: Vec::new(),
            saved: None,
            sent: BTreeSet::new(),
            effects: BTreeSet::new(),
            accidents: accidents.into(),
            random: Rng::with_seed(seed),
        };
        world.start_worker();
        world
    }

    const fn now(&self) -> Time {
        let ms = self.shop.context.time / 1_000_000;
        Time { steady_ms: ms, wall_ms: ms }
    }

    fn start_worker(&mut self) {
        let number = self.random.u64(..);
        self.shop.execute(&Order::Claim(number));
        self.workers.drain(..self.workers.len().saturating_sub(1));
        self.workers.push(Worker { number, flow: Flow::new(HOOK), open: Vec::new() });
    }

    fn send(&mut self, step: usize) {
        let tag = format!("t{step}");
        let at_ms = if self.random.u8(..3) == 0 { self.now().wall_ms + 3000 } else { 0 };
        let url = format!("{HOOK}/{}", self.random.u8(..3));
        let deadline_ms = self.now().wall_ms + if self.random.u8(..3) == 0 { 2000 } else { WEEK_MS };
        let options = [(":tag", &*tag), (":at", &at_ms.to_string()), (":deadline", &deadline_ms.to_string())];
        self.shop.send(&[letter(&url, "", &options)]);
        self.sent.insert(tag);
    }

    fn list(&mut self, which: usize) {
        let now = self.now();
        let worker = &mut self.workers[which];
        let wanted = worker.flow.wanted();
        if let Reply::Consignment(listed) =
            self.shop.read(&Order::Fetch((worker.number, wanted.take.clone())))
        {
            worker.flow.list(&wanted, listed, now);
        }
    }

    fn start(&mut self, which: usize) {
        let now = self.now();
        let worker = &mut self.workers[which];
        let attempts = std::iter::from_fn(|| worker.flow.start(now));
        for Attempt { place, message, .. } in attempts {
            assert!(message.deadline_ms() > Some(now.wall_ms), "an attempt begins after its deadline");
            worker.open.push((place, message.tag));
        }
    }

    fn finish(&mut self, which: usize) {
        let open = &mut self.workers[which].open;
        let Some((place, tag)) = self.random.choice(0..open.len()).map(|at| open.swap_remove(at)) else {
            return;
        };
        let status = |status| Heard::Response {
            response: Response { status, ..Response::new(Outcome::Unknown, "") },
            retry_after_ms: Some(700),
        };
        let silence = |is_certain| Heard::Nothing { why: "silence".into(), is_certain };
        assert!(!self.accidents.is_empty() || !self.effects.contains(&tag), "a success is sent again");
        let (heard, has_acted) =
            match self.random.u8(..if self.accidents.contains(&LoseResponse) { 10 } else { 7 }) {
                0 | 1 => (status(200), true),
                2 => (status(401), false),
                3 => (status(404), false),
                4 => (status(409), false),
                5 => (status(429), false),
                6 => (silence(true), false),
                7 => (status(504), self.random.bool()),
                _ => (silence(false), self.random.bool()),
            };
        self.effects.extend(has_acted.then_some(tag));
        let now = self.now();
        self.workers[which].flow.finish(place, heard, now);
    }

    fn settle(&mut self, which: usize) {
        let now = self.now();
        let flow = &mut self.workers[which].flow;
        if let Some(pause_ms) = flow.take_rest(now) {
            self.shop.post(Post::Rest((HOOK.into(), pause_ms)));
        }
        if let Some((settlement, _)) = flow.replies() {
            flow.settled(usize::try_from(self.shop.post(Post::Settle(settlement))).expect("they are few"));
        }
    }

    fn suffer(&mut self, accident: Accident) {
        match (accident, self.saved.clone()) {
            (ReplaceWorker, _) => self.start_worker(),
            (Deploy, _) => {
                let which = self.workers.len() - 1;
                self.workers[which].flow.close();
                for _ in 0..self.random.u8(..4) {
                    self.finish(which);
                    self.settle(which);
                }
                let Worker { number, flow, .. } = &self.workers[which];
                self.shop.execute(&Order::Leave((*number, vec![(HOOK.into(), flow.reach())])));
                self.start_worker();
            }
            (Restore, Some((file, sent))) => {
                self.shop.restore(&file);
                self.sent = sent;
            }
            (StartOnBackup, Some((file, sent))) => {
                self.shop = Replica::with("shop", &MODULE, self.shop.context.time, true);
                assert_eq!(
                    self.shop.adopt(&file, Adoption { keeps_time: true, ..Adoption::default() }),
                    None
                );
                self.effects.extend(self.shop.letters().into_iter().map(|letter| letter.message.tag));
                self.sent = sent;
                self.workers.clear();
                self.start_worker();
            }
            (Intervene, _) => {
                let id = self.random.choice(self.shop.letters()).map(|letter| letter.message.id);
                self.shop.act(if self.random.bool() { Action::Drop } else { Action::Retry }, id);
                self.workers.last_mut().expect("there is one").flow.hurry(id);
            }
            _ => {}
        }
        self.shop.act(Action::Resume, None);
    }

    fn step(&mut self, step: usize) {
        self.shop.context.time += 100_000_000;
        let which = self.random.usize(..self.workers.len());
        match self.random.u8(..24) {
            0..3 => self.send(step),
            3..7 => self.list(which),
            7..11 => self.start(which),
            11..17 => self.finish(which),
            17..20 => self.settle(which),
            20 | 21 => _ = self.shop.post(Post::Advance),
            22 => self.saved = Some((self.shop.save(), self.sent.clone())),
            _ => self
                .random
                .choice(self.accidents.clone())
                .into_iter()
                .for_each(|accident| self.suffer(accident)),
        }
    }

    /// Lets the newest worker go on until the outbox is empty.
    fn drain(&mut self) {
        let which = self.workers.len() - 1;
        for _ in 0..1000 {
            if self.shop.letters().is_empty() {
                return;
            }
            self.shop.context.time += 30 * SECOND_NS;
            self.shop.post(Post::Advance);
            self.list(which);
            self.start(which);
            self.finish(which);
            self.settle(which);
        }
        panic!("the lane is stuck");
    }

    /// Returns the outcomes by the tags of their messages.
    fn check(&self) -> BTreeMap<String, String> {
        let mut outcomes = BTreeMap::new();
        for line in self.shop.lines("heard") {
            let [tag, outcome, ..] = line.split(' ').collect::<Vec<_>>()[..] else { panic!("{line}") };
            assert!(
                outcomes.insert(tag.to_owned(), outcome.to_owned()).is_none(),
                "a message has two replies"
            );
            match outcome {
                "ok" => assert!(self.effects.contains(tag), "a confirmed message has no effect"),
                "refused" => assert!(!self.effects.contains(tag), "a refused message has taken effect"),
                _ => assert!(!self.accidents.is_empty(), "an outcome is needlessly unknown"),
            }
        }
        outcomes
    }
}

fn simulate(accidents: &[Accident]) {
    let mut refused = 0;
    for seed in 0..SEEDS {
        // The output of a test is shown only if it fails.
        println!("seed {seed}");
        let mut world = World::new(seed, accidents);
        for step in 0..STEPS {
            world.step(step);
            world.check();
        }
        world.drain();
        let outcomes = world.check();
        assert!(outcomes.keys().eq(&world.sent), "each message has a reply");
        refused += outcomes.values().filter(|outcome| *outcome == "refused").count();
    }
    assert!(refused as u64 > SEEDS, "only {refused} messages were refused");
}

#[test]
fn without_accidents_each_outcome_is_known() {
    simulate(&[]);
}

#[test]
fn no_refused_request_has_an_effect_although_responses_are_lost() {
    simulate(&[LoseResponse]);
}

#[test]
fn no_refused_request_has_an_effect_although_workers_overlap() {
    simulate(&[ReplaceWorker]);
}

#[test]
fn no_refused_request_has_an_effect_although_workers_leave() {
    simulate(&[LoseResponse, Deploy]);
}

#[test]
fn no_refused_request_has_an_effect_after_a_restore() {
    simulate(&[Restore]);
}

#[test]
fn no_refused_request_has_an_effect_after_a_start_on_a_backup() {
    simulate(&[StartOnBackup]);
}

#[test]
fn no_refused_request_has_an_effect_after_any_accidents() {
    simulate(&[LoseResponse, ReplaceWorker, Deploy, Restore, StartOnBackup, Intervene]);
}
