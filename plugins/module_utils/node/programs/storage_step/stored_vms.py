"""Find the host for a step of a VM that may be stopped or undeployed.

oned sends such a step to the front-end, which may lack the shared storage, and sends the retry to
the VM's last host, which no longer has the folder. The drivers would find no disk and report
success.
"""

from pathlib import Path
from typing import NamedTuple
from xml.etree.ElementTree import Element

from ...storage_drivers import LVM_DRIVERS, NEED_SHARED_FS_DRIVERS, SHARED_FS_DRIVERS
from ...user_text import number_of, text_of
from ...vms import DONE, Vm
from .bridges import bridges_of, choose_host, hosts_of, why_unusable
from .folders import Folder
from .hosts import FRONT_END
from .step import Step, oned_client, split_location

_EPILOG = 11
_CLEANUP_DELETE = 23
#: With these drivers, a stored VM has nothing but its folder on the front-end.
_LOCAL_DRIVERS = ("local", "ssh")
#: HOTPLUG_SAVEAS_UNDEPLOYED and HOTPLUG_SAVEAS_STOPPED.
_OFFLINE_SAVE_STATES = (67, 68)


class DiskLocation(NamedTuple):
    """The hosts and the path at which a step finds a disk or the VM's folder."""

    #: A host that can reach the storage.
    host: str
    #: The host that has the VM's folder.
    folder_host: str
    path: Path
    #: Whether the VM is stopped or undeployed.
    is_stored: bool


def locate_disk(step: Step) -> DiskLocation:
    """Locate the disk or folder in the first argument of ``delete``, ``mvds`` or ``cpds``.

    For a stopped or undeployed VM (``is_stored``), oned names the front-end, which may lack the
    shared storage. On a retry it names the VM's last host, although the folder has moved to the
    front-end. If the named host cannot reach the storage, choose another one.
    """
    host, path = split_location(step.arguments[0])
    vm = step.vm
    system_datastore = oned_client().info("one.datastore.info", number_of(vm.last, "DS_ID"), False)
    system_driver = text_of(system_datastore, "TM_MAD")
    is_front_end = host not in (text_of(record, "HOSTNAME") for record in vm.records)
    is_stored = is_front_end or vm.lcm in _OFFLINE_SAVE_STATES
    if not is_stored and _is_stored_despite_name(step, system_datastore):
        is_stored = True
        if system_driver in _LOCAL_DRIVERS and (
            step.driver in _LOCAL_DRIVERS or step.mode == "ssh"
        ):
            return DiskLocation(FRONT_END, FRONT_END, path, is_stored)
        if why_unusable(host, system_datastore):
            host = _live_host(system_datastore)
    if system_driver in SHARED_FS_DRIVERS and bridges_of(system_datastore):
        # A host that is dead or lacks its mount would leave the disks behind, too.
        if is_front_end or (step.action != "cpds" and why_unusable(host, system_datastore)):
            host = choose_host(system_datastore, bridges_of(system_datastore))
    elif is_front_end and system_driver in LVM_DRIVERS and step.driver in LVM_DRIVERS:
        host = _live_host(system_datastore)
    elif is_front_end:
        return DiskLocation(host, FRONT_END, path, is_stored)
    folder_is_on_front_end = is_stored and system_driver not in NEED_SHARED_FS_DRIVERS
    return DiskLocation(host, FRONT_END if folder_is_on_front_end else host, path, is_stored)


def _live_host(datastore: Element) -> str:
    return choose_host(datastore, bridges_of(datastore) or hosts_of(datastore))


def _is_stored_despite_name(step: Step, system_datastore: Element) -> bool:
    """Return whether a step that names the last host terminates a stopped or undeployed VM.

    The history decides where it can, because that host may be dead. A folder on the front-end may
    be stale, so by itself it counts only if the host has none, or if nothing will be saved from it.
    """
    vm = step.vm
    if vm.lcm not in (_EPILOG, _CLEANUP_DELETE) and vm.state != DONE:
        return False
    host, path = split_location(step.arguments[0])
    folder = path.parent if is_disk(path) else path
    is_movable = text_of(system_datastore, "TM_MAD") not in NEED_SHARED_FS_DRIVERS
    is_on_front_end = is_movable and folder.is_dir()
    if vm.lcm == _EPILOG and _has_left_host(vm):
        return is_on_front_end or bool(why_unusable(host, system_datastore))
    if is_on_front_end and vm.lcm != _EPILOG and why_unusable(host, system_datastore):
        return True
    return is_on_front_end and not Folder(host, folder).files()


def _has_left_host(vm: Vm) -> bool:
    """Return whether the VM's history has a finished epilog, and no prolog after it.

    The record's action does not tell, because a termination overwrites it.
    """
    for record in sorted(vm.records, key=lambda record: -number_of(record, "SEQ")):
        if number_of(record, "EETIME") > 0:
            return True
        if number_of(record, "PSTIME") > 0:
            return False
    return False


def is_disk(path: Path) -> bool:
    """Return whether a step's path is that of a disk, and not of the VM's folder."""
    return path.name.startswith("disk.")
