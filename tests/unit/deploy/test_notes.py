"""Warnings and failure causes from modules are shown to the admin, not only logged."""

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

WARNER_MODULE = """\
from ansible.module_utils.basic import AnsibleModule
module = AnsibleModule({"text": {}, "result": {"type": "dict", "default": {}}}, supports_check_mode=True)
module.warn(module.params["text"])
module.exit_json(**module.params["result"])
"""  # noqa: E501
#: The result of the apt module when a package's post-installation script fails.
DPKG_ERROR = "E: Sub-process /usr/bin/dpkg returned an error code (1)\n"
APT_FAILURE = {
    "failed": True,
    "rc": 100,
    "msg": f"'/usr/bin/apt-get -y install 'squid'' failed: {DPKG_ERROR}",
    "stderr": DPKG_ERROR,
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
EXPECTED_NOTES = [
    "control1, node1: the image is old",
    "control1: ada is banned [secret]",
    "control1: the watchdog is soft",
]
BASE_STAGE = ("--stage", "base")


@pytest.fixture(autouse=True)
def warner(stages: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Install a module that emits a warning, and a base stage that uses it."""
    (stages / "library").mkdir()
    (stages / "library" / "warner.py").write_text(WARNER_MODULE)
    monkeypatch.setenv("ANSIBLE_LIBRARY", str(stages / "library"))
    (stages / "base.yml").write_text(PLAY)


def notes_in(text: str) -> list[str]:
    """Return the text of each ``note:`` line in the output."""
    return [line.removeprefix("note: ") for line in text.splitlines() if line.startswith("note: ")]


@pytest.mark.ansible_release
def test_failed_deploy_shows_warnings_and_cause_of_apt_failure(b2ct: Run, stages: Path) -> None:
    """The cause is in the middle of apt's long output. The lines about "another" are noise."""
    task = {"warner": {"text": "the image is old", "result": APT_FAILURE}, "run_once": True}
    play = [{"hosts": "all", "gather_facts": False, "tasks": [task]}]
    (stages / "network.yml").write_text(json.dumps(play))
    result = b2ct("deploy", *BASE_STAGE, "--stage", "network")
    assert result.exit_code == 1, result.output
    assert notes_in(result.stdout.partition("network: FAILED")[2]) == EXPECTED_NOTES
    assert result.output.count("the image is old") == 1 and SECRET not in result.output
    assert "No space left on device" in result.output
    assert result.output.count("dpkg returned") == 1 and "another" not in result.output


def test_json_output_of_deploy_and_plan_includes_notes(b2ct: Run) -> None:
    result = b2ct("deploy", *BASE_STAGE, "--json")
    assert result.exit_code == 0, result.output
    assert {"event": "notes", "notes": EXPECTED_NOTES} in map(
        json.loads, result.stdout.splitlines()
    )
    assert json.loads(b2ct("plan", *BASE_STAGE, "--json").stdout)["notes"] == EXPECTED_NOTES


def test_plan_shows_each_warning_once_as_note(b2ct: Run) -> None:
    result = b2ct("plan", *BASE_STAGE)
    assert (
        notes_in(result.stdout) == EXPECTED_NOTES and result.output.count("the image is old") == 1
    )


@pytest.mark.parametrize("command", ["deploy", "plan"])
def test_notes_are_printed_after_ctrl_c(
    b2ct: Run, command: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def interrupted_stage(*arguments: object) -> None:
        real_stage(*arguments)
        raise KeyboardInterrupt

    real_stage = StageRunner.stage
    monkeypatch.setattr(StageRunner, "stage", interrupted_stage)
    result = b2ct(command, *BASE_STAGE)
    assert result.exit_code == 130 and set(EXPECTED_NOTES) <= set(notes_in(result.output))


def test_maintenance_command_reports_notes_of_its_playbooks(site: Path, stages: Path) -> None:
    @click.command()
    @maintenance_command
    def command(running: RunningSite) -> Work:
        """Deploy a stage, and play it once more."""
        deploy = Step("Deploy", lambda: running.deploy(["base"], full=True))
        return Work([deploy, Step("Play", lambda: [*running.play("base", ()), "it fails"])])

    argv = ["update", str(site), "--vault-password-file", PASSWORD, "--json"]
    result = CliRunner().invoke(click.Group(commands={"update": command}), argv)
    assert result.exit_code == 1, result.output
    assert (
        json.loads(result.stdout)["notes"] == EXPECTED_NOTES
        and "the image is old" not in result.stderr
    )


@pytest.mark.parametrize("loop", [{}, {"loop": [1, 2]}], ids=["task", "loop"])
def test_a_failure_under_no_log_shows_its_cause_without_secrets(b2ct, stages, loop):
    """The message is shown, redacted. stdout and stderr may hold keys, so they stay hidden."""
    message = "line 289: an = is expected after {{ vault_root_password }}"
    module_result = {
        "failed": True,
        "msg": message,
        "stderr": "a generated key",
        "stdout": "another key",
    }
    task = {"warner": {"text": "old", "result": module_result}, "no_log": True, **loop}
    play = [{"hosts": "all", "gather_facts": False, "tasks": [task]}]
    (stages / "base.yml").write_text(json.dumps(play))
    result = b2ct("deploy", *BASE_STAGE)
    assert result.exit_code == 1, result.output
    assert "line 289: an = is expected after [secret]" in result.output
    assert SECRET not in result.output and " key" not in result.output
