"""The XML-RPC methods of the fake oned: the signature and handler of each.

A signature omits the session string. ``s`` is a string, ``i`` an integer, ``b`` a boolean and ``A``
an array; the arguments after ``?`` are optional.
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
    vms,
)
from . import attributes as attrs
from .core import API, AUTHORIZATION, INTERNAL, RefusalError, World, sha256

Method = tuple[str, Callable[..., Any]]
_XML_RENDERERS = {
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
    "vm": vms.vm_xml,
    "vn": networks.vn_xml,
}
#: kind -> (root element of the pool's XML, signature of the pool's info method)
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
#: The ``…_ENCRYPTED_ATTR`` of oned.conf. Templates use the list for VMs (VMTemplatePool.cc).
ENCRYPTED_ATTRIBUTES = {
    "datastore": {"RESTIC_PASSWORD", "NETAPP_PASS", "PUREFA_API_TOKEN"},
    "template": {"CONTEXT/PASSWORD"},
    "user": {"SSH_PRIVATE_KEY", "SSH_PASSPHRASE"},
    "vm": {"CONTEXT/PASSWORD"},
}


def _with_encrypted_secrets(kind: str, resource: Any) -> Any:
    """Return a copy of an object with each secret replaced by the base64 of its hash.

    This stands in for oned's encryption. Secrets are replaced in both ``template`` and ``machine``,
    which is a VM's TEMPLATE.
    """

    def fake_encrypt(path: str, value: str) -> str:
        is_secret = path in ENCRYPTED_ATTRIBUTES.get(kind, ())
        return base64.b64encode(bytes.fromhex(sha256(value))).decode() if is_secret else value

    templates = {
        key: attrs.map_values(resource[key], fake_encrypt)
        for key in ("template", "machine")
        if key in resource
    }
    return {**resource, **templates}


def _purge_deleted(oned: Any) -> None:
    images.image_sweep(oned.world)
    networks.vn_sweep(oned.world)


def _info_handler(kind: str) -> Callable[..., str]:
    """Return the handler of ``one.KIND.info``; only admins can have secrets decrypted."""

    def info(oned: Any, user: Any, oid: int, *flags: bool) -> str:
        """Return an object's XML; user ID -1 means the caller."""
        _purge_deleted(oned)
        if kind == "user" and oid == -1:
            oid = user["id"]
        oned.world.may(user, "USE_NO_LCK", kind, oid)
        resource = oned.world.get(kind, oid)
        # For templates, the first flag is "extended" and the second is "decrypt".
        decrypt = any(flags[1:2] if kind == "template" else flags[:1]) and oned.world.is_admin(user)
        return str(
            _XML_RENDERERS[kind](
                oned.world, resource if decrypt else _with_encrypted_secrets(kind, resource)
            )
        )

    return info


def _visible_objects(
    world: World,
    kind: str,
    user: Any,
    owner_filter: int,
    start_id: int,
    end_id: int,
    state: int = -2,
) -> list[Any]:
    """Return the objects that match a pool filter and that the user may see, newest first.

    ``owner_filter`` is -4 for the user's primary group, -3 for the user's own objects, -2 for all,
    -1 for the user's own and those of its groups, or else an owner's user ID.

    ``start_id`` and ``end_id`` bound the IDs. If ``end_id`` is below -1, they paginate instead:
    skip ``start_id`` objects and return ``-end_id`` objects.

    ``state`` filters VMs: a state, -1 for any but DONE, or -2 for any.
    """
    if owner_filter < -4:
        raise RefusalError(API, "Incorrect filter_flag")
    visible = []
    for resource in sorted(world.pool(kind).values(), key=lambda resource: -resource["id"]):
        is_owner = resource["uid"] == user["id"]
        group_id = resource["gid"]
        if not {
            -4: group_id == user["gid"],
            -3: is_owner,
            -2: True,
            -1: is_owner or group_id in user["groups"],
        }.get(owner_filter, resource["uid"] == owner_filter):
            continue
        if (state == -1 and resource["state"] == 6) or (state >= 0 and resource["state"] != state):
            continue
        if (
            end_id >= -1
            and start_id != -1
            and (resource["id"] < start_id or (end_id >= 0 and resource["id"] > end_id))
        ):
            continue
        try:
            world.may(user, "USE_NO_LCK", kind, resource["id"])
        except RefusalError:
            continue
        visible.append(resource)
    return visible[max(start_id, 0) :][:-end_id] if end_id < -1 else visible


def _pool_handler(kind: str) -> Callable[..., str]:
    """Return the handler of ``one.KINDpool.info``."""
    root, _ = _POOLS[kind]

    def pool(
        oned: Any, user: Any, owner_filter: int = -2, start_id: int = -1, end_id: int = -1
    ) -> str:
        """Return the XML of the visible objects; user and group pools also list quotas."""
        _purge_deleted(oned)
        xml = ""
        for resource in _visible_objects(oned.world, kind, user, owner_filter, start_id, end_id):
            xml += _XML_RENDERERS[kind](oned.world, _with_encrypted_secrets(kind, resource), False)
            if kind in ("user", "group"):
                quotas = people.quotas_xml(oned.world, resource)
                xml += f"<QUOTAS><ID>{resource['id']}</ID>{quotas}</QUOTAS>"
            if kind == "group":
                xml += people.vlan_rules_xml(oned.world, resource)
        if kind in ("user", "group"):
            xml += people.default_quotas_xml(kind)
        return f"<{root}>{xml}</{root}>"

    return pool


def _vm_pool_handler(extended: bool) -> Callable[..., str]:
    """Return the handler of ``one.vmpool.info`` or ``one.vmpool.infoextended``."""

    def pool(oned: Any, user: Any, owner_filter: int, start_id: int, end_id: int, state: int,
             query: str = "") -> str:  # fmt: skip
        """Return the XML of the VMs in a state; -1 is any but DONE, -2 is any."""
        if not -2 <= state <= 11:
            raise RefusalError(API, "Incorrect filter_flag, state")
        if query:
            raise RefusalError(INTERNAL, "JSON query search is not supported by the SQL backend")
        matching_vms = _visible_objects(
            oned.world, "vm", user, owner_filter, start_id, end_id, state
        )
        xml = "".join(
            vms.vm_xml(oned.world, _with_encrypted_secrets("vm", vm), extended, in_pool=True)
            for vm in matching_vms
        )
        return f"<VM_POOL>{xml}</VM_POOL>"

    return pool


def _update_handler(kind: str) -> Callable[..., int]:
    """Return the handler of ``one.KIND.update``; update type 0 replaces and 1 merges."""

    def update(oned: Any, user: Any, oid: int, template_text: str, update_type: int = 0) -> int:
        """Replace (type 0) or merge (type 1) an object's template, then validate it.

        A refused update is rolled back. A host keeps its drivers if the new template omits them.
        """
        _purge_deleted(oned)
        oned.world.may(user, "MANAGE", kind, oid)
        if update_type not in (0, 1):
            raise RefusalError(API, "Wrong update type")
        resource = oned.world.get(kind, oid)
        new_template = oned.world.read_template(template_text, "Cannot update template. ")
        old_template = list(resource["template"])
        if update_type == 0:
            resource["template"] = new_template
        else:
            attrs.merge(resource["template"], new_template)
        if kind in ("backupjob", "image", "user"):  # their templates keep one value per name
            resource["template"] = [list(pair) for pair in dict(resource["template"]).items()]
        try:
            after_update = _AFTER_UPDATE.get(kind)
            if after_update is not None:
                after_update(oned.world, resource, old_template)
        except RefusalError:
            resource["template"] = old_template
            raise
        if kind == "host":
            for mad in ("IM_MAD", "VM_MAD"):
                attrs.put(
                    resource["template"],
                    mad,
                    attrs.get(resource["template"], mad) or attrs.get(old_template, mad),
                )
        return oid

    return update


def _delete_handler(kind: str, op: str) -> Callable[..., int]:
    """Return the handler of ``one.KIND.delete``, which requires the permission ``op``."""

    def delete(oned: Any, user: Any, oid: int, recursive: bool = False) -> int:
        oned.world.may(user, op, kind, oid)
        oned.world.drop(kind, oid)
        return oid

    return delete


def _with_ignored_flag(function: Callable[..., int]) -> Callable[..., int]:
    """Wrap a delete handler to accept, and ignore, the boolean that the real method takes."""

    def delete(oned: Any, user: Any, oid: int, flag: bool = False) -> int:
        _purge_deleted(oned)
        return function(oned, user, oid)

    return delete


def _chmod_handler(kind: str) -> Callable[..., int]:
    """Return the handler of ``one.KIND.chmod``; a negative bit keeps its current value."""

    def chmod(oned: Any, user: Any, oid: int, *bits: Any) -> int:
        """Set the use, manage and admin bits of owner, group and others; -1 keeps a bit."""
        oned.world.may(user, "MANAGE", kind, oid)
        resource = oned.world.get(kind, oid)
        old_bits = resource["perms"]
        resource["perms"] = [
            old_bits[index] if bits[index] < 0 else int(bits[index] == 1) for index in range(9)
        ]
        return oid

    return chmod


def _chown_handler(kind: str) -> Callable[..., int]:
    """Return the handler of ``one.KIND.chown``; a negative ID keeps the owner or group."""

    def chown(oned: Any, user: Any, oid: int, uid: int, gid: int) -> int:
        """Change an object's owner and group; a negative ID keeps the current one.

        Where names are unique per owner, refuse a name that the new owner already uses.
        """
        resource = oned.world.get(kind, oid)
        if uid >= 0:
            oned.world.get("user", uid)
        if gid >= 0:
            oned.world.get("group", gid)
        oned.world.may(user, "ADMIN", kind, oid)
        if kind in ("image", "template", "vn", "secgroup") and uid >= 0 and uid != resource["uid"]:
            oned.world.refuse_taken(kind, resource["name"], uid)
        resource["uid"] = uid if uid >= 0 else resource["uid"]
        resource["gid"] = gid if gid >= 0 else resource["gid"]
        return oid

    return chown


def _document_pool(
    oned: Any, user: Any, owner_filter: int, start_id: int, end_id: int, document_type: int
) -> str:
    """Implement ``one.documentpool.info``: return the visible documents of one type."""
    documents = _visible_objects(oned.world, "document", user, owner_filter, start_id, end_id)
    xml = "".join(
        texts.document_xml(oned.world, document)
        for document in documents
        if document["type"] == document_type
    )
    return f"<DOCUMENT_POOL>{xml}</DOCUMENT_POOL>"


def _zone_pool(oned: Any, user: Any) -> str:
    """Return the XML of the only zone; its STATE is 1 while the zone is disabled."""
    state = int(oned.world.data.get("closed", False))
    template = oned.world.data.get("zone", [["ENDPOINT", f"http://localhost:{oned.port}/RPC2"]])
    return (
        f"<ZONE_POOL><ZONE><ID>0</ID><NAME>OpenNebula</NAME><STATE>{state}</STATE>"
        f"{attrs.to_xml(template)}<SERVER_POOL></SERVER_POOL></ZONE></ZONE_POOL>"
    )


def _zone_update(oned: Any, user: Any, oid: int, text: str, merge: int = 0) -> int:
    """Implement ``one.zone.update``; the template is always replaced, whatever ``merge`` is."""
    if not oned.world.is_admin(user):
        raise RefusalError(AUTHORIZATION, f"Not authorized to perform MANAGE ZONE [{oid}].")
    # the zone's template holds only ENDPOINT
    oned.world.data["zone"] = oned.world.read_template(text)
    return oid


def _zone_enable(oned: Any, user: Any, oid: int, enable: bool) -> int:
    """Implement ``one.zone.enable``; while ``closed`` is set, most calls are refused."""
    oned.world.data["closed"] = not enable
    return oid


METHODS: dict[str, Method] = {
    "one.system.version": ("", lambda oned, user: oned.version),
    "one.system.config": ("", people.system_config),
    "one.cluster.allocate": ("s", things.cluster_allocate),
    "one.cluster.delete": ("i?b", _with_ignored_flag(things.cluster_delete)),
    "one.host.allocate": ("sssi", things.host_allocate),
    "one.hostpool.monitoring": ("?i", things.hostpool_monitoring),
    "one.host.status": ("ii", things.host_status),
    "one.host.delete": ("i?b", _with_ignored_flag(things.host_delete)),
    "one.datastore.allocate": ("si", datastores.datastore_allocate),
    "one.datastore.delete": ("i?b", _with_ignored_flag(datastores.datastore_delete)),
    "one.vn.allocate": ("si", networks.vn_allocate),
    "one.vn.delete": ("i?b", _with_ignored_flag(networks.vn_delete)),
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
    "one.template.delete": ("i?b", _delete_handler("template", "MANAGE")),
    "one.secgroup.allocate": ("s", texts.secgroup_allocate),
    "one.secgroup.delete": ("i?b", _with_ignored_flag(texts.secgroup_delete)),
    "one.market.allocate": ("s", markets.allocate),
    "one.marketapp.allocate": ("si", markets.app_allocate),
    "one.hook.allocate": ("s", texts.hook_allocate),
    "one.hook.delete": ("i?b", _delete_handler("hook", "MANAGE")),
    "one.backupjob.allocate": ("s", backup_jobs.allocate),
    "one.backupjob.delete": ("i", _delete_handler("backupjob", "MANAGE")),
    "one.backupjob.priority": ("ii", backup_jobs.priority),
    "one.backupjob.schedadd": ("is", backup_jobs.schedadd),
    "one.backupjob.schedupdate": ("iis", backup_jobs.schedupdate),
    "one.document.allocate": ("si", texts.document_allocate),
    "one.document.update": ("is?i", _update_handler("document")),
    "one.document.chmod": ("iiiiiiiiii", _chmod_handler("document")),
    "one.document.delete": ("i", _delete_handler("document", "MANAGE")),
    "one.documentpool.info": ("iiii", _document_pool),
    "one.user.allocate": ("sss?A", people.user_allocate),
    "one.user.enable": ("ib", people.user_enable),
    "one.user.passwd": ("is", people.user_passwd),
    "one.user.chauth": ("iss", people.user_chauth),
    "one.user.addgroup": ("ii", people.user_addgroup),
    "one.user.delgroup": ("ii", people.user_delgroup),
    "one.user.chgrp": ("ii", people.user_chgrp),
    "one.user.quota": ("is", people.quota_handler("user")),
    "one.userquota.info": ("", people.userquota_info),
    "one.userquota.update": ("s", people.userquota_update),
    "one.user.delete": ("i?b", _with_ignored_flag(people.user_delete)),
    "one.group.allocate": ("s", people.group_allocate),
    "one.group.addadmin": ("ii", people.group_addadmin),
    "one.group.deladmin": ("ii", people.group_deladmin),
    "one.group.quota": ("is", people.quota_handler("group")),
    "one.group.delete": ("i?b", _with_ignored_flag(people.group_delete)),
    "one.acl.info": ("", people.acl_info),
    "one.acl.addrule": ("sss?s", people.acl_addrule),
    "one.acl.delrule": ("i", people.acl_delrule),
    "one.template.instantiate": ("is?bsb", vms.template_instantiate),
    "one.vm.allocate": ("s?b", vms.vm_allocate),
    "one.vm.action": ("si", lifecycle.vm_action),
    "one.vm.migrate": ("iib?bii", migration.vm_migrate),
    "one.vmpool.accounting": ("iii", accounting.history),
    "one.vmpool.monitoring": ("i?i", accounting.monitoring),
    "one.vmgrouppool.info": ("iii", migration.vmgroup_pool),
    "one.vm.recover": ("ii", lifecycle.vm_recover),
    "one.vm.attachsg": ("iii", security_groups.vm_attachsg),
    "one.vm.detachsg": ("iii", security_groups.vm_detachsg),
    "one.vm.scheddelete": ("ii", schedules.vm_scheddelete),
    "one.vm.lock": ("ii?b", vms.vm_lock),
    "one.vm.resize": ("isb", vms.vm_resize),
    "one.vm.updateconf": ("isi", vms.vm_updateconf),
    "one.vm.rename": ("is", vms.vm_rename),
    "one.vm.unlock": ("i", vms.vm_unlock),
    "one.vntemplatepool.info": ("iii", lambda *_: "<VNTEMPLATE_POOL/>"),
    "one.vrouterpool.info": ("iii", lambda *_: "<VROUTER_POOL/>"),
    "one.zonepool.info": ("", _zone_pool),
    "one.zone.update": ("is?i", _zone_update),
    "one.zone.enable": ("ib", _zone_enable),
}
for _kind in _XML_RENDERERS:
    METHODS[f"one.{_kind}.info"] = ("i?bb", _info_handler(_kind))
    METHODS[f"one.{_kind}.update"] = ("is?i", _update_handler(_kind))
    METHODS[f"one.{_kind}pool.info"] = (_POOLS[_kind][1], _pool_handler(_kind))
for _name, _extended in (("info", False), ("infoextended", True)):
    METHODS[f"one.vmpool.{_name}"] = ("iiii?s", _vm_pool_handler(_extended))
for _kind in ("backupjob", "datastore", "image", "secgroup", "template", "vm", "vn"):
    METHODS[f"one.{_kind}.chmod"] = ("iiiiiiiiii?b", _chmod_handler(_kind))
    METHODS[f"one.{_kind}.chown"] = ("iii", _chown_handler(_kind))
for _kind, _method_suffix in (("host", "host"), ("datastore", "datastore"), ("vn", "vnet")):
    METHODS[f"one.cluster.add{_method_suffix}"] = ("ii", things.membership_handler(_kind, True))
    METHODS[f"one.cluster.del{_method_suffix}"] = ("ii", things.membership_handler(_kind, False))
