"""Translates NetworkPolicies into a table of nftables.

The meaning of their fields is that of https://kubernetes.io/docs/concepts/services-networking/network-policies/.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass

from api import Object

# Connections from a node to its own pods are not forwarded, so they are always allowed, as Kubernetes demands.
# The rules run after kube-proxy has replaced the address of a Service. It leaves that of a Service without endpoints,
# to which no policy could allow a connection, so the addresses of Services are not reported as denied.
TABLE = """
table ip policies {
    set denied { type ipv4_addr . ipv4_addr . inet_service; flags dynamic; }
    chain Egress {}
    chain Ingress {}
    chain refuse {}
    chain forwarded { type filter hook forward priority 0; }
}
flush table ip policies
add rule policies refuse tcp flags & (syn | ack) != syn drop
add rule policies refuse ip daddr $services drop
add rule policies refuse meta l4proto { tcp, udp } add @denied { ip saddr . ip daddr . th dport }
add rule policies refuse drop
add rule policies forwarded ct state established,related accept
add rule policies forwarded jump Egress
add rule policies forwarded jump Ingress
"""

# For each type of policy: the address of the selected pod, that of its peer, and the field with the peers.
DIRECTIONS = {"Egress": ("saddr", "daddr", "to"), "Ingress": ("daddr", "saddr", "from")}


@dataclass(frozen=True)
class Pod:
    address: str
    namespace: str
    name: str
    labels: dict[str, str]
    namespace_labels: dict[str, str]
    # The numbers of its named ports, by name and protocol.
    ports: dict[tuple[str, str], int]


def selects(selector: Object, labels: dict[str, str]) -> bool:
    def holds(term: Object) -> bool:
        exists, is_in = term["key"] in labels, labels.get(term["key"]) in term.get("values", [])
        return {"In": is_in, "NotIn": not is_in, "Exists": exists, "DoesNotExist": not exists}[term["operator"]]

    has_labels = selector.get("matchLabels", {}).items() <= labels.items()
    return has_labels and all(map(holds, selector.get("matchExpressions", [])))


def among(side: str, pods: Iterable[Pod]) -> list[str]:
    """The match for these pods; none if there are none."""
    addresses = ", ".join(pod.address for pod in pods)
    return [f"ip {side} {{ {addresses} }}"] if addresses else []


def peer_matches(side: str, peer: Object, namespace: str, pods: list[Pod]) -> list[str]:
    if not peer:
        return [""]
    if block := peer.get("ipBlock"):
        return [f"ip {side} {block['cidr']}" + "".join(f" ip {side} != {cidr}" for cidr in block.get("except", []))]
    namespaces = peer.get("namespaceSelector", {"matchLabels": {"kubernetes.io/metadata.name": namespace}})
    inside = (pod for pod in pods if selects(namespaces, pod.namespace_labels))
    return among(side, (pod for pod in inside if selects(peer.get("podSelector", {}), pod.labels)))


def port_matches(entry: Object, pods: list[Pod]) -> list[str]:
    if not entry:
        return [""]
    protocol, port = entry["protocol"], entry.get("port")
    field = f"{protocol.lower()} dport"
    if isinstance(port, str):
        key = (port, protocol)
        return [f"ip daddr {pod.address} {field} {pod.ports[key]}" for pod in pods if key in pod.ports]
    return [f"{field} >= {port or 0} {field} <= {entry.get('endPort', port or 65535)}"]


def chain(direction: str, policies: list[Object], pods: list[Pod]) -> Iterator[str]:
    """A pod that some policy selects has only the connections that one of its policies allows."""
    own_side, peer_side, peers_field = DIRECTIONS[direction]
    isolated = []
    for policy in policies:
        namespace, spec = policy["metadata"]["namespace"], policy["spec"]
        if direction not in spec["policyTypes"]:
            continue
        for own in peer_matches(own_side, {"podSelector": spec.get("podSelector", {})}, namespace, pods):
            isolated.append(own)
            for rule in spec.get(direction.lower(), []):
                ports = [match for entry in rule.get("ports") or [{}] for match in port_matches(entry, pods)]
                for peer in rule.get(peers_field) or [{}]:
                    for match in peer_matches(peer_side, peer, namespace, pods):
                        yield from (f"{own} {match} {port} return" for port in ports)
    yield from (f"{own} goto refuse" for own in isolated)


def table(policies: list[Object], pods: list[Pod], services: str) -> str:
    """A script that replaces all rules at once, and keeps the denied connections."""
    rules = (f"add rule policies {name} {rule}\n" for name in DIRECTIONS for rule in chain(name, policies, pods))
    return f"define services = {services}" + TABLE + "".join(rules)
