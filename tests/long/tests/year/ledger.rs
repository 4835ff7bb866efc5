//! Accounts for each coin, from the journals of both banks at one moment.
//!
//! A wire carries one coin, so the platform's counts of lost messages are amounts. Wires arrive once and in order, and
//! get one reply each, in order. The balances and the coins under way add up to the capital, but for the wires that were
//! written off. That happens only right after a bank has gone back alone, and only as far as the report covers them.

use super::{
    audit::{Log, Tally},
    bank::{BANKS, CAPITAL, JOURNAL},
    clients::Note,
};
use quorate_gateway::api::Lost;
use std::collections::{BTreeMap, BTreeSet};

/// What a line of a journal records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Wire,
    Stray,
    Credit,
    Ok,
    Refused,
    Unknown,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Line {
    kind: Kind,
    balance: i64,
    /// The id of the message.
    id: String,
    payment: String,
}

/// What has become of a wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    UnderWay,
    Arrived,
    Refunded,
    /// Its credit is undone, and its sender does not repeat it.
    Destroyed,
    /// Its debit is undone, and its credit stays.
    Created,
    /// It has arrived, but the reply is undone, and its sender has heard `unknown` in its place.
    Unconfirmed,
    /// The same for a refused one, which therefore has no refund.
    Stranded,
}

/// The wires of one bank with their ids: those in its journal in their order, and then the created ones.
type Wires = Vec<(String, Fate)>;

/// What the platform says after a bank has gone back alone.
#[derive(Debug)]
pub(super) struct Report {
    pub(super) bank: usize,
    pub(super) received: u64,
    pub(super) sent: u64,
    /// Whether `sent` also counts wires that had not arrived. A new group learns the number from its partner.
    pub(super) has_former_state: bool,
    /// The ids of the messages in its outbox during the pause.
    pub(super) waiting: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct Ledger {
    /// The journals at the last check.
    journals: [Vec<Line>; 2],
    /// The wires that reports have covered.
    written_off: BTreeMap<String, Fate>,
    /// The sum of the reports of each bank.
    pub(super) reported: [Lost; 2],
    tally: Tally,
}

impl Line {
    fn parse(text: &str) -> Option<Self> {
        let [letter, balance, id, payment] = text.splitn(4, ' ').collect::<Vec<_>>().try_into().ok()?;
        let kind = match letter {
            "w" => Kind::Wire,
            "s" => Kind::Stray,
            "c" => Kind::Credit,
            "o" => Kind::Ok,
            "r" => Kind::Refused,
            "u" => Kind::Unknown,
            _ => return None,
        };
        Some(Self { kind, balance: balance.parse().ok()?, id: id.into(), payment: payment.into() })
    }

    const fn is_debit(&self) -> bool {
        matches!(self.kind, Kind::Wire | Kind::Stray)
    }
}

impl Fate {
    const fn needs_report(self) -> bool {
        !matches!(self, Self::UnderWay | Self::Arrived | Self::Refunded)
    }

    /// What it adds to the money of both banks.
    const fn gain(self) -> i64 {
        match self {
            Self::Created => 1,
            Self::Destroyed | Self::Stranded => -1,
            Self::UnderWay | Self::Arrived | Self::Refunded | Self::Unconfirmed => 0,
        }
    }
}

fn journal(entries: &Log) -> Vec<Line> {
    let lines = entries.iter().filter(|(key, _)| key.starts_with(JOURNAL) && *key != JOURNAL);
    let line = |(number, (key, text)): (usize, (&String, &String))| {
        assert_eq!(*key, format!("{JOURNAL}{number:08}"), "a journal has a gap");
        Line::parse(text).unwrap_or_else(|| panic!("{key} is no line of a journal: {text}"))
    };
    lines.enumerate().map(line).collect()
}

/// The journals as they may have been at one moment, from the entries of the first bank, the second, and the first again.
///
/// Wires go on meanwhile. So the first journal is extended just as far as lines of the second one depend on it.
pub(super) fn at_one_moment(entries: [&Log; 3]) -> [Vec<Line>; 2] {
    let [before, second, mut first] = entries.map(journal);
    assert!(first.starts_with(&before), "the journal of {} has changed its past", BANKS[0]);
    let has = |kind, id: &str| second.iter().any(|line| line.kind == kind && line.id == id);
    let is_cause = |line: &Line| match line.kind {
        Kind::Wire | Kind::Stray => has(Kind::Credit, &line.id),
        Kind::Credit => has(Kind::Ok, &line.id),
        Kind::Ok | Kind::Refused | Kind::Unknown => false,
    };
    let more = first[before.len()..].iter().rposition(is_cause).map_or(0, |place| place + 1);
    first.truncate(before.len() + more);
    [first, second]
}

/// Follows each wire from one bank to the other and back.
fn follow(sender: &[Line], receiver: &[Line]) -> Result<Wires, String> {
    let debits: Vec<_> = sender.iter().filter(|line| line.is_debit()).collect();
    let places: BTreeMap<_, _> = debits.iter().enumerate().map(|(place, line)| (&line.id, place)).collect();
    let (mut credited, mut created, mut latest) = (BTreeSet::new(), Wires::new(), None);
    for Line { id, .. } in receiver.iter().filter(|line| line.kind == Kind::Credit) {
        if !credited.insert(id) {
            return Err(format!("the wire {id} was credited twice"));
        }
        match places.get(id) {
            None => created.push((id.clone(), Fate::Created)),
            place if place < latest => return Err(format!("the wire {id} was overtaken")),
            place => latest = place,
        }
    }
    let mut replies = sender.iter().filter(|line| !line.is_debit() && line.kind != Kind::Credit);
    let mut wires = Wires::new();
    for debit in debits {
        let reply = replies.next();
        if reply.is_some_and(|reply| reply.id != debit.id) {
            return Err(format!("{reply:?} stands in the place of the reply to {debit:?}"));
        }
        let is_credited = credited.contains(&debit.id);
        let fate = match (debit.kind, is_credited, reply.map(|reply| reply.kind)) {
            (_, false, None) => Fate::UnderWay,
            (Kind::Wire, true, None | Some(Kind::Ok)) => Fate::Arrived,
            (Kind::Wire, true, Some(Kind::Unknown)) => Fate::Unconfirmed,
            (Kind::Wire, false, Some(Kind::Ok)) => Fate::Destroyed,
            (Kind::Stray, false, Some(Kind::Refused)) => Fate::Refunded,
            (Kind::Stray, false, Some(Kind::Unknown)) => Fate::Stranded,
            _ => return Err(format!("{debit:?} has the reply {reply:?}, and a credit: {is_credited}")),
        };
        wires.push((debit.id.clone(), fate));
    }
    match replies.next() {
        Some(reply) => Err(format!("{reply:?} is a reply to nothing")),
        None => Ok([wires, created].concat()),
    }
}

impl Ledger {
    /// Checks the journals, after writing off what a report covers.
    pub(super) fn check(&mut self, journals: [Vec<Line>; 2], report: Option<&Report>) -> Result<(), String> {
        let wires = [follow(&journals[0], &journals[1])?, follow(&journals[1], &journals[0])?];
        if let Some(report) = report {
            let (own, partners) = (&wires[report.bank], &wires[1 - report.bank]);
            let covered = [self.undone_sends(own, report)?, self.undone_credits(partners, report)?].concat();
            let count = |fate| covered.iter().filter(|(_, its)| *its == fate).count();
            let fates = [Fate::Destroyed, Fate::Created, Fate::Unconfirmed, Fate::Stranded];
            let Report { received, sent, .. } = report;
            println!(
                "    received {received} and sent {sent} cover {:?}",
                fates.map(|one| (one, count(one)))
            );
            self.written_off.extend(covered);
            self.reported[report.bank].received += received;
            self.reported[report.bank].sent += sent;
        }
        let all = || wires.iter().flatten();
        let found: BTreeMap<_, _> = all().filter(|(_, fate)| fate.needs_report()).cloned().collect();
        let differs = |(id, _): &(&String, &Fate)| found.get(*id) != self.written_off.get(*id);
        let different: Vec<_> = found.iter().chain(&self.written_off).filter(differs).take(10).collect();
        if !different.is_empty() {
            return Err(format!("journals and reports disagree about these wires: {different:?}"));
        }
        let under_way: u32 = all().map(|(_, fate)| u32::from(*fate == Fate::UnderWay)).sum();
        let balances = journals.each_ref().map(|journal| journal.last().map_or(CAPITAL, |line| line.balance));
        let expected = 2 * CAPITAL + self.written_off.values().map(|fate| fate.gain()).sum::<i64>();
        if balances[0] + balances[1] + i64::from(under_way) != expected {
            return Err(format!(
                "the balances {balances:?} and {under_way} under way are not {expected} coins"
            ));
        }
        *self.tally.entry("wires under way at an audit".into()).or_default() += u64::from(under_way);
        self.journals = journals;
        Ok(())
    }

    fn is_new(&self, (id, fate): &(String, Fate)) -> bool {
        fate.needs_report() && !self.written_off.contains_key(id)
    }

    /// The wires of the bank that has gone back which its report covers.
    fn undone_sends(&self, wires: &Wires, report: &Report) -> Result<Wires, String> {
        let is_covered = |(id, fate): &&(String, Fate)| match fate {
            Fate::Unconfirmed | Fate::Stranded => report.waiting.contains(id),
            _ => *fate == Fate::Created,
        };
        let covered: Wires =
            wires.iter().filter(|wire| self.is_new(wire)).filter(is_covered).cloned().collect();
        // Wires that were refused or still waiting are undone, too. The last check has seen some of them.
        let kept: BTreeSet<_> = wires.iter().map(|(id, _)| id).collect();
        let debits = self.journals[report.bank].iter().filter(|line| line.is_debit());
        let least = debits.filter(|line| report.has_former_state && !kept.contains(&line.id)).count()
            + covered.iter().filter(|(_, fate)| *fate == Fate::Created).count();
        if report.sent < least as u64 {
            return Err(format!("the sending of at least {least} wires is undone"));
        }
        Ok(covered)
    }

    /// The wires of the partner that the report covers. They are one stretch.
    ///
    /// The report also counts refused wires, which leave no trace at their receiver. Those inside the stretch belong to
    /// it, and those next to it may.
    fn undone_credits(&self, wires: &Wires, report: &Report) -> Result<Wires, String> {
        let is_lost = |wire: &(String, Fate)| wire.1 == Fate::Destroyed && self.is_new(wire);
        let stretches = || wires.split(|wire| wire.1 != Fate::Refunded && !is_lost(wire));
        let with_losses = stretches().find_map(|stretch| {
            Some((stretch, stretch.iter().rposition(is_lost)? + 1 - stretch.iter().position(is_lost)?))
        });
        let longest = || (stretches().max_by_key(|stretch| stretch.len()).unwrap_or_default(), 0);
        let (stretch, least) = with_losses.unwrap_or_else(longest);
        if !(least as u64..=stretch.len() as u64).contains(&report.received) {
            return Err(format!("the execution of {least} to {} wires is undone", stretch.len()));
        }
        Ok(stretch.iter().filter(|wire| is_lost(wire)).cloned().collect())
    }

    /// Checks that no wire is under way, and that there is one for each such payment in the logs. Returns their numbers.
    pub(super) fn close(&self, notes: &[Note], logs: &[Log]) -> Tally {
        let mut tally = self.tally.clone();
        for (bank, journal) in self.journals.iter().enumerate() {
            let payments = notes.iter().flat_map(|note| &note.order.payments);
            let wired =
                payments.filter(|one| one.bank == bank && one.is_wire && logs[bank].contains_key(&one.key));
            let mut ordered: Vec<_> = wired.map(|payment| &payment.key).collect();
            let mut sent: Vec<_> =
                journal.iter().filter(|line| line.is_debit()).map(|line| &line.payment).collect();
            ordered.sort_unstable();
            sent.sort_unstable();
            assert_eq!(sent, ordered, "the wires of {} are not those of its payments", BANKS[bank]);
            for (id, fate) in follow(journal, &self.journals[1 - bank]).expect("they were checked") {
                assert_ne!(fate, Fate::UnderWay, "the wire {id} is in no outbox");
                *tally.entry(format!("wires: {fate:?}")).or_default() += 1;
            }
            let unknown = journal.iter().filter(|line| line.kind == Kind::Unknown).count();
            *tally.entry("wires with an unknown outcome".into()).or_default() += unknown as u64;
        }
        tally
    }
}

/// The verdict on two journals, whose lines have a letter, a change of the balance and an id. The first bank has gone back
/// if there is a report.
fn verdict(journals: [&str; 2], report: Option<(u64, u64)>) -> String {
    let lines = |text: &str| {
        let mut balance = CAPITAL;
        let line = |word: &str| {
            balance += word[1..3].parse::<i64>().expect("a change");
            Line::parse(&format!("{} {balance} {} ", &word[..1], &word[3..])).expect("a line")
        };
        text.split_whitespace().map(line).collect()
    };
    let report = report.map(|(received, sent)| Report {
        bank: 0,
        received,
        sent,
        has_former_state: true,
        waiting: ["a".into()].into(),
    });
    Ledger::default().check(journals.map(lines), report.as_ref()).err().unwrap_or_else(|| "right".into())
}

#[test]
fn the_ledger_notices_each_coin_that_is_out_of_place() {
    for (journals, report, expected) in [
        (["w-1a s-1b w-1c w-1d o+0a r+1b", "c+1a c+1c"], None, "right"),
        (["w-1a", "c+1a c+1a"], None, "credited twice"),
        (["w-1a", "c+2a"], None, "coins"),
        (["s-1a r+0a", ""], None, "coins"),
        (["w-1a w-1b", "c+1b c+1a"], None, "overtaken"),
        (["s-1a r+1a r+1a", ""], None, "a reply to nothing"),
        (["w-1a w-1b o+0b", "c+1a c+1b"], None, "in the place of"),
        (["s-1a r+1a", "c+1a"], None, "a credit: true"),
        (["w-1a o+0a", ""], None, "disagree"),
        (["", "c+1a"], None, "disagree"),
        (["s-1a u+0a", ""], None, "disagree"),
        (["s-1a u+0a", "c+1b w-1c o+0c"], Some((1, 1)), "right"),
        (["s-1b u+0b", ""], Some((0, 0)), "disagree"),
        (["w-1a o+0a", ""], Some((0, 1)), "disagree"),
        (["", "c+1a c+1b"], Some((0, 1)), "at least 2"),
        (["", "w-1a s-1b o+0a r+1b"], Some((0, 0)), "1 to 2"),
        (["", "w-1a s-1b o+0a r+1b"], Some((3, 0)), "1 to 2"),
        (["c+1b", "w-1a w-1b w-1c o+0a o+0b o+0c"], Some((1, 0)), "disagree"),
    ] {
        let verdict = verdict(journals, report);
        assert!(verdict.contains(expected), "{journals:?} with {report:?}: {verdict}");
    }
}
