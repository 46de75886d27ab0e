"""Rules about storage that virtual machines can reach beside the nodes.

b2ct does not know whom a server lets in, so these are notes. ``neighbours`` has the rule for the
homes of the batch queue, which b2ct exports itself.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from b2ct.check.networks.neighbours import is_filtered, site_networks
from b2ct.check.report import Report, short_list
from b2ct.derived.equipment import endpoint
from b2ct.derived.wiring import wirings
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Site


@dataclass(frozen=True)
class _Kind:
    harm: str
    remedy: str


_NFS: Final = _Kind(
    "if the export includes their addresses, root in any of them can read and change all its files",
    "export it to the addresses of the nodes only (see docs/optional/use-nfs-or-ceph.md, NFS)",
)
_ISCSI: Final = _Kind(
    "whoever gives the name of a node's initiator can read and change all disks",
    "let the target demand CHAP",
)
_CEPH: Final = _Kind(
    "they can attack its daemons, and the traffic of all disks is not encrypted there",
    "let the firewalls of Ceph's servers admit the addresses of the nodes only",
)
_ATTRIBUTES: Final = {"NFS_AUTO_HOST": _NFS, "ISCSI_HOST": _ISCSI, "CEPH_HOST": _CEPH}
_SECTIONS: Final[tuple[YamlPath, ...]] = (("networks",), ("opennebula",), ("nodes",), ("hardware",))


def guests(report: Report) -> None:
    """No virtual machine is on the network over which the nodes reach their storage."""
    site = report.site
    for path, servers, kind, has_secret in _storage(site):
        storage_networks: set[str] = set()
        for server in servers:
            storage_networks.update(_networks_towards(site, server))
        adjacent = [
            wiring
            for wiring in wirings(site).values()
            if storage_networks & set(site_networks(site, wiring))
        ]
        unfiltered = [wiring for wiring in adjacent if not is_filtered(site, wiring)]
        if unfiltered:
            harm = "they can take the address of a node or of the server"
            remedy = "give their virtual network the driver fw and ranges with addresses"
        elif adjacent and not has_secret:
            harm = kind.harm
            remedy = kind.remedy
        else:
            continue
        names = short_list([repr(wiring.name) for wiring in unfiltered or adjacent])
        report.note(
            path,
            f"the VMs of {names} are on the network over which the nodes reach it: {harm}",
            f"{remedy}, or keep VMs off that network",
            depends_on=_SECTIONS,
        )


def _storage(site: Site) -> Iterator[tuple[YamlPath, tuple[str, ...], _Kind, bool]]:
    """Iterate over place, servers, kind, and whether a secret keeps others out."""
    for name, mount in site.nfs.items():
        kerberos = any(option.startswith("sec=krb5") for option in mount.options)
        yield ("nfs", name, "source"), (mount.server,), _NFS, kerberos
    if site.san and (iscsi := site.san.iscsi):
        yield ("san", "iscsi", "portals"), iscsi.portals, _ISCSI, iscsi.chap_user is not None
    if site.ceph:
        yield ("ceph", "monitors"), site.ceph.monitors, _CEPH, False
    for name, store in site.opennebula.datastores.items():
        options = str(store.attributes.get("NFS_AUTO_OPTS", ""))
        has_secret = "sec=krb5" in options or "ISCSI_USAGE" in store.attributes
        for key, kind in _ATTRIBUTES.items():
            if servers := tuple(str(store.attributes.get(key, "")).split()):
                path: YamlPath = ("opennebula", "datastores", name, "attributes", key)
                yield path, servers, kind, has_secret


def _networks_towards(site: Site, server: str) -> list[str]:
    """Return the networks that a server is on, or over which the nodes probably reach it."""
    try:
        address = ip_address(endpoint("", server).host)
    except ValueError:
        return list(site.service_networks)
    sides = [
        (name, side)
        for name, network in site.networks.items()
        for side in (network.ipv4, network.ipv6)
        if side is not None
    ]
    attached = {link.network_name for node in site.resolved.values() for link in node.links}
    own = [name for name, side in sides if address in side.subnet]
    if attached.intersection(own):
        return own
    routed = [
        name for name, ip_config in sides if any(address in route.to for route in ip_config.routes)
    ]
    return [*own, *(routed or site.service_networks)]
