"""The HA pair with all defaults filled in, for the variables of the roles that set it up."""

from __future__ import annotations

import shlex
from dataclasses import dataclass
from ipaddress import IPv4Interface
from typing import Final

from b2ct.derived.cloud_resolved import nat_network
from b2ct.model import Family, Ha, HaEngine, HaService, Link, ResolvedNode, Role, Site

#: With Pacemaker, the standby node waits this long before it fences the active node. So the active
#: node survives if only the network between them fails.
FENCE_DELAY_S: Final = 5


@dataclass(frozen=True)
class HaPair:
    """The two nodes of the HA pair, and their cluster settings.

    ``engine`` is never ``auto``. ``links`` names the networks between the nodes. ``address`` is the
    virtual IP, which moves with the services.
    """

    section: Ha
    engine: HaEngine
    nodes: tuple[ResolvedNode, ResolvedNode]
    links: tuple[str, ...]
    address: IPv4Interface

    def peer(self, node: ResolvedNode) -> ResolvedNode:
        """Return the other node."""
        return self.nodes[1] if node.name == self.nodes[0].name else self.nodes[0]

    def link(self, node: ResolvedNode, network: str) -> Link:
        """Return a node's connection to a network in ``links``."""
        link = node.link_on(network)
        assert link is not None, "the checks demand it"
        return link

    def link_address(self, node: ResolvedNode, network: str) -> str:
        """Return a node's address on a network in ``links``; validation ensures it is static."""
        return str(getattr(self.link(node, network).ipv4, "ip", ""))

    def mounts(self, folder: str) -> bool:
        """Return whether a directory is on one of the pair's replicated volumes."""
        return any(
            f"{folder}/".startswith(f"{volume.mount}/") for volume in self.section.volumes.values()
        )


def resolve_ha_pair(site: Site) -> HaPair | None:
    """Return the site's HA pair with its defaults filled in, or None if it has none.

    The result is also None if the site was narrowed to a subset of nodes that lacks a member, or if
    the pair's VIP is not defined. The engine ``auto`` means Heartbeat on Debian, else Pacemaker.
    """
    section = site.ha
    names = site.ha_nodes
    service_network = site.service_network_of(names)
    if section is None or service_network is None or len(names) != 2:
        return None
    nodes = [site.resolved[name] for name in names if name in site.resolved]
    network = site.networks[service_network]
    vip = network.service_addresses.get(section.address)
    if len(nodes) != 2 or vip is None or network.ipv4 is None:
        return None
    engine = section.engine
    if engine is HaEngine.AUTO:
        is_debian = nodes[0].release.family is Family.DEBIAN
        engine = HaEngine.HEARTBEAT if is_debian else HaEngine.PACEMAKER
    return HaPair(
        section=section,
        engine=engine,
        nodes=(nodes[0], nodes[1]),
        links=section.links or (service_network,),
        address=IPv4Interface(f"{vip}/{network.ipv4.subnet.prefixlen}"),
    )


def pair_of(site: Site, node: ResolvedNode) -> HaPair | None:
    """Return the HA pair if the node is a member of it, otherwise None."""
    resolved_pair = resolve_ha_pair(site)
    return resolved_pair if resolved_pair is not None and node in resolved_pair.nodes else None


def front_end_pair(site: Site) -> HaPair | None:
    """Return the HA pair if OpenNebula's front-end runs on it, otherwise None."""
    resolved_pair = resolve_ha_pair(site)
    if resolved_pair is None or HaService.OPENNEBULA not in resolved_pair.section.services:
        return None
    return resolved_pair


def front_end_url(site: Site) -> str:
    """Return the URL at which guests and browsers reach the site's active front-end.

    Guests may be unable to resolve node names, so the URL has an IP address unless
    ``opennebula.names`` is set.
    """
    if site.opennebula.names:
        return f"https://{site.opennebula.names[0]}"
    resolved_pair = front_end_pair(site)
    first_control = next(node for node in site.resolved.values() if Role.CONTROL in node.roles)
    host = str(resolved_pair.address.ip) if resolved_pair else first_control.address
    return f"https://[{host}]" if ":" in host else f"https://{host}"


def vip_query_command(address: object) -> str:
    """Return a shell command that prints output only on the node that holds the VIP.

    That node is the active one. Roles use the module ``b2ct.cloud.pair_active`` for the same test.
    """
    return f"ip -oneline address show to {shlex.quote(str(address))}"


def uname_of(node: ResolvedNode) -> str:
    """Return what ``uname -n`` prints: the short name on Debian, the full one on EL."""
    return node.name if node.release.family is Family.DEBIAN else node.fqdn


def active_node_units(site: Site) -> list[str]:
    """Return the systemd units that run only on the active node, in start order."""
    section = site.ha
    if section is None:
        return []
    units_by_service = {
        HaService.MARIADB: ["mariadb.service"],
        HaService.OPENNEBULA: [f"{unit}.service" for unit in site.opennebula.line.units],
    }
    if nat_network(site) is not None:
        units_by_service[HaService.OPENNEBULA].append("b2ct-vm-gateway.service")
    service_units = [unit for service in section.services for unit in units_by_service[service]]
    return list(dict.fromkeys([*service_units, *section.units]))


def drbd_minor(section: Ha, volume: str) -> int:
    """Return the minor number N of a volume's device /dev/drbdN."""
    return list(section.volumes).index(volume)
