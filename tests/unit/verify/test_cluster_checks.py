"""Tests that ``b2ct verify`` finds the same cluster problems as the status commands."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path

import pytest
from testinfra.backend.base import CommandResult

from b2ct.clusters import fencing, pair, san
from b2ct.clusters.cluster import ClusterMembers
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.load import VaultOptions, load_site
from b2ct.remote.connection import NodeBackend
from b2ct.remote.fleet import Fleet, fleet
from b2ct.remote.hosts import Hosts
from b2ct.verify import find_areas, verify
from tests.support.clusters import pair_answers, san_answers, sbd_answers
from tests.support.sites.ha import SITE as PAIR
from tests.support.sites.sbd import VALID_SBD_SITE as CLUSTER

pytestmark = pytest.mark.integration

#: Maps a host's address and a command line to its output, which is empty for irrelevant commands.
Reply = Callable[[str, str], str]


def pair_reply(address: str, command_line: str) -> str:
    """Reply like an HA pair whose second node has an outdated DRBD replica.

    The status query is recognized by its marker "@@volume". 10.20.0.11 is the active node.
    """
    if "@@volume" not in command_line:
        return ""
    if address == "10.20.0.11":
        return pair_answers.ACTIVE.text
    return pair_answers.answer(False, volume_database="Secondary Connected Outdated/UpToDate").text


def cluster_reply(address: str, command_line: str) -> str:
    """Reply like a cluster with a lost SAN path, an SBD reset message, and fencing off.

    The SBD query is recognized by its marker "@@held", and the SAN query by "@@group".
    """
    if command_line.startswith("crm_mon"):
        return san_answers.HEALTHY_CRM_MON
    if "@@held" in command_line:
        return sbd_answers.member(slots="0\tnode1\tclear\t\n1\tnode2\treset\tnode1\n").text
    if "@@group" in command_line:
        return san_answers.member(disk2_paths="").text
    return "false" if "stonith-enabled" in command_line else ""


@pytest.fixture
def write_fake_site(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> Callable[[str, Reply], Path]:
    """Provide a function that writes a site.yml and fakes its nodes' replies."""

    def write_site(text: str, reply: Reply) -> Path:
        def run(self: NodeBackend, command: str, *args: str, **_: object) -> CommandResult:
            command_line = self.quote(command, *args)
            stdout = (
                "0" if command_line == "id -u" else reply(self._connection.address, command_line)
            )
            return self.result(0, command_line.encode(), stdout, "")

        monkeypatch.setattr(NodeBackend, "run", run)
        (tmp_path / "site.yml").write_text(text)
        return tmp_path / "site.yml"

    return write_site


def verify_problems(hosts: Fleet, site_file: Path, *areas: str) -> set[str]:
    """Return the problems reported by the verify checks that mirror a status command."""
    report = verify(load_site(site_file), hosts, find_areas(site_file.parent, areas))
    check_prefixes = ("test_pair", "test_member", "test_fencing")
    failed = [check for check in report.failed if check.name.startswith(check_prefixes)]
    return {command_line for check in failed for command_line in check.detail.splitlines()}


def connect_hosts(hosts_class: type[Hosts], hosts: Fleet, site_file: Path) -> Hosts:
    """Create the kind of host group that a status command uses, for a fleet's targets."""
    connections = {target.name: target.connection for target in hosts.targets}
    return hosts_class(load_site(site_file), connections, site_file.parent)


@pytest.mark.main_path
def test_verify_and_ha_status_report_the_same_outdated_replica(
    write_fake_site: Callable[[str, Reply], Path],
) -> None:
    site_file = write_fake_site(PAIR, pair_reply)
    hosts = fleet(site_file, ["control"], VaultOptions())
    problems = pair.query_pair_status(
        connect_hosts(PairNodes, hosts, site_file), fencing=True
    ).problems
    assert problems == ("control2: its copy of database is Outdated",)
    assert verify_problems(hosts, site_file, "ha") == set(problems)


def test_verify_and_status_report_the_same_san_and_fencing_problems(
    write_fake_site: Callable[[str, Reply], Path],
) -> None:
    site_file = write_fake_site(CLUSTER, cluster_reply)
    hosts = fleet(site_file, ["hypervisor"], VaultOptions())
    members = connect_hosts(ClusterMembers, hosts, site_file)
    problems = {
        *fencing.query_fence_status(members).problems,
        *san.query_san_status(members).problems,
    }
    assert any("has the message 'reset' for node2" in problem for problem in problems)
    assert "fencing is switched off: set stonith-enabled=true" in problems
    assert any("sees disk2 on 0 of" in problem for problem in problems)
    assert verify_problems(hosts, site_file, "cluster", "san", "sbd") == problems
