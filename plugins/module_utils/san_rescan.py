"""Rescans disks that are new or have grown in the array."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterable
from pathlib import Path

from .san import (
    CommandRunner,
    Lun,
    SanError,
    udev_links,
)
from .steps import Step

_SECTOR_BYTES = 512
_MAPPER = Path("/dev/mapper")
_SYS_BLOCK = Path("/sys/class/block")
_SCSI_HOSTS = Path("/sys/class/scsi_host")
#: Any channel, any target, any LUN.
_SCAN_WILDCARD = "- - -\n"
#: The longest wait for multipathd to create the device of a new disk.
_MULTIPATH_WAIT_S = 20.0


def has_device(lun: Lun, mapper: Path = _MAPPER) -> bool:
    """Return whether the kernel has a device for this disk, with any number of paths."""
    return (mapper / lun.name).exists() or any(link.exists() for link in udev_links(lun))


def scan_scsi_hosts(
    run: CommandRunner,
    awaited_names: Iterable[str],
    hosts: Path = _SCSI_HOSTS,
    mapper: Path = _MAPPER,
) -> None:
    """Scan all SCSI hosts for new disks.

    iSCSI sessions and Fibre Channel ports are SCSI hosts, too. multipathd creates the devices of
    new disks a little later, so wait for those in ``awaited_names``.
    """
    for host in sorted(hosts.glob("host*")):
        with contextlib.suppress(OSError):  # the host is being removed
            (host / "scan").write_text(_SCAN_WILDCARD, encoding="ascii")
    run("udevadm", "settle", "--timeout", "30")
    deadline = time.monotonic() + _MULTIPATH_WAIT_S
    while time.monotonic() < deadline and not all(
        (mapper / name).exists() for name in awaited_names
    ):
        time.sleep(0.5)


def rescan_size(lun: Lun, mapper: Path = _MAPPER, block: Path = _SYS_BLOCK) -> list[Step]:
    """Rescan a disk's size on each path, and return the steps that resize its multipath device.

    :raises SanError: the paths report different sizes, or the disk has become smaller.
    """
    multipath_device = mapper / lun.name
    if not multipath_device.exists():
        for link in udev_links(lun):
            if link.exists():
                _rescan_device(block / link.resolve().name)
        return []
    multipath_sysfs = block / multipath_device.resolve().name
    paths = sorted((multipath_sysfs / "slaves").glob("*"))
    sizes = {path.name: _rescan_device(block / path.name) for path in paths}
    if not sizes:
        return []
    if len(set(sizes.values())) > 1:
        listing = ", ".join(f"{name} {array_size >> 20} MiB" for name, array_size in sizes.items())
        raise SanError(
            f"{lun.name} ({lun.wwid}) has different sizes on its paths: {listing}; configure the"
            " array to export it alike on all of its ports"
        )
    array_size = next(iter(sizes.values()))
    current_size = _size_bytes(multipath_sysfs)
    if array_size < current_size:
        raise SanError(
            f"{lun.name} ({lun.wwid}) has become smaller in the array, {array_size >> 20} MiB"
            f" instead of {current_size >> 20} MiB: data at its end are lost; restore its"
            " former size"
        )
    if array_size == current_size:
        return []
    description = f"resize {lun.name}, which has grown by {(array_size - current_size) >> 20} MiB"
    return [Step(description, ("multipathd", "resize", "map", lun.name))]


def _rescan_device(device: Path) -> int:
    """Rescan the size of a disk, and return it in bytes."""
    rescan_file = device / "device" / "rescan"
    if rescan_file.exists():  # SCSI only; other disks report a new size themselves
        with contextlib.suppress(OSError):  # a failed path keeps its size
            rescan_file.write_text("1\n", encoding="ascii")
    return _size_bytes(device)


def _size_bytes(device: Path) -> int:
    return int((device / "size").read_text(encoding="ascii")) * _SECTOR_BYTES
