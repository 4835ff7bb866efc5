//! Finds damage in a member's archive, and repairs it from the others.
//!
//! Each entry has the hash of the one before, and the replica's state has that of the last one. So a pass goes backwards, and always
//! knows what the next entry has to be. There is one at each start, one each day, and one when a reader has met damage.

use super::{Member, health::count_scrub, history::blocking, ids, states::next};
use crate::{Archive, Entries, Entry, Error, Head, client::Wanted, rules::Books};
use quorate_formats::encoding::Encoded;
use std::{
    convert::Infallible,
    fs,
    sync::Arc,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

/// The time between two passes.
const EVERY: Duration = Duration::from_hours(24);
/// The shortest one, and the time between two attempts at a repair.
const AGAIN: Duration = Duration::from_secs(1);
/// How long a pass reads without a break. It then rests three times as long, so that it takes a quarter of a core at most.
const STINT: Duration = Duration::from_millis(50);

/// Why a repair has failed.
pub(super) enum Unmended {
    /// The others have not given the entries.
    Unavailable(Error),
    /// The archive can't be written, or has another history than the group. That may be evidence, so it stays as it is.
    Fatal(Error),
}

/// Ends only when the archive can't be repaired.
pub(super) async fn scrub(member: &Arc<Member>) -> Result<Infallible, Error> {
    let mut states = member.states.clone();
    loop {
        states.mark_changed();
        let (length, mut head) = (member.history.length(), Books::of(&next(&mut states).await).head);
        // A replica that replays its journal shows earlier states.
        while head.length < length {
            head = Books::of(&next(&mut states).await).head;
        }
        let log = member.history.reaching(head.length).await;
        let mut passed = pass(member, &log, Wanted::Log(0, head), head).await;
        if let (Ok(is_whole), Some(base)) = (&passed, log.base()) {
            let (is_whole, state) = match log.state(true) {
                // The log was pruned again meanwhile.
                Err(_) if !Arc::ptr_eq(&log, &member.history.archive()) => continue,
                state => (*is_whole, Arc::new(state?)),
            };
            passed = pass(member, &state, Wanted::State(base), base.state).await.map(|also| also && is_whole);
        }
        drop(log);
        match passed {
            Ok(true) => {
                member.damage.send_replace(None);
                count_scrub(1, 0);
                let _ = timeout(EVERY, member.suspicion.notified()).await;
            }
            // The next pass confirms the repair.
            Ok(false) => _ = member.damage.send_replace(None),
            Err(Unmended::Unavailable(error)) => {
                tracing::warn!(%error, "can't repair the damaged archive yet")
            }
            Err(Unmended::Fatal(error)) => return Err(error),
        }
        sleep(AGAIN).await;
    }
}

/// Checks and repairs an archive up to a genuine head. Returns whether it was whole.
async fn pass(
    member: &Arc<Member>,
    archive: &Arc<Archive>,
    wanted: Wanted,
    mut head: Head,
) -> Result<bool, Unmended> {
    let mut is_whole = true;
    while head.length > archive.first.length {
        let (read, has_ids) = (Arc::clone(archive), matches!(wanted, Wanted::Log(..)));
        let is_damaged;
        (head, is_damaged) = blocking(move || stint(&read, head, has_ids)).await;
        if is_damaged {
            is_whole = false;
            head = mend(member, archive, wanted, head).await?;
        } else if head.length > archive.first.length {
            sleep(3 * STINT).await;
        }
    }
    Ok(is_whole)
}

/// Checks entries for a while. Returns the log before them, and whether its last entry is damaged.
fn stint(archive: &Archive, mut head: Head, has_ids: bool) -> (Head, bool) {
    let (end, ids) = (Instant::now() + STINT, ids::open(archive).ok().filter(|_| has_ids));
    while head.length > archive.first.length && Instant::now() < end {
        let Some(bytes) = archive.last_of(head) else { return (head, true) };
        head = Entry::head_of(&bytes).map_or(archive.first, |(before, _)| before);
        if let Some((file, entry)) = ids.as_ref().zip(Entry::from_bytes(bytes))
            && ids::correct(file, archive, &entry).unwrap_or(true)
        {
            tracing::warn!(index = head.length, "the id of an entry was damaged; check this machine's disk");
        }
    }
    (head, false)
}

/// Replaces the last entry before a genuine head, and the damaged ones before it. Returns the log before them.
pub(super) async fn mend(
    member: &Arc<Member>,
    archive: &Arc<Archive>,
    wanted: Wanted,
    head: Head,
) -> Result<Head, Unmended> {
    if member
        .damage
        .send_replace(Some(if let Wanted::Log(..) = wanted { head } else { archive.first }))
        .is_none()
    {
        tracing::warn!(index = head.length - 1, "repairing a damaged archive; check this machine's disk");
    }
    let has = |head: Head| head == archive.first || archive.last_of(head).is_some();
    let forked =
        || Unmended::Fatal(archive.damaged(format!("the group's entry {} does not follow", head.length)));
    let mut run = Entries::up_to(head, &member.history.home).map_err(Unmended::Fatal)?;
    // The others may have damage nearby, so the first request is for one entry, and so is that after a failure.
    let mut span = 1;
    while run.previous == head || !has(run.previous) {
        let before = run.previous.length;
        if before == archive.first.length {
            return Err(forked());
        }
        let from = before.saturating_sub(span).max(archive.first.length);
        span = match member.client.prepend(&member.reader, wanted, from, &mut run).await {
            Ok(()) => span.saturating_mul(2),
            Err(_) if span > 1 => 1,
            Err(error) => return Err(Unmended::Unavailable(error)),
        };
        // No damage makes two entries that fit each other, but not the group's log.
        let own = archive.entry(run.previous.length).map(|entry| entry.previous);
        if run.previous.length < before && own.is_ok_and(|own| own != run.previous && has(own)) {
            return Err(forked());
        }
    }
    // A last entry that fits the one before may be another history, too, and so be evidence.
    if let Ok(own) = archive.entry(head.length - 1)
        && own.previous == run.previous
        && archive.length().is_ok_and(|length| length == head.length)
    {
        let file = member.history.home.join(format!("replaced-{}", own.previous.length));
        fs::write(&file, own.to_bytes()).map_err(|error| Unmended::Fatal(Error::at(&file)(error)))?;
        tracing::warn!(file = %file.display(), "kept the last entry of the archive, which is not the group's");
    }
    let (before, writer, archive) = (run.previous, Arc::clone(member), Arc::clone(archive));
    blocking(move || writer.history.overwrite(&archive, run)).await.map_err(Unmended::Fatal)?;
    let entries = head.length - before.length;
    count_scrub(0, entries);
    tracing::warn!(from = before.length, entries, "repaired the archive from other members");
    Ok(before)
}
