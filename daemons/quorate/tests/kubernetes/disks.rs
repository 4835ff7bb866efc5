//! The disks of replicas that keep state.

use super::{
    BYZANTINE, PATIENCE, Pods,
    cluster::{Cluster, in_namespace},
    settings, worker,
};
use k8s_openapi::api::{
    core::v1::{PersistentVolume, PersistentVolumeClaim},
    storage::v1::StorageClass,
};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, ListParams, PostParams},
    runtime::wait::await_condition,
};
use quorate_cluster::backend::{Backend, PodDaemon, PodEvent, Stop};
use quorate_config::Kubernetes;
use quorate_records::set::{life, pod_name};
use quorate_transport::pod::{FromPod, PodSpec};
use serde_json::json;
use std::{collections::BTreeSet, time::Duration};

const SET: &str = "account-s1-0";

/// A replica of the group with this genesis, which joined it by this number of successions.
fn replica(genesis: &str, index: u32, successions: usize) -> PodSpec {
    PodSpec {
        pod: pod_name(SET, Some(index)),
        index: Some(index),
        replication: BYZANTINE,
        genesis: Some(genesis.into()),
        successions: vec!["00".into(); successions],
        ..PodSpec::plain("account-s1")
    }
}

/// Settings with a storage class of the test's own, which has no volumes unless the test creates them.
fn with_class(cluster: &Cluster) -> Kubernetes {
    Kubernetes {
        storage_class: Some(cluster.namespace.clone()),
        state_memory: "16Mi".into(),
        ..settings(cluster)
    }
}

fn claims(cluster: &Cluster) -> Api<PersistentVolumeClaim> {
    Api::namespaced(cluster.client.clone(), &cluster.namespace)
}

#[tokio::test]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn a_disk_is_deleted_only_with_its_own_group_or_after_its_successor_is_ready() {
    in_namespace("claims", async |cluster| {
        let backend = Pods::new(cluster, with_class(cluster)).backend;
        // The records of the first group were lost. The last replica is one that restored records don't know yet.
        let all = [
            replica("aa", 0, 0),
            replica("bb", 0, 0),
            replica("bb", 1, 0),
            replica("bb", 0, 2),
            replica("bb", 0, 3),
        ];
        let left = async || {
            let mut left = Vec::new();
            for spec in &all {
                left.push(backend.has_data(spec).await.unwrap());
            }
            left
        };
        for spec in &all {
            backend.start(PodDaemon::Replica, spec).await.unwrap();
        }
        assert_eq!(left().await, [true; 5]);
        backend.forget_former(&[replica("bb", 0, 2), replica("bb", 1, 0)]).await.unwrap();
        assert_eq!(left().await, [true, false, true, true, true]);
        backend.forget(SET, &life(Some("bb"))).await.unwrap();
        assert_eq!(left().await, [true, false, false, false, false]);
    })
    .await;
}

#[tokio::test]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn a_larger_setting_expands_a_disk_without_a_restart_of_its_replica() {
    in_namespace("expand", async |cluster| {
        let (name, folder) = (&cluster.namespace, tempfile::tempdir().unwrap());
        let classes = Api::<StorageClass>::all(cluster.client.clone());
        let class = json!({ "metadata": { "name": name }, "provisioner": "kubernetes.io/no-provisioner",
                            "allowVolumeExpansion": true });
        classes.create(&PostParams::default(), &serde_json::from_value(class).unwrap()).await.unwrap();
        let volumes = Api::<PersistentVolume>::all(cluster.client.clone());
        let volume = json!({ "metadata": { "name": name }, "spec": {
            "capacity": { "storage": "1Gi" }, "accessModes": ["ReadWriteOnce"], "storageClassName": name,
            "hostPath": { "path": folder.path() } } });
        volumes.create(&PostParams::default(), &serde_json::from_value(volume).unwrap()).await.unwrap();
        let sized = |disk: &str| Pods::new(cluster, Kubernetes { disk: disk.into(), ..with_class(cluster) });
        sized("1Gi").backend.start(PodDaemon::Replica, &replica("aa", 0, 0)).await.unwrap();
        let claim = claims(cluster).list(&ListParams::default()).await.unwrap().items[0].name_any();
        let until = async |field: &str, expected: &str| {
            let holds =
                |claim: Option<&PersistentVolumeClaim>| json!(claim).pointer(field) == Some(&json!(expected));
            let waiting = await_condition(claims(cluster), &claim, holds);
            tokio::time::timeout(PATIENCE, waiting).await.expect(field).unwrap();
        };
        until("/status/phase", "Bound").await;
        let _restarted = sized("3Gi");
        until("/spec/resources/requests/storage", "3Gi").await;
        volumes.delete(name, &DeleteParams::default()).await.unwrap();
        classes.delete(name, &DeleteParams::default()).await.unwrap();
    })
    .await;
}

#[tokio::test]
#[ignore = "needs a cluster: tests/all kubernetes"]
async fn a_disk_that_no_node_reaches_counts_as_lost_only_while_a_quorum_is_ready() {
    const POD_START: Duration = Duration::from_secs(8);
    in_namespace("unplaced", async |cluster| {
        // Workers with the names of the other replicas stand in for them.
        let mut patient = Pods::new(cluster, settings(cluster));
        for index in 1..4 {
            patient.start_with(&PodSpec { pod: pod_name(SET, Some(index)), ..worker(9) }).await;
        }
        drop(patient);
        let settings = Kubernetes { replace_after: 2 * POD_START, ..with_class(cluster) };
        let mut pods = Pods::over(cluster.client.clone(), settings, POD_START);
        let mut ready = BTreeSet::new();
        while ready.len() < 3 {
            if let PodEvent::Message { pod, message: FromPod::Ready, .. } = pods.next().await {
                ready.insert(pod);
            }
        }
        let spec = replica("aa", 0, 0);
        for (incarnation, has_data) in [(1, true), (2, false)] {
            pods.backend.start(PodDaemon::Replica, &PodSpec { incarnation, ..spec.clone() }).await.unwrap();
            let status = pods.ended(incarnation).await;
            assert!(status.contains("no suitable node"), "{status}");
            assert_eq!(pods.backend.has_data(&spec).await.unwrap(), has_data);
        }
        pods.backend.stop(&pod_name(SET, Some(3)), Stop::Now).await.unwrap();
        pods.ended(9).await;
        assert!(
            pods.backend.has_data(&spec).await.unwrap(),
            "the group needs this disk, and it is still there"
        );
    })
    .await;
}
