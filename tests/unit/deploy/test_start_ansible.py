"""b2ct's ansible-playbook does not busy-wait."""

import os
import re
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.support.waiting import until


@pytest.mark.slow
@pytest.mark.parametrize("hosts", ["one,", "one,two,"], ids=["for a result", "for a fork"])
def test_waiting_ansible_wakes_fewer_than_300_times_per_second(tmp_path, hosts):
    """With one host, Ansible waits for a result. With two, it waits for its only fork."""
    (tmp_path / "unfinished.json").write_text("{}")
    (tmp_path / "wait.yml").write_text(
        "- hosts: all\n  gather_facts: false\n  tasks:\n"
        f"    - raw: cd {tmp_path}; touch runs; until test -e end; do sleep 0.1; done\n"
    )
    argv = [sys.executable, "-m", "b2ct.deploy.start_ansible", tmp_path, tmp_path / "wait.yml"]
    with subprocess.Popen(
        [*argv, "-i", hosts, "--forks=1", "--connection=local"],
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.DEVNULL,
        env=os.environ | {"ANSIBLE_STRATEGY": "linear"},
    ) as ansible:

        def context_switches():
            status = Path(f"/proc/{ansible.pid}/status").read_text()
            return int(re.findall(r"\nvoluntary_ctxt_switches:\s+(\d+)", status)[0])

        try:
            until("the task runs", (tmp_path / "runs").exists)
            started_at, before = time.monotonic(), context_switches()
            time.sleep(1)
            # A slow test host can only lower the rate, so load cannot fail this test.
            wakeups_per_s = (context_switches() - before) / (time.monotonic() - started_at)
        finally:
            (tmp_path / "end").touch()
    assert ansible.returncode == 0
    assert wakeups_per_s < 300
