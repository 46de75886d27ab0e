"""Images.

They have no content, unless a test sets ``world.data["files"]`` to a folder. Then an image from a
path is copied there, and a machine's disk is the file ``VM.DISK`` there, or else that of its image.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Any

from . import attributes as at
from .core import (
    ACTION,
    ALLOCATE,
    INTERNAL,
    RefusalError,
    World,
    check_name,
    now,
    stamp,
)
from .datastores import capacity_mb

_IMAGE_TYPES = ["OS", "CDROM", "DATABLOCK", "KERNEL", "RAMDISK", "CONTEXT", "BACKUP"]


def image_allocate(oned: Any, user: Any, text: str, datastore: int, unchecked: bool = False) -> int:
    world: World = oned.world
    template = [list(pair) for pair in dict(oned.world.read_template(text)).items()]
    store = world.get("datastore", datastore)
    if store["kind"] in (1, 3):
        raise RefusalError(
            ALLOCATE,
            "Error allocating a new image. New images can only be allocated in a files or image"
            " datastore.",
        )
    size = _image_size(template)
    if size > capacity_mb(store) and not unchecked:
        raise RefusalError(ACTION, "Not enough space in datastore")
    world.may(user, "CREATE", "image")
    problem = _image_problem(world, user, template, store)
    if problem:
        raise RefusalError(ALLOCATE, f"Error allocating a new image. {problem}")
    kind = _IMAGE_TYPES.index((at.take(template, "TYPE") or "OS").upper())
    fields = {key: at.take(template, key) for key in ("PATH", "SOURCE", "FORMAT", "FS")}
    for key in ("SIZE", "DRIVER", "TM_MAD"):
        at.take(template, key)
    persistent = at.take(template, "PERSISTENT").upper() == "YES" and kind < 3
    if kind < 3 and not at.get(template, "DEV_PREFIX"):
        at.put(template, "DEV_PREFIX", "hd" if kind == 1 else "sd")
    if not fields["PATH"]:
        fields["FORMAT"] = at.get(store["template"], "DRIVER") or fields["FORMAT"] or "raw"
    elif world.data.get("files"):
        fields["SOURCE"] = f"{world.data['files']}/{world.data['last'].get('image', -1) + 1}"
        content = Path(shutil.copyfile(fields["PATH"], fields["SOURCE"])).read_bytes()
        fields["FORMAT"] = "qcow2" if content.startswith(b"QFI\xfb") else "raw"
    return world.insert(
        "image",
        user,
        at.take(template, "NAME"),
        template=template,
        kind=kind,
        persistent=persistent,
        size=size,
        datastore=datastore,
        status=1,
        ready=now() + world.image_delay,
        gone=None,
        **{key.lower(): value for key, value in fields.items()},
    )


def _image_size(template: at.Template) -> int:
    path = at.get(template, "PATH")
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
    if not at.get(template, "SIZE").isdigit():
        raise RefusalError(INTERNAL, f"{prefix}Wrong number or missing SIZE attribute.")
    return int(at.get(template, "SIZE"))


def _image_problem(world: World, user: Any, template: at.Template, store: Any) -> str:
    name = at.get(template, "NAME")
    try:
        check_name(name)
    except RefusalError as refusal:
        return refusal.text
    word = (at.get(template, "TYPE") or "OS").upper()
    if word not in _IMAGE_TYPES:
        return "Unknown type in template."
    is_file = word in ("KERNEL", "RAMDISK", "CONTEXT")
    if store["kind"] == 2 and not is_file:
        return (
            "Only IMAGES of type KERNEL, RAMDISK and CONTEXT can be registered in a FILE_DS"
            " datastore"
        )
    if store["kind"] == 0 and is_file:
        return (
            "IMAGES of type KERNEL, RAMDISK and CONTEXT cannot be registered in an IMAGE_DS"
            " datastore"
        )
    other = world.named("image", name, user["id"])
    if other is not None:
        return f"NAME is already taken by IMAGE {other['id']}."
    if at.get(template, "PATH") and at.get(template, "SOURCE"):
        return "PATH and SOURCE cannot be both set."
    if at.get(template, "SOURCE") and not at.get(template, "FORMAT"):
        return "SOURCE needs FORMAT to be set."
    return ""


def image_state(one: Any) -> int:
    """Give the state, which changes by itself. One whose name begins with broken fails."""
    if one["gone"] is not None:
        return 7
    if now() < one["ready"]:
        return 4
    return 5 if one["name"].startswith("broken") else one["status"]


def image_users(world: World, one: Any) -> list[int]:
    """Return the virtual machines with a disk from an image."""
    return [
        vm["id"]
        for vm in world.live_vms()
        if any(disk.get("IMAGE_ID") == str(one["id"]) for disk in at.get_all(vm["machine"], "DISK"))
    ]


def image_sweep(world: World) -> None:
    """Remove what has been deleted for long enough."""
    for ident, one in list(world.pool("image").items()):
        if one["gone"] is not None and now() >= one["gone"]:
            world.pool("image").pop(ident)


def image_xml(world: World, one: Any, extended: bool = True) -> str:
    state = image_state(one)
    users = image_users(world, one)
    if users and state == 1:
        state = 8 if one["persistent"] else 2
    template = list(one["template"])
    if state == 5:
        at.put(
            template, "ERROR", f"{stamp()} : Error copying image in the datastore: no space left"
        )
    store = world.pool("datastore").get(str(one["datastore"]), {"name": ""})
    source = one["source"] or (
        "" if state == 4 else f"/var/lib/one/datastores/{one['datastore']}/x"
    )
    return (
        f"<IMAGE>{world.head(one)}{world.permissions(one)}<TYPE>{one['kind']}</TYPE>"
        f"<DISK_TYPE>0</DISK_TYPE><PERSISTENT>{int(one['persistent'])}</PERSISTENT>"
        f"<REGTIME>1</REGTIME><MODTIME>1</MODTIME>"
        f"{at.cdata('SOURCE', source)}{at.cdata('PATH', one['path'])}"
        f"{at.cdata('FORMAT', one['format'] or 'raw')}{at.cdata('FS', one['fs'])}"
        f"<SIZE>{one['size']}</SIZE><STATE>{state}</STATE><PREV_STATE>{state}</PREV_STATE>"
        f"<RUNNING_VMS>{len(users)}</RUNNING_VMS><CLONING_OPS>0</CLONING_OPS><CLONING_ID>-1</CLONING_ID>"
        f"<TARGET_SNAPSHOT>-1</TARGET_SNAPSHOT><DATASTORE_ID>{one['datastore']}</DATASTORE_ID>"
        f"<DATASTORE>{store['name']}</DATASTORE>{world.ids('VMS', users)}<CLONES></CLONES>"
        f"<APP_CLONES></APP_CLONES>{at.to_xml(template)}<SNAPSHOTS><ALLOW_ORPHANS>NO</ALLOW_ORPHANS>"
        "<CURRENT_BASE>-1</CURRENT_BASE><NEXT_SNAPSHOT>0</NEXT_SNAPSHOT></SNAPSHOTS>"
        "<BACKUP_INCREMENTS></BACKUP_INCREMENTS><BACKUP_DISK_IDS></BACKUP_DISK_IDS></IMAGE>"
    )


def image_persistent(oned: Any, user: Any, oid: int, persistent: bool) -> int:
    oned.world.may(user, "MANAGE", "image", oid)
    one = oned.world.get("image", oid)
    if one["kind"] in (3, 4, 5):
        raise RefusalError(ACTION, "KERNEL, RAMDISK and CONTEXT must be non-persistent")
    if image_users(oned.world, one):
        word = "persistent" if persistent else "non-persistent"
        raise RefusalError(INTERNAL, f"Could not make image {word}: Image cannot be in state USED.")
    if image_state(one) not in (1, 3):
        word = "persistent" if persistent else "non-persistent"
        raise RefusalError(INTERNAL, f"Could not make image {word}: Image state must be READY")
    one["persistent"] = persistent
    return oid


def image_chtype(oned: Any, user: Any, oid: int, word: str) -> int:
    oned.world.may(user, "MANAGE", "image", oid)
    one = oned.world.get("image", oid)
    kind = _IMAGE_TYPES.index(word.upper()) if word.upper() in _IMAGE_TYPES else 0
    if (one["kind"] < 3) != (kind < 3):
        raise RefusalError(
            ACTION,
            "Cannot change image type to an incompatible type for the current datastore.",
        )
    one["kind"] = kind
    return oid


def image_rename(oned: Any, user: Any, oid: int, name: str) -> int:
    oned.world.may(user, "MANAGE", "image", oid)
    one = oned.world.get("image", oid)
    check_name(name)
    oned.world.refuse_taken("image", name, one["uid"])
    one["name"] = name
    return oid


def vm_disksaveas(oned: Any, user: Any, oid: int, number: int, name: str, kind: str, _: int) -> int:
    """Copy a disk to a new image (VirtualMachineAPI.cc). The machine's passing state is omitted."""
    world: World = oned.world
    vm = world.get("vm", oid)
    if vm["state"] not in (4, 5, 8, 9) and (vm["state"], vm["lcm"]) != (3, 3):
        raise RefusalError(INTERNAL, "VM has to be RUNNING, POWEROFF or SUSPENDED to save disks.")
    disks = {int(disk["DISK_ID"]): disk for disk in at.get_all(vm["machine"], "DISK")}
    if number not in disks:
        raise RefusalError(INTERNAL, "Cannot use DISK. DISK does not exist.")
    if "IMAGE_ID" not in disks[number]:
        raise RefusalError(INTERNAL, "Cannot use DISK. DISK does not have a valid IMAGE_ID.")
    world.may(user, "MANAGE", "vm", oid)
    old = world.get("image", int(disks[number]["IMAGE_ID"]))
    own = Path(world.data["files"], f"{oid}.{number}")
    path = own if own.exists() else old["source"]
    text = f'NAME="{name}"\nTYPE="{kind or _IMAGE_TYPES[old["kind"]]}"\nPATH="{path}"'
    new = image_allocate(oned, user, text, old["datastore"])
    world.get("image", new).update(path="", format=old["format"])
    return new


def image_delete(oned: Any, user: Any, oid: int, force: bool = False) -> int:
    oned.world.may(user, "MANAGE", "image", oid)
    one = oned.world.get("image", oid)
    if image_state(one) == 4 and not force:
        raise RefusalError(
            INTERNAL,
            "Image locked, use --force flag to remove the image. Force delete may leave some files"
            " on Datastore",
        )
    if users := image_users(oned.world, one):
        words = f"Cannot delete image. There are {len(users)} VMs using it."
        raise RefusalError(ACTION, words)
    one["gone"] = now() + oned.world.image_delay
    return oid
