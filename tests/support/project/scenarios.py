"""Find the roles that a playbook runs on an inventory."""

from __future__ import annotations

import functools
from collections.abc import Iterator
from pathlib import Path

from ansible.inventory.manager import InventoryManager
from ansible.parsing.dataloader import DataLoader

from b2ct.declarations.stages import read_plays
from b2ct.inventory import Inventory, inventory
from b2ct.load import load_site
from tests.containers.places import ROOT
from tests.containers.verify import runs_b2ct_deploy

#: The variable that enables each role; without it, the role only removes what it once set up.
ENABLING_VARIABLES = {
    "fence": "fence_nodes",
    "monitoring": "monitoring_enabled",
    "rocci": "rocci_enabled",
    "wpad": "wpad_proxies",
}


@functools.cache
def inventory_of(site: Path) -> Inventory:
    return inventory(load_site(site / "site.yml"))


def plays(playbook: Path) -> Iterator[dict]:
    """Yield the plays of a playbook, following imports; `b2ct deploy` counts as site.yml."""
    if runs_b2ct_deploy(playbook):
        playbook = ROOT / "playbooks/site.yml"
    for play in read_plays(playbook):
        imported = play.get("ansible.builtin.import_playbook", "")
        if imported.startswith("b2ct.cloud."):
            yield from plays(ROOT / "playbooks" / f"{imported.rpartition('.')[2]}.yml")
        elif imported:
            yield from plays(playbook.parent / imported)
        else:
            yield play


def active_roles(playbook: Path, site: Path) -> set[str]:
    """Return the playbook's roles that run, and are enabled, on some host of the site.

    An Ansible inventory is built to resolve each play's host pattern. A role in
    ``ENABLING_VARIABLES`` counts only if its variable is set.
    """
    site_inventory = inventory_of(site)
    manager = InventoryManager(DataLoader(), parse=False)
    for name in ("outside", *(group.name for group in site_inventory.groups)):
        manager.add_group(name)
    for group in site_inventory.groups:
        for name in group.hosts:
            manager.add_host(name, group.name)
        for child in group.children:
            manager.groups[group.name].add_child_group(manager.groups[child])
    manager.reconcile_inventory()
    roles = set()
    for play in plays(playbook):
        for role in (entry["role"].rpartition(".")[2] for entry in play.get("roles", ())):
            for host in manager.get_hosts(play["hosts"]):
                variables = {
                    **site_inventory.site_variables,
                    **site_inventory.host_variables[host.name],
                }
                if role not in ENABLING_VARIABLES or (variables | play.get("vars", {})).get(
                    ENABLING_VARIABLES[role]
                ):
                    roles.add(role)
    return roles
