"""Checks the objects that a template names, where oned itself does not.

- For a disk, oned checks the rights on the image that ``IMAGE`` names, if there is one, but uses
  the one in ``IMAGE_ID`` (VirtualMachineDisk::authorize).
- It checks no right for a NIC whose network the scheduler chooses (VirtualMachineNic::authorize).
- It runs a scheduled backup as oneadmin, on any datastore (ScheduledActionManager.cc).
- It imports any appliance for anybody, with its marketplace's credentials (ImageAPI.cc).
"""

import re
from collections.abc import Mapping

from ...user_text import numbers_in, text_of
from . import templates
from .attributes import sections, single_values
from .forms import FORMS
from .questions import Caller
from .values import RejectionError

#: The sections of a VM that name other objects.
SECTIONS = ("DISK", "NIC", "NIC_ALIAS", "PCI", "CONTEXT", "SCHED_ACTION")
_NIC_SECTIONS = ("NIC", "NIC_ALIAS", "PCI")
#: The types of the images in a file datastore, by name and by number (include/Image.h).
FILE_TYPES = ("KERNEL", "RAMDISK", "CONTEXT", "3", "4", "5")
_FILE_ID = re.compile(r'IMAGE_ID\s*=\s*"?([0-9]+)', re.IGNORECASE)
_FILE_NAME = FORMS["file-name"]
#: Each image costs a query.
_MAX_IMAGES = 300


def image_ids(template: templates.Template) -> "set[str]":
    """Return the ``IMAGE_ID`` of each disk that has one."""
    return {disk["IMAGE_ID"] for disk in sections(template, "DISK") if disk.get("IMAGE_ID")}


def check_images(ids: "set[str]", caller: Caller) -> None:
    """Refuse an image that the caller may not use."""
    if len(ids) > _MAX_IMAGES:
        raise RejectionError(f"a VM may have at most {_MAX_IMAGES} disks")
    for image_id in sorted(ids):
        caller.read("image", _id_of("DISK/IMAGE_ID", image_id))


def check_nics(template: templates.Template, caller: Caller, *, is_scheduled: bool) -> None:
    """Refuse a NIC that would have no network, or one whose rights oned does not check.

    :param is_scheduled: whether the scheduler will see the NICs, as for a new VM.
    """
    for name in _NIC_SECTIONS:
        for nic in sections(template, name):
            if name != "PCI" or nic.get("TYPE"):
                _check_nic(name, nic, caller, is_scheduled=is_scheduled and name == "NIC")


def _check_nic(name: str, nic: "Mapping[str, str]", caller: Caller, *, is_scheduled: bool) -> None:
    if nic.get("NETWORK_MODE", "").lower() != "auto":
        # Its port would end in the hypervisor itself, without a bridge or a filter.
        if not nic.get("NETWORK") and not nic.get("NETWORK_ID"):
            raise RejectionError(f"a {name} needs a NETWORK or NETWORK_ID")
        return
    if not is_scheduled:
        raise RejectionError(f"{name}/NETWORK_MODE can be auto only for the NIC of a new VM")
    if nic.get("NETWORK_ID"):
        caller.read("vn", _id_of("NIC/NETWORK_ID", nic["NETWORK_ID"]))
    for group_id in set(numbers_in(nic.get("SECURITY_GROUPS", ""))):
        caller.read("secgroup", group_id)


def check_context_files(template: templates.Template, caller: Caller) -> None:
    """Refuse a context file whose name would reach a shell, although it is no plain file name."""
    for context in sections(template, "CONTEXT"):
        for image_id in _FILE_ID.findall(context.get("FILES_DS", "")):
            image = caller.read("image", int(image_id))
            check_file_name(text_of(image, "NAME"), f"the name of the context file {image_id}")


def check_scheduled_backups(template: templates.Template, caller: Caller) -> None:
    """Refuse a scheduled backup to a datastore that the caller may not use."""
    for action in sections(template, "SCHED_ACTION"):
        # An update keeps whichever of the two it omits.
        if action.get("ARGS") and not action.get("ACTION"):
            raise RejectionError("SCHED_ACTION/ARGS needs its ACTION")
        if action.get("ACTION") == "backup":
            datastore_id = action.get("ARGS", "").partition(",")[0]
            caller.read("datastore", _id_of("SCHED_ACTION/ARGS", datastore_id))


def check_new_vm(template: templates.Template, ids: "set[str]", caller: Caller) -> None:
    """Check all that the attributes of a new VM name, with the images that have these IDs."""
    check_images(ids, caller)
    check_nics(template, caller, is_scheduled=True)
    check_context_files(template, caller)
    check_scheduled_backups(template, caller)


def check_file_name(name: str, label: str) -> None:
    """Refuse a name that an image in a file datastore must not have."""
    if not _FILE_NAME.pattern.fullmatch(name):
        raise RejectionError(f"{label} must be {_FILE_NAME.description}")


def check_new_image(template: templates.Template, caller: Caller) -> None:
    """Refuse a file with an unsafe name, and an appliance that the caller may not use."""
    if any(kind.upper() in FILE_TYPES for kind in single_values(template, "TYPE")):
        for name in single_values(template, "NAME"):
            check_file_name(name, "the attribute NAME")
    for appliance_id in set(single_values(template, "FROM_APP")):
        try:
            caller.read("marketapp", int(appliance_id))
        except RejectionError as refusal:
            message = "FROM_APP must be the ID of an appliance that you may use"
            raise RejectionError(message, refusal.code) from None


def check_renamed_image(image_id: object, name: str, caller: Caller) -> None:
    """Refuse an unsafe name for an image in a file datastore."""
    if _FILE_NAME.pattern.fullmatch(name):
        return
    if text_of(caller.read("image", image_id), "TYPE") in FILE_TYPES:
        check_file_name(name, "the name of a file")


def _id_of(path: str, text: str) -> int:
    """Return the number in a value; one from an admin's template may have any form."""
    if not FORMS["int"].pattern.fullmatch(text.strip()):
        raise RejectionError(f"the attribute {path} must be a whole number")
    return int(text)
