//! Pod disruption budgets: they limit how many replicas of a set may be evicted at the same time, for example
//! when nodes are drained, upgraded or consolidated. Kubernetes rejects further evictions.

use super::{
    call::{Call, CallError, delete},
    labels::FIELD_MANAGER,
    manifest,
};
use crate::backend::Stop;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{
    Api, Client,
    api::{ApiResource, DynamicObject, GroupVersionKind, Patch, PatchParams},
};
use quorate_config::Kubernetes;
use quorate_transport::pod::PodSpec;

/// The API version since Kubernetes 1.21.
const CURRENT: &str = "v1";
/// The API version until Kubernetes 1.24.
const FORMER: &str = "v1beta1";

/// The budgets of a platform's sets.
pub(super) struct Budgets {
    client: Client,
    namespace: String,
    settings: Kubernetes,
}

impl Budgets {
    pub(super) fn new(client: Client, namespace: String, settings: Kubernetes) -> Self {
        Self { client, namespace, settings }
    }

    /// Creates or updates the budget of a pod's set.
    pub(super) async fn keep(&self, spec: &PodSpec, owner: Option<&OwnerReference>) -> Result<(), CallError> {
        let budget = |version| manifest::budget(&self.settings, version, spec, owner);
        // A group without a quorum has no ready replica, and would hold up the drain of each of its nodes.
        let mut lenient = budget(CURRENT);
        lenient["spec"]["unhealthyPodEvictionPolicy"] = "AlwaysAllow".into();
        match self.apply(CURRENT, spec, lenient).await {
            Err(error) if error.is_not_found() => self.apply(FORMER, spec, budget(FORMER)).await,
            // Kubernetes knows that field since 1.26.
            Err(CallError::Refused { message, .. }) if message.contains("unhealthyPodEvictionPolicy") => {
                self.apply(CURRENT, spec, budget(CURRENT)).await
            }
            applied => applied,
        }
    }

    async fn apply(&self, version: &str, spec: &PodSpec, budget: serde_json::Value) -> Result<(), CallError> {
        let (name, budget) = (manifest::name(&self.settings, &spec.set), Patch::Apply(budget));
        // The platform owns this object and overwrites changes by others.
        let parameters = PatchParams::apply(FIELD_MANAGER).force();
        let api = self.api(version);
        self.call("patch").answer(api.patch(&name, &parameters, &budget)).await.map(drop)
    }

    /// Removes the budget of a set, if there is one.
    pub(super) async fn remove(&self, set: &str) -> Result<(), CallError> {
        let name = manifest::name(&self.settings, set);
        for version in [CURRENT, FORMER] {
            if delete(&self.api(version), self.call("delete"), &name, Stop::Gently).await? {
                break;
            }
        }
        Ok(())
    }

    fn api(&self, version: &str) -> Api<DynamicObject> {
        let kind = GroupVersionKind::gvk("policy", version, "PodDisruptionBudget");
        let resource = ApiResource::from_gvk_with_plural(&kind, "poddisruptionbudgets");
        Api::namespaced_with(self.client.clone(), &self.namespace, &resource)
    }

    fn call(&self, verb: &'static str) -> Call<'_> {
        Call { verb, resource: "poddisruptionbudgets", namespace: &self.namespace }
    }
}
