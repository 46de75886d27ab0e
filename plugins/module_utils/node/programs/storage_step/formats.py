"""Give the drivers the recorded format of a disk, which they would let qemu-img guess.

The guest writes the first bytes of a raw disk, and so could choose any format and backing file.
"""

import os
import re
from pathlib import Path
from xml.etree.ElementTree import Element

from ...bans import is_admin
from ...disk_headers import stored_dependency
from ...storage_drivers import LVM_DRIVERS
from ...user_text import number_of, text_of
from ..recorded_format import ASSUME, PROGRAM, RECORD
from .hosts import StepError, run_on
from .step import Step, oned_client, split_location

#: The transfer actions whose scripts may give a raw disk to qemu-img, and the index of the argument
#: that names the host. After ``premigrate``, vmm/kvm/migrate does so.
_PROBING_ACTIONS = {
    "clone": 1,
    "ln": 1,
    "resize": 0,
    "premigrate": 0,
    "prebackup": 0,
    "prebackup_live": 0,
    "restore": 0,
}


def answering(disk_format: str) -> str:
    """Return a ``QEMU_IMG`` for a script that only asks for the format, on whatever host."""
    return f"echo file format: {disk_format}"


def use_format_of_image(step: Step, image: Element, datastore: Element) -> None:
    """Make a script of the driver ``fs`` use an image's recorded format."""
    if step.driver != "fs":
        return
    disk_format = _known_or_raw(text_of(image, "FORMAT"))
    if step.action == "export":
        os.environ["QEMU_IMG"] = answering(disk_format)
    elif step.action == "clone":
        _refuse_dependent_image(text_of(image, "PATH"), disk_format, number_of(image, "CLONING_ID"))
        if disk_format != "qcow2":
            os.environ["QEMU_IMG"] = f"{PROGRAM} {ASSUME} {disk_format}"
    elif step.action == "snap_revert" and disk_format == "raw":
        # The script takes every image of a datastore with the driver qcow2 for a qcow2 file.
        for driver in datastore.findall("TM_MAD"):
            driver.text = "shared" if driver.text == "qcow2" else driver.text


def _refuse_dependent_image(source: str, disk_format: str, image_id: int) -> None:
    """Refuse a user's image that refers to other files; it predates b2ct's check of imports."""
    if disk_format == "raw" or not source.startswith("/"):
        return
    dependency = stored_dependency(Path(source), disk_format)
    if dependency:
        oned = oned_client()
        owner = number_of(oned.info("one.image.info", image_id), "UID")
        if not is_admin(oned.info("one.user.info", owner)):
            raise StepError(f"image {image_id} refers to other files: {dependency}")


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
    formats = {}
    for disk in step.vm.element.findall("TEMPLATE/DISK"):
        disk_format = _known_or_raw(text_of(disk, "DRIVER"))
        name = f"disk.{text_of(disk, 'DISK_ID')}"
        formats[f"{step.vm.vm_id}.{name}"] = disk_format
        if text_of(disk, "SOURCE").startswith("/"):
            formats[Path(text_of(disk, "SOURCE")).name] = disk_format
        if name == path.name and step.action in ("clone", "ln"):
            source = text_of(disk, "SOURCE")
            _refuse_dependent_image(source, disk_format, number_of(disk, "IMAGE_ID"))
        if name == path.name and disk_format == "raw":
            # On the front-end, the scripts put /bin first, and probe temporary copies.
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
