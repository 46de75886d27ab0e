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
from b2ct.inventory.secrets import NeededSecret, secrets_needed_by
from b2ct.inventory.shared import SharedValueStore
from b2ct.model import Site
from b2ct.model.service import Secret

__all__ = ["Group", "Inventory", "NeededSecret", "Secret", "inventory", "needed_secrets"]

#: The variable that lists the workstation's local files; set only if there are any.
LOCAL_FILES: Final = "__b2ct_local_files"
#: The key of the rOCCI archive among the local files: the folder of its role.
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
        """Return the hosts of each group, including those of its child groups."""
        direct_hosts = {group.name: group.hosts for group in self.groups}
        members = {}
        for group in self.groups:
            child_hosts = [host for child in group.children for host in direct_hosts[child]]
            members[group.name] = (*group.hosts, *child_hosts)
        return members | {"all": tuple(self.host_variables), "ungrouped": ()}

    def with_references(self) -> tuple[Inventory, SharedValueStore]:
        """Return a copy of the inventory that holds long values only once, and their store.

        Ansible would repeat values such as a list of all nodes for each host. The copy has a lookup
        template in their place, which reads them from the returned store.
        """
        store = SharedValueStore()
        site_variables = store.with_references(self.site_variables)
        host_variables = store.with_references(self.host_variables)
        return Inventory(self.groups, site_variables, host_variables), store


def inventory(site: Site, local_files: Mapping[str, LocalFile] | None = None) -> Inventory:
    """Return the inventory of a site, with the files that ``b2ct.image.local`` has found."""
    variables = {**site_facts(site), **roles.site_variables(site)}
    if local_files:
        variables[LOCAL_FILES] = local_files
        for image in variables.get("opennebula_objects_images", ()):
            image.update(local_files.get(image.get("cloud_image"), {}))
        if rocci_file := local_files.get(ROCCI_SYSTEM):
            variables |= {"rocci_system": rocci_file["file"], "rocci_sha256": rocci_file["sha256"]}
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
    site_inventory = inventory(site)
    return secrets_needed_by(
        [*site_inventory.host_variables.values(), site_inventory.site_variables]
    )
