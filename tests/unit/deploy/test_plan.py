"""Test `b2ct plan`, and the functions that describe a change and rate its risk."""

from __future__ import annotations

import json
import shutil
from pathlib import Path

import pytest
import yaml

from b2ct.deploy.description import describe
from b2ct.deploy.events import Diff, Item, Task
from b2ct.deploy.plan import Risk, risk_of
from tests.support.deploy.fixtures import ROOT, SECRET, Run

pytestmark = pytest.mark.slow

TWO_STAGES = ("--stage", "base", "--stage", "network")


def test_plan_describes_changes_without_making_them(b2ct: Run, scratch: Path) -> None:
    (scratch / "flag").touch()
    result = b2ct("plan", *TWO_STAGES, "--diff")
    assert result.exit_code == 0, result.output
    assert sorted(path.name for path in scratch.iterdir()) == ["flag"]
    lines = result.stdout.splitlines()
    assert "node1: 3 changes, risk data (data may be lost)" in lines
    write_line = f"    write the new file {scratch}/node1.conf, then Restart the thing  [restart]"
    assert write_line in lines
    assert f"    write the new file {scratch}/runs  [data]" in lines
    assert f"    create the folder {scratch}/done" in lines
    assert "      | +one" in lines
    assert lines[-1] == "6 changes on 2 of 2 hosts. Highest risk: data (data may be lost)."
    assert SECRET not in result.output
    assert "      | +[secret]" in lines


def test_exit_code_is_3_for_pending_changes_and_json_has_their_risks(
    b2ct: Run, scratch: Path
) -> None:
    (scratch / "flag").touch()
    with_changes = b2ct("plan", *TWO_STAGES, "--json", "--exit-code")
    assert with_changes.exit_code == 3
    hosts = {host["host"]: host for host in json.loads(with_changes.stdout)["hosts"]}
    assert hosts["node1"]["risk"] == "data"
    assert [change["risk"] for change in hosts["node1"]["changes"]] == ["restart", "data", "none"]
    assert b2ct("deploy", *TWO_STAGES).exit_code == 0
    unchanged = b2ct("plan", *TWO_STAGES, "--exit-code")
    assert unchanged.exit_code == 0, unchanged.output
    assert unchanged.stdout.splitlines()[-1] == "Nothing to change on 2 hosts."


def test_plan_reports_task_that_fails_in_check_mode(b2ct: Run) -> None:
    """The task fails because this test does not create the file ``flag``."""
    result = b2ct("plan", *TWO_STAGES)
    assert result.exit_code == 1
    expected = (
        "  network: the rest cannot be foreseen, because 'Demand the flag' fails in check mode:"
    )
    assert expected in result.stdout.splitlines()


@pytest.fixture
def control1_unreachable(site: Path) -> None:
    """Make the control node unreachable: nothing listens on its SSH port."""
    (site / "host_vars").mkdir()
    (site / "host_vars" / "control1.yml").write_text(
        "ansible_connection: ssh\nansible_host: 127.0.0.1\nansible_port: 9\n"
    )


def test_a_plan_ends_after_a_precheck_with_problems(
    b2ct: Run, stages: Path, control1_unreachable: None
) -> None:
    shutil.copy(ROOT / "playbooks" / "precheck.yml", stages)
    result = b2ct("plan")
    assert result.exit_code == 1, result.output
    lines = result.stdout.splitlines()
    assert lines[0] == "The plan ends at the stage precheck, as a deployment would:"
    (line,) = (line for line in lines if line.startswith("  control1: "))
    assert "it does not answer: " in line
    assert line.endswith("; switch it on, look at its console, and try: ssh -p 9 127.0.0.1")
    assert (
        lines[-1]
        == "Fix this and run the plan again, or leave out a node: b2ct plan SITE 'all:!NODE'"
    )
    assert "risk" not in result.stdout
    assert "base" not in result.stderr
    as_json = json.loads(b2ct("plan", "--json").stdout)
    assert (as_json["stopped"], as_json["risk"]) == ("precheck", None)


def test_unreachable_control_node_ends_plan_even_without_precheck(
    b2ct: Run, control1_unreachable: None
) -> None:
    result = b2ct("plan", *TWO_STAGES)
    assert result.exit_code == 1, result.output
    lines = result.stdout.splitlines()
    assert lines[0].startswith("node1: 2 changes, risk data")
    assert "The plan ends at the stage base, as a deployment would:" in lines
    assert any(line.startswith("  control1: ") and "onnect" in line for line in lines)
    assert "network" not in result.stderr
    without_control1 = b2ct("plan", "--stage", "base", "all:!control1")
    assert without_control1.exit_code == 0, without_control1.output


@pytest.mark.parametrize(
    ("task", "risk"),
    [
        (Task("t", module="template"), Risk.NONE),
        (Task("t", module="template", tags=("x", "risk_restart")), Risk.RESTART),
        (Task("t", module="filesystem"), Risk.DATA),
        (Task("t", module="san_volume"), Risk.DATA),
        (Task("t", module="sbd_disks"), Risk.DATA),
        (Task("t", module="pacemaker_configuration"), Risk.RESTART),
        (Task("t", module="filesystem", tags=("risk_none",)), Risk.NONE),
        (Task("t", module="template", role="network"), Risk.NETWORK),
        (Task("t", module="service", arguments={"state": "restarted"}), Risk.RESTART),
        (Task("t", module="service", arguments={"state": "started"}), Risk.NONE),
        (Task("t", module="service", arguments={"state": "reloaded"}), Risk.NONE),
        (Task("t", module="template", tags=("risk_unheard_of",)), Risk.NONE),
    ],
)
def test_task_risk_follows_from_module_role_tags_and_arguments(task: Task, risk: Risk) -> None:
    assert risk_of(task) is risk


@pytest.mark.parametrize(
    ("file", "name"),
    [
        ("format.yml", "Create the file system"),
        ("metadata.yml", "Wipe volumes that may be erased"),
        ("metadata.yml", "Write DRBD's metadata"),
    ],
)
def test_commands_that_write_drbd_volume_are_tagged_as_data_risk(file: str, name: str) -> None:
    tasks = yaml.safe_load((ROOT / "roles/drbd/tasks" / file).read_text())
    (tags,) = [tuple(task.get("tags", ())) for task in tasks if task["name"] == name]
    assert risk_of(Task(name, module="command", tags=tags)) is Risk.DATA


@pytest.mark.parametrize(
    ("module", "arguments", "diff", "expected"),
    [
        ("template", {"dest": "/a"}, Diff("x\ny\n", "x\nz\n"), "change /a (+1 −1 lines)"),
        ("copy", {"dest": "/a"}, Diff("", "x\n"), "write the new file /a"),
        ("template", {"dest": "/a"}, Diff("x", "x"), "set owner or mode of /a"),
        ("file", {"path": "/a", "state": "absent"}, Diff(), "remove /a"),
        ("file", {"path": "/a", "state": "link", "src": "/b"}, Diff(), "link /a to /b"),
        ("apt", {"name": ["squid", "nginx"]}, Diff(), "install the packages squid, nginx"),
        ("dnf", {"name": "x", "state": "absent"}, Diff(), "remove the packages x"),
        ("apt", {}, Diff(), "refresh the list of packages"),
        (
            "systemd_service",
            {"name": "squid", "enabled": True, "state": "started"},
            Diff(),
            "enable and start squid",
        ),
        ("systemd", {}, Diff(), "reload systemd"),
        ("user", {"name": "ada"}, Diff(), "create or change the account ada"),
        ("strange", {}, Diff(), "do the thing"),
    ],
)
def test_change_is_described_from_module_arguments_and_diff(
    module: str, arguments: dict[str, object], diff: Diff, expected: str
) -> None:
    task = Task("role | Do the thing", module=module)
    assert describe(task, Item(arguments, (diff,))) == expected


def test_description_marks_secret_and_uncertain_changes() -> None:
    task = Task("Set the password", module="command")
    assert describe(task, Item(), hidden=True) == "set the password (its contents are secret)"
    assert describe(task, Item(), certain=False) == "may run: set the password"
