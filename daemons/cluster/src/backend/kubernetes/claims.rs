//! Persistent volume claims: the disks of the replicas that keep a module's state. They outlive pods and nodes.
//!
//! A claim has no owner whose deletion would take it along. The platform deletes it with its function, or when the group is
//! whole again after its replica was replaced. Claims of other groups are never deleted: if the records were lost, a set
//! gets the name of a former one, whose disks may have the only copies of a state.
//!
//! A replica whose claim an operator deletes, because the disk is lost, is replaced.

use super::{
    call::{Call, CallError, delete},
    labels::{SET, selector},
    manifest::{self, DISK},
    resources::own_disk,
};
use crate::backend::{ReplicaVolume, Stop};
use k8s_openapi::{api::core::v1::PersistentVolumeClaim, apimachinery::pkg::api::resource::Quantity};
use kube::{
    Api, Client, ResourceExt,
    api::{ListParams, Patch, PatchParams, PostParams},
};
use quorate_config::{Kubernetes, quantity};
use quorate_transport::pod::PodSpec;
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

/// The pause between two searches for disks that are too small.
const EXPAND_EVERY: Duration = Duration::from_secs(60);

/// The claims of a platform's sets.
#[derive(Clone)]
pub(super) struct Claims {
    claims: Api<PersistentVolumeClaim>,
    namespace: String,
    settings: Kubernetes,
}

impl Claims {
    pub(super) fn new(client: Client, namespace: String, settings: Kubernetes) -> Self {
        Self { claims: Api::namespaced(client, &namespace), namespace, settings }
    }

    /// Whether a replica has a disk that is not being deleted.
    pub(super) async fn exists(&self, spec: &PodSpec) -> Result<bool, CallError> {
        let name = manifest::claim_name(&self.settings, spec);
        match self.call("get").answer(self.claims.get_opt(&name)).await? {
            Some(claim) => Ok(claim.metadata.deletion_timestamp.is_none()),
            None => Ok(false),
        }
    }

    /// Creates the disk of a replica that has none, or notes the size to which its disk has to grow.
    pub(super) async fn keep(&self, spec: &PodSpec) -> Result<(), CallError> {
        let claim = manifest::claim(&self.settings, spec);
        let parameters = PostParams::default();
        match self.call("create").answer(self.claims.create(&parameters, &claim)).await {
            Err(error) if error.is_conflict() => {
                let size = Patch::Merge(json!({ "metadata": { "annotations": { DISK: own_disk(spec) } } }));
                match self
                    .call("patch")
                    .answer(self.claims.patch(&claim.name_any(), &PatchParams::default(), &size))
                    .await
                {
                    // A service that may not expand volumes still runs their replicas.
                    Err(error) if !error.is_lasting() => Err(error),
                    _ => Ok(()),
                }
            }
            created => created.map(drop),
        }
    }

    /// Deletes the disks of the predecessors of a group's replicas. Those of later members stay, which records from an
    /// old backup don't know.
    pub(super) async fn remove_former(&self, replicas: &[PodSpec]) -> Result<(), CallError> {
        self.remove_except_latest(replicas, 1).await
    }

    /// Deletes the disks of replicas that their group has removed, and those of their predecessors.
    pub(super) async fn remove_with_former(&self, removed: &[PodSpec]) -> Result<(), CallError> {
        self.remove_except_latest(removed, 0).await
    }

    /// Deletes the disks that each of these replicas and its predecessors have had, except for the `kept` latest ones.
    async fn remove_except_latest(&self, replicas: &[PodSpec], kept: usize) -> Result<(), CallError> {
        let mut over = BTreeSet::new();
        for mut spec in replicas.iter().filter(|spec| manifest::has_disk(spec)).cloned() {
            for count in (0..=spec.successions.len()).rev().skip(kept) {
                spec.successions.truncate(count);
                over.insert(manifest::claim_name(&self.settings, &spec));
            }
        }
        if over.is_empty() {
            return Ok(());
        }
        self.remove_if(&replicas[0].set, |name| over.contains(name)).await
    }

    /// The set and the life of each group that has disks.
    pub(super) async fn groups(&self) -> Result<BTreeSet<(String, String)>, CallError> {
        let group = |claim: &PersistentVolumeClaim| {
            Some((claim.labels().get(SET)?.clone(), manifest::life_of_claim(&claim.name_any())?.to_owned()))
        };
        Ok(self.list(SET).await?.iter().filter_map(group).collect())
    }

    /// The disks of a set's group.
    pub(super) async fn of_group(&self, set: &str, life: &str) -> Result<Vec<ReplicaVolume>, CallError> {
        let claims = self.list(&format!("{SET}={set}")).await?;
        let volume = |claim: &PersistentVolumeClaim| {
            let name = claim.name_any();
            let (index, joined) = manifest::replica_of_claim(&name, life)?;
            Some(ReplicaVolume { name, set: set.into(), index, joined })
        };
        Ok(claims.iter().filter_map(volume).collect())
    }

    /// Deletes the disks of a set's group.
    pub(super) async fn remove(&self, set: &str, life: &str) -> Result<(), CallError> {
        self.remove_if(set, |name| manifest::life_of_claim(name) == Some(life)).await
    }

    async fn remove_if(&self, set: &str, is_over: impl Fn(&str) -> bool) -> Result<(), CallError> {
        for claim in self.list(&format!("{SET}={set}")).await? {
            let name = claim.name_any();
            if is_over(&name) {
                delete(&self.claims, self.call("delete"), &name, Stop::Gently).await?;
            }
        }
        Ok(())
    }

    /// Expands the disks that are smaller than the settings say, while their replicas run. Never returns.
    pub(super) async fn expand(self) {
        let size_of = |claim: &PersistentVolumeClaim| {
            claim.annotations().get(DISK).unwrap_or(&self.settings.disk).clone()
        };
        let parameters = PatchParams::default();
        let mut reported = BTreeSet::new();
        loop {
            // If the API server does not answer, the watch of the pods reports it.
            let all = self.list(SET).await.unwrap_or_default();
            let mut refused = BTreeSet::new();
            for claim in all.iter().filter(|claim| is_smaller(claim, &size_of(claim))) {
                let (claim, size) = (claim.name_any(), size_of(claim));
                let larger =
                    Patch::Merge(json!({ "spec": { "resources": { "requests": { "storage": size } } } }));
                match self.call("patch").answer(self.claims.patch(&claim, &parameters, &larger)).await {
                    Ok(_) => tracing::info!(claim, size, "expanding the volume of a replica"),
                    Err(error) => {
                        if !reported.contains(&claim) {
                            tracing::warn!(claim, size, %error, "can't expand the volume of a replica; retrying");
                        }
                        refused.insert(claim);
                    }
                }
            }
            reported = refused;
            tokio::time::sleep(EXPAND_EVERY).await;
        }
    }

    /// The platform's claims with this label that are not being deleted.
    async fn list(&self, label: &str) -> Result<Vec<PersistentVolumeClaim>, CallError> {
        let parameters = ListParams::default().labels(&selector(&self.settings, label));
        let all = self.call("list").answer(self.claims.list(&parameters)).await?;
        Ok(all.into_iter().filter(|claim| claim.metadata.deletion_timestamp.is_none()).collect())
    }

    fn call(&self, verb: &'static str) -> Call<'_> {
        Call { verb, resource: "persistentvolumeclaims", namespace: &self.namespace }
    }
}

/// Whether a claim has a volume, and neither has nor requests this size. Kubernetes lets only bound claims grow.
fn is_smaller(claim: &PersistentVolumeClaim, size: &str) -> bool {
    let is_less = |resources: Option<&BTreeMap<String, Quantity>>| {
        let bytes = resources.and_then(|resources| quantity(&resources.get("storage")?.0));
        bytes.is_some() && bytes < quantity(size)
    };
    let requests = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref()?.requests.as_ref());
    is_less(requests) && is_less(claim.status.as_ref().and_then(|status| status.capacity.as_ref()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_volumes_that_exist_and_are_too_small_are_expanded() {
        for (requested, capacity, expected) in [
            ("1Gi", Some("1Gi"), true),
            ("10G", Some("10G"), true),
            ("1Gi", None, false),
            ("1Gi", Some("20Gi"), false),
            ("10240Mi", Some("1Gi"), false),
            ("1Pi", Some("1Pi"), false),
        ] {
            let claim = json!({
                "metadata": {},
                "spec": { "resources": { "requests": { "storage": requested } } },
                "status": { "capacity": capacity.map(|capacity| json!({ "storage": capacity })) },
            });
            let claim = serde_json::from_value(claim).unwrap();
            assert_eq!(is_smaller(&claim, "10Gi"), expected, "{requested} {capacity:?}");
        }
    }
}
