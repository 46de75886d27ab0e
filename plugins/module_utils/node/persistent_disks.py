"""Persistent disks whose latest data are not in their images.

Some drivers give a VM a copy of a persistent image. oned writes it back only in an orderly
termination, or when the disk is detached.
"""

from xml.etree.ElementTree import Element

from .user_text import text_of
from .vms import CLONING, CLONING_FAILURE, FAILURES, HOLD, PENDING, Vm

#: The drivers with ``LN_TARGET = "SYSTEM"`` in oned.conf.
_COPYING_DRIVERS = ("local", "ssh", "fs_lvm", "fs_lvm_ssh")


def is_copied(disk: Element) -> bool:
    """Return whether a VM writes to a copy of a persistent disk's image."""
    return (
        text_of(disk, "TM_MAD") in _COPYING_DRIVERS
        or text_of(disk, "TM_MAD_SYSTEM").lower() == "ssh"
        or text_of(disk, "LN_TARGET") == "SYSTEM"
    )


def has_booted(vm: Vm) -> bool:
    """Return whether a guest has had its disks. ``onevm recover --recreate`` resets that."""
    return bool(text_of(vm.element, "DEPLOY_ID"))


def termination_risk(vm: Vm) -> str:
    """Return why terminating a VM now would lose writes, and the remedy; "" if it would not.

    In these states, DispatchManager::terminate releases the images without saving the disks.
    """
    disks = vm.element.findall("TEMPLATE/DISK[SAVE='YES']")
    if not has_booted(vm) or not any(map(is_copied, disks)):
        return ""
    loss = f"terminating VM {vm.vm_id} now would lose the changes to its persistent disk"
    if vm.lcm in FAILURES:
        return f"{loss}: an admin must first run onevm recover --retry {vm.vm_id}"
    if vm.state in (PENDING, HOLD, CLONING, CLONING_FAILURE):
        return f"{loss}: wait until it runs again"
    return ""
