"""The work of a deployment grows with the change, not with the site.

The runner, the receipts and the example site are real. Ansible and the checks are test doubles.
"""

from __future__ import annotations

import io
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from unittest.mock import patch

import pytest

from b2ct.declarations import stages
from b2ct.deploy import playbook
from b2ct.deploy.checks import DeployChecks
from b2ct.deploy.controller import AnsibleController
from b2ct.deploy.deployment import Deployment
from b2ct.deploy.due import Decision
from b2ct.deploy.events import Result, Status, Task
from b2ct.deploy.receipts import Receipts
from b2ct.deploy.run import StageRunner
from b2ct.deploy.view import View
from b2ct.load import read_site
from b2ct.remote.fleet import Fleet
from b2ct.text.redact import Redactor
from b2ct.verify.model import Check, Outcome
from tests.support.deploy.fixtures import Run
from tests.support.deploy.receipts import EXAMPLE, Engine, ReceiptHosts, deploy, read

pytestmark = pytest.mark.integration

CONTROL_NODES = {"control1", "control2"}


@dataclass
class RecordingRunner(StageRunner):
    """A runner that records plays instead of running them, and reports ``results`` by stage."""

    results: dict[str, list[Result]] = field(default_factory=dict)
    plays: list[dict[str, Any]] = field(default_factory=list)
    decision: Decision = field(default_factory=Decision)

    def stage(self, stage: str, *arguments: Any) -> Any:
        self.reports = self.results.get(stage, [])
        with patch.multiple(self.ansible, run=self._record, run_apart=self._record):
            return super().stage(stage, *arguments)

    def _record(self, plays: Any, on_event: playbook.OnEvent, *_: Any) -> playbook.PlaybookExit:
        self.plays += stages.read_plays(plays)
        for result in self.reports:
            on_event(result)
        return playbook.PlaybookExit(any(result.status.bad for result in self.reports), ())

    def whole_roles(self, without: str = "") -> set[str]:
        """Return the roles due in full, not only as steps, on hosts other than ``without``."""
        return {
            role.name
            for role, hosts in self.decision.due.items()
            if any(name != without and not reason.steps for name, reason in hosts.items())
        }


def task_result(host: str, role: str, status: Status = Status.OK, **fields: Any) -> Result:
    task = Task(name="Any", role=role, module="any", tags=fields.pop("tags", ()))
    return Result(host=host, task=task, status=status, seconds=0, **fields)


def simulate_deploy(
    fake_nodes: ReceiptHosts, site: Fleet, dead_host: str = "", reports: Sequence[Result] = ()
) -> RecordingRunner:
    """Deploy with a recording runner and return it; ``dead_host`` fails the precheck.

    With a dead host, the opennebula stage reports that it missed a peer, followed by ``reports``.
    """
    engine = Engine(fake_nodes, site)
    options = playbook.PlaybookOptions(EXAMPLE, mitogen=False)
    ansible = AnsibleController(options, io.StringIO(), Redactor(()), View())
    hosts = site.groups["all"]
    runner = RecordingRunner(ansible, View(), hosts, frozenset(hosts) - CONTROL_NODES)
    if dead_host:
        runner.results["precheck"] = [task_result(dead_host, "precheck", Status.UNREACHABLE)]
        runner.results["opennebula"] = [
            task_result("control1", "known_hosts", missed=True),
            *reports,
        ]
    deployment = Deployment(runner, fake_nodes.sockets, engine.hashes)
    runner.decision, outcome = deployment.run(engine.decide(), list(stages.STAGES))
    assert not outcome.stopped
    return runner


@pytest.fixture(scope="module")
def example_fleet(tmp_path_factory: pytest.TempPathFactory) -> Fleet:
    return read(tmp_path_factory.mktemp("example"))


@pytest.fixture
def fake_nodes(tmp_path: Path, example_fleet: Fleet) -> ReceiptHosts:
    """Return fake nodes that have the receipts of a complete deployment."""
    deployed = ReceiptHosts(tmp_path)
    deploy(deployed, example_fleet)
    return deployed


@pytest.fixture(scope="module")
def fleet_with_new_user(tmp_path_factory: pytest.TempPathFactory) -> Fleet:
    user_edit = ("\nopennebula:\n", "\nopennebula:\n  users: {grace: {}}\n")
    return read(tmp_path_factory.mktemp("user"), user_edit)


def test_a_first_deployment_loads_no_role_without_hosts(
    tmp_path: Path, example_fleet: Fleet
) -> None:
    plays = simulate_deploy(ReceiptHosts(tmp_path), example_fleet).plays
    assert [
        play for play in plays if "roles" in play and not example_fleet.matching(play["hosts"])
    ] == []
    assert "hardware" not in {name for play in plays for name in stages.role_names(play)}


def test_adding_a_user_runs_no_task_on_a_hypervisor(
    fake_nodes: ReceiptHosts, fleet_with_new_user: Fleet
) -> None:
    runner = simulate_deploy(fake_nodes, fleet_with_new_user)
    assert runner.whole_roles() == {"precheck", "opennebula_objects"}
    hosts = {name for play in runner.plays for name in fleet_with_new_user.matching(play["hosts"])}
    assert hosts == CONTROL_NODES


def test_ansible_does_not_expand_the_quotas_for_each_host(tmp_path: Path) -> None:
    """The quota 4711.5 must never reach Ansible's templating, and numbers keep their types."""
    from ansible.template import Templar

    users = "\nopennebula:\n  users: {grace: {quota: {vm: {CPU: 4711.5}}}}\n"
    users += "  settings: {MAX_CONN: 100}\n"
    with patch.object(Templar, "template", autospec=True, side_effect=Templar.template) as expand:
        site = read(tmp_path, ("\nopennebula:\n", users))
    assert expand.called
    assert not [call for call in expand.call_args_list if "4711" in str(call.args[1:])]
    opennebula_vars = site.targets[0].variables["b2ct_opennebula"]
    numbers = (
        opennebula_vars["users"]["grace"]["quota"]["vm"]["CPU"],
        opennebula_vars["settings"]["MAX_CONN"],
    )
    assert [(type(number), number) for number in numbers] == [(float, 4711.5), (int, 100)]


def test_adding_a_user_still_checks_every_host_and_repairs_a_stopped_service(
    fake_nodes: ReceiptHosts, fleet_with_new_user: Fleet
) -> None:
    checked = {}

    def libvirt_is_stopped(roles: Any) -> dict[tuple[str, str], str]:
        checked.update(roles)
        return {("node3", "opennebula_node"): "libvirt runs"}

    due = Engine(fake_nodes, fleet_with_new_user).due(stages.STAGES, libvirt_is_stopped)
    assert all("base" in checked[name] for name in fleet_with_new_user.groups["all"])
    assert {role.name for role in due if "node3" in due[role]} == {"precheck", "opennebula_node"}


@pytest.mark.parametrize("dead_host", ["node3", "node2"], ids=["alone", "member of the cluster"])
def test_a_dead_hypervisor_reruns_no_role_on_other_hosts(
    fake_nodes: ReceiptHosts, example_fleet: Fleet, dead_host: str
) -> None:
    """None makes the host unreachable. On its return, single task files run, but no whole role."""
    fake_nodes.changed[dead_host] = None
    for _ in range(2):
        assert (
            simulate_deploy(fake_nodes, example_fleet, dead_host).whole_roles(without=dead_host)
            == set()
        )
    del fake_nodes.changed[dead_host]
    after_return = simulate_deploy(fake_nodes, example_fleet)
    assert after_return.whole_roles() == set()
    assert "peers.yml" in str(after_return.plays)
    assert simulate_deploy(fake_nodes, example_fleet).plays == []


def test_a_change_that_a_dead_member_has_missed_stays_due(
    fake_nodes: ReceiptHosts, tmp_path: Path
) -> None:
    """A SAN setting changes while node2 is down, so each deploy reruns ``san`` on its peer."""
    edited_fleet = read(tmp_path / "site", ("journals: 4", "journals: 5"))
    fake_nodes.changed["node2"] = None
    for _ in range(2):
        assert simulate_deploy(fake_nodes, edited_fleet, "node2").whole_roles("node2") == {
            "precheck",
            "san",
        }


@pytest.mark.parametrize("reported_host", ["node3", "control2"])
def test_unfinished_work_for_a_dead_hypervisor_keeps_only_its_role_due(
    fake_nodes: ReceiptHosts, example_fleet: Fleet, tmp_path: Path, reported_host: str
) -> None:
    """node3 is down, and opennebula_objects reports unfinished work for ``reported_host``.

    That role always runs again in the next deploy. The later role opennebula_node runs again only
    if the report is about a host that is up.
    """
    edited_fleet = read(tmp_path / "site", ("number: 50", "number: 51"))
    fake_nodes.changed["node3"] = None
    report = task_result(
        "control1", "opennebula_objects", tags=("unfinished",), message=f"{reported_host}: no"
    )
    simulate_deploy(fake_nodes, edited_fleet, "node3", [report])
    rerun_roles = simulate_deploy(fake_nodes, edited_fleet, "node3").whole_roles("node3")
    assert "opennebula_objects" in rerun_roles
    assert ("opennebula_node" in rerun_roles) == (reported_host != "node3")


def test_member_that_returns_before_precheck_reruns_cluster_roles_on_peers(
    fake_nodes: ReceiptHosts, example_fleet: Fleet
) -> None:
    """node2 is unreachable while the receipts are read, but passes the precheck."""
    fake_nodes.changed["node2"] = None
    assert simulate_deploy(fake_nodes, example_fleet).whole_roles(without="node2") == {
        "cluster",
        "san",
    }


@pytest.mark.parametrize(
    ("dead_host", "area", "name", "nodes", "triggers_role"),
    [
        ("node3", "opennebula_objects", "test_hosts_are_on", ["node3"], False),
        ("node3", "opennebula_objects", "test_hosts_are_on", ["node1", "node3"], True),
        ("node3", "opennebula_objects", "test_hosts_are_on", [], True),
        ("node3", "opennebula_objects", "test_hosts_are_in_their_clusters", ["node3"], True),
        ("node3", "monitoring", "test_no_alert_is_raised", [], True),
        ("node2", "cluster", "test_links", [], False),
        ("node3", "cluster", "test_links", [], True),
    ],
)
def test_check_that_fails_only_because_of_dead_hypervisor_runs_no_role(
    example_fleet: Fleet,
    dead_host: str,
    area: str,
    name: str,
    nodes: list[str],
    triggers_role: bool,
) -> None:
    """The check ``name`` fails because of ``nodes`` while ``dead_host`` is down.

    If the dead host explains the whole failure, it only becomes a note. node2 is a cluster member,
    but node3 is not.
    """
    notes = []
    checks = DeployChecks(
        read_site(EXAMPLE), example_fleet, {dead_host}, lambda _, text: notes.append(text)
    )
    failure = Check(
        host="control1",
        area=area,
        name=name,
        title="Any",
        outcome=Outcome.FAILED,
        detail="node1 is only mentioned",
        nodes=frozenset(nodes),
        begun=0,
        seconds=0,
    )
    checks._run_areas = lambda *_: [failure]
    assert bool(checks.failed(None, {"control1": [area]})) is triggers_role
    assert (failure.detail in str(notes)) is not triggers_role


@pytest.mark.slow
def test_full_deploy_starts_ansible_before_receipts_and_skips_checks(
    b2ct: Run, scratch: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    created = []

    def record_creation(kind: type) -> None:
        original = kind.__init__

        def recording_init(*arguments: Any, **options: Any) -> None:
            created.append(kind)
            original(*arguments, **options)

        monkeypatch.setattr(kind, "__init__", recording_init)

    for kind in (playbook.AnsibleProcess, Receipts, DeployChecks):
        record_creation(kind)
    (scratch / "flag").touch()
    assert b2ct("deploy", "--full").exit_code == 0
    assert created == [playbook.AnsibleProcess, Receipts]
