"""The image methods of the fake oned.

Images have no content, unless a test sets ``world.data["files"]`` to a folder. An image with a PATH
is then copied there, and a VM's disk is the file ``VM.DISK`` there, or else its image's file.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

from . import attributes as attrs
from .core import (
    ACTION,
    ALLOCATE,
    AUTHORIZATION,
    INTERNAL,
    RefusalError,
    World,
    check_name,
    now,
    stamp,
)
from .datastores import capacity_mb
from .people import exceeded_quota

_IMAGE_TYPES = ["OS", "CDROM", "DATABLOCK", "KERNEL", "RAMDISK", "CONTEXT", "BACKUP"]


def image_allocate(
    oned: Any, user: Any, template_text: str, datastore_id: int, unchecked: bool = False
) -> int:
    """Implement ``one.image.allocate``: validate the template and return the new image's ID.

    System and backup datastores (types 1 and 3) take no images, and ``unchecked`` skips the
    capacity check. Image types below 3 are disks; the others are files and backups. If a test has
    set the folder ``world.data["files"]``, the file at PATH is copied there.
    """
    world: World = oned.world
    template = [list(pair) for pair in dict(oned.world.read_template(template_text)).items()]
    datastore = world.get("datastore", datastore_id)
    if datastore["kind"] in (1, 3):
        raise RefusalError(
            ALLOCATE,
            "Error allocating a new image. New images can only be allocated in a files or image"
            " datastore.",
        )
    size = _image_size(template)
    if size > capacity_mb(datastore) and not unchecked:
        raise RefusalError(ACTION, "Not enough space in datastore")
    world.may_all(user, [("CREATE", "image", -1), ("USE", "datastore", datastore_id)])
    demand = {"DATASTORE": {str(datastore_id): {"IMAGES": 1, "SIZE": size}}}
    if quota_error := exceeded_quota(world, user, demand):
        raise RefusalError(AUTHORIZATION, f"User [{user['id']}] : {quota_error}.")
    rejection = _image_rejection(world, user, template, datastore)
    if rejection:
        raise RefusalError(ALLOCATE, f"Error allocating a new image. {rejection}")
    type_index = _IMAGE_TYPES.index((attrs.take(template, "TYPE") or "OS").upper())
    fields = {key: attrs.take(template, key) for key in ("PATH", "SOURCE", "FORMAT", "FS")}
    for key in ("SIZE", "DRIVER", "TM_MAD"):
        attrs.take(template, key)
    persistent = attrs.take(template, "PERSISTENT").upper() == "YES" and type_index < 3
    if type_index < 3 and not attrs.get(template, "DEV_PREFIX"):
        attrs.put(template, "DEV_PREFIX", "hd" if type_index == 1 else "sd")
    if not fields["PATH"]:
        fields["FORMAT"] = attrs.get(datastore["template"], "DRIVER") or fields["FORMAT"] or "raw"
    elif world.data.get("files"):
        fields["SOURCE"] = f"{world.data['files']}/{world.data['last'].get('image', -1) + 1}"
        content = Path(shutil.copyfile(fields["PATH"], fields["SOURCE"])).read_bytes()
        fields["FORMAT"] = "qcow2" if content.startswith(b"QFI\xfb") else "raw"
    return world.insert(
        "image",
        user,
        attrs.take(template, "NAME"),
        template=template,
        kind=type_index,
        persistent=persistent,
        size=size,
        datastore=datastore_id,
        status=1,
        ready=now() + world.image_delay,
        gone=None,
        **{key.lower(): value for key, value in fields.items()},
    )


def _image_size(template: attrs.Template) -> int:
    """Return a new image's size in MiB.

    That is the size of the local file at PATH, a fixed 10 for any other PATH such as a URL, or the
    SIZE attribute if there is no PATH.
    """
    path = attrs.get(template, "PATH")
    prefix = "Cannot parse image SIZE: "
    if path.startswith("/"):
        try:
            return Path(path).stat().st_size // 1048576 + 1
        except OSError:
            raise RefusalError(
                INTERNAL, f"{prefix}Error: Not allowed to copy image file {path}"
            ) from None
    if path:
        return 10
    if not attrs.get(template, "SIZE").isdigit():
        raise RefusalError(INTERNAL, f"{prefix}Wrong number or missing SIZE attribute.")
    return int(attrs.get(template, "SIZE"))


def _image_rejection(world: World, user: Any, template: attrs.Template, datastore: Any) -> str:
    """Return oned's reason for rejecting a new image, or "" if the image is valid.

    A datastore's ``kind`` is 0 for an image datastore and 2 for a files datastore.
    """
    name = attrs.get(template, "NAME")
    try:
        check_name(name)
    except RefusalError as refusal:
        return refusal.text
    type_name = (attrs.get(template, "TYPE") or "OS").upper()
    if type_name not in _IMAGE_TYPES:
        return "Unknown type in template."
    is_file = type_name in ("KERNEL", "RAMDISK", "CONTEXT")
    if datastore["kind"] == 2 and not is_file:
        return (
            "Only IMAGES of type KERNEL, RAMDISK and CONTEXT can be registered in a FILE_DS"
            " datastore"
        )
    if datastore["kind"] == 0 and is_file:
        return (
            "IMAGES of type KERNEL, RAMDISK and CONTEXT cannot be registered in an IMAGE_DS"
            " datastore"
        )
    same_name = world.named("image", name, user["id"])
    if same_name is not None:
        return f"NAME is already taken by IMAGE {same_name['id']}."
    if attrs.get(template, "PATH") and attrs.get(template, "SOURCE"):
        return "PATH and SOURCE cannot be both set."
    if attrs.get(template, "SOURCE") and not attrs.get(template, "FORMAT"):
        return "SOURCE needs FORMAT to be set."
    return ""


def image_state(image: Any) -> int:
    """Return an image's current STATE: 7 (DELETE), 4 (LOCKED), or its stored status.

    An image whose name starts with ``broken`` ends up in 5 (ERROR).
    """
    if image["gone"] is not None:
        return 7
    if now() < image["ready"]:
        return 4
    return 5 if image["name"].startswith("broken") else image["status"]


def vms_using_image(world: World, image: Any) -> list[int]:
    """Return the IDs of the VMs that have a disk from the image."""
    return [
        vm["id"]
        for vm in world.live_vms()
        if any(
            disk.get("IMAGE_ID") == str(image["id"])
            for disk in attrs.get_all(vm["machine"], "DISK")
        )
    ]


def image_sweep(world: World) -> None:
    """Remove the deleted images whose deletion delay has passed."""
    for image_id, image in list(world.pool("image").items()):
        if image["gone"] is not None and now() >= image["gone"]:
            world.pool("image").pop(image_id)


def image_xml(world: World, image: Any, extended: bool = True) -> str:
    """Return an image's XML.

    A READY image (state 1) that VMs use is shown as USED (2), or as USED_PERS (8) if it is
    persistent. An image in ERROR (5) gets a driver's error message, and a new LOCKED image (4) has
    no default SOURCE yet.
    """
    state = image_state(image)
    vm_ids = vms_using_image(world, image)
    if vm_ids and state == 1:
        state = 8 if image["persistent"] else 2
    template = list(image["template"])
    if state == 5:
        attrs.put(
            template, "ERROR", f"{stamp()} : Error copying image in the datastore: no space left"
        )
    datastore = world.pool("datastore").get(str(image["datastore"]), {"name": ""})
    source = image["source"] or (
        "" if state == 4 else f"/var/lib/one/datastores/{image['datastore']}/x"
    )
    return (
        f"<IMAGE>{world.head(image)}{world.permissions(image)}<TYPE>{image['kind']}</TYPE>"
        f"<DISK_TYPE>0</DISK_TYPE><PERSISTENT>{int(image['persistent'])}</PERSISTENT>"
        f"<REGTIME>1</REGTIME><MODTIME>1</MODTIME>"
        f"{attrs.cdata('SOURCE', source)}{attrs.cdata('PATH', image['path'])}"
        f"{attrs.cdata('FORMAT', image['format'] or 'raw')}{attrs.cdata('FS', image['fs'])}"
        f"<SIZE>{image['size']}</SIZE><STATE>{state}</STATE><PREV_STATE>{state}</PREV_STATE>"
        f"<RUNNING_VMS>{len(vm_ids)}</RUNNING_VMS><CLONING_OPS>0</CLONING_OPS><CLONING_ID>-1</CLONING_ID>"
        f"<TARGET_SNAPSHOT>-1</TARGET_SNAPSHOT><DATASTORE_ID>{image['datastore']}</DATASTORE_ID>"
        f"<DATASTORE>{datastore['name']}</DATASTORE>{world.ids('VMS', vm_ids)}<CLONES></CLONES>"
        f"<APP_CLONES></APP_CLONES>{attrs.to_xml(template)}<SNAPSHOTS><ALLOW_ORPHANS>NO</ALLOW_ORPHANS>"
        "<CURRENT_BASE>-1</CURRENT_BASE><NEXT_SNAPSHOT>0</NEXT_SNAPSHOT></SNAPSHOTS>"
        "<BACKUP_INCREMENTS></BACKUP_INCREMENTS><BACKUP_DISK_IDS></BACKUP_DISK_IDS></IMAGE>"
    )


def image_persistent(oned: Any, user: Any, oid: int, persistent: bool) -> int:
    """Implement ``one.image.persistent``: refuse file images and those in use or not ready.

    The file types 3 to 5 are KERNEL, RAMDISK and CONTEXT. The accepted states are READY (1) and
    DISABLED (3).
    """
    oned.world.may(user, "MANAGE", "image", oid)
    image = oned.world.get("image", oid)
    if image["kind"] in (3, 4, 5):
        raise RefusalError(ACTION, "KERNEL, RAMDISK and CONTEXT must be non-persistent")
    if vms_using_image(oned.world, image):
        persistence = "persistent" if persistent else "non-persistent"
        raise RefusalError(
            INTERNAL, f"Could not make image {persistence}: Image cannot be in state USED."
        )
    if image_state(image) not in (1, 3):
        persistence = "persistent" if persistent else "non-persistent"
        raise RefusalError(
            INTERNAL, f"Could not make image {persistence}: Image state must be READY"
        )
    image["persistent"] = persistent
    return oid


def image_chtype(oned: Any, user: Any, oid: int, type_name: str) -> int:
    """Implement ``one.image.chtype``: a disk type cannot become a file type, or the reverse.

    Types below 3 (OS, CDROM, DATABLOCK) are disks. An unknown type name counts as OS.
    """
    oned.world.may(user, "MANAGE", "image", oid)
    image = oned.world.get("image", oid)
    type_index = _IMAGE_TYPES.index(type_name.upper()) if type_name.upper() in _IMAGE_TYPES else 0
    if (image["kind"] < 3) != (type_index < 3):
        raise RefusalError(
            ACTION,
            "Cannot change image type to an incompatible type for the current datastore.",
        )
    image["kind"] = type_index
    return oid


def image_rename(oned: Any, user: Any, oid: int, name: str) -> int:
    oned.world.may(user, "MANAGE", "image", oid)
    image = oned.world.get("image", oid)
    check_name(name)
    oned.world.refuse_taken("image", name, image["uid"])
    image["name"] = name
    return oid


def vm_disksaveas(
    oned: Any, user: Any, oid: int, disk_id: int, name: str, image_type: str, _: int
) -> int:
    """Implement ``one.vm.disksaveas``: copy a VM's disk to a new image and return its ID.

    The checks follow VirtualMachineAPI.cc, but the VM enters no transient state. It must be STOPPED
    (4), SUSPENDED (5), POWEROFF (8), UNDEPLOYED (9) or running (3, 3). The content comes from the
    file ``VM.DISK`` if a test wrote one, or else from the disk's image.
    """
    world: World = oned.world
    vm = world.get("vm", oid)
    if vm["state"] not in (4, 5, 8, 9) and (vm["state"], vm["lcm"]) != (3, 3):
        raise RefusalError(INTERNAL, "VM has to be RUNNING, POWEROFF or SUSPENDED to save disks.")
    disks = {int(disk["DISK_ID"]): disk for disk in attrs.get_all(vm["machine"], "DISK")}
    if disk_id not in disks:
        raise RefusalError(INTERNAL, "Cannot use DISK. DISK does not exist.")
    if "IMAGE_ID" not in disks[disk_id]:
        raise RefusalError(INTERNAL, "Cannot use DISK. DISK does not have a valid IMAGE_ID.")
    world.may(user, "MANAGE", "vm", oid)
    source_image = world.get("image", int(disks[disk_id]["IMAGE_ID"]))
    vm_disk_file = Path(world.data["files"], f"{oid}.{disk_id}")
    path = vm_disk_file if vm_disk_file.exists() else source_image["source"]
    template_text = (
        f'NAME="{name}"\nTYPE="{image_type or _IMAGE_TYPES[source_image["kind"]]}"\nPATH="{path}"'
    )
    new_image_id = image_allocate(oned, user, template_text, source_image["datastore"])
    world.get("image", new_image_id).update(path="", format=source_image["format"])
    return new_image_id


def image_delete(oned: Any, user: Any, oid: int, force: bool = False) -> int:
    """Implement ``one.image.delete``: the image disappears after ``image_delay`` seconds.

    An image that is LOCKED (state 4) needs ``force``, and one that VMs use is always refused.
    """
    oned.world.may(user, "MANAGE", "image", oid)
    image = oned.world.get("image", oid)
    if image_state(image) == 4 and not force:
        raise RefusalError(
            INTERNAL,
            "Image locked, use --force flag to remove the image. Force delete may leave some files"
            " on Datastore",
        )
    if vm_ids := vms_using_image(oned.world, image):
        message = f"Cannot delete image. There are {len(vm_ids)} VMs using it."
        raise RefusalError(ACTION, message)
    image["gone"] = now() + oned.world.image_delay
    return oid
