//! Requests and leaderships during faults of members and connections.

use super::{on_etcd, watches::until};
use crate::servers::{etcd::Etcd, proxy::Proxy};
use quorate_engines::{
    conformance::{refused, soon},
    store::{
        LeaseId, Revision, Store, StoreError,
        election::Leadership,
        etcd::{EtcdOptions, EtcdStore, EtcdTls},
    },
};
use std::{
    fmt::Debug,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

/// The time limit for a request in these tests.
const TIMEOUT: Duration = Duration::from_millis(1500);

/// This is longer than an election.
const TTL: Duration = Duration::from_secs(5);

async fn store(endpoints: Vec<String>) -> EtcdStore {
    let options = EtcdOptions { request_timeout: TIMEOUT, ..EtcdOptions::new(endpoints) };
    EtcdStore::connect(options).await.expect("it answers")
}

/// Checks that a request fails as required without a quorum.
async fn unavailable<T: Debug>(etcd: &Etcd, what: impl Future<Output = Result<T, StoreError>>) -> String {
    let error = refused(soon(what).await);
    assert!(matches!(error, StoreError::Unavailable { .. }), "{error}");
    let text = error.to_string();
    assert!(text.starts_with("the store is not available: etcd "), "{text}");
    assert!(etcd.endpoints().iter().any(|endpoint| text.contains(endpoint)), "{text}");
    text
}

/// Repeats a request until it succeeds.
pub(crate) async fn works<T, F: Future<Output = Result<T, StoreError>>>(what: impl Fn() -> F) -> T {
    let works = async {
        loop {
            if let Ok(done) = what().await {
                return done;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    soon(works).await
}

#[tokio::test(flavor = "multi_thread")]
async fn watches_and_leaderships_survive_killed_members() {
    let mut etcd = Etcd::start(3);
    let folder = tempfile::tempdir().expect("a temporary folder");
    let options = EtcdOptions {
        request_timeout: TIMEOUT,
        watch_capacity: 1_000_000,
        ..EtcdOptions::new(etcd.endpoints())
    };
    let engine = on_etcd(EtcdStore::connect(options).await.expect("it answers"), &folder);
    let leadership = Leadership::campaign(&engine.store, "e", "me", TTL).await.expect("elected");
    let mut watch = engine.store().watch("k/", Revision(0)).await.expect("watching");
    let told = tokio::spawn(async move { until(&mut watch, "k/end").await });

    let stop = Arc::new(AtomicBool::new(false));
    let (wrote, mut written) = tokio::sync::watch::channel(0_u32);
    let writers: Vec<_> = (0..4)
        .map(|writer| {
            let (engine, stop, wrote) = (Arc::clone(&engine), Arc::clone(&stop), wrote.clone());
            tokio::spawn(async move {
                let mut done = Vec::new();
                for number in 0_u64.. {
                    if stop.load(Ordering::Relaxed) {
                        break;
                    }
                    let key = format!("k/{writer}");
                    match engine.store().put(&key, number.to_string().into(), None).await {
                        Ok(revision) => {
                            done.push(revision);
                            wrote.send_modify(|many| *many += 1);
                        }
                        Err(StoreError::Unavailable { .. }) => {} // the request may have taken effect
                        Err(error) => panic!("{error}"),
                    }
                }
                done
            })
        })
        .collect();
    for _ in 0..3 {
        for whole in [true, false] {
            let more = *written.borrow_and_update() + 50;
            soon(written.wait_for(|many| *many >= more)).await.expect("writers write");
            let leader = tokio::task::block_in_place(|| etcd.leader());
            if whole {
                tokio::task::block_in_place(|| etcd.kill(leader));
                let more = *written.borrow_and_update() + 50;
                soon(written.wait_for(|many| *many >= more)).await.expect("two of three are a quorum");
                tokio::task::block_in_place(|| etcd.restart(leader));
            }
        }
    }
    stop.store(true, Ordering::Relaxed);
    let mut done = Vec::new();
    for writer in writers {
        done.extend(soon(writer).await.expect("no panic"));
    }
    works(|| engine.store().put("k/end", "".into(), None)).await;

    let told = soon(told).await.expect("no panic");
    let truth = until(&mut engine.store().watch("k/", Revision(0)).await.expect("watching"), "k/end").await;
    assert_eq!(told, truth, "the watch misses nothing and doubles nothing");
    let told: std::collections::BTreeSet<_> =
        told.iter().map(quorate_engines::store::Change::revision).collect();
    assert!(done.iter().all(|revision| told.contains(revision)), "what was acknowledged is there");
    assert!(!leadership.is_lost(), "a quorum lived all the time");
}

#[tokio::test]
async fn without_a_quorum_requests_fail_within_the_time_limit_and_succeed_afterwards() {
    let mut etcd = Etcd::start(3);
    let folder = tempfile::tempdir().expect("a temporary folder");
    let engine = on_etcd(store(etcd.endpoints()).await, &folder);
    let store = engine.store();
    let leadership = Leadership::campaign(&engine.store, "e", "me", TTL).await.expect("elected");
    let lease = store.grant(TTL).await.expect("granted");
    store.put("leased", "1".into(), Some(lease)).await.expect("put");
    let stands = store.put("a", "1".into(), None).await.expect("put");

    etcd.kill(0);
    etcd.freeze(1);
    // The third member notices only after a while that there is no leader. Until then it would start a watch.
    soon(async {
        while !matches!(store.watch("a", Revision(0)).await, Err(StoreError::Unavailable { .. })) {}
    })
    .await;
    let (seen, value) = (Some(stands), "2".into());
    let said = tokio::join!(
        unavailable(&etcd, store.get("a")),
        unavailable(&etcd, store.list("")),
        unavailable(&etcd, store.watch("a", Revision(0))),
        unavailable(&etcd, store.put("a", "2".into(), None)),
        unavailable(&etcd, store.delete("a")),
        unavailable(&etcd, store.compare_and_swap("a", seen, Some(value), None)),
        unavailable(&etcd, store.grant(TTL)),
        unavailable(&etcd, store.renew(lease)),
        unavailable(&etcd, store.revoke(LeaseId(7))),
    );
    assert!(said.0.contains("no leader") || said.0.contains("no answer in time"), "{}", said.0);
    // Its lease is not renewed, which the leader notices by its own clock.
    soon(leadership.lost()).await;
    assert!(leadership.is_lost());

    etcd.thaw(1);
    etcd.restart(0);
    works(|| store.get("a")).await;
    works(|| store.put("a", "3".into(), None)).await;
    // The lease expires after its full duration, counted from the election of a new leader.
    soon(async { while works(|| store.get("leased")).await.is_some() {} }).await;
    assert!(matches!(refused(store.renew(lease).await), StoreError::LeaseGone(gone) if gone == lease));
    let again = soon(Leadership::campaign(&engine.store, "e", "another", TTL)).await.expect("elected");
    assert!(again.term() > leadership.term());
}

#[tokio::test]
async fn a_watch_leaves_a_silent_member_when_the_requests_do() {
    let etcd = Etcd::start(3);
    // No ping ends a connection within this test.
    let connect_timeout = Duration::from_secs(3600);
    let options =
        EtcdOptions { request_timeout: TIMEOUT, connect_timeout, ..EtcdOptions::new(etcd.endpoints()) };
    let store = EtcdStore::connect(options).await.expect("it answers");
    let mut watch = store.watch("k/", Revision(0)).await.expect("watching");
    for (member, key) in ["k/0", "k/1", "k/2"].into_iter().enumerate() {
        etcd.freeze(member);
        works(|| store.put(key, "".into(), None)).await;
        assert_eq!(soon(until(&mut watch, key)).await.last().map(|change| change.key()), Some(key));
        etcd.thaw(member);
    }
}

#[tokio::test]
async fn a_holder_notices_that_an_operator_revoked_its_lease() {
    let etcd = Etcd::start(1);
    let folder = tempfile::tempdir().expect("a temporary folder");
    let engine = on_etcd(store(etcd.endpoints()).await, &folder);
    let hour = Duration::from_secs(3600);
    let leadership = Leadership::campaign(&engine.store, "e", "me", hour).await.expect("elected");
    let leases = etcd.ctl(&["lease", "list"]);
    let leases: Vec<_> = leases.lines().skip(1).collect(); // `found 1 leases`
    assert_eq!(leases.len(), 1);
    etcd.ctl(&["lease", "revoke", leases[0]]);
    soon(leadership.lost()).await;
}

#[tokio::test]
async fn a_swap_whose_answer_is_lost_does_not_conflict_with_itself() {
    let etcd = Etcd::start(1);
    let proxy = Proxy::to(&etcd.endpoint(0)).await;
    let near = store(vec![proxy.endpoint.clone()]).await;
    let truth = store(etcd.endpoints()).await;
    let lease = near.grant(TTL * 10).await.expect("granted");

    // The swap took effect, which the lease proves: first without a former value, then with one.
    let mut seen = None;
    for value in ["1", "2"] {
        proxy.mute(true);
        let swap = near.compare_and_swap("a", seen, Some(value.into()), Some(lease));
        let done = async {
            let stands = loop {
                match truth.get("a").await.expect("got") {
                    Some(entry) if entry.value == value => break entry.revision,
                    _ => {}
                }
            };
            proxy.mute(false);
            proxy.cut();
            stands
        };
        let (swapped, stands) = tokio::join!(soon(swap), soon(done));
        assert_eq!(swapped.expect("it was done"), stands);
        seen = Some(stands);
    }

    // The swap took effect, but without a lease the value could be another client's, so the result is
    // unknown.
    proxy.mute(true);
    let swap = near.compare_and_swap("a", seen, Some("3".into()), None);
    let done = async {
        while truth.get("a").await.expect("got").is_none_or(|entry| entry.value != "3") {}
        proxy.mute(false);
        proxy.cut();
    };
    let (swapped, ()) = tokio::join!(soon(swap), soon(done));
    let text = refused(swapped).to_string();
    assert!(text.contains("etcd did not answer; it may have executed the request"), "{text}");
    assert!(text.contains(&proxy.endpoint), "{text}");

    // The swap had no effect, because its request was lost. It now takes effect exactly once.
    let stands = truth.put("b", "1".into(), None).await.expect("put");
    proxy.deafen(true);
    let swap = near.compare_and_swap("b", Some(stands), Some("2".into()), None);
    let lost = async {
        tokio::time::sleep(TIMEOUT / 4).await; // a lost request causes no event
        proxy.deafen(false);
        proxy.cut();
    };
    let (swapped, ()) = tokio::join!(soon(swap), lost);
    assert_eq!(swapped.expect("done"), stands.next());

    // A real conflict is still reported.
    let error = refused(near.compare_and_swap("b", Some(stands), Some("3".into()), None).await);
    assert!(matches!(error, StoreError::Conflict { .. }), "{error}");
}

#[tokio::test]
async fn a_put_whose_answer_is_lost_is_not_repeated() {
    let etcd = Etcd::start(1);
    let proxy = Proxy::to(&etcd.endpoint(0)).await;
    let near = store(vec![proxy.endpoint.clone()]).await;
    let truth = store(etcd.endpoints()).await;
    proxy.mute(true);
    let done = async {
        let stands = loop {
            if let Some(entry) = truth.get("a").await.expect("got") {
                break entry.revision;
            }
        };
        proxy.mute(false);
        proxy.cut();
        stands
    };
    let (put, stands) = tokio::join!(soon(near.put("a", "1".into(), None)), soon(done));
    let text = refused(put).to_string();
    assert!(text.contains("may have executed the request") && text.contains(&proxy.endpoint), "{text}");
    assert_eq!(near.get("a").await.expect("got").expect("put once").revision, stands);
}

#[tokio::test]
async fn a_lease_whose_answer_is_lost_is_granted_once() {
    let etcd = Etcd::start(1);
    let proxy = Proxy::to(&etcd.endpoint(0)).await;
    let near = store(vec![proxy.endpoint.clone()]).await;
    proxy.mute(true);
    let granted = async {
        while !etcd.ctl(&["lease", "list"]).starts_with("found 1 leases") {
            tokio::task::yield_now().await;
        }
        proxy.mute(false);
        proxy.cut();
    };
    let (lease, ()) = tokio::join!(soon(near.grant(TTL)), soon(granted));
    let lease = lease.expect("granted");
    assert_eq!(etcd.ctl(&["lease", "list"]), format!("found 1 leases\n{:016x}\n", lease.0));
    near.renew(lease).await.expect("renewed");
}

async fn told_at_once(options: EtcdOptions, what: &[&str]) {
    let endpoint = options.endpoints[0].clone();
    let text = refused(EtcdStore::connect(options).await.map(drop)).to_string();
    assert!(text.contains(&endpoint), "{text}");
    assert!(what.iter().any(|what| text.contains(what)), "{text}");
}

#[tokio::test]
async fn a_wrong_password_is_reported_and_expired_tokens_are_renewed() {
    let mut etcd = Etcd::start(1);
    etcd.ctl(&["user", "add", "root:r"]);
    etcd.ctl(&["user", "add", "quorate:right"]);
    etcd.ctl(&["role", "add", "quorate"]);
    etcd.ctl(&["role", "grant-permission", "quorate", "readwrite", "--prefix=true", "quorate/"]);
    etcd.ctl(&["user", "grant-role", "quorate", "quorate"]);
    etcd.ctl(&["user", "grant-role", "root", "root"]);
    etcd.ctl(&["auth", "enable"]);
    let with = |user: Option<(&str, &str)>| EtcdOptions {
        user: user.map(|(name, password)| (name.into(), password.into())),
        ..EtcdOptions::new(etcd.endpoints())
    };
    told_at_once(with(None), &["etcdserver: user name is empty"]).await;
    told_at_once(with(Some(("quorate", "wrong"))), &["authentication failed, invalid user ID or password"])
        .await;
    let other = EtcdOptions { prefix: "other/".into(), ..with(Some(("quorate", "right"))) };
    told_at_once(other, &["etcdserver: permission denied"]).await;

    let store = EtcdStore::connect(with(Some(("quorate", "right")))).await.expect("let in");
    let mut watch = store.watch("k/", Revision(0)).await.expect("watching");
    store.put("k/a", "1".into(), None).await.expect("put");
    // Tokens exist only in the memory of a member.
    etcd.kill(0);
    etcd.restart(0);
    works(|| store.put("k/end", "2".into(), None)).await;
    assert_eq!(until(&mut watch, "k/end").await.first().expect("one").key(), "k/a");
}

#[tokio::test]
async fn wrong_certificates_are_reported() {
    let etcd = Etcd::start_with_tls();
    let [authorities, certificate, key] = etcd.certificates();
    let with = |tls| EtcdOptions { tls, request_timeout: TIMEOUT, ..EtcdOptions::new(etcd.endpoints()) };
    let client = Some((certificate, key));
    let right = EtcdTls { authorities: Some(authorities.clone()), client: client.clone() };
    let store = EtcdStore::connect(with(Some(right.clone()))).await.expect("let in");
    store.put("a", "1".into(), None).await.expect("put");

    let other = tempfile::tempdir().expect("a temporary folder");
    crate::servers::etcd::certify(other.path());
    let strange = std::fs::read(other.path().join("ca.pem")).expect("made above");
    told_at_once(with(Some(EtcdTls { authorities: Some(strange), client })), &["invalid peer certificate: "])
        .await;
    told_at_once(with(None), &["invalid peer certificate: "]).await;
    let unknown = EtcdTls { authorities: Some(authorities), client: None };
    told_at_once(with(Some(unknown)), &["does etcd require a client certificate? none is configured"]).await;
    let plain = EtcdOptions { endpoints: vec![etcd.endpoint(0).replace("https", "http")], ..with(None) };
    told_at_once(plain, &["etcd did not answer"]).await;
    let nonsense = EtcdTls { authorities: Some(b"nonsense".to_vec()), client: None };
    let text = refused(EtcdStore::connect(with(Some(nonsense))).await.map(drop)).to_string();
    assert!(text.contains("the CA file for etcd has no PEM certificate"), "{text}");
    let mixed =
        EtcdOptions { endpoints: vec![etcd.endpoint(0).replace("https", "http")], ..with(Some(right)) };
    told_at_once(mixed, &["TLS options are only supported with HTTPS URLs"]).await;
}

/// The clock is paused, so it only advances to the deadlines of the store.
#[tokio::test(start_paused = true)]
async fn unreachable_endpoints_are_reported_within_the_time_limit() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let silent = format!("http://{}", listener.local_addr().expect("it is bound"));
    for endpoints in [vec!["http://127.0.0.1:1".to_owned()], vec![silent]] {
        let options = EtcdOptions { request_timeout: TIMEOUT, ..EtcdOptions::new(endpoints) };
        let begun = tokio::time::Instant::now();
        told_at_once(options, &["Connection refused", "no answer in time"]).await;
        assert!(
            begun.elapsed() <= TIMEOUT + Duration::from_millis(1),
            "timers are rounded up to milliseconds"
        );
    }
    let none = refused(EtcdStore::connect(EtcdOptions::new(Vec::new())).await.map(drop)).to_string();
    assert_eq!(none, "the store is not available: no endpoint of etcd is configured");
}
