//! What the parties of a group do, and what befalls their members.

use super::{REGISTRY, shuffled};
use quorate_group::member::{self, Folder, Setup, Stage};
use quorate_pods::liar::Liar;
use quorate_tests::{Parties, Random, eventually, process};
use rustix::process::Signal;
use serde_json::Value;
use std::{
    fs,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};
use tokio::{net::TcpListener, task::JoinHandle};

#[derive(Clone, Copy, Debug)]
pub(super) enum Event {
    Move(usize),
    NewMember(usize),
    NewVoter(usize),
    NewLimits,
    Restrict,
    Prune,
}

impl Event {
    pub(super) fn is_a_vote(self) -> bool {
        !matches!(self, Self::Move(_) | Self::NewMember(_))
    }
}

#[derive(Clone, Copy, Debug)]
pub(super) enum Fault {
    Killed,
    Frozen,
    /// It serves entries that are not the group's.
    Rotten,
    /// It is deployed again with only its keys and its card.
    EmptyDisk,
    /// It falsifies every result, and its clock is years behind.
    Lying,
}

impl Fault {
    pub(super) const ALL: [Self; 5] =
        [Self::Killed, Self::Frozen, Self::Rotten, Self::EmptyDisk, Self::Lying];
}

pub(super) struct Group {
    pub(super) parties: Parties,
    /// The options that name all exports so far.
    pub(super) exports: Vec<String>,
    /// The names of the members and of their voters' keys, by seat.
    members: [String; 4],
    voters: [String; 4],
    liar: Option<JoinHandle<()>>,
    serial: u32,
}

impl Group {
    pub(super) async fn found() -> Self {
        let (mut parties, members) =
            (Parties::found(REGISTRY, &[]).await, Parties::FOUNDERS.map(String::from));
        parties.set_clock(0);
        parties.data.answer(&["group", "key", "auditor"]).await;
        let mut group =
            Self { parties, exports: Vec::new(), voters: members.clone(), members, liar: None, serial: 0 };
        (0..4).for_each(|seat| group.start(seat));
        group.settle().await;
        group
    }

    fn folder(&self, seat: usize) -> Folder {
        Folder::at(self.parties.path(&self.members[seat]))
    }

    fn start(&mut self, seat: usize) {
        let via = self.folder((seat + 1) % 4).card().expect("it has one").address;
        self.parties.start(&self.members[seat], &["--reader", "auditor.pub", "--via", &via]);
    }

    fn fresh(&mut self, what: &str) -> String {
        self.serial += 1;
        format!("{what}{}", self.serial)
    }

    pub(super) async fn settle(&self) {
        self.parties.settled(4, 0).await;
    }

    /// Three of the parties vote.
    async fn decide(&self, change: &[&str], random: &mut Random) {
        let voters = shuffled(self.voters.iter().map(String::as_str).collect(), random);
        let told = self.parties.approve(&voters[..3], change).await;
        assert!(told.contains("has taken effect"), "{change:?}: {told}");
    }

    async fn replace(&mut self, seat: usize, random: &mut Random) -> String {
        let new = self.fresh("member");
        self.parties.init(&new, &new).await;
        let old = std::mem::replace(&mut self.members[seat], new.clone());
        self.start(seat);
        self.decide(&["--remove", &old, "--add", &format!("{new}.card")], random).await;
        self.voters[seat] = new;
        self.settle().await;
        old
    }

    pub(super) async fn undergo(&mut self, event: Event, random: &mut Random) {
        match event {
            Event::Move(seat) => {
                self.parties.kill(&self.members[seat]).await;
                self.parties.init(&self.members[seat], &self.members[seat]).await;
                self.start(seat);
                self.settle().await;
            }
            Event::NewMember(seat) => {
                let old = self.replace(seat, random).await;
                assert_eq!(self.parties.ended(&old).await.0, Some(0));
            }
            Event::NewVoter(seat) => {
                let key = self.fresh("voter");
                self.parties.data.answer(&["group", "key", &key]).await;
                self.parties
                    .approve(&[&self.voters[seat]], &["--voter", &self.members[seat], &format!("{key}.pub")])
                    .await;
                self.voters[seat] = key;
            }
            Event::NewLimits => {
                let fuel = self.fresh("2000000");
                self.decide(&["--module", REGISTRY, "--fuel", &fuel], random).await;
            }
            Event::Restrict => self.decide(&["--allow", "ada.pub"], random).await,
            Event::Prune => {
                let (name, log) =
                    (self.fresh("export"), self.parties.answer("log", &["--key", "auditor.key"]).await);
                self.parties.data.file(&name, &log);
                let last: Value =
                    serde_json::from_str(log.lines().last().expect("it has entries")).expect("JSON");
                self.decide(&["--prune", &last["index"].to_string(), "--file", &name], random).await;
                self.exports.extend(["--file".into(), name]);
            }
        }
    }

    pub(super) async fn harm(&mut self, seat: usize, fault: Fault) {
        let name = self.members[seat].clone();
        self.has_pruned(&name).await;
        match fault {
            Fault::Killed => self.parties.kill(&name).await,
            Fault::Frozen => process::signal(self.parties.pid(&name), Signal::STOP),
            Fault::Rotten => self.parties.flip_archive(&name),
            Fault::EmptyDisk => {
                self.parties.kill(&name).await;
                self.parties.wipe(&name);
                self.start(seat);
                let (code, log) = self.parties.ended(&name).await;
                assert!(code == Some(2) && log.contains("have run before"), "{log}");
            }
            Fault::Lying => {
                self.parties.kill(&name).await;
                let card = self.folder(seat).card().expect("it has one");
                let listen = async |address| TcpListener::bind(address).await.expect("it is free");
                let listeners = [listen(card.address).await, listen(card.peer_address).await];
                let setup = Setup::new(self.folder(seat), &self.parties.path(Parties::GROUP), listeners)
                    .expect("it is valid");
                // A replica that lies while it replays its journal would not get as far as the others.
                let lies = Arc::new(AtomicBool::new(false));
                let begin = Arc::clone(&lies);
                let tell = move |stage| begin.store(stage == Stage::Ready, Ordering::Relaxed);
                let lying = member::run_as(setup, tell, |service, _| Liar { service, lies });
                self.liar = Some(tokio::spawn(async { println!("the liar has ended: {:?}", lying.await) }));
                let accuses = |member: &Value| {
                    !member["lie"].is_null() || member["report"]["suspects"][0]["member"] == *name
                };
                let is_noticed =
                    |status: &Value| status["members"].as_array().is_some_and(|all| all.iter().any(accuses));
                self.parties.status_when("the liar is noticed", is_noticed).await;
            }
        }
    }

    /// Does what the manual says.
    pub(super) async fn heal(&mut self, seat: usize, fault: Fault, random: &mut Random) {
        let name = self.members[seat].clone();
        match fault {
            Fault::Killed => self.start(seat),
            Fault::Frozen => process::signal(self.parties.pid(&name), Signal::CONT),
            Fault::Rotten => {
                self.has_pruned(&name).await;
                self.parties.kill(&name).await;
                let archive = self.parties.archive(&name);
                if archive == self.parties.home(&name) {
                    ["log", "index"]
                        .iter()
                        .try_for_each(|file| fs::remove_file(archive.join(file)))
                        .expect("removed");
                } else {
                    fs::remove_dir_all(archive).expect("removed");
                }
                self.start(seat);
            }
            Fault::EmptyDisk | Fault::Lying => {
                self.replace(seat, random).await;
                self.liar.take().iter().for_each(JoinHandle::abort);
            }
        }
        self.settle().await;
    }

    async fn has_pruned(&self, name: &str) {
        if let Some(first) = self.parties.status().await["base"]["log"]["length"].as_u64() {
            eventually("it has pruned", async || {
                self.parties.archive(name).ends_with(format!("from-{first}")).then_some(())
            })
            .await;
        }
    }

    /// No key of the founders is left, and each member alone has the log since the last base.
    pub(super) async fn check_end(&self) {
        assert!(self.members.iter().chain(&self.voters).all(|name| !Parties::FOUNDERS.contains(&&**name)));
        self.settle().await;
        let agreed = self.parties.answer("audit", &["--key", "auditor.key"]).await;
        for name in &self.members {
            self.has_pruned(name).await;
            assert_eq!(self.parties.answer("audit", &["--archive", "--data", name]).await, agreed);
        }
    }
}
