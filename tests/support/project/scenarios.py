"""Find the roles that a playbook runs on an inventory."""

from __future__ import annotations

import functools
from collections.abc import Iterator
from pathlib import Path

import yaml
from ansible.inventory.manager import InventoryManager
from ansible.parsing.dataloader import DataLoader

from b2ct.inventory import Inventory, inventory
from b2ct.load import load_site
from tests.containers.places import ROOT
from tests.containers.verify import runs_b2ct_deploy

#: Without this variable, a role only removes what it once set up.
SWITCHES = {
    "fence": "fence_nodes",
    "monitoring": "monitoring_enabled",
    "rocci": "rocci_enabled",
    "wpad": "wpad_proxies",
}


@functools.cache
def inventory_of(site: Path) -> Inventory:
    return inventory(load_site(site / "site.yml"))


def plays(playbook: Path) -> Iterator[dict]:
    if runs_b2ct_deploy(playbook):
        playbook = ROOT / "playbooks/site.yml"
    for play in yaml.safe_load(playbook.read_text()):
        imported = play.get("ansible.builtin.import_playbook", "")
        if imported.startswith("b2ct.cloud."):
            yield from plays(ROOT / "playbooks" / f"{imported.rpartition('.')[2]}.yml")
        elif imported:
            yield from plays(playbook.parent / imported)
        else:
            yield play


def roles_at_work(playbook: Path, site: Path) -> set[str]:
    """Return the roles of a playbook for which a site has a host, on which they are switched on."""
    given = inventory_of(site)
    hosts = InventoryManager(DataLoader(), parse=False)
    for name in ("outside", *(group.name for group in given.groups)):
        hosts.add_group(name)
    for group in given.groups:
        for name in group.hosts:
            hosts.add_host(name, group.name)
        for child in group.children:
            hosts.groups[group.name].add_child_group(hosts.groups[child])
    hosts.reconcile_inventory()
    roles = set()
    for play in plays(playbook):
        for role in (entry["role"].rpartition(".")[2] for entry in play.get("roles", ())):
            for host in hosts.get_hosts(play["hosts"]):
                variables = {**given.site_variables, **given.host_variables[host.name]}
                if role not in SWITCHES or (variables | play.get("vars", {})).get(SWITCHES[role]):
                    roles.add(role)
    return roles
