"""Tests that ``b2ct verify`` finds the same cluster problems as the status commands."""

from __future__ import annotations

import json
from collections.abc import Callable
from pathlib import Path
from xml.etree import ElementTree

import pytest
from testinfra.backend.base import CommandResult

from b2ct.clusters import fencing, pair, san
from b2ct.clusters.cluster import ClusterMembers
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.compat.old_names import Kind, old_names
from b2ct.load import VaultOptions, load_site
from b2ct.remote.connection import NodeBackend
from b2ct.remote.fleet import Fleet, fleet
from b2ct.remote.hosts import Hosts
from b2ct.verify import Limits, find_areas, html, json_text, junit, text, verify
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


@pytest.mark.parametrize(
    ("site_text", "reply", "node", "areas", "failing_check"),
    [
        (PAIR, pair_reply, "control1", ("ha",), "test_copies_are_connected"),
        (CLUSTER, cluster_reply, "node1", ("cluster", "san", "sbd"), "test_slots"),
    ],
    ids=["pair", "cluster"],
)
def test_old_check_name_gets_its_successors_outcome_in_json_and_junit(
    write_fake_site: Callable[[str, Reply], Path],
    site_text: str,
    reply: Reply,
    node: str,
    areas: tuple[str, ...],
    failing_check: str,
) -> None:
    """For compatibility, JSON and JUnit reports still list checks under their former names.

    Such a row names its successors in ``same_as``, and has its title in ``words``. It is left out
    of the JSON counts, and of the text and HTML reports.
    """
    site_file = write_fake_site(site_text, reply)
    loaded_site = load_site(site_file)
    report = verify(
        loaded_site, fleet(site_file, [node], VaultOptions()), find_areas(site_file.parent, areas)
    )
    json_report = json.loads(json_text(report))
    rows = json_report["hosts"][0]["checks"]
    failed = {
        (check_row["area"], check_row["name"])
        for check_row in rows
        if check_row["outcome"] == "failed"
    }
    old_checks = {check_row["name"]: check_row for check_row in rows if "same_as" in check_row}
    assert set(old_checks) == {
        old_name.old for old_name in old_names(Kind.CHECK) if old_name.within in areas
    }
    assert old_checks[failing_check]["outcome"] == "failed"
    assert {check_row["outcome"] for check_row in old_checks.values()} == {"passed", "failed"}
    for check_row in old_checks.values():
        successor_failed = any((check_row["area"], name) in failed for name in check_row["same_as"])
        assert check_row["outcome"] == ("failed" if successor_failed else "passed")
    assert sum(json_report["counts"].values()) == len(rows) - len(old_checks)
    title = old_checks[failing_check]["words"]
    junit_xml = ElementTree.fromstring(junit(report))
    assert junit_xml.find(f".//testcase[@name='{title}']/failure") is not None
    assert junit_xml.get("tests") == str(len(rows))
    assert title not in text(report) + html(report, loaded_site)


def test_old_ha_check_names_run_no_extra_commands_and_can_be_disabled(
    write_fake_site: Callable[[str, Reply], Path], tmp_path: Path
) -> None:
    """``old_checks`` repeats results under the checks' former names, for compatibility.

    The log gets a dot per command, so equal runs with and without those names double it.
    """
    command_log = tmp_path / "asked"  # a file, because the checks run in another process

    def reply(address: str, command_line: str) -> str:
        with command_log.open("a") as stream:
            stream.write(".")
        return pair_reply(address, command_line)

    site_file = write_fake_site(PAIR, reply)
    hosts = fleet(site_file, ["control1"], VaultOptions())
    areas = find_areas(site_file.parent, ["ha"])
    assert verify(load_site(site_file), hosts, areas).hosts[0].old_checks
    command_count = len(command_log.read_text())
    assert (
        not verify(load_site(site_file), hosts, areas, Limits(old_checks=False)).hosts[0].old_checks
    )
    assert len(command_log.read_text()) == 2 * command_count
