"""Limit the space that the site's marketplace takes. OpenNebula has no quota for appliances."""

import fcntl
import resource
import shutil
import sys
from contextlib import suppress
from pathlib import Path
from xml.etree.ElementTree import Element

from ...appliances import KEEP_FREE, SIZE, disk_sizes, file_name
from ...atomic import flush_to_disk
from ...user_text import number_of, text_of
from .bridges import encode_action, read_action
from .hosts import StepError
from .step import Step

_SETTINGS = "MARKETPLACE/TEMPLATE"
_MIN_FREE_BYTES = 1 << 20
_INCOMING = ".incoming"
_LOCK = ".lock"


def run(step: Step) -> int:
    """Run the marketplace's ``import`` or ``delete``, enforcing its size limit.

    A marketplace whose template has no size limit (``SIZE``) is left to the ``http`` driver's own
    scripts.
    """
    action = read_action(step.arguments[0].encode())
    if action.find(f"{_SETTINGS}/{SIZE}") is None:
        return step.run()
    folder = Path(text_of(action, f"{_SETTINGS}/PUBLIC_DIR"))
    if step.action == "import":
        return _publish(step, action, folder)
    # Delete the file here: the driver's own script misses it once BASE_URL has changed.
    (appliance,) = action.findall("MARKETPLACEAPP")
    disk = folder / file_name(appliance)
    if disk.is_file():
        disk.unlink()
    _discard_interrupted_copy(folder)
    return 0


def _discard_interrupted_copy(folder: Path) -> None:
    """Remove the incoming folder that a crash left, unless a running import holds the lock."""
    with suppress(BlockingIOError, FileNotFoundError), (folder / _LOCK).open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        shutil.rmtree(folder / _INCOMING)


def _publish(step: Step, action: Element, folder: Path) -> int:
    """Import an appliance's disk through an empty incoming folder, one import at a time.

    The script's ``PUBLIC_DIR`` is redirected to that folder, so that only a complete disk reaches
    the public one.
    """
    incoming = folder / _INCOMING
    (public_dir,) = action.findall(f"{_SETTINGS}/PUBLIC_DIR")
    public_dir.text = str(incoming)
    step.arguments[0] = encode_action(action).decode()
    with (folder / _LOCK).open("a") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        shutil.rmtree(incoming, ignore_errors=True)  # left by a crash
        incoming.mkdir(0o700)
        try:
            return _import_within_limit(step, incoming, _available_bytes(action, folder))
        finally:
            shutil.rmtree(incoming)


def _available_bytes(action: Element, folder: Path) -> int:
    """Return how many bytes a new appliance may take in the marketplace's folder.

    The folder must stay within its size limit, and the file system must keep its reserve of free
    space.
    """
    used_bytes = sum(disk_sizes(folder).values())
    left_in_quota = number_of(action, f"{_SETTINGS}/{SIZE}") - used_bytes
    left_on_volume = shutil.disk_usage(folder).free - number_of(action, f"{_SETTINGS}/{KEEP_FREE}")
    return max(min(left_in_quota, left_on_volume), 0)


def _import_within_limit(step: Step, incoming: Path, max_bytes: int) -> int:
    """Run the import script with a file size limit, and publish the disk if it fits."""
    no_space_error = StepError(
        f"the marketplace has only {max_bytes >> 20} MiB left. Delete an appliance, or ask an admin"
    )
    if max_bytes < _MIN_FREE_BYTES:
        raise no_space_error
    # An image's SIZE is not the size of its file, so the kernel enforces the limit.
    resource.setrlimit(resource.RLIMIT_FSIZE, (max_bytes, max_bytes))
    resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
    exit_code = step.run()
    for name, size in disk_sizes(incoming).items():
        if size >= max_bytes:
            sys.stderr.write(" - ")  # oned joins the script's last line to this one
            raise no_space_error
        if exit_code == 0:
            _commit_disk(incoming / name)
    return exit_code


def _commit_disk(disk: Path) -> None:
    """Move a disk from the incoming folder to the public one, and fsync file and folder.

    This must happen before oned marks the appliance ready, or a failover could lose the disk.
    """
    folder = disk.parent.parent
    disk.chmod(0o644)  # for nginx
    flush_to_disk(disk)
    disk.rename(folder / disk.name)
    flush_to_disk(folder)
