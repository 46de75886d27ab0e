"""`b2ct plan`: check mode in words, with risks; and the words and risks by themselves."""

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

TWO = ("--stage", "base", "--stage", "network")


def test_a_plan_tells_what_would_change_and_changes_nothing(b2ct: Run, scratch: Path) -> None:
    (scratch / "flag").touch()
    done = b2ct("plan", *TWO, "--diff")
    assert done.exit_code == 0, done.output
    assert sorted(path.name for path in scratch.iterdir()) == ["flag"]
    lines = done.stdout.splitlines()
    assert "node1: 3 changes, risk data (data may be lost)" in lines
    written = f"    write the new file {scratch}/node1.conf, then Restart the thing  [restart]"
    assert written in lines
    assert f"    write the new file {scratch}/runs  [data]" in lines
    assert f"    create the folder {scratch}/done" in lines
    assert "      | +one" in lines
    assert lines[-1] == "6 changes on 2 of 2 hosts. Highest risk: data (data may be lost)."
    assert SECRET not in done.output
    assert "      | +[secret]" in lines


def test_exit_codes_and_json(b2ct: Run, scratch: Path) -> None:
    (scratch / "flag").touch()
    changes = b2ct("plan", *TWO, "--json", "--exit-code")
    assert changes.exit_code == 3
    hosts = {host["host"]: host for host in json.loads(changes.stdout)["hosts"]}
    assert hosts["node1"]["risk"] == "data"
    assert [change["risk"] for change in hosts["node1"]["changes"]] == ["restart", "data", "none"]
    assert b2ct("deploy", *TWO).exit_code == 0
    same = b2ct("plan", *TWO, "--exit-code")
    assert same.exit_code == 0, same.output
    assert same.stdout.splitlines()[-1] == "Nothing to change on 2 hosts."


def test_what_cannot_be_foreseen_is_said(b2ct: Run) -> None:
    done = b2ct("plan", *TWO)
    assert done.exit_code == 1
    told = "  network: the rest cannot be foreseen, because 'Demand the flag' fails in check mode:"
    assert told in done.stdout.splitlines()


@pytest.fixture
def silent(site: Path) -> None:
    """Let the control node not answer: nothing listens on that port."""
    (site / "host_vars").mkdir()
    (site / "host_vars" / "control1.yml").write_text(
        "ansible_connection: ssh\nansible_host: 127.0.0.1\nansible_port: 9\n"
    )


def test_a_plan_ends_after_a_precheck_with_problems(b2ct: Run, stages: Path, silent: None) -> None:
    shutil.copy(ROOT / "playbooks" / "precheck.yml", stages)
    done = b2ct("plan")
    assert done.exit_code == 1, done.output
    told = done.stdout.splitlines()
    assert told[0] == "The plan ends at the stage precheck, as a deployment would:"
    (line,) = (line for line in told if line.startswith("  control1: "))
    assert "it does not answer: " in line
    assert line.endswith("; switch it on, look at its console, and try: ssh 127.0.0.1")
    assert (
        told[-1]
        == "Fix this and run the plan again, or leave out a node: b2ct plan SITE 'all:!NODE'"
    )
    assert "risk" not in done.stdout
    assert "base" not in done.stderr
    as_json = json.loads(b2ct("plan", "--json").stdout)
    assert (as_json["stopped"], as_json["risk"]) == ("precheck", None)


def test_a_control_node_that_does_not_answer_ends_a_plan_without_precheck(
    b2ct: Run, silent: None
) -> None:
    done = b2ct("plan", *TWO)
    assert done.exit_code == 1, done.output
    told = done.stdout.splitlines()
    assert told[0].startswith("node1: 2 changes, risk data")
    assert "The plan ends at the stage base, as a deployment would:" in told
    assert any(line.startswith("  control1: ") and "onnect" in line for line in told)
    assert "network" not in done.stderr
    rest = b2ct("plan", "--stage", "base", "--limit", "all:!control1")
    assert rest.exit_code == 0, rest.output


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
def test_risk_of_a_task(task: Task, risk: Risk) -> None:
    assert risk_of(task) is risk


@pytest.mark.parametrize(
    ("file", "name"),
    [
        ("format.yml", "Create the file system"),
        ("metadata.yml", "Wipe volumes that may be erased"),
        ("metadata.yml", "Write DRBD's metadata"),
    ],
)
def test_commands_that_write_a_drbd_volume_risk_data(file: str, name: str) -> None:
    tasks = yaml.safe_load((ROOT / "roles/drbd/tasks" / file).read_text())
    (tags,) = [tuple(task.get("tags", ())) for task in tasks if task["name"] == name]
    assert risk_of(Task(name, module="command", tags=tags)) is Risk.DATA


@pytest.mark.parametrize(
    ("module", "told", "diff", "words"),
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
def test_words_of_a_change(module: str, told: dict[str, object], diff: Diff, words: str) -> None:
    task = Task("role | Do the thing", module=module)
    assert describe(task, Item(told, (diff,))) == words


def test_words_hide_what_is_secret_and_doubt_what_is_not_sure() -> None:
    task = Task("Set the password", module="command")
    assert describe(task, Item(), hidden=True) == "set the password (its contents are secret)"
    assert describe(task, Item(), certain=False) == "may run: set the password"
