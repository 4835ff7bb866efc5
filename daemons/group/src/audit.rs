//! Executes a group's history again, by the rules that its replicas follow.

use crate::{
    Archive, Base, Call, Callers, Entry, Error, Event, GroupFile, Head, Limits, Outcome, Receipt, Rules,
    rules::{Books, Moment, status},
    text::as_hex,
    vote::RULES_OF_CHARTER,
};
use quorate_formats::state::Line;
use quorate_pbft::{Service, State, service::PAGE_BYTES_MAX};
use quorate_pods::state::Bare;
use serde::Serialize;
use sha2::{Digest as _, Sha256};

/// An entry with pages ends when it has so many bytes of them. Votes name the hash of these entries, so this never changes.
const PART_BYTES: usize = 256 << 10;

/// Checks each signature, vote, outcome and hash of a log. It trusts the log only for the order and the times.
pub struct Audit {
    rules: Rules,
    state: State,
    first: u64,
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
    /// The index of the first one that was executed: 0, unless the audit began at a [`Base`].
    pub first: u64,
    /// The calls and votes among those that were executed.
    pub calls: u64,
    /// The alarms among them.
    pub alarms: u64,
    /// How many changes the group has voted for.
    pub changes: u64,
    /// The hash of the last entry.
    #[serde(with = "as_hex")]
    pub hash: [u8; 32],
    /// The SHA-256 of the module at the end.
    #[serde(with = "as_hex")]
    pub module: [u8; 32],
    /// The limits of each call at the end.
    pub limits: Limits,
    /// Who may call at the end; `None` if anybody may.
    pub callers: Option<Callers>,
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
            first: 0,
            head,
            time: 0,
            imported,
            calls: 0,
            alarms: 0,
        }
    }

    /// An audit that expects the first entry after a base. Take the base from a proven [status](crate::Status::base); the
    /// entries with its `pages` may come from anybody.
    ///
    /// # Errors
    /// When they can't be read, or are others.
    pub fn resume(
        file: GroupFile,
        base: &Base,
        pages: impl IntoIterator<Item = Result<Entry, Error>>,
    ) -> Result<Self, Error> {
        let other = || {
            Error::Unproven(format!(
                "the state is not the one before index {} that the group has voted for; it may be from another pruning",
                base.log.length
            ))
        };
        let mut audit = Self { first: base.log.length, head: base.log, imported: None, ..Self::new(file) };
        let mut head = Base::before_state(base.log);
        for entry in pages {
            let entry = entry?;
            let Event::Pages(pages) = &entry.event else { return Err(other()) };
            let fit =
                pages.iter().all(|(index, page)| *index < State::PAGES_MAX && page.len() <= PAGE_BYTES_MAX);
            if entry.previous != head || !fit {
                return Err(other());
            }
            pages.iter().for_each(|(index, page)| audit.state.write(*index, page));
            (head, audit.time) = (entry.head(), entry.time);
        }
        if head == base.state { Ok(audit) } else { Err(other()) }
    }

    /// An audit that expects the first entry of a member's archive.
    ///
    /// # Errors
    /// When the archive is pruned, and its state can't be read.
    pub fn of_archive(file: GroupFile, archive: &Archive) -> Result<Self, Error> {
        let Some(base) = archive.base() else { return Ok(Self::new(file)) };
        let state = archive.state(false)?;
        let pages = (0..base.state.length).map(|index| state.entry(index));
        // Damage is reported once, with the advice for the whole archive.
        let pages = pages.take_while(|page| !matches!(page, Err(Error::Unproven(_))));
        Self::resume(file, &base, pages).map_err(|error| match error {
            Error::File { .. } => error,
            _ => archive.damaged(error),
        })
    }

    /// The base after the entries so far, for a vote to prune them. Every audit of the same log arrives at the same one.
    ///
    /// # Errors
    /// As [`Audit::finish`].
    pub fn base(&mut self) -> Result<Base, Error> {
        self.finish()?;
        let state = self.pages().last().expect("a state has a module").head();
        Ok(Base { log: self.head, time_ms: self.time / 1_000_000, state })
    }

    /// The entries with the pages of the state, for [`Audit::resume`].
    pub fn pages(&self) -> impl Iterator<Item = Entry> + use<> {
        let (mut pages, mut previous, time) = (self.state.pages(), Base::before_state(self.head), self.time);
        std::iter::from_fn(move || {
            let (mut part, mut bytes) = (Vec::new(), 0);
            while bytes < PART_BYTES
                && let Some((index, page)) = pages.next()
            {
                bytes += page.len();
                part.push((index, page));
            }
            let (event, outcome) = (Event::Pages(part), Outcome::Output(bytes::Bytes::new()));
            let entry = Entry { previous, time, version: RULES_OF_CHARTER, event, outcome };
            previous = entry.head();
            (bytes > 0).then_some(entry)
        })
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
            Event::Begin(_) | Event::Import(_) | Event::Pages(_) => {}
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
        let (status, &mut Self { first, head, calls, alarms, .. }) = (status(&self.state), self);
        let members = status.seats.all.into_iter().map(|seat| seat.card.name).collect();
        let (entries, changes) = (head.length, status.seats.changes);
        Ok(Audited {
            entries,
            first,
            calls,
            alarms,
            changes,
            hash: head.hash,
            module: status.module,
            limits: status.limits,
            callers: status.charter.and_then(|charter| charter.callers),
            members,
        })
    }

    /// The function's state after the entries so far, with which a platform or a new group can begin.
    pub fn export(&self) -> impl Iterator<Item = Line> {
        Bare::export(&self.state)
    }
}
