"""Run tasks of the role ``opennebula_node``."""

from __future__ import annotations

import json
import os
import socket
import subprocess
import sys
from contextlib import chdir
from pathlib import Path

import pytest

from tests.opennebula.node import MOCK_LIBVIRT
from tests.support.checkout import keeping_checkout

ROOT = Path(__file__).parents[3]
#: A fake systemctl that keeps the unit file states in a table and logs its commands. As with
#: systemd, a unit that is masked before it is stopped leaves its socket behind.
SYSTEMCTL = """\
#!/bin/sh
cd {folder}
case $1 in
    list-unit-files) cat units ;;
    is-enabled)
        state=$(awk -v unit="$2.service" '$1 == unit { print $2 }' units)
        echo "$state"
        [ "$state" = enabled ] ;;
    show) echo LoadState=loaded; echo ActiveState=$(cat active 2>/dev/null || echo inactive) ;;
    *)
        echo "$*" >>calls
        case $1 in
            stop) grep -q '^virtqemud.socket masked' units || rm -f run/libvirt/virtqemud-sock* ;;
            mask) shift; for unit; do sed -i "s/^$unit .*/$unit masked enabled/" units; done ;;
            unmask) sed -i "s/^$2.service masked/$2.service disabled/" units ;;
            enable) ! grep -q "^$2.service masked" units &&
                sed -i "s/^$2.service .*/$2.service enabled disabled/" units ;;
            start) echo active >active ;;
        esac ;;
esac
"""
PLAY = """
- hosts: node1
  gather_facts: false
  tasks:
    - ansible.builtin.include_role:
        name: b2ct.cloud.{{ role | default('opennebula_node') }}
        tasks_from: "{{ part }}.yml"
        vars_from: "{{ family }}.yml"
"""
#: The units of an EL 9 virtualization host: libvirtd is disabled, and the modular daemons are
#: enabled.
EL_9_UNITS = """\
virtinterfaced.socket enabled enabled
virtlogd.socket enabled enabled
virtproxyd.socket enabled enabled
virtqemud-ro.socket enabled enabled
virtqemud.service enabled enabled
virtqemud.socket enabled enabled
virtstoraged.service disabled disabled
libvirtd.service disabled disabled
"""

SOCKETS = ("virtqemud-sock", "virtqemud-sock-ro", "virtlogd-sock", "virtlockd-admin-sock")
#: Runs a command with the fake node's folders mounted over those of the system.
SANDBOX_SCRIPT = f"""
set -e
mount -t overlay -o lowerdir=/etc,upperdir=etc,workdir=work overlay /etc
{keeping_checkout("mount --bind run /run; mount --bind lib /var/lib; mount -t tmpfs volume /mnt")}
exec "$@"
"""


@pytest.fixture
def node_folder(tmp_path: Path) -> Path:
    """Return the folder of a fake node with EL 9's libvirt, on which oneadmin is root."""
    for name in ("etc/libvirt", "work", "run/libvirt", "lib", "bin"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "etc/libvirt/qemu.conf").write_text('#user = "root"\n')
    (tmp_path / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\noneadmin:x:0:0::/:/bin/sh\n")
    (tmp_path / "etc/group").write_text("root:x:0:\noneadmin:x:0:\n")
    (tmp_path / "units").write_text(EL_9_UNITS)
    programs = {"systemctl": SYSTEMCTL, "virsh": MOCK_LIBVIRT.read_text()}
    for name, text in programs.items():
        (tmp_path / "bin" / name).write_text(text.replace("{folder}", str(tmp_path)))
        (tmp_path / "bin" / name).chmod(0o755)
    with chdir(tmp_path / "run/libvirt"):
        for name in SOCKETS:
            with socket.socket(socket.AF_UNIX) as sock:
                sock.bind(name)
    return tmp_path


def run_in_sandbox(node_root: Path, *argv: str) -> subprocess.CompletedProcess[str]:
    """Run a command in a mount namespace where the fake node's folders replace the system's."""
    return subprocess.run(
        ["unshare", "--mount", "--map-root-user", "sh", "-c", SANDBOX_SCRIPT, "sh", *argv],
        env=os.environ
        | {
            "PATH": f"{node_root}/bin:{os.environ['PATH']}",
            "ANSIBLE_NOCOLOR": "1",
            "ANSIBLE_CONFIG": str(ROOT / "ansible.cfg"),
            "ANSIBLE_HOME": str(node_root / "ansible"),
            "ANSIBLE_REMOTE_TEMP": str(node_root / "ansible"),
            "ANSIBLE_PIPELINING": "true",
        },
        cwd=node_root,
        capture_output=True,
        text=True,
        check=False,
    )


def run_node_tasks(
    node_root: Path, task_file: str, family: str = "RedHat", **extra_variables: object
) -> list[str]:
    """Run a task file of the role on the fake node; return the systemctl commands issued."""
    variables = {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}
    variables |= {
        "part": task_file,
        "family": family,
        "__opennebula_node_qemu": {},
        **extra_variables,
    }
    (node_root / "play.yml").write_text(PLAY)
    calls = node_root / "calls"
    calls.write_text("")
    program = str(Path(sys.executable).with_name("ansible-playbook"))
    role_vars = f"@{ROOT}/roles/opennebula_node/vars/main.yml"
    result = run_in_sandbox(
        node_root, program, "-i", "node1,", "-e", role_vars, "-e", json.dumps(variables), "play.yml"
    )
    assert result.returncode == 0, result.stdout + result.stderr
    return calls.read_text().splitlines()
