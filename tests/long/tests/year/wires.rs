//! What the operator does about the wires between the banks, above all after one bank has gone back alone.

use super::{
    audit::Log,
    bank::BANKS,
    clients::CLIENTS,
    ledger::{self, Report},
    operator::Operator,
    site::Site,
};
use quorate_gateway::api::{LaneStatus, Lost, OutboxMessage, OutboxStatus, Restored};
use quorate_tests::eventually_within;
use std::{ops::Range, time::Instant};

/// The number of wires that show that a direction works, and that wait while a bank is saved.
const FEW: usize = 2;

fn lane(outbox: &OutboxStatus) -> &LaneStatus {
    let [lane] = &outbox.lanes[..] else { panic!("a bank has one partner: {outbox:?}") };
    assert_eq!((lane.dead, lane.delayed), (0, 0), "{outbox:?}");
    lane
}

impl<S: Site> Operator<'_, S> {
    async fn outbox(&self, bank: usize) -> OutboxStatus {
        let path = format!("/v1/functions/{}/outbox", BANKS[bank]);
        eventually_within(S::PATIENCE, "an outbox", || self.get(&path)).await
    }

    /// The losses that a bank reports beyond those that are in the ledger.
    fn lost(&self, outbox: &OutboxStatus, bank: usize) -> Lost {
        let all = outbox.lost.get(BANKS[1 - bank]).copied().unwrap_or_default();
        let known = self.ledger.borrow().reported[bank];
        let more = |all: u64, known| all.checked_sub(known).expect("the report has all earlier losses");
        Lost { received: more(all.received, known.received), sent: more(all.sent, known.sent) }
    }

    /// Pauses the wires of a bank, and waits until some have piled up.
    pub(super) async fn hold_wires(&self, bank: usize) {
        self.insist(&["outbox", BANKS[bank], "pause"], false).await;
        let goal = self.sent(bank).await + FEW;
        self.await_count(bank, "sent", goal).await;
        assert!(lane(&self.outbox(bank).await).waiting >= FEW as u64, "wires have left during a pause");
    }

    pub(super) async fn resume(&self, bank: usize) {
        self.insist(&["outbox", BANKS[bank], "resume"], false).await;
    }

    async fn sent(&self, bank: usize) -> usize {
        eventually_within(S::PATIENCE, "the number of wires", || self.ask(bank, "sent")).await
    }

    async fn await_count(&self, bank: usize, export: &str, goal: usize) {
        let what = format!("{goal} wires of {} that have {export}", BANKS[bank]);
        eventually_within(S::PATIENCE, &what, async || {
            // Each look is a call, so the clients set the pace.
            self.clients.succeeded(2).await;
            self.ask(bank, export).await.filter(|count| *count >= goal)
        })
        .await;
    }

    /// Waits until some wires in each direction that are sent from now on have their replies.
    pub(super) async fn await_wires(&self) {
        let from = async |bank| self.await_count(bank, "ended", self.sent(bank).await + FEW).await;
        tokio::join!(from(0), from(1));
    }

    /// Waits until the outbox of a bank is empty. The clients have to stay away.
    pub(super) async fn await_last_reply(&self, bank: usize) {
        eventually_within(S::PATIENCE, "the last reply", async || {
            (lane(&self.outbox(bank).await).waiting == 0).then_some(())
        })
        .await;
    }

    /// Accounts for each coin. `entries` were read from one bank after the other.
    pub(super) async fn check_wires(&self, entries: &[Log], report: Option<&Report>) {
        let journals = ledger::at_one_moment([&entries[0], &entries[1], &self.entries(0).await]);
        if let Err(wrong) = self.ledger.borrow_mut().check(journals, report) {
            panic!("{wrong}, with the report {report:?}");
        }
    }

    /// The outbox of a bank that has just gone back alone, and therefore has to wait for the operator.
    async fn paused_outbox(&self, bank: usize) -> OutboxStatus {
        let outbox = self.outbox(bank).await;
        assert!(lane(&outbox).paused, "the wires of {} go on by themselves: {outbox:?}", BANKS[bank]);
        outbox
    }

    /// Lets the wires of a bank go on that has gone back alone, and writes off what is reported as lost. A restore that has
    /// succeeded at its first attempt comes with its response, and with the time from the save to its end.
    pub(super) async fn reconcile(&self, bank: usize, restore: Option<(Restored, Range<Instant>)>) {
        let at_once = self.lost(&self.paused_outbox(bank).await, bank);
        let listed = self.insist(&["outbox", BANKS[bank], "list", "--json"], false).await.stdout;
        let waiting: Vec<OutboxMessage> = serde_json::from_str(&listed).expect("it lists messages");
        self.resume(bank).await;
        // The counts are final once the bank has heard from its partner.
        self.await_wires().await;
        let Lost { received, sent } = self.lost(&self.outbox(bank).await, bank);
        if let Some((restored, time)) = &restore {
            assert_eq!(sent, at_once.sent, "the report has changed");
            assert!(
                restored.outbox.iter().all(|told| self.lost(told, bank).sent == sent),
                "{sent}: {restored:?}"
            );
            // The request that each client has under way sends at most one wire from this bank.
            let most = self.wires_ordered(bank, time) + CLIENTS;
            assert!(sent <= most, "{sent} wires are reported as undone, but there were at most {most}");
        }
        let report = Report {
            bank,
            received,
            sent,
            has_former_state: restore.is_some(),
            waiting: waiting.iter().map(|message| message.id.to_string()).collect(),
        };
        self.check_wires(&[self.entries(0).await, self.entries(1).await], Some(&report)).await;
    }

    /// The number of wires from a bank in the requests that overlap a time, and have ended.
    fn wires_ordered(&self, bank: usize, time: &Range<Instant>) -> u64 {
        let notes = self.clients.notes();
        let overlapping = notes.iter().filter(|note| time.start <= note.ended && note.sent <= time.end);
        let payments = overlapping.flat_map(|note| &note.order.payments);
        payments.filter(|payment| payment.bank == bank && payment.is_wire && payment.is_due).count() as u64
    }

    /// Lets the wires go on after both banks were recovered from one backup. That is one moment, so nothing is lost.
    pub(super) async fn resume_both(&self) {
        for bank in 0..BANKS.len() {
            self.paused_outbox(bank).await;
            self.resume(bank).await;
        }
        self.await_wires().await;
        for (bank, name) in BANKS.iter().enumerate() {
            assert_eq!(self.lost(&self.outbox(bank).await, bank), Lost::default(), "at {name}");
        }
    }
}
