"""The work of a deployment grows with the change, not with the site.

The runner, the receipts and the example site are real. Ansible and the checks only report.
"""

from __future__ import annotations

import io
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from b2ct.collection import stages
from b2ct.deploy import playbook
from b2ct.deploy.checks import DeployChecks
from b2ct.deploy.events import Result, Status, Task
from b2ct.deploy.receipts import Receipts, step_files
from b2ct.deploy.run import StageRunner, View
from b2ct.load import read_site
from b2ct.remote.fleet import Fleet
from b2ct.text.redact import Redactor
from b2ct.verify.model import Check, Outcome
from tests.support.deploy.fixtures import Run
from tests.support.deploy.receipts import EXAMPLE, ReceiptHosts, deploy, nothing_fails, read

pytestmark = pytest.mark.integration

CONTROL = {"control1", "control2"}


@dataclass
class Recording(StageRunner):
    """Keeps the plays instead of running them. ``results`` are reported in their stages."""

    results: dict[str, list[Result]] = field(default_factory=dict)
    plays: list[dict[str, Any]] = field(default_factory=list)

    def stage(self, stage: str) -> Any:
        self.reports = self.results.get(stage, [])
        return super().stage(stage)

    def _run_playbook(self, plays: Any, on_event: playbook.OnEvent) -> playbook.PlaybookExit:
        self.plays += stages.read_plays(plays)
        for result in self.reports:
            on_event(result)
        return playbook.PlaybookExit(any(result.status.bad for result in self.reports), ())

    def whole_roles(self, without: str = "") -> set[str]:
        return {
            role.name
            for role, hosts in self.due.items()
            if any(name != without and not step_files(why) for name, why in hosts.items())
        }


def result(host: str, role: str, status: Status = Status.OK, **more: Any) -> Result:
    task = Task(name="Any", role=role, module="any", tags=more.pop("tags", ()))
    return Result(host=host, task=task, status=status, seconds=0, **more)


def run(
    machines: ReceiptHosts, site: Fleet, dead: str = "", reports: Sequence[Result] = ()
) -> Recording:
    receipts = Receipts(machines, site, b"key")
    runner = Recording(
        playbook.PlaybookOptions(EXAMPLE, mitogen=False), io.StringIO(), Redactor(()), View()
    )
    runner.receipts = receipts
    runner.due = receipts.due(stages.STAGES, nothing_fails)
    runner.hosts = site.groups["all"]
    runner.optional = frozenset(runner.hosts) - CONTROL
    if dead:
        runner.results["precheck"] = [result(dead, "precheck", Status.UNREACHABLE)]
        runner.results["opennebula"] = [result("control1", "known_hosts", missed=True), *reports]
    assert not runner.run(list(stages.STAGES)).stopped
    return runner


@pytest.fixture(scope="module")
def example(tmp_path_factory: pytest.TempPathFactory) -> Fleet:
    return read(tmp_path_factory.mktemp("example"))


@pytest.fixture
def machines(tmp_path: Path, example: Fleet) -> ReceiptHosts:
    deployed = ReceiptHosts(tmp_path)
    deploy(deployed, example)
    return deployed


@pytest.fixture(scope="module")
def one_more_user(tmp_path_factory: pytest.TempPathFactory) -> Fleet:
    user = ("\nopennebula:\n", "\nopennebula:\n  users: {grace: {}}\n")
    return read(tmp_path_factory.mktemp("user"), user)


def test_a_first_deployment_loads_no_role_without_hosts(tmp_path: Path, example: Fleet) -> None:
    plays = run(ReceiptHosts(tmp_path), example).plays
    assert [play for play in plays if "roles" in play and not example.matching(play["hosts"])] == []
    assert "hardware" not in {name for play in plays for name in stages.role_names(play)}


def test_adding_a_user_runs_no_task_on_a_hypervisor(
    machines: ReceiptHosts, one_more_user: Fleet
) -> None:
    runner = run(machines, one_more_user)
    assert runner.whole_roles() == {"precheck", "opennebula_objects"}
    hosts = {name for play in runner.plays for name in one_more_user.matching(play["hosts"])}
    assert hosts == CONTROL


def test_ansible_does_not_expand_the_quotas_for_each_host(tmp_path: Path) -> None:
    from ansible.template import Templar

    users = "\nopennebula:\n  users: {grace: {quota: {vm: {CPU: 4711.5}}}}\n"
    users += "  settings: {MAX_CONN: 100}\n"
    with patch.object(Templar, "template", autospec=True, side_effect=Templar.template) as expand:
        site = read(tmp_path, ("\nopennebula:\n", users))
    assert expand.called
    assert not [call for call in expand.call_args_list if "4711" in str(call.args[1:])]
    cloud = site.targets[0].variables["b2ct_opennebula"]
    numbers = cloud["users"]["grace"]["quota"]["vm"]["CPU"], cloud["settings"]["MAX_CONN"]
    assert [(type(number), number) for number in numbers] == [(float, 4711.5), (int, 100)]


def test_adding_a_user_still_checks_every_host_and_repairs_a_stopped_service(
    machines: ReceiptHosts, one_more_user: Fleet
) -> None:
    checked = {}

    def libvirt_is_stopped(roles: Any) -> dict[tuple[str, str], str]:
        checked.update(roles)
        return {("node3", "opennebula_node"): "libvirt runs"}

    due = Receipts(machines, one_more_user, b"key").due(stages.STAGES, libvirt_is_stopped)
    assert all("base" in checked[name] for name in one_more_user.groups["all"])
    assert {role.name for role in due if "node3" in due[role]} == {"precheck", "opennebula_node"}


@pytest.mark.parametrize("dead", ["node3", "node2"], ids=["alone", "member of the cluster"])
def test_a_dead_hypervisor_reruns_no_role_on_other_hosts(
    machines: ReceiptHosts, example: Fleet, dead: str
) -> None:
    machines.changed[dead] = None
    for _ in range(2):
        assert run(machines, example, dead).whole_roles(without=dead) == set()
    del machines.changed[dead]
    back = run(machines, example)
    assert back.whole_roles() == set()
    assert "peers.yml" in str(back.plays)
    assert run(machines, example).plays == []


def test_a_change_that_a_dead_member_has_missed_stays_due(
    machines: ReceiptHosts, tmp_path: Path
) -> None:
    changed = read(tmp_path / "site", ("journals: 4", "journals: 5"))
    machines.changed["node2"] = None
    for _ in range(2):
        assert run(machines, changed, "node2").whole_roles("node2") == {"precheck", "san"}


@pytest.mark.parametrize("about", ["node3", "control2"])
def test_unfinished_work_for_a_dead_hypervisor_keeps_only_its_role_due(
    machines: ReceiptHosts, example: Fleet, tmp_path: Path, about: str
) -> None:
    changed = read(tmp_path / "site", ("number: 50", "number: 51"))
    machines.changed["node3"] = None
    report = result("control1", "opennebula_objects", tags=("unfinished",), message=f"{about}: no")
    run(machines, changed, "node3", [report])
    again = run(machines, changed, "node3").whole_roles("node3")
    assert "opennebula_objects" in again
    assert ("opennebula_node" in again) == (about != "node3")


def test_a_member_that_is_back_for_the_precheck_does_not_run_alone(
    machines: ReceiptHosts, example: Fleet
) -> None:
    machines.changed["node2"] = None
    assert run(machines, example).whole_roles(without="node2") == {"cluster", "san"}


@pytest.mark.parametrize(
    ("dead", "area", "name", "detail", "repairs"),
    [
        ("node3", "opennebula_objects", "test_hosts_are_on", "node3 cannot be monitored", False),
        ("node3", "opennebula_objects", "test_hosts_are_on", "node1 is off; node3 is off", True),
        ("node3", "opennebula_objects", "test_hosts_are_on", "oned gives no answer", True),
        ("node3", "opennebula_objects", "test_hosts_are_in_their_clusters", "node3 is not", True),
        ("node3", "monitoring", "test_no_alert_is_raised", "Prometheus is down", True),
        ("node2", "cluster", "test_links", "0 of 2 links are connected", False),
        ("node3", "cluster", "test_links", "0 of 2 links are connected", True),
    ],
)
def test_a_check_that_fails_for_a_dead_hypervisor_runs_no_role(
    example: Fleet, dead: str, area: str, name: str, detail: str, repairs: bool
) -> None:
    notes = []
    checks = DeployChecks(read_site(EXAMPLE), example, {dead}, lambda _, text: notes.append(text))
    failure = Check(
        host="control1",
        area=area,
        name=name,
        title="Any",
        outcome=Outcome.FAILED,
        detail=detail,
        begun=0,
        seconds=0,
    )
    checks._run_areas = lambda *_: [failure]
    assert bool(checks.failed(None, {"control1": [area]})) is repairs
    assert (detail in str(notes)) is not repairs


@pytest.mark.slow
def test_full_starts_ansible_before_it_asks_the_hosts_and_runs_no_checks(
    b2ct: Run, scratch: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    order = []

    def watch(kind: type) -> None:
        original = kind.__init__

        def noted(*arguments: Any, **options: Any) -> None:
            order.append(kind)
            original(*arguments, **options)

        monkeypatch.setattr(kind, "__init__", noted)

    for kind in (playbook.AnsibleProcess, Receipts, DeployChecks):
        watch(kind)
    (scratch / "flag").touch()
    assert b2ct("deploy", "--full").exit_code == 0
    assert order == [playbook.AnsibleProcess, Receipts]
