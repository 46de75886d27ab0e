"""A test double of the Debian installer that runs the script of a preseed file."""

from __future__ import annotations

import hashlib
import os

from b2ct.model import RELEASES, ReleaseId
from b2ct.render import render_site
from tests.support.installers.preseed import RootOnlyHashes, debian_site, embedded_script

MIB = 1 << 20
#: Programs that are replaced by stubs, because the real programs must not run.
STUBS = (
    *("arping", "blockdev", "chroot", "hostname", "ip", "modprobe", "poweroff", "pvs", "reboot"),
    *("udevadm", "udhcpc", "vconfig", "vgchange", "wget"),
)

#: A fake ``pvs`` that reports on a disk with the metadata of real_pv().
_FAKE_PVS = """\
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


def render_preseed(**changes):
    """Render the whole-site preseed of the Debian 13 test site, with changed settings."""
    site = debian_site(ReleaseId.DEBIAN_13, install__ask_timeout=60, **changes)
    return render_site(site, RELEASES[ReleaseId.DEBIAN_13], RootOnlyHashes())


class FakeDebianInstaller:
    """The Debian installer's files and programs on a fake server."""

    def __init__(self, server, rendered, shell):
        """Put the rendered preseed, the installer's folders and stub programs on the server.

        The stubs save the debconf answers in the file ``given``, and the script sent to chroot in
        ``inside``. wget always fails with a network error.
        """
        self.server = server
        self.shell = shell
        self.rendered = rendered
        server.installer = "debian"
        self.script = embedded_script(rendered.text)
        server.write("preseed.cfg", rendered.text)
        for path in ("var/lib/dpkg/info", "usr/lib/finish-install.d", "etc", "proc/net/vlan"):
            (server.root / path).mkdir(parents=True, exist_ok=True)
        server.write("proc/net/vlan/config", "")
        server.write("sys/class/net/lo/address", "00:00:00:00:00:00\n")
        for name in STUBS:
            server.program(name, "exit 0")
        server.program("pvs", _FAKE_PVS)
        server.program(
            "debconf-set-selections", f'cp "$1" "{server.root}/given"; echo asked >&3; cat'
        )
        server.program("wget", "exit 4")
        server.program("chroot", f'cat >"{server.root}/inside"')

    def start(self, step):
        """Start a step of the preseed's script in the background."""
        return self.server.start(f"set -- {step}\n{self.script}", self.shell)

    def run_step(self, step):
        """Run a step of the preseed's script, and assert that it succeeds."""
        self.start(step)
        assert self.server.finish() == 0, self.server.log()

    def debconf_selections(self):
        """Return the answers that the script passed to debconf-set-selections, or None.

        The stub of that program saves them in the file ``given``; None means that it was never run.
        """
        path = self.server.root / "given"
        return path.read_text() if path.exists() else None


def set_up_node1(server):
    """Give a fake server the NICs of the example site's node1, and the USB key."""
    server.nic("eno1", "52:54:00:20:01:11")
    server.nic("ens1f0", "aa:00:00:00:00:01", link=False)
    server.nic("ens1f1", "aa:00:00:00:00:02", link=False)
    server.key()


def read_device(path, offset, size):
    """Return bytes of a device; a negative ``offset`` counts from the end."""
    with path.open("rb") as device:
        device.seek(offset, os.SEEK_SET if offset >= 0 else os.SEEK_END)
        return device.read(size)


def disk_ends_digest(path):
    """Return the SHA-256 of the first and last 8 MiB of a disk."""
    return hashlib.sha256(
        read_device(path, 0, 8 * MIB) + read_device(path, -8 * MIB, 8 * MIB)
    ).hexdigest()
