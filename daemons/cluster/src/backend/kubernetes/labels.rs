//! The labels of the platform's objects in Kubernetes, and the selectors that find them.

use quorate_config::Kubernetes;
use std::collections::BTreeMap;

/// The field manager of the platform's objects.
pub(super) const FIELD_MANAGER: &str = "quorate-cluster";

/// The label with the application's name, which all objects of the platform share.
pub(super) const NAME: &str = "app.kubernetes.io/name";
/// The label that distinguishes several platforms in one namespace.
pub(super) const INSTANCE: &str = "app.kubernetes.io/instance";
/// The set's name.
pub(super) const SET: &str = "quorate.io/set";
/// The pod's name.
pub(super) const POD: &str = "quorate.io/pod";
/// The pod's incarnation.
pub(super) const INCARNATION: &str = "quorate.io/incarnation";
/// The function's name.
pub(super) const FUNCTION: &str = "quorate.io/function";
/// A replica's index.
pub(super) const INDEX: &str = "quorate.io/index";
/// The name of the key in a member's Secret.
pub(super) const KEY: &str = "quorate.io/key";
/// Tells whether a member's Secret is current, so that nobody has to read it.
pub(super) const DIGEST: &str = "quorate.io/digest";
/// Marks a pod that reads a volume, with the run of the cluster service that has started it.
pub(super) const READER: &str = "quorate.io/reader";
/// `worker` or `replica`.
pub(super) const COMPONENT: &str = "app.kubernetes.io/component";

/// The platform's value of [`INSTANCE`].
pub(super) fn instance(settings: &Kubernetes) -> &str {
    settings.prefix.trim_end_matches('-')
}

/// The labels of an object: those that all objects of the platform share, and additional ones.
pub(super) fn labels<'a>(
    settings: &'a Kubernetes,
    more: impl IntoIterator<Item = (&'static str, &'a str)>,
) -> BTreeMap<String, String> {
    let of_all =
        [(NAME, "quorate"), (INSTANCE, instance(settings)), ("app.kubernetes.io/managed-by", FIELD_MANAGER)];
    of_all.into_iter().chain(more).map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

/// Selects all objects of the platform that have this label. Those with [`POD`] are the pods of workers and replicas.
pub(super) fn selector(settings: &Kubernetes, label: &str) -> String {
    format!("{NAME}=quorate,{INSTANCE}={},{label}", instance(settings))
}
