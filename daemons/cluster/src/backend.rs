//! Backends start, list, inform and stop pods. Pods are child processes on this machine or run in Kubernetes.

#[cfg(feature = "kubernetes")]
pub mod kubernetes;
pub mod process;

use async_trait::async_trait;
use quorate_pbft::{Configuration, membership::Reconfigure};
use quorate_transport::{
    identity::{Identities, IdentityError, MemberChange, SetKeys},
    pod::{FromPod, PodSpec, ToPod},
    tls::Role,
};
use serde::{Deserialize, Serialize};
use std::{collections::BTreeSet, path::Path};
use zeroize::Zeroizing;

/// Starts and stops pods.
///
/// The constructors of backends return a channel of [`PodEvent`]s. Backends don't restart pods, because the
/// cluster service decides this.
#[async_trait]
pub trait Backend: Send + Sync + 'static {
    /// Starts a pod. An earlier pod with the same name is ended first. If the pod can't be started,
    /// [`PodEvent::Ended`] is sent.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn start(&self, daemon: PodDaemon, spec: &PodSpec) -> Result<(), BackendError>;

    /// Ends a pod, if necessary by force. Nonexistent pods are ignored.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn stop(&self, pod: &str, how: Stop) -> Result<(), BackendError>;

    /// Sends a message to a running pod. Nonexistent pods are ignored.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn tell(&self, pod: &str, message: ToPod) -> Result<(), BackendError>;

    /// Sends a pod the module in this file, unless it has got one. Another cluster service may have started the pod, and
    /// ended before it could connect. Pods on this machine read the file themselves.
    fn send_module(&self, _pod: &str, _file: &Path) {}

    /// The running pods.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn list(&self) -> Result<Vec<RunningPod>, BackendError>;

    /// What identifies the program and the settings of the pods that start now; `None` if no pod outlives a change of them.
    fn revision(&self) -> Option<&str> {
        None
    }

    /// Whether a pod has passed its last readiness probe, if this backend has any.
    fn passes_probe(&self, _pod: &str) -> bool {
        true
    }

    /// Makes the workers of a function reachable for other programs under a name, such as a Kubernetes
    /// Service. An existing name is updated. Backends without names do nothing.
    ///
    /// # Errors
    /// When the backend can't be reached or rejects the name.
    async fn offer(&self, _name: &str, _function: &str) -> Result<(), BackendError> {
        Ok(())
    }

    /// Removes such a name. Nonexistent names are ignored.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn withdraw(&self, _name: &str) -> Result<(), BackendError> {
        Ok(())
    }

    /// Removes the other resources of a set after all of its pods have ended for good. Its keys are kept, and so are
    /// the disks of other groups than that of this [`life`](quorate_records::set::life), whose sets had the same name.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn forget(&self, _set: &str, _life: &str) -> Result<(), BackendError> {
        Ok(())
    }

    /// Whether a replica that has run before still has its journal.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn has_data(&self, spec: &PodSpec) -> Result<bool, BackendError> {
        Ok(spec.journal().exists())
    }

    /// The set and the [`life`](quorate_records::set::life) of each group that has journals on volumes.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn volumes(&self) -> Result<BTreeSet<(String, String)>, BackendError> {
        Ok(BTreeSet::new())
    }

    /// The volumes of such a group.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn volumes_of(&self, _set: &str, _life: &str) -> Result<Vec<ReplicaVolume>, BackendError> {
        Ok(Vec::new())
    }

    /// Starts a pod that serves the journal on one of them.
    ///
    /// # Errors
    /// When it does not start in time.
    async fn read_volume(&self, _volume: &ReplicaVolume) -> Result<Reader, BackendError> {
        Err(BackendError::Refused { reason: "this platform has no volumes".into() })
    }

    /// Deletes the volumes of such a group.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn delete_volumes(&self, _set: &str, _life: &str) -> Result<(), BackendError> {
        Ok(())
    }

    /// Deletes the journals of a group's former members, after all of its current `replicas` have become ready.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn forget_former(&self, _replicas: &[PodSpec]) -> Result<(), BackendError> {
        Ok(())
    }

    /// Adapts the other resources of a set to its current size. `worker` describes the set, and `removed` the last
    /// replica of each index that the set no longer has. Their journals are not needed any more.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn follow_size(&self, _worker: &PodSpec, _removed: &[PodSpec]) -> Result<(), BackendError> {
        Ok(())
    }

    /// Provides the keys of a set with the given number of replicas for its pods. `identities` generates
    /// missing ones.
    ///
    /// # Errors
    /// When they can't be generated or stored.
    async fn keys(
        &self,
        identities: &Identities,
        set: &str,
        replicas: u32,
    ) -> Result<SetKeys, IdentityError> {
        let set = set.to_owned();
        identities.beside(move |identities| identities.obtain(&set, replicas)).await
    }

    /// Whether the keys of a set exist, if the backend keeps them and not [`Identities`].
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn has_keys(&self, _set: &str) -> Result<bool, BackendError> {
        Ok(true)
    }

    /// The same for the cluster service's own key.
    ///
    /// # Errors
    /// When the backend can't be reached.
    async fn has_private_key(&self) -> Result<bool, BackendError> {
        Ok(true)
    }

    /// The cluster service's private key, from which other keys are derived.
    ///
    /// # Errors
    /// When it can't be read or generated.
    async fn private_key(&self, identities: &Identities) -> Result<Zeroizing<Vec<u8>>, IdentityError> {
        identities.beside(Identities::private_key).await
    }

    /// Makes the key in a backup the cluster service's own. Another one is set aside.
    ///
    /// # Errors
    /// When it can't be stored.
    async fn restore_key(&self, identities: &Identities, private: &[u8]) -> Result<(), IdentityError> {
        identities.adopt_private_key(private)
    }

    /// Deletes the private keys of sets that will never be created again: those of which `is_over` is true for the name
    /// of the function.
    ///
    /// # Errors
    /// When they can't be read or deleted.
    async fn retire(
        &self,
        identities: &Identities,
        is_over: &(dyn for<'a> Fn(&'a str) -> bool + Sync),
    ) -> Result<(), IdentityError> {
        identities.retire(is_over)
    }

    /// Deletes the keys of a set of which `is_former` is true for the name.
    ///
    /// # Errors
    /// When they can't be read or deleted.
    async fn forget_keys(
        &self,
        identities: &Identities,
        set: &str,
        is_former: &(dyn for<'a> Fn(&'a str) -> bool + Sync),
    ) -> Result<(), IdentityError> {
        identities.forget(set, is_former)
    }

    /// Signs an order for a set's group, and provides the keys of its newcomers.
    ///
    /// # Errors
    /// When keys can't be generated or stored, or the set's group would reject the order.
    async fn order(
        &self,
        identities: &Identities,
        set: &str,
        members: &Configuration,
        change: MemberChange,
    ) -> Result<Reconfigure, IdentityError> {
        let (set, members) = (set.to_owned(), members.clone());
        identities.beside(move |identities| identities.order(&set, &members, change)).await
    }
}

/// The volume of a present or former replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaVolume {
    /// The name of its claim.
    pub name: String,
    /// The replica's set.
    pub set: String,
    /// The replica's index.
    pub index: u32,
    /// The number of the configuration that the replica has joined.
    pub joined: u64,
}

/// A pod that serves the journal on a volume, and ends when this is dropped.
pub struct Reader {
    /// The address of its gRPC server, which may not listen yet.
    pub address: String,
    /// What ends it.
    pub guard: Box<dyn Send + Sync>,
}

impl Reader {
    /// The name in its certificate.
    pub const POD: &str = "reader";
}

/// The program of a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PodDaemon {
    /// `quorate worker`.
    Worker,
    /// `quorate replica`.
    Replica,
}

impl PodDaemon {
    /// The program of the member with this index. Only replicas have one.
    pub(crate) fn of(index: Option<u32>) -> Self {
        if index.is_some() { Self::Replica } else { Self::Worker }
    }

    /// The subcommand that runs it.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Worker => "worker",
            Self::Replica => "replica",
        }
    }

    /// Its role on the platform's connections.
    #[must_use]
    pub fn role(self) -> Role {
        match self {
            Self::Worker => Role::Worker,
            Self::Replica => Role::Replica,
        }
    }
}

/// How to end a pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stop {
    /// The pod may finish its operations in flight. It is killed if that takes too long.
    Gently,
    /// The pod is killed at once, because it does not answer anyway.
    Now,
}

/// The backend's view of a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunningPod {
    /// Its name.
    pub pod: String,
    /// Its incarnation.
    pub incarnation: u64,
    /// Its process ID, if it runs on this machine.
    pub pid: Option<u32>,
    /// The latest message of each kind that it has sent, in order.
    #[serde(rename = "said")]
    pub messages: Vec<FromPod>,
}

/// An event about a pod.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PodEvent {
    /// The pod was started.
    Started {
        /// The pod.
        pod: String,
        /// Its incarnation.
        incarnation: u64,
        /// Its process ID, if it runs on this machine.
        pid: Option<u32>,
    },
    /// The pod sent a message.
    #[serde(rename = "said")]
    Message {
        /// The pod.
        pod: String,
        /// Its incarnation.
        incarnation: u64,
        /// The message.
        #[serde(rename = "said")]
        message: FromPod,
    },
    /// The pod has ended or could not be started.
    Ended {
        /// The pod.
        pod: String,
        /// Its incarnation.
        incarnation: u64,
        /// The exit status or reason, for operators.
        status: String,
    },
}

/// Why an operation of the backend failed.
#[derive(Debug, thiserror::Error)]
pub enum BackendError {
    /// The process that manages the pods has ended.
    #[error("the supervisor of the pods has ended")]
    Gone,
    /// The request is invalid or not allowed. Retrying does not help.
    #[error("{reason}")]
    Refused {
        /// Why.
        reason: String,
    },
    /// The backend can't be reached or failed. Retrying later may help.
    #[error("pods can't be {asked}: {source}")]
    Unavailable {
        /// The requested action as a past participle.
        asked: &'static str,
        /// The cause.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
}
