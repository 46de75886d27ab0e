"""A machine made of files: sysfs, devices, kernel command line and consoles for %pre.

The script under test is the one of the rendered kickstart, unchanged; it runs under a real
shell with its questions on a real pseudo-terminal, and finds the programs that the installer of
its release has. Only what the machine itself is, and the programs that would touch a network, are
made up.
"""

from __future__ import annotations

import gzip
import json
import os
import shutil
import subprocess
import termios
import tty
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from pexpect import fdpexpect

from b2ct.render.el.parse import parse
from b2ct.render.rendered import Rendered
from tests.support.installers.programs import make_programs
from tests.support.waiting import FAR_S

DATA = Path(__file__).parents[2] / "data"
GIB = 1 << 30
#: Shells of the installers. The others find what bash forgives.
SHELLS = ("bash", "dash", "busybox")
#: A FAT volume is a folder below volumes/, which appears at the mount point.
_MOUNT = """\
case "$*" in *remount*) exit 0 ;; esac
while [ $# -gt 2 ]; do shift; done
volume={root}/volumes/${{1##*/}}
[ -d "$volume" ] && rmdir "$2" && ln -s "$volume" "$2"
"""
#: bash calls this function for a program that is not there, whatever becomes of the error message.
_NOTE_MISSING = '() { echo "$1" >>"$B2CT_ROOT/missing"; return 127; }'


def real_pv() -> bytes:
    """The first MiB of a physical volume that lvm2 itself made: group b2ct of site example."""
    return gzip.decompress((DATA / "lvm" / "pv-first-mib.gz").read_bytes())


def script(rendered: Rendered, section: str, index: int = 0) -> str:
    """The body of a section of a kickstart."""
    parsed = parse(rendered.path, rendered.text, rendered.release.major)
    found = [part for part in parsed.sections if part.header.startswith(section)]
    return "\n".join(found[index].body) + "\n"


@dataclass
class Console:
    """A pseudo-terminal: ``device`` is what the script sees, ``expect`` the human's side."""

    name: str
    master: int
    slave: int
    expect: fdpexpect.fdspawn

    def close(self) -> None:
        os.close(self.slave)
        self.expect.close()


@dataclass
class Machine:
    """The root folder of a fake machine, filled in step by step.

    ``installer`` is one of installer-programs.yml: the script finds the programs that it has.
    """

    root: Path
    installer: str = "el9"
    consoles: dict[str, Console] = field(default_factory=dict)
    process: subprocess.Popen | None = None

    def __post_init__(self) -> None:
        for folder in ("proc", "dev/disk", "sys/block", "sys/class/net", "sys/class/dmi/id",
                       "run/install", "tmp", "bin"):  # fmt: skip
            (self.root / folder).mkdir(parents=True, exist_ok=True)
        (self.root / "proc/mounts").write_text("proc /proc proc rw 0 0\n")
        self.cmdline("inst.stage2=hd:LABEL=B2CT-EXAMPL quiet")
        self.dmi("PE", "R640", "UNKNOWN01")
        self.program("ip", "exit 0")
        self.program("sync", "exit 0")
        self.program("mount", _MOUNT.format(root=self.root))
        self.program("umount", 'for place; do :; done; rm "$place" && mkdir "$place"')

    def write(self, path: str, text: str) -> None:
        target = self.root / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)

    def cmdline(self, text: str) -> None:
        self.write("proc/cmdline", text + "\n")

    def dmi(self, vendor: str, product: str, serial: str) -> None:
        for name, value in (("sys_vendor", vendor), ("product_name", product),
                            ("product_serial", serial)):  # fmt: skip
            self.write(f"sys/class/dmi/id/{name}", value + "\n")

    def program(self, name: str, body: str) -> Path:
        """A program that the script finds first in PATH; it notes how it was called."""
        path = self.root / "bin" / name
        path.write_text(f'#!/bin/sh\necho "{name} $*" >>"{self.root}/calls"\n{body}\n')
        path.chmod(0o755)
        return path

    def calls(self) -> str:
        path = self.root / "calls"
        return path.read_text() if path.exists() else ""

    def card(self, name: str, mac: str, *, link: bool = True) -> None:
        base = f"sys/class/net/{name}"
        (self.root / base / "device").mkdir(parents=True)
        self.write(f"{base}/address", mac.upper() + "\n")
        self.write(f"{base}/carrier", "1\n" if link else "0\n")

    def disk(
        self,
        name: str,
        gib: float,
        *,
        model: str = "MODEL X",
        serial: str = "",
        rotational: bool = False,
        bus: str = "pci0000:00/0000:00:1f.2/ata1/host0",
        removable: bool = False,
        read_only: bool = False,
        by_id: str = "",
        by_path: str = "",
        content: bytes = b"",
        attributes: dict[str, str] | None = None,
    ) -> None:
        """A disk of ``gib`` GiB. Its bytes are a sparse file: blank but for ``content``.

        ``attributes`` are further files of its folder in sysfs.
        """
        size = int(gib * GIB)
        real = self.root / "sys/devices" / bus / "block" / name
        real.mkdir(parents=True)
        (self.root / "sys/block" / name).symlink_to(os.path.relpath(real, self.root / "sys/block"))
        number = len(list((self.root / "sys/block").iterdir()))
        for path, value in (
            ("size", size // 512),
            ("ro", int(read_only)),
            ("removable", int(removable)),
            ("dev", f"8:{number}"),
            ("queue/rotational", int(rotational)),
            ("device/model", f"{model}   "),
            *(attributes or {}).items(),
        ):
            (real / path).parent.mkdir(parents=True, exist_ok=True)
            (real / path).write_text(f"{value}\n")
        if serial:
            self.write(f"run/udev/data/b8:{number}", f"E:ID_SERIAL_SHORT={serial}\n")
        self._device(name, size, content)
        for folder, link in (("by-id", by_id), ("by-path", by_path)):
            if link:
                self.link(folder, link, name)

    def partition(
        self, disk: str, number: int, mib: int, *, label: str = "", content: bytes = b""
    ) -> None:
        name = f"{disk}p{number}" if disk[-1].isdigit() else f"{disk}{number}"
        base = self.root / "sys/block" / disk / name
        base.mkdir()
        (base / "partition").write_text(f"{number}\n")
        (base / "size").write_text(f"{mib * 2048}\n")
        self._device(name, mib << 20, content)
        if label:
            self.link("by-label", label, name)

    def link(self, folder: str, name: str, device: str) -> None:
        path = self.root / "dev/disk" / folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.symlink_to(f"../../{device}")

    def last_years_disk(self, name: str = "sdb", **how: Any) -> None:
        """A disk of another server with a volume group of the name that b2ct gives."""
        self.disk(name, 365, model="OLD", serial="LASTYEAR", **how)
        self.partition(name, 1, 1024)
        self.partition(name, 2, 300000, content=real_pv())

    def two_paths(
        self,
        *paths: str,
        gib: float = 447,
        number: int = 0,
        volumes: Sequence[bytes] = (),
        **how: Any,
    ) -> None:
        """A disk on several paths with the device that multipathd makes of them, dm-``number``.

        The device is called mpatha, mpathb and so on. ``volumes`` are the contents of partitions:
        multipath takes them off the paths and makes devices of its own. udev's link by-id leads to
        the joined device, but that of an NVMe disk to one of its paths. ``how`` describes the disk.
        """
        unique = f"5000c500a1b2c3d{number}"
        if paths[0].startswith("nvme"):
            wwid = f"eui.{unique}"
            said = {"wwid": f"eui.{unique}", "device/transport": "pcie"}
            link = (f"nvme-{wwid}", paths[-1])
        else:
            wwid = f"3{unique}"
            said = {"device/wwid": f"naa.{unique}"}
            link = (f"wwn-0x{unique}", f"dm-{number}")
        for path in paths:
            self.disk(path, gib, attributes=said, **how)
        name = f"mpath{chr(ord('a') + number)}"
        self._mapped(f"dm-{number}", name, f"mpath-{wwid}", paths)
        (self.root / "dev/mapper").mkdir(exist_ok=True)
        for node in (f"dm-{number}", f"mapper/{name}"):
            (self.root / "dev" / node).hardlink_to(self.root / "dev" / paths[0])
        self.link("by-id", *link)
        for index, content in enumerate(volumes, 1):
            part = f"dm-{10 * (number + 1) + index}"
            self._mapped(part, f"{name}{index}", f"part{index}-mpath-{wwid}", [f"dm-{number}"])
            self._device(part, 200 * GIB, content)

    def two_controllers(self, **how: Any) -> None:
        """An NVMe disk, nvme0n1, on two controllers that the kernel itself joins.

        It shows each path as a further disk, which is hidden: nobody can open it.
        """
        wwid = "eui.5000c500a1b2c3d0"
        two = {f"device/nvme{number}/transport": "pcie" for number in (0, 1)}
        subsystem = "virtual/nvme-subsystem/nvme-subsys0"
        self.disk("nvme0n1", 447, bus=subsystem, attributes={"wwid": wwid, **two}, **how)
        self.link("by-id", f"nvme-{wwid}", "nvme0n1")
        for number in (0, 1):
            path = f"nvme0c{number}n1"
            for name, value in (("hidden", 1), ("size", 447 * GIB // 512), ("wwid", wwid)):
                self.write(f"sys/block/{path}/{name}", f"{value}\n")

    def _mapped(self, device: str, name: str, uuid: str, below: Sequence[str]) -> None:
        """A device of the device mapper on the devices ``below``."""
        self.write(f"sys/block/{device}/dm/name", f"{name}\n")
        self.write(f"sys/block/{device}/dm/uuid", f"{uuid}\n")
        self.write(f"sys/block/{device}/size", f"{200 * GIB // 512}\n")
        for lower in below:
            for link, target in (
                (f"{device}/slaves/{lower}", lower),
                (f"{lower}/holders/{device}", device),
            ):
                path = self.root / "sys/block" / link
                path.parent.mkdir(exist_ok=True)
                path.symlink_to(self.root / "sys/block" / target)

    def key(self, label: str = "B2CT-EXAMPL", name: str = "sdz") -> None:
        """The install key itself."""
        self.disk(name, 8, model="Flash Voyager", serial="KEY1", bus="pci0/usb1/1-1/host9")
        self.partition(name, 1, 8000, label=label)
        (self.root / "volumes" / f"{name}1").mkdir(parents=True)

    def records(self, name: str = "sdz") -> dict[str, Any]:
        """Return the records on the key, by file name."""
        folder = self.root / "volumes" / f"{name}1/b2ct/servers"
        return {path.name: json.loads(path.read_text()) for path in folder.glob("*.json")}

    def _device(self, name: str, size: int, content: bytes) -> None:
        with (self.root / "dev" / name).open("wb") as device:
            device.truncate(size)
            device.write(content)

    def console(self, name: str) -> Console:
        master, slave = os.openpty()
        tty.setraw(master)
        # As on a real console a read gets one line at most: bash keeps what is more for the next
        # `read`, from whatever file.
        modes = termios.tcgetattr(master)
        modes[3] |= termios.ICANON
        termios.tcsetattr(master, termios.TCSANOW, modes)
        (self.root / "dev" / name).symlink_to(os.ttyname(slave))
        made = Console(
            name, master, slave, fdpexpect.fdspawn(master, timeout=FAR_S, encoding="utf-8")
        )
        made.expect.logfile_read = (self.root / f"{name}.seen").open("w")
        self.consoles[name] = made
        return made

    def start(
        self, text: str, shell: str = "bash", *, without: tuple[str, ...] = (), **environment: str
    ) -> subprocess.Popen:
        """Run ``text`` under ``shell`` as Anaconda does: its output goes to a log.

        ``without`` are programs of the installer that the script shall not find.
        busybox has its own.
        """
        path = self.root / "script"
        if shell == "busybox":
            # It takes its own applets before programs of PATH: only functions come first.
            names = (
                stub.name for stub in (self.root / "bin").iterdir() if stub.name.isidentifier()
            )
            text = (
                "".join(f'{name}() {{ "{self.root}/bin/{name}" "$@"; }}\n' for name in names) + text
            )
        path.write_text(text)
        programs = make_programs(self.root, self.installer, without)
        command = [shutil.which(shell), *(["sh"] if shell == "busybox" else [])]
        with (self.root / "log").open("w") as log:
            self.process = subprocess.Popen(
                [*command, str(path)],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
                env={
                    "PATH": f"{self.root}/bin:{programs}",
                    "B2CT_ROOT": str(self.root),
                    "BASH_FUNC_command_not_found_handle%%": _NOTE_MISSING,
                    **environment,
                },
            )
        return self.process

    def missing(self) -> list[str]:
        """Return the programs that the script has called in vain."""
        path = self.root / "missing"
        return sorted(set(path.read_text().split())) if path.exists() else []

    def finish(self, timeout: float = FAR_S) -> int:
        """Wait for the script; give its exit code."""
        assert self.process is not None
        return self.process.wait(timeout)

    def log(self) -> str:
        return (self.root / "log").read_text()

    def written(self, name: str) -> str:
        return (self.root / "tmp/b2ct" / name).read_text()

    def close(self) -> None:
        if self.process is not None and self.process.poll() is None:
            os.killpg(self.process.pid, 9)
            self.process.wait()
        for console in self.consoles.values():
            console.expect.logfile_read.close()
            console.close()
