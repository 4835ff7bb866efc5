//! The history of an etcd that does not compact it by itself.

use crate::servers::etcd::Etcd;
use etcd_client::{Client, GetOptions};
use quorate_engines::{
    conformance::soon,
    store::{
        Store,
        etcd::{EtcdOptions, EtcdStore},
    },
};
use std::time::Duration;

#[tokio::test]
async fn former_values_are_compacted_when_they_are_old_and_current_ones_stay() {
    const HISTORY: Duration = Duration::from_millis(500);
    let etcd = Etcd::start(1);
    let options = EtcdOptions { history: Some(HISTORY), ..EtcdOptions::new(etcd.endpoints()) };
    let store = EtcdStore::connect(options.clone()).await.expect("it answers");
    let _another_daemon = EtcdStore::connect(options).await.expect("it answers");
    let mut client = Client::connect(etcd.endpoints(), None).await.expect("it answers");
    store.put("kept", "for ever".into(), None).await.expect("it is written");
    for _ in 0..2 {
        let former = store.put("log", "former".into(), None).await.expect("it is written");
        store.put("log", "current".into(), None).await.expect("it is written");
        let at_former = GetOptions::new().with_revision(former.0.try_into().expect("it is small"));
        let refused = soon(async {
            loop {
                match client.get("quorate/log", Some(at_former.clone())).await {
                    // etcd announces no compaction.
                    Ok(_) => tokio::time::sleep(HISTORY / 10).await,
                    Err(error) => break error.to_string(),
                }
            }
        });
        let refused = refused.await;
        assert!(refused.contains("has been compacted"), "{refused}");
    }
    for (key, value) in [("kept", "for ever"), ("log", "current")] {
        assert_eq!(store.get(key).await.expect("it answers").expect("it is there").value, value);
    }
}
