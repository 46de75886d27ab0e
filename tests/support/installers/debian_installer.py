"""A double of Debian's installer that runs a preseed file's script."""

from __future__ import annotations

import hashlib
import os

from b2ct.model import RELEASES, ReleaseId
from b2ct.render import render_site
from tests.support.installers.preseed import OneHash, debian_site, script_of

MIB = 1 << 20
#: Programs that must not be the real ones.
STUBS = (
    *("arping", "blockdev", "chroot", "hostname", "ip", "modprobe", "poweroff", "pvs", "reboot"),
    *("udevadm", "udhcpc", "vconfig", "vgchange", "wget"),
)

#: What pvs tells of a disk with the metadata of real_pv().
_PVS = """\
for device; do :; done
case "$*" in
*vg_uuid*) pattern='[A-Za-z0-9]\\{6\\}-[A-Za-z0-9-]\\{31\\}' ;;
*vg_tags*) pattern='b2ct-[a-z]*-[a-z]*' ;;
*) pattern='[a-z0-9]* {' ;;
esac
head -c 1048576 "$device" | grep -aom1 "$pattern" | sed '1s/^/  /; s/ {//; 1q'
"""

REPOSITORIES = [
    {"name": "own", "url": "https://own.example.org", "gpg_key": "https://own.example.org/k"}
]


def made(**changes):
    site = debian_site(ReleaseId.DEBIAN_13, install__ask_timeout=60, **changes)
    return render_site(site, RELEASES[ReleaseId.DEBIAN_13], OneHash())


class Installer:
    """What Debian's installer has, on a fake machine."""

    def __init__(self, machine, rendered, shell):
        self.machine = machine
        self.shell = shell
        self.rendered = rendered
        machine.installer = "debian"
        self.script = script_of(rendered.text)
        machine.write("preseed.cfg", rendered.text)
        for path in ("var/lib/dpkg/info", "usr/lib/finish-install.d", "etc", "proc/net/vlan"):
            (machine.root / path).mkdir(parents=True, exist_ok=True)
        machine.write("proc/net/vlan/config", "")
        machine.write("sys/class/net/lo/address", "00:00:00:00:00:00\n")
        for name in STUBS:
            machine.program(name, "exit 0")
        machine.program("pvs", _PVS)
        machine.program(
            "debconf-set-selections", f'cp "$1" "{machine.root}/given"; echo asked >&3; cat'
        )
        machine.program("wget", "exit 4")
        machine.program("chroot", f'cat >"{machine.root}/inside"')

    def start(self, act):
        return self.machine.start(f"set -- {act}\n{self.script}", self.shell)

    def act(self, name):
        self.start(name)
        assert self.machine.finish() == 0, self.machine.log()

    def given(self):
        path = self.machine.root / "given"
        return path.read_text() if path.exists() else None


def node1(machine):
    machine.nic("eno1", "52:54:00:20:01:11")
    machine.nic("ens1f0", "aa:00:00:00:00:01", link=False)
    machine.nic("ens1f1", "aa:00:00:00:00:02", link=False)
    machine.key()


def part(path, offset, size):
    """Bytes of a device, counted from its end if ``offset`` is negative."""
    with path.open("rb") as device:
        device.seek(offset, os.SEEK_SET if offset >= 0 else os.SEEK_END)
        return device.read(size)


def digest(path):
    return hashlib.sha256(part(path, 0, 8 * MIB) + part(path, -8 * MIB, 8 * MIB)).hexdigest()
