//! Checks the number of nodes, their clocks, and the storage class.

use crate::check::Report;
use k8s_openapi::api::{coordination::v1::Lease, core::v1::Node, storage::v1::StorageClass};
use kube::{Api, Client, ResourceExt, api::ListParams};
use quorate_config::{Kubernetes, Spread};
use quorate_engines::registry::Failure;
use quorate_formats::toleration::Toleration;

/// The smallest number of replicas.
const REPLICAS: usize = 4;
/// The API server notes only whole seconds, and a request takes some time.
const OFFSET_SECONDS_MAX: i64 = 2;

pub(super) async fn check(client: &Client, settings: &Kubernetes) -> Report {
    let mut report = Report::of("nodes");
    report.attempt("have room for each replica of a set on another one", count(client, settings)).await;
    report.attempt("have the time of the API server", clocks(client)).await;
    report.attempt("have a storage class that suits states", storage_class(client, settings)).await;
    report
}

async fn count(client: &Client, settings: &Kubernetes) -> Result<(), Failure> {
    let tolerations =
        Vec::from_iter(settings.tolerations.iter().filter_map(|taint| Toleration::parse(taint)));
    // Kubernetes also taints the nodes that are cordoned or not ready.
    let suits = |node: &&Node| {
        let mut taints = node
            .spec
            .iter()
            .flat_map(|spec| spec.taints.iter().flatten())
            .filter(|taint| taint.effect != "PreferNoSchedule");
        settings.node_selector.iter().all(|(key, value)| node.labels().get(key) == Some(value))
            && taints.all(|taint| {
                tolerations.iter().any(|it| {
                    it.matches(&taint.key, taint.value.as_deref().unwrap_or_default(), &taint.effect)
                })
            })
    };
    let suitable =
        Api::<Node>::all(client.clone()).list(&ListParams::default()).await?.iter().filter(suits).count();
    if suitable < REPLICAS && settings.spread == Spread::Hard {
        let rules = "kubernetes.node_selector and kubernetes.tolerations";
        return Err(format!("{suitable} ready nodes match {rules}, and a set needs {REPLICAS}").into());
    }
    Ok(())
}

/// A kubelet writes its own time into its lease, and the API server notes when that write has arrived.
async fn clocks(client: &Client) -> Result<(), Failure> {
    let leases =
        Api::<Lease>::namespaced(client.clone(), "kube-node-lease").list(&ListParams::default()).await?;
    let wrong = |lease: &Lease| {
        let arrived = lease
            .managed_fields()
            .iter()
            .filter_map(|write| Some(write.time.as_ref()?.0.as_second()))
            .max()?;
        let offset = lease.spec.as_ref()?.renew_time.as_ref()?.0.as_second() - arrived;
        let direction = if offset > 0 { "ahead" } else { "behind" };
        (offset.abs() > OFFSET_SECONDS_MAX)
            .then(|| format!("the clock of {} is {} s {direction}", lease.name_any(), offset.abs()))
    };
    let all = Vec::from_iter(leases.iter().filter_map(wrong));
    if all.is_empty() { Ok(()) } else { Err(all.join("; ").into()) }
}

async fn storage_class(client: &Client, settings: &Kubernetes) -> Result<(), Failure> {
    let is_chosen = |class: &StorageClass| match &settings.storage_class {
        Some(name) => class.name_any() == *name,
        None => class
            .annotations()
            .get("storageclass.kubernetes.io/is-default-class")
            .is_some_and(|value| value == "true"),
    };
    let class = Api::<StorageClass>::all(client.clone())
        .list(&ListParams::default())
        .await?
        .into_iter()
        .find(is_chosen);
    let class = class.ok_or_else(|| {
        format!(
            "there is no class {} (kubernetes.storage_class)",
            settings.storage_class.as_deref().unwrap_or("that is the default")
        )
    })?;
    let fields = [
        (
            "volumeBindingMode: WaitForFirstConsumer",
            class.volume_binding_mode.as_deref() == Some("WaitForFirstConsumer"),
        ),
        ("allowVolumeExpansion: true", class.allow_volume_expansion == Some(true)),
        ("reclaimPolicy: Retain", class.reclaim_policy.as_deref() == Some("Retain")),
    ];
    let missing = Vec::from_iter(fields.iter().filter(|(_, has)| !has).map(|(field, _)| *field));
    if missing.is_empty() {
        Ok(())
    } else {
        Err(format!("{} lacks {}", class.name_any(), missing.join(", ")).into())
    }
}
