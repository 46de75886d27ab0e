"""Run tasks of the role ``opennebula_frontend``."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

from tests.support.ansible.fast_ansible import FAST
from tests.support.checkout import keeping_checkout
from tests.support.opennebula.front import ROOT

#: Runs a command in a sandbox where /etc/one and /var/lib/one are the test's folders, and oneadmin
#: is the calling user.
SANDBOX_SCRIPT = f"""\
set -eu
cd "$1"
shift
ip link set lo up
mount --rbind /etc real
mount -t tmpfs none /etc
ln -s "$PWD"/real/* /etc
rm -f /etc/one /etc/passwd /etc/group /etc/sudoers.d /etc/sysctl.d
ln -s "$PWD/one" "$PWD/sudoers.d" "$PWD/sysctl.d" /etc
{{ cat real/passwd; echo oneadmin:x:0:0::/var/lib/one:/bin/sh; }} >/etc/passwd
{{ cat real/group; echo oneadmin:x:0:; }} >/etc/group
{keeping_checkout("mount -t tmpfs none /var/lib")}
mkdir -p /var/lib/one
mount --bind home /var/lib/one
cd "$OLDPWD"
exec "$@"
"""
PLAY = """\
- hosts: control1
  gather_facts: false
  tasks:
    - ansible.builtin.include_role: {name: b2ct.cloud.opennebula_frontend, tasks_from: "{{ file }}"}
      loop: "{{ files }}"
      loop_control: {loop_var: file}
"""


def run_frontend_tasks(folder: Path, *files: str) -> bool:
    """Run task files of the role in a sandbox; return whether they changed anything."""
    for name in ("real", "one", "home", "sudoers.d", "sysctl.d", "bin"):
        (folder / name).mkdir(exist_ok=True)
    # Handlers restart services, which must not reach the workstation's systemd.
    (folder / "bin/systemctl").write_text("#!/bin/sh\n")
    (folder / "bin/systemctl").chmod(0o755)
    (folder / "play.yml").write_text(PLAY)
    variables = {
        "files": files,
        "ansible_connection": "local",
        "ansible_become": False,
        "ansible_python_interpreter": sys.executable,
        "ansible_facts": {"hostname": "control1"},
        "opennebula_frontend_peers": [],
        "opennebula_frontend_db_backend": "sqlite",
        "opennebula_frontend_db_password": "",
        "opennebula_frontend_password": "",
        "__opennebula_frontend_installed": {"stat": {"exists": True}},
        "__opennebula_frontend_running": [],
    }
    result = subprocess.run(
        [
            *("unshare", "--map-root-user", "--mount", "--net"),
            *("sh", "-c", SANDBOX_SCRIPT, "sh", str(folder)),
            str(Path(sys.executable).with_name("ansible-playbook")),
            *("-i", str(folder / "site.yml"), "-e", json.dumps(variables)),
            str(folder / "play.yml"),
        ],
        cwd=ROOT,
        env={
            **os.environ,
            **FAST,
            "PATH": f"{folder / 'bin'}:{os.environ['PATH']}",
            "ANSIBLE_STDOUT_CALLBACK": "ansible.builtin.default",
            "ANSIBLE_LOCAL_TEMP": str(folder / "local"),
            "ANSIBLE_REMOTE_TEMP": str(folder / "remote"),
        },
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return "changed=0" not in result.stdout
