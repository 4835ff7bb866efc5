//! Generates schedules from seeds.

use std::time::Duration;

use super::{Course, Event, Random, Schedule, Step, Terms, Weather};
use crate::crypto::Principal;
use crate::group::{ClientId, ReplicaId};

/// A schedule that is being generated.
#[derive(Debug)]
pub(in crate::sim) struct Draw {
    pub(in crate::sim) random: Random,
    pub(in crate::sim) terms: Terms,
    pub(in crate::sim) steps: Vec<Step>,
    /// The number of operations so far, without reads.
    pub(in crate::sim) operations: u64,
    /// The number of names so far, so that all operations are different.
    names: u64,
    /// The faulty replicas, at most f: Byzantine ones, those whose clocks are wrong by hours, and those that
    /// will stay down.
    faulty: Vec<ReplicaId>,
    /// The longest delay of a link. Pauses grow with it, so that faults hit all phases of the protocol.
    distance: Duration,
}

/// Generates a course of [`Scheme::Faults`](super::Scheme::Faults).
pub(super) fn faults(seed: u64, operations: u64) -> Course {
    let mut draw = Draw::begin(seed);
    let mut changes = Changes::begin(seed, &draw.terms);
    draw.terms.real_keys = draw.random.chance(10);
    changes.surroundings(&mut draw);
    draw.weather(80);
    draw.disks();
    draw.clocks();
    draw.liars();
    draw.withhold();
    while draw.operations < operations {
        if draw.random.chance(600) {
            draw.work();
        }
        draw.harm();
        if draw.terms.real_keys && draw.random.chance(100) {
            draw.steps.push(Step::Refresh);
        }
        changes.draw(&mut draw);
        changes.members(&draw);
        draw.pause();
    }
    draw.away();
    let spare = draw.some_faulty(1).pop();
    let mut course = changes.among(draw.end());
    super::strain::add(&mut course, spare);
    course
}

/// Changes of the group that are being generated. They have random numbers of their own.
struct Changes {
    random: Random,
    /// The random numbers for renewals and sizes.
    members: Random,
    /// Whether the group has grown.
    is_grown: bool,
    /// Whether the run has changes. Most have none, because they take longer.
    happen: bool,
    /// The newest version that the build of each replica has.
    builds: Vec<u32>,
    /// The changes, each with the number of steps before it.
    made: Vec<(usize, Event)>,
}

impl Changes {
    fn begin(seed: u64, terms: &Terms) -> Self {
        let mut random = Random::new(seed ^ 0x3c6e_f372_fe94_f82b);
        let happen = random.chance(330);
        let (members, builds) =
            (Random::new(seed ^ 0x510e_527f_ade6_82d1), vec![0; 3 * terms.f as usize + 1]);
        Self { random, members, is_grown: false, happen, builds, made: Vec::new() }
    }

    /// Draws how far apart the members are, up to a round trip of 300 ms, and how long operations take, up to 4 s. Some
    /// of these runs begin with a calm period.
    fn surroundings(&mut self, draw: &mut Draw) {
        // Each order of magnitude is about as likely as the others.
        let mut some = |most: u64| {
            Duration::from_micros((most / 2 + self.random.below(most / 2 + 1)) >> self.random.below(6))
        };
        let (distance, work) = (some(150_000), some(2_000_000));
        let (is_far, is_slow) = (self.random.chance(250), self.random.chance(330));
        if is_far {
            draw.distance = distance;
            self.made.push((0, Event::Distance(distance)));
        }
        if is_slow {
            self.made.push((0, Event::Work(work)));
        }
        if (is_far || is_slow) && self.random.chance(330) {
            for _ in 0..=self.random.below(8) {
                draw.work();
                draw.pause();
                if self.random.chance(200) {
                    self.made.push((draw.steps.len(), Event::Backup(ReplicaId(0)))); // brings a checkpoint forward
                }
            }
            self.made.push((draw.steps.len(), Event::Calm));
            draw.operations /= 2;
        }
    }

    /// Randomly adds a change after the steps so far.
    fn draw(&mut self, draw: &mut Draw) {
        if !self.happen || !self.random.chance(250) {
            return;
        }
        let replica = ReplicaId(self.random.below_u32(3 * draw.terms.f + 1));
        let change = match self.random.below(27) {
            0 | 1 => Event::Replace(replica),
            2 if draw.is_spare(replica) => Event::Lose(replica),
            3 if !draw.terms.real_keys => {
                Event::ReplaceClient(ClientId(self.random.below_u32(draw.terms.clients)))
            }
            4..=12 => self.build(replica),
            13 | 14 => Event::Backup(replica),
            15 => Event::Begin(replica),
            16..=18 => Event::Pause(replica, Duration::from_micros(self.random.below(600_000))),
            19 => Event::Suspend(replica, Duration::from_micros(self.random.below(8_000_000))),
            20 => {
                let (client, side) = (self.random.below_u32(draw.terms.clients), self.random.number());
                let replicas = draw.replicas().filter(|id| side >> id.0 & 1 == 1).collect();
                Event::Spoil { client: ClientId(client), replicas }
            }
            _ => self.date(replica),
        };
        self.made.push((draw.steps.len(), change));
    }

    /// Randomly renews a replica or changes the size of the group.
    fn members(&mut self, draw: &Draw) {
        if !self.happen || !self.members.chance(80) {
            return;
        }
        let change = if draw.terms.f > 1 || self.members.chance(330) {
            Event::Renew(ReplicaId(self.members.below_u32(3 * draw.terms.f + 1)))
        } else {
            self.is_grown ^= true;
            Event::Resize {
                f: 1 + u32::from(self.is_grown),
                has_liar: self.is_grown && self.members.chance(500),
            }
        };
        self.made.push((draw.steps.len(), change));
    }

    /// A wrong or the right date for a replica, which is off by seconds, hours or years.
    fn date(&mut self, replica: ReplicaId) -> Event {
        let unit =
            [0, 1_000, 3_600_000, 31_536_000_000][usize::try_from(self.random.below(4)).expect("below 4")];
        let count = i64::try_from(self.random.below(20)).expect("below 20") - 10;
        Event::Date { replica, ahead_ms: unit * count, runs: self.random.chance(800) }
    }

    /// Another build for a replica: usually the one that others have, or the next if all have it. Sometimes a
    /// build is taken back.
    fn build(&mut self, replica: ReplicaId) -> Event {
        let (least, most) = self
            .builds
            .iter()
            .fold((u32::MAX, 0), |(least, most), build| (least.min(*build), most.max(*build)));
        let outdated = self.builds.iter().position(|build| *build < most);
        let (index, newest) = match outdated {
            _ if self.random.chance(150) => (replica.index(), least),
            Some(outdated) => (outdated, most),
            None => (replica.index(), most + 1),
        };
        self.builds[index] = newest;
        Event::Build { replica: ReplicaId(u32::try_from(index).expect("few")), newest }
    }

    /// Puts the changes among the steps of a schedule.
    fn among(self, schedule: Schedule) -> Course {
        let mut course = Course::from(schedule);
        for (place, change) in self.made.into_iter().rev() {
            course.events.insert(place, change);
        }
        course
    }
}

impl Draw {
    /// Everything about a run follows from its seed.
    pub(in crate::sim) fn begin(seed: u64) -> Self {
        let mut random = Random::new(seed ^ 0xa076_1d64_78bd_642f);
        let period = 1 + random.below(8);
        let terms = Terms {
            seed,
            f: if random.chance(100) { 2 } else { 1 },
            clients: 1 + random.below_u32(3),
            real_keys: false,
            through_wire: random.chance(125),
            seeded: random.chance(500),
            history: random.chance(800),
            checkpoint_period: period,
            window: period * (2 + random.below(3)),
            batch: 1 + random.below_u32(16),
            in_flight: 1 + random.below(4),
            snapshot: random.below(20_000),
            view_timeout: Duration::from_millis(60 + random.below(400)),
            bundle: 1 + random.below_u32(8),
        };
        Self {
            random,
            terms,
            steps: Vec::new(),
            operations: 0,
            names: 0,
            faulty: Vec::new(),
            distance: Duration::ZERO,
        }
    }

    pub(in crate::sim) fn end(self) -> Schedule {
        Schedule { terms: self.terms, steps: self.steps }
    }

    fn replicas(&self) -> impl Iterator<Item = ReplicaId> + use<> {
        (0..=3 * self.terms.f).map(ReplicaId)
    }

    pub(in crate::sim) fn some_replica(&mut self) -> ReplicaId {
        ReplicaId(self.random.below_u32(3 * self.terms.f + 1))
    }

    fn some_client(&mut self) -> ClientId {
        ClientId(self.random.below_u32(self.terms.clients))
    }

    /// Chooses up to `most` more faulty replicas.
    fn some_faulty(&mut self, most: u64) -> Vec<ReplicaId> {
        let mut some = Vec::new();
        for _ in 0..most {
            let id = self.some_replica();
            if self.is_spare(id) {
                some.push(id);
            }
        }
        some
    }

    /// Whether this replica may fail for good, too.
    fn is_spare(&mut self, id: ReplicaId) -> bool {
        let is_spare = self.faulty.len() < self.terms.f as usize && !self.faulty.contains(&id);
        if is_spare {
            self.faulty.push(id);
        }
        is_spare
    }

    fn weather(&mut self, bad: u64) {
        let least = Duration::from_micros(100);
        let most = Duration::from_micros(200 + self.random.below(20_000));
        let (loss, duplication) = (self.random.below(bad), self.random.below(bad));
        self.steps.push(Step::Weather(Weather { delay_min: least, delay_max: most, loss, duplication }));
    }

    fn disks(&mut self) {
        let most = Duration::from_micros(50 + self.random.below(5_000));
        for replica in self.replicas() {
            self.steps.push(Step::Disk { replica, least: Duration::from_micros(20), most });
        }
    }

    /// The clocks of correct replicas must differ by less than `time_ahead_max`, which is 10 s: by at most 2
    /// s at the beginning, and their speed is wrong by at most 5 %. A replica whose clock is wrong by an hour
    /// counts as faulty.
    fn clocks(&mut self) {
        if self.random.chance(400) {
            for replica in self.replicas() {
                let leap = Duration::from_micros(self.random.below(2_000_000));
                let ticks = self.some_ticks();
                self.steps.push(Step::Clock { replica, leap, ticks });
            }
        }
        if self.random.chance(40) {
            let wild = self.some_faulty(1);
            let (leap, ticks) = (Duration::from_secs(3600), 1_000_000);
            let is_ahead = self.random.chance(500);
            for replica in self.replicas().filter(|id| !wild.is_empty() && wild.contains(id) == is_ahead) {
                self.steps.push(Step::Clock { replica, leap, ticks });
            }
        }
    }

    fn some_ticks(&mut self) -> u64 {
        950_000 + self.random.below(100_001)
    }

    /// Makes up to f replicas Byzantine from the beginning.
    fn liars(&mut self) {
        if self.random.chance(500) {
            let most = 1 + self.random.below(self.terms.f.into());
            let liars = self.some_faulty(most);
            self.steps.extend(liars.into_iter().map(Step::Lie));
        }
    }

    /// Makes a client send its large operations only to some replicas.
    fn withhold(&mut self) {
        if self.random.chance(200) {
            let (client, one, side) = (self.some_client(), self.some_replica(), self.random.number());
            let replicas = self.replicas().filter(|id| *id == one || side >> id.0 & 1 == 1).collect();
            self.steps.push(Step::Withhold { client, replicas });
        }
    }

    /// Chooses f replicas that stay down at the end: the faulty ones, and others.
    fn away(&mut self) {
        if self.random.chance(300) {
            let away = self.some_faulty(self.terms.f.into());
            self.steps.extend(away.into_iter().map(Step::Away));
        }
    }

    /// Adds an operation of a random client.
    pub(in crate::sim) fn work(&mut self) {
        let client = self.some_client();
        for _ in 0..self.random.below(8) {
            let name = self.name();
            // Some operations are so large that they are sent separately from their requests.
            let most = if self.random.chance(200) { 3000 } else { 100 };
            let size = usize::try_from(self.random.below(most)).expect("small");
            let receipt = self.terms.history && self.random.chance(100);
            self.steps.push(Step::Submit { client, name, size, receipt });
            self.operations += 1;
        }
        if self.random.chance(100) {
            let name = self.name();
            self.steps.push(Step::Read { client, name });
        }
    }

    fn name(&mut self) -> u64 {
        self.names += 1;
        self.names
    }

    pub(in crate::sim) fn pause(&mut self) {
        let most = 60_000 + 3 * u64::try_from(self.distance.as_micros()).expect("below a second");
        self.steps.push(Step::Wait(Duration::from_micros(100 + self.random.below(most))));
    }

    /// Randomly causes or ends a fault.
    fn harm(&mut self) {
        if !self.random.chance(400) {
            return;
        }
        match self.random.below(16) {
            0..=2 => self.crash_some(1),
            3 => {
                let some = self.random.below(4);
                self.crash_some(some);
            }
            4 => self.steps.extend(self.replicas().map(Step::Crash)),
            5..=7 => self.steps.extend(self.replicas().map(Step::Restart)),
            8 | 9 => self.cut_some(),
            10 | 11 => self.steps.push(Step::Mend),
            12 => self.weather(300),
            13 => {
                let (replica, least) = (self.some_replica(), Duration::from_micros(20));
                let most = Duration::from_micros(50 + self.random.below(200_000));
                self.steps.push(Step::Disk { replica, least, most });
            }
            14 => {
                let (replica, ticks) = (self.some_replica(), self.some_ticks());
                self.steps.push(Step::Clock { replica, leap: Duration::ZERO, ticks });
            }
            _ if self.random.chance(200) => {
                let client = self.some_client();
                self.steps.push(Step::RestartClient(client));
            }
            _ => {}
        }
    }

    fn crash_some(&mut self, count: u64) {
        for _ in 0..count {
            let id = self.some_replica();
            self.steps.push(Step::Crash(id));
        }
    }

    /// Cuts off one replica in one or both directions, partitions the group, or separates a client from some
    /// replicas.
    fn cut_some(&mut self) {
        let replicas: Vec<_> = self.replicas().collect();
        let (odd, side) = (self.some_replica(), self.random.number());
        let is_on_side = |id: &ReplicaId| side >> id.0 & 1 == 1;
        let mut cuts = Vec::new();
        if self.random.chance(150) {
            let client = Principal::Client(self.some_client());
            for replica in replicas.iter().filter(|id| is_on_side(id)) {
                let replica = Principal::Replica(*replica);
                cuts.push(if self.random.chance(500) { (client, replica) } else { (replica, client) });
            }
        } else {
            let split = self.random.chance(300);
            let (out, back) = (self.random.chance(700), self.random.chance(700));
            for a in &replicas {
                for b in replicas.iter().filter(|b| *b != a) {
                    let apart = if split {
                        is_on_side(a) && !is_on_side(b)
                    } else {
                        (*a == odd && out) || (*b == odd && back)
                    };
                    if apart {
                        cuts.push((Principal::Replica(*a), Principal::Replica(*b)));
                    }
                }
            }
        }
        if !cuts.is_empty() {
            self.steps.push(Step::Cut(cuts));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn every_fault_and_change_happens_together_with_every_other_one() {
        let (mut kinds, mut pairs) = (BTreeSet::new(), BTreeSet::new());
        for seed in 0..4000 {
            let text = faults(seed, 25).to_string();
            // `restart 1` and `restart c1` are different kinds.
            let kind = |line: &str| line.split(|c: char| c.is_ascii_digit()).next().map(str::to_owned);
            // These pairs are rare: runs on real keys, and f replicas that stay down while others lose their disks.
            let is_usual = |kind: &String| !["refresh", "away "].contains(&kind.as_str());
            let found: BTreeSet<_> = text.lines().skip(1).filter_map(kind).filter(is_usual).collect();
            pairs.extend(
                found.iter().flat_map(|one| found.iter().map(move |other| (one.clone(), other.clone()))),
            );
            kinds.extend(found);
        }
        let never = |pair: &(String, String)| !pairs.contains(pair);
        let all = kinds.iter().flat_map(|one| kinds.iter().map(move |other| (one.clone(), other.clone())));
        assert_eq!(all.filter(never).collect::<Vec<_>>(), []);
        assert_eq!(kinds.len(), 37, "{kinds:?}");
    }
}
