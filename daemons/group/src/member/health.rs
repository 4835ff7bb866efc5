//! What a member tells people and monitors about itself.

use super::{
    Member,
    reply::{Problem, Reply, problem, reply},
};
use crate::{
    Card, Report, Seats, Suspect,
    rules::{self, Books},
};
use hyper::StatusCode;
use metrics::{counter, describe_counter, describe_gauge, gauge};
use quorate_pbft::{Evidence, Readiness};
use quorate_process::{build_info::BuildInfo, telemetry};
use std::sync::atomic::Ordering::Relaxed;

impl Member {
    /// The members in the state, or the founders until the replica has shown one.
    fn seats(&self) -> Seats {
        let seats = self.state().as_ref().map(rules::seats);
        seats.unwrap_or_else(|| self.client.file().seats.clone())
    }

    /// Whether one of the present members has such a card.
    pub(super) async fn has_seat(&self, is_it: impl Fn(&Card) -> bool) -> Result<bool, Problem> {
        let found = self.finds(|state| rules::seats(state).all.iter().any(|seat| is_it(&seat.card)));
        found.await.ok_or_else(|| {
            problem(StatusCode::SERVICE_UNAVAILABLE, "it has not caught up with the group yet")
        })
    }

    /// Why the member does not take part in its group. Its replica notices a lost quorum only when a call has waited for long.
    fn hindrance(&self) -> Option<String> {
        let f = self.client.directory().chain().latest().f as usize;
        match (&*self.replica.borrow(), self.missing.load(Relaxed)) {
            (replica, _) if replica.replaced => Some("removed from the group".into()),
            (replica, _) if replica.readiness != Readiness::Ready => {
                Some(self.details.borrow().condition.into())
            }
            (replica, _) if replica.connected.len() < 2 * f => Some("connected to too few members".into()),
            _ if self.damage.borrow().is_some() => Some("repairing its archive".into()),
            _ if self.coverage.borrow().is_enough() => None,
            (_, 0) => Some("checking its archive".into()),
            (_, missing) => Some(format!("copying the log, {missing} entries left")),
        }
    }

    pub(super) fn ready(&self) -> Result<(), Problem> {
        self.hindrance().map_or(Ok(()), |why| Err(problem(StatusCode::SERVICE_UNAVAILABLE, why)))
    }

    pub(super) fn report(&self) -> Report {
        let (replica, directory) = (self.replica.borrow().clone(), self.client.directory());
        let local = replica.evidence.iter().filter(|evidence| matches!(evidence, Evidence::Local { .. }));
        let of_replica = local
            .filter_map(|evidence| Some((evidence.configuration(), evidence.culprit()?, evidence.kind())));
        let (relay, latest) = (self.relay.status().borrow().clone(), directory.chain().latest().number);
        let of_relay = relay.suspects.into_keys().map(|culprit| (latest, culprit, "wrong-answer"));
        let seats = self.seats();
        let suspects = of_replica.chain(of_relay).filter_map(|(configuration, culprit, kind)| {
            let replica = directory.replica(configuration, culprit.index())?;
            let seat = seats.all.iter().find(|seat| seat.card.replica == replica)?;
            Some(Suspect { member: seat.card.name.clone(), kind: kind.to_owned() })
        });
        let primary = directory.replica(replica.configuration, replica.primary.index());
        let details = self.details.borrow().clone();
        let BuildInfo { version, commit, features, .. } = BuildInfo::current().clone();
        let has_log = self.coverage.borrow().is_enough();
        Report {
            version,
            commit: Some(commit),
            features,
            condition: self.hindrance().unwrap_or_else(|| details.condition.to_owned()),
            missing_entries: if has_log { 0 } else { self.missing.load(Relaxed) },
            time_ahead_s: details.time_ahead_s,
            clock_ahead_s: details.clock_offsets_ms.get(&self.index).map_or(0, |ms| ms / 1000),
            configuration: replica.configuration,
            view: replica.view.0,
            is_primary: primary.is_some_and(|primary| primary == self.card.replica),
            suspects: suspects.collect(),
        }
    }

    pub(super) fn metrics(&self) -> Reply {
        let replica = self.replica.borrow().clone();
        let books = self.state().as_ref().map(Books::of).unwrap_or_default();
        let votes = self.seats().all.into_iter().filter(|seat| seat.vote.is_some());
        gauge!("quorate_member_ready").set(u8::from(self.ready().is_ok()));
        gauge!("quorate_member_connected_peers").set(replica.connected.len() as f64);
        gauge!("quorate_member_view").set(replica.view.0 as f64);
        gauge!("quorate_member_configuration").set(replica.configuration as f64);
        gauge!("quorate_member_log_entries").set(books.head.length as f64);
        gauge!("quorate_member_archived_entries").set(self.history.length() as f64);
        gauge!("quorate_member_pruned_entries").set(self.history.archive().first.length as f64);
        gauge!("quorate_member_time_ahead_seconds").set(self.details.borrow().time_ahead_s as f64);
        gauge!("quorate_member_open_votes").set(votes.count() as f64);
        gauge!("quorate_member_proven_liars").set(self.client.directory().lies().count() as f64);
        gauge!("quorate_member_suspicions").set(self.report().suspects.len() as f64);
        reply(StatusCode::OK, "text/plain; version=0.0.4", telemetry::metrics().render())
    }
}

pub(super) fn count(route: &'static str, status: StatusCode) {
    counter!("quorate_member_requests_total", "route" => route, "status" => status.as_str().to_owned())
        .increment(1);
}

/// Adds to the passes that have found the archive whole, and to the entries that were repaired.
pub(super) fn count_scrub(passes: u64, entries: u64) {
    counter!("quorate_member_scrubs_total").increment(passes);
    counter!("quorate_member_repaired_entries_total").increment(entries);
}

pub(super) fn describe_metrics() {
    telemetry::metrics();
    describe_counter!(
        "quorate_member_requests_total",
        "Requests to the member's front, by route and status."
    );
    describe_counter!(
        "quorate_member_scrubs_total",
        "The checks that have found its whole archive undamaged."
    );
    describe_counter!(
        "quorate_member_repaired_entries_total",
        "The entries that it has written over damage."
    );
    describe_gauge!("quorate_member_ready", "Whether the member's replica takes part in its group.");
    describe_gauge!("quorate_member_connected_peers", "The other members that its replica is connected to.");
    describe_gauge!("quorate_member_view", "How many primaries the current members have replaced.");
    describe_gauge!("quorate_member_configuration", "The number of the replicas' configuration.");
    describe_gauge!("quorate_member_log_entries", "The entries in the group's log.");
    describe_gauge!("quorate_member_archived_entries", "The entries that this member has archived.");
    describe_gauge!("quorate_member_pruned_entries", "Those of them that it has pruned.");
    describe_gauge!(
        "quorate_member_time_ahead_seconds",
        "For how long the group's time stands still, because clocks were ahead."
    );
    describe_gauge!(
        "quorate_member_open_votes",
        "The parties that have voted for a change that is not in effect."
    );
    describe_gauge!("quorate_member_proven_liars", "The members that are proven to have lied.");
    describe_gauge!(
        "quorate_member_suspicions",
        "What this member has seen others do wrong, without a proof."
    );
}
