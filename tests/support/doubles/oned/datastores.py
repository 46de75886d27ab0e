"""Datastores. The rules are those of OpenNebula's src/datastore/Datastore.cc and its oned.conf."""

from __future__ import annotations

import os
from typing import Any

from . import attributes as attrs
from .core import ACTION, INTERNAL, RefusalError, World, check_name, now

IMAGE, SYSTEM, FILE, BACKUP = range(4)
_TYPES = ["IMAGE_DS", "SYSTEM_DS", "FILE_DS", "BACKUP_DS"]
_DISK_TYPES = {"FILE": 0, "BLOCK": 2, "RBD": 3, "ISCSI": 9}
#: For each TM_MAD: LN_TARGET, CLONE_TARGET, ALLOW_ORPHANS, DRIVER and DISK_TYPE; ``-`` means unset.
_TM_MAD_CONF = {
    "dummy": "NONE SYSTEM NO - -",
    "ssh": "SYSTEM SYSTEM YES - -",
    "local": "SYSTEM SYSTEM FORMAT - -",
    "shared": "NONE SYSTEM FORMAT - -",
    "qcow2": "NONE SYSTEM FORMAT qcow2 -",
    "fs_lvm": "SYSTEM SYSTEM NO raw BLOCK",
    "fs_lvm_ssh": "SYSTEM SYSTEM YES raw BLOCK",
    "lvm": "NONE SELF YES raw BLOCK",
    "ceph": "NONE SELF mixed raw -",
    "dev": "NONE NONE NO raw -",
    "iscsi_libvirt": "NONE SELF NO raw -",
}
#: DS_MAD -> its REQUIRED_ATTRS.
_DS_MAD_REQUIRED = {
    "dummy": "",
    "fs": "",
    "lvm": "",
    "ceph": "DISK_TYPE BRIDGE_LIST",
    "dev": "DISK_TYPE",
    "iscsi_libvirt": "DISK_TYPE ISCSI_HOST",
    "restic": "RESTIC_PASSWORD",
    "rsync": "RSYNC_HOST RSYNC_USER",
}
_FIXED_WITH_IMAGES = ("LVM_THIN_ENABLE", "NFS_AUTO_ENABLE", "NFS_AUTO_HOST", "NFS_AUTO_PATH",
                      "NFS_AUTO_OPTS")  # fmt: skip


def built_in(world: World, admin: Any) -> None:
    """Create the three datastores that oned creates at its first start (DatastorePool.cc)."""
    tm = "local" if world.release >= (7, 0) else "ssh"
    for text in (
        "NAME=system\nTYPE=SYSTEM_DS",
        "NAME=default\nTYPE=IMAGE_DS\nDS_MAD=fs",
        "NAME=files\nTYPE=FILE_DS\nDS_MAD=fs",
    ):
        _create(world, admin, attrs.parse(f"{text}\nTM_MAD={tm}"), 0)


def datastore_allocate(oned: Any, user: Any, text: str, cluster: int) -> int:
    template = oned.world.read_template(text)
    if cluster >= 0:
        oned.world.get("cluster", cluster)
    oned.world.may(user, "CREATE", "datastore")
    return _create(oned.world, user, template, max(cluster, 0))


def _create(world: World, user: Any, template: attrs.Template, cluster: int) -> int:
    """Create a datastore from a template and return its ID; drop it again if it is invalid."""
    name = attrs.get(template, "NAME")
    check_name(name)
    world.refuse_taken("datastore", name)
    # From here on, oned has used up an ID even if the template is refused.
    oid = world.insert(
        "datastore",
        user,
        attrs.take(template, "NAME"),
        clusters=[cluster],
        template=template,
        kind=_parse_type(attrs.get(template, "TYPE")),
        disk=0,
        perms=[1, 1, 0, 1, 0, 0, 0, 0, 0],
        monitored=now() + world.image_delay,
    )
    try:
        _validate_and_complete(world, world.get("datastore", oid))
    except RefusalError:
        world.drop("datastore", oid)
        raise
    return oid


def _validate_and_complete(world: World, datastore: Any) -> None:
    """Check a new datastore's drivers, and add the attributes that oned derives."""
    template = datastore["template"]
    if datastore["kind"] == SYSTEM and attrs.get(template, "DS_MAD"):
        raise RefusalError(INTERNAL, "SYSTEM datastores cannot have DS_MAD defined.")
    if datastore["kind"] != SYSTEM and not attrs.get(template, "DS_MAD"):
        raise RefusalError(INTERNAL, "No DS_MAD in template.")
    _check_ds_mad(world, datastore)
    _apply_tm_mad(world, datastore)
    attrs.take(template, "BASE_PATH")
    _set_disk_type(datastore, attrs.take(template, "DISK_TYPE") or "FILE")
    if not attrs.get(template, "SAFE_DIRS") and not attrs.get(template, "RESTRICTED_DIRS"):
        attrs.merge(template, [["RESTRICTED_DIRS", "/"], ["SAFE_DIRS", "/var/tmp"]])


def _parse_type(type_name: str) -> int:
    """Return the number of a datastore TYPE; like oned, treat an unknown one as IMAGE_DS."""
    return _TYPES.index(type_name.upper()) if type_name.upper() in _TYPES else IMAGE


def _set_disk_type(datastore: Any, disk_type: str, prefix: str = "") -> None:
    """Validate and store a datastore's DISK_TYPE; file and backup datastores have none.

    ``prefix`` starts the error text, which differs between a creation and an update.
    """
    if datastore["kind"] in (FILE, BACKUP):
        return
    if disk_type.upper() not in _DISK_TYPES:
        raise RefusalError(INTERNAL, f"{prefix}Unknown DISK_TYPE in template.")
    datastore["disk"] = _DISK_TYPES[disk_type.upper()]
    attrs.put(datastore["template"], "DISK_TYPE", disk_type.upper())


def _system_drivers(world: World, tm: str) -> list[str]:
    """Return TM_MAD_SYSTEM: the other system datastore drivers that can use ``tm``'s images."""
    if tm in ("ceph", "dev") and world.release < (7, 2):
        return ["ssh", "shared"]
    return ["ssh"] if tm in ("shared", "qcow2", "ceph") else []


def _apply_tm_mad(world: World, datastore: Any, prefix: str = "") -> None:
    """Check a datastore's TM_MAD, and add the attributes that oned.conf defines for it.

    A system datastore gets SHARED, DS_MIGRATE and ALLOW_ORPHANS. Other datastores get the driver's
    own settings, and the link target, clone target and disk type for each other system driver that
    can use their images. ``prefix`` starts the error text.
    """
    template = datastore["template"]
    tm = attrs.get(template, "TM_MAD")
    if datastore["kind"] == BACKUP:
        return
    if not tm:
        raise RefusalError(INTERNAL, f"{prefix}No TM_MAD in template.")
    if tm not in _TM_MAD_CONF or (tm == "local" and world.release < (7, 0)):
        raise RefusalError(INTERNAL, f'{prefix}TM_MAD named "{tm}" is not defined in oned.conf')
    keys = ("LN_TARGET", "CLONE_TARGET", "ALLOW_ORPHANS", "DRIVER", "DISK_TYPE")
    derived = {
        key: value
        for key, value in zip(keys, _TM_MAD_CONF[tm].split(), strict=True)
        if value != "-"
    }
    if datastore["kind"] == SYSTEM:
        derived = {
            "SHARED": "NO" if tm in ("ssh", "local") else "YES",
            "DS_MIGRATE": "NO" if tm in ("ceph", "dev", "iscsi_libvirt") else "YES",
            "ALLOW_ORPHANS": derived["ALLOW_ORPHANS"],
        }
    elif modes := _system_drivers(world, tm):
        derived["TM_MAD_SYSTEM"] = ",".join(modes)
        for mode in modes:
            ln_target, clone_target = ("SYSTEM", "SYSTEM") if mode == "ssh" else ("NONE", "SELF")
            disk_type = "RBD" if (tm, mode) == ("ceph", "shared") else "FILE"
            for key, value in (
                ("LN_TARGET", ln_target),
                ("CLONE_TARGET", clone_target),
                ("DISK_TYPE", disk_type),
            ):
                derived[f"{key}_{mode.upper()}"] = value
    for key in ("LN_TARGET", "CLONE_TARGET", "SHARED"):
        attrs.take(template, key)
    attrs.merge(template, [[key, value] for key, value in derived.items()])


def _check_ds_mad(world: World, datastore: Any, prefix: str = "") -> None:
    """Refuse a datastore with an unknown DS_MAD, or without the attributes that it requires.

    Before OpenNebula 7.2, the lvm driver requires the same attributes as ceph. ``prefix`` starts
    the error text.
    """
    template = datastore["template"]
    ds_mad = attrs.get(template, "DS_MAD")
    if datastore["kind"] == SYSTEM:
        return
    if ds_mad not in _DS_MAD_REQUIRED:
        raise RefusalError(INTERNAL, f'{prefix}DS_MAD named "{ds_mad}" is not defined in oned.conf')
    required = _DS_MAD_REQUIRED["ceph" if ds_mad == "lvm" and world.release < (7, 2) else ds_mad]
    for key in required.split():
        if not attrs.get(template, key):
            raise RefusalError(
                INTERNAL,
                f'{prefix}Datastore template is missing the "{key}" attribute or it\'s empty.',
            )


def datastore_updated(world: World, datastore: Any, before: attrs.Template) -> None:
    """Validate a datastore's updated template, and derive its attributes again, as oned does.

    ``before`` is the template before the update, which supplies a driver that the update omits. The
    default system datastore (ID 0) and backup datastores keep their type.
    """
    template = datastore["template"]
    prefix = "Cannot update template. "
    if any(image["datastore"] == datastore["id"] for image in world.pool("image").values()):
        for key in _FIXED_WITH_IMAGES:
            if attrs.get(template, key) != attrs.get(before, key):
                message = f"{prefix}Cannot update option {key} in a datastore with existing images"
                raise RefusalError(INTERNAL, message)
    after = {**datastore}
    if attrs.get(template, "TYPE") and datastore["id"] != 0 and datastore["kind"] != BACKUP:
        after["kind"] = _parse_type(attrs.get(template, "TYPE"))
    attrs.put(template, "TYPE", _TYPES[after["kind"]])
    if disk_type := attrs.take(template, "DISK_TYPE"):
        _set_disk_type(after, disk_type, prefix)
    if after["kind"] == BACKUP:
        attrs.put(template, "TM_MAD", "-")
    elif attrs.get(template, "TM_MAD"):
        _apply_tm_mad(world, after, prefix)
    else:
        attrs.put(template, "TM_MAD", attrs.get(before, "TM_MAD"))
    if after["kind"] == SYSTEM:
        attrs.take(template, "DS_MAD")
    elif not attrs.get(template, "DS_MAD"):
        attrs.put(template, "DS_MAD", attrs.get(before, "DS_MAD") or "-")
    _check_ds_mad(world, after, prefix)
    datastore.update(after)


def takes_images_of(system_ds: Any, image_ds: Any) -> bool:
    """Return whether VMs on ``system_ds`` can use the images of ``image_ds``.

    The rule is that of VirtualMachineDisk.cc.
    """
    tm = attrs.get(system_ds["template"], "TM_MAD").upper()
    return tm == attrs.get(image_ds["template"], "TM_MAD").upper() or all(
        attrs.get(image_ds["template"], f"{key}_{tm}")
        for key in ("CLONE_TARGET", "LN_TARGET", "DISK_TYPE")
    )


def capacity_mb(datastore: Any) -> int:
    """Return a datastore's size in MB, which is 0 until it has been monitored.

    The double measures nothing, so a site with real shared storage sets ONED_CAPACITY_MB.
    """
    if now() < datastore["monitored"]:
        return 0
    return int(os.environ.get("ONED_CAPACITY_MB", "100000"))


def datastore_xml(world: World, datastore: Any, extended: bool = True) -> str:
    image_ids = [
        image["id"]
        for image in world.pool("image").values()
        if image["datastore"] == datastore["id"]
    ]
    tm = "-" if datastore["kind"] == BACKUP else attrs.get(datastore["template"], "TM_MAD")
    return (
        f"<DATASTORE>{world.head(datastore)}{world.permissions(datastore)}"
        f"{attrs.cdata('DS_MAD', attrs.get(datastore['template'], 'DS_MAD') or '-')}"
        f"{attrs.cdata('TM_MAD', tm)}"
        f"{attrs.cdata('BASE_PATH', world.datastore_location + '/' + str(datastore['id']))}"
        f"<TYPE>{datastore['kind']}</TYPE><DISK_TYPE>{datastore['disk']}</DISK_TYPE><STATE>0</STATE>"
        f"{world.ids('CLUSTERS', datastore['clusters'])}"
        f"<TOTAL_MB>{capacity_mb(datastore)}</TOTAL_MB>"
        f"<FREE_MB>{capacity_mb(datastore)}</FREE_MB><USED_MB>0</USED_MB>"
        f"{world.ids('IMAGES', image_ids)}"
        f"{attrs.to_xml(datastore['template'])}</DATASTORE>"
    )


def datastore_delete(oned: Any, user: Any, oid: int) -> int:
    """Implement ``one.datastore.delete``; refuse datastore 0 and any that holds images."""
    oned.world.may(user, "ADMIN", "datastore", oid)
    if oid == 0:
        raise RefusalError(ACTION, "Cannot delete datastore. The default system datastore (ID 0)"
                           " cannot be deleted.")  # fmt: skip
    if any(image["datastore"] == oid for image in oned.world.pool("image").values()):
        raise RefusalError(ACTION, f"Cannot delete datastore. Datastore {oid} is not empty.")
    oned.world.drop("datastore", oid)
    return oid
