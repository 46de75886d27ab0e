"""What belongs to the site, and so is closed to virtual machines."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv4Network,
    collapse_addresses,
    summarize_address_range,
)
from typing import Final
from urllib.parse import urlsplit

from b2ct.model.cloud_resolved import NAT_BRIDGE, address_ranges, nat_network, virtual_networks
from b2ct.model.once import once
from b2ct.model.ports import HTTP_PORT, HTTPS_PORT, NFS_PORT
from b2ct.model.resolved import ResolvedNode
from b2ct.model.site import Site
from b2ct.model.types import Role
from b2ct.model.wiring import Wiring, wirings

SSH_PORT: Final = 22
_ISCSI_PORT: Final = 3260
_CEPH_PORT: Final = 6789
#: What is not the internet: this host, private (RFC 1918), shared (RFC 6598), link-local,
#: for benchmarks (RFC 2544), multicast and reserved.
_NOT_PUBLIC: Final = (
    *("0.0.0.0/8", "127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16"),
    *("100.64.0.0/10", "169.254.0.0/16", "198.18.0.0/15", "224.0.0.0/3"),
)
#: Attributes of datastores that name servers, separated by spaces.
_STORAGE: Final = {
    "NFS_AUTO_HOST": NFS_PORT,
    "RSYNC_HOST": SSH_PORT,
    "RESTIC_SFTP_SERVER": SSH_PORT,
    "ISCSI_HOST": _ISCSI_PORT,
    "CEPH_HOST": _CEPH_PORT,
}


@dataclass(frozen=True)
class Endpoint:
    """A TCP port of a machine. ``host`` is an address or a name."""

    title: str
    host: str
    port: int


def ipv4(text: str) -> IPv4Address | None:
    """Return an IPv4 address; None for a name or an IPv6 address."""
    try:
        return IPv4Address(text)
    except ValueError:
        return None


def endpoint(title: str, address: str, port: int = HTTPS_PORT) -> Endpoint:
    """Return the server of a web address, or of ``host[:port]``; without a host if malformed."""
    try:
        parts = urlsplit(address if "://" in address else f"//{address}")
        usual = HTTP_PORT if parts.scheme == "http" else port
        return Endpoint(title, parts.hostname or "", parts.port or usual)
    except ValueError:
        return Endpoint(title, "", port)


def equipment(site: Site) -> Iterator[Endpoint]:
    """Iterate over the nodes, fence devices and storage servers, each with a port that it has."""
    for name, node in site.resolved.items():
        for link in node.links:
            if isinstance(link.ipv4, IPv4Interface):
                yield Endpoint(name, str(link.ipv4.ip), SSH_PORT)
        for device in node.fence:
            if host := device.options.get("ip") or device.options.get("ipaddr"):
                yield endpoint(f"fence device of {name}", host)
    for portal in site.san.iscsi.portals if site.san and site.san.iscsi else ():
        yield endpoint("iSCSI portal", portal, _ISCSI_PORT)
    for name, mount in site.nfs.items():
        yield endpoint(f"NFS server of {name}", mount.server, NFS_PORT)
    for monitor in site.ceph.monitors if site.ceph else ():
        yield endpoint("monitor of Ceph", monitor, _CEPH_PORT)
    for name, store in site.opennebula.datastores.items():
        for key, port in _STORAGE.items():
            for host in str(store.attributes.get(key, "")).split():
                yield endpoint(f"server of the datastore {name}", host, port)


def closed_subnets(site: Site) -> list[IPv4Network]:
    """Return all that is closed behind NAT: the site, and what is not on the internet."""
    found = [IPv4Network(one) for one in (*_NOT_PUBLIC, *site.subnets) if ":" not in one]
    found += [IPv4Network(one.host) for one in equipment(site) if ipv4(one.host)]
    for first, last in _leased(site):
        found += summarize_address_range(IPv4Address(first), IPv4Address(last))
    return list(collapse_addresses(found))


def _leased(site: Site) -> Iterator[tuple[int, int]]:
    """Iterate over the first and last IPv4 address of each range of the virtual networks."""
    for name, section in virtual_networks(site).items():
        for part in address_ranges(site, name, section):
            if first := ipv4(part.ip or ""):
                yield int(first), int(first) + part.size - 1


def spare_address(site: Site) -> IPv4Address | None:
    """Return an address behind NAT that no virtual machine can get; None if there is none."""
    name = nat_network(site)
    side = site.networks[name].ipv4 if name is not None else None
    if side is None:
        return None
    taken = [*_leased(site), *((int(one.first), int(one.last)) for one in side.vm_ranges)]
    taken.append((int(side.gateway or 0),) * 2)
    free = int(side.subnet.network_address) + 1
    for first, last in sorted(taken):
        if first <= free <= last:
            free = last + 1
    return IPv4Address(free) if free < int(side.subnet.broadcast_address) else None


def network_below(site: Site, one: Wiring) -> str | None:
    """Return the site's network that a virtual network is on, also if only its bridge tells."""
    links = (link for node in site.resolved.values() for link in node.links if link.bridge)
    bridged = [link.network_name for link in links if link.bridge == one.bridge]
    return bridged[0] if bridged and one.below not in bridged else one.below


def guest_bridges(site: Site, node: ResolvedNode) -> list[str]:
    """Return the bridges on which a node has virtual machines, and no address."""
    bridges = [link.bridge for link in node.links]
    if Role.HYPERVISOR in node.roles:
        # A bridge without a device of OpenNebula or b2ct is the admin's own.
        made = (one.bridge for one in wirings(site).values() if one.is_tagged or one.phydev)
        bridges += [*made, "onebr*"]  # oned's names for the others
    if nat_network(site) is not None and {Role.CONTROL, Role.HYPERVISOR} & set(node.roles):
        bridges.append(NAT_BRIDGE)
    addressed = {link.interface for link in node.links if link.ip_versions}
    return [name for name in dict.fromkeys(bridges) if name and name not in addressed]


@once
def _guest_networks(site: Site) -> set[str | None]:
    return {network_below(site, one) for one in wirings(site).values()}


def guest_links(site: Site, node: ResolvedNode) -> list[str]:
    """Return the devices with which a node has an address among virtual machines.

    That of the service network is not among them: there they cannot be told from nodes.
    """
    networks = _guest_networks(site)
    service = node.service_link.interface if node.service_link else None
    return [
        link.interface
        for link in node.links
        if link.ip_versions and link.network_name in networks and link.interface != service
    ]
