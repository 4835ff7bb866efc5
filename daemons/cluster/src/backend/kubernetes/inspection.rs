//! Checks an installation from outside, with the permissions of its operator.
//!
//! Only a pod with a daemon's service account, labels and configuration can tell what that daemon may do. So this
//! starts a copy of each daemon's pod with another command, and stand-ins for a worker and a replica, and reads their
//! reports. That also works while the daemons crash.

mod nodes;
mod permissions;
mod zones;

pub use permissions::check_permissions;

use super::{
    client_and_server,
    labels::COMPONENT,
    manifest,
    status::{Condition, condition},
};
use crate::{
    backend::PodDaemon,
    check::{Finding, Report, described},
};
use futures::future::join_all;
use k8s_openapi::api::{
    apps::v1::{Deployment, StatefulSet},
    core::v1::{Event, PersistentVolume, PersistentVolumeClaim, Pod},
};
use kube::{
    Api, Client, ResourceExt,
    api::{DeleteParams, ListParams, LogParams, Patch, PatchParams, PostParams},
};
use quorate_config::Kubernetes;
use quorate_engines::registry::Failure;
use quorate_formats::hex;
use quorate_transport::{identity, pod::PodSpec};
use serde_json::{Value, json};
use std::{
    sync::atomic::{AtomicBool, Ordering},
    time::{Duration, Instant},
};

/// The label of all objects of a check. They lack the platform's name, so no Service, budget or controller selects them.
const CHECK: &str = "quorate.io/check";
/// Kubernetes ends the pods of a check after this time, even if its command was killed.
const LIFE_SECONDS: u64 = 1800;
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// One run of the check.
pub struct Inspection {
    client: Client,
    /// The address of the API server.
    server: String,
    namespace: String,
    pods: Api<Pod>,
    /// How long a pod may take to start.
    patience: Duration,
    /// A part of the names of its objects and queues.
    id: String,
    /// Whether it has tried to create anything.
    has_begun: AtomicBool,
}

impl Inspection {
    /// Prepares one with the current context of the kubeconfig.
    ///
    /// # Errors
    /// When there is none.
    pub async fn new(namespace: &str, patience: Duration) -> Result<Self, Failure> {
        let ((client, server), id) = (client_and_server().await?, hex::encode(&identity::seed()?[..4]));
        Ok(Self {
            pods: Api::namespaced(client.clone(), namespace),
            client,
            server,
            namespace: namespace.into(),
            patience,
            id,
            has_begun: AtomicBool::new(false),
        })
    }

    /// Runs all checks. [`Self::clean_up`] has to follow, also if this is cancelled.
    pub async fn run(&self) -> Vec<Finding> {
        let mut own = Report::of("this command");
        let reach = format!("reach {}", self.server);
        if own.attempt(&reach, self.client.apiserver_version()).await.is_none() {
            return own.findings;
        }
        let first = self.ask("cluster", self.daemon("cluster"), "settings", &[]).await;
        let Some(settings) = first.settings else { return first.findings };
        let (mut all, mut peers) = (vec![nodes::check(&self.client, &settings).await], Vec::new());
        all.push(zones::check(&self.client, &self.namespace, &settings).await);
        let kinds = [PodDaemon::Worker, PodDaemon::Replica];
        let listening = kinds.map(|kind| self.start(kind.name(), stand_in(&settings, kind), "listener", &[]));
        for (kind, started) in kinds.into_iter().zip(join_all(listening).await) {
            let mut report = Report::of(kind.name());
            if let Some((_, Condition::Runs(address))) = report.note("find a node and start", started) {
                peers.push(format!("--{}={address}", kind.name()));
            }
            all.push(report);
        }
        let (daemons, worker, replica) = tokio::join!(
            join_all(["gateway", "scheduler", "admin", "autoscaler"].map(|name| self.ask(
                name,
                self.daemon(name),
                name,
                &peers
            ))),
            self.ask("worker", async { Ok(stand_in(&settings, PodDaemon::Worker)) }, "worker", &peers),
            self.ask("replica", self.replica_with_volume(&settings), "replica", &peers),
        );
        // It removes the queues of the others.
        let cluster = self.ask("cluster", self.daemon("cluster"), "cluster", &peers).await;
        daemons
            .into_iter()
            .chain([cluster, worker, replica])
            .chain(all)
            .flat_map(|report| report.findings)
            .collect()
    }

    /// The template of a daemon's pods.
    async fn daemon(&self, name: &str) -> Result<Value, Failure> {
        let (client, namespace) = (self.client.clone(), &self.namespace);
        let template = if name == "gateway" {
            Api::<StatefulSet>::namespaced(client, namespace)
                .get_opt(name)
                .await?
                .and_then(|it| Some(it.spec?.template))
        } else {
            Api::<Deployment>::namespaced(client, namespace)
                .get_opt(name)
                .await?
                .and_then(|it| Some(it.spec?.template))
        };
        Ok(json!(
            template.ok_or_else(|| format!(
                "the namespace {namespace} has no daemon `{name}`; see --namespace"
            ))?
        ))
    }

    fn claim_name(&self) -> String {
        format!("check-{}", self.id)
    }

    fn claims(&self) -> Api<PersistentVolumeClaim> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    async fn replica_with_volume(&self, settings: &Kubernetes) -> Result<Value, Failure> {
        let mut claim =
            manifest::claim(&Kubernetes { disk: "1Gi".into(), ..settings.clone() }, &PodSpec::plain("check"));
        claim.metadata =
            serde_json::from_value(json!({ "name": self.claim_name(), "labels": { CHECK: self.id } }))?;
        self.claims().create(&PostParams::default(), &claim).await?;
        let mut pod = stand_in(settings, PodDaemon::Replica);
        for volume in pod["spec"]["volumes"]
            .as_array_mut()
            .into_iter()
            .flatten()
            .filter(|volume| volume["name"] == "data")
        {
            *volume = json!({ "name": "data", "persistentVolumeClaim": { "claimName": self.claim_name() } });
        }
        Ok(pod)
    }

    /// Starts a pod with the command of a role, and returns its name and its condition once it has stopped waiting.
    async fn start(
        &self,
        component: &str,
        mut pod: Value,
        role: &str,
        peers: &[String],
    ) -> Result<(String, Condition), Failure> {
        // The VPC CNI applies the same rules to pods whose names differ only after the last hyphen (`GetPodIdentifier` in
        // aws/aws-network-policy-agent).
        let name = format!("check-{component}-{role}-{}", self.id);
        pod["metadata"] = json!({
            "name": name,
            "labels": { COMPONENT: component, CHECK: self.id },
            "annotations": pod["metadata"]["annotations"],
        });
        let spec = &mut pod["spec"];
        (spec["restartPolicy"], spec["activeDeadlineSeconds"]) = (json!("Never"), json!(LIFE_SECONDS));
        spec["topologySpreadConstraints"].take();
        let container = &mut spec["containers"][0];
        let mut arguments: Vec<String> = serde_json::from_value(container["args"].take())?;
        arguments.splice(
            ..arguments.len().min(1),
            ["check-as", role, "--id", &self.id].map(String::from).into_iter().chain(peers.to_vec()),
        );
        container["args"] = json!(arguments);
        ["startupProbe", "livenessProbe", "readinessProbe"]
            .into_iter()
            .for_each(|probe| _ = container[probe].take());
        // A full cluster should pass, too.
        container["resources"]["requests"] = json!({ "cpu": "10m", "memory": "32Mi" });
        self.has_begun.store(true, Ordering::Relaxed);
        self.pods.create(&PostParams::default(), &serde_json::from_value(pod)?).await?;
        let began = Instant::now();
        loop {
            match condition(&self.pods.get(&name).await?) {
                Condition::Waiting(why) if began.elapsed() > self.patience => {
                    return Err(self.with_events(why, &name, role == "replica").await.into());
                }
                Condition::Waiting(_) => tokio::time::sleep(LOOK_EVERY).await,
                Condition::Ended(why) if role == "listener" => return Err(why.into()),
                started => return Ok((name, started)),
            }
        }
    }

    /// Only events name a missing Secret, or say why a volume is not created.
    async fn with_events(&self, why: String, pod: &str, has_claim: bool) -> String {
        let (events, mut all) = (Api::<Event>::namespaced(self.client.clone(), &self.namespace), vec![why]);
        for object in [pod.to_owned()].into_iter().chain(has_claim.then(|| self.claim_name())) {
            let listed =
                events.list(&ListParams::default().fields(&format!("involvedObject.name={object}"))).await;
            let latest =
                listed.into_iter().flatten().max_by_key(|event| event.type_.as_deref() == Some("Warning"));
            all.extend(latest.and_then(|event| event.message).filter(|message| !all[0].contains(message)));
        }
        all.join("; ")
    }

    async fn ask(
        &self,
        component: &str,
        pod: impl Future<Output = Result<Value, Failure>>,
        role: &str,
        peers: &[String],
    ) -> Report {
        let asked = async {
            let (name, mut now) = self.start(component, pod.await?, role, peers).await?;
            loop {
                // A sidecar may keep the pod running.
                let pod = self.pods.get(&name).await?;
                let container =
                    pod.spec.as_ref().and_then(|spec| Some(spec.containers.first()?.name.clone()));
                let log = self
                    .pods
                    .logs(&name, &LogParams { container, ..LogParams::default() })
                    .await
                    .unwrap_or_else(described);
                if let Some(report) = log.lines().find_map(|line| serde_json::from_str(line).ok()) {
                    return Ok::<Report, Failure>(report);
                }
                if let Condition::Ended(why) = std::mem::replace(&mut now, condition(&pod)) {
                    return Err(format!("{why}; {:.1000}", log.trim()).into());
                }
                tokio::time::sleep(2 * LOOK_EVERY).await;
            }
        };
        let mut failed = Report::of(component);
        failed.note("start a pod", asked.await).unwrap_or(failed)
    }

    /// Deletes its pods and its volume.
    ///
    /// # Errors
    /// When some may be left.
    pub async fn clean_up(&self) -> Result<(), Failure> {
        if self.has_begun.load(Ordering::Relaxed) {
            self.delete_objects().await.map_err(described)?;
        }
        Ok(())
    }

    async fn delete_objects(&self) -> Result<(), kube::Error> {
        let own = ListParams::default().labels(&format!("{CHECK}={}", self.id));
        self.pods.delete_collection(&DeleteParams::default().grace_period(0), &own).await?;
        let Some(claim) = self.claims().get_opt(&self.claim_name()).await? else { return Ok(()) };
        if let Some(volume) = claim.spec.as_ref().and_then(|spec| spec.volume_name.as_ref()) {
            let policy = Patch::Merge(json!({ "spec": { "persistentVolumeReclaimPolicy": "Delete" } }));
            Api::<PersistentVolume>::all(self.client.clone())
                .patch(volume, &PatchParams::default(), &policy)
                .await?;
        }
        self.claims().delete(&claim.name_any(), &DeleteParams::default()).await.map(drop)
    }
}

/// The pod of a worker or a replica, with the image and the placement of a real one.
fn stand_in(settings: &Kubernetes, kind: PodDaemon) -> Value {
    let spec = PodSpec { index: (kind == PodDaemon::Replica).then_some(0), ..PodSpec::plain("check") };
    let mut pod = json!(manifest::pod(settings, &[], kind, &spec, "", None));
    pod["spec"]["containers"][0]["args"] = json!([kind.name(), "--data", manifest::DATA_FOLDER]);
    pod
}
