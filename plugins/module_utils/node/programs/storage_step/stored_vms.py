"""Find the host for a step of a VM that may be stopped or undeployed.

Oned addresses such a step to the front-end, which may lack the shared storage, and its retry to the
VM's last host, which no longer has the folder. The drivers would find no disk, and report success.
"""

from pathlib import Path
from typing import NamedTuple

from ...storage_drivers import LVM, NEED_SHARED_FOLDER, SHARED_FOLDER
from ...user_text import number_of, text_of
from .bridges import bridges_of, choose, hosts_of, obstacle
from .folders import Folder
from .hosts import FRONT_END
from .step import Step, location, oned

#: EPILOG and CLEANUP_DELETE.
_ENDING = (11, 23)
#: HOTPLUG_SAVEAS_UNDEPLOYED and HOTPLUG_SAVEAS_STOPPED.
_SAVING_STORED = (67, 68)


class Place(NamedTuple):
    """Where a step finds a disk, or the VM's folder."""

    #: It reaches the storage.
    host: str
    #: It has the VM's folder.
    folder_host: str
    path: Path
    #: Whether the VM is stopped or undeployed.
    is_stored: bool


def place_of(step: Step) -> Place:
    """Return the place of the first argument of ``delete``, ``mvds`` or ``cpds``."""
    host, path = location(step.arguments[0])
    vm = step.vm
    system = oned().info("one.datastore.info", number_of(vm.last, "DS_ID"), False)
    driver = text_of(system, "TM_MAD")
    is_front_end = host not in (text_of(record, "HOSTNAME") for record in vm.records)
    is_stored = is_front_end or vm.lcm in _SAVING_STORED
    if not is_stored and driver not in NEED_SHARED_FOLDER and vm.lcm in _ENDING:
        folder = path.parent if is_disk(path) else path
        is_stored = folder.is_dir() and not Folder(host, folder).files()
    if driver in SHARED_FOLDER and bridges_of(system):
        # A host that is dead or lacks its mount would leave the disks behind, too.
        if is_front_end or (step.action != "cpds" and obstacle(host, system)):
            host = choose(system, bridges_of(system))
    elif is_front_end and driver in LVM and step.driver in LVM:
        host = choose(system, bridges_of(system) or hosts_of(system))
    elif is_front_end:
        return Place(host, FRONT_END, path, is_stored)
    has_left = is_stored and driver not in NEED_SHARED_FOLDER
    return Place(host, FRONT_END if has_left else host, path, is_stored)


def is_disk(path: Path) -> bool:
    """Return whether a step's path is that of a disk, and not of the VM's folder."""
    return path.name.startswith("disk.")
