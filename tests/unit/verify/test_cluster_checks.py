"""`b2ct verify` asks machines what the status commands ask them, and fails for the same reasons."""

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

#: What a host of an address answers to a command; nothing where it is not asked for here.
Reply = Callable[[str, str], str]


def pair_reply(address: str, line: str) -> str:
    """The other copy is not up to date."""
    if "@@volume" not in line:
        return ""
    if address == "10.20.0.11":
        return pair_answers.ACTIVE.text
    return pair_answers.answer(False, volume_database="Secondary Connected Outdated/UpToDate").text


def cluster_reply(address: str, line: str) -> str:
    """A path is lost, a pill lies on the disk, and fencing is switched off."""
    if line.startswith("crm_mon"):
        return san_answers.HEALTHY_CRM_MON
    if "@@held" in line:
        return sbd_answers.member(slots="0\tnode1\tclear\t\n1\tnode2\treset\tnode1\n").text
    if "@@group" in line:
        return san_answers.member(disk2_paths="").text
    return "false" if "stonith-enabled" in line else ""


@pytest.fixture
def site(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[[str, Reply], Path]:
    """Return a function that writes a site whose machines answer so."""

    def made(text: str, reply: Reply) -> Path:
        def run(self: NodeBackend, command: str, *args: str, **_: object) -> CommandResult:
            line = self.quote(command, *args)
            answer = "0" if line == "id -u" else reply(self._connection.address, line)
            return self.result(0, line.encode(), answer, "")

        monkeypatch.setattr(NodeBackend, "run", run)
        (tmp_path / "site.yml").write_text(text)
        return tmp_path / "site.yml"

    return made


def judged(hosts: Fleet, file: Path, *areas: str) -> set[str]:
    """Return what verify finds wrong where a status command judges, too."""
    report = verify(load_site(file), hosts, find_areas(file.parent, areas))
    names = ("test_pair", "test_member", "test_fencing")
    failed = [check for check in report.failed if check.name.startswith(names)]
    return {line for check in failed for line in check.detail.splitlines()}


def opened(kind: type[Hosts], hosts: Fleet, file: Path) -> Hosts:
    connections = {target.name: target.connection for target in hosts.targets}
    return kind(load_site(file), connections, file.parent)


@pytest.mark.main_path
def test_of_the_pair(site: Callable[[str, Reply], Path]) -> None:
    file = site(PAIR, pair_reply)
    hosts = fleet(file, ["control"], VaultOptions())
    problems = pair.query_pair_status(opened(PairNodes, hosts, file), fencing=True).problems
    assert problems == ("control2: its copy of database is Outdated",)
    assert judged(hosts, file, "ha") == set(problems)


def test_of_shared_disks_and_fencing(site: Callable[[str, Reply], Path]) -> None:
    file = site(CLUSTER, cluster_reply)
    hosts = fleet(file, ["hypervisor"], VaultOptions())
    members = opened(ClusterMembers, hosts, file)
    problems = {
        *fencing.query_fence_status(members).problems,
        *san.query_san_status(members).problems,
    }
    assert any("has the message 'reset' for node2" in problem for problem in problems)
    assert "fencing is switched off: set stonith-enabled=true" in problems
    assert any("sees disk2 on 0 of" in problem for problem in problems)
    assert judged(hosts, file, "cluster", "san", "sbd") == problems


@pytest.mark.parametrize(
    ("written", "reply", "node", "areas", "failing"),
    [
        (PAIR, pair_reply, "control1", ("ha",), "test_copies_are_connected"),
        (CLUSTER, cluster_reply, "node1", ("cluster", "san", "sbd"), "test_slots"),
    ],
    ids=["pair", "cluster"],
)
def test_an_old_check_fails_with_its_successor(
    site: Callable[[str, Reply], Path],
    written: str,
    reply: Reply,
    node: str,
    areas: tuple[str, ...],
    failing: str,
) -> None:
    file = site(written, reply)
    loaded = load_site(file)
    report = verify(loaded, fleet(file, [node], VaultOptions()), find_areas(file.parent, areas))
    shown = json.loads(json_text(report))
    rows = shown["hosts"][0]["checks"]
    failed = {(one["area"], one["name"]) for one in rows if one["outcome"] == "failed"}
    old = {one["name"]: one for one in rows if "same_as" in one}
    assert set(old) == {row.old for row in old_names(Kind.CHECK) if row.within in areas}
    assert old[failing]["outcome"] == "failed"
    assert {one["outcome"] for one in old.values()} == {"passed", "failed"}
    for one in old.values():
        fails = any((one["area"], name) in failed for name in one["same_as"])
        assert one["outcome"] == ("failed" if fails else "passed")
    assert sum(shown["counts"].values()) == len(rows) - len(old)
    title = old[failing]["words"]
    cases = ElementTree.fromstring(junit(report))
    assert cases.find(f".//testcase[@name='{title}']/failure") is not None
    assert cases.get("tests") == str(len(rows))
    assert title not in text(report) + html(report, loaded)


def test_old_checks_of_the_pair_ask_nothing_and_can_be_left_out(
    site: Callable[[str, Reply], Path], tmp_path: Path
) -> None:
    asked = tmp_path / "asked"  # a file, because the checks run in another process

    def reply(address: str, line: str) -> str:
        with asked.open("a") as stream:
            stream.write(".")
        return pair_reply(address, line)

    file = site(PAIR, reply)
    hosts = fleet(file, ["control1"], VaultOptions())
    areas = find_areas(file.parent, ["ha"])
    assert verify(load_site(file), hosts, areas).hosts[0].old_checks
    commands = len(asked.read_text())
    assert not verify(load_site(file), hosts, areas, Limits(old_checks=False)).hosts[0].old_checks
    assert len(asked.read_text()) == 2 * commands
