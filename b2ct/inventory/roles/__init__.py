"""Derive the variables of the Ansible roles, and the ports that they open, from the site.

A section that is a service (``b2ct.model.service``) has its own methods for that, if its role needs
little else. Other roles have a module here: those that take values of several sections (``base``,
``batch``, ``cache``, ``lvs``, ``mariadb``, ``monitoring``, ``opennebula``, ``tls``,
``vm_network``), that serve several sections (``cluster`` runs the hypervisors' cluster and the
failover pair), or that have no section (``fence``). The module has the functions
``site_variables(site)`` (for the group ``all``), ``host_variables(site, node)`` and
``ports(site, node)``, or some of them.

The name of each variable begins with the role's name, and is declared in the role's
``meta/argument_specs.yml``; a contract test checks that. Variables without a setting in site.yml
are left to the role's defaults, so that ``group_vars`` and ``host_vars`` can set them.

``host_variables`` and ``ports`` run for each node, so they must not go through all nodes
themselves: ``b2ct.model.once`` is for that, and ``b2ct.inventory.shared`` for the long values.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from types import ModuleType
from typing import Any, Final

from b2ct.inventory.roles import (
    base,
    batch,
    cache,
    cluster,
    fence,
    lvs,
    mariadb,
    monitoring,
    network,
    opennebula,
    opennebula_objects,
    pair,
    precheck,
    rocci,
    tls,
    vm_network,
)
from b2ct.inventory.secrets import needed_by_hosts
from b2ct.inventory.shared import Shared, shared_list
from b2ct.model import ResolvedNode, Site
from b2ct.model.service import Ports, Service
from b2ct.old_names import Kind, old_names

#: In the order of the stages.
ROLES: Final[tuple[ModuleType, ...]] = (
    precheck,
    base,
    network,
    cluster,
    tls,
    fence,
    pair,
    mariadb,
    vm_network,
    opennebula,
    opennebula_objects,
    batch,
    cache,
    rocci,
    lvs,
    monitoring,
)


def site_variables(site: Site) -> dict[str, Any]:
    """Return the role variables that are the same on every node."""
    return _merged(module.site_variables(site) for module in ROLES if _offers(module, "site"))


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the role variables of one node."""
    variables = _merged(
        module.host_variables(site, node) for module in ROLES if _offers(module, "host")
    )
    for role, service in _services(site, node):
        variables |= {
            f"{role}_{name}": shared_list(f"{role}_{name}", value) if name == "members" else value
            for name, value in service.variables(site, node).items()
        }
    if "vm_network_gateway" in variables:
        variables["vm_network_open_ports"] = vm_network.open_ports(site, all_open_ports(site))
    # For playbooks that read them.
    variables |= {
        row.old: row.from_today(variables[row.new]) if row.from_today else variables[row.new]
        for row in old_names(Kind.VARIABLE)
        if row.new in variables
    }
    return variables | {
        "base_firewall_rules": [_firewall_rule(opened) for opened in _open_ports(site, node)],
        "precheck_secrets": [
            {
                "name": need.name,
                "variables": list(need.variables),
                "keys": shared_list("precheck_secrets", list(need.keys)),
            }
            for need in needed_by_hosts([variables, opennebula_objects.secrets(site, node)])
        ],
    }


def all_open_ports(site: Site) -> list[tuple[ResolvedNode, Ports]]:
    """Return every node with each of its open ports."""
    return [(node, one) for node in site.resolved.values() for one in _open_ports(site, node)]


def _services(site: Site, node: ResolvedNode) -> Iterator[tuple[str, Service]]:
    """Iterate over the services that a node runs, each with its name."""
    for name, service in site.services.items():
        if node.name in service.members(site):
            yield name, service


def _open_ports(site: Site, node: ResolvedNode) -> Iterator[Ports]:
    """Iterate over the ports on which the services of a node listen."""
    for module in ROLES:
        if hasattr(module, "ports"):
            yield from module.ports(site, node)
    for _, service in _services(site, node):
        yield from service.ports(site, node)


def _firewall_rule(opened: Ports) -> dict[str, Any]:
    """Return an element of ``base_firewall_rules``."""
    return {
        "name": opened.name,
        "protocol": opened.protocol,
        "ports": [str(port) for port in opened.ports],
        "sources": opened.sources if isinstance(opened.sources, Shared) else list(opened.sources),
    }


def _offers(module: ModuleType, whose: str) -> bool:
    return hasattr(module, f"{whose}_variables")


def _merged(parts: Iterable[Mapping[str, Any]]) -> dict[str, Any]:
    return {name: value for part in parts for name, value in part.items()}
