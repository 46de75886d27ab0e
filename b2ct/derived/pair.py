"""The failover pair with everything filled in, for the variables of the roles that make it."""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from ipaddress import IPv4Interface
from typing import Final

from b2ct.derived.cloud_resolved import nat_network
from b2ct.model import Family, Ha, HaEngine, HaService, Link, ResolvedNode, Role, Site

#: Seconds that the standby node waits with Pacemaker before it fences the active one: if only the
#: network between them fails, the active node stays.
FENCE_DELAY_S: Final = 5


@dataclass(frozen=True)
class Pair:
    """``engine`` is never auto; ``links`` are networks; ``address`` moves with the services."""

    section: Ha
    engine: HaEngine
    nodes: tuple[ResolvedNode, ResolvedNode]
    links: tuple[str, ...]
    address: IPv4Interface

    def peer(self, node: ResolvedNode) -> ResolvedNode:
        """Return the other node."""
        return self.nodes[1] if node.name == self.nodes[0].name else self.nodes[0]

    def link(self, node: ResolvedNode, network: str) -> Link:
        """Return a node's connection to one of the links."""
        link = node.link_on(network)
        assert link is not None, "the checks demand it"
        return link

    def link_address(self, node: ResolvedNode, network: str) -> str:
        """Return a node's address on one of the links; the checks demand a fixed one."""
        return str(getattr(self.link(node, network).ipv4, "ip", ""))

    def mounts(self, folder: str) -> bool:
        """Whether a folder lies on a replicated volume."""
        return any(
            f"{folder}/".startswith(f"{volume.mount}/") for volume in self.section.volumes.values()
        )


def pair(site: Site) -> Pair | None:
    """Return the failover pair of a site; None without one, or where the site is narrowed."""
    section = site.ha
    names = site.ha_nodes
    service = site.service_network_of(names)
    if section is None or service is None or len(names) != 2:
        return None
    nodes = [site.resolved[name] for name in names if name in site.resolved]
    network = site.networks[service]
    moving = network.service_addresses.get(section.address)
    if len(nodes) != 2 or moving is None or network.ipv4 is None:
        return None
    engine = section.engine
    if engine is HaEngine.AUTO:
        debian = nodes[0].release.family is Family.DEBIAN
        engine = HaEngine.HEARTBEAT if debian else HaEngine.PACEMAKER
    return Pair(
        section=section,
        engine=engine,
        nodes=(nodes[0], nodes[1]),
        links=section.links or (service,),
        address=IPv4Interface(f"{moving}/{network.ipv4.subnet.prefixlen}"),
    )


def pair_of(site: Site, node: ResolvedNode) -> Pair | None:
    """Return the pair of which a node is a member; None if it is not."""
    found = pair(site)
    return found if found is not None and node in found.nodes else None


def front_end_pair(site: Site) -> Pair | None:
    """Return the failover pair if OpenNebula's front-end runs on it."""
    found = pair(site)
    if found is None or HaService.OPENNEBULA not in found.section.services:
        return None
    return found


def front_url(site: Site) -> str:
    """Return where guests and browsers reach the active front-end of a site that has one.

    Guests need not know the names of nodes, so it has an address unless the site gives it a name.
    """
    if site.opennebula.names:
        return f"https://{site.opennebula.names[0]}"
    found = front_end_pair(site)
    first = next(node for node in site.resolved.values() if Role.CONTROL in node.roles)
    host = str(found.address.ip) if found else first.address
    return f"https://[{host}]" if ":" in host else f"https://{host}"


def address_query(address: object) -> str:
    """Return a shell command that prints something only on the node that has a pair's address.

    That node is the active one. Roles ask the same with the module ``b2ct.cloud.pair_active``.
    """
    return f"ip -oneline address show to {shlex.quote(str(address))}"


def kernel_name(node: ResolvedNode) -> str:
    """Return what ``uname -n`` prints: the short name on Debian, the full one on EL."""
    return node.name if node.release.family is Family.DEBIAN else node.fqdn


def units(site: Site) -> list[str]:
    """Return the systemd units that run on the active node only, in the order of starting."""
    section = site.ha
    if section is None:
        return []
    of = {
        HaService.MARIADB: ["mariadb.service"],
        HaService.OPENNEBULA: [f"{unit}.service" for unit in site.opennebula.line.units],
    }
    if nat_network(site) is not None:
        of[HaService.OPENNEBULA].append("b2ct-vm-gateway.service")
    return [unit for service in section.services for unit in of[service]] + list(section.units)


def drbd_minor(section: Ha, volume: str) -> int:
    """Return the number of a volume's device, /dev/drbd<number>."""
    return list(section.volumes).index(volume)
