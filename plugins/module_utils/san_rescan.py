"""Rescans disks that are new or have grown in the array."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Iterable
from pathlib import Path

from ansible_collections.b2ct.cloud.plugins.module_utils.san import Lun, Run, SanError, candidates
from ansible_collections.b2ct.cloud.plugins.module_utils.steps import Step

_SECTOR = 512
_MAPPER = Path("/dev/mapper")
_BLOCK = Path("/sys/class/block")
_HOSTS = Path("/sys/class/scsi_host")
#: Any channel, any target, any LUN.
_ALL = "- - -\n"
#: Seconds until multipathd has created the device of a new disk.
_NAMED_S = 20.0


def is_there(lun: Lun, mapper: Path = _MAPPER) -> bool:
    """Return whether the kernel has a device for this disk, with any number of paths."""
    return (mapper / lun.name).exists() or any(link.exists() for link in candidates(lun))


def scan(run: Run, awaited: Iterable[str], hosts: Path = _HOSTS, mapper: Path = _MAPPER) -> None:
    """Scan all SCSI hosts for new disks.

    iSCSI sessions and Fibre Channel ports are SCSI hosts, too. multipathd names new disks a little
    later, so this waits for the awaited names.
    """
    for host in sorted(hosts.glob("host*")):
        with contextlib.suppress(OSError):  # the host is being removed
            (host / "scan").write_text(_ALL, encoding="ascii")
    run("udevadm", "settle", "--timeout", "30")
    end = time.monotonic() + _NAMED_S
    while time.monotonic() < end and not all((mapper / name).exists() for name in awaited):
        time.sleep(0.5)


def rescan(lun: Lun, mapper: Path = _MAPPER, block: Path = _BLOCK) -> list[Step]:
    """Rescan a disk's size on each path, and return the steps that resize its multipath device.

    :raises SanError: the paths report different sizes, or the disk has become smaller.
    """
    mapped = mapper / lun.name
    if not mapped.exists():
        for link in candidates(lun):
            if link.exists():
                _ask(block / link.resolve().name)
        return []
    own = block / mapped.resolve().name
    paths = sorted((own / "slaves").glob("*"))
    sizes = {path.name: _ask(block / path.name) for path in paths}
    if not sizes:
        return []
    if len(set(sizes.values())) > 1:
        listing = ", ".join(f"{name} {size >> 20} MiB" for name, size in sizes.items())
        raise SanError(
            f"{lun.name} ({lun.wwid}) has different sizes on its paths: {listing}; configure the"
            " array to export it alike on all of its ports"
        )
    size = next(iter(sizes.values()))
    has = _size(own)
    if size < has:
        raise SanError(
            f"{lun.name} ({lun.wwid}) has become smaller in the array, {size >> 20} MiB instead of"
            f" {has >> 20} MiB: data at its end are lost; restore its former size"
        )
    if size == has:
        return []
    words = f"resize {lun.name}, which has grown by {(size - has) >> 20} MiB"
    return [Step(words, ("multipathd", "resize", "map", lun.name))]


def _ask(device: Path) -> int:
    """Rescan the size of a disk, and return it in bytes."""
    request = device / "device" / "rescan"
    if request.exists():  # SCSI only; other disks report a new size themselves
        with contextlib.suppress(OSError):  # a failed path keeps its size
            request.write_text("1\n", encoding="ascii")
    return _size(device)


def _size(device: Path) -> int:
    return int((device / "size").read_text(encoding="ascii")) * _SECTOR
