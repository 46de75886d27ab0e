"""The packages that ``b2ct deploy`` will install, as its Ansible roles declare them."""

from __future__ import annotations

from b2ct.collection.roles import declared_packages, role_variables
from b2ct.collection.stages import STAGES, stage_roles
from b2ct.inventory import inventory
from b2ct.model import Release, Role, Site
from b2ct.render.role import role_value


def service_packages(site: Site, release: Release) -> dict[Role, tuple[str, ...]]:
    """Return the packages of Debian that the nodes of a release need, by the nodes' roles."""
    known = inventory(site)
    members = known.members()
    nodes = {name: node for name, node in site.resolved.items() if node.release.id is release.id}
    needed: dict[Role, set[str]] = {kind: set() for node in nodes.values() for kind in node.roles}
    ansible_roles = (role for stage in STAGES for role in stage_roles(stage))
    for role in ansible_roles:
        common = {**role_variables(role.name, "defaults/main"), **known.site_variables}
        group = role.pattern.removeprefix("all:&")
        for names, condition in declared_packages(role.name, release.major):
            for host in nodes.keys() & members[group]:
                host_vars = {**common, **known.host_variables[host]}
                if role_value(f"{{{{ {condition} }}}}", host_vars):
                    for kind in nodes[host].roles:
                        needed[kind].update(names)
    return {kind: tuple(sorted(needed[kind])) for kind in sorted(needed)}
