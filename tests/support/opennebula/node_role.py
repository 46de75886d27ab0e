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

from tests.opennebula.node import STAND_IN
from tests.support.checkout import keeping_checkout

ROOT = Path(__file__).parents[3]
#: A service manager that keeps the state of unit files in a table, and notes what it is told. As
#: with systemd, a unit that is masked before it stops leaves its socket.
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
#: EL 9 with its virtualization host: libvirtd is there and disabled, its parts are enabled.
EL_9 = """\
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
#: Runs a command with the machine's folders in the place of the system's.
INSIDE = f"""
set -e
mount -t overlay -o lowerdir=/etc,upperdir=etc,workdir=work overlay /etc
{keeping_checkout("mount --bind run /run; mount --bind lib /var/lib; mount -t tmpfs volume /mnt")}
exec "$@"
"""


@pytest.fixture
def machine(tmp_path: Path) -> Path:
    """Return the folder of a machine with EL 9's libvirt, whose oneadmin is root."""
    for name in ("etc/libvirt", "work", "run/libvirt", "lib", "bin"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / "etc/libvirt/qemu.conf").write_text('#user = "root"\n')
    (tmp_path / "etc/passwd").write_text("root:x:0:0::/root:/bin/sh\noneadmin:x:0:0::/:/bin/sh\n")
    (tmp_path / "etc/group").write_text("root:x:0:\noneadmin:x:0:\n")
    (tmp_path / "units").write_text(EL_9)
    programs = {"systemctl": SYSTEMCTL, "virsh": STAND_IN.read_text()}
    for name, text in programs.items():
        (tmp_path / "bin" / name).write_text(text.replace("{folder}", str(tmp_path)))
        (tmp_path / "bin" / name).chmod(0o755)
    with chdir(tmp_path / "run/libvirt"):
        for name in SOCKETS:
            with socket.socket(socket.AF_UNIX) as one:
                one.bind(name)
    return tmp_path


def inside(machine: Path, *argv: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        ["unshare", "--mount", "--map-root-user", "sh", "-c", INSIDE, "sh", *argv],
        env=os.environ
        | {
            "PATH": f"{machine}/bin:{os.environ['PATH']}",
            "ANSIBLE_NOCOLOR": "1",
            "ANSIBLE_CONFIG": str(ROOT / "ansible.cfg"),
            "ANSIBLE_HOME": str(machine / "ansible"),
            "ANSIBLE_REMOTE_TEMP": str(machine / "ansible"),
            "ANSIBLE_PIPELINING": "true",
        },
        cwd=machine,
        capture_output=True,
        text=True,
        check=False,
    )


def played(machine: Path, part: str, family: str = "RedHat", **more: object) -> list[str]:
    """Run a part of the role; return what the service manager was told."""
    variables = {"ansible_connection": "local", "ansible_python_interpreter": sys.executable}
    variables |= {"part": part, "family": family, "__opennebula_node_qemu": {}, **more}
    (machine / "play.yml").write_text(PLAY)
    calls = machine / "calls"
    calls.write_text("")
    program = str(Path(sys.executable).with_name("ansible-playbook"))
    own = f"@{ROOT}/roles/opennebula_node/vars/main.yml"
    done = inside(
        machine, program, "-i", "node1,", "-e", own, "-e", json.dumps(variables), "play.yml"
    )
    assert done.returncode == 0, done.stdout + done.stderr
    return calls.read_text().splitlines()
