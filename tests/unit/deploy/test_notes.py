"""What modules warn of, and why they fail, reaches the admin and not only the log."""

from __future__ import annotations

import json
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from b2ct.commands._work import maintenance_command
from b2ct.deploy.run import StageRunner
from b2ct.maintain.site import RunningSite
from b2ct.maintain.work import Step, Work
from tests.support.deploy.fixtures import PASSWORD, SECRET, Run

pytestmark = pytest.mark.slow

MODULE = """\
from ansible.module_utils.basic import AnsibleModule
module = AnsibleModule({"text": {}, "result": {"type": "dict", "default": {}}}, supports_check_mode=True)
module.warn(module.params["text"])
module.exit_json(**module.params["result"])
"""  # noqa: E501
#: What the module apt returns when a package's script fails.
DPKG = "E: Sub-process /usr/bin/dpkg returned an error code (1)\n"
APT = {
    "failed": True,
    "rc": 100,
    "msg": f"'/usr/bin/apt-get -y install 'squid'' failed: {DPKG}",
    "stderr": DPKG,
    "stdout": "Reading package lists...\n" * 30
    + "Setting up squid (6.13-2) ...\r\nmkdir: No space left on device\r\n"
    + "dpkg: error processing package squid (--configure):\r\n"
    + " installed squid package post-installation script subprocess returned error exit status 1\n"
    + "Setting up another (1.0) ...\r\n" * 30,
}
PLAY = """\
- hosts: all
  gather_facts: false
  tasks:
    - {warner: {text: the image is old}, loop: [1, 2]}
    - {warner: {text: "ada is banned {{ vault_root_password }}"}, no_log: true, run_once: true}
    - {warner: {text: "Host 'x' is using the discovered Python interpreter at '/bin/python3'"}}
    - {warner: {text: "Removed restricted key from module data: ansible_facts"}}
    - {ansible.builtin.debug: {msg: the watchdog is soft}, tags: [note], run_once: true}
"""
NOTES = [
    "control1, node1: the image is old",
    "control1: ada is banned [secret]",
    "control1: the watchdog is soft",
]
BASE = ("--stage", "base")


@pytest.fixture(autouse=True)
def warner(stages: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (stages / "library").mkdir()
    (stages / "library" / "warner.py").write_text(MODULE)
    monkeypatch.setenv("ANSIBLE_LIBRARY", str(stages / "library"))
    (stages / "base.yml").write_text(PLAY)


def notes(text: str) -> list[str]:
    return [line.removeprefix("note: ") for line in text.splitlines() if line.startswith("note: ")]


@pytest.mark.ansible_release
def test_a_failed_deployment_has_its_notes_and_the_cause(b2ct: Run, stages: Path) -> None:
    task = {"warner": {"text": "the image is old", "result": APT}, "run_once": True}
    play = [{"hosts": "all", "gather_facts": False, "tasks": [task]}]
    (stages / "network.yml").write_text(json.dumps(play))
    done = b2ct("deploy", *BASE, "--stage", "network")
    assert done.exit_code == 1, done.output
    assert notes(done.stdout.partition("network: FAILED")[2]) == NOTES
    assert done.output.count("the image is old") == 1 and SECRET not in done.output
    assert "No space left on device" in done.output
    assert done.output.count("dpkg returned") == 1 and "another" not in done.output


def test_programs_get_the_notes(b2ct: Run) -> None:
    done = b2ct("deploy", *BASE, "--json")
    assert done.exit_code == 0, done.output
    assert {"event": "notes", "notes": NOTES} in map(json.loads, done.stdout.splitlines())
    assert json.loads(b2ct("plan", *BASE, "--json").stdout)["notes"] == NOTES


def test_a_plan_has_the_notes(b2ct: Run) -> None:
    done = b2ct("plan", *BASE)
    assert notes(done.stdout) == NOTES and done.output.count("the image is old") == 1


@pytest.mark.parametrize("command", ["deploy", "plan"])
def test_notes_outlast_ctrl_c(b2ct: Run, command: str, monkeypatch: pytest.MonkeyPatch) -> None:
    def stage(runner: StageRunner, name: str) -> None:
        original(runner, name)
        raise KeyboardInterrupt

    original = StageRunner.stage
    monkeypatch.setattr(StageRunner, "stage", stage)
    done = b2ct(command, *BASE)
    assert done.exit_code == 130 and set(NOTES) <= set(notes(done.output))


def test_other_work_has_the_notes_of_its_playbooks(site: Path, stages: Path) -> None:
    @click.command()
    @maintenance_command
    def command(running: RunningSite) -> Work:
        """Deploy a stage, and play it once more."""
        deploy = Step("Deploy", lambda: running.deploy(["base"], full=True))
        return Work([deploy, Step("Play", lambda: [*running.play("base", ()), "it fails"])])

    words = ["update", str(site), "--vault-password-file", PASSWORD, "--json"]
    done = CliRunner().invoke(click.Group(commands={"update": command}), words)
    assert done.exit_code == 1, done.output
    assert json.loads(done.stdout)["notes"] == NOTES and "the image is old" not in done.stderr


@pytest.mark.parametrize("loop", [{}, {"loop": [1, 2]}], ids=["task", "loop"])
def test_a_failure_under_no_log_shows_its_cause_without_secrets(b2ct, stages, loop):
    message = "line 289: an = is expected after {{ vault_root_password }}"
    result = {"failed": True, "msg": message, "stderr": "a generated key", "stdout": "another key"}
    task = {"warner": {"text": "old", "result": result}, "no_log": True, **loop}
    play = [{"hosts": "all", "gather_facts": False, "tasks": [task]}]
    (stages / "base.yml").write_text(json.dumps(play))
    done = b2ct("deploy", *BASE)
    assert done.exit_code == 1, done.output
    assert "line 289: an = is expected after [secret]" in done.output
    assert SECRET not in done.output and " key" not in done.output
