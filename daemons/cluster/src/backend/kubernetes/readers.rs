//! Pods that mount the volume of a replica for a recovery, and only send its files.
//!
//! They need no key of the group, and cannot write. They have a replica's network policies, but no set, so that nothing else
//! counts them.

use super::{
    call::{Call, delete},
    labels::{COMPONENT, INDEX, READER, SET, labels, selector},
    manifest::{self, PORTS},
    secrets::Secrets,
    status::{Condition, condition},
};
use crate::backend::{PodDaemon, Reader, ReplicaVolume, Stop};
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, Resource, ResourceExt,
    api::{ListParams, PostParams},
};
use quorate_config::Kubernetes;
use quorate_engines::registry::Failure;
use quorate_formats::hex;
use quorate_transport::{
    identity,
    pod::PodSpec,
    tls::{Authority, Name},
};
use serde_json::json;
use std::{net::SocketAddr, time::Duration};
use tokio::time::{Instant, sleep};

const LOOK_EVERY: Duration = Duration::from_millis(500);

#[derive(Clone)]
pub(super) struct Readers {
    pods: Api<Pod>,
    namespace: String,
    settings: Kubernetes,
    /// How long a pod may take to start.
    patience: Duration,
    /// Tells the readers of this service from those that an earlier one has left.
    run: String,
}

/// Deletes a reader when it is dropped.
struct Guard(Readers, String);

impl Drop for Guard {
    fn drop(&mut self) {
        let (readers, name) = (self.0.clone(), self.1.clone());
        tokio::spawn(async move { readers.remove(&name).await });
    }
}

impl Readers {
    pub(super) fn new(pods: Api<Pod>, namespace: String, settings: Kubernetes, patience: Duration) -> Self {
        Self { pods, namespace, settings, patience, run: uuid::Uuid::now_v7().simple().to_string() }
    }

    /// Starts one, and waits until it runs.
    pub(super) async fn start(
        &self,
        volume: &ReplicaVolume,
        arguments: &[String],
        secrets: &Secrets,
        authority: Option<&Authority>,
    ) -> Result<Reader, Failure> {
        let name = format!("{}reader-{}", self.settings.prefix, hex::encode(&identity::seed()?[..5]));
        let pod = self.manifest(&name, volume, arguments, authority.is_some());
        let guard = Box::new(Guard(self.clone(), name.clone()));
        let mut pod = self.call("create").answer(self.pods.create(&PostParams::default(), &pod)).await?;
        if let Some((authority, owner)) = authority.zip(pod.owner_ref(&())) {
            secrets.certify_pod(authority, &Name::of_pod(Reader::POD), owner).await?;
        }
        let end = Instant::now() + self.patience;
        loop {
            match condition(&pod) {
                Condition::Runs(host) => {
                    let (_, port) = PORTS[0];
                    return Ok(Reader { address: SocketAddr::new(host.parse()?, port).to_string(), guard });
                }
                Condition::Waiting(_) if Instant::now() < end => sleep(LOOK_EVERY).await,
                Condition::Waiting(why) | Condition::Ended(why) => {
                    return Err(format!("no pod has started with it: {why}").into());
                }
            }
            pod = self.call("get").answer(self.pods.get(&name)).await?;
        }
    }

    fn manifest(&self, name: &str, volume: &ReplicaVolume, arguments: &[String], has_tls: bool) -> Pod {
        let kind = PodDaemon::Replica;
        let spec =
            PodSpec { index: Some(0), tls: has_tls.then(manifest::files), ..PodSpec::plain(Reader::POD) };
        let mut pod = json!(manifest::pod(&self.settings, arguments, kind, &spec, "", None));
        pod["metadata"]["name"] = json!(name);
        pod["metadata"]["labels"] =
            json!(labels(&self.settings, [(COMPONENT, kind.name()), (READER, &self.run)]));
        let spec = &mut pod["spec"];
        spec["topologySpreadConstraints"].take();
        // A volume is attached to one node, which is that of its replica if that still has a pod.
        let replica = json!({ "matchLabels": { SET: volume.set, INDEX: volume.index.to_string() } });
        let term = json!({ "labelSelector": replica, "topologyKey": "kubernetes.io/hostname" });
        let terms = json!([{ "weight": 100, "podAffinityTerm": term }]);
        spec["affinity"] =
            json!({ "podAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": terms } });
        for it in spec["volumes"].as_array_mut().into_iter().flatten() {
            match it["name"].as_str() {
                Some("data") => {
                    *it = json!({ "name": "data", "persistentVolumeClaim": { "claimName": volume.name } })
                }
                Some("tls") => it["secret"] = json!({ "secretName": name, "defaultMode": 0o440 }),
                _ => {}
            }
        }
        let container = &mut spec["containers"][0];
        container["args"][arguments.len()] = json!("reader");
        container["readinessProbe"].take();
        container["resources"]["requests"] = json!({ "cpu": "10m", "memory": "32Mi" });
        for mount in container["volumeMounts"].as_array_mut().into_iter().flatten() {
            mount["readOnly"] = json!(true);
        }
        serde_json::from_value(pod).expect("the manifest is a pod's")
    }

    async fn remove(&self, name: &str) {
        if let Err(error) = delete(&self.pods, self.call("delete"), name, Stop::Now).await {
            tracing::warn!(pod = name, %error, "can't delete the reader of a volume");
        }
    }

    /// Deletes those that a cluster service has left when it crashed. They would keep their volumes on their nodes.
    pub(super) async fn remove_former(self) {
        let former = format!("{READER},{READER}!={}", self.run);
        let former = ListParams::default().labels(&selector(&self.settings, &former));
        // If the API server does not answer, the watch of the pods reports it.
        for pod in self.call("list").answer(self.pods.list_metadata(&former)).await.into_iter().flatten() {
            self.remove(&pod.name_any()).await;
        }
    }

    fn call(&self, verb: &'static str) -> Call<'_> {
        Call { verb, resource: "pods", namespace: &self.namespace }
    }
}
