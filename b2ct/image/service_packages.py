"""The packages that ``b2ct deploy`` will install, as its Ansible roles declare them."""

from __future__ import annotations

from b2ct.declarations.roles import declared_packages, role_variables
from b2ct.declarations.stages import STAGES, stage_roles
from b2ct.inventory import inventory
from b2ct.model import Release, Role, Site
from b2ct.render.role import role_value


def service_packages(site: Site, release: Release) -> dict[Role, tuple[str, ...]]:
    """Return the Debian packages that ``b2ct deploy`` installs on a release, by node role.

    Each Ansible role declares packages with a Jinja condition. If the Ansible role runs on a node
    and the condition holds there, the packages count for all of that node's roles (such as
    hypervisor).
    """
    site_inventory = inventory(site)
    hosts_by_group = site_inventory.members()
    nodes = {name: node for name, node in site.resolved.items() if node.release.id is release.id}
    packages_by_role: dict[Role, set[str]] = {
        node_role: set() for node in nodes.values() for node_role in node.roles
    }
    ansible_roles = (ansible_role for stage in STAGES for ansible_role in stage_roles(stage))
    for ansible_role in ansible_roles:
        common_vars = {
            **role_variables(ansible_role.name, "defaults/main"),
            **site_inventory.site_variables,
        }
        group = ansible_role.pattern.removeprefix("all:&")
        for package_names, condition in declared_packages(ansible_role.name, release.major):
            for host in nodes.keys() & hosts_by_group[group]:
                host_vars = {**common_vars, **site_inventory.host_variables[host]}
                if role_value(f"{{{{ {condition} }}}}", host_vars):
                    for node_role in nodes[host].roles:
                        packages_by_role[node_role].update(package_names)
    return {
        node_role: tuple(sorted(packages_by_role[node_role]))
        for node_role in sorted(packages_by_role)
    }
