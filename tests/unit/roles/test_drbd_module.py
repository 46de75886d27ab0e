"""Tests, with a fake modprobe, that the drbd role refuses a kernel without the DRBD module."""

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

from tests.support.ansible.fast_ansible import FAST

ROOT = Path(__file__).parents[3]


@pytest.mark.slow
@pytest.mark.parametrize("modprobe_exit_code", [0, 1])
def test_role_fails_only_if_running_kernel_has_no_drbd_module(tmp_path, modprobe_exit_code):
    modprobe = tmp_path / "modprobe"
    modprobe.write_text(f"#!/bin/sh\nexit {modprobe_exit_code}\n")
    modprobe.chmod(0o755)
    text = (ROOT / "roles/drbd/tasks/install.yml").read_text()
    text = text.replace("/sys/module", str(tmp_path)).replace("[modprobe", f"[{modprobe}")
    tasks = [task for task in yaml.safe_load(text) if "__drbd_module" in str(task)]
    play = tmp_path / "play.json"
    play.write_text(json.dumps([{"hosts": "localhost", "gather_subset": "min", "tasks": tasks}]))
    result = subprocess.run(
        [Path(sys.executable).with_name("ansible-playbook"), "-i", ",", play],
        env=os.environ | FAST | {"ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default"},
        capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
    )  # fmt: skip
    assert result.returncode == (2 if modprobe_exit_code else 0), result.stdout + result.stderr
    assert (f"{os.uname().release} has no DRBD module. If" in result.stdout) == bool(
        modprobe_exit_code
    )
