"""The cluster's arbitrator, and what `b2ct check` says about the loss of a building."""

from __future__ import annotations

from types import SimpleNamespace

import pytest
import yaml

from b2ct.errors import ProblemsError
from b2ct.inventory import inventory
from b2ct.load import read_site
from b2ct.maintain import spare
from b2ct.remote.hosts import CommandResult
from tests.lab.runs import SITES
from tests.support.deploy.deployed_site import pair_site

QUORUM = "corosync-quorumtool"
CONFIRM = "stonith_admin"


def halls(members="ab", arbitrator="c", sbd=True):
    """Return a site with a member in the building of each letter; the last has the lowest ID."""
    data = yaml.safe_load((SITES / "san3/site.yml").read_text())
    del data["cluster"]["links"], data["san"]["filesystem"]
    data["nodes"] = {
        f"node{number}": {
            "roles": ["hypervisor" if number else "control"],
            "hardware": "machine",
            "building": building,
            "addresses": {"service": f"10.77.0.{30 - number}"},
        }
        for number, building in enumerate((arbitrator or "c") + members)
    }
    if arbitrator:
        data["cluster"]["arbitrator"] = "node0"
    if sbd:
        data["cluster"]["sbd"] = {"disks": {"sbd1": {"wwid": "350000b2c7000000a", "paths": 1}}}
        data["hardware"]["machine"]["fence"].append({"agent": "fence_sbd"})
    return data


@pytest.fixture
def load(tmp_path):
    def loaded(data):
        (tmp_path / "site.yml").write_text(yaml.safe_dump(data))
        return read_site(tmp_path)

    return loaded


@pytest.mark.parametrize(
    ("members", "arbitrator", "sbd", "needs"),
    [
        ("ab", "c", True, {"a": [], "b": []}),
        ("aabb", "c", True, {"a": [], "b": []}),
        ("ab", "", True, {"a": [], "b": []}),
        ("ab", "", False, {"a": [CONFIRM], "b": [CONFIRM]}),
        ("ab", "c", False, {"a": [CONFIRM], "b": [CONFIRM]}),
        ("ab", "a", True, {"a": [QUORUM], "b": []}),
        ("aabb", "", True, {"a": [], "b": [QUORUM]}),
        ("aaab", "c", False, {"a": [QUORUM, CONFIRM], "b": [CONFIRM]}),
        ("aab", "c", True, {"a": [QUORUM], "b": []}),
        ("abc", "c", True, {"a": [], "c": [QUORUM]}),
    ],
)
def test_which_commands_gfs2_needs(load, members, arbitrator, sbd, needs):
    notes = [note.message for note in load(halls(members, arbitrator, sbd)).notes]
    for building, commands in needs.items():
        (note,) = (note for note in notes if "GFS2" in note and building in note.split()[:10])
        assert [command for command in (QUORUM, CONFIRM) if command in note] == commands
        assert ("unattended" in note) == (not commands)


@pytest.mark.parametrize(
    ("engine", "command"), [("heartbeat", "b2ct-ha-alone --peer-is-off"), ("pacemaker", CONFIRM)]
)
def test_the_pair_needs_a_command(load, engine, command):
    data = pair_site(engine)
    for name, node in data["nodes"].items():
        node["building"] = f"hall{name[-1]}"
    expected = "hall1 or hall2 with its BMCs, the HA pair stops until an admin has seen"
    assert any(expected in note.message and command in note.message for note in load(data).notes)


@pytest.mark.parametrize(
    ("setting", "value", "expected"),
    [
        ("cluster.arbitrator", "nod0", "unknown node 'nod0'"),
        ("cluster.arbitrator", "node1", "already has a vote"),
        ("cluster.sbd.watchdog_timeout", 29, "SBD would distrust the quorum"),
        ("nodes.node0.addresses.service", "dhcp", "node0 has no fixed IPv4 address"),
        ("nodes.node2.addresses.service", "dhcp", "node2 has no fixed IPv4 address"),
    ],
)
def test_bad_settings(load, setting, value, expected):
    section = data = halls()
    *parents, key = setting.split(".")
    for parent in parents:
        section = section[parent]
    section[key] = value
    with pytest.raises(ProblemsError) as caught:
        load(data)
    (problem,) = (problem for problem in caught.value.problems if expected in problem.message)
    assert problem.line > 1 and problem.hint


def test_scsi_fencing_needs_no_bmc(load):
    data = halls(arbitrator="", sbd=False)
    data["hardware"]["machine"]["fence"] = [{"agent": "fence_scsi"}]
    assert any("a or b unattended" in note.message for note in load(data).notes)


@pytest.mark.parametrize(
    ("members", "expected"), [("ac", "shares its building"), ("aab", "cannot split into halves")]
)
def test_an_arbitrator_that_does_not_help(load, members, expected):
    assert any(expected in note.message for note in load(halls(members)).notes)


def test_port_and_timeouts(load):
    hosts = inventory(load(halls()).site).host_variables
    (rule,) = (rule for rule in hosts["node0"]["base_firewall_rules"] if "5403" in rule["ports"])
    assert rule["sources"] == ["10.77.0.29", "10.77.0.28"]
    assert hosts["node1"]["cluster_sbd_watchdog_timeout"] == 35
    assert hosts["node1"]["san_recovery_time"] == 22 + 30 + 2 * (120 + 300)
    assert load(halls(arbitrator="")).site.sbd_times.watchdog == 15


def test_no_voter_stops_while_another_vote_is_missing(load):
    failure = CommandResult(1, "")
    hosts = SimpleNamespace(
        run=lambda *_: failure, run_each=lambda scripts: dict.fromkeys(scripts, failure)
    )
    running = SimpleNamespace(site=load(halls()).site, hosts=hosts)
    assert "node2 lacks the vote" in spare.reasons_node_is_needed(running, "node1")[-1]
    assert "does not answer on node1" in spare.reasons_node_is_needed(running, "node0")[0]
