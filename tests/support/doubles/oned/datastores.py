"""Datastores. The rules are those of OpenNebula's src/datastore/Datastore.cc and its oned.conf."""

from __future__ import annotations

from typing import Any

from . import attributes as at
from .core import ACTION, INTERNAL, RefusalError, World, check_name, now

IMAGE, SYSTEM, FILE, BACKUP = range(4)
_TYPES = ["IMAGE_DS", "SYSTEM_DS", "FILE_DS", "BACKUP_DS"]
_DISK_TYPES = {"FILE": 0, "BLOCK": 2, "RBD": 3, "ISCSI": 9}
#: TM_MAD -> LN_TARGET, CLONE_TARGET, ALLOW_ORPHANS, DRIVER and DISK_TYPE; ``-`` where it has none.
_TM = {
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
_DS = {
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
    """Make the three datastores of a first start (DatastorePool.cc)."""
    tm = "local" if world.release >= (7, 0) else "ssh"
    for text in (
        "NAME=system\nTYPE=SYSTEM_DS",
        "NAME=default\nTYPE=IMAGE_DS\nDS_MAD=fs",
        "NAME=files\nTYPE=FILE_DS\nDS_MAD=fs",
    ):
        _new(world, admin, at.parse(f"{text}\nTM_MAD={tm}"), 0)


def datastore_allocate(oned: Any, user: Any, text: str, cluster: int) -> int:
    template = oned.world.read_template(text)
    if cluster >= 0:
        oned.world.get("cluster", cluster)
    oned.world.may(user, "CREATE", "datastore")
    return _new(oned.world, user, template, max(cluster, 0))


def _new(world: World, user: Any, template: at.Template, cluster: int) -> int:
    name = at.get(template, "NAME")
    check_name(name)
    world.refuse_taken("datastore", name)
    # From here on oned has taken a number.
    oid = world.insert(
        "datastore",
        user,
        at.take(template, "NAME"),
        clusters=[cluster],
        template=template,
        kind=_type(at.get(template, "TYPE")),
        disk=0,
        perms=[1, 1, 0, 1, 0, 0, 0, 0, 0],
        monitored=now() + world.image_delay,
    )
    try:
        _insert(world, world.get("datastore", oid))
    except RefusalError:
        world.drop("datastore", oid)
        raise
    return oid


def _insert(world: World, one: Any) -> None:
    template = one["template"]
    if one["kind"] == SYSTEM and at.get(template, "DS_MAD"):
        raise RefusalError(INTERNAL, "SYSTEM datastores cannot have DS_MAD defined.")
    if one["kind"] != SYSTEM and not at.get(template, "DS_MAD"):
        raise RefusalError(INTERNAL, "No DS_MAD in template.")
    _check_ds(world, one)
    _set_tm(world, one)
    at.take(template, "BASE_PATH")
    _set_disk_type(one, at.take(template, "DISK_TYPE") or "FILE")
    if not at.get(template, "SAFE_DIRS") and not at.get(template, "RESTRICTED_DIRS"):
        at.merge(template, [["RESTRICTED_DIRS", "/"], ["SAFE_DIRS", "/var/tmp"]])


def _type(word: str) -> int:
    return _TYPES.index(word.upper()) if word.upper() in _TYPES else IMAGE


def _set_disk_type(one: Any, word: str, prefix: str = "") -> None:
    if one["kind"] in (FILE, BACKUP):
        return
    if word.upper() not in _DISK_TYPES:
        raise RefusalError(INTERNAL, f"{prefix}Unknown DISK_TYPE in template.")
    one["disk"] = _DISK_TYPES[word.upper()]
    at.put(one["template"], "DISK_TYPE", word.upper())


def _modes(world: World, tm: str) -> list[str]:
    """Give TM_MAD_SYSTEM: the other drivers of system datastores that can take its images."""
    if tm in ("ceph", "dev") and world.release < (7, 2):
        return ["ssh", "shared"]
    return ["ssh"] if tm in ("shared", "qcow2", "ceph") else []


def _set_tm(world: World, one: Any, prefix: str = "") -> None:
    template = one["template"]
    tm = at.get(template, "TM_MAD")
    if one["kind"] == BACKUP:
        return
    if not tm:
        raise RefusalError(INTERNAL, f"{prefix}No TM_MAD in template.")
    if tm not in _TM or (tm == "local" and world.release < (7, 0)):
        raise RefusalError(INTERNAL, f'{prefix}TM_MAD named "{tm}" is not defined in oned.conf')
    keys = ("LN_TARGET", "CLONE_TARGET", "ALLOW_ORPHANS", "DRIVER", "DISK_TYPE")
    derived = {key: word for key, word in zip(keys, _TM[tm].split(), strict=True) if word != "-"}
    if one["kind"] == SYSTEM:
        derived = {
            "SHARED": "NO" if tm in ("ssh", "local") else "YES",
            "DS_MIGRATE": "NO" if tm in ("ceph", "dev", "iscsi_libvirt") else "YES",
            "ALLOW_ORPHANS": derived["ALLOW_ORPHANS"],
        }
    elif modes := _modes(world, tm):
        derived["TM_MAD_SYSTEM"] = ",".join(modes)
        for mode in modes:
            ln, clone = ("SYSTEM", "SYSTEM") if mode == "ssh" else ("NONE", "SELF")
            disk = "RBD" if (tm, mode) == ("ceph", "shared") else "FILE"
            for key, word in (("LN_TARGET", ln), ("CLONE_TARGET", clone), ("DISK_TYPE", disk)):
                derived[f"{key}_{mode.upper()}"] = word
    for key in ("LN_TARGET", "CLONE_TARGET", "SHARED"):
        at.take(template, key)
    at.merge(template, [[key, word] for key, word in derived.items()])


def _check_ds(world: World, one: Any, prefix: str = "") -> None:
    template = one["template"]
    mad = at.get(template, "DS_MAD")
    if one["kind"] == SYSTEM:
        return
    if mad not in _DS:
        raise RefusalError(INTERNAL, f'{prefix}DS_MAD named "{mad}" is not defined in oned.conf')
    required = _DS["ceph" if mad == "lvm" and world.release < (7, 2) else mad]
    for key in required.split():
        if not at.get(template, key):
            raise RefusalError(
                INTERNAL,
                f'{prefix}Datastore template is missing the "{key}" attribute or it\'s empty.',
            )


def datastore_updated(world: World, one: Any, before: at.Template) -> None:
    template = one["template"]
    prefix = "Cannot update template. "
    if any(image["datastore"] == one["id"] for image in world.pool("image").values()):
        for key in _FIXED_WITH_IMAGES:
            if at.get(template, key) != at.get(before, key):
                words = f"{prefix}Cannot update option {key} in a datastore with existing images"
                raise RefusalError(INTERNAL, words)
    after = {**one}
    if at.get(template, "TYPE") and one["id"] != 0 and one["kind"] != BACKUP:
        after["kind"] = _type(at.get(template, "TYPE"))
    at.put(template, "TYPE", _TYPES[after["kind"]])
    if disk := at.take(template, "DISK_TYPE"):
        _set_disk_type(after, disk, prefix)
    if after["kind"] == BACKUP:
        at.put(template, "TM_MAD", "-")
    elif at.get(template, "TM_MAD"):
        _set_tm(world, after, prefix)
    else:
        at.put(template, "TM_MAD", at.get(before, "TM_MAD"))
    if after["kind"] == SYSTEM:
        at.take(template, "DS_MAD")
    elif not at.get(template, "DS_MAD"):
        at.put(template, "DS_MAD", at.get(before, "DS_MAD") or "-")
    _check_ds(world, after, prefix)
    one.update(after)


def takes_images_of(system: Any, images: Any) -> bool:
    """Whether a machine on a system datastore can use another's images (VirtualMachineDisk.cc)."""
    tm = at.get(system["template"], "TM_MAD").upper()
    return tm == at.get(images["template"], "TM_MAD").upper() or all(
        at.get(images["template"], f"{key}_{tm}")
        for key in ("CLONE_TARGET", "LN_TARGET", "DISK_TYPE")
    )


def room(one: Any) -> int:
    """Give its size in MB; none until it has been monitored."""
    return 100000 if now() >= one["monitored"] else 0


def datastore_xml(world: World, one: Any, extended: bool = True) -> str:
    images = [i["id"] for i in world.pool("image").values() if i["datastore"] == one["id"]]
    tm = "-" if one["kind"] == BACKUP else at.get(one["template"], "TM_MAD")
    return (
        f"<DATASTORE>{world.head(one)}{world.permissions(one)}"
        f"{at.cdata('DS_MAD', at.get(one['template'], 'DS_MAD') or '-')}"
        f"{at.cdata('TM_MAD', tm)}"
        f"{at.cdata('BASE_PATH', world.datastore_location + '/' + str(one['id']))}"
        f"<TYPE>{one['kind']}</TYPE><DISK_TYPE>{one['disk']}</DISK_TYPE><STATE>0</STATE>"
        f"{world.ids('CLUSTERS', one['clusters'])}<TOTAL_MB>{room(one)}</TOTAL_MB>"
        f"<FREE_MB>{room(one)}</FREE_MB><USED_MB>0</USED_MB>{world.ids('IMAGES', images)}"
        f"{at.to_xml(one['template'])}</DATASTORE>"
    )


def datastore_delete(oned: Any, user: Any, oid: int) -> int:
    oned.world.may(user, "ADMIN", "datastore", oid)
    if oid == 0:
        raise RefusalError(ACTION, "Cannot delete datastore. The default system datastore (ID 0)"
                      " cannot be deleted.")  # fmt: skip
    if any(image["datastore"] == oid for image in oned.world.pool("image").values()):
        raise RefusalError(ACTION, f"Cannot delete datastore. Datastore {oid} is not empty.")
    oned.world.drop("datastore", oid)
    return oid
