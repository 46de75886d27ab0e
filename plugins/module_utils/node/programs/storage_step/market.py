"""Limit the space that the site's marketplace takes. OpenNebula has no quota for appliances."""

import fcntl
import os
import resource
import shutil
import time
from pathlib import Path
from xml.etree.ElementTree import Element

from ...appliances import FILE_NAME, KEEP_FREE, SIZE, file_name, read_appliances
from ...user_text import number_of, text_of
from .bridges import read_action
from .step import Step, StepError, oned

#: oned learns the name of a file only after the copy has ended.
_ORPHAN_AFTER_S = 3600
_SMALLEST_ROOM = 1 << 20


def publish(step: Step) -> int:
    """Run the http driver's ``import``, one at a time, with a limit on the size of its file."""
    market = read_action(step.arguments[0].encode()).find("MARKETPLACE")
    if market is None or market.find(f"TEMPLATE/{SIZE}") is None:
        return step.run()
    folder = Path(text_of(market, "TEMPLATE/PUBLIC_DIR"))
    with (folder / ".lock").open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        _remove_orphans(folder, market)
        used = sum(disk.stat().st_size for disk in _disks(folder))
        within_size = number_of(market, f"TEMPLATE/{SIZE}") - used
        within_volume = shutil.disk_usage(folder).free - number_of(market, f"TEMPLATE/{KEEP_FREE}")
        return _copy(step, folder, max(min(within_size, within_volume), 0))


def _copy(step: Step, folder: Path, room: int) -> int:
    full = StepError(
        f"the marketplace has only {room >> 20} MiB left. Delete an appliance, or ask an admin"
    )
    if room < _SMALLEST_ROOM:
        raise full
    # An image's SIZE is not the size of its file, so the kernel enforces the limit.
    resource.setrlimit(resource.RLIMIT_FSIZE, (room, room))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    os.umask(0o022)  # nginx reads the file
    earlier = _disks(folder)
    code = step.run()
    for disk in _disks(folder) - earlier:
        if disk.stat().st_size >= room:
            disk.unlink()
            raise full
        if code:
            disk.unlink()
    return code


def _remove_orphans(folder: Path, market: Element) -> None:
    """Remove what a crash has left, or an appliance that was deleted during its copy."""
    needed = {file_name(app) for app in read_appliances(oned().info, market)}
    for disk in _disks(folder):
        if disk.name not in needed and time.time() - disk.stat().st_mtime > _ORPHAN_AFTER_S:
            disk.unlink()


def _disks(folder: Path) -> "set[Path]":
    return {path for path in folder.iterdir() if FILE_NAME.fullmatch(path.name)}
