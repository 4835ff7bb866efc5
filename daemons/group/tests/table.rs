//! A group's rules on one state, without replicas: the test decides the order, the time and who relays.

use bytes::Bytes;
use quorate_formats::encoding::Encoded;
use quorate_group::{
    Audit, Call, Card, Change, Entry, GroupFile, Key, Limits, Outcome, Proposal, Request, Rules, Status,
    Verdict,
    member::{Folder, Whereabouts},
};
use quorate_pbft::{ClientId, Context, Sequence, Service, State};
use std::{fs, sync::LazyLock};

pub(crate) const NAMES: [&str; 8] = ["acme", "bolt", "cora", "dyn", "erg", "fox", "gus", "hal"];
/// Where the time of a table begins, in seconds since the Unix epoch.
pub(crate) const START_S: u64 = 1_800_000_000;

/// The counter with more functions.
pub(crate) fn counter(more: &str) -> Vec<u8> {
    wat::parse_str(include_str!("counter.wat").replace(";; More functions.", more)).expect("it is valid")
}

/// The voter of the party with this index.
pub(crate) fn voter(party: usize) -> Key {
    Key::from_seed(&[u8::try_from(party).expect("there are few"); 32])
}

pub(crate) fn ada() -> Key {
    Key::from_seed(&[0xad; 32])
}

/// The card of the party with this index.
pub(crate) fn card(party: usize) -> Card {
    static CARDS: [std::sync::OnceLock<Card>; 8] = [const { std::sync::OnceLock::new() }; 8];
    let new = || {
        let folder = tempfile::tempdir().expect("a folder");
        let at =
            Whereabouts { address: format!("{}.example:7500", NAMES[party]), peer_address: None, url: None };
        Folder::at(folder.path()).init(NAMES[party], at, voter(party).public()).expect("it is valid")
    };
    CARDS[party].get_or_init(new).clone()
}

pub(crate) static COUNTER: LazyLock<Vec<u8>> = LazyLock::new(|| counter(""));

pub(crate) struct Table {
    pub(crate) file: GroupFile,
    pub(crate) rules: Rules,
    pub(crate) state: State,
    pub(crate) now_s: u64,
    /// The version of the rules that the replicas have agreed on.
    pub(crate) version: u32,
    /// The entries so far, also those that have left the state.
    pub(crate) log: Vec<Entry>,
}

/// An outcome in a word or two.
pub(crate) fn said(verdict: &Verdict) -> String {
    match &verdict.outcome {
        Outcome::Output(output) => String::from_utf8_lossy(output).into_owned(),
        Outcome::Failure(failure) => format!("{}: {}", failure.kind, failure.message),
        Outcome::NotExecuted(why) => format!("{why:?}"),
    }
}

impl Table {
    pub(crate) fn new() -> Self {
        Self::with_state(None)
    }

    pub(crate) fn with_state(lines: Option<&str>) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let (module, state) =
            (folder.path().join("counter.wasm"), lines.map(|_| folder.path().join("state.jsonl")));
        fs::write(&module, &*COUNTER).expect("written");
        state.iter().zip(lines).for_each(|(path, lines)| fs::write(path, lines).expect("written"));
        let limits = Limits { fuel: 1_000_000, ..Limits::default() };
        let file =
            GroupFile::create((&module, &COUNTER), state.as_deref(), limits, (0..4).map(card).collect());
        let file = file.expect("it is a group");
        let rules = Rules::new(file.clone());
        let state = rules.first_state(&module, state.as_deref()).expect("these are its files");
        Self { log: Rules::entries(&state, 0).collect(), file, rules, state, now_s: START_S, version: 1 }
    }

    /// All of the state, to be compared.
    pub(crate) fn pages(&self) -> String {
        format!("{:?}", self.state)
    }

    pub(crate) fn context(&self, relay: u32) -> Context {
        Context {
            client: ClientId(relay),
            time: self.now_s * 1_000_000_000,
            sequence: Sequence(1),
            version: self.version,
        }
    }

    pub(crate) fn execute(&mut self, relay: u32, operation: &[u8]) -> Bytes {
        let result = self.rules.execute(&self.context(relay), operation, &mut self.state);
        self.log.extend(Rules::entries(&self.state, self.log.len() as u64));
        result
    }

    pub(crate) fn relay(&mut self, relay: u32, signed: &[u8]) -> Verdict {
        Verdict::from_bytes(self.execute(relay, signed)).expect("every call has a verdict")
    }

    pub(crate) fn sign(&self, key: &Key, request: Request) -> Call {
        request.sign(key, self.file.fingerprint(), self.now_s + 300).expect("it is short")
    }

    pub(crate) fn ask(&mut self, key: &Key, request: Request) -> Verdict {
        self.relay(0, &self.sign(key, request).signed)
    }

    pub(crate) fn call(&mut self, function: &str, input: &str) -> String {
        said(&self.ask(&ada(), Request::new(function, input.to_owned())))
    }

    pub(crate) fn report(&mut self, relay: u32, archived: u64) {
        self.execute(relay, &[&[0][..], &archived.to_be_bytes()].concat());
    }

    pub(crate) fn ring(&mut self) {
        self.execute(0, &[1]);
    }

    pub(crate) fn status(&mut self) -> Status {
        let Outcome::Output(status) = self.ask(&ada(), Request::new("_status", "1").read()).outcome else {
            panic!("anybody may read it")
        };
        Status::from_bytes(status).expect("it is one")
    }

    pub(crate) fn ballot(&mut self, party: usize, change: &Change, module: &[u8]) -> Call {
        let seats = self.status().seats;
        let ballot = seats
            .all
            .iter()
            .find(|seat| seat.card.voter == voter(party).public())
            .map_or(0, |seat| seat.ballots);
        let proposal = Proposal {
            changes: seats.changes,
            ballot,
            change: change.clone(),
            module: module.to_vec().into(),
        };
        self.sign(&voter(party), Request::new("_approve", proposal.to_bytes()))
    }

    /// Lets these parties vote, and returns what the last one was told.
    pub(crate) fn vote(&mut self, parties: &[usize], change: &Change, module: &[u8]) -> String {
        let mut told = String::new();
        for party in parties {
            let ballot = self.ballot(*party, change, module);
            told = said(&self.relay(0, &ballot.signed));
        }
        told
    }

    /// Audits these entries, and says what is wrong with them.
    pub(crate) fn audit(&self, entries: &[Entry]) -> Result<Audit, String> {
        let mut audit = Audit::new(self.file.clone());
        let checked = entries.iter().try_for_each(|entry| audit.check(entry)).and_then(|()| audit.finish());
        checked.map(|_| audit).map_err(|error| error.to_string())
    }
}
