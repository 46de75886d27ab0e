"""Limit the space that the site's marketplace takes. OpenNebula has no quota for appliances."""

import fcntl
import os
import resource
import shutil
import sys
from contextlib import suppress
from pathlib import Path
from xml.etree.ElementTree import Element

from ...appliances import KEEP_FREE, SIZE, disk_sizes, file_name
from ...user_text import number_of, text_of
from .bridges import encoded, read_action
from .hosts import StepError
from .step import Step

_SETTINGS = "MARKETPLACE/TEMPLATE"
_SMALLEST_ROOM = 1 << 20
_INCOMING = ".incoming"
_LOCK = ".lock"


def run(step: Step) -> int:
    """Run the http driver's ``import`` or ``delete``."""
    action = read_action(step.arguments[0].encode())
    if action.find(f"{_SETTINGS}/{SIZE}") is None:
        return step.run()
    folder = Path(text_of(action, f"{_SETTINGS}/PUBLIC_DIR"))
    if step.action == "import":
        return _publish(step, action, folder)
    # The driver's own script misses the file once BASE_URL has changed.
    (appliance,) = action.findall("MARKETPLACEAPP")
    disk = folder / file_name(appliance)
    if disk.is_file():
        disk.unlink()
    _discard_interrupted_copy(folder)
    return 0


def _discard_interrupted_copy(folder: Path) -> None:
    """Remove what a crash has left. A running copy holds the lock."""
    with suppress(BlockingIOError, FileNotFoundError), (folder / _LOCK).open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        shutil.rmtree(folder / _INCOMING)


def _publish(step: Step, action: Element, folder: Path) -> int:
    """Copy one disk at a time, by way of a folder that holds nothing else."""
    incoming = folder / _INCOMING
    (public_dir,) = action.findall(f"{_SETTINGS}/PUBLIC_DIR")
    public_dir.text = str(incoming)
    step.arguments[0] = encoded(action).decode()
    with (folder / _LOCK).open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        shutil.rmtree(incoming, ignore_errors=True)  # left by a crash
        incoming.mkdir(0o700)
        try:
            return _copy(step, incoming, _room(action, folder))
        finally:
            shutil.rmtree(incoming)


def _room(action: Element, folder: Path) -> int:
    used = sum(disk_sizes(folder).values())
    within_size = number_of(action, f"{_SETTINGS}/{SIZE}") - used
    within_volume = shutil.disk_usage(folder).free - number_of(action, f"{_SETTINGS}/{KEEP_FREE}")
    return max(min(within_size, within_volume), 0)


def _copy(step: Step, incoming: Path, room: int) -> int:
    full = StepError(
        f"the marketplace has only {room >> 20} MiB left. Delete an appliance, or ask an admin"
    )
    if room < _SMALLEST_ROOM:
        raise full
    # An image's SIZE is not the size of its file, so the kernel enforces the limit.
    resource.setrlimit(resource.RLIMIT_FSIZE, (room, room))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    code = step.run()
    for name, size in disk_sizes(incoming).items():
        if size >= room:
            sys.stderr.write(" - ")  # oned joins the script's last line to this one
            raise full
        if code == 0:
            _keep(incoming / name)
    return code


def _keep(disk: Path) -> None:
    """Store data and name before oned calls the appliance ready, or a failover could lose it."""
    folder = disk.parent.parent
    disk.chmod(0o644)  # for nginx
    _flush(disk)
    disk.rename(folder / disk.name)
    _flush(folder)


def _flush(path: Path) -> None:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
