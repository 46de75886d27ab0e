"""Tests of single task files with the real Ansible: SELinux mode, and errors under no_log."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.ansible.fast_ansible import FAST

pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(os.geteuid() != 0, reason="mount namespaces need root"),
]

SECRET = "not-a-real-secret"
#: In the play's mount namespace, ./fs replaces /sys/fs and ./etc overlays /etc.
MOUNTS = "mount --bind fs /sys/fs; mount -t overlay -o lowerdir=etc:/etc etc /etc"


def run_tasks(folder, role, tasks_from, variables, fake_programs, mounts="true"):
    """Run a role's task file in a mount namespace with fake programs; return the output."""
    play = {"hosts": "all", "gather_facts": False, "vars": variables}
    play["tasks"] = [{"import_role": {"name": f"b2ct.cloud.{role}", "tasks_from": tasks_from}}]
    (folder / "play.yml").write_text(json.dumps([play]))
    for name, script in fake_programs.items():
        (folder / name).write_text(f"#!/bin/sh\n{script}\n")
        (folder / name).chmod(0o755)
    ansible_playbook = Path(sys.executable).with_name("ansible-playbook")
    result = subprocess.run(
        ["unshare", "--mount", "sh", "-ec", f'{mounts}; exec "$@"', "sh", ansible_playbook,
         "-i", "node1,", "-c", "local",
         "-e", f"ansible_python_interpreter={sys.executable}", "play.yml"],
        cwd=folder, env=os.environ | FAST | {"PATH": f"{folder}:{os.environ['PATH']}"},
        capture_output=True, text=True, check=False, stdin=subprocess.DEVNULL,
    )  # fmt: skip
    return result.stdout + result.stderr


def test_selinux_mode_is_set_at_runtime_and_in_config_unless_disabled(tmp_path):
    """Removing the fake /sys/fs/selinux/enforce simulates a kernel with SELinux disabled."""
    config = tmp_path / "etc/selinux/config"
    enforce = tmp_path / "fs/selinux/enforce"
    for file, text in ((config, "SELINUX=enforcing\nSELINUXTYPE=targeted\n"), (enforce, "1")):
        file.parent.mkdir(parents=True)
        file.write_text(text)
    setenforce = {"setenforce": f'[ "$1" = enforcing ]; printf $((1 - $?)) >{enforce}'}
    mounts = f"{MOUNTS}; mount --bind etc/selinux /etc/selinux"

    def set_mode(mode):
        return run_tasks(tmp_path, "base", "selinux", {"base_selinux": mode}, setenforce, mounts)

    assert "changed=2 " in set_mode("permissive")
    assert (config.read_text(), enforce.read_text()) == (
        "SELINUX=permissive\nSELINUXTYPE=targeted\n",
        "0",
    )
    assert "changed=0 " in set_mode("permissive")
    enforce.unlink()
    assert "changed=0 " in set_mode("enforcing") and "permissive" in config.read_text()


def test_mariadb_error_is_shown_without_the_password(tmp_path):
    """The fake client echoes the statement, and quotes part of the password in its error."""
    fake_client = f"""grep -q {SECRET} || exit 0
        echo "CREATE USER x IDENTIFIED BY '{SECRET}'" >&2
        echo "ERROR 1290 (HY000) at line 1: read-only, near '{SECRET[4:]}'" >&2; exit 1"""
    variables = {"mariadb_password": SECRET}
    output = run_tasks(tmp_path, "mariadb", "contents", variables, {"mariadb": fake_client})
    assert "ERROR 1290 (HY000) at line 1: read-only" in output and "failed=1" in output
    assert SECRET[4:] not in output


def test_drbd_error_is_shown_without_the_shared_secret(tmp_path):
    drbdadm = f"""echo "Failure: (102) Local address(port) already in use." >&2
        echo "Command 'drbdsetup connect --shared-secret={SECRET}' terminated" >&2; exit 10"""
    variables = {"drbd_resources": [{"name": "database"}]}
    output = run_tasks(tmp_path, "drbd", "connect", variables, {"drbdadm": drbdadm})
    assert "already in use" in output and "failed=1" in output
    assert SECRET not in output
