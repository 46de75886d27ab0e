"""Reordering site.yml never changes a deployed site: a value stays, or the edit is refused."""

from __future__ import annotations

import json
import random
import re
from collections import Counter

import pytest
import yaml

from b2ct.changes.compare import find_unsafe_changes
from b2ct.derived.lvs_resolved import FIRST_MARK, balanced_services
from b2ct.inventory import Secret, inventory
from b2ct.inventory.roles.workers_vpn import cache_relays
from b2ct.load import VaultOptions, read_site
from b2ct.load.site import check_text
from b2ct.model import Role
from b2ct.remote.fleet import select_hosts
from b2ct.shared.node.programs.deployed import numbers, state
from plugins.filter.keep_order import keep_order
from plugins.filter.keep_turns import keep_turns
from tests.support.ansible.templates import evaluate, load
from tests.support.deploy.deployed_site import DeployedSite, pair_site, small_site
from tests.support.deploy.fixtures import ROOT
from tests.support.deploy.folder_node import Node
from tests.support.doubles import remote_clouds

pytestmark = pytest.mark.integration

DRBD_MINOR_VARIABLES = (
    "drbd_resources",
    "heartbeat_volumes",
    "pacemaker_volumes",
)
#: These values depend on the order in site.yml only in a first deployment. The tests below show
#: that the roles keep them afterwards.
POSITION_DEPENDENT = ("mark", "relay", "base_updates_turn", "base_updates_groups")
SITE_FILES = sorted(
    [*ROOT.glob("inventories/*/site.yml"), *ROOT.glob("tests/lab/sites/*/site.yml")]
)
SITE_FILES += [
    ROOT / f"extensions/molecule/{name}/inventory/site.yml" for name in ("batch", "galera")
]
UPDATE_WINDOWS = ["03:00", "05:00", "07:00", "09:00"]


def shuffled(value, rng, key=""):
    """Return a copy in which all mappings and all lists of nodes are shuffled.

    ``lvs.directors`` keeps its order, because that order is the directors' priority.
    """
    if isinstance(value, dict):
        keys = rng.sample(list(value), len(value))
        return {name: shuffled(value[name], rng, name) for name in keys}
    if isinstance(value, list) and key in ("nodes", "servers"):
        return rng.sample(value, len(value))
    return value


def unordered(value):
    """Return a form of the value that ignores all order and the position-dependent keys."""
    if isinstance(value, Secret):
        value = vars(value)
    if isinstance(value, dict):
        return {
            key: unordered(part) for key, part in value.items() if key not in POSITION_DEPENDENT
        }
    if isinstance(value, list | tuple):
        return sorted(json.dumps(unordered(part), sort_keys=True, default=str) for part in value)
    return " ".join(sorted(value.split())) if isinstance(value, str) else value


def role_variables(site):
    """Return the site's role variables by host and name, in an order-independent form.

    DRBD's minor numbers are left out: the roles take them from the nodes (test_role_guards.py).
    """
    site_inventory = inventory(site)
    flat = {}
    for host, variables in {
        "all": site_inventory.site_variables,
        **site_inventory.host_variables,
    }.items():
        for name, value in variables.items():
            if not name.endswith(DRBD_MINOR_VARIABLES) and name not in POSITION_DEPENDENT:
                flat[host, name] = unordered(value)
    return flat


@pytest.mark.parametrize("file", SITE_FILES, ids=lambda file: file.parent.name)
def test_shuffling_site_changes_no_variable_if_first_control_node_stays(file):
    site = read_site(file).site
    expected = role_variables(site)
    for seed in range(6):
        data = shuffled(yaml.load(file.read_text(), yaml.CSafeLoader), random.Random(seed))
        data["nodes"] = dict.fromkeys(site.with_role(Role.CONTROL)[:1]) | data["nodes"]
        reordered = check_text(json.dumps(data, indent=1), file)
        actual = role_variables(reordered)
        assert not [key for key in expected | actual if expected.get(key) != actual.get(key)], seed


@pytest.mark.parametrize("make_site", [small_site, pair_site])
def test_reordering_is_refused_only_if_first_control_node_changes(site, tmp_path, make_site):
    (site / "vault.yml").unlink()
    deployed = DeployedSite(site, make_site()).deploy()
    outcomes = set()
    for seed in range(5):
        deployed.data = shuffled(deployed.data, random.Random(seed))
        deployed.save()
        loaded = read_site(site)
        selected = select_hosts(loaded.path, None, VaultOptions())
        refused = find_unsafe_changes(loaded, selected.hosts, selected.target, tmp_path)
        outcomes.add((loaded.site.with_role(Role.CONTROL)[0], bool(refused)))
    assert outcomes == {("control1", False), ("control2", True)}


def test_volumes_keep_their_minors_and_are_mounted_after_their_parents(monkeypatch):
    """Each round has a random subset of the DRBD volumes deployed, and a shuffled site.yml.

    The mount points of a, b and d are nested, so they must stay in that order.
    """
    mounts = {"a": "/a", "b": "/a/b", "c": "/c", "d": "/a/b/d", "e": "/ab"}
    deployed = {}
    monkeypatch.setattr(numbers.state, "drbd_minors", lambda: deployed)
    for seed in range(200):
        rng = random.Random(seed)
        deployed = {name: minor for minor, name in enumerate(rng.sample(list(mounts), seed % 6))}
        # b2ct check demands that a parent is listed first.
        names = sorted(shuffled(mounts, rng), key=lambda name: mounts[name].count("/"))
        volumes = [
            {"resource": name, "device": f"/dev/drbd{minor}", "mount": mounts[name]}
            for minor, name in enumerate(names)
        ]
        minors = {
            volume["resource"]: int(volume["device"][-1])
            for volume in numbers.pair_volumes(volumes)
        }
        assert minors.items() >= deployed.items()
        assert sorted(minors.values()) == [0, 1, 2, 3, 4]
        assert [name for name in minors if name in {"a", "b", "d"}] == ["a", "b", "d"]


def test_lvs_marks_relay_ports_and_update_turns_match_earlier_releases():
    """In a first deployment, these numbers follow the order in site.yml, not sorted names.

    They are the LVS firewall marks, the order of the relays to the caches, and the index of a
    node's update window (its turn).
    """
    file = ROOT / "tests/lab/sites/lvs4/site.yml"
    data = yaml.safe_load(file.read_text())
    data["nodes"] = dict(sorted(data["nodes"].items(), reverse=True))
    data["lvs"]["directors"] = ["lvs2", "lvs1"]
    site = check_text(json.dumps(data, indent=1), file)
    marks = [service.mark - FIRST_MARK for service in balanced_services(site)]
    relayed = [relay["address"] for relay in cache_relays(site)]
    caches = [site.resolved[name].address for name in site.with_role(Role.CACHE)]
    turn = inventory(site).host_variables["lvs1"].get("base_updates_turn")
    assert (marks, relayed, turn) == ([0, 1, 2], caches, 1)


def reordered_inventories(data):
    """Yield the inventories of six shuffled copies of the site data."""
    for seed in range(6):
        text = json.dumps(shuffled(data, random.Random(seed)), indent=1)
        yield inventory(check_text(text, SITE_FILES[0]))


def test_reordering_keeps_lvs_firewall_marks_and_sync_network():
    """Each shuffled site is rendered on top of the previous keepalived.conf.

    Both VRRP instances come first at some time. Yet all runs together give only one sync line, and
    for each service one ``fwmark`` entry and one firewall rule.
    """
    data = yaml.safe_load((ROOT / "tests/lab/sites/lvs4/site.yml").read_text())
    del data["networks"]["service"]["service_addresses"]["pair"]
    data["networks"]["private"]["service_addresses"] = {"pair": "10.78.0.7"}
    data["nodes"]["lvs1"]["addresses"]["private"] = "10.78.0.11"
    data["nodes"]["lvs2"]["addresses"]["private"] = "10.78.0.12"
    conf = ""
    first_instances = set()
    config_lines = set()
    for site_inventory in reordered_inventories(data):
        variables = site_inventory.host_variables["lvs1"]
        variables = {name: value for name, value in variables.items() if name.startswith("lvs")}
        variables |= {"ansible_managed": "", "inventory_hostname": "lvs1"}
        variables["__lvs_deployed"] = {"results": [{"lvs_marks": state.lvs_marks(conf)}]}
        conf = remote_clouds.render_role_file("lvs", state.KEEPALIVED_CONF, variables)
        rules = remote_clouds.render_role_file(
            "lvs", "usr/libexec/keepalived/b2ct-lvs-mark", variables
        )
        first_instances.add(variables["lvs_instances"][0]["name"])
        config_lines |= {*re.findall(r"lvs_sync.*|.*\n.*fwmark.*|.*mark set.*", conf + rules)}
    assert len(first_instances) == 2
    assert len(config_lines) == 1 + 2 * len(data["lvs"]["services"]), config_lines


def test_reordering_keeps_cache_relay_ports_on_controller_and_workers(tmp_path, monkeypatch):
    """Remote workers reach each of the two caches through its own port on the control node.

    Each shuffled site is rendered on top of the previous socket units. Both caches come first at
    some time, but each keeps a single port.
    """
    node = Node(tmp_path / "node")
    monkeypatch.setenv("B2CT_NODE_ROOT", str(node.root))
    data = yaml.safe_load(remote_clouds.SITE)
    data["nodes"]["node1"]["roles"].append("cache")
    role_vars = load(ROOT / "roles/workers_vpn/vars/main.yml")
    unit = "etc/systemd/system/b2ct-tunnel-cache"
    first_caches = set()
    relay_ports = set()
    for seed in range(6):
        variables = remote_clouds.control_node_variables(
            tmp_path, json.dumps(shuffled(data, random.Random(seed)))
        )
        variables["__workers_vpn_deployed"] = {"relay_ports": state.relay_ports()}
        for cache in evaluate("{{ __workers_vpn_caches }}", role_vars | variables):
            text = remote_clouds.render_role_file(
                "workers_vpn", f"{unit}.socket", variables | {"item": [cache]}
            )
            node.write(f"{unit}-{cache['relay']}.socket", text)
            relay_ports.add((cache["address"], str(cache["relay"])))
        variables["__batch_deployed"] = {"relay_ports": state.relay_ports()}
        worker_config = "".join(remote_clouds.worker_files(variables).values())
        assert {*re.findall(r"daddr (\S+) .* dnat .*:(\d+)", worker_config)} == relay_ports
        first_caches.add(variables["workers_vpn_caches"][0]["address"])
    assert len(first_caches) == len(relay_ports) == 2


def test_keep_order_keeps_deployed_numbers_and_leaves_no_gaps():
    """The firewall allows only as many ports as there are entries, so gaps must close.

    An entry keeps its deployed port if that is still in range. The default 9 puts new entries out
    of range.
    """
    deployed = {}
    for seed in range(200):
        names = random.Random(seed).sample("abcdef", seed * 5 % 7)
        entries = [{"name": name, "port": port} for port, name in enumerate(names)]
        ordered = keep_order(entries, deployed, "name", "port")
        ports = {entry["name"]: entry["port"] for entry in ordered}
        assert (sorted(ports), list(ports.values())) == (sorted(names), list(range(len(names))))
        assert all(
            ports[name] == deployed[name] for name in names if deployed.get(name, 9) < len(names)
        )
        deployed = ports


def test_nodes_keep_update_windows_whichever_subset_is_deployed():
    """A turn is the index of a node's update window; the nodes of a group get different turns.

    Shuffling site.yml changes the turns that the groups propose, but deployed nodes keep theirs.
    """
    data = pair_site()
    del data["ha"], data["rocci"]
    data["mariadb"] = {"mode": "galera", "nodes": ["control1", "control2", "node1"]}
    first, *later = [
        inventory.site_variables["base_updates_groups"] for inventory in reordered_inventories(data)
    ]
    turns = keep_turns(list(data["nodes"]), first, {}, UPDATE_WINDOWS)
    assert turns == first[0] | first[1]
    assert any(groups != first for groups in later)
    deployed = {name: UPDATE_WINDOWS[turn] for name, turn in turns.items()}
    for seed, groups in enumerate(later):
        hosts = random.Random(seed).sample(list(turns), seed)
        assert keep_turns(hosts, groups, deployed, UPDATE_WINDOWS) == turns


def test_new_peers_spread_over_update_windows_when_deployed_one_by_one():
    """Groups of 2 to 8 nodes start with random or no windows, and share the four evenly."""
    for seed in range(200):
        rng = random.Random(seed)
        group = {f"node{index}": index % 4 for index in range(2 + seed % 7)}
        deployed = {name: rng.choice(["", "03:00", *UPDATE_WINDOWS]) for name in group}
        for name in rng.sample(list(group), len(group)):
            deployed[name] = UPDATE_WINDOWS[
                keep_turns([name], [group], deployed, UPDATE_WINDOWS)[name]
            ]
        assert max(Counter(deployed.values()).values()) == (1 if len(group) <= 4 else 2)
