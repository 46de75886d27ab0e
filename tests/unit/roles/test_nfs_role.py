"""The role ``nfs_client`` with Ansible itself, in a mount namespace; a tmpfs stands for the export.

tests/lab/test_nfs.py has the real server and systemd.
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
SOURCE = "filer:/one"
FOLDER = "/mnt/data-1"
SYSTEMCTL = f"""\
#!/bin/sh
case $1 in
is-enabled) [ -e "/mnt/enabled-$2" ] && echo enabled ;;
enable) touch "/mnt/enabled-$2" ;;
show)
    echo LoadState=loaded
    [ -e "/mnt/active-$2" ] && echo ActiveState=active || echo ActiveState=inactive ;;
start)
    touch "/mnt/active-$2"
    [ "${{2##*.}}" = automount ] || mount -t tmpfs -o "mode=750,$OWNER" {SOURCE} {FOLDER} ;;
esac
"""
PLAY = "- {hosts: all, gather_facts: false, roles: [b2ct.cloud.nfs_client]}\n"
MACHINE = f"""
set -e
for folder in /etc/systemd/system /usr/libexec; do mount -t tmpfs -o mode=755 own $folder; done
{keeping_checkout("mount -t tmpfs -o mode=755 own /mnt")}
"""


def run(folder: Path, script: str, owner: str = "uid=9869,gid=9869") -> str:
    """Return what a script prints, in which ``play`` runs the role."""
    (folder / "systemctl").write_text(SYSTEMCTL)
    (folder / "systemctl").chmod(0o755)
    (folder / "play.yml").write_text(PLAY)
    variables = {
        "ansible_connection": "local",
        "ansible_python_interpreter": sys.executable,
        "nfs_client_mounts": [{"source": SOURCE, "path": FOLDER, "datastore": True}],
        "__nfs_client_packages": ["coreutils"],
    }
    (folder / "variables.json").write_text(json.dumps(variables))
    program = Path(sys.executable).with_name("ansible-playbook")
    play = f'play() {{ {program} -i node1, -e @variables.json "$@" play.yml || :; }}'
    environment = {
        "OWNER": owner,
        "PATH": f"{folder}:{os.environ['PATH']}",
        "ANSIBLE_CONFIG": str(ROOT / "ansible.cfg"),
        "ANSIBLE_HOME": str(folder),
        "ANSIBLE_REMOTE_TEMP": str(folder),
        "ANSIBLE_PIPELINING": "true",
    }
    done = subprocess.run(
        ["unshare", "--mount", "sh", "-c", f"{MACHINE}{play}\n{script}"],
        cwd=folder, env=os.environ | environment, capture_output=True, text=True, check=False,
    )  # fmt: skip
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_a_folder_is_mounted_once_and_keeps_no_file_of_the_test(tmp_path: Path) -> None:
    units = "cat /etc/systemd/system/mnt-data*1.mount"
    said = run(tmp_path, f"play --check; play; play; {units}; ls -A {FOLDER}")
    assert said.count("failed=0") == 3 and said.count("changed=0") == 1, said
    assert f"What={SOURCE}\n" in said and ".b2ct-probe" not in said.partition("[Unit]")[2]


@pytest.mark.parametrize(
    ("before", "message"),
    [
        (f"mkdir -p {FOLDER}/0; touch {FOLDER}/0/disk.0", f"would hide {FOLDER}/0/disk.0"),
        (f"mkdir -p {FOLDER}/0; mount -t tmpfs big {FOLDER}/0", f"big is mounted at {FOLDER}/0"),
        (":", "it belongs to 0:0, not to oneadmin"),
    ],
)
def test_refusals(tmp_path: Path, before: str, message: str) -> None:
    said = run(tmp_path, f"{before}; play", owner="uid=0,gid=0,mode=777")
    assert "failed=1" in said and message in " ".join(said.split()), said
