//! Watches during faults of members and connections.

use super::faults::works;
use crate::{
    http::Http,
    servers::{
        etcd::{self, Etcd},
        proxy::Proxy,
    },
};
use etcd_client::{Client, PutOptions, Txn, TxnOp};
use quorate_engines::{
    conformance::soon,
    store::{
        Change, Revision, Store, StoreError, Watch,
        etcd::{EtcdOptions, EtcdStore},
    },
};
use rand::RngExt;
use std::time::Duration;

async fn store(endpoints: Vec<String>) -> EtcdStore {
    let options = EtcdOptions { watch_capacity: 100_000, ..EtcdOptions::new(endpoints) };
    EtcdStore::connect(options).await.expect("it answers")
}

async fn next(watch: &mut Watch) -> Change {
    soon(watch.recv()).await.expect("the watch lives").expect("a change")
}

/// The changes up to the change of this key.
pub(crate) async fn until(watch: &mut Watch, last: &str) -> Vec<Change> {
    let mut told = Vec::new();
    loop {
        told.push(next(watch).await);
        if told.last().is_some_and(|change| change.key() == last) {
            return told;
        }
    }
}

/// The value of a member's metric.
async fn figure(endpoint: &str, name: &str) -> f64 {
    let answer = Http::new(Duration::from_secs(60)).get(&format!("{endpoint}/metrics")).send().await;
    let text = answer.expect("it answers").text();
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
    line.expect("there is such a figure").parse().expect("a number")
}

const WATCHERS: &str = "etcd_debugging_mvcc_watcher_total";

/// Waits until a member's metric has an expected value. etcd announces no change of it.
async fn reaches(endpoint: &str, name: &str, is_expected: impl Fn(f64) -> bool) {
    let reached = async {
        while !is_expected(figure(endpoint, name).await) {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    soon(reached).await;
}

/// Waits until a member has this number of watches.
async fn watchers(endpoint: &str, many: f64) {
    reaches(endpoint, WATCHERS, |watchers| watchers == many).await;
}

/// Changes several keys at one revision, as transactions and expiring leases do, and single keys.
async fn write(endpoint: String) {
    let mut client = Client::connect([endpoint], None).await.expect("connected");
    let key = |name: &str, number: u32| format!("quorate/k/{name}{}", number % 7);
    for number in 0..150_u32 {
        let value = number.to_string();
        let put = |name| TxnOp::put(key(name, number), value.clone(), None);
        client.txn(Txn::new().and_then([put("a"), put("b"), put("c")])).await.expect("done");
        let lease = client.lease_grant(60, None).await.expect("granted").id();
        for name in ["d", "e", "f"] {
            let leased = PutOptions::new().with_lease(lease);
            client.put(key(name, number), value.clone(), Some(leased)).await.expect("put");
        }
        client.lease_revoke(lease).await.expect("revoked");
        client.delete(key("a", number), None).await.expect("deleted");
    }
    client.put("quorate/k/end", "", None).await.expect("put");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_watch_with_a_failing_connection_receives_every_change_once() {
    let etcd = Etcd::start(1);
    let proxy = Proxy::to(&etcd.endpoint(0)).await;
    let cut = store(vec![proxy.endpoint.clone()]).await;
    let mut watch = cut.watch("k/", Revision(0)).await.expect("watching");
    let writer = tokio::spawn(write(etcd.endpoint(0)));
    let (mut told, mut cuts) = (Vec::new(), 0);
    let mut whole = rand::rng().random_range(1..40);
    loop {
        let change = next(&mut watch).await;
        let last = change.key() == "k/end";
        told.push(change);
        if last {
            break;
        }
        whole -= 1;
        if whole == 0 {
            proxy.cut();
            cuts += 1;
            whole = rand::rng().random_range(1..40);
        }
    }
    soon(writer).await.expect("no panic");
    let whole = store(etcd.endpoints()).await;
    let truth = until(&mut whole.watch("k/", Revision(0)).await.expect("watching"), "k/end").await;
    assert_eq!(truth.len(), 150 * 10 + 1, "each change is one");
    assert!(cuts > 10, "it was cut");
    assert_eq!(told, truth, "after {cuts} cuts");
}

#[tokio::test]
async fn a_watch_that_was_disconnected_until_the_compaction_is_compacted() {
    let mut etcd = Etcd::start(3);
    let one = store(vec![etcd.endpoint(0)]).await;
    let others = store(etcd.endpoints()[1..].to_vec()).await;
    let mut watch = one.watch("k/", Revision(0)).await.expect("watching");
    let seen = others.put("k/a", "1".into(), None).await.expect("put");
    assert_eq!(next(&mut watch).await.revision(), seen);
    etcd.kill(0);
    others.get("k/a").await.expect("two of three are a quorum");
    others.put("k/a", "2".into(), None).await.expect("put");
    let last = others.put("k/a", "3".into(), None).await.expect("put");
    etcd.compact(last.0);
    etcd.restart(0);
    let end = soon(watch.recv()).await.expect("it is told why it ends").expect_err("it has missed a change");
    assert!(matches!(end, StoreError::Compacted(from) if from == seen.next()), "{end}");
    assert_eq!(end.to_string(), format!("changes since revision {} are no longer kept", seen.next().0));
    assert!(soon(watch.recv()).await.is_none());
    let (entries, revision) = one.list("k/").await.expect("listed");
    assert_eq!((entries[0].value.as_ref(), entries[0].revision), (&b"3"[..], last));
    let mut watch = one.watch("k/", revision.next()).await.expect("watching");
    let fourth = others.put("k/a", "4".into(), None).await.expect("put");
    assert_eq!(next(&mut watch).await.revision(), fourth);
}

#[tokio::test]
async fn an_idle_watch_survives_compactions() {
    let mut etcd = Etcd::start(1);
    let store = store(etcd.endpoints()).await;
    let mut watch = store.watch("idle/", Revision(0)).await.expect("watching");
    for _ in 0..10 {
        store.put("busy", "1".into(), None).await.expect("put");
    }
    // The store reports its progress to the watch. The second report after the writes is certainly later than
    // these.
    let told = "grpc_server_msg_sent_total{grpc_method=\"Watch\",grpc_service=\"etcdserverpb.Watch\",grpc_type=\"bidi_stream\"}";
    let before = figure(&etcd.endpoint(0), told).await;
    reaches(&etcd.endpoint(0), told, |reports| reports >= before + 2.0).await;
    etcd.compact(etcd.revision());
    etcd.kill(0);
    etcd.restart(0);
    // The client may only now notice that the connection to the former process is broken.
    let revision = works(|| store.put("idle/a", "1".into(), None)).await;
    assert_eq!(next(&mut watch).await.revision(), revision);
}

#[tokio::test]
async fn a_watch_moves_from_a_stopped_member_to_another_one() {
    let etcd = Etcd::start(3);
    // The leader is not stopped, because no reads are possible during an election.
    let leader = etcd.leader();
    let followers: Vec<_> = (0..3).filter(|nth| *nth != leader).collect();
    let store = store(followers.iter().map(|nth| etcd.endpoint(*nth)).collect()).await;
    let mut watch = store.watch("k/", Revision(0)).await.expect("watching");
    let mut serves = None;
    for nth in followers {
        if figure(&etcd.endpoint(nth), WATCHERS).await > 0.0 {
            serves = Some(nth);
        }
    }
    etcd.freeze(serves.expect("one of them serves it"));
    store.get("k/a").await.expect("a read is asked of another member");
    // A request that the stopped member had to forward may fail.
    let put = works(|| store.put("k/a", "1".into(), None)).await;
    loop {
        if next(&mut watch).await.revision() == put {
            break;
        }
    }
}

#[tokio::test]
async fn a_dropped_watch_is_cancelled_at_the_member() {
    let etcd = Etcd::start(1);
    let store = store(etcd.endpoints()).await;
    let kept = store.watch("k/", Revision(0)).await.expect("watching");
    let dropped = store.watch("k/", Revision(0)).await.expect("watching");
    watchers(&etcd.endpoint(0), 2.0).await;
    drop(dropped);
    watchers(&etcd.endpoint(0), 1.0).await;
    drop(kept);
    watchers(&etcd.endpoint(0), 0.0).await;
}

#[tokio::test]
async fn a_watch_receives_more_former_changes_than_its_capacity() {
    let etcd = Etcd::start(1);
    let options = EtcdOptions { watch_capacity: 10, ..EtcdOptions::new(etcd.endpoints()) };
    let store = EtcdStore::connect(options).await.expect("it answers");
    for number in 0..2500_u32 {
        store.put("k/a", number.to_string().into(), None).await.expect("put");
    }
    store.put("k/end", "".into(), None).await.expect("put");
    let mut watch = store.watch("k/", Revision(0)).await.expect("watching");
    let told = until(&mut watch, "k/end").await;
    assert_eq!(told.len(), 2501);
    assert!(told.is_sorted_by(|a, b| a.revision().next() == b.revision()), "nothing is left out");
}

#[tokio::test]
async fn keys_with_another_prefix_are_invisible() {
    let etcd = Etcd::start(1);
    let store = store(etcd.endpoints()).await;
    let mut watch = store.watch("", Revision(0)).await.expect("watching");
    etcd::ctl(&etcd.endpoint(0), &["put", "quorat", "1"]);
    etcd::ctl(&etcd.endpoint(0), &["put", "quorate0", "1"]);
    let put = store.put("a", "1".into(), None).await.expect("put");
    assert_eq!(next(&mut watch).await.revision(), put);
    let (entries, _) = store.list("").await.expect("listed");
    assert_eq!(entries.iter().map(|entry| entry.key.as_str()).collect::<Vec<_>>(), ["a"]);
    assert_eq!(etcd.ctl(&["get", "quorate/a", "--print-value-only"]).trim(), "1", "under the prefix in etcd");
}
