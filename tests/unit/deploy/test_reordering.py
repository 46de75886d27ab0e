"""Reordering site.yml never changes a deployed site: a value stays, or the edit is refused."""

from __future__ import annotations

import json
import random

import pytest
import yaml

from b2ct.changes.compare import compare
from b2ct.derived.lvs_resolved import FIRST_MARK, balanced_services
from b2ct.inventory import Secret, inventory
from b2ct.inventory.roles.workers_vpn import relays
from b2ct.load import VaultOptions, read_site
from b2ct.load.site import check_text
from b2ct.model import Role
from b2ct.node.programs.deployed import numbers
from b2ct.remote.fleet import select_hosts
from tests.unit.deploy.conftest import ROOT
from tests.unit.deploy.deployed_site import DeployedSite, pair_site, small_site

WITH_MINORS = ("drbd_resources", "heartbeat_volumes", "pacemaker_volumes", "control_ha_volumes")
#: They follow a position, as in earlier releases: sorting would change them on an unchanged site.
BY_POSITION = ("mark", "relay", "base_updates_turn")
SITES = sorted([*ROOT.glob("inventories/*/site.yml"), *ROOT.glob("tests/lab/sites/*/site.yml")])


def shuffled(value, chance, key=""):
    """Shuffle all mappings and lists of nodes. The order of lvs.directors is their priority."""
    if isinstance(value, dict):
        keys = chance.sample(list(value), len(value))
        return {name: shuffled(value[name], chance, name) for name in keys}
    if isinstance(value, list) and key in ("nodes", "servers"):
        return chance.sample(value, len(value))
    return value


def unordered(value):
    if isinstance(value, Secret):
        value = vars(value)
    if isinstance(value, dict):
        return {key: unordered(part) for key, part in value.items() if key not in BY_POSITION}
    if isinstance(value, list | tuple):
        return sorted(json.dumps(unordered(part), sort_keys=True, default=str) for part in value)
    return " ".join(sorted(value.split())) if isinstance(value, str) else value


def role_variables(site):
    """Leave out DRBD's numbers: the roles take them from the nodes (test_role_guards.py)."""
    described = inventory(site)
    flat = {}
    for host, variables in {"all": described.site_variables, **described.host_variables}.items():
        for name, value in variables.items():
            if not name.endswith(WITH_MINORS) and name not in BY_POSITION:
                flat[host, name] = unordered(value)
    return flat


@pytest.mark.parametrize("file", SITES, ids=lambda file: file.parent.name)
def test_no_variable_follows_an_order_except_that_of_control_nodes(file):
    site = read_site(file).site
    expected = role_variables(site)
    for seed in range(6):
        data = shuffled(yaml.load(file.read_text(), yaml.CSafeLoader), random.Random(seed))
        data["nodes"] = dict.fromkeys(site.with_role(Role.CONTROL)[:1]) | data["nodes"]
        reordered = check_text(json.dumps(data, indent=1), file)
        actual = role_variables(reordered)
        assert not [key for key in expected | actual if expected.get(key) != actual.get(key)], seed


@pytest.mark.parametrize("make", [small_site, pair_site])
def test_just_the_orders_with_another_first_control_node_are_refused(site, tmp_path, make):
    (site / "vault.yml").unlink()
    deployed = DeployedSite(site, make()).deploy()
    verdicts = set()
    for seed in range(5):
        deployed.data = shuffled(deployed.data, random.Random(seed))
        deployed.save()
        loaded = read_site(site)
        refused = compare(loaded, select_hosts(loaded.path, None, VaultOptions()), tmp_path)
        verdicts.add((loaded.site.with_role(Role.CONTROL)[0], bool(refused)))
    assert verdicts == {("control1", False), ("control2", True)}


def test_volumes_keep_their_minors_and_are_mounted_after_their_parents(monkeypatch):
    mounts = {"a": "/a", "b": "/a/b", "c": "/c", "d": "/a/b/d", "e": "/ab"}
    deployed = {}
    monkeypatch.setattr(numbers.state, "drbd_minors", lambda: deployed)
    for seed in range(200):
        chance = random.Random(seed)
        deployed = {name: at for at, name in enumerate(chance.sample(list(mounts), seed % 6))}
        # b2ct check demands that a parent is listed first.
        names = sorted(shuffled(mounts, chance), key=lambda name: mounts[name].count("/"))
        volumes = [
            {"resource": name, "device": f"/dev/drbd{at}", "mount": mounts[name]}
            for at, name in enumerate(names)
        ]
        minors = {
            volume["resource"]: int(volume["device"][-1])
            for volume in numbers.pair_volumes(volumes)
        }
        assert minors.items() >= deployed.items()
        assert sorted(minors.values()) == [0, 1, 2, 3, 4]
        assert [name for name in minors if name in {"a", "b", "d"}] == ["a", "b", "d"]


def test_an_unchanged_site_keeps_the_marks_ports_and_turns_of_earlier_releases():
    file = ROOT / "tests/lab/sites/lvs4/site.yml"
    data = yaml.safe_load(file.read_text())
    data["nodes"] = dict(sorted(data["nodes"].items(), reverse=True))
    data["lvs"]["directors"] = ["lvs2", "lvs1"]
    site = check_text(json.dumps(data, indent=1), file)
    marks = [service.mark - FIRST_MARK for service in balanced_services(site)]
    relayed = [relay["address"] for relay in relays(site)]
    caches = [site.resolved[name].address for name in site.with_role(Role.CACHE)]
    turn = inventory(site).host_variables["lvs1"].get("base_updates_turn")
    assert (marks, relayed, turn) == ([0, 1, 2], caches, 1)
