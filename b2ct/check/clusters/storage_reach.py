"""Rules about storage servers that VMs can reach as well as the nodes.

b2ct does not know which clients a server admits, so these are only notes. ``neighbours`` has the
rule for the batch queue's home directories, which b2ct exports itself.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import ip_address
from typing import Final

from b2ct.check.networks.neighbours import is_filtered, site_networks
from b2ct.check.report import Report, short_list
from b2ct.derived.equipment import parse_endpoint
from b2ct.derived.wiring import wirings
from b2ct.documents.yaml_path import YamlPath
from b2ct.model import Site


@dataclass(frozen=True)
class _StorageRisk:
    """The harm that VMs can do to a type of storage, and how to prevent it."""

    harm: str
    remedy: str


_NFS_RISK: Final = _StorageRisk(
    "if the export includes their addresses, root in any of them can read and change all its files",
    "export it to the addresses of the nodes only (see docs/optional/use-nfs-or-ceph.md, NFS)",
)
_ISCSI_RISK: Final = _StorageRisk(
    "whoever gives the name of a node's initiator can read and change all disks",
    "let the target demand CHAP",
)
_CEPH_RISK: Final = _StorageRisk(
    "they can attack its daemons, and the traffic of all disks is not encrypted there",
    "let the firewalls of Ceph's servers admit the addresses of the nodes only",
)
_RISK_BY_ATTRIBUTE: Final = {
    "NFS_AUTO_HOST": _NFS_RISK,
    "ISCSI_HOST": _ISCSI_RISK,
    "CEPH_HOST": _CEPH_RISK,
}
_SECTIONS: Final[tuple[YamlPath, ...]] = (("networks",), ("opennebula",), ("nodes",), ("hardware",))


def check_vm_access(report: Report) -> None:
    """Note VMs that are on the network over which the nodes reach their storage.

    On a virtual network without spoofing filters, VMs can take the address of the server. With
    filters, they are a risk only if ``isolate_vms`` is off, and the storage needs no secret.
    """
    site = report.site
    for path, servers, risk, has_secret in _storage_servers(site):
        storage_networks: set[str] = set()
        for server in servers:
            storage_networks.update(_networks_towards(site, server))
        adjacent_wirings = [
            wiring
            for wiring in wirings(site).values()
            if storage_networks & set(site_networks(site, wiring))
        ]
        unfiltered = [wiring for wiring in adjacent_wirings if not is_filtered(site, wiring)]
        if unfiltered:
            harm = "they can take the address of the server"
            remedy = "give their virtual network the driver fw and ranges with addresses"
        elif adjacent_wirings and not has_secret and site.opennebula.isolate_vms is False:
            harm = risk.harm
            remedy = risk.remedy
        else:
            continue
        names = short_list([repr(wiring.name) for wiring in unfiltered or adjacent_wirings])
        report.note(
            path,
            f"the VMs of {names} are on the network over which the nodes reach it: {harm}",
            f"{remedy}, or keep VMs off that network",
            depends_on=_SECTIONS,
        )


def _storage_servers(site: Site) -> Iterator[tuple[YamlPath, tuple[str, ...], _StorageRisk, bool]]:
    """Yield (path in site.yml, servers, risk, has_secret) for each NFS, iSCSI or Ceph storage.

    ``risk`` describes the harm that VMs could do. ``has_secret`` means that Kerberos or CHAP keeps
    other clients out.
    """
    for name, mount in site.nfs.items():
        kerberos = any(option.startswith("sec=krb5") for option in mount.options)
        yield ("nfs", name, "source"), (mount.server,), _NFS_RISK, kerberos
    if site.san and (iscsi := site.san.iscsi):
        yield ("san", "iscsi", "portals"), iscsi.portals, _ISCSI_RISK, iscsi.chap_user is not None
    if site.ceph:
        yield ("ceph", "monitors"), site.ceph.monitors, _CEPH_RISK, False
    for name, store in site.opennebula.datastores.items():
        options = str(store.attributes.get("NFS_AUTO_OPTS", ""))
        has_secret = "sec=krb5" in options or "ISCSI_USAGE" in store.attributes
        for key, risk in _RISK_BY_ATTRIBUTE.items():
            if servers := tuple(str(store.attributes.get(key, "")).split()):
                path: YamlPath = ("opennebula", "datastores", name, "attributes", key)
                yield path, servers, risk, has_secret


def _networks_towards(site: Site, server: str) -> list[str]:
    """Return the networks that a server is on, or over which the nodes probably reach it.

    If no node is attached to the server's subnet, the nodes use the networks with a static route to
    it, or else the service networks. The latter are also assumed for a host name.
    """
    try:
        address = ip_address(parse_endpoint("", server).host)
    except ValueError:
        return list(site.service_networks)
    ip_configs = [
        (name, ip_config)
        for name, network in site.networks.items()
        for ip_config in network.ip_settings.values()
    ]
    attached_networks = {
        link.network_name for node in site.resolved.values() for link in node.links
    }
    server_networks = [name for name, ip_config in ip_configs if address in ip_config.subnet]
    if attached_networks.intersection(server_networks):
        return server_networks
    routed_networks = [
        name
        for name, ip_config in ip_configs
        if any(address in route.to for route in ip_config.routes)
    ]
    return [*server_networks, *(routed_networks or site.service_networks)]
