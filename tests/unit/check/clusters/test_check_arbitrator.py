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

QUORUM_COMMAND = "corosync-quorumtool"
CONFIRM_COMMAND = "stonith_admin"


def site_in_buildings(members="ab", arbitrator="c", sbd=True):
    """Return a SAN site with one cluster member per letter of ``members``, in that building.

    The last member has the lowest node ID. The arbitrator node0 is in the building ``arbitrator``;
    if that is empty, the cluster has no arbitrator.
    """
    data = yaml.safe_load((SITES / "san3/site.yml").read_text())
    del data["cluster"]["links"], data["san"]["filesystem"]
    data["nodes"] = {
        f"node{index}": {
            "roles": ["hypervisor" if index else "control"],
            "hardware": "machine",
            "building": building,
            "addresses": {"service": f"10.77.0.{30 - index}"},
        }
        for index, building in enumerate((arbitrator or "c") + members)
    }
    if arbitrator:
        data["cluster"]["arbitrator"] = "node0"
    if sbd:
        data["cluster"]["sbd"] = {"disks": {"sbd1": {"wwid": "350000b2c7000000a", "paths": 1}}}
        data["hardware"]["machine"]["fence"].append({"agent": "fence_sbd"})
    return data


@pytest.fixture
def load_data(tmp_path):
    """Return a function that writes site data to site.yml and loads it."""

    def write_and_read(data):
        (tmp_path / "site.yml").write_text(yaml.safe_dump(data))
        return read_site(tmp_path)

    return write_and_read


@pytest.mark.parametrize(
    ("members", "arbitrator", "sbd", "commands_by_building"),
    [
        ("ab", "c", True, {"a": [], "b": []}),
        ("aabb", "c", True, {"a": [], "b": []}),
        ("ab", "", True, {"a": [], "b": []}),
        ("ab", "", False, {"a": [CONFIRM_COMMAND], "b": [CONFIRM_COMMAND]}),
        ("ab", "c", False, {"a": [CONFIRM_COMMAND], "b": [CONFIRM_COMMAND]}),
        ("ab", "a", True, {"a": [QUORUM_COMMAND], "b": []}),
        ("aabb", "", True, {"a": [], "b": [QUORUM_COMMAND]}),
        ("aaab", "c", False, {"a": [QUORUM_COMMAND, CONFIRM_COMMAND], "b": [CONFIRM_COMMAND]}),
        ("aab", "c", True, {"a": [QUORUM_COMMAND], "b": []}),
        ("abc", "c", True, {"a": [], "c": [QUORUM_COMMAND]}),
    ],
)
def test_note_names_commands_that_gfs2_needs_after_losing_a_building(
    load_data, members, arbitrator, sbd, commands_by_building
):
    """For each building, a note says which commands an admin must run if it is lost.

    Each letter of ``members`` puts one cluster member in that building, and ``arbitrator`` is the
    building of the quorum device. corosync-quorumtool is needed if quorum is lost, and
    stonith_admin if, without SBD, fencing must be confirmed by hand.
    """
    notes = [note.message for note in load_data(site_in_buildings(members, arbitrator, sbd)).notes]
    for building, commands in commands_by_building.items():
        (note,) = (note for note in notes if "GFS2" in note and building in note.split()[:10])
        assert [
            command for command in (QUORUM_COMMAND, CONFIRM_COMMAND) if command in note
        ] == commands
        assert ("unattended" in note) == (not commands)


@pytest.mark.parametrize(
    ("engine", "command"),
    [("heartbeat", "b2ct-ha-alone --peer-is-off"), ("pacemaker", CONFIRM_COMMAND)],
)
def test_ha_pair_in_two_buildings_gets_note_with_takeover_command(load_data, engine, command):
    data = pair_site(engine)
    for name, node in data["nodes"].items():
        node["building"] = f"hall{name[-1]}"
    expected = "hall1 or hall2 with its BMCs, the HA pair stops until an admin has seen"
    assert any(
        expected in note.message and command in note.message for note in load_data(data).notes
    )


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
def test_invalid_arbitrator_setup_is_reported_with_line_and_hint(
    load_data, setting, value, expected
):
    section = data = site_in_buildings()
    *parents, key = setting.split(".")
    for parent in parents:
        section = section[parent]
    section[key] = value
    with pytest.raises(ProblemsError) as caught:
        load_data(data)
    (problem,) = (problem for problem in caught.value.problems if expected in problem.message)
    assert problem.line > 1 and problem.hint


def test_scsi_fencing_survives_loss_of_a_building_unattended(load_data):
    """With one member each in buildings a and b, fence_scsi needs no BMC of the lost one."""
    data = site_in_buildings(arbitrator="", sbd=False)
    data["hardware"]["machine"]["fence"] = [{"agent": "fence_scsi"}]
    assert any("a or b unattended" in note.message for note in load_data(data).notes)


@pytest.mark.parametrize(
    ("members", "expected"), [("ac", "shares its building"), ("aab", "cannot split into halves")]
)
def test_arbitrator_that_cannot_break_a_tie_gets_a_note(load_data, members, expected):
    """Each letter of ``members`` is a member's building. The arbitrator is in building c."""
    assert any(expected in note.message for note in load_data(site_in_buildings(members)).notes)


def test_arbitrator_opens_its_port_to_members_and_extends_timeouts(load_data):
    """The arbitrator, node0, opens corosync-qnetd's port 5403 to the two members only.

    With it, the SBD watchdog timeout rises from 15 to 35 seconds. The SAN's recovery time is the
    sum of failure detection (22), the quorum device's sync (30), and monitoring and fencing with
    each of two devices.
    """
    hosts = inventory(load_data(site_in_buildings()).site).host_variables
    (rule,) = (rule for rule in hosts["node0"]["base_firewall_rules"] if "5403" in rule["ports"])
    assert rule["sources"] == ["10.77.0.29", "10.77.0.28"]
    assert hosts["node1"]["cluster_sbd_watchdog_timeout"] == 35
    assert hosts["node1"]["san_recovery_time"] == 22 + 30 + 2 * (120 + 300)
    assert load_data(site_in_buildings(arbitrator="")).site.sbd_times.watchdog == 15


def test_member_or_arbitrator_may_not_stop_while_another_vote_is_missing(load_data):
    """Every remote command fails, so no other node's vote can be confirmed.

    node1 and node2 are the cluster members, and node0 is the arbitrator.
    """
    failure = CommandResult(1, "")
    hosts = SimpleNamespace(
        run=lambda *_: failure, run_each=lambda scripts: dict.fromkeys(scripts, failure)
    )
    running = SimpleNamespace(site=load_data(site_in_buildings()).site, hosts=hosts)
    assert "node2 lacks the vote" in spare.reasons_node_is_needed(running, "node1")[-1]
    assert "does not answer on node1" in spare.reasons_node_is_needed(running, "node0")[0]
