"""List the workstation's disks with their stable names, mounts and other users.

Everything is read from text files and links below ``/sys``, ``/dev`` and ``/proc``. These root
folders are parameters, so that tests can simulate a workstation with a folder of small files.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, replace
from pathlib import Path

#: Mount points of the running system: a disk with one of them is never written to.
SYSTEM_MOUNTS = frozenset(
    {"/", "/boot", "/boot/efi", "/efi", "/etc", "/home", "/opt", "/root", "/srv", "/usr", "/var"}
)
_SECTOR_BYTES = 512  # the unit of /sys/block/*/size, whatever the device's block size
_USB_PATH = re.compile(r"/usb[0-9]+/")
_OCTAL_ESCAPE = re.compile(r"\\([0-7]{3})")
#: Devices that are never a target for an image.
_PSEUDO_DEVICE = re.compile(r"(loop|ram|zram|dm-|md|nbd|sr|fd)[0-9]")

Number = tuple[int, int]


@dataclass(frozen=True)
class Host:
    """The locations of /sys, /dev and /proc, which tests can replace."""

    sysfs: Path = Path("/sys")
    dev: Path = Path("/dev")
    proc: Path = Path("/proc")

    @property
    def by_id(self) -> Path:
        """The folder of the stable names that udev gives."""
        return self.dev / "disk/by-id"

    @property
    def by_path(self) -> Path:
        """The folder of udev's links that name a disk by the port that it is plugged into."""
        return self.dev / "disk/by-path"


@dataclass(frozen=True)
class BlockDevice:
    """A whole disk. ``size`` is in bytes; 0 means that there is no medium in the drive.

    ``mounts``, ``swaps`` and ``holders`` include those of its partitions, and of LVM, RAID and
    device mapper devices on them.
    """

    name: str
    path: Path
    number: Number  #: major and minor
    size: int
    vendor: str
    model: str
    serial: str
    bus: str  #: "usb", "nvme", "mmc", "virtio", "scsi" (SATA and SAS too) or ""
    removable: bool
    read_only: bool
    logical_block: int  #: bytes; direct reads and writes are multiples of it
    slot: str  #: SCSI target and LUN: distinguishes the slots of a card reader
    by_id: tuple[Path, ...]
    by_path: tuple[Path, ...]
    partitions: tuple[str, ...]
    holders: tuple[str, ...]
    mounts: tuple[str, ...]
    swaps: tuple[str, ...]
    twins: tuple[str, ...] = ()  #: other USB keys to which udev gives the same by-id name

    @property
    def stable_name(self) -> Path | None:
        """A by-id or by-path link that identifies only this disk, or None.

        If other USB keys have the same by-id name (``twins``), only a by-path link will do.
        """
        names = self.by_path if self.twins else self.by_id + self.by_path
        return names[0] if names else None

    @property
    def system_mounts(self) -> tuple[str, ...]:
        """The disk's mount points that belong to the running system."""
        return tuple(mount for mount in self.mounts if mount in SYSTEM_MOUNTS)

    @property
    def phrase(self) -> str:
        """The text that an admin types to confirm the disk: model and serial number."""
        return f"{self.model} {self.serial}".strip()

    @property
    def identity(self) -> tuple[str, str, str, Number, int]:
        """The values that must not change between the confirmation and the first written byte."""
        return (self.vendor, self.model, self.serial, self.number, self.size)


def list_devices(host: Host | None = None) -> tuple[BlockDevice, ...]:
    """Return every real disk, sorted by name, without loop, RAM and mapped devices.

    The mounts, swap areas and holders of a disk include those of its partitions, and of the LVM,
    RAID and device mapper devices on top of them.
    """
    host = host or Host()
    mounts = _read_mounts(host)
    swaps = _swap_devices(host)
    links = _stable_links(host)
    devices = []
    for folder in sorted((host.sysfs / "block").glob("*")):
        sysfs_dir = folder.resolve()
        if _PSEUDO_DEVICE.match(folder.name) and not _USB_PATH.search(f"{sysfs_dir}/"):
            continue
        device = _read_device(host, folder.name, sysfs_dir, links)
        if device is None:
            continue
        stack = list(_device_stack(host, sysfs_dir))
        stack_names = {device.name, *device.partitions, *(name for name, _ in stack)}
        stack_numbers = {major_minor for _, major_minor in stack}
        mount_points = {
            mount_point
            for major_minor, source, mount_point in mounts
            if major_minor in stack_numbers or (source and source in stack_names)
        }
        btrfs_holders = {
            f"btrfs {entry.parent.parent.name}"
            for entry in (host.sysfs / "fs/btrfs").glob("*/devices/*")
            if entry.name in stack_names
        }
        stacked_devices = {name for name, _ in stack} - {device.name, *device.partitions}
        devices.append(
            replace(
                device,
                mounts=tuple(sorted(mount_points)),
                swaps=tuple(sorted(stack_names & swaps)),
                holders=tuple(sorted(stacked_devices | btrfs_holders)),
            )
        )
    disks = []
    for device in devices:
        twins = tuple(other.name for other in devices if _are_twins(device, other))
        disks.append(replace(device, twins=twins))
    return tuple(disks)


def _are_twins(first: BlockDevice, second: BlockDevice) -> bool:
    """Return whether udev gives two USB keys the same name, as with equal serial numbers."""

    def udev_identity(device: BlockDevice) -> tuple[str, ...]:
        return (device.bus, device.vendor, device.model, device.serial, device.slot)

    return (
        first.bus == "usb"
        and first.name != second.name
        and udev_identity(first) == udev_identity(second)
    )


def resolve_name(host: Host, path: Path) -> str | None:
    """Return the kernel's name (``sdb``, ``sdb1``) of a path below /dev, or None."""
    with contextlib.suppress(OSError):
        sysfs_dir = path.resolve(strict=True)
        if sysfs_dir.parent == host.dev.resolve():
            return sysfs_dir.name
    return None


def _read_device(
    host: Host, name: str, sysfs_dir: Path, links: dict[str, list[Path]]
) -> BlockDevice | None:
    """Read a disk from sysfs, without mounts, swaps and holders; None if it has no number."""
    major_minor = _device_number(sysfs_dir)
    if major_minor is None:
        return None
    usb_dir = _usb_parent(sysfs_dir)
    device_links = sorted(links.get(name, []))
    model = _read_text(sysfs_dir / "device/model") or _read_text(sysfs_dir / "device/name")
    if not model and usb_dir:
        model = _read_text(usb_dir / "product")
    usb_serial = _read_text(usb_dir / "serial") if usb_dir else ""
    serial = (
        usb_serial or _read_text(sysfs_dir / "device/serial") or _read_text(sysfs_dir / "serial")
    )
    return BlockDevice(
        name=name,
        path=host.dev / name,
        number=major_minor,
        size=_read_int(sysfs_dir / "size") * _SECTOR_BYTES,
        vendor=_read_text(sysfs_dir / "device/vendor") if usb_dir else "",
        model=model,
        serial=serial,
        bus=_bus_type(name, sysfs_dir),
        removable=_read_int(sysfs_dir / "removable") == 1,
        read_only=_read_int(sysfs_dir / "ro") == 1,
        logical_block=_read_int(sysfs_dir / "queue/logical_block_size") or _SECTOR_BYTES,
        slot=":".join((sysfs_dir / "device").resolve().name.split(":")[2:]),
        by_id=tuple(link for link in device_links if link.parent == host.by_id),
        by_path=tuple(link for link in device_links if link.parent == host.by_path),
        partitions=tuple(sorted(partition.name for partition in _partitions(sysfs_dir))),
        holders=(),
        mounts=(),
        swaps=(),
    )


def _bus_type(name: str, sysfs_dir: Path) -> str:
    if _USB_PATH.search(f"{sysfs_dir}/"):
        return "usb"
    for prefix, bus in (("nvme", "nvme"), ("mmcblk", "mmc"), ("vd", "virtio"), ("sd", "scsi")):
        if name.startswith(prefix):
            return bus
    return ""


def _usb_parent(sysfs_dir: Path) -> Path | None:
    """Return the sysfs folder of a disk's USB device (not its interface or hub), or None."""
    for folder in sysfs_dir.parents:
        if (folder / "idVendor").exists():
            return folder
    return None


def _partitions(sysfs_dir: Path) -> Iterator[Path]:
    for entry in sorted(sysfs_dir.glob("*/partition")):
        yield entry.parent


def _device_stack(host: Host, sysfs_dir: Path) -> Iterator[tuple[str, Number]]:
    """Yield (name, device number) of a disk, its partitions and all devices on top of them."""
    pending = [sysfs_dir]
    visited = set()
    while pending:
        folder = pending.pop()
        major_minor = _device_number(folder)
        if folder in visited or major_minor is None:
            continue
        visited.add(folder)
        yield folder.name, major_minor
        pending.extend(_partitions(folder))
        for holder in (folder / "holders").glob("*"):
            pending.append((host.sysfs / "block" / holder.name).resolve())


def _read_mounts(host: Host) -> list[tuple[Number, str, str]]:
    """Return (device number, kernel name of the source, mount point) of all mounts.

    The name is needed too, because btrfs gives its mounts device numbers of its own. The mounts of
    PID 1 are read as well, because a service may not see all mounts of the host.
    """
    mounts = []
    for process in ("self", "1"):
        for line in _read_lines(host.proc / process / "mountinfo"):
            fields = line.split(" ")
            with contextlib.suppress(ValueError, IndexError):
                major, _, minor = fields[2].partition(":")
                source = _unescape(fields[fields.index("-") + 2])
                name = _source_name(host, source)
                device_number = (int(major), int(minor))
                mount_point = _unescape(fields[4])
                mounts.append((device_number, name, mount_point))
    return mounts


def _source_name(host: Host, source: str) -> str:
    """Return the kernel name of a mount or swap source below /dev; "" for other sources."""
    if not source.startswith("/dev/"):
        return ""
    path = host.dev / source.removeprefix("/dev/")
    return resolve_name(host, path) or path.name


def _swap_devices(host: Host) -> set[str]:
    """Return the kernel names of the devices that are in use as swap."""
    sources = (
        _unescape(line.split()[0]) for line in _read_lines(host.proc / "swaps") if line.strip()
    )
    names = (_source_name(host, source) for source in sources)
    return {name for name in names if name}


def _stable_links(host: Host) -> dict[str, list[Path]]:
    """Return the by-id and by-path links of each disk and partition, by kernel name."""
    links: dict[str, list[Path]] = {}
    for link in (*host.by_id.glob("*"), *host.by_path.glob("*")):
        name = resolve_name(host, link)
        if name:
            links.setdefault(name, []).append(link)
    return links


def _unescape(text: str) -> str:
    """Decode the octal escapes with which /proc writes blanks and other characters in paths."""
    return _OCTAL_ESCAPE.sub(lambda match: chr(int(match[1], 8)), text)


def _device_number(folder: Path) -> Number | None:
    """Return (major, minor) from a sysfs folder's ``dev`` file, or None."""
    major, colon, minor = _read_text(folder / "dev").partition(":")
    return (int(major), int(minor)) if colon and (major + minor).isdecimal() else None


def _read_int(path: Path) -> int:
    """Return the number in a sysfs file; 0 if it is missing or has no number."""
    text = _read_text(path)
    return int(text) if text.isdecimal() else 0


def _read_text(path: Path) -> str:
    try:
        return path.read_text(errors="replace").strip()
    except OSError:
        return ""


def _read_lines(path: Path) -> Iterable[str]:
    try:
        return path.read_text(errors="surrogateescape").splitlines()
    except OSError:
        return []
