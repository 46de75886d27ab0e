"""What the role ``opennebula_node`` does to libvirt and AppArmor, by Ansible itself."""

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

pytestmark = pytest.mark.slow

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
MODULAR = (
    "virtinterfaced.socket virtproxyd.socket virtqemud-ro.socket virtqemud.service"
    " virtqemud.socket virtstoraged.service"
)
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


def socket_of_virsh(machine: Path) -> str:
    return inside(machine, "virsh", "--readonly", "version").stderr.split("'")[1]


def test_libvirt_s_modular_daemons_give_way_to_libvirtd(machine: Path) -> None:
    (machine / "etc/sysconfig").mkdir()
    (machine / "etc/sysconfig/libvirtd").write_text('LIBVIRTD_ARGS="--timeout 120"\nOTHER=1\n')
    calls = played(machine, "libvirt")
    assert calls[:4] == [f"stop {MODULAR}", f"mask {MODULAR}", "daemon-reload", "enable libvirtd"]
    assert socket_of_virsh(machine) == "/run/libvirt/libvirt-sock-ro"
    drop_in = (machine / "etc/systemd/system/libvirtd.service.d/b2ct.conf").read_text()
    assert "\n[Service]\nEnvironment=LIBVIRTD_ARGS=\n" in drop_in
    assert (machine / "etc/sysconfig/libvirtd").read_text() == "OTHER=1\n"
    assert played(machine, "libvirt") == []


def test_libvirtd_comes_back_after_a_package_has_masked_it(machine: Path) -> None:
    (machine / "units").write_text(
        EL_9.replace("libvirtd.service disabled", "libvirtd.service masked")
    )
    assert played(machine, "libvirt")[3:6] == [
        f"{verb} libvirtd" for verb in ("unmask", "enable", "start")
    ]


def test_sockets_of_daemons_that_were_masked_while_they_ran_are_removed(machine: Path) -> None:
    inside(machine, "systemctl", "mask", "--now", *MODULAR.split())
    assert socket_of_virsh(machine) == "/run/libvirt/virtqemud-sock-ro"
    assert not [call for call in played(machine, "libvirt") if "virtqemud" in call]
    assert socket_of_virsh(machine) == "/run/libvirt/libvirt-sock-ro"
    # Running machines write their logs through virtlogd.
    assert {path.name for path in (machine / "run/libvirt").iterdir()} == set(SOCKETS[2:])


def test_apparmor_allows_the_datastores_and_keeps_the_admin_s_rules(machine: Path) -> None:
    file = machine / "etc/apparmor.d/local/abstractions/libvirt-qemu"
    file.parent.mkdir(parents=True)
    file.write_text("/dev/sev rw,\n")
    folders = ["/var/lib/one/datastores", "/var/lib/big"]
    played(machine, "datastores", "Debian", opennebula_node_datastore_folders=folders)
    rules = [line for line in file.read_text().splitlines() if not line.startswith("#")]
    assert rules == ["/dev/sev rw,", '"/var/lib/one/datastores/**" rwk,', '"/var/lib/big/**" rwk,']
    assert (machine / "lib/one/datastores").is_dir()


def test_the_datastores_are_linked_to_their_volume_for_apparmor_too(machine: Path) -> None:
    played(machine, "datastores", "Debian", opennebula_node_datastore_volume="/mnt")
    assert (machine / "lib/one/datastores").readlink() == Path("/mnt/datastores")
    rules = (machine / "etc/apparmor.d/local/abstractions/libvirt-qemu").read_text()
    assert '"/mnt/datastores/**" rwk,' in rules


def test_apparmor_can_be_switched_off_for_backups_and_on_again(machine: Path) -> None:
    (machine / "units").write_text("libvirtd.service enabled enabled\n")
    file = machine / "etc/libvirt/qemu.conf"
    before = file.read_text()
    played(machine, "libvirt", "Debian", opennebula_node_apparmor=False)
    assert '\nsecurity_driver = "none"' in file.read_text()
    assert played(machine, "libvirt", "Debian") == ["restart libvirtd"]
    assert file.read_text() == before


def test_a_front_end_s_masks_end_after_an_installation_that_has_failed(machine: Path) -> None:
    front = {
        "role": "opennebula_frontend",
        "opennebula_frontend_version": "7.4",
        "ansible_facts": {"pkg_mgr": "apt"},
        "ansible_package_use": "ansible.builtin.fail",
    }
    query = machine / "bin/dpkg-query"
    query.write_text("#!/bin/sh\nexit 1\n")
    query.chmod(0o755)
    with pytest.raises(AssertionError, match="Install OpenNebula's packages"):
        played(machine, "packages", "main", **front)
    (masked,) = (machine / "calls").read_text().splitlines()
    assert masked.startswith("mask --runtime opennebula opennebula-hem ")
    (machine / "etc/one").mkdir()
    (machine / "etc/one/oned.conf").touch()
    query.write_text("#!/bin/sh\necho install ok installed\n")
    assert played(machine, "packages", "main", **front) == [f"un{masked}"]
    assert played(machine, "packages", "main", **front) == [], "later masks are the admin's"
