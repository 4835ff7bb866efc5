//! Converts a [`PodSpec`] to Kubernetes objects.
//!
//! The specification is stored in an annotation, which the pod reads as a file. It therefore exists exactly
//! as long as this incarnation of the pod. So does one that is too long for that, in a Secret that the pod owns. The
//! private keys are in a Secret that has those of no other member.

use super::{
    labels::{COMPONENT, FUNCTION, INCARNATION, INDEX, INSTANCE, NAME, POD, SET, instance, labels},
    resources::{own_disk, resources},
    secrets,
};
use crate::backend::PodDaemon;
use k8s_openapi::{
    api::core::v1::{PersistentVolumeClaim, Pod, Secret, Service},
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use quorate_config::{Durability, Kubernetes, Spread};
use quorate_formats::function::is_of_state;
use quorate_formats::toleration::Toleration;
use quorate_records::{deployed::sha256, set::life};
use quorate_transport::{
    pod::{ModuleFile, PodSpec},
    tls::{self, CertificateFiles},
};
use serde_json::{Value, json};
use std::path::Path;

/// The ports of a pod's gRPC services, its PBFT transport, its connection to the cluster service, and a replica's
/// readiness probe.
pub(super) const PORTS: [(&str, u16); 4] =
    [("grpc", 7401), ("pbft", 7402), ("attach", ATTACH_PORT), ("probe", 7404)];
pub(super) const ATTACH_PORT: u16 = 7403;

/// The annotation with the specification.
const SPEC: &str = "quorate.io/spec";
/// The annotation with the size of a claim that does not follow `kubernetes.disk`.
pub(super) const DISK: &str = "quorate.io/disk";
/// The longest specification in an annotation. It grows with the proof of each replacement of a replica, and Kubernetes
/// allows 256 KiB for all annotations of a pod, to which others may add theirs. A Secret holds 1 MiB.
const ANNOTATION_BYTES_MAX: usize = 128 << 10;

/// The folders of the specification, the private key and the data inside a pod.
const SPEC_FOLDER: &str = "/etc/quorate/pod";
const KEY_FOLDER: &str = "/etc/quorate/key";
const TLS_FOLDER: &str = "/etc/quorate/tls";
pub(super) const DATA_FOLDER: &str = "/var/lib/quorate";

/// An unprivileged user, who matches the permissions in the image.
const USER: u32 = 65_532;

/// The grace period for ending a pod.
const GRACE_SECONDS: u32 = 5;

/// A digest of the settings that reach a pod only when it starts.
pub(super) fn revision(settings: &Kubernetes) -> String {
    let Kubernetes { image, cpu, memory, state_memory, node_selector, tolerations, annotations, .. } =
        settings;
    let all = json!([image, cpu, memory, state_memory, node_selector, tolerations, annotations]);
    sha256(format!("{all}{}", settings.priority_class.as_deref().unwrap_or_default()).as_bytes())[..16].into()
}

/// A pod's object. `unique` distinguishes it from the pods of a former set with the same name, `arguments`
/// precede the subcommand, and the pod is deleted together with `owner`.
pub(super) fn pod(
    settings: &Kubernetes,
    arguments: &[String],
    daemon: PodDaemon,
    spec: &PodSpec,
    unique: &str,
    owner: Option<&OwnerReference>,
) -> Pod {
    let value = value(settings, arguments, daemon, spec, unique, owner);
    serde_json::from_value(value).expect("the manifest is a pod's")
}

fn value(
    settings: &Kubernetes,
    arguments: &[String],
    daemon: PodDaemon,
    spec: &PodSpec,
    unique: &str,
    owner: Option<&OwnerReference>,
) -> Value {
    let inside = spec_inside(spec);
    let name = format!("{}{}-{}-{unique}", settings.prefix, spec.pod, spec.incarnation);
    let (incarnation, index) = (spec.incarnation.to_string(), spec.index.map(|index| index.to_string()));
    let mut own = vec![
        (COMPONENT, daemon.name()),
        (SET, &spec.set),
        (POD, &spec.pod),
        (FUNCTION, &spec.function),
        (INCARNATION, &incarnation),
    ];
    own.extend(index.as_deref().map(|index| (INDEX, index)));
    let mut args = arguments.to_vec();
    args.extend([daemon.name().into(), "--spec".into(), format!("{SPEC_FOLDER}/spec.json")]);
    args.extend(["--attach".into(), format!("0.0.0.0:{ATTACH_PORT}")]);
    let ports: Vec<_> = PORTS
        .iter()
        .filter(|(name, _)| !matches!(*name, "pbft" | "probe") || spec.index.is_some())
        .map(|(name, port)| json!({ "name": name, "containerPort": port, "protocol": "TCP" }))
        .collect();
    let mut mounts = vec![json!({ "name": "pod", "mountPath": SPEC_FOLDER, "readOnly": true })];
    // Without this, the cluster autoscaler never removes a node with a pod that has no controller. It respects the
    // budget of the pod's set, as Karpenter does.
    let mut annotations = json!({ "cluster-autoscaler.kubernetes.io/safe-to-evict": "true" });
    settings.annotations.iter().for_each(|(key, value)| annotations[key] = value.as_str().into());
    let text = spec_text(spec);
    let mut volumes = vec![if text.len() > ANNOTATION_BYTES_MAX {
        json!({ "name": "pod", "secret": { "secretName": name, "defaultMode": 0o444 } })
    } else {
        annotations[SPEC] = text.into();
        let item = json!({
            "path": "spec.json",
            "fieldRef": { "apiVersion": "v1", "fieldPath": format!("metadata.annotations['{SPEC}']") },
        });
        json!({ "name": "pod", "downwardAPI": { "items": [item], "defaultMode": 0o444 } })
    }];
    let kept = |volume: &str, items: &[(String, &str)]| {
        let items: Vec<_> = items.iter().map(|(key, path)| json!({ "key": key, "path": path })).collect();
        let name = secrets::name_of_copy(settings, &spec.set, &spec.key());
        // The pod's user reads it through its group.
        json!({ "name": volume, "secret": { "secretName": name, "items": items, "defaultMode": 0o440 } })
    };
    if inside.identity.is_some() {
        mounts.push(json!({ "name": "key", "mountPath": KEY_FOLDER, "readOnly": true }));
        volumes.push(kept("key", &[(secrets::private(&spec.key()), "identity.der")]));
    }
    if inside.tls.is_some() {
        mounts.push(json!({ "name": "tls", "mountPath": TLS_FOLDER, "readOnly": true }));
        let items: Vec<_> = secrets::certificate(spec.index).into_iter().zip(tls::NAMES).collect();
        volumes.push(kept("tls", &items));
    }
    if spec.index.is_some() {
        mounts.push(json!({ "name": "data", "mountPath": DATA_FOLDER }));
        volumes.push(if has_disk(spec) {
            json!({ "name": "data", "persistentVolumeClaim": { "claimName": claim_name(settings, spec) } })
        } else {
            json!({ "name": "data", "emptyDir": { "sizeLimit": settings.disk } })
        });
    }
    let mut pod = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": name, "labels": labels(settings, own), "annotations": annotations },
        "spec": {
            "restartPolicy": "Never",
            "automountServiceAccountToken": false,
            "enableServiceLinks": false,
            "terminationGracePeriodSeconds": GRACE_SECONDS,
            "securityContext": {
                "runAsNonRoot": true, "runAsUser": USER, "runAsGroup": USER, "fsGroup": USER,
                "seccompProfile": { "type": "RuntimeDefault" },
            },
            "containers": [{
                "name": "quorate",
                "image": settings.image.as_deref().unwrap_or_default(),
                "args": args,
                "ports": ports,
                // There is no CPU limit, because a throttled replica looks like a faulty one.
                "resources": resources(settings, spec),
                "securityContext": {
                    "allowPrivilegeEscalation": false,
                    "readOnlyRootFilesystem": true,
                    "capabilities": { "drop": ["ALL"] },
                },
                "volumeMounts": mounts,
            }],
            "volumes": volumes,
        },
    });
    if spec.index.is_some() {
        pod["spec"]["topologySpreadConstraints"] = spread(settings, spec);
        if settings.spread == Spread::Hard {
            pod["spec"]["affinity"] = apart(settings, spec);
        }
    }
    if !settings.node_selector.is_empty() {
        pod["spec"]["nodeSelector"] = json!(settings.node_selector);
    }
    if let Some(class) = &settings.priority_class {
        pod["spec"]["priorityClassName"] = json!(class);
    }
    if !settings.tolerations.is_empty() {
        pod["spec"]["tolerations"] =
            settings.tolerations.iter().filter_map(|taint| Some(json!(Toleration::parse(taint)?))).collect();
    }
    // The platform has its own probes. (The oldest supported Kubernetes has no gRPC probes.)
    pod["spec"]["containers"][0]["readinessProbe"] = match daemon {
        // For Services.
        PodDaemon::Worker => json!({ "tcpSocket": { "port": "grpc" }, "periodSeconds": 5 }),
        // For the budget, which must not count a replica that is still copying the state. An unready replica may always be
        // evicted, so a view change must not make all of them so.
        PodDaemon::Replica => {
            json!({ "tcpSocket": { "port": "probe" }, "periodSeconds": 2, "failureThreshold": 3 })
        }
    };
    if let Some(owner) = owner {
        pod["metadata"]["ownerReferences"] = json!([owner]);
    }
    pod
}

/// Lets a pod prefer all other nodes to these. It is no demand, because its volume may leave it no choice.
pub(super) fn avoid(pod: &mut Pod, nodes: &[String]) {
    let Some(spec) = pod.spec.as_mut().filter(|_| !nodes.is_empty()) else { return };
    // Kubernetes allows one value in each of these.
    let not = |node| json!({ "key": "metadata.name", "operator": "NotIn", "values": [node] });
    let term =
        json!({ "weight": 100, "preference": { "matchFields": Vec::from_iter(nodes.iter().map(not)) } });
    let affinity = json!({ "preferredDuringSchedulingIgnoredDuringExecution": [term] });
    spec.affinity.get_or_insert_default().node_affinity =
        Some(serde_json::from_value(affinity).expect("the manifest is an affinity's"));
}

/// Whether [`avoid`] has named a node for this pod.
pub(super) fn avoids(pod: &Pod, node: &str) -> bool {
    let affinity = pod.spec.as_ref().and_then(|spec| spec.affinity.as_ref()?.node_affinity.as_ref());
    let terms = affinity.and_then(|it| it.preferred_during_scheduling_ignored_during_execution.as_ref());
    let fields = terms.into_iter().flatten().flat_map(|term| term.preference.match_fields.iter().flatten());
    fields.flat_map(|field| field.values.iter().flatten()).any(|name| name == node)
}

/// The Secret with the specification of a pod that was created, if it is too long for an annotation. It has the pod's name
/// and is deleted with it.
pub(super) fn long_spec(settings: &Kubernetes, spec: &PodSpec, pod: &Pod) -> Option<Secret> {
    let text = Some(spec_text(spec)).filter(|text| text.len() > ANNOTATION_BYTES_MAX)?;
    let (name, uid) = (&pod.metadata.name, &pod.metadata.uid);
    let value = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {
            "name": name,
            "labels": labels(settings, [(POD, &*spec.pod)]),
            "ownerReferences": [{ "apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid }],
        },
        "stringData": { "spec.json": text },
    });
    Some(serde_json::from_value(value).expect("the manifest is a Secret's"))
}

/// The name of a Service, or of a set's budget.
pub(super) fn name(settings: &Kubernetes, name: &str) -> String {
    format!("{}{name}", settings.prefix)
}

/// Whether a pod's data folder outlives the pod, because a module's state is in it.
pub(super) fn has_disk(spec: &PodSpec) -> bool {
    spec.index.is_some() && is_of_state(&spec.function)
}

/// The name of a replica's persistent volume claim. A successor, or a replica of a later group, has another one.
pub(super) fn claim_name(settings: &Kubernetes, spec: &PodSpec) -> String {
    format!("{}{}-{}-{}", settings.prefix, spec.set, spec.key(), life(spec.genesis.as_deref()))
}

/// The life of the group that a claim of this name belongs to.
pub(super) fn life_of_claim(name: &str) -> Option<&str> {
    name.rsplit_once('-').map(|(_, life)| life)
}

/// The index of the replica that has a claim of this name, and the configuration that it has joined; `None` for another group.
pub(super) fn replica_of_claim(name: &str, life: &str) -> Option<(u32, u64)> {
    let (_, key) = name.strip_suffix(life)?.strip_suffix('-')?.rsplit_once("-replica-")?;
    let (index, joined) = key.split_once('.').unwrap_or((key, "0"));
    Some((index.parse().ok()?, joined.parse().ok()?))
}

pub(super) fn claim(settings: &Kubernetes, spec: &PodSpec) -> PersistentVolumeClaim {
    let index = spec.index.unwrap_or_default().to_string();
    let own = [(SET, &*spec.set), (FUNCTION, &spec.function), (INDEX, &index)];
    let value = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": {
            "name": claim_name(settings, spec),
            "labels": labels(settings, own),
            "annotations": own_disk(spec).map(|size| json!({ DISK: size })),
        },
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": { "requests": { "storage": own_disk(spec).as_ref().unwrap_or(&settings.disk) } },
            "storageClassName": settings.storage_class,
        },
    });
    serde_json::from_value(value).expect("the manifest is a claim's")
}

/// A headless Service with all ready workers of a function. A gRPC client sends all calls over one
/// connection, so it has to know the addresses of all workers to distribute the load.
pub(super) fn service(settings: &Kubernetes, name: &str, function: &str) -> Service {
    let (_, port) = PORTS[0];
    let value = json!({
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {
            "name": self::name(settings, name),
            "labels": labels(settings, [(FUNCTION, function)]),
        },
        "spec": {
            "clusterIP": "None",
            "selector": {
                NAME: "quorate",
                INSTANCE: instance(settings),
                COMPONENT: PodDaemon::Worker.name(),
                FUNCTION: function,
            },
            "ports": [{ "name": "grpc", "port": port, "targetPort": "grpc", "protocol": "TCP" }],
        },
    });
    serde_json::from_value(value).expect("the manifest is a Service's")
}

/// The disruption budget of a pod's set in one of the API versions. Up to f replicas may be missing. The
/// replicas have no controller with a number of pods, so the budget can't use `maxUnavailable`.
pub(super) fn budget(
    settings: &Kubernetes,
    version: &str,
    spec: &PodSpec,
    owner: Option<&OwnerReference>,
) -> Value {
    let mut budget = json!({
        "apiVersion": format!("policy/{version}"),
        "kind": "PodDisruptionBudget",
        "metadata": {
            "name": name(settings, &spec.set),
            "labels": labels(settings, [(SET, &*spec.set), (FUNCTION, &spec.function)]),
        },
        "spec": {
            "minAvailable": spec.replicas() - spec.replication.faulty(),
            "selector": { "matchLabels": replicas_of(settings, spec) },
        },
    });
    if let Some(owner) = owner {
        budget["metadata"]["ownerReferences"] = json!([owner]);
    }
    budget
}

/// The labels that select exactly the replicas of a pod's set.
fn replicas_of(settings: &Kubernetes, spec: &PodSpec) -> Value {
    json!({ INSTANCE: instance(settings), SET: spec.set, COMPONENT: PodDaemon::Replica.name() })
}

/// The paths of a pod's certificate inside the pod.
pub(super) fn files() -> CertificateFiles {
    let [ca, cert, key] = tls::NAMES.map(|name| Path::new(TLS_FOLDER).join(name));
    CertificateFiles { ca, cert, key }
}

/// The content of the file with a pod's specification.
fn spec_text(spec: &PodSpec) -> String {
    serde_json::to_string(&spec_inside(spec)).expect("a spec is plain data")
}

/// The specification for the pod, with the paths inside the pod.
fn spec_inside(spec: &PodSpec) -> PodSpec {
    let at = |wanted: &str| {
        let (_, port) = PORTS.iter().find(|(name, _)| *name == wanted).expect("one of the ports");
        format!("0.0.0.0:{port}")
    };
    PodSpec {
        identity: spec.identity.as_ref().map(|_| format!("{KEY_FOLDER}/identity.der").into()),
        listen: at("grpc"),
        transport: spec.transport.as_ref().map(|_| at("pbft")),
        probe: spec.index.map(|_| at("probe")),
        data: DATA_FOLDER.into(),
        // A newcomer has a volume of its own, which may be in another zone.
        predecessor: None,
        // Other folders are deleted with the pod, which ends with its process, so syncing would be useless.
        durability: if has_disk(spec) { spec.durability } else { Durability::Process },
        tls: spec.tls.as_ref().map(|_| files()),
        // Its connection to the cluster service brings the module.
        module: spec.module.clone().map(|module| ModuleFile { path: None, ..module }),
        ..spec.clone()
    }
}

/// Spreads the replicas of a set over nodes and zones as far as possible.
fn spread(settings: &Kubernetes, spec: &PodSpec) -> Value {
    let of_set = json!({ "matchLabels": replicas_of(settings, spec) });
    let over = |key: &str| json!({ "maxSkew": 1, "topologyKey": key, "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": of_set });
    json!([over("kubernetes.io/hostname"), over("topology.kubernetes.io/zone")])
}

/// Prevents two replicas of a set from running on the same node. Spread constraints don't guarantee this:
/// with fewer nodes than replicas, a skew of one allows two replicas on one node, whose failure would count
/// as two faults.
fn apart(settings: &Kubernetes, spec: &PodSpec) -> Value {
    let term = json!({
        "labelSelector": { "matchLabels": replicas_of(settings, spec) },
        "topologyKey": "kubernetes.io/hostname",
    });
    json!({ "podAntiAffinity": { "requiredDuringSchedulingIgnoredDuringExecution": [term] } })
}

#[cfg(test)]
mod tests {
    use super::{super::labels::selector, *};
    use quorate_config::{FunctionLimits, Replication};
    use quorate_formats::{
        environment::{EnvironmentKey, VariableChanges},
        hex,
    };

    fn settings() -> Kubernetes {
        Kubernetes { image: Some("quorate:1".into()), ..Kubernetes::default() }
    }

    fn spec(index: Option<u32>, replication: Replication) -> PodSpec {
        let is_replicated = replication != Replication::None;
        PodSpec {
            pod: index.map_or("add-0-worker".into(), |index| format!("add-0-replica-{index}")),
            index,
            incarnation: 3,
            replication,
            genesis: is_replicated.then(|| "00ff".into()),
            identity: is_replicated.then(|| "/data/identities/add-0/x.der".into()),
            transport: index.map(|_| "10.0.0.9:1".into()),
            data: "/data/sets/add-0".into(),
            durability: Durability::Disk,
            slots: 8,
            tls: Some(files()),
            ..PodSpec::plain("add")
        }
    }

    const BYZANTINE: Replication = Replication::Byzantine { f: 1 };

    fn made(settings: &Kubernetes, spec: &PodSpec) -> Value {
        let daemon = if spec.index.is_some() { PodDaemon::Replica } else { PodDaemon::Worker };
        let owner = OwnerReference {
            api_version: "v1".into(),
            kind: "Secret".into(),
            name: "quorate-add-0-identities".into(),
            uid: "u-1".into(),
            ..OwnerReference::default()
        };
        let owner = spec.identity.is_some().then_some(&owner);
        let arguments = ["--log".to_owned(), "info".to_owned()];
        let written = value(settings, &arguments, daemon, spec, "x7k2p", owner);
        // Fields that Kubernetes does not know would be dropped.
        let read = serde_json::to_value(pod(settings, &arguments, daemon, spec, "x7k2p", owner)).unwrap();
        assert_eq!(read, written);
        written
    }

    #[test]
    fn a_pod_meets_the_restricted_profile_and_mounts_only_its_own_keys() {
        for spec in [spec(None, Replication::None), spec(None, BYZANTINE), spec(Some(2), BYZANTINE)] {
            let pod = made(&settings(), &spec);
            let (whole, container) = (&pod["spec"], &pod["spec"]["containers"][0]);
            assert_eq!(whole["securityContext"]["runAsNonRoot"], true);
            assert_eq!(whole["securityContext"]["runAsUser"], 65_532);
            assert_eq!(whole["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
            assert_eq!(container["securityContext"]["allowPrivilegeEscalation"], false);
            assert_eq!(container["securityContext"]["readOnlyRootFilesystem"], true);
            assert_eq!(container["securityContext"]["capabilities"], json!({ "drop": ["ALL"] }));
            assert_eq!(whole["automountServiceAccountToken"], false);
            assert_eq!(whole["restartPolicy"], "Never");
            assert_eq!(whole["containers"].as_array().unwrap().len(), 1);
            let items =
                whole["volumes"].as_array().unwrap().iter().filter_map(|v| v["secret"]["items"].as_array());
            let keys: Vec<_> = items.flatten().map(|item| item["key"].as_str().unwrap()).collect();
            let own = quorate_transport::identity::member(spec.index);
            let mut expected = vec!["ca.crt".to_owned(), format!("{own}.crt"), format!("{own}.key")];
            if spec.identity.is_some() {
                expected.insert(0, format!("{own}.der"));
            }
            assert_eq!(keys, expected, "{whole}");
        }
    }

    #[test]
    fn each_member_has_its_volumes_and_arguments() {
        let cases = [
            (spec(None, Replication::None), "worker", vec!["pod", "tls"], vec![7401, 7403], "", false),
            (
                spec(None, BYZANTINE),
                "worker",
                vec!["pod", "key", "tls"],
                vec![7401, 7403],
                "worker.der",
                false,
            ),
            (
                spec(Some(2), BYZANTINE),
                "replica",
                vec!["pod", "key", "tls", "data"],
                vec![7401, 7402, 7403, 7404],
                "replica-2.der",
                true,
            ),
        ];
        for (spec, daemon, volumes, ports, key, is_spread) in cases {
            let pod = made(&settings(), &spec);
            let (whole, container) = (&pod["spec"], &pod["spec"]["containers"][0]);
            assert_eq!(pod["metadata"]["name"], format!("quorate-{}-3-x7k2p", spec.pod));
            let args: Vec<_> =
                container["args"].as_array().unwrap().iter().map(|a| a.as_str().unwrap()).collect();
            assert_eq!(args[..4], ["--log", "info", daemon, "--spec"]);
            assert_eq!(args[5..], ["--attach", "0.0.0.0:7403"]);
            for list in [&whole["volumes"], &container["volumeMounts"]] {
                let names: Vec<_> =
                    list.as_array().unwrap().iter().map(|v| v["name"].as_str().unwrap()).collect();
                assert_eq!(names, volumes);
            }
            let opened = container["ports"].as_array().unwrap();
            let opened: Vec<_> = opened.iter().map(|port| port["containerPort"].as_u64().unwrap()).collect();
            assert_eq!(opened, ports);
            if !key.is_empty() {
                let secret = &whole["volumes"][1]["secret"];
                assert_eq!(secret["secretName"], format!("quorate-add-0-{}-keys", key.replace(".der", "")));
                assert_eq!(secret["items"], json!([{ "key": key, "path": "identity.der" }]));
                assert_eq!(pod["metadata"]["ownerReferences"][0]["uid"], "u-1");
            }
            assert_eq!(whole["topologySpreadConstraints"].is_array(), is_spread);
        }
    }

    #[test]
    fn the_spec_contains_the_paths_inside_the_pod() {
        let pod = made(&settings(), &spec(Some(2), BYZANTINE));
        let annotation = pod["metadata"]["annotations"]["quorate.io/spec"].as_str().unwrap();
        let inside: PodSpec = serde_json::from_str(annotation).unwrap();
        let expected = PodSpec {
            identity: Some("/etc/quorate/key/identity.der".into()),
            listen: "0.0.0.0:7401".into(),
            transport: Some("0.0.0.0:7402".into()),
            probe: Some("0.0.0.0:7404".into()),
            data: "/var/lib/quorate".into(),
            durability: Durability::Process,
            tls: Some(CertificateFiles {
                ca: "/etc/quorate/tls/ca.crt".into(),
                cert: "/etc/quorate/tls/tls.crt".into(),
                key: "/etc/quorate/tls/tls.key".into(),
            }),
            ..spec(Some(2), BYZANTINE)
        };
        assert_eq!(inside, expected);
    }

    #[test]
    fn a_pod_of_a_deployed_function_waits_for_its_module() {
        let sha256 = "00ff".to_owned();
        let module = ModuleFile { path: Some("/data/00ff.wasm".into()), sha256, ..ModuleFile::default() };
        let spec = PodSpec { module: Some(module.clone()), ..spec(Some(2), BYZANTINE) };
        let pod = made(&settings(), &spec);
        let annotation = pod["metadata"]["annotations"]["quorate.io/spec"].as_str().unwrap();
        let inside: PodSpec = serde_json::from_str(annotation).unwrap();
        assert_eq!(inside.module, Some(ModuleFile { path: None, ..module }));
    }

    #[test]
    fn a_replica_with_state_has_a_disk_that_its_successor_does_not_share() {
        let settings = Kubernetes { storage_class: Some("gp3".into()), ..settings() };
        let mut spec = PodSpec { function: "account-s1".into(), ..spec(Some(2), BYZANTINE) };
        let pod = made(&settings, &spec);
        let name = pod["spec"]["volumes"][3]["persistentVolumeClaim"]["claimName"].clone();
        let claim = serde_json::to_value(claim(&settings, &spec)).unwrap();
        assert_eq!(claim["metadata"]["name"], name);
        assert_eq!(claim["spec"]["storageClassName"], "gp3");
        assert_eq!(claim["spec"]["resources"]["requests"]["storage"], "10Gi");
        let annotation = pod["metadata"]["annotations"]["quorate.io/spec"].as_str().unwrap();
        let inside: PodSpec = serde_json::from_str(annotation).unwrap();
        assert_eq!(inside.durability, Durability::Disk);
        spec.successions.push("00".into());
        assert_ne!(claim_name(&settings, &spec), name);
        spec.index = None;
        assert!(!has_disk(&spec));
    }

    #[test]
    fn environment_variables_are_no_part_of_a_pod() {
        let key = EnvironmentKey::new(b"key");
        let changes = VariableChanges::from([("A".to_owned(), Some("hunter2".to_owned()))]);
        let sealed = key.change("f", None, &changes).unwrap().unwrap();
        let variables = key.open(&sealed.digest, &sealed.bytes).ok();
        let environment = Some(sealed.digest.clone());
        let module = Some(ModuleFile { environment, variables, ..ModuleFile::default() });
        let pod = made(&settings(), &PodSpec { module, ..spec(Some(2), BYZANTINE) }).to_string();
        assert!(pod.contains(&sealed.digest));
        assert!(!pod.contains("hunter2") && !pod.contains(&hex::encode(b"hunter2")), "{pod}");
    }

    #[test]
    fn the_configured_resources_and_labels_are_applied() {
        let chosen = Kubernetes {
            namespace: None,
            image: Some("registry.example/q:2".into()),
            prefix: "q-".into(),
            spread: Spread::Soft,
            cpu: "2".into(),
            memory: "1Gi".into(),
            disk: "5Gi".into(),
            priority_class: Some("high".into()),
            ..Kubernetes::default()
        };
        let pod = made(&chosen, &spec(Some(0), BYZANTINE));
        let whole = &pod["spec"];
        assert_eq!(pod["metadata"]["labels"]["app.kubernetes.io/instance"], "q");
        assert_eq!(whole["containers"][0]["image"], "registry.example/q:2");
        let requests = &whole["containers"][0]["resources"]["requests"];
        assert_eq!(*requests, json!({ "cpu": "2", "memory": "1Gi" }));
        assert_eq!(whole["volumes"][3]["emptyDir"]["sizeLimit"], "5Gi");
        assert_eq!(whole["priorityClassName"], "high");
        let spreads = whole["topologySpreadConstraints"].as_array().unwrap();
        let spreads: Vec<_> = spreads.iter().map(|s| (&s["topologyKey"], &s["whenUnsatisfiable"])).collect();
        let anyway = json!("ScheduleAnyway");
        let (node, zone) = (json!("kubernetes.io/hostname"), json!("topology.kubernetes.io/zone"));
        assert_eq!(spreads, [(&node, &anyway), (&zone, &anyway)]);
        let hard = made(&settings(), &spec(Some(0), BYZANTINE));
        let terms =
            &hard["spec"]["affinity"]["podAntiAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
        assert_eq!(terms[0]["topologyKey"], "kubernetes.io/hostname");
        assert_eq!(terms[0]["labelSelector"], hard["spec"]["topologySpreadConstraints"][0]["labelSelector"]);
        assert_eq!(
            selector(&chosen, POD),
            "app.kubernetes.io/name=quorate,app.kubernetes.io/instance=q,quorate.io/pod"
        );
    }

    #[test]
    fn the_memory_limit_has_room_for_the_request_and_for_a_call() {
        let limits = FunctionLimits { memory: 1 << 30, ..FunctionLimits::default() };
        let module = ModuleFile { limits, ..ModuleFile::default() };
        for (memory, module, limit) in [
            ("128Mi", None, "1073741824"),
            ("1.5Gi", None, "1610612736"),
            ("2G", None, "2000000000"),
            ("128Mi", Some(module.clone()), "2147483648"),
            ("2Gi", Some(module), "3221225472"),
        ] {
            let settings = Kubernetes { memory: memory.into(), ..settings() };
            let pod = made(&settings, &PodSpec { module, ..spec(Some(0), BYZANTINE) });
            assert_eq!(pod["spec"]["containers"][0]["resources"]["limits"], json!({ "memory": limit }));
        }
    }

    #[test]
    fn replicas_request_the_memory_of_a_state_and_all_pods_of_their_set_may_hold_two() {
        for (memory, state_memory, index, request, limit_gib) in [
            ("128Mi", "2Gi", Some(0), "2Gi", 5_u64),
            ("128Mi", "2Gi", None, "128Mi", 5),
            ("128Mi", "256Mi", Some(0), "256Mi", 5),
            ("128Mi", "8Gi", Some(0), "8Gi", 17),
            ("3Gi", "2Gi", Some(0), "3Gi", 7),
        ] {
            let settings =
                Kubernetes { memory: memory.into(), state_memory: state_memory.into(), ..settings() };
            let pod = made(&settings, &PodSpec { function: "account-s1".into(), ..spec(index, BYZANTINE) });
            let resources = &pod["spec"]["containers"][0]["resources"];
            assert_eq!(resources["requests"]["memory"], request);
            assert_eq!(resources["limits"]["memory"], (limit_gib << 30).to_string());
        }
    }

    #[test]
    fn only_the_budget_keeps_node_autoscalers_from_evicting_a_pod() {
        for (index, port) in [(None, "grpc"), (Some(0), "probe")] {
            let pod = made(&settings(), &spec(index, BYZANTINE));
            let annotations = &pod["metadata"]["annotations"];
            assert_eq!(annotations["cluster-autoscaler.kubernetes.io/safe-to-evict"], "true");
            assert_eq!(annotations.get("karpenter.sh/do-not-disrupt"), None);
            assert_eq!(pod["spec"]["containers"][0]["readinessProbe"]["tcpSocket"]["port"], port);
        }
    }

    #[test]
    fn a_budget_permits_the_eviction_of_f_replicas_and_selects_only_replicas() {
        for (f, available) in [(1, 3), (2, 5)] {
            let replication = Replication::Byzantine { f };
            let budget = budget(&settings(), "v1", &spec(None, replication), None);
            assert_eq!(budget["metadata"]["name"], "quorate-add-0");
            assert_eq!(budget["spec"]["minAvailable"], available);
            let replica = made(&settings(), &spec(Some(0), replication));
            let worker = made(&settings(), &spec(None, replication));
            let selected = budget["spec"]["selector"]["matchLabels"].as_object().unwrap();
            let has = |pod: &Value| {
                selected.iter().filter(|(label, value)| pod["metadata"]["labels"][label] == **value).count()
            };
            assert_eq!((has(&replica), has(&worker)), (selected.len(), selected.len() - 1));
            // Kubernetes rejects changes of the selector, so it must not contain labels of a single
            // incarnation.
            assert!(!selected.contains_key(INCARNATION) && !selected.contains_key(POD));
        }
    }

    #[test]
    fn a_service_selects_the_workers_of_a_function() {
        let service = serde_json::to_value(service(&settings(), "sums", "add")).unwrap();
        assert_eq!(service["metadata"]["name"], "quorate-sums");
        let worker = made(&settings(), &spec(None, Replication::None));
        for (label, value) in service["spec"]["selector"].as_object().unwrap() {
            assert_eq!(worker["metadata"]["labels"][label], *value, "{label}");
        }
        let replica = made(&settings(), &spec(Some(0), BYZANTINE));
        assert_ne!(replica["metadata"]["labels"][COMPONENT], service["spec"]["selector"][COMPONENT]);
    }
}
