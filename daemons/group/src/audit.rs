//! Executes a group's history again, by the rules that its replicas follow.

use crate::{
    Call, Entry, Error, Event, GroupFile, Head, Limits, Receipt, Rules,
    rules::{Books, Moment, status},
    text::as_hex,
};
use quorate_formats::state::Line;
use quorate_pbft::{Service, State};
use quorate_pods::state::Bare;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

/// Checks each signature, vote, outcome and hash of a log. It trusts the log only for the order and the times.
pub struct Audit {
    rules: Rules,
    state: State,
    head: Head,
    time: u64,
    /// The digest of the imported lines so far; `None` when the founding is over.
    imported: Option<Sha256>,
    calls: u64,
    alarms: u64,
}

/// What an audit has found to be right.
#[derive(Clone, Debug, Serialize)]
#[non_exhaustive]
pub struct Audited {
    /// The number of entries in the log.
    pub entries: u64,
    /// The calls and votes among them.
    pub calls: u64,
    /// The alarms among them.
    pub alarms: u64,
    /// How often the code or the members have changed.
    pub changes: u64,
    /// The hash of the last entry.
    #[serde(with = "as_hex")]
    pub hash: [u8; 32],
    /// The SHA-256 of the module at the end.
    #[serde(with = "as_hex")]
    pub module: [u8; 32],
    /// The limits of each call at the end.
    pub limits: Limits,
    /// The names of the members at the end.
    pub members: Vec<String>,
}

impl Audit {
    /// An audit that expects the first entry.
    #[must_use]
    pub fn new(file: GroupFile) -> Self {
        let (head, imported) = (Head { length: 0, hash: *file.fingerprint() }, Some(Sha256::new()));
        Self {
            rules: Rules::new(file),
            state: State::default(),
            head,
            time: 0,
            imported,
            calls: 0,
            alarms: 0,
        }
    }

    /// The log so far.
    #[must_use]
    pub fn head(&self) -> Head {
        self.head
    }

    /// Executes the next entry.
    ///
    /// # Errors
    /// When the rules don't lead to this entry. The audit is then of no more use.
    pub fn check(&mut self, entry: &Entry) -> Result<(), Error> {
        let index = self.head.length;
        let wrong = |why: &str| Err(Error::Unproven(format!("entry {index} of the log {why}")));
        if entry.previous != self.head {
            return wrong(if index == 0 {
                "is not the first one of this group"
            } else {
                "does not follow the one before"
            });
        }
        if entry.time < self.time {
            return wrong("is earlier than the one before");
        }
        if !self.rules.versions().contains(&entry.version) {
            return wrong("has rules of a later version of Quorate; install that one");
        }
        let now = Moment { time: entry.time, version: entry.version };
        match (&entry.event, &mut self.imported) {
            (Event::Begin(module), _) if index == 0 => _ = self.rules.begin(module.clone(), &mut self.state),
            _ if index == 0 => {}
            (Event::Import(lines), Some(imported)) => {
                imported.update(lines);
                Rules::import(lines.clone(), &mut self.state);
            }
            (event, _) => {
                self.end_founding()?;
                self.execute(now, event);
            }
        }
        let books = Books::of(&self.state);
        if books.head.length == index {
            return wrong("is something that the rules don't allow at this point");
        }
        if books.head != entry.head() {
            return wrong("has another outcome when it is executed again");
        }
        (self.head, self.time) = (books.head, entry.time);
        Rules::tidy(now, u64::MAX, &mut self.state);
        Ok(())
    }

    fn execute(&mut self, now: Moment, event: &Event) {
        match event {
            Event::Call(signed) => {
                let call = Call::verify(signed.clone(), self.rules.file.fingerprint()).ok();
                self.rules.call(now, None, call, &mut self.state);
                self.calls += 1;
            }
            Event::Alarm(_) => {
                self.rules.ring(now, 1, &mut self.state);
                self.alarms += 1;
            }
            Event::Growth => Rules::grow(now, &mut self.state),
            Event::Begin(_) | Event::Import(_) => {}
        }
    }

    fn end_founding(&mut self) -> Result<(), Error> {
        let expected = self.rules.file.content.state.as_ref().map(|state| state.sha256);
        let expected = expected.unwrap_or_else(|| Sha256::digest([]).into());
        if self.imported.take().is_some_and(|imported| imported.finalize()[..] != expected) {
            return Err(Error::Unproven(
                "the log begins with another state than the group file names".into(),
            ));
        }
        Ok(())
    }

    /// Compares the end of the log with one that the members have signed.
    ///
    /// # Errors
    /// When they differ.
    pub fn compare(&self, receipt: &Receipt) -> Result<(), Error> {
        let (own, signed) = (self.head, receipt.verdict().head);
        Err(Error::Unproven(match own.length == signed.length {
            true if own == signed => return Ok(()),
            true => "the log is not the one that the members have signed in the receipt".into(),
            false => {
                format!("the log has {} entries, but the receipt is for one of {}", own.length, signed.length)
            }
        }))
    }

    /// What the entries so far amount to.
    ///
    /// # Errors
    /// When they lack a part of what the group began with.
    pub fn finish(&mut self) -> Result<Audited, Error> {
        if self.head.length == 0 {
            return Err(Error::Unproven("the log is empty".into()));
        }
        self.end_founding()?;
        let (status, &mut Self { head, calls, alarms, .. }) = (status(&self.state), self);
        let members = status.seats.all.into_iter().map(|seat| seat.card.name).collect();
        let (entries, changes) = (head.length, status.seats.changes);
        Ok(Audited {
            entries,
            calls,
            alarms,
            changes,
            hash: head.hash,
            module: status.module,
            limits: status.limits,
            members,
        })
    }

    /// The function's state after the entries so far, with which a platform or a new group can begin.
    pub fn export(&self) -> impl Iterator<Item = Line> {
        Bare::export(&self.state)
    }
}
