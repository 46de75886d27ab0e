"""A site as an Ansible inventory: groups, hosts and their variables as plain data.

The inventory plugin ``b2ct.cloud.site`` passes it to Ansible. Names of facts about the site begin
with ``b2ct_``, names of role variables with the role's name (``b2ct.inventory.roles``).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Final, TypedDict

from b2ct.inventory import roles
from b2ct.inventory.facts import host_facts, site_facts
from b2ct.inventory.groups import Group, groups
from b2ct.inventory.secrets import NeededSecret, needed_by_hosts
from b2ct.inventory.shared import Store
from b2ct.model import Site
from b2ct.model.service import Secret

__all__ = ["Group", "Inventory", "NeededSecret", "Secret", "inventory", "needed_secrets"]

#: The variable with the files of the workstation, if it has any.
LOCAL_FILES: Final = "__b2ct_local_files"
#: Among them, the system of a role has the role's folder as its name.
ROCCI_SYSTEM: Final = "roles/rocci"


class LocalFile(TypedDict):
    """A file on the workstation."""

    file: str
    sha256: str


@dataclass(frozen=True)
class Inventory:
    """The inventory of a site. The values of variables have JSON's types, or are a ``Secret``."""

    groups: tuple[Group, ...]
    site_variables: Mapping[str, Any]
    host_variables: Mapping[str, Mapping[str, Any]]

    def members(self) -> dict[str, tuple[str, ...]]:
        """Return the hosts of each group, with those of its children."""
        own = {group.name: group.hosts for group in self.groups}
        members = {}
        for group in self.groups:
            child_hosts = [host for child in group.children for host in own[child]]
            members[group.name] = (*group.hosts, *child_hosts)
        return members | {"all": tuple(self.host_variables), "ungrouped": ()}

    def with_references(self) -> tuple[Inventory, Store]:
        """Return the inventory with references in place of its long values, and these values."""
        store = Store()
        site_variables = store.refer(self.site_variables)
        host_variables = store.refer(self.host_variables)
        return Inventory(self.groups, site_variables, host_variables), store


def inventory(site: Site, local: Mapping[str, LocalFile] | None = None) -> Inventory:
    """Return the inventory of a site, with the files that ``b2ct.image.local`` has found."""
    variables = {**site_facts(site), **roles.site_variables(site)}
    if local:
        variables[LOCAL_FILES] = local
        for image in variables.get("opennebula_objects_images", ()):
            image.update(local.get(image.get("cloud_image"), {}))
        if system := local.get(ROCCI_SYSTEM):
            variables |= {"rocci_system": system["file"], "rocci_sha256": system["sha256"]}
    return Inventory(
        groups=groups(site),
        site_variables=variables,
        host_variables={
            name: {**host_facts(node), **roles.host_variables(site, node)}
            for name, node in site.resolved.items()
        },
    )


def needed_secrets(site: Site) -> tuple[NeededSecret, ...]:
    """Return the secrets of vault.yml that the roles of a site need."""
    found = inventory(site)
    return needed_by_hosts([*found.host_variables.values(), found.site_variables])
