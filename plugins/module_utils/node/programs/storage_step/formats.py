"""Give the drivers the recorded format of a disk, which they would let qemu-img guess.

The guest writes the first bytes of a raw disk, and so could choose any format and backing file.
"""

import os
import re
from pathlib import Path
from xml.etree.ElementTree import Element

from ...storage_drivers import LVM_DRIVERS
from ...user_text import text_of
from ..recorded_format import ASSUME, PROGRAM, RECORD
from .hosts import StepError, run_on
from .step import Step, split_location

#: The transfer actions whose scripts may give a raw disk to qemu-img, and the index of the argument
#: that names the host. After ``premigrate``, vmm/kvm/migrate does so.
_PROBING_ACTIONS = {
    "clone": 1,
    "ln": 1,
    "resize": 0,
    "premigrate": 0,
    "prebackup": 0,
    "prebackup_live": 0,
}


def answering(disk_format: str) -> str:
    """Return a ``QEMU_IMG`` for a script that only asks for the format, on whatever host."""
    return f"echo file format: {disk_format}"


def use_format_of_image(step: Step, action: Element) -> None:
    """Set ``QEMU_IMG`` for the scripts ``clone`` and ``export`` of the driver ``fs``."""
    disk_format = _known_or_raw(text_of(action, "IMAGE/FORMAT"))
    if (step.driver, step.action) == ("fs", "export"):
        os.environ["QEMU_IMG"] = answering(disk_format)
    elif (step.driver, step.action) == ("fs", "clone") and disk_format != "qcow2":
        os.environ["QEMU_IMG"] = f"{PROGRAM} {ASSUME} {disk_format}"


def may_guess(step: Step) -> bool:
    """Return whether a transfer script may let qemu-img guess a disk's format."""
    if step.action.startswith("prebackup"):
        return True
    if step.driver in LVM_DRIVERS:
        return step.driver != "lvm" and step.action in ("clone", "ln", "premigrate")
    if step.driver == "ceph":
        return step.action in _PROBING_ACTIONS and (
            step.mode == "ssh" or step.action == "premigrate"
        )
    return step.action in _PROBING_ACTIONS and step.driver != "dummy"


def record_on_host(step: Step) -> None:
    """Tell the qemu-img of the step's host the formats of the VM's disks and of their images."""
    host, path = split_location(step.arguments[_PROBING_ACTIONS[step.action]])
    vm_id = int(step.arguments[-2])
    formats = {}
    for disk in step.vm.element.findall("TEMPLATE/DISK"):
        disk_format = _known_or_raw(text_of(disk, "DRIVER"))
        name = f"disk.{text_of(disk, 'DISK_ID')}"
        formats[f"{vm_id}.{name}"] = disk_format
        if text_of(disk, "SOURCE").startswith("/"):
            formats[Path(text_of(disk, "SOURCE")).name] = disk_format
        if name == path.name and step.driver in LVM_DRIVERS and disk_format == "raw":
            # The script sizes the volume from a temporary copy of the image's first bytes.
            os.environ["QEMU_IMG"] = f"{PROGRAM} {ASSUME} raw"
    try:
        run_on(host, "qemu-img", RECORD, *(f"{name}={value}" for name, value in formats.items()))
    except StepError as error:
        if set(formats.values()) - {"qcow2"}:
            raise StepError(
                f"cannot record the disks' formats ({error}). If it is up, deploy the host"
            ) from None


def _known_or_raw(disk_format: str) -> str:
    """Return a recorded format. As in oned, a disk without one is raw."""
    return (
        disk_format.lower()
        if re.fullmatch("(?i)qcow2?|vmdk|vdi|vhdx|vpc|qed", disk_format)
        else "raw"
    )
