"""Tests of the ``nfs_client`` role, run by the real Ansible in a mount namespace.

A tmpfs stands in for the NFS export. tests/lab/test_nfs.py uses a real server and systemd.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.support.checkout import keeping_checkout

pytestmark = pytest.mark.slow

ROOT = Path(__file__).parents[3]
NFS_EXPORT = "filer:/one"
MOUNT_POINT = "/mnt/data-1"
FAKE_SYSTEMCTL = f"""\
#!/bin/sh
case $1 in
is-enabled) [ -e "/mnt/enabled-$2" ] && echo enabled ;;
enable) touch "/mnt/enabled-$2" ;;
show)
    echo LoadState=loaded
    [ -e "/mnt/active-$2" ] && echo ActiveState=active || echo ActiveState=inactive ;;
start)
    touch "/mnt/active-$2"
    [ "${{2##*.}}" = automount ] || \
mount -t tmpfs -o "mode=750,$OWNER" {NFS_EXPORT} {MOUNT_POINT} ;;
esac
"""
PLAY = "- {hosts: all, gather_facts: false, roles: [b2ct.cloud.nfs_client]}\n"
NAMESPACE_SETUP = f"""
set -e
for folder in /etc/systemd/system /usr/libexec; do mount -t tmpfs -o mode=755 own $folder; done
{keeping_checkout("mount -t tmpfs -o mode=755 own /mnt")}
"""


def run_script(folder: Path, script: str, owner: str = "uid=9869,gid=9869") -> str:
    """Run a shell script, in which the command ``play`` runs the role; return its output."""
    (folder / "systemctl").write_text(FAKE_SYSTEMCTL)
    (folder / "systemctl").chmod(0o755)
    (folder / "play.yml").write_text(PLAY)
    variables = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "nfs_client_mounts": [{"source": NFS_EXPORT, "path": MOUNT_POINT, "datastore": True}],
        "__nfs_client_packages": ["coreutils"],
    }
    (folder / "variables.json").write_text(json.dumps(variables))
    program = Path(sys.executable).with_name("ansible-playbook")
    play_function = f'play() {{ {program} -i node1, -e @variables.json "$@" play.yml || :; }}'
    environment = {
        "OWNER": owner,
        "PATH": f"{folder}:{os.environ['PATH']}",
        "ANSIBLE_CONFIG": str(ROOT / "ansible.cfg"),
        "ANSIBLE_HOME": str(folder),
        "ANSIBLE_REMOTE_TEMP": str(folder),
        "ANSIBLE_PIPELINING": "true",
    }
    result = subprocess.run(
        ["unshare", "--mount", "sh", "-c", f"{NAMESPACE_SETUP}{play_function}\n{script}"],
        cwd=folder, env=os.environ | environment, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert result.returncode == 0, result.stdout + result.stderr
    return result.stdout + result.stderr


def test_export_is_mounted_idempotently_and_probe_file_is_removed(tmp_path: Path) -> None:
    """``play`` runs the role. Of the three runs, only the last reports no change."""
    show_unit = "cat /etc/systemd/system/mnt-data*1.mount"
    output = run_script(tmp_path, f"play --check; play; play; {show_unit}; ls -A {MOUNT_POINT}")
    assert output.count("failed=0") == 3 and output.count("changed=0") == 1, output
    assert f"What={NFS_EXPORT}\n" in output and ".b2ct-probe" not in output.partition("[Unit]")[2]


@pytest.mark.parametrize(
    ("setup_command", "message"),
    [
        (
            f"mkdir -p {MOUNT_POINT}/0; touch {MOUNT_POINT}/0/disk.0",
            f"would hide {MOUNT_POINT}/0/disk.0",
        ),
        (
            f"mkdir -p {MOUNT_POINT}/0; mount -t tmpfs big {MOUNT_POINT}/0",
            f"big is mounted at {MOUNT_POINT}/0",
        ),
        (":", "it belongs to 0:0, not to oneadmin"),
    ],
)
def test_role_refuses_to_hide_files_or_mounts_or_use_wrongly_owned_export(
    tmp_path: Path, setup_command: str, message: str
) -> None:
    """``play`` runs the role. The export belongs to root, which is all that the last case tests."""
    output = run_script(tmp_path, f"{setup_command}; play", owner="uid=0,gid=0,mode=777")
    assert "failed=1" in output and message in " ".join(output.split()), output
