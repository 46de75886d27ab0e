"""Scenarios, tools, workflows and docs never remove containers or volumes wholesale."""

import re
import subprocess
from pathlib import Path

import pytest
import yaml

from tests.containers.places import ROOT, SCENARIOS
from tests.containers.session import Session

#: A podman or docker command in a shell line, Python call or YAML list, up to the end of its line
#: or bracket.
CONTAINER_COMMAND = re.compile(
    r"""\b(?:podman|docker)\b(?:\([^)]*|["']?,[^\])]*|(?:\n +- .*)+|.*)"""
)
SESSION_LABEL = re.compile(r"label=(b2ct\.session=|\{\w+\.label\})")


def unsafe_commands(text):
    """Yield commands that hit all containers, or prune or create without a session label."""
    for command in CONTAINER_COMMAND.findall(text):
        tokens = set(re.findall(r"[\w-]+", command))
        affects_all = tokens & {"rm", "rmi", "stop", "kill"} and tokens & {
            "--all",
            "-a",
            "-af",
            "-fa",
        }
        prunes = "prune" in tokens or {"system", "reset"} <= tokens
        creates = {"run", "--pull"} <= tokens or {"network", "create"} <= tokens
        if affects_all or ((prunes or creates) and not SESSION_LABEL.search(command)):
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
def test_bulk_removal_or_unlabelled_creation_is_flagged_as_unsafe(command):
    assert list(unsafe_commands(command))


def test_containers_are_labelled_and_removed_only_by_label_or_name():
    """No podman or docker command in the checkout may hit a developer's other containers."""
    argv = ["git", "grep", "--untracked", "-lIE", "podman|docker"]
    files = subprocess.check_output(argv, cwd=ROOT, text=True).splitlines()
    assert "tests/containers/engine.py" in files
    # Both files named test_cleanup.py contain such commands on purpose.
    files = [file for file in files if Path(file).name != "test_cleanup.py"]
    unsafe_by_file = {file: list(unsafe_commands((ROOT / file).read_text())) for file in files}
    assert {file: commands for file, commands in unsafe_by_file.items() if commands} == {}


def test_playbook_using_podman_imports_session_playbook_first():
    """session.yml refuses to run outside a test session, among the developer's own containers.

    Each playbook needs it, because Molecule can run each step alone, as in `molecule prepare`.
    """
    exempt = {SCENARIOS / "shared/session.yml"}
    playbooks = {file for file in SCENARIOS.glob("*/*.yml") if "podman" in file.read_text()}
    assert playbooks > exempt
    for file in playbooks - exempt:
        first_play = yaml.safe_load(file.read_text())[0]
        assert first_play.get("ansible.builtin.import_playbook", "").endswith("session.yml"), file


def test_tools_and_workflows_never_use_pkill_or_killall():
    """Killing by name could hit unrelated processes. git grep exits with 1 if nothing matches."""
    argv = ["git", "grep", "-nwE", "pkill|killall", "Makefile", ".ci", ".github", "tools"]
    result = subprocess.run(argv, cwd=ROOT, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stdout) == (1, "")


@pytest.mark.parametrize("variable", ["CONTAINER_HOST", "CONTAINER_CONNECTION"])
def test_session_drops_users_remote_podman_variables(variable, monkeypatch):
    monkeypatch.setenv(variable, "mine")
    assert variable not in Session("unused").environment()
