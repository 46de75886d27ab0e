"""Derive the variables of the Ansible roles, and the ports that they open, from the site.

Each role has a module in this package, and an entry in ``ROLE_SOURCES``.

The name of each variable begins with the role's name, and is declared in the role's
``meta/argument_specs.yml``; a contract test checks that. Variables without a setting in site.yml
are left to the role's defaults, so that ``group_vars`` and ``host_vars`` can set them.

``host_variables`` and ``ports`` run for each node, so they must not go through all nodes
themselves: ``b2ct.derived.once`` is for that, and ``b2ct.inventory.shared`` for the long values.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from b2ct.derived.lvs_resolved import balanced_services
from b2ct.derived.once import cache_per_site
from b2ct.derived.vpn import site_vpn_nodes
from b2ct.inventory import vm_reach
from b2ct.inventory.roles import (
    ban_list,
    base,
    batch,
    cache,
    cluster,
    ec2,
    fence,
    grid,
    hardware,
    identity,
    idle,
    jail,
    lvs,
    machine_secrets,
    mariadb,
    marketplace,
    monitoring,
    network,
    opennebula,
    opennebula_objects,
    pair,
    precheck,
    qdevice,
    rocci,
    san,
    storage_clients,
    tls,
    usage,
    vm_network,
    vpn,
    workers_vpn,
)
from b2ct.inventory.secrets import secrets_needed_by
from b2ct.inventory.shared import shared_list
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.service import Ports


@dataclass(frozen=True)
class RoleSource:
    """The functions that derive a role's host variables, open ports and site-wide variables.

    If ``group`` is set, the inventory has a group of that name, which is empty at a site without
    the service.
    """

    host_variables: Callable[[Site, ResolvedNode], Mapping[str, Any]]
    ports: Callable[[Site, ResolvedNode], Iterable[Ports]] = lambda site, node: ()
    site_variables: Callable[[Site], Mapping[str, Any]] = lambda site: {}
    group: str = ""
    group_members: Callable[[Site], tuple[str, ...]] = lambda site: ()


#: Ordered by deployment stage, followed by the roles that have their own inventory group.
ROLE_SOURCES: Final = (
    RoleSource(precheck.host_variables),
    RoleSource(base.host_variables, site_variables=base.site_variables),
    RoleSource(hardware.host_variables),
    RoleSource(network.host_variables, site_variables=network.site_variables),
    RoleSource(cluster.host_variables, cluster.ports),
    RoleSource(storage_clients.host_variables),
    RoleSource(tls.host_variables, tls.ports, site_variables=tls.site_variables),
    RoleSource(fence.host_variables),
    RoleSource(pair.host_variables, pair.ports),
    RoleSource(mariadb.host_variables, mariadb.ports),
    RoleSource(vm_network.host_variables, vm_network.ports),
    RoleSource(opennebula.host_variables, opennebula.ports),
    RoleSource(opennebula_objects.host_variables, site_variables=opennebula_objects.site_variables),
    RoleSource(batch.host_variables, batch.ports),
    RoleSource(cache.host_variables, cache.ports, site_variables=cache.site_variables),
    RoleSource(rocci.host_variables, rocci.ports),
    RoleSource(lvs.host_variables, lvs.ports),
    RoleSource(
        monitoring.host_variables, monitoring.ports, site_variables=monitoring.site_variables
    ),
    RoleSource(identity.host_variables, group="identity", group_members=identity.group_members),
    RoleSource(usage.host_variables, group="usage", group_members=usage.group_members),
    RoleSource(idle.host_variables, group="idle", group_members=idle.group_members),
    RoleSource(ec2.host_variables, group="ec2", group_members=ec2.group_members),
    RoleSource(
        machine_secrets.host_variables,
        group="machine_secrets",
        group_members=machine_secrets.group_members,
    ),
    RoleSource(jail.host_variables, group="jail", group_members=jail.group_members),
    RoleSource(ban_list.host_variables, group="ban_list", group_members=ban_list.group_members),
    RoleSource(
        marketplace.host_variables, group="marketplace", group_members=marketplace.group_members
    ),
    RoleSource(grid.host_variables, grid.ports, group="grid", group_members=grid.group_members),
    RoleSource(vpn.host_variables, vpn.ports, group="vpn", group_members=site_vpn_nodes),
    RoleSource(
        workers_vpn.host_variables,
        workers_vpn.ports,
        group="overflow",
        group_members=workers_vpn.group_members,
    ),
    RoleSource(
        qdevice.host_variables, qdevice.ports, group="qdevice", group_members=qdevice.group_members
    ),
    RoleSource(san.host_variables, group="san", group_members=san.group_members),
)


def site_variables(site: Site) -> dict[str, Any]:
    """Return the role variables that are the same on every node."""
    return _merged(role_source.site_variables(site) for role_source in ROLE_SOURCES)


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return one node's role variables, including its firewall rules and needed secrets."""
    variables = _merged(role_source.host_variables(site, node) for role_source in ROLE_SOURCES)
    if "vm_network_gateway" in variables:
        variables["vm_network_open_ports"] = ports_open_behind_nat(site)
    if Role.HYPERVISOR in node.roles:
        variables |= vm_reach.isolation_variables(site)
        variables["opennebula_node_open_ports"] = ports_open_to_vms(site)
    firewall_rules = [open_port.as_rule() for open_port in open_ports(site, node)]
    needed_secrets = []
    for secret in secrets_needed_by([variables, opennebula_objects.secrets(site, node)]):
        entry: dict[str, Any] = {
            "name": secret.name,
            "variables": list(secret.variables),
            "keys": shared_list("precheck_secrets", list(secret.keys)),
        }
        if secret.lines:
            entry["lines"] = True
        needed_secrets.append(entry)
    return variables | {"base_firewall_rules": firewall_rules, "precheck_secrets": needed_secrets}


def ports_open_behind_nat(site: Site) -> list[dict[str, Any]]:
    """Return the exceptions of the NAT gateway."""
    lvs_clients = {
        service.name: lvs.client_networks(site, service) for service in balanced_services(site)
    }
    return vm_reach.nat_exceptions(site, all_open_ports(site), lvs_clients)


@cache_per_site
def ports_open_to_vms(site: Site) -> list[dict[str, Any]]:
    """Return the exceptions of the hypervisors' port filters."""
    return vm_reach.port_exceptions(site, all_open_ports(site))


def all_open_ports(site: Site) -> list[tuple[ResolvedNode, Ports]]:
    """Return a (node, ports) pair for each set of open ports in the site."""
    return [(node, ports) for node in site.resolved.values() for ports in open_ports(site, node)]


def open_ports(site: Site, node: ResolvedNode) -> list[Ports]:
    """Return the ports on which the services of a node listen."""
    return [ports for role_source in ROLE_SOURCES for ports in role_source.ports(site, node)]


def _merged(mappings: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    return {name: value for mapping in mappings for name, value in mapping.items()}
