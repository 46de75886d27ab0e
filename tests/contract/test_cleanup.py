"""Scenarios, tools, workflows and docs never remove containers or volumes wholesale."""

import re
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.containers.places import ROOT, SCENARIOS
from tests.containers.session import Session

#: A command in a shell line, a Python call or a YAML list; it ends with its line or bracket.
COMMAND = re.compile(r"""\b(?:podman|docker)\b(?:\([^)]*|["']?,[^\])]*|(?:\n +- .*)+|.*)""")
LABEL = re.compile(r"label=(b2ct\.session=|\{\w+\.label\})")


def unsafe_commands(text):
    for command in COMMAND.findall(text):
        words = set(re.findall(r"[\w-]+", command))
        sweeps = words & {"rm", "rmi", "stop", "kill"} and words & {"--all", "-a", "-af", "-fa"}
        selects = "prune" in words or {"system", "reset"} <= words
        creates = {"run", "--pull"} <= words or {"network", "create"} <= words
        if sweeps or ((selects or creates) and not LABEL.search(command)):
            yield command


@pytest.mark.parametrize(
    "command",
    [
        "- [podman, rm, --all, --force]",
        '["podman", "rm",\n "--all"]',
        "docker system prune -f",
        "podman volume rm -a",
        "podman system reset",
        "  - podman\n  - network\n  - create\n  - service\n",
        'podman(\n"run", "--pull=never", IMAGE)',
    ],
)
def test_an_unsafe_command_is_recognised(command):
    assert list(unsafe_commands(command))


def test_containers_are_labelled_and_removed_only_by_label_or_name():
    argv = ["git", "grep", "--untracked", "-lIE", "podman|docker"]
    files = subprocess.check_output(argv, cwd=ROOT, text=True).splitlines()
    assert "tests/containers/engine.py" in files
    # Both tests of this name spell out such commands on purpose.
    files = [file for file in files if Path(file).name != "test_cleanup.py"]
    found = {file: list(unsafe_commands((ROOT / file).read_text())) for file in files}
    assert {file: commands for file, commands in found.items() if commands} == {}


def test_a_playbook_that_names_containers_first_requires_a_session():
    """Molecule can run each step alone, as in `molecule prepare`."""
    exempt = {SCENARIOS / "shared/session.yml"}
    playbooks = {file for file in SCENARIOS.glob("*/*.yml") if "podman" in file.read_text()}
    assert playbooks > exempt
    for file in playbooks - exempt:
        first_play = yaml.safe_load(file.read_text())[0]
        assert first_play.get("ansible.builtin.import_playbook", "").endswith("session.yml"), file


def test_tools_and_workflows_end_no_process_by_name():
    argv = ["git", "grep", "-nwE", "pkill|killall", "Makefile", ".ci", ".github", "tools"]
    done = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout) == (1, "")


@pytest.mark.parametrize("variable", ["CONTAINER_HOST", "CONTAINER_CONNECTION"])
def test_a_session_ignores_the_remote_podman_of_the_user(variable, monkeypatch):
    monkeypatch.setenv(variable, "mine")
    assert variable not in Session("unused").environment()
