//! Persistent volume claims: the disks of the replicas that keep a module's state. They outlive pods and nodes.
//!
//! A claim has no owner whose deletion would take it along: the platform deletes it with the set or after its replica was
//! replaced. A replica whose claim an operator deletes, because the disk is lost, is replaced.

use super::{
    call::{Call, CallError, delete},
    labels::{INDEX, SET, selector},
    manifest,
};
use crate::backend::Stop;
use k8s_openapi::api::core::v1::PersistentVolumeClaim;
use kube::{
    Api, Client, ResourceExt,
    api::{ListParams, PostParams},
};
use quorate_config::Kubernetes;
use quorate_transport::pod::PodSpec;

/// The claims of a platform's sets.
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

    /// Creates the disk of a replica that has none, and deletes those of its predecessors.
    pub(super) async fn keep(&self, spec: &PodSpec) -> Result<(), CallError> {
        let claim = manifest::claim(&self.settings, spec);
        let parameters = PostParams::default();
        match self.call("create").answer(self.claims.create(&parameters, &claim)).await {
            Err(error) if !error.is_conflict() => return Err(error),
            _ => {}
        }
        let index = spec.index.unwrap_or_default();
        let of_index = format!("{}={},{INDEX}={index}", selector(&self.settings, SET), spec.set);
        self.remove_all(&of_index, claim.metadata.name.as_deref()).await
    }

    /// Deletes the disks of a set.
    pub(super) async fn remove(&self, set: &str) -> Result<(), CallError> {
        self.remove_all(&format!("{}={set}", selector(&self.settings, SET)), None).await
    }

    async fn remove_all(&self, selector: &str, except: Option<&str>) -> Result<(), CallError> {
        let parameters = ListParams::default().labels(selector);
        for claim in self.call("list").answer(self.claims.list(&parameters)).await? {
            let name = claim.name_any();
            if except != Some(&name) {
                delete(&self.claims, self.call("delete"), &name, Stop::Gently).await?;
            }
        }
        Ok(())
    }

    fn call(&self, verb: &'static str) -> Call<'_> {
        Call { verb, resource: "persistentvolumeclaims", namespace: &self.namespace }
    }
}
