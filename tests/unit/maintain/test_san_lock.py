"""Test that the ``san`` role changes a volume group only under the LVM drivers' locks."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from b2ct.shared.node import packing

LOCKS = ("tm-fs_lvm-0.lock", "tm-onelvm-vg-one-0.lock")
#: Fake LVM commands for a volume group whose LUN has grown. pvresize logs each lock that is held.
FAKE_LVM = {
    "vgs": "echo /dev/lun1",
    "pvs": "case $* in *dev_size*) echo 2000000000 1000000000 ;; esac",
    "pvresize": f"""cd $NODES/control1/var/lock/one
        for lock in {" ".join(LOCKS)}; do flock -n $lock true || echo $lock >>$NODES/log; done
        test ! -e $NODE/broken""",
}


def wait_for_locks(folder):
    """Wait until both driver locks are free; fail after a minute."""
    for name in LOCKS:
        subprocess.run(["flock", "--wait=60", folder / name, "true"], check=True)


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["", "node1/broken", "control1/down"])
def test_san_role_resizes_volume_group_under_driver_locks(bench, tmp_path, fault):
    """The locks are released even if pvresize fails, and never taken if control1 is down."""
    locks = bench.nodes / "control1/var/lock/one"
    locks.mkdir(parents=True)
    locks.chmod(0o777)
    for name, script in FAKE_LVM.items():
        bench.program(bench.nodes / "node1/bin" / name, f"#!/bin/sh\n{script}\n")
    if fault:
        (bench.nodes / fault).touch()
    variables = {
        # the fake nodes cannot see the checkout's Python
        "ansible_python_interpreter": "/usr/bin/python3",
        "ansible_ssh_executable": str(tmp_path / "bin/ssh"),
        "san_driver": "lvm",
        "san_volume_group": "vg-one-0",
        "san_members": ["node1"],
        "__san_devices_file": "",
        "__san_seen": {"devices": {"lun1": "/dev/lun1"}},
    }
    task = {"import_role": {"name": "b2ct.cloud.san", "tasks_from": "volume.yml"}}
    play = {"hosts": "node1", "gather_facts": False, "any_errors_fatal": True, "tasks": [task]}
    playbook = bench.write(tmp_path / "play.json", json.dumps([play]))
    inventory = bench.write(tmp_path / "hosts", "node1\n[control]\ncontrol1\n")
    ansible = Path(sys.executable).with_name("ansible-playbook")
    result = subprocess.run(
        [ansible, "-i", inventory, "-e", json.dumps(variables), playbook],
        env=os.environ | {"ANSIBLE_HOME": str(tmp_path / "ansible"), "ANSIBLE_PIPELINING": "true"},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        text=True,
        check=False,
    )
    assert bool(result.returncode) == bool(fault), result.stdout + result.stderr
    if fault == "control1/down":
        assert "control1 cannot be reached" in result.stdout
        assert not list(locks.iterdir())
    else:
        assert bench.log() == list(LOCKS), result.stdout
        assert not list(locks.glob("b2ct-lease-*"))
        wait_for_locks(locks)


def test_a_lease_that_nobody_releases_expires(tmp_path):
    """A lease holds the LVM drivers' locks for a limited time, which is patched to 0 s here."""
    program = packing.script("volumes").replace("/var/lock/one", str(tmp_path))
    program = program.replace("_LEASE_S = 300", "_LEASE_S = 0").replace("oneadmin", "no-account")

    def run_volumes(*args):
        argv = [sys.executable, "-I", "-", *args]
        return subprocess.run(argv, input=program, capture_output=True, text=True, check=False)

    token = run_volumes("lease", "vg-one-0").stdout.strip()
    wait_for_locks(tmp_path)
    late_release = run_volumes("release", token)
    assert late_release.returncode and "lock expired" in late_release.stderr
