"""A fake server made of files: sysfs, devices, kernel command line and consoles for %pre.

The script under test comes unchanged from the rendered kickstart. It runs in a real shell, prompts
on a real pseudo-terminal, and finds the programs that its release's installer has. Only the
hardware, and the programs that would touch a network, are faked.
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
from tests.support.waiting import LONG_TIMEOUT_S

DATA = Path(__file__).parents[2] / "data"
GIB = 1 << 30
#: The shells to test with. The installers use bash; the others catch what bash tolerates.
SHELLS = ("bash", "dash", "busybox")
#: A FAT volume is a folder below volumes/, which appears at the mount point.
_FAKE_MOUNT = """\
case "$*" in *remount*) exit 0 ;; esac
while [ $# -gt 2 ]; do shift; done
volume={root}/volumes/${{1##*/}}
[ -d "$volume" ] && rmdir "$2" && ln -s "$volume" "$2"
"""
#: bash calls this function for a missing program, even if the script discards the error message.
_RECORD_MISSING_PROGRAM = '() { echo "$1" >>"$B2CT_ROOT/missing"; return 127; }'


def real_pv() -> bytes:
    """Return the first MiB of a real lvm2 physical volume: group b2ct of the site example."""
    return gzip.decompress((DATA / "lvm" / "pv-first-mib.gz").read_bytes())


def script(rendered: Rendered, section: str, index: int = 0) -> str:
    """Return the body of a section of a rendered kickstart, such as its %pre script."""
    parsed = parse(rendered.path, rendered.text, rendered.release.major)
    sections = [part for part in parsed.sections if part.header.startswith(section)]
    return "\n".join(sections[index].body) + "\n"


@dataclass
class Console:
    """A pseudo-terminal: the script uses ``slave``, and the test plays the user via ``expect``."""

    name: str
    master: int
    slave: int
    expect: fdpexpect.fdspawn

    def close(self) -> None:
        os.close(self.slave)
        self.expect.close()


@dataclass
class FakeServer:
    """The root folder of a fake server, to which a test adds hardware step by step.

    ``installer`` is an entry of installer-programs.yml, and selects the programs that the script
    finds.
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
        self.program("mount", _FAKE_MOUNT.format(root=self.root))
        self.program("umount", 'for place; do :; done; rm "$place" && mkdir "$place"')

    def write(self, path: str, text: str) -> None:
        target = self.root / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(text)

    def cmdline(self, text: str) -> None:
        """Set the kernel command line."""
        self.write("proc/cmdline", text + "\n")

    def dmi(self, vendor: str, product: str, serial: str) -> None:
        """Set the server's DMI vendor, product name and serial number."""
        for name, value in (("sys_vendor", vendor), ("product_name", product),
                            ("product_serial", serial)):  # fmt: skip
            self.write(f"sys/class/dmi/id/{name}", value + "\n")

    def program(self, name: str, body: str) -> Path:
        """Install a fake program that comes first in PATH and records its arguments."""
        path = self.root / "bin" / name
        path.write_text(f'#!/bin/sh\necho "{name} $*" >>"{self.root}/calls"\n{body}\n')
        path.chmod(0o755)
        return path

    def calls(self) -> str:
        """Return the recorded calls of the fake programs, one on each line."""
        path = self.root / "calls"
        return path.read_text() if path.exists() else ""

    def nic(self, name: str, mac: str, *, link: bool = True) -> None:
        """Add a NIC to sysfs, with or without carrier."""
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
        """Add a disk of ``gib`` GiB, backed by a sparse file that is blank except for ``content``.

        ``attributes`` are additional files in its sysfs folder.
        """
        size = int(gib * GIB)
        sysfs_folder = self.root / "sys/devices" / bus / "block" / name
        sysfs_folder.mkdir(parents=True)
        (self.root / "sys/block" / name).symlink_to(
            os.path.relpath(sysfs_folder, self.root / "sys/block")
        )
        minor = len(list((self.root / "sys/block").iterdir()))
        for path, value in (
            ("size", size // 512),
            ("ro", int(read_only)),
            ("removable", int(removable)),
            ("dev", f"8:{minor}"),
            ("queue/rotational", int(rotational)),
            ("device/model", f"{model}   "),
            *(attributes or {}).items(),
        ):
            (sysfs_folder / path).parent.mkdir(parents=True, exist_ok=True)
            (sysfs_folder / path).write_text(f"{value}\n")
        if serial:
            self.write(f"run/udev/data/b8:{minor}", f"E:ID_SERIAL_SHORT={serial}\n")
        self._create_device_file(name, size, content)
        for folder, link in (("by-id", by_id), ("by-path", by_path)):
            if link:
                self.link(folder, link, name)

    def partition(
        self, disk: str, number: int, mib: int, *, label: str = "", content: bytes = b""
    ) -> None:
        """Add a partition of ``mib`` MiB to a disk, optionally with a file system label."""
        name = f"{disk}p{number}" if disk[-1].isdigit() else f"{disk}{number}"
        base = self.root / "sys/block" / disk / name
        base.mkdir()
        (base / "partition").write_text(f"{number}\n")
        (base / "size").write_text(f"{mib * 2048}\n")
        self._create_device_file(name, mib << 20, content)
        if label:
            self.link("by-label", label, name)

    def link(self, folder: str, name: str, device: str) -> None:
        """Create the symlink /dev/disk/FOLDER/NAME to a device."""
        path = self.root / "dev/disk" / folder / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.symlink_to(f"../../{device}")

    def disk_of_other_server(self, name: str = "sdb", **disk_options: Any) -> None:
        """Add a used disk from another server, whose volume group has the name that b2ct uses."""
        self.disk(name, 365, model="OLD", serial="LASTYEAR", **disk_options)
        self.partition(name, 1, 1024)
        self.partition(name, 2, 300000, content=real_pv())

    def multipath_disk(
        self,
        *paths: str,
        gib: float = 447,
        number: int = 0,
        volumes: Sequence[bytes] = (),
        **disk_options: Any,
    ) -> None:
        """Add a disk with several paths, and its multipath device dm-``number``.

        The device is named mpatha, mpathb and so on. ``volumes`` are the contents of partitions:
        multipath removes them from the paths and creates its own devices for them. udev's by-id
        link points to the multipath device, but for an NVMe disk to one of its paths.
        ``disk_options`` are passed to ``disk``.
        """
        id_digits = f"5000c500a1b2c3d{number}"
        if paths[0].startswith("nvme"):
            wwid = f"eui.{id_digits}"
            attributes = {"wwid": f"eui.{id_digits}", "device/transport": "pcie"}
            link = (f"nvme-{wwid}", paths[-1])
        else:
            wwid = f"3{id_digits}"
            attributes = {"device/wwid": f"naa.{id_digits}"}
            link = (f"wwn-0x{id_digits}", f"dm-{number}")
        for path in paths:
            self.disk(path, gib, attributes=attributes, **disk_options)
        name = f"mpath{chr(ord('a') + number)}"
        self._add_dm_device(f"dm-{number}", name, f"mpath-{wwid}", paths)
        (self.root / "dev/mapper").mkdir(exist_ok=True)
        for device_node in (f"dm-{number}", f"mapper/{name}"):
            (self.root / "dev" / device_node).hardlink_to(self.root / "dev" / paths[0])
        self.link("by-id", *link)
        for index, content in enumerate(volumes, 1):
            partition_device = f"dm-{10 * (number + 1) + index}"
            self._add_dm_device(
                partition_device, f"{name}{index}", f"part{index}-mpath-{wwid}", [f"dm-{number}"]
            )
            self._create_device_file(partition_device, 200 * GIB, content)

    def dual_controller_nvme(self, **disk_options: Any) -> None:
        """Add an NVMe disk, nvme0n1, on two controllers that the kernel's native multipath joins.

        The kernel shows each path as an additional, hidden disk that cannot be opened.
        """
        wwid = "eui.5000c500a1b2c3d0"
        controller_attributes = {
            f"device/nvme{controller}/transport": "pcie" for controller in (0, 1)
        }
        subsystem = "virtual/nvme-subsystem/nvme-subsys0"
        self.disk(
            "nvme0n1",
            447,
            bus=subsystem,
            attributes={"wwid": wwid, **controller_attributes},
            **disk_options,
        )
        self.link("by-id", f"nvme-{wwid}", "nvme0n1")
        for controller in (0, 1):
            path = f"nvme0c{controller}n1"
            for name, value in (("hidden", 1), ("size", 447 * GIB // 512), ("wwid", wwid)):
                self.write(f"sys/block/{path}/{name}", f"{value}\n")

    def _add_dm_device(self, device: str, name: str, uuid: str, below: Sequence[str]) -> None:
        """Add a device-mapper device on top of the devices in ``below``."""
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
        """Add the USB key that the installer has booted from."""
        self.disk(name, 8, model="Flash Voyager", serial="KEY1", bus="pci0/usb1/1-1/host9")
        self.partition(name, 1, 8000, label=label)
        (self.root / "volumes" / f"{name}1").mkdir(parents=True)

    def records(self, name: str = "sdz") -> dict[str, Any]:
        """Return the server records that the script wrote to the USB key, by file name."""
        folder = self.root / "volumes" / f"{name}1/b2ct/servers"
        return {path.name: json.loads(path.read_text()) for path in folder.glob("*.json")}

    def _create_device_file(self, name: str, size: int, content: bytes) -> None:
        with (self.root / "dev" / name).open("wb") as device:
            device.truncate(size)
            device.write(content)

    def console(self, name: str) -> Console:
        """Add a pseudo-terminal as /dev/NAME, and log what it displays to NAME.seen."""
        master, slave = os.openpty()
        tty.setraw(master)
        # Use canonical mode, so that a read returns at most one line, as on a real console. bash
        # would keep any excess for the next `read`, even from another file.
        modes = termios.tcgetattr(master)
        modes[3] |= termios.ICANON
        termios.tcsetattr(master, termios.TCSANOW, modes)
        (self.root / "dev" / name).symlink_to(os.ttyname(slave))
        terminal = Console(
            name, master, slave, fdpexpect.fdspawn(master, timeout=LONG_TIMEOUT_S, encoding="utf-8")
        )
        terminal.expect.logfile_read = (self.root / f"{name}.seen").open("w")
        self.consoles[name] = terminal
        return terminal

    def start(
        self, text: str, shell: str = "bash", *, without: tuple[str, ...] = (), **environment: str
    ) -> subprocess.Popen:
        """Start the script ``text`` in ``shell``, with its output in a log, as Anaconda does.

        ``without`` lists installer programs to hide from the script. busybox's own applets cannot
        be hidden.
        """
        path = self.root / "script"
        if shell == "busybox":
            # busybox prefers its applets to programs in PATH, so wrap the fakes in shell functions.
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
                    "BASH_FUNC_command_not_found_handle%%": _RECORD_MISSING_PROGRAM,
                    **environment,
                },
            )
        return self.process

    def missing(self) -> list[str]:
        """Return the programs that the script tried to call but that do not exist."""
        path = self.root / "missing"
        return sorted(set(path.read_text().split())) if path.exists() else []

    def finish(self, timeout: float = LONG_TIMEOUT_S) -> int:
        """Wait for the script to end, and return its exit code."""
        assert self.process is not None
        return self.process.wait(timeout)

    def log(self) -> str:
        return (self.root / "log").read_text()

    def written(self, name: str) -> str:
        """Return the content of a file that the script wrote to /tmp/b2ct."""
        return (self.root / "tmp/b2ct" / name).read_text()

    def close(self) -> None:
        if self.process is not None and self.process.poll() is None:
            os.killpg(self.process.pid, 9)
            self.process.wait()
        for console in self.consoles.values():
            console.expect.logfile_read.close()
            console.close()
