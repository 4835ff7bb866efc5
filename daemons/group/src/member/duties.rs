//! What every member does without being asked. Any of it may happen twice, and no member waits for another one to do it.

use super::{
    Member, address_book,
    archiving::{Coverage, archive, prune},
    scrub::scrub,
    states::next,
};
use crate::{
    Error,
    rules::{self, Duty},
    text::now_ms,
};
use quorate_formats::encoding::Encoded;
use quorate_pbft::{Evidence, Readiness, State};
use std::{convert::Infallible, sync::Arc, time::Duration};
use tokio::time::{sleep, timeout};

/// The shortest time between two reports.
const PAUSE: Duration = Duration::from_millis(500);
/// The longest time between two reports. They keep the agreed time from being older.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// The time between two attempts at what has failed.
const AGAIN: Duration = Duration::from_secs(1);
/// How often members exchange their directories.
const GOSSIP: Duration = Duration::from_secs(5);

/// Ends only when the archive can't be written or repaired.
pub(super) async fn fulfil(member: &Arc<Member>) -> Error {
    tokio::select! {
        Err(error) = archive(member) => error,
        Err(error) = scrub(member) => error,
        never = prune(member) => match never {},
        never = seal(member) => match never {},
        never = report(member) => match never {},
        never = ring(member) => match never {},
        never = reconfigure(member) => match never {},
        never = follow(member) => match never {},
        never = gossip(member) => match never {},
    }
}

async fn submit(member: &Member, duty: Duty) -> bool {
    let outcome = member.relay.call(duty.to_bytes()).await;
    outcome.inspect_err(|error| tracing::debug!(%error, ?duty, "the group has not answered")).is_ok()
}

/// Tells the group how long the archive is. The group exchanges no further member until a newcomer's first report, so that one
/// waits until the archive is whole.
async fn report(member: &Member) -> Infallible {
    loop {
        let is_ready = member.replica.borrow().readiness == Readiness::Ready;
        let has_log = *member.coverage.borrow() != Coverage::Pending;
        let has_reported = is_ready && has_log && submit(member, Duty::Report(member.history.length())).await;
        sleep(PAUSE).await;
        if has_reported {
            let _ = timeout(HEARTBEAT, member.archived.notified()).await;
        }
    }
}

/// Asks the group to ring the alarms that seem due. The replicas decide by the agreed time.
async fn ring(member: &Member) -> Infallible {
    let mut states = member.states.clone();
    let earliest = |state: State| member.observed.rules().engine.next_alarm_ms(&state);
    let mut due_ms = None;
    loop {
        // The clock may be set meanwhile, so it is read again every second.
        let wait = due_ms
            .map_or(AGAIN, |due_ms: u64| Duration::from_millis(due_ms.saturating_sub(now_ms())).min(AGAIN));
        if let Ok(state) = timeout(wait, next(&mut states)).await {
            due_ms = earliest(state);
        }
        if due_ms.is_some_and(|due_ms| due_ms <= now_ms()) {
            submit(member, Duty::Ring).await;
            let Ok(state) = timeout(AGAIN, next(&mut states)).await else { continue };
            // If nothing has rung, this machine's clock is ahead of the group's. Many alarms for one moment look the same.
            if std::mem::replace(&mut due_ms, earliest(state)) == due_ms {
                sleep(PAUSE / 25).await;
            }
        }
    }
}

/// Submits the orders that lead to the members that were voted for. The replicas permit no others.
async fn reconfigure(member: &Member) -> Infallible {
    let mut states = member.states.clone();
    loop {
        let state = next(&mut states).await;
        let directory = member.client.directory();
        let latest = directory.chain().latest();
        if let Ok(Some(order)) = rules::seats(&state).roster(latest).proposal(latest) {
            let outcome = member.relay.reconfigure(order).await;
            tracing::debug!(?outcome, "ordered the next configuration");
            states.mark_changed();
        }
        sleep(AGAIN).await;
    }
}

/// Keeps the directory and the replica's address book up to date with what the relay and the replica learn.
async fn follow(member: &Member) -> Infallible {
    let mut known = member.client.directory().chain().latest().number;
    loop {
        let successions = member.relay.status().borrow().successions.clone();
        let evidence = Arc::clone(&member.replica.borrow().evidence);
        let seats = member.state().as_ref().map(rules::seats);
        member.client.learn(|directory| {
            successions.into_iter().for_each(|succession| _ = directory.extend(succession));
            seats.iter().flat_map(|seats| &seats.all).for_each(|seat| directory.add_card(&seat.card));
            for evidence in evidence.iter() {
                if let Evidence::Provable(proof) = evidence {
                    directory.add_lie(proof);
                }
            }
        });
        let directory = member.client.directory();
        let book = address_book(&directory);
        member.addresses.send_if_modified(|known| std::mem::replace(known, book.clone()) != book);
        let configuration = directory.chain().latest().number;
        if std::mem::replace(&mut known, configuration) != configuration {
            let members: Vec<_> = directory.members().map(|(_, card)| &card.name).collect();
            tracing::info!(configuration, ?members, "the members have changed");
        }
        let (mut relay, mut directory) = (member.relay.status(), member.client.watch());
        let heard = relay.borrow_and_update().successions.len();
        tokio::select! {
            Ok(_) = async { relay.wait_for(|status| status.successions.len() > heard).await.map(drop) } => {}
            _ = directory.changed() => {}
            () = sleep(AGAIN) => {}
        }
    }
}

/// Tells the others where this member is, and hears what it has missed.
async fn gossip(member: &Member) -> Infallible {
    loop {
        member.client.exchange(Some(&member.card)).await;
        sleep(PAUSE / 5).await;
        let _ = timeout(GOSSIP, member.unacquainted.notified()).await;
    }
}

/// Lets the members seal the history after each change.
async fn seal(member: &Member) -> Infallible {
    let mut directory = member.client.watch();
    loop {
        let _ =
            directory.wait_for(|known| known.chain().latest().number > 0 && known.sealed().is_none()).await;
        if let Ok(receipt) = member.client.ping().await {
            member.client.learn(|directory| directory.add_seal(receipt.seal()));
        }
        sleep(AGAIN).await;
    }
}
