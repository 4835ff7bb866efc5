"""Stands in for the EBS CSI driver: each volume is a folder that the nodes of one zone can mount."""

import shutil
from pathlib import Path

from api import Api

DRIVER = "ebs.csi.aws.com"
ZONE = "topology.kubernetes.io/zone"


def provision(api: Api, folder: Path) -> None:
    """Creates the volumes of claims whose pods have got a node, and deletes the folders of deleted volumes."""
    existing = {volume["metadata"]["name"] for volume in api.items("/api/v1/persistentvolumes")}
    for volume in folder.iterdir():
        if volume.name not in existing:
            shutil.rmtree(volume)
    for claim in api.items("/api/v1/persistentvolumeclaims"):
        metadata, wanted = claim["metadata"], claim["spec"]
        name, notes = f"pvc-{metadata['uid']}", metadata.get("annotations", {})
        node = notes.get("volume.kubernetes.io/selected-node")
        is_ours = notes.get("volume.kubernetes.io/storage-provisioner") == DRIVER
        if not is_ours or not node or name in existing or "volumeName" in wanted:
            continue
        zone = api.request(f"/api/v1/nodes/{node}")["metadata"]["labels"][ZONE]
        in_zone = {"matchExpressions": [{"key": ZONE, "operator": "In", "values": [zone]}]}
        # A new ext4 file system is not empty.
        (folder / name / "lost+found").mkdir(mode=0o700, parents=True)
        spec = {
            "capacity": wanted["resources"]["requests"],
            "accessModes": wanted["accessModes"],
            "storageClassName": wanted["storageClassName"],
            "claimRef": {key: metadata[key] for key in ("namespace", "name", "uid")},
            "local": {"path": str(folder / name)},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [in_zone]}},
        }
        labels = {"provisioner": "addons"}
        api.request("/api/v1/persistentvolumes", {"metadata": {"name": name, "labels": labels}, "spec": spec})
