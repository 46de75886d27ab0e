"""When the role base tests a new login."""

import os
import subprocess
import sys

import pytest
import yaml

from b2ct.deploy.mitogen import mitogen_environment
from tests.containers.places import ROOT

RESULTS = ("accounts", "sudo", "key_folders", "keys", "added_keys", "sshd", "sshd_block")


def conditions_met(tmp_path, environment):
    """Return the cases in which Ansible finds the role's condition true: a change, or "none"."""
    tasks = yaml.safe_load((ROOT / "roles/base/tasks/ssh.yml").read_text())
    (condition,) = [task["when"] for task in tasks if task["name"] == "Test the login"]
    cases = [
        {
            "debug": {"msg": f"met: {case}."},
            "vars": {f"__base_{name}": {"changed": name == case} for name in RESULTS},
            "when": condition,
        }
        for case in (*RESULTS, "none")
    ]
    playbook = tmp_path / "play.yml"
    playbook.write_text(
        yaml.safe_dump([{"hosts": "localhost", "gather_facts": False, "tasks": cases}])
    )
    output = subprocess.check_output(
        [sys.executable, "-m", "ansible", "playbook", playbook],
        env=os.environ | environment,
        stdin=subprocess.DEVNULL,
        text=True,
    )
    return {case for case in (*RESULTS, "none") if f"met: {case}." in output}


@pytest.mark.slow
def test_plain_ssh_always_logs_in_anew(tmp_path):
    """It may use the connection of an interrupted run that has installed a wrong key."""
    assert conditions_met(tmp_path, {"ANSIBLE_STRATEGY": "linear"}) == {*RESULTS, "none"}


@pytest.mark.slow
def test_mitogen_logs_in_anew_only_after_a_change(tmp_path):
    assert conditions_met(tmp_path, mitogen_environment()) == {*RESULTS}
