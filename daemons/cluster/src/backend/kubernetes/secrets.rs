//! Keys in Kubernetes Secrets. Each set has one Secret with the private keys `worker.der`, `replica-0.der`,
//! …, their public keys with the additional suffix `.pub` as in the files of [`Identities`], the TLS
//! certificates and keys `worker.crt`, `worker.key` and so on, and the certificate authority's certificate
//! `ca.crt`. Another Secret contains the cluster service's own key, `operator.der`.
//!
//! Secrets outlive the cluster service, whose files may be lost with its pod, and the set: a set that is
//! created again has the same keys. They are deleted when the function was removed. The pods of a set are deleted
//! with its Secret. They do not mount it: each member gets a copy of its own items ([`copies`]).

mod copies;

pub(super) use copies::name as name_of_copy;

use super::{
    call::{Call, CallError, delete},
    labels::{FIELD_MANAGER, SET, labels, selector},
};
use crate::backend::Stop;
use k8s_openapi::{
    ByteString, Resource as _, api::core::v1::Secret, apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use kube::{
    Api, Client,
    core::{
        Request, Resource as _,
        params::{GetParams, ListParams, PostParams},
    },
};
use quorate_config::Kubernetes;
use quorate_pbft::{
    Configuration,
    crypto::{Identity, PublicKey},
    membership::Reconfigure,
};
use quorate_records::set::pod_name;
use quorate_transport::{
    identity::{self, Identities, IdentityError, MemberKey, SetKeys},
    pod::PodSpec,
    tls::{self, Authority, Name, Role, TlsError},
};
use serde::{Deserialize, Serialize};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};
use zeroize::{Zeroize, Zeroizing};

/// The item with the CA certificate.
const CA: &str = tls::NAMES[0];

/// The number of attempts to write a Secret that others change at the same time.
const TRIES: usize = 8;

/// The name of a set's Secret.
pub(super) fn name(settings: &Kubernetes, set: &str) -> String {
    format!("{}{set}-identities", settings.prefix)
}

/// The item with the private key of this name.
pub(super) fn private(name: &str) -> String {
    format!("{name}.der")
}

/// The items with the CA certificate, a member's certificate and its key.
pub(super) fn certificate(index: Option<u32>) -> [String; 3] {
    let member = identity::member(index);
    [CA.into(), format!("{member}.crt"), format!("{member}.key")]
}

fn public(name: &str) -> String {
    format!("{name}.pub")
}

/// No set has this name, because no function is called `operator`.
pub(super) const OPERATOR: &str = "operator";

/// The Secrets of one platform.
pub(super) struct Secrets {
    client: Client,
    namespace: String,
    settings: Kubernetes,
}

/// The relevant fields of a Secret. This type and its serialized form are never logged, unlike those of the
/// Kubernetes library.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct SecretFields {
    api_version: String,
    kind: String,
    metadata: Metadata,
    #[serde(rename = "type", default)]
    type_: String,
    #[serde(default)]
    data: BTreeMap<String, ByteString>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Metadata {
    name: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    uid: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    resource_version: Option<String>,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    owner_references: Vec<OwnerReference>,
}

/// Why a pod has no certificate.
#[derive(Debug, thiserror::Error)]
pub(super) enum CertifyError {
    /// It can't be stored.
    #[error(transparent)]
    Secret(#[from] CallError),
    /// It can't be issued.
    #[error(transparent)]
    Certificate(#[from] TlsError),
}

impl SecretFields {
    fn owner(&self) -> Option<OwnerReference> {
        Some(owner(self.metadata.name.clone(), self.metadata.uid.clone()?))
    }
}

/// The reference that deletes a set's pods together with its Secret.
fn owner(name: String, uid: String) -> OwnerReference {
    OwnerReference {
        api_version: Secret::API_VERSION.into(),
        kind: Secret::KIND.into(),
        name,
        uid,
        ..OwnerReference::default()
    }
}

/// Turns a failed call about the Secret of `set` into the error of its keys.
fn not_kept(set: &str) -> impl Fn(CallError) -> IdentityError + Copy {
    move |source| IdentityError::Keeping { set: set.into(), source: Box::new(source) }
}

/// The error after [`TRIES`] failed attempts.
fn contended() -> CallError {
    CallError::Unreachable("its Secret was changed by others during every attempt".into())
}

/// The name of a Secret's item, for messages.
fn path(kept: &SecretFields, item: &str) -> PathBuf {
    format!("secret/{}/{item}", kept.metadata.name).into()
}

/// The public key with this name.
fn public_of(kept: &SecretFields, name: &str) -> Result<MemberKey, IdentityError> {
    let der = kept.data.get(&public(name)).map(|der| der.0.clone()).unwrap_or_default();
    let read = PublicKey::from_der(der.into());
    let public = read.map_err(|source| IdentityError::Public { path: path(kept, &public(name)), source })?;
    Ok(MemberKey { path: path(kept, &private(name)), public })
}

impl Drop for SecretFields {
    fn drop(&mut self) {
        for value in self.data.values_mut() {
            value.0.zeroize();
        }
    }
}

impl Secrets {
    pub(super) fn new(client: Client, namespace: String, settings: Kubernetes) -> Self {
        Self { client, namespace, settings }
    }

    /// Returns the keys of a set and generates missing ones.
    pub(super) async fn obtain(
        &self,
        identities: &Identities,
        set: &str,
        replicas: u32,
    ) -> Result<SetKeys, IdentityError> {
        let operator = public_of(&*self.have(identities, OPERATOR, &[OPERATOR.into()]).await?, OPERATOR)?;
        let names: Vec<_> = identity::members(replicas).map(identity::member).collect();
        let kept = self.have(identities, set, &names).await?;
        let mut members = names.iter().map(|name| public_of(&kept, name));
        let worker = members.next().expect("a set has a worker")?;
        let replicas = members.collect::<Result<_, _>>()?;
        Ok(SetKeys { set: set.into(), worker, replicas, operator: operator.public })
    }

    /// As [`Identities::order`].
    pub(super) async fn order(
        &self,
        identities: &Identities,
        set: &str,
        members: &Configuration,
        change: identity::MemberChange,
    ) -> Result<Reconfigure, IdentityError> {
        let names = change.keys(members);
        // A Secret with only the newcomers' keys would hide that those of the others are lost.
        if self.owner(set).await.map_err(not_kept(set))?.is_none() {
            return Err(not_kept(set)(CallError::Unreachable("the Secret of its group is missing".into())));
        }
        let of_set = self.have(identities, set, &names).await?;
        let fresh = names.iter().map(|name| public_of(&of_set, name)).collect::<Result<_, _>>()?;
        let kept = self.have(identities, OPERATOR, &[OPERATOR.into()]).await?;
        let item = private(OPERATOR);
        let operator = Identity::from_pkcs8(&kept.data[&item].0)
            .map_err(|source| IdentityError::Private { path: path(&kept, &item), source })?;
        change.order(set, members, fresh, &operator)
    }

    /// As [`Identities::forget`].
    pub(super) async fn forget(
        &self,
        set: &str,
        is_former: &(dyn Fn(&str) -> bool + Sync),
    ) -> Result<(), IdentityError> {
        let keeping = not_kept(set);
        self.remove_copies(set, is_former).await.map_err(keeping)?;
        for _ in 0..TRIES {
            let Some(mut kept) = self.read(set).await.map_err(keeping)? else { return Ok(()) };
            let before = kept.data.len();
            kept.data.retain(|item, key| {
                let goes = item.rsplit_once('.').is_some_and(|(name, _)| is_former(name));
                if goes {
                    key.0.zeroize();
                }
                !goes
            });
            if kept.data.len() == before || self.write(&kept, true).await.map_err(keeping)?.is_some() {
                return Ok(());
            }
        }
        Err(keeping(contended()))
    }

    /// The cluster service's private key.
    pub(super) async fn private_key(
        &self,
        identities: &Identities,
    ) -> Result<Zeroizing<Vec<u8>>, IdentityError> {
        let kept = self.have(identities, OPERATOR, &[OPERATOR.into()]).await?;
        Ok(Zeroizing::new(kept.data[&private(OPERATOR)].0.clone()))
    }

    /// As [`Identities::adopt_private_key`].
    pub(super) async fn restore_key(&self, key: &[u8]) -> Result<(), IdentityError> {
        let keeping = not_kept(OPERATOR);
        let found = self.read(OPERATOR).await.map_err(keeping)?;
        let (is_there, item) = (found.is_some(), private(OPERATOR));
        let mut kept = found.unwrap_or_else(|| self.empty(OPERATOR));
        let pair = Identity::from_pkcs8(key)
            .map_err(|source| IdentityError::Private { path: path(&kept, &item), source })?;
        kept.data.insert(public(OPERATOR), ByteString(pair.public_key().to_der().to_vec()));
        if let Some(former) = kept.data.insert(item, ByteString(key.into())).filter(|former| former.0 != key)
        {
            kept.data.insert(format!("{OPERATOR}.{}", identity::set_aside()?), former);
        }
        self.write(&kept, is_there)
            .await
            .and_then(|written| written.map(drop).ok_or_else(contended))
            .map_err(keeping)
    }

    /// As [`Identities::sets`].
    pub(super) async fn sets(&self) -> Result<Vec<SetKeys>, IdentityError> {
        let read = async |set: &str| self.read(set).await.map_err(not_kept(set));
        let Some(operator) = read(OPERATOR).await? else { return Ok(Vec::new()) };
        let operator = public_of(&operator, OPERATOR)?.public;
        let mut sets = Vec::new();
        for set in self.names().await? {
            let Some(kept) = read(&set).await? else { continue };
            let mut members = identity::members(u32::MAX)
                .map(identity::member)
                .take_while(|name| kept.data.contains_key(&public(name)))
                .map(|name| public_of(&kept, &name));
            // A set without replicas has only certificates.
            let Some(worker) = members.next().transpose()? else { continue };
            let replicas = members.collect::<Result<_, _>>()?;
            sets.push(SetKeys { set, worker, replicas, operator: operator.clone() });
        }
        Ok(sets)
    }

    /// Deletes the Secrets of the sets of which `is_over` is true for the name of the function.
    pub(super) async fn retire(&self, is_over: &(dyn Fn(&str) -> bool + Sync)) -> Result<(), IdentityError> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        for set in self.names().await? {
            if set.rsplit_once('-').is_some_and(|(function, _)| is_over(function)) {
                let gone =
                    delete(&secrets, self.call("delete"), &name(&self.settings, &set), Stop::Gently).await;
                gone.map_err(not_kept(&set))?;
            }
        }
        Ok(())
    }

    /// The sets that have a Secret. This reads only names and labels, and no keys.
    async fn names(&self) -> Result<BTreeSet<String>, IdentityError> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        let of_sets = ListParams::default().labels(&selector(&self.settings, SET));
        let listed = self.call("list").answer(secrets.list_metadata(&of_sets)).await;
        let listed = listed.map_err(not_kept("*"))?;
        Ok(listed.into_iter().filter_map(|kept| kept.metadata.labels?.remove(SET)).collect())
    }

    /// Returns the Secret of a set with the keys of these names, and generates missing ones.
    async fn have(
        &self,
        identities: &Identities,
        set: &str,
        names: &[String],
    ) -> Result<Box<SecretFields>, IdentityError> {
        let keeping = not_kept(set);
        for _ in 0..TRIES {
            let found = self.read(set).await.map_err(keeping)?;
            let is_there = found.is_some();
            let mut kept = found.unwrap_or_else(|| self.empty(set));
            let missing: Vec<_> =
                names.iter().filter(|name| !kept.data.contains_key(&private(name))).collect();
            if missing.is_empty() {
                return Ok(kept.into());
            }
            let count = missing.len();
            let made = identities.beside(move |identities| identities.fresh(count)).await?;
            for (name, identity) in missing.into_iter().zip(made) {
                kept.data.insert(private(name), ByteString(identity.private.to_vec()));
                kept.data.insert(public(name), ByteString(identity.public.to_der().to_vec()));
            }
            if let Some(kept) = self.write(&kept, is_there).await.map_err(keeping)? {
                return Ok(kept.into());
            }
        }
        Err(keeping(contended()))
    }

    /// Ensures that the set's Secret contains a pod's certificate of this authority, and returns it. Missing certificates are
    /// issued for the whole set at once. `None` if the Secret with the set's keys no longer exists.
    async fn certify(
        &self,
        authority: &Authority,
        spec: &PodSpec,
    ) -> Result<Option<SecretFields>, CertifyError> {
        let set = &spec.set;
        for _ in 0..TRIES {
            let found = self.read(set).await?;
            if found.is_none() && spec.identity.is_some() {
                return Ok(None);
            }
            let is_there = found.is_some();
            let mut kept = found.unwrap_or_else(|| self.empty(set));
            let is_of_authority = kept.data.get(CA).is_some_and(|ca| ca.0 == authority.pem().as_bytes());
            let has =
                |kept: &SecretFields, index| certificate(index).iter().all(|key| kept.data.contains_key(key));
            if is_of_authority && has(&kept, spec.index) {
                return Ok(Some(kept));
            }
            kept.data.insert(CA.into(), ByteString(authority.pem().into()));
            for index in identity::members(spec.replicas()) {
                if !is_of_authority || !has(&kept, index) {
                    let role = index.map_or(Role::Worker, |_| Role::Replica);
                    let issued = authority.issue(role, Some(&Name::of_pod(&pod_name(set, index))))?;
                    let [_, cert, key] = certificate(index);
                    kept.data.insert(cert, ByteString(issued.cert.clone().into()));
                    kept.data.insert(key, ByteString(issued.key.as_bytes().into()));
                }
            }
            if let Some(kept) = self.write(&kept, is_there).await? {
                return Ok(Some(kept));
            }
        }
        Err(contended().into())
    }

    /// The owner reference for a set's pods. It is read each time, because Kubernetes would delete a pod with
    /// an outdated owner at once.
    pub(super) async fn owner(&self, set: &str) -> Result<Option<OwnerReference>, CallError> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        let name = name(&self.settings, set);
        let found = self.call("get").answer(secrets.get_metadata_opt(&name)).await?;
        let uid = found.and_then(|found| found.metadata.uid);
        Ok(uid.map(|uid| owner(name, uid)))
    }

    /// Creates a Secret with the certificate of a pod that is no member of a set. It has the pod's name, and is deleted with it.
    pub(super) async fn certify_pod(
        &self,
        authority: &Authority,
        whom: &Name,
        pod: OwnerReference,
    ) -> Result<(), CertifyError> {
        let issued = authority.issue(Role::Replica, Some(whom))?;
        let mut kept = self.empty("");
        (kept.metadata.name, kept.metadata.labels) = (pod.name.clone(), labels(&self.settings, []));
        kept.metadata.owner_references.push(pod);
        let items = [authority.pem().as_bytes(), issued.cert.as_bytes(), issued.key.as_bytes()];
        kept.data.extend(tls::NAMES.map(String::from).into_iter().zip(items.map(|it| ByteString(it.into()))));
        Ok(self.write(&kept, false).await?.map(drop).ok_or_else(contended)?)
    }

    /// Creates a Secret that contains no keys.
    pub(super) async fn create(&self, secret: &Secret) -> Result<(), CallError> {
        let secrets: Api<Secret> = Api::namespaced(self.client.clone(), &self.namespace);
        let parameters = PostParams { field_manager: Some(FIELD_MANAGER.into()), ..PostParams::default() };
        self.call("create").answer(secrets.create(&parameters, secret)).await.map(drop)
    }

    fn empty(&self, set: &str) -> SecretFields {
        SecretFields {
            api_version: Secret::API_VERSION.into(),
            kind: Secret::KIND.into(),
            metadata: Metadata {
                name: name(&self.settings, set),
                uid: None,
                resource_version: None,
                labels: labels(&self.settings, [(SET, set)]),
                owner_references: Vec::new(),
            },
            type_: "Opaque".into(),
            data: BTreeMap::new(),
        }
    }

    async fn read(&self, set: &str) -> Result<Option<SecretFields>, CallError> {
        let call = self.call("get");
        let request = self.requests().get(&name(&self.settings, set), &GetParams::default());
        match self.send(call, request).await {
            Ok(kept) => Ok(Some(kept)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Writes the Secret and returns its stored form; `None` if another writer was faster, whose version is
    /// valid then.
    async fn write(&self, kept: &SecretFields, is_there: bool) -> Result<Option<SecretFields>, CallError> {
        let text = serde_json::to_vec(kept).expect("a Secret is plain data");
        let parameters = PostParams { field_manager: Some(FIELD_MANAGER.into()), ..PostParams::default() };
        let written = if is_there {
            let request = self.requests().replace(&kept.metadata.name, &parameters, text);
            self.send(self.call("update"), request).await
        } else {
            self.send(self.call("create"), self.requests().create(&parameters, text)).await
        };
        match written {
            Ok(kept) => Ok(Some(kept)),
            Err(error) if error.is_conflict() => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn requests(&self) -> Request {
        Request::new(Secret::url_path(&(), Some(&self.namespace)))
    }

    fn call(&self, verb: &'static str) -> Call<'_> {
        Call { verb, resource: "secrets", namespace: &self.namespace }
    }

    async fn send(
        &self,
        call: Call<'_>,
        request: Result<hyper::Request<Vec<u8>>, kube::core::request::Error>,
    ) -> Result<SecretFields, CallError> {
        let request = request.map_err(|error| CallError::Unreachable(error.to_string()))?;
        let text = call.answer(self.client.request_text(request)).await.map(Zeroizing::new)?;
        serde_json::from_str(&text).map_err(|error| call.error(&kube::Error::SerdeError(error)))
    }
}
