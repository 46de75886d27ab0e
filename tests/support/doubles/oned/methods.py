"""The table of methods: what each takes, and who does it.

The signature leaves out the login; what follows ``?`` may be missing. ``s`` is a text, ``i`` a
whole number, ``b`` a truth value, ``A`` an array.
"""

from __future__ import annotations

import base64
from collections.abc import Callable
from typing import Any

from . import (
    accounting,
    backup_jobs,
    datastores,
    images,
    lifecycle,
    markets,
    migration,
    networks,
    people,
    schedules,
    security_groups,
    texts,
    things,
)
from . import attributes as at
from . import vms as machines
from .core import API, AUTHORIZATION, INTERNAL, RefusalError, World, sha256

Method = tuple[str, Callable[..., Any]]
_XML = {
    "backupjob": backup_jobs.xml,
    "cluster": things.cluster_xml,
    "datastore": datastores.datastore_xml,
    "group": people.group_xml,
    "hook": texts.hook_xml,
    "host": things.host_xml,
    "image": images.image_xml,
    "market": markets.xml,
    "marketapp": markets.app_xml,
    "secgroup": texts.secgroup_xml,
    "template": texts.template_xml,
    "user": people.user_xml,
    "vm": machines.vm_xml,
    "vn": networks.vn_xml,
}
#: kind -> (root of the pool's XML, what its method takes)
_POOLS = {
    "backupjob": ("BACKUPJOB_POOL", "iii"),
    "cluster": ("CLUSTER_POOL", ""),
    "datastore": ("DATASTORE_POOL", ""),
    "group": ("GROUP_POOL", ""),
    "hook": ("HOOK_POOL", "iii"),
    "host": ("HOST_POOL", ""),
    "image": ("IMAGE_POOL", "iii"),
    "market": ("MARKETPLACE_POOL", ""),
    "marketapp": ("MARKETPLACEAPP_POOL", "iii"),
    "secgroup": ("SECURITY_GROUP_POOL", "iii"),
    "template": ("VMTEMPLATE_POOL", "iii"),
    "user": ("USER_POOL", ""),
    "vm": ("VM_POOL", "iiii?s"),
    "vn": ("VNET_POOL", "iii"),
}
_AFTER_UPDATE = {
    "backupjob": backup_jobs.updated,
    "datastore": datastores.datastore_updated,
    "hook": texts.hook_updated,
    "secgroup": texts.secgroup_updated,
    "vn": networks.vn_updated,
}
#: The ``…_ENCRYPTED_ATTR`` of oned.conf. Templates take those of machines (VMTemplatePool.cc).
ENCRYPTED = {
    "datastore": {"RESTIC_PASSWORD", "NETAPP_PASS", "PUREFA_API_TOKEN"},
    "template": {"CONTEXT/PASSWORD"},
    "user": {"SSH_PRIVATE_KEY", "SSH_PASSPHRASE"},
    "vm": {"CONTEXT/PASSWORD"},
}


def _encrypted(kind: str, one: Any) -> Any:
    """Give a copy of an object with base64 of something else in place of its secrets."""

    def cipher(path: str, value: str) -> str:
        secret = path in ENCRYPTED.get(kind, ())
        return base64.b64encode(bytes.fromhex(sha256(value))).decode() if secret else value

    parts = {key: at.map_values(one[key], cipher) for key in ("template", "machine") if key in one}
    return {**one, **parts}


def _sweep(oned: Any) -> None:
    images.image_sweep(oned.world)
    networks.vn_sweep(oned.world)


def _info(kind: str) -> Callable[..., str]:
    def info(oned: Any, user: Any, oid: int, *flags: bool) -> str:
        _sweep(oned)
        if kind == "user" and oid == -1:
            oid = user["id"]
        oned.world.may(user, "USE_NO_LCK", kind, oid)
        one = oned.world.get(kind, oid)
        # A template's first flag is "extended".
        decrypt = any(flags[1:2] if kind == "template" else flags[:1]) and oned.world.is_admin(user)
        return str(_XML[kind](oned.world, one if decrypt else _encrypted(kind, one)))

    return info


def _selected(
    world: World, kind: str, user: Any, whose: int, first: int, last: int, state: int = -2
) -> list[Any]:
    """Give the objects that a caller may see, newest first.

    :param whose: -4 of the caller's group, -3 the caller's, -2 all, -1 the caller's and of its
        groups; from 0 on, a user's number.
    :param first: the lowest number; with a ``last`` below -1, how many objects to pass over.
    :param last: the highest number; below -1, how many objects to give.
    :param state: of machines: their state, -1 any but done, -2 any.
    """
    if whose < -4:
        raise RefusalError(API, "Incorrect filter_flag")
    found = []
    for one in sorted(world.pool(kind).values(), key=lambda one: -one["id"]):
        mine = one["uid"] == user["id"]
        group = one["gid"]
        if not {
            -4: group == user["gid"],
            -3: mine,
            -2: True,
            -1: mine or group in user["groups"],
        }.get(whose, one["uid"] == whose):
            continue
        if (state == -1 and one["state"] == 6) or (state >= 0 and one["state"] != state):
            continue
        if last >= -1 and first != -1 and (one["id"] < first or (last >= 0 and one["id"] > last)):
            continue
        try:
            world.may(user, "USE_NO_LCK", kind, one["id"])
        except RefusalError:
            continue
        found.append(one)
    return found[max(first, 0) :][:-last] if last < -1 else found


def _pool(kind: str) -> Callable[..., str]:
    root, _ = _POOLS[kind]

    def pool(oned: Any, user: Any, whose: int = -2, first: int = -1, last: int = -1) -> str:
        _sweep(oned)
        shown = ""
        for one in _selected(oned.world, kind, user, whose, first, last):
            shown += _XML[kind](oned.world, _encrypted(kind, one), False)
            if kind in ("user", "group"):
                quotas = people.quotas_xml(oned.world, one)
                shown += f"<QUOTAS><ID>{one['id']}</ID>{quotas}</QUOTAS>"
            if kind == "group":
                shown += people.vlan_rules(oned.world, one)
        if kind in ("user", "group"):
            shown += people.default_quotas(kind)
        return f"<{root}>{shown}</{root}>"

    return pool


def _machine_pool(extended: bool) -> Callable[..., str]:
    def pool(oned: Any, user: Any, whose: int, first: int, last: int, state: int,
             query: str = "") -> str:  # fmt: skip
        """Give the machines of a state; -1 is any but done, -2 any."""
        if not -2 <= state <= 11:
            raise RefusalError(API, "Incorrect filter_flag, state")
        if query:
            raise RefusalError(INTERNAL, "JSON query search is not supported by the SQL backend")
        found = _selected(oned.world, "vm", user, whose, first, last, state)
        shown = "".join(
            machines.vm_xml(oned.world, _encrypted("vm", one), extended, listed=True)
            for one in found
        )
        return f"<VM_POOL>{shown}</VM_POOL>"

    return pool


def _update(kind: str) -> Callable[..., int]:
    def update(oned: Any, user: Any, oid: int, text: str, how: int = 0) -> int:
        _sweep(oned)
        oned.world.may(user, "MANAGE", kind, oid)
        if how not in (0, 1):
            raise RefusalError(API, "Wrong update type")
        one = oned.world.get(kind, oid)
        newer = oned.world.read_template(text, "Cannot update template. ")
        before = list(one["template"])
        if how == 0:
            one["template"] = newer
        else:
            at.merge(one["template"], newer)
        if kind in ("backupjob", "image", "user"):  # their templates keep one value of a name
            one["template"] = [list(pair) for pair in dict(one["template"]).items()]
        try:
            after = _AFTER_UPDATE.get(kind)
            if after is not None:
                after(oned.world, one, before)
        except RefusalError:
            one["template"] = before
            raise
        if kind == "host":
            for mad in ("IM_MAD", "VM_MAD"):
                at.put(one["template"], mad, at.get(one["template"], mad) or at.get(before, mad))
        return oid

    return update


def _delete(kind: str, op: str) -> Callable[..., int]:
    def delete(oned: Any, user: Any, oid: int, recursive: bool = False) -> int:
        oned.world.may(user, op, kind, oid)
        oned.world.drop(kind, oid)
        return oid

    return delete


def _with_flag(function: Callable[..., int]) -> Callable[..., int]:
    """Let a delete take the truth value that the real one takes."""

    def delete(oned: Any, user: Any, oid: int, flag: bool = False) -> int:
        _sweep(oned)
        return function(oned, user, oid)

    return delete


def _chmod(kind: str) -> Callable[..., int]:
    def chmod(oned: Any, user: Any, oid: int, *bits: Any) -> int:
        oned.world.may(user, "MANAGE", kind, oid)
        one = oned.world.get(kind, oid)
        kept = one["perms"]
        one["perms"] = [
            kept[place] if bits[place] < 0 else int(bits[place] == 1) for place in range(9)
        ]
        return oid

    return chmod


def _chown(kind: str) -> Callable[..., int]:
    def chown(oned: Any, user: Any, oid: int, uid: int, gid: int) -> int:
        one = oned.world.get(kind, oid)
        if uid >= 0:
            oned.world.get("user", uid)
        if gid >= 0:
            oned.world.get("group", gid)
        oned.world.may(user, "ADMIN", kind, oid)
        if kind in ("image", "template", "vn", "secgroup") and uid >= 0 and uid != one["uid"]:
            oned.world.refuse_taken(kind, one["name"], uid)
        one["uid"] = uid if uid >= 0 else one["uid"]
        one["gid"] = gid if gid >= 0 else one["gid"]
        return oid

    return chown


def _document_pool(oned: Any, user: Any, whose: int, first: int, last: int, kind: int) -> str:
    found = _selected(oned.world, "document", user, whose, first, last)
    shown = "".join(texts.document_xml(oned.world, one) for one in found if one["type"] == kind)
    return f"<DOCUMENT_POOL>{shown}</DOCUMENT_POOL>"


def _zone_pool(oned: Any, user: Any) -> str:
    state = int(oned.world.data.get("closed", False))
    template = oned.world.data.get("zone", [["ENDPOINT", f"http://localhost:{oned.port}/RPC2"]])
    return (
        f"<ZONE_POOL><ZONE><ID>0</ID><NAME>OpenNebula</NAME><STATE>{state}</STATE>"
        f"{at.to_xml(template)}<SERVER_POOL></SERVER_POOL></ZONE></ZONE_POOL>"
    )


def _zone_update(oned: Any, user: Any, oid: int, text: str, merge: int = 0) -> int:
    if not oned.world.is_admin(user):
        raise RefusalError(AUTHORIZATION, f"Not authorized to perform MANAGE ZONE [{oid}].")
    oned.world.data["zone"] = oned.world.read_template(text)  # it has only its ENDPOINT
    return oid


def _zone_enable(oned: Any, user: Any, oid: int, enable: bool) -> int:
    oned.world.data["closed"] = not enable
    return oid


METHODS: dict[str, Method] = {
    "one.system.version": ("", lambda oned, user: oned.version),
    "one.system.config": ("", people.system_config),
    "one.cluster.allocate": ("s", things.cluster_allocate),
    "one.cluster.delete": ("i?b", _with_flag(things.cluster_delete)),
    "one.host.allocate": ("sssi", things.host_allocate),
    "one.hostpool.monitoring": ("?i", things.hostpool_monitoring),
    "one.host.status": ("ii", things.host_status),
    "one.host.delete": ("i?b", _with_flag(things.host_delete)),
    "one.datastore.allocate": ("si", datastores.datastore_allocate),
    "one.datastore.delete": ("i?b", _with_flag(datastores.datastore_delete)),
    "one.vn.allocate": ("si", networks.vn_allocate),
    "one.vn.delete": ("i?b", _with_flag(networks.vn_delete)),
    "one.vn.add_ar": ("is", networks.vn_add_ar),
    "one.vn.update_ar": ("is", networks.vn_update_ar),
    "one.vn.rm_ar": ("ii?b", networks.vn_rm_ar),
    "one.image.allocate": ("si?b", images.image_allocate),
    "one.image.persistent": ("ib", images.image_persistent),
    "one.image.rename": ("is", images.image_rename),
    "one.vm.disksaveas": ("iissi", images.vm_disksaveas),
    "one.image.chtype": ("is", images.image_chtype),
    "one.image.delete": ("i?b", images.image_delete),
    "one.template.allocate": ("s", texts.template_allocate),
    "one.template.delete": ("i?b", _delete("template", "MANAGE")),
    "one.secgroup.allocate": ("s", texts.secgroup_allocate),
    "one.secgroup.delete": ("i?b", _with_flag(texts.secgroup_delete)),
    "one.market.allocate": ("s", markets.allocate),
    "one.marketapp.allocate": ("si", markets.app_allocate),
    "one.hook.allocate": ("s", texts.hook_allocate),
    "one.hook.delete": ("i?b", _delete("hook", "MANAGE")),
    "one.backupjob.allocate": ("s", backup_jobs.allocate),
    "one.backupjob.delete": ("i", _delete("backupjob", "MANAGE")),
    "one.backupjob.priority": ("ii", backup_jobs.priority),
    "one.backupjob.schedadd": ("is", backup_jobs.schedadd),
    "one.backupjob.schedupdate": ("iis", backup_jobs.schedupdate),
    "one.document.allocate": ("si", texts.document_allocate),
    "one.document.update": ("is?i", _update("document")),
    "one.document.chmod": ("iiiiiiiiii", _chmod("document")),
    "one.document.delete": ("i", _delete("document", "MANAGE")),
    "one.documentpool.info": ("iiii", _document_pool),
    "one.user.allocate": ("sss?A", people.user_allocate),
    "one.user.enable": ("ib", people.user_enable),
    "one.user.passwd": ("is", people.user_passwd),
    "one.user.chauth": ("iss", people.user_chauth),
    "one.user.addgroup": ("ii", people.user_addgroup),
    "one.user.delgroup": ("ii", people.user_delgroup),
    "one.user.chgrp": ("ii", people.user_chgrp),
    "one.user.quota": ("is", people.quota("user")),
    "one.userquota.info": ("", people.userquota_info),
    "one.userquota.update": ("s", people.userquota_update),
    "one.user.delete": ("i?b", _with_flag(people.user_delete)),
    "one.group.allocate": ("s", people.group_allocate),
    "one.group.addadmin": ("ii", people.group_addadmin),
    "one.group.deladmin": ("ii", people.group_deladmin),
    "one.group.quota": ("is", people.quota("group")),
    "one.group.delete": ("i?b", _with_flag(people.group_delete)),
    "one.acl.info": ("", people.acl_info),
    "one.acl.addrule": ("sss?s", people.acl_addrule),
    "one.acl.delrule": ("i", people.acl_delrule),
    "one.template.instantiate": ("is?bsb", machines.template_instantiate),
    "one.vm.allocate": ("s?b", machines.vm_allocate),
    "one.vm.action": ("si", lifecycle.vm_action),
    "one.vm.migrate": ("iib?bii", migration.vm_migrate),
    "one.vmpool.accounting": ("iii", accounting.history),
    "one.vmpool.monitoring": ("i?i", accounting.monitoring),
    "one.vmgrouppool.info": ("iii", migration.vmgroup_pool),
    "one.vm.recover": ("ii", lifecycle.vm_recover),
    "one.vm.attachsg": ("iii", security_groups.vm_attachsg),
    "one.vm.detachsg": ("iii", security_groups.vm_detachsg),
    "one.vm.scheddelete": ("ii", schedules.vm_scheddelete),
    "one.vm.lock": ("ii?b", machines.vm_lock),
    "one.vm.resize": ("isb", machines.vm_resize),
    "one.vm.updateconf": ("isi", machines.vm_updateconf),
    "one.vm.rename": ("is", machines.vm_rename),
    "one.vm.unlock": ("i", machines.vm_unlock),
    "one.zonepool.info": ("", _zone_pool),
    "one.zone.update": ("is?i", _zone_update),
    "one.zone.enable": ("ib", _zone_enable),
}
for _kind in _XML:
    METHODS[f"one.{_kind}.info"] = ("i?bb", _info(_kind))
    METHODS[f"one.{_kind}.update"] = ("is?i", _update(_kind))
    METHODS[f"one.{_kind}pool.info"] = (_POOLS[_kind][1], _pool(_kind))
for _name, _extended in (("info", False), ("infoextended", True)):
    METHODS[f"one.vmpool.{_name}"] = ("iiii?s", _machine_pool(_extended))
for _kind in ("backupjob", "datastore", "image", "secgroup", "template", "vm", "vn"):
    METHODS[f"one.{_kind}.chmod"] = ("iiiiiiiiii?b", _chmod(_kind))
    METHODS[f"one.{_kind}.chown"] = ("iii", _chown(_kind))
for _kind, _word in (("host", "host"), ("datastore", "datastore"), ("vn", "vnet")):
    METHODS[f"one.cluster.add{_word}"] = ("ii", things.cluster_member(_kind, True))
    METHODS[f"one.cluster.del{_word}"] = ("ii", things.cluster_member(_kind, False))
