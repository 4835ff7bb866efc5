//! Keeps a member's archive equal to the group's log: it appends, copies what it lacks from the others, and prunes.

use super::{
    Member,
    history::blocking,
    scrub::{Unmended, mend},
    states::next,
};
use crate::{
    Audit, Base, Entries, Entry, Error, Head,
    archive::PAGE_BYTES,
    client::Wanted,
    rules::{self, Books, charter},
};
use bytes::Bytes;
use quorate_pbft::State;
use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// The time between two attempts at a copy.
const AGAIN: Duration = Duration::from_secs(1);
/// The same for pruning, which takes much more work. It doubles each time.
const PRUNE_AGAIN_MAX: Duration = Duration::from_hours(1);
/// How long a member may lack entries that have left the state, and still count as ready. The slowest one often does briefly.
const GRACE: Duration = Duration::from_secs(5);
/// How often a long copy shows its progress.
const NOTICE_S: u64 = 15;
/// How long the log is executed without a break, which a member that is asked to end has to wait for.
const STINT: Duration = Duration::from_millis(200);
/// The shortest time between two looks at the state, so that many entries share a sync of the archive.
const PERIOD: Duration = Duration::from_millis(200);

/// Whether a member's archive has all entries that have left the state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Coverage {
    /// It has not had them since the member started.
    Pending,
    Whole,
    BehindSince(Instant),
}

impl Coverage {
    pub(super) fn is_enough(self) -> bool {
        self == Self::Whole || matches!(self, Self::BehindSince(since) if since.elapsed() < GRACE)
    }
}

/// Appends the state's entries to the archive, after those that have already left the state.
pub(super) async fn archive(member: &Arc<Member>) -> Result<Infallible, Error> {
    let mut states = member.states.clone();
    loop {
        let state = next(&mut states).await;
        let (trimmed, length) = (Books::of(&state).trimmed, member.history.length());
        member.missing.store(trimmed.length.saturating_sub(length), Relaxed);
        member.coverage.send_modify(|coverage| match coverage {
            _ if length >= trimmed.length => *coverage = Coverage::Whole,
            Coverage::Whole => *coverage = Coverage::BehindSince(Instant::now()),
            _ => {}
        });
        if length < trimmed.length {
            states.mark_changed();
            // An archive that ends before the base is replaced as a whole.
            if length < charter(&state).first() || !copy(member, Wanted::Log(length, trimmed)).await? {
                sleep(AGAIN).await;
                continue;
            }
        }
        while let page @ [_, ..] = &page(&state, member.history.length())[..] {
            append(member, page.to_vec()).await?;
        }
        sleep(PERIOD).await;
    }
}

/// Returns whether the others have given the entries.
async fn copy(member: &Arc<Member>, wanted: Wanted) -> Result<bool, Error> {
    tracing::info!(entries = member.missing.load(Relaxed), "copying the log from other members");
    let (began, notices) = (Instant::now(), AtomicU64::new(0));
    let progress = |missing| {
        member.missing.store(missing, Relaxed);
        let due = began.elapsed().as_secs() / NOTICE_S;
        if notices.swap(due, Relaxed) != due {
            tracing::warn!(missing, "not ready until it has copied the entries of the log");
        }
    };
    let fetched = unless_pruned(member, wanted, progress).await;
    let Ok(mut entries) = fetched.inspect_err(|error| tracing::warn!(%error, "can't copy the log yet"))
    else {
        return Ok(false);
    };
    while let Some(page) = entries.page() {
        append(member, page?).await?;
    }
    Ok(true)
}

/// Fetches entries, but gives up when a later base shows that the others drop them.
async fn unless_pruned(member: &Member, wanted: Wanted, progress: impl Fn(u64)) -> Result<Entries, Error> {
    let (Wanted::Log(from, _) | Wanted::State(Base { log: Head { length: from, .. }, .. })) = wanted;
    let later = async {
        let mut states = member.states.clone();
        loop {
            if let Some(base) = charter(&next(&mut states).await).base.filter(|base| base.log.length > from) {
                return base;
            }
        }
    };
    tokio::select! {
        fetched = member.client.fetch(&member.reader, wanted, &member.history.home, progress) => fetched,
        base = later => Err(Error::Pruned(base)),
    }
}

/// The state's next entries for the archive.
fn page(state: &State, from: u64) -> Vec<Bytes> {
    let mut bytes = 0;
    let has_room = |entry: &Bytes| (bytes < PAGE_BYTES, bytes += entry.len()).0;
    rules::entries(state, from).take_while(has_room).collect()
}

async fn append(member: &Arc<Member>, entries: Vec<Bytes>) -> Result<(), Error> {
    // Only the next entry shows whether the last one in the archive is genuine.
    let genuine = entries.first().and_then(|entry| Entry::head_of(entry)).map(|(previous, _)| previous);
    let is_other = |genuine: &Head| {
        let own = member.history.head();
        own.length == genuine.length && own != *genuine
    };
    while let Some(genuine) = genuine.filter(is_other) {
        match mend(member, &member.history.archive(), Wanted::Log(0, genuine), genuine).await {
            Ok(_) => member.suspicion.notify_one(),
            Err(Unmended::Fatal(error)) => return Err(error),
            Err(Unmended::Unavailable(error)) => {
                tracing::warn!(%error, "can't repair the damaged archive yet");
                sleep(AGAIN).await;
            }
        }
    }
    let writer = Arc::clone(member);
    blocking(move || writer.history.append(&entries)).await?;
    member.archived.notify_one();
    Ok(())
}

/// Moves the beginning of the archive to the base that the group has voted for.
pub(super) async fn prune(member: &Arc<Member>) -> Infallible {
    let (mut states, mut pause) = (member.states.clone(), AGAIN);
    loop {
        let base = charter(&next(&mut states).await).base;
        // A replica that replays its journal shows earlier bases.
        let Some(base) = base.filter(|base| base.log.length > member.history.archive().first.length) else {
            sleep(PERIOD).await;
            continue;
        };
        let has_entries = member.history.length() >= base.log.length;
        let warn = |error: &Error| tracing::warn!(%error, "can't prune the log yet");
        if has_entries && work_out(member, base).await.inspect_err(warn).is_ok()
            || fetch(member, base).await.inspect_err(warn).is_ok()
        {
            tracing::info!(first = base.log.length, "pruned the log");
            pause = AGAIN;
        } else {
            pause = if has_entries { PRUNE_AGAIN_MAX.min(2 * pause) } else { AGAIN };
            sleep(pause).await;
            states.mark_changed();
        }
    }
}

/// Executes the archive up to the base. The replica's own state has moved on since.
async fn work_out(member: &Arc<Member>, base: Base) -> Result<(), Error> {
    let own = Arc::clone(member);
    let mut audit =
        blocking(move || Audit::of_archive(own.client.file().clone(), &own.history.archive())).await?;
    while audit.head().length < base.log.length {
        let (archive, end) = (member.history.archive(), Instant::now() + STINT);
        audit = blocking(move || {
            for index in audit.head().length..base.log.length {
                audit.check(&archive.entry(index)?).map_err(|error| archive.damaged(error))?;
                if Instant::now() > end {
                    break;
                }
            }
            Ok::<_, Error>(audit)
        })
        .await?;
    }
    let writer = Arc::clone(member);
    blocking(move || writer.history.prune(base, audit.pages().map(Ok), None)).await
}

/// Takes the state at the base from the others.
async fn fetch(member: &Arc<Member>, base: Base) -> Result<(), Error> {
    let pages = unless_pruned(member, Wanted::State(base), drop).await?;
    // Damage on both sides of the base can't be repaired in place, because the others have dropped its beginning.
    let damage = member.damage.borrow().filter(|end| end.length > base.log.length);
    let first = match damage {
        Some(end) => Some(unless_pruned(member, Wanted::Log(base.log.length, end), drop).await?),
        None => None,
    };
    let writer = Arc::clone(member);
    blocking(move || writer.history.prune(base, pages, first)).await
}
