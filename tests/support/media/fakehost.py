"""Fake hosts in a folder: the parts of /sys, /dev and /proc that describe disks."""

from __future__ import annotations

import os
from dataclasses import dataclass, field
from pathlib import Path

from iso_builder.devices import Host

_PCI = "devices/pci0000:00/0000:00:14.0"


@dataclass
class FakeHost:
    """A fake /sys, /dev and /proc. Add disks, then pass ``host`` to the code under test."""

    root: Path
    mountinfo: list[str] = field(default_factory=list)
    swaps: list[str] = field(default_factory=list)

    def __post_init__(self) -> None:
        for folder in (
            "sys/block",
            "dev/disk/by-id",
            "dev/disk/by-path",
            "dev/mapper",
            "proc/self",
        ):
            (self.root / folder).mkdir(parents=True)

    @property
    def host(self) -> Host:
        """The ``Host`` for the code under test; each access writes mounts and swaps to /proc."""
        swaps_header = "Filename\t\t\t\tType\t\tSize\t\tUsed\t\tPriority\n"
        (self.root / "proc/swaps").write_text(
            swaps_header + "".join(f"{swap}\n" for swap in self.swaps)
        )
        (self.root / "proc/self/mountinfo").write_text(
            "".join(f"{mount}\n" for mount in self.mountinfo)
        )
        return Host(self.root / "sys", self.root / "dev", self.root / "proc")

    def disk(
        self,
        name: str,
        major_minor: str,
        *,
        size: int = 16 * 10**9,
        usb: str = "1-2",
        vendor: str = "SanDisk",
        model: str = "Ultra Fit",
        serial: str = "4C530001",
        removable: bool = True,
        read_only: bool = False,
        partitions: int = 0,
        lun: int = 0,
    ) -> Path:
        """Add a USB disk, or a SATA disk if ``usb`` is empty; return its by-id link.

        ``usb`` is the disk's USB port, as in sysfs. The disk and its partitions get their entries
        in /sys and /dev, and the links that udev would create.
        """
        parent = f"{_PCI}/usb1/{usb}" if usb else f"{_PCI}/ata1"
        scsi = (
            f"{parent}/{usb}:1.0/host6/target6:0:0/6:0:0:{lun}"
            if usb
            else f"{parent}/host0/0:0:0:0"
        )
        folder = self._write_files(
            f"sys/{scsi}/block/{name}", dev=major_minor, size=str(size // 512)
        )
        self._write_files(folder, removable=str(int(removable)), ro=str(int(read_only)))
        self._write_files(f"{folder}/queue", logical_block_size="512")
        self._write_files(f"sys/{scsi}", vendor=f"{vendor:<8}", model=f"{model:<16}")
        self._link(f"{folder}/device", f"sys/{scsi}")
        self._link(f"sys/block/{name}", folder)
        (self.root / folder / "holders").mkdir()
        if usb:
            self._write_files(f"sys/{parent}", idVendor="0781", product="Cruzer", serial=serial)
        major, minor = major_minor.split(":")
        by_id_name = f"{'usb' if usb else 'ata'}-{vendor}_{model.replace(' ', '_')}_{serial}"
        by_id_name += f"-0:{lun}" if usb else ""
        self._add_device_node(name, by_id_name)
        if usb:
            port = f"pci-0000:00:14.0-usb-0:{usb.partition('-')[2]}:1.0-scsi-0:0:0:{lun}"
            (self.root / "dev/disk/by-path" / port).symlink_to(f"../../{name}")
        for partition in range(1, partitions + 1):
            dev = f"{major}:{int(minor) + partition}"
            self._write_files(
                f"{folder}/{name}{partition}", partition=str(partition), dev=dev, size="2048"
            )
            (self.root / folder / f"{name}{partition}/holders").mkdir()
            self._add_device_node(f"{name}{partition}", f"{by_id_name}-part{partition}")
        return self.root / "dev/disk/by-id" / by_id_name

    def mapped(self, name: str, major_minor: str, *lower_devices: str) -> None:
        """Add a device (``dm-0``, ``md0``) on top of others, such as ``sdb/sdb1``."""
        self._write_files(f"sys/devices/virtual/block/{name}", dev=major_minor, size="2048")
        (self.root / f"sys/devices/virtual/block/{name}/holders").mkdir()
        self._link(f"sys/block/{name}", f"sys/devices/virtual/block/{name}")
        for lower in lower_devices:
            holders = (self.root / "sys/block" / lower).resolve() / "holders"
            holders.joinpath(name).symlink_to(self.root / "sys/block" / name)
        (self.root / "dev" / name).touch()

    def mount(self, major_minor: str, source: str, mount_point: str) -> None:
        line = f"30 1 {major_minor} / {mount_point} rw,relatime shared:1 - ext4 {source} rw"
        self.mountinfo.append(line)

    def swap(self, source: str) -> None:
        self.swaps.append(f"{source}\tpartition\t1048572\t0\t-2")

    def _write_files(self, folder: str, **files: str) -> str:
        """Write a one-line file for each keyword into ``folder`` under the root; return it."""
        path = self.root / folder
        path.mkdir(parents=True, exist_ok=True)
        for name, text in files.items():
            (path / name).write_text(text + "\n")
        return folder

    def _link(self, link: str, target: str) -> None:
        path = self.root / link
        path.symlink_to(os.path.relpath(self.root / target, path.parent))

    def _add_device_node(self, name: str, by_id_name: str) -> None:
        """Create an empty file as ``/dev/NAME``, and its link in /dev/disk/by-id."""
        node = self.root / "dev" / name
        if not node.exists():
            node.touch()
        link = self.root / "dev/disk/by-id" / by_id_name
        # like udev: of two disks with the same ID, the last gets the link
        link.unlink(missing_ok=True)
        link.symlink_to(f"../../{name}")
