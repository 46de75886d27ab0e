"""The role drbd refuses a running kernel without the module. modprobe is a test double."""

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
@pytest.mark.parametrize("code", [0, 1])
def test_a_running_kernel_without_the_module_needs_a_reboot(tmp_path, code):
    modprobe = tmp_path / "modprobe"
    modprobe.write_text(f"#!/bin/sh\nexit {code}\n")
    modprobe.chmod(0o755)
    text = (ROOT / "roles/drbd/tasks/install.yml").read_text()
    text = text.replace("/sys/module", str(tmp_path)).replace("[modprobe", f"[{modprobe}")
    tasks = [task for task in yaml.safe_load(text) if "__drbd_module" in str(task)]
    play = tmp_path / "play.json"
    play.write_text(json.dumps([{"hosts": "localhost", "gather_subset": "min", "tasks": tasks}]))
    done = subprocess.run(
        [Path(sys.executable).with_name("ansible-playbook"), "-i", ",", play],
        env=os.environ | FAST | {"ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default"},
        capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
    )  # fmt: skip
    assert done.returncode == (2 if code else 0), done.stdout + done.stderr
    assert (f"{os.uname().release} has no DRBD module. If" in done.stdout) == bool(code)
