//! The Secrets that pods mount. Each has the signing key and the certificate of one member.
//!
//! A node may read the whole of each Secret that one of its pods mounts, whichever items the pod selects
//! (<https://kubernetes.io/docs/reference/access-authn-authz/node/>). With the set's Secret, one node could sign for all replicas.
//! A copy is named after its key, so that the node of a replaced replica never sees the key of its successor. Kubernetes deletes
//! the copies with the set's Secret.

use super::{
    super::{
        call::{CallError, delete},
        labels::{DIGEST, INDEX, KEY, SET, selector},
    },
    CertifyError, SecretFields, Secrets, certificate, contended, private,
};
use crate::backend::Stop;
use k8s_openapi::{
    api::core::v1::Secret,
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{Api, api::ListParams};
use quorate_config::Kubernetes;
use quorate_formats::hex;
use quorate_transport::{pod::PodSpec, tls::Authority};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// The name of the copy for the member with this key.
pub(in crate::backend::kubernetes) fn name(settings: &Kubernetes, set: &str, key: &str) -> String {
    format!("{}{set}-{key}-keys", settings.prefix)
}

fn label<'a>(metadata: &'a ObjectMeta, name: &str) -> Option<&'a String> {
    metadata.labels.as_ref()?.get(name)
}

impl Secrets {
    /// Provides the Secret that a pod mounts. If the set has new certificates, the other members get theirs, too. Returns the
    /// owner reference for the set's pods; `None` if the set has no Secret.
    pub(in crate::backend::kubernetes) async fn hand_out(
        &self,
        authority: Option<&Authority>,
        spec: &PodSpec,
    ) -> Result<Option<OwnerReference>, CertifyError> {
        let kept = match (authority, &spec.identity) {
            (None, None) => None,
            (None, Some(_)) => self.read(&spec.set).await?,
            (Some(authority), _) => self.certify(authority, spec).await?,
        };
        let Some(kept) = kept else { return Ok(None) };
        let existing = self.copies(&spec.set).await?;
        let index_of = |metadata| label(metadata, INDEX).and_then(|index| index.parse().ok());
        let mut members = BTreeMap::from_iter(existing.iter().map(|(key, it)| (key.clone(), index_of(it))));
        members.insert(spec.key(), spec.index);
        for (key, index) in members {
            let (mut copy, former) = (self.copy(&kept, &spec.set, &key, index), existing.get(&key));
            if former.and_then(|former| label(former, DIGEST)) != copy.metadata.labels.get(DIGEST) {
                copy.metadata.resource_version = former.and_then(|former| former.resource_version.clone());
                self.write(&copy, former.is_some()).await?.ok_or_else(contended)?;
            }
        }
        Ok(kept.owner())
    }

    /// Deletes the copies of the keys of which `is_former` is true for the name.
    pub(super) async fn remove_copies(
        &self,
        set: &str,
        is_former: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<(), CallError> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        for key in self.copies(set).await?.into_keys().filter(|key| is_former(key)) {
            delete(&secrets, self.call("delete"), &name(&self.settings, set, &key), Stop::Gently).await?;
        }
        Ok(())
    }

    /// The copies of a set, by the names of their keys.
    async fn copies(&self, set: &str) -> Result<BTreeMap<String, ObjectMeta>, CallError> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        let of_set = ListParams::default().labels(&selector(&self.settings, &format!("{SET}={set},{KEY}")));
        let listed = self.call("list").answer(secrets.list_metadata(&of_set)).await?;
        Ok(listed
            .into_iter()
            .filter_map(|it| Some((label(&it.metadata, KEY)?.clone(), it.metadata)))
            .collect())
    }

    fn copy(&self, kept: &SecretFields, set: &str, key: &str, index: Option<u32>) -> SecretFields {
        let (mut copy, mut digest) = (self.empty(set), Sha256::new());
        digest.update(kept.metadata.uid.as_deref().unwrap_or_default());
        for item in certificate(index).into_iter().chain([private(key)]) {
            if let Some(value) = kept.data.get(&item) {
                digest.update(&value.0);
                copy.data.insert(item, value.clone());
            }
        }
        let own = [(KEY, key.to_owned()), (DIGEST, hex::encode(&digest.finalize()[..8]))];
        let own = own.into_iter().chain(index.map(|index| (INDEX, index.to_string())));
        copy.metadata.labels.extend(own.map(|(name, value)| (name.to_owned(), value)));
        copy.metadata.name = name(&self.settings, set, key);
        copy.metadata.owner_references.extend(kept.owner());
        copy
    }
}
