"""The role ``precheck``: the conditions for a deployment to a node."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address
from typing import Any, Final
from urllib.parse import urlsplit

from b2ct.derived.cloud_resolved import nat_network
from b2ct.derived.lvs_resolved import balanced_services, interface_on, vip_networks
from b2ct.derived.pair import pair_of
from b2ct.derived.reach import guest_facing_interfaces
from b2ct.derived.sources import package_access, proxy_for, repository_indexes
from b2ct.derived.vpn import nat_gateways, tunnel_subnets
from b2ct.derived.wiring import wirings
from b2ct.model import Family, HaEngine, ResolvedNode, Role, Site, VolumePurpose
from b2ct.model import ports as port_numbers
from b2ct.model.nodes.requirements import requirements
from b2ct.model.service import Secret

_WEB_SERVERS: Final = ("nginx", "httpd", "apache2")
#: Each role's service ports as (port, protocol, programs that may listen there).
_PORTS_BY_ROLE: Final[dict[Role, tuple[tuple[int, str, tuple[str, ...]], ...]]] = {
    Role.CONTROL: (
        (port_numbers.HTTP_PORT, "tcp", _WEB_SERVERS),
        (port_numbers.HTTPS_PORT, "tcp", _WEB_SERVERS),
        (port_numbers.ONED_PORT, "tcp", ("oned", "nginx")),
        (port_numbers.ONEFLOW_PORT, "tcp", ("ruby", "opennebula-flow", "oneflow-server")),
        (port_numbers.ONEGATE_PORT, "tcp", ("ruby", "opennebula-gate", "onegate-server")),
        (port_numbers.FIREEDGE_PORT, "tcp", ("node", "MainThread")),
        (port_numbers.ONE_MONITOR_PORT, "tcp", ("onemonitord", "monitord")),
        (port_numbers.MARIADB_PORT, "tcp", ("mariadbd", "mysqld")),
    ),
    Role.HYPERVISOR: (),
    Role.CACHE: (
        (port_numbers.SQUID_PORT, "tcp", ("squid",)),
        (port_numbers.SQUID_SNMP_PORT, "udp", ("squid", "snmpd")),
    ),
}


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return what the role ``precheck`` verifies on a node before a deployment.

    That is its OS release, name resolution, access to repositories, mounts, DRBD devices, NIC
    names, free service ports, virtualization support and memory.
    """
    repositories = repository_indexes(site, node)
    # With a proxy, the node resolves only the proxy's name; the proxy resolves the rest.
    hosts = [urlsplit(proxy_for(site, url) or url).hostname or "" for url in repositories]
    access = package_access(site, node.release)
    names_to_resolve = [
        name for name in (*site.site.time_servers, *hosts) if name and not _is_ip_address(name)
    ]
    required = requirements(node.roles)
    variables: dict[str, Any] = {
        "precheck_family": node.release.family.value,
        "precheck_major": node.release.major,
        "precheck_ansible_before": node.release.ansible_before,
        "precheck_names": list(dict.fromkeys(names_to_resolve)),
        "precheck_repositories": list(repositories),
        "precheck_logins": {
            # Optional here: missing credentials are reported with the other secrets.
            url: replace(credentials, optional=True)
            if isinstance(credentials, Secret)
            else credentials
            for url, credentials in repositories.items()
            if credentials
        },
        "precheck_access": {
            key: access[key] for key in ("proxy", "direct", "trust") if access[key]
        },
        "precheck_mounts": [
            str(volume.mount) for volume in node.volumes.values() if volume.mount is not None
        ],
        "precheck_devices": [
            f"/dev/{node.group_of(name)}/{name}"
            for name, volume in node.volumes.items()
            if volume.purpose is VolumePurpose.DRBD
        ],
        "precheck_ports": [
            {"port": port, "protocol": protocol, "programs": list(programs)}
            for role in node.roles
            for port, protocol, programs in _PORTS_BY_ROLE[role]
        ],
        "precheck_optional": Role.CONTROL not in node.roles,
        "precheck_virtualization": required.virtualization,
        "precheck_memory_mb": required.memory_mb,
    }
    if subnets := tunnel_subnets(site, node.name):
        variables["precheck_vpn_subnets"] = [str(subnet) for subnet in subnets]
    if nics := sorted(node.macs.keys() & _interfaces_used_by_name(site, node)):
        variables["precheck_nics"] = {nic: node.macs[nic] for nic in nics}
    return variables


def _interfaces_used_by_name(site: Site, node: ResolvedNode) -> set[str | None]:
    """Return the interface names that nftables, OpenNebula and other services are given."""
    names: set[str | None] = {*guest_facing_interfaces(site, node)}
    uplinks = [link.interface for link in node.links if link.ipv4 is not None]
    if len(uplinks) > 1 and nat_network(site) and node.name in nat_gateways(site):
        names.update(uplinks)
    if (pair := pair_of(site, node)) and pair.engine is HaEngine.HEARTBEAT:
        names.update(pair.link(node, network).interface for network in pair.links)
    if site.lvs and node.name in site.lvs.directors:
        networks = vip_networks(balanced_services(site))
        names.update(interface_on(node, network) for network in networks)
    if Role.HYPERVISOR in node.roles:
        names.update(wiring.phydev for wiring in wirings(site).values())
    if node.release.family is Family.EL:  # NetworkManager passes this name to the kernel
        names.update(bond.options.get("primary") for bond in node.bonds.values())
    return names


def _is_ip_address(name: str) -> bool:
    try:
        ip_address(name)
    except ValueError:
        return False
    return True
