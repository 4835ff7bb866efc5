//! The conformance suite for stores and for the leader elections and announcements that use them.

use super::{EngineUnderTest, refused, soon};
use crate::store::{
    Change, Entry, LeaseId, Revision, Store, StoreError, Watch,
    announce::{Announcement, announce},
    election::Leadership,
};
use bytes::Bytes;
use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicU32, Ordering},
    },
    time::Duration,
};

const TTL: Duration = Duration::from_secs(5);

/// The key with the leader of the election in these checks.
const LEADER: &str = "leaders/e";

/// A time to live that outlasts every check.
const LONG: Duration = Duration::from_secs(3600);

/// A test for each check.
#[doc(hidden)]
#[macro_export]
macro_rules! store_conformance {
    ($subject:expr) => {
        $crate::conformance_tests!(store, $subject;
            an_unknown_key_has_no_value,
            a_key_has_its_latest_value,
            each_change_has_a_higher_revision,
            a_deleted_key_has_no_value,
            deleting_a_missing_key_changes_nothing,
            list_returns_the_keys_with_a_prefix_in_order,
            list_with_an_empty_prefix_returns_all_keys,
            a_swap_requires_the_current_revision,
            a_swap_can_create_a_missing_key,
            a_swap_can_delete_a_key,
            a_swap_of_a_deleted_key_conflicts,
            only_one_of_several_concurrent_swaps_succeeds,
            a_leased_key_is_deleted_when_its_lease_ends,
            a_renewed_lease_starts_again,
            an_expired_lease_cannot_be_renewed_or_used,
            revoking_a_lease_deletes_its_keys,
            revoking_twice_is_harmless,
            a_key_survives_its_lease_if_written_without_it,
            a_key_is_deleted_with_its_latest_lease,
            a_watch_returns_all_changes_of_its_prefix_in_order,
            a_watch_can_start_with_an_old_revision,
            a_watch_after_a_list_misses_no_change,
            a_watch_can_start_with_a_future_revision,
            a_watch_returns_keys_deleted_with_their_lease,
            a_watch_from_a_compacted_revision_fails,
            a_slow_watch_is_compacted_and_does_not_delay_others,
            a_dropped_watch_is_removed,
            all_watches_see_concurrent_changes_in_the_same_order,
            only_one_candidate_leads_until_the_next_takes_over,
            concurrent_candidates_lead_in_turn,
            a_dropped_leadership_is_given_up,
            leadership_is_lost_with_its_lease,
            a_crashed_leader_is_replaced_when_its_lease_expires,
            a_dropped_campaign_leaves_no_keys,
            an_announcement_is_valid_until_it_is_withdrawn,
            a_lost_announcement_is_repeated,
            an_instance_is_announced_only_once,
        );
    };
}

fn store(subject: &EngineUnderTest) -> &dyn Store {
    subject.engine.store()
}

async fn put(subject: &EngineUnderTest, key: &str, value: &'static str) -> Revision {
    store(subject).put(key, value.into(), None).await.expect("put")
}

async fn put_leased(subject: &EngineUnderTest, key: &str, lease: LeaseId) -> Revision {
    store(subject).put(key, "v".into(), Some(lease)).await.expect("put")
}

async fn value(subject: &EngineUnderTest, key: &str) -> Option<Bytes> {
    store(subject).get(key).await.expect("got").map(|entry| entry.value)
}

async fn keys(subject: &EngineUnderTest, prefix: &str) -> Vec<String> {
    let (entries, _) = store(subject).list(prefix).await.expect("listed");
    entries.into_iter().map(|entry| entry.key).collect()
}

async fn next(watch: &mut Watch) -> Change {
    soon(watch.recv()).await.expect("the watch lives").expect("a change")
}

fn changed(key: &str, value: &'static str, revision: Revision) -> Change {
    Change::Put(Entry { key: key.into(), value: value.into(), revision })
}

async fn swap(
    subject: &EngineUnderTest,
    key: &str,
    seen: Option<Revision>,
    value: Option<&'static str>,
) -> Result<Revision, StoreError> {
    store(subject).compare_and_swap(key, seen, value.map(Bytes::from), None).await
}

async fn conflicts(subject: &EngineUnderTest, key: &str, seen: Option<Revision>) {
    let error = refused(swap(subject, key, seen, Some("x")).await);
    assert!(matches!(&error, StoreError::Conflict { key: named } if named == key), "{error}");
    let error = refused(swap(subject, key, seen, None).await);
    assert!(matches!(&error, StoreError::Conflict { key: named } if named == key), "{error}");
}

pub async fn an_unknown_key_has_no_value(subject: &EngineUnderTest) {
    assert_eq!(store(subject).get("a").await.expect("got"), None);
}

pub async fn a_key_has_its_latest_value(subject: &EngineUnderTest) {
    put(subject, "a", "1").await;
    let revision = put(subject, "a", "2").await;
    let entry = Entry { key: "a".into(), value: "2".into(), revision };
    assert_eq!(store(subject).get("a").await.expect("got"), Some(entry));
}

pub async fn each_change_has_a_higher_revision(subject: &EngineUnderTest) {
    let mut seen = vec![put(subject, "a", "1").await, put(subject, "b", "1").await];
    store(subject).delete("b").await.expect("deleted");
    seen.push(swap(subject, "a", Some(seen[0]), Some("2")).await.expect("swapped"));
    seen.push(put(subject, "b", "2").await);
    assert!(seen.is_sorted_by(|a, b| a < b), "{seen:?}");
    assert_eq!(store(subject).list("").await.expect("listed").1, seen[3]);
}

pub async fn a_deleted_key_has_no_value(subject: &EngineUnderTest) {
    put(subject, "a", "1").await;
    assert!(store(subject).delete("a").await.expect("deleted"));
    assert_eq!(value(subject, "a").await, None);
}

pub async fn deleting_a_missing_key_changes_nothing(subject: &EngineUnderTest) {
    let revision = put(subject, "a", "1").await;
    assert!(!store(subject).delete("b").await.expect("nothing to delete"));
    assert_eq!(store(subject).list("").await.expect("listed").1, revision);
}

pub async fn list_returns_the_keys_with_a_prefix_in_order(subject: &EngineUnderTest) {
    for key in ["sets/b", "sets/a", "setsx", "set", "sets0", "sets/é", "sets/\u{10ffff}x", "sets/"] {
        put(subject, key, "1").await;
    }
    let listed = keys(subject, "sets/").await;
    assert_eq!(listed, ["sets/", "sets/a", "sets/b", "sets/é", "sets/\u{10ffff}x"]);
    assert_eq!(keys(subject, "sets/é").await, ["sets/é"]);
    assert_eq!(keys(subject, "sets/\u{10ffff}").await, ["sets/\u{10ffff}x"]);
    assert!(keys(subject, "sets//").await.is_empty());
}

pub async fn list_with_an_empty_prefix_returns_all_keys(subject: &EngineUnderTest) {
    assert_eq!(store(subject).list("").await.expect("listed").0, []);
    put(subject, "b", "1").await;
    put(subject, "a", "1").await;
    assert_eq!(keys(subject, "").await, ["a", "b"]);
}

pub async fn a_swap_requires_the_current_revision(subject: &EngineUnderTest) {
    let first = put(subject, "a", "1").await;
    let second = swap(subject, "a", Some(first), Some("2")).await.expect("swapped");
    conflicts(subject, "a", Some(first)).await;
    conflicts(subject, "a", None).await;
    conflicts(subject, "a", Some(second.next())).await;
    assert_eq!(value(subject, "a").await, Some("2".into()));
}

pub async fn a_swap_can_create_a_missing_key(subject: &EngineUnderTest) {
    swap(subject, "a", None, Some("1")).await.expect("created");
    conflicts(subject, "a", None).await;
    assert_eq!(value(subject, "a").await, Some("1".into()));
}

pub async fn a_swap_can_delete_a_key(subject: &EngineUnderTest) {
    let revision = put(subject, "a", "1").await;
    let removed = swap(subject, "a", Some(revision), None).await.expect("removed");
    assert!(removed > revision);
    assert_eq!(value(subject, "a").await, None);
}

pub async fn a_swap_of_a_deleted_key_conflicts(subject: &EngineUnderTest) {
    let revision = put(subject, "a", "1").await;
    store(subject).delete("a").await.expect("deleted");
    conflicts(subject, "a", Some(revision)).await;
    // A key that is created again has a newer revision, so it can't be confused with the old one.
    put(subject, "a", "1").await;
    conflicts(subject, "a", Some(revision)).await;
}

pub async fn only_one_of_several_concurrent_swaps_succeeds(subject: &EngineUnderTest) {
    let seen = put(subject, "a", "0").await;
    let mut running = tokio::task::JoinSet::new();
    for number in 0..16 {
        let engine = Arc::clone(&subject.engine);
        running.spawn(async move {
            let value = Some(Bytes::from(number.to_string()));
            engine.store().compare_and_swap("a", Some(seen), value, None).await.is_ok()
        });
    }
    let won = soon(running.join_all()).await;
    assert_eq!(won.into_iter().filter(|won| *won).count(), 1);
}

pub async fn a_leased_key_is_deleted_when_its_lease_ends(subject: &EngineUnderTest) {
    let lease = store(subject).grant(TTL).await.expect("granted");
    let (_, from) = store(subject).list("").await.expect("listed");
    let mut watch = store(subject).watch("b", from.next()).await.expect("watching");
    put_leased(subject, "a", lease).await;
    swap(subject, "stays", None, Some("1")).await.expect("created");
    let created = store(subject).compare_and_swap("b", None, Some("v".into()), Some(lease)).await;
    created.expect("created");
    subject.time.pass(TTL / 2).await;
    assert_eq!(keys(subject, "").await, ["a", "b", "stays"]);
    subject.time.pass(TTL).await;
    next(&mut watch).await;
    assert!(matches!(next(&mut watch).await, Change::Deleted { .. }));
    assert_eq!(keys(subject, "").await, ["stays"]);
}

pub async fn a_renewed_lease_starts_again(subject: &EngineUnderTest) {
    let lease = store(subject).grant(TTL).await.expect("granted");
    put_leased(subject, "a", lease).await;
    for _ in 0..3 {
        subject.time.pass(TTL * 2 / 3).await;
        store(subject).renew(lease).await.expect("renewed");
    }
    assert!(value(subject, "a").await.is_some());
}

pub async fn an_expired_lease_cannot_be_renewed_or_used(subject: &EngineUnderTest) {
    let lease = store(subject).grant(TTL).await.expect("granted");
    subject.time.pass(TTL * 2).await;
    for lease in [lease, LeaseId(u64::MAX), LeaseId(987_654)] {
        let error = refused(store(subject).renew(lease).await);
        assert!(matches!(error, StoreError::LeaseGone(gone) if gone == lease), "{error}");
        let error = refused(store(subject).put("a", "1".into(), Some(lease)).await);
        assert!(matches!(error, StoreError::LeaseGone(gone) if gone == lease), "{error}");
        let error = refused(store(subject).compare_and_swap("a", None, Some("1".into()), Some(lease)).await);
        assert!(matches!(error, StoreError::LeaseGone(gone) if gone == lease), "{error}");
    }
    assert_eq!(value(subject, "a").await, None);
}

pub async fn revoking_a_lease_deletes_its_keys(subject: &EngineUnderTest) {
    let lease = store(subject).grant(TTL).await.expect("granted");
    put_leased(subject, "a", lease).await;
    put(subject, "b", "1").await;
    store(subject).revoke(lease).await.expect("revoked");
    assert_eq!(keys(subject, "").await, ["b"]);
    assert!(matches!(refused(store(subject).renew(lease).await), StoreError::LeaseGone(_)));
}

pub async fn revoking_twice_is_harmless(subject: &EngineUnderTest) {
    let lease = store(subject).grant(TTL).await.expect("granted");
    store(subject).revoke(lease).await.expect("revoked");
    store(subject).revoke(lease).await.expect("nothing to revoke");
}

pub async fn a_key_survives_its_lease_if_written_without_it(subject: &EngineUnderTest) {
    let lease = store(subject).grant(TTL).await.expect("granted");
    put_leased(subject, "a", lease).await;
    put(subject, "a", "mine").await;
    store(subject).revoke(lease).await.expect("revoked");
    assert_eq!(value(subject, "a").await, Some("mine".into()));
}

pub async fn a_key_is_deleted_with_its_latest_lease(subject: &EngineUnderTest) {
    let first = store(subject).grant(TTL).await.expect("granted");
    let second = store(subject).grant(TTL).await.expect("granted");
    put_leased(subject, "a", first).await;
    put_leased(subject, "a", second).await;
    store(subject).revoke(first).await.expect("revoked");
    assert!(value(subject, "a").await.is_some());
    store(subject).revoke(second).await.expect("revoked");
    assert!(value(subject, "a").await.is_none());
}

pub async fn a_watch_returns_all_changes_of_its_prefix_in_order(subject: &EngineUnderTest) {
    let mut watch = store(subject).watch("sets/", Revision(0)).await.expect("watching");
    let first = put(subject, "sets/a", "1").await;
    put(subject, "other", "1").await;
    let second = put(subject, "sets/a", "2").await;
    store(subject).delete("sets/a").await.expect("deleted");
    let third = put(subject, "sets/b", "3").await;
    assert_eq!(next(&mut watch).await, changed("sets/a", "1", first));
    assert_eq!(next(&mut watch).await, changed("sets/a", "2", second));
    let deleted = next(&mut watch).await;
    assert!(matches!(&deleted, Change::Deleted { key, .. } if key == "sets/a"), "{deleted:?}");
    assert!(second < deleted.revision() && deleted.revision() < third);
    assert_eq!(next(&mut watch).await, changed("sets/b", "3", third));
}

pub async fn a_watch_can_start_with_an_old_revision(subject: &EngineUnderTest) {
    put(subject, "a", "1").await;
    let second = put(subject, "a", "2").await;
    let third = put(subject, "b", "3").await;
    let mut watch = store(subject).watch("", second).await.expect("watching");
    let fourth = put(subject, "a", "4").await;
    assert_eq!(next(&mut watch).await, changed("a", "2", second));
    assert_eq!(next(&mut watch).await, changed("b", "3", third));
    assert_eq!(next(&mut watch).await, changed("a", "4", fourth));
}

pub async fn a_watch_after_a_list_misses_no_change(subject: &EngineUnderTest) {
    const CHANGES: u32 = 100;
    let engine = Arc::clone(&subject.engine);
    let writer = tokio::spawn(async move {
        for number in 0..CHANGES {
            engine.store().put("n", number.to_string().into(), None).await.expect("put");
        }
    });
    for _ in 0..10 {
        let (entries, revision) = store(subject).list("n").await.expect("listed");
        let mut watch = store(subject).watch("n", revision.next()).await.expect("watching");
        let mut last: Option<u32> = entries.first().map(number);
        while last != Some(CHANGES - 1) {
            let Change::Put(entry) = next(&mut watch).await else { panic!("nothing is deleted") };
            let this = number(&entry);
            assert_eq!(this, last.map_or(0, |last| last + 1));
            last = Some(this);
        }
    }
    soon(writer).await.expect("no panic");
}

fn number(entry: &Entry) -> u32 {
    std::str::from_utf8(&entry.value).expect("text").parse().expect("a number")
}

pub async fn a_watch_can_start_with_a_future_revision(subject: &EngineUnderTest) {
    let revision = put(subject, "a", "1").await;
    let mut watch = store(subject).watch("a", Revision(revision.0 + 3)).await.expect("watching");
    put(subject, "a", "2").await;
    put(subject, "a", "3").await;
    let fourth = put(subject, "a", "4").await;
    assert_eq!(next(&mut watch).await, changed("a", "4", fourth));
}

pub async fn a_watch_returns_keys_deleted_with_their_lease(subject: &EngineUnderTest) {
    let lease = store(subject).grant(TTL).await.expect("granted");
    let put = put_leased(subject, "a", lease).await;
    let mut watch = store(subject).watch("a", put.next()).await.expect("watching");
    subject.time.pass(TTL * 2).await;
    let change = next(&mut watch).await;
    assert!(matches!(&change, Change::Deleted { key, .. } if key == "a"), "{change:?}");
    assert!(change.revision() > put);
}

/// Changes a key so often that the engine has to drop history and slow watches.
async fn change_often(subject: &EngineUnderTest) -> Revision {
    let mut last = Revision(0);
    for _ in 0..subject.changes_kept + 10 {
        last = put(subject, "often", "1").await;
    }
    if let Some(compact) = &subject.compact {
        compact().await;
    }
    last
}

pub async fn a_watch_from_a_compacted_revision_fails(subject: &EngineUnderTest) {
    let first = put(subject, "a", "1").await;
    let last = change_often(subject).await;
    let mut watch = store(subject).watch("", first).await.expect("watching");
    let end = refused(soon(watch.recv()).await.expect("it is told why it ends"));
    assert!(matches!(end, StoreError::Compacted(revision) if revision == first), "{end}");
    assert!(soon(watch.recv()).await.is_none());
    let mut watch = store(subject).watch("", last).await.expect("watching");
    assert_eq!(next(&mut watch).await.revision(), last);
}

pub async fn a_slow_watch_is_compacted_and_does_not_delay_others(subject: &EngineUnderTest) {
    let mut slow = store(subject).watch("often", Revision(0)).await.expect("watching");
    change_often(subject).await;
    let mut before = Revision(0);
    let end = loop {
        match soon(slow.recv()).await.expect("it is told why it ends") {
            Ok(change) => {
                assert!(before.0 == 0 || change.revision() == before.next(), "nothing is left out");
                before = change.revision();
            }
            Err(end) => break end,
        }
    };
    assert!(matches!(end, StoreError::Compacted(_)), "{end}");
    assert!(soon(slow.recv()).await.is_none());
}

pub async fn a_dropped_watch_is_removed(subject: &EngineUnderTest) {
    let dropped = store(subject).watch("", Revision(0)).await.expect("watching");
    let mut kept = store(subject).watch("", Revision(0)).await.expect("watching");
    drop(dropped);
    let revision = put(subject, "a", "1").await;
    assert_eq!(next(&mut kept).await, changed("a", "1", revision));
}

pub async fn all_watches_see_concurrent_changes_in_the_same_order(subject: &EngineUnderTest) {
    const EACH: u32 = 10;
    let mut watches = Vec::new();
    for _ in 0..3 {
        watches.push(store(subject).watch("k", Revision(0)).await.expect("watching"));
    }
    let mut running = tokio::task::JoinSet::new();
    for writer in 0..8 {
        let engine = Arc::clone(&subject.engine);
        running.spawn(async move {
            for number in 0..EACH {
                let key = format!("k{}", (writer + number) % 4);
                engine.store().put(&key, format!("{writer}/{number}").into(), None).await.expect("put");
            }
        });
    }
    soon(running.join_all()).await;
    let mut told: Vec<Vec<Change>> = Vec::new();
    for mut watch in watches {
        let mut changes = Vec::new();
        for _ in 0..8 * EACH {
            changes.push(next(&mut watch).await);
        }
        told.push(changes);
    }
    assert!(told.iter().all(|one| *one == told[0]), "every watch was told the same");
    assert!(told[0].is_sorted_by(|a, b| a.revision() < b.revision()));
    // Replaying the changes gives the current entries.
    let mut replayed = BTreeMap::new();
    for change in &told[0] {
        if let Change::Put(entry) = change {
            replayed.insert(entry.key.clone(), entry.clone());
        }
    }
    let (entries, _) = store(subject).list("k").await.expect("listed");
    assert_eq!(entries, replayed.into_values().collect::<Vec<_>>());
}

/// Waits until an instance leads.
fn elected(subject: &EngineUnderTest, instance: &str) -> impl Future<Output = Leadership> + use<> {
    let (store, instance) = (Arc::clone(&subject.engine.store), instance.to_owned());
    async move { Leadership::campaign(&store, "e", &instance, LONG).await.expect("elected") }
}

pub async fn only_one_candidate_leads_until_the_next_takes_over(subject: &EngineUnderTest) {
    let first = elected(subject, "first").await;
    let second = tokio::spawn(elected(subject, "second"));
    assert_eq!(value(subject, LEADER).await, Some("first".into()));
    let term = first.term();
    first.resign().await;
    let second = soon(second).await.expect("no panic");
    assert!(second.term() > term);
    assert_eq!(value(subject, LEADER).await, Some("second".into()));
}

pub async fn concurrent_candidates_lead_in_turn(subject: &EngineUnderTest) {
    let first = elected(subject, "first").await;
    let mut running = tokio::task::JoinSet::new();
    let leaders = Arc::new(AtomicU32::new(0));
    for number in 0..4 {
        let (campaign, leaders) = (elected(subject, &number.to_string()), Arc::clone(&leaders));
        running.spawn(async move {
            let leadership = campaign.await;
            assert_eq!(leaders.fetch_add(1, Ordering::SeqCst), 0, "alone");
            tokio::task::yield_now().await;
            leaders.fetch_sub(1, Ordering::SeqCst);
            leadership.resign().await;
        });
    }
    first.resign().await;
    soon(running.join_all()).await;
}

pub async fn a_dropped_leadership_is_given_up(subject: &EngineUnderTest) {
    drop(elected(subject, "first").await);
    soon(elected(subject, "second")).await;
}

pub async fn leadership_is_lost_with_its_lease(subject: &EngineUnderTest) {
    let first = elected(subject, "first").await;
    store(subject).delete(LEADER).await.expect("deleted");
    soon(first.lost()).await;
    assert!(first.is_lost());
    let second = soon(elected(subject, "second")).await;
    first.resign().await;
    assert!(!second.is_lost(), "a former leader gives up nothing");
    assert_eq!(value(subject, LEADER).await, Some("second".into()));
}

pub async fn a_crashed_leader_is_replaced_when_its_lease_expires(subject: &EngineUnderTest) {
    // After a crash, the key has a lease that is not renewed.
    let lease = store(subject).grant(TTL).await.expect("granted");
    put_leased(subject, LEADER, lease).await;
    let second = tokio::spawn(elected(subject, "second"));
    subject.time.pass(TTL * 2).await;
    soon(second).await.expect("no panic");
}

pub async fn a_dropped_campaign_leaves_no_keys(subject: &EngineUnderTest) {
    let first = elected(subject, "first").await;
    let campaign = elected(subject, "second");
    assert!(tokio::time::timeout(Duration::from_millis(20), campaign).await.is_err(), "the first leads");
    first.resign().await;
    assert_eq!(value(subject, LEADER).await, None);
}

async fn announced(subject: &EngineUnderTest) -> Result<Announcement, StoreError> {
    announce(&subject.engine.store, "daemons/gateway/a1".into(), "here".into(), LONG).await
}

pub async fn an_announcement_is_valid_until_it_is_withdrawn(subject: &EngineUnderTest) {
    let announcement = announced(subject).await.expect("announced");
    assert_eq!(value(subject, "daemons/gateway/a1").await.as_deref(), Some(&b"here"[..]));
    announcement.withdraw().await;
    assert_eq!(value(subject, "daemons/gateway/a1").await, None);
}

pub async fn a_lost_announcement_is_repeated(subject: &EngineUnderTest) {
    let _announcement = announced(subject).await.expect("announced");
    let (_, from) = store(subject).list("daemons/").await.expect("listed");
    let mut watch = store(subject).watch("daemons/", from.next()).await.expect("watching");
    store(subject).delete("daemons/gateway/a1").await.expect("deleted");
    assert!(matches!(next(&mut watch).await, Change::Deleted { .. }));
    assert!(matches!(next(&mut watch).await, Change::Put(_)));
}

pub async fn an_instance_is_announced_only_once(subject: &EngineUnderTest) {
    let _announcement = announced(subject).await.expect("announced");
    let error = announced(subject).await.err().expect("refused");
    assert!(matches!(error, StoreError::Conflict { .. }), "{error}");
}
