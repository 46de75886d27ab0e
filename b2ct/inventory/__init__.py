"""A site as an Ansible inventory: groups, hosts and their variables as plain data.

The inventory plugin ``b2ct.cloud.site`` passes it to Ansible. Names of facts about the site begin
with ``b2ct_``, names of role variables with the role's name (``b2ct.inventory.roles``).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from b2ct.inventory import roles
from b2ct.inventory.facts import host_facts, site_facts
from b2ct.inventory.groups import Group, groups
from b2ct.inventory.secrets import NeededSecret, needed_by_hosts
from b2ct.inventory.shared import Store
from b2ct.model import Site
from b2ct.model.service import Secret

__all__ = ["Group", "Inventory", "NeededSecret", "Secret", "inventory", "needed_secrets"]


@dataclass(frozen=True)
class Inventory:
    """The inventory of a site. The values of variables have JSON's types, or are a ``Secret``."""

    groups: tuple[Group, ...]
    site_variables: Mapping[str, Any]
    host_variables: Mapping[str, Mapping[str, Any]]

    def with_references(self) -> tuple[Inventory, Store]:
        """Return the inventory with references in place of its long values, and these values."""
        store = Store()
        variables = store.refer(self.site_variables), store.refer(self.host_variables)
        return Inventory(self.groups, *variables), store


def inventory(site: Site) -> Inventory:
    """Return the inventory of a site."""
    return Inventory(
        groups=groups(site),
        site_variables={**site_facts(site), **roles.site_variables(site)},
        host_variables={
            name: {**host_facts(node), **roles.host_variables(site, node)}
            for name, node in site.resolved.items()
        },
    )


def needed_secrets(site: Site) -> tuple[NeededSecret, ...]:
    """Return the secrets of vault.yml that the roles of a site need."""
    found = inventory(site)
    return needed_by_hosts([*found.host_variables.values(), found.site_variables])
