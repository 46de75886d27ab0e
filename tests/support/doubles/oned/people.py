"""Users, groups, quotas and ACL rules of the fake oned, and a new OpenNebula's built-in objects."""

from __future__ import annotations

import re
import secrets
from array import array
from typing import Any

from . import attributes as attrs
from .core import ACTION, AUTHORIZATION, INTERNAL, KINDS, RefusalError, World, check_name, sha256
from .datastores import built_in

_QUOTA_SECTIONS = {
    "VM": (
        [
            "VMS",
            "RUNNING_VMS",
            "CPU",
            "RUNNING_CPU",
            "MEMORY",
            "RUNNING_MEMORY",
            "SYSTEM_DISK_SIZE",
        ],
        "VM_QUOTA",
    ),
    "DATASTORE": (["SIZE", "IMAGES"], "DATASTORE_QUOTA"),
    "NETWORK": (["LEASES"], "NETWORK_QUOTA"),
    "IMAGE": (["RVMS"], "IMAGE_QUOTA"),
}
#: VM quota metrics that OpenNebula 7.2 added.
_PCI_METRICS = ["PCI_DEV", "RUNNING_PCI_DEV", "PCI_NIC", "RUNNING_PCI_NIC"]
#: Drivers with DRIVER_MANAGED_GROUPS and without PASSWORD_REQUIRED in oned.conf.
DIRECTORY_DRIVERS = ("ldap", "saml")
#: Extra oned.conf attributes that ``one.system.config`` returns; the tests' packages add them.
EXTRA_ONED_CONF: list[Any] = []
_EMPTY_QUOTAS_XML = (
    "<DATASTORE_QUOTA></DATASTORE_QUOTA><NETWORK_QUOTA></NETWORK_QUOTA><VM_QUOTA>"
    "</VM_QUOTA><IMAGE_QUOTA></IMAGE_QUOTA>"
)
_RESOURCE_BITS = {
    "VM": 0x1000000000, "HOST": 0x2000000000, "NET": 0x4000000000, "IMAGE": 0x8000000000,
    "USER": 0x10000000000, "TEMPLATE": 0x20000000000, "GROUP": 0x40000000000,
    "DATASTORE": 0x100000000000, "CLUSTER": 0x200000000000, "DOCUMENT": 0x400000000000,
    "ZONE": 0x800000000000, "SECGROUP": 0x1000000000000, "VDC": 0x2000000000000,
    "VROUTER": 0x4000000000000, "MARKETPLACE": 0x8000000000000,
    "MARKETPLACEAPP": 0x10000000000000, "VMGROUP": 0x20000000000000,
    "VNTEMPLATE": 0x40000000000000, "BACKUPJOB": 0x100000000000000,
}  # fmt: skip
RIGHTS = {"USE": 1, "MANAGE": 2, "ADMIN": 4, "CREATE": 8}
_INDIVIDUAL = 0x100000000
_GROUP = 0x200000000
_ALL = 0x400000000
_CLUSTER = 0x800000000


def create_built_in_objects(
    world: World, admin_name: str, password: str, server_password: str
) -> None:
    """Create the users, groups, ACLs and other objects that oned puts in an empty database.

    The ACL rules let the group users (1) create VMs, images, templates, documents, security groups,
    VM groups and backup jobs, and let everyone use zones and marketplaces. As in oned, later
    groups, clusters, datastores and security groups are numbered from 100.
    """
    world.set_last("user", -1)
    world.set_last("group", -1)
    for name in ("oneadmin", "users"):
        world.insert("group", None, name, admins=[], quotas={})
    for name, secret, driver in (
        (admin_name, sha256(password), "core"),
        ("serveradmin", server_password, "server_cipher"),
    ):
        _new_user(world, name, secret, driver, [0])
    world.set_last("group", 99)
    zone = _INDIVIDUAL
    for user_bits, resource_bits, rights, zone_bits in (
        (_GROUP | 1, 0x121429000000000 | _ALL, 8, _ALL),
        (_ALL, _RESOURCE_BITS["ZONE"] | _ALL, 1, _ALL),
        (_ALL, _RESOURCE_BITS["MARKETPLACE"] | _RESOURCE_BITS["MARKETPLACEAPP"] | _ALL, 1, _ALL),
    ):
        _new_rule(world, user_bits, resource_bits, rights, zone_bits)
    _add_default_vdc_rules(world, 1, zone)
    admin = world.get("user", 0)
    world.insert("cluster", None, "default", template=[["RESERVED_CPU", ""], ["RESERVED_MEM", ""]])
    world.set_last("cluster", 99)
    built_in(world, admin)
    world.set_last("datastore", 99)
    rules = [
        ["RULE", {"RULE_TYPE": direction, "PROTOCOL": "ALL"}]
        for direction in ("OUTBOUND", "INBOUND")
    ]
    world.insert("secgroup", admin, "default", template=rules, perms=[1, 1, 1, 1, 0, 0, 1, 0, 0])
    world.set_last("secgroup", 99)


# -- users ---------------------------------------------------------------------------------------


def _check_password(password: str, full_stop: str = "") -> None:
    """Refuse a password that is empty or contains whitespace.

    Pass ``full_stop="."`` when creating a user: oned's error then ends in a full stop and has the
    code INTERNAL instead of ACTION.
    """
    if not password:
        raise RefusalError(
            ACTION if not full_stop else INTERNAL,
            f"Invalid password, it cannot be empty{full_stop}",
        )
    whitespace = re.search(r"[ \t\n\v\f\r]", password)
    if whitespace:
        raise RefusalError(
            ACTION if not full_stop else INTERNAL,
            f"Invalid password, character '{whitespace[0]}' is not allowed{full_stop}",
        )


def _new_user(world: World, name: str, secret: str, driver: str, groups: list[int]) -> int:
    """Add an enabled user and return its ID; the first of ``groups`` is its primary group."""
    return world.insert(
        "user",
        None,
        name,
        gid=groups[0],
        groups=sorted(set(groups)),
        password=secret,
        driver=driver,
        enabled=True,
        quotas={},
        template=[["TOKEN_PASSWORD", secrets.token_hex(32)]],
    )


def user_allocate(oned: Any, user: Any, name: str, password: str, driver: str = "core",
                  groups: list[Any] | None = None) -> int:  # fmt: skip
    """Implement ``one.user.allocate``; the ``core`` driver stores the password's SHA-256.

    LDAP and SAML users need no password. Without ``groups``, the user joins the group users (1).
    """
    world: World = oned.world
    world.may(user, "CREATE", "user")
    for gid in groups or []:
        world.get("group", gid)
    if driver not in DIRECTORY_DRIVERS:
        _check_password(password, ".")
    check_name(name, " :\t\n\v\f\r", ".")
    refuse_name_in_use(world, "user", name, ".")
    driver = driver or "core"
    secret = sha256(password) if driver == "core" else password
    return _new_user(world, name, secret, driver, list(groups or [1]))


def refuse_name_in_use(world: World, kind: str, name: str, full_stop: str) -> None:
    """Refuse a name that another object of this kind has; ``full_stop`` ends the error text."""
    existing = world.named(kind, name)
    if existing is not None:
        raise RefusalError(
            INTERNAL, f"NAME is already taken by {KINDS[kind][2]} {existing['id']}{full_stop}"
        )


def user_xml(world: World, account: Any, extended: bool = True) -> str:
    group = world.pool("group").get(str(account["gid"]), {"name": ""})
    xml = (
        f"<USER><ID>{account['id']}</ID><GID>{account['gid']}</GID>"
        f"{world.ids('GROUPS', account['groups'])}"
        f"<GNAME>{group['name']}</GNAME><NAME>{account['name']}</NAME>"
        f"{attrs.cdata('PASSWORD', account['password'])}"
        f"{attrs.cdata('AUTH_DRIVER', account['driver'])}"
        f"<ENABLED>{int(account['enabled'])}</ENABLED>{attrs.to_xml(account['template'])}"
    )
    if extended:
        xml += quotas_xml(world, account) + default_quotas_xml("user")
    return xml + "</USER>"


def user_enable(oned: Any, user: Any, oid: int, enable: bool) -> int:
    oned.world.may(user, "MANAGE", "user", oid)
    if oid == 0:
        raise RefusalError(ACTION, "Cannot enable/disable oneadmin user")
    oned.world.get("user", oid)["enabled"] = enable
    return oid


def user_passwd(oned: Any, user: Any, oid: int, password: str) -> int:
    oned.world.may(user, "MANAGE", "user", oid)
    _check_password(password)
    account = oned.world.get("user", oid)
    account["password"] = sha256(password) if account["driver"] == "core" else password
    return oid


def user_chauth(oned: Any, user: Any, oid: int, driver: str, password: str) -> int:
    """Implement ``one.user.chauth``; an invalid password leaves the old driver in place."""
    oned.world.may(user, "ADMIN", "user", oid)
    account = oned.world.get("user", oid)
    old_driver = account["driver"]
    account["driver"] = driver
    if password:
        try:
            user_passwd(oned, user, oid, password)
        except RefusalError:
            account["driver"] = old_driver
            raise
    return oid


def _refuse_managed_groups(account: Any) -> None:
    """Refuse to change the groups of a user whose auth driver (LDAP, SAML) manages them."""
    if account["driver"] in DIRECTORY_DRIVERS:
        message = f"Groups cannot be manually managed for auth driver {account['driver']}"
        raise RefusalError(ACTION, message)


def system_config(oned: Any, user: Any) -> str:
    """Return the auth driver settings of oned.conf, and ``EXTRA_ONED_CONF``, as XML."""
    if not oned.world.is_admin(user):
        message = "The oned configuration can only be retrieved by users in the oneadmin group"
        raise RefusalError(AUTHORIZATION, message)
    drivers = [
        ["AUTH_MAD_CONF", {"NAME": name, "DRIVER_MANAGED_GROUPS": managed}]
        for managed, names in (("NO", ("core", "x509")), ("YES", DIRECTORY_DRIVERS))
        for name in names
    ]
    auth_mad = ["AUTH_MAD", {"AUTHN": ",".join(oned.world.logins.authn)}]
    return attrs.to_xml([*drivers, auth_mad, *EXTRA_ONED_CONF], "OPENNEBULA_CONFIGURATION")


def user_addgroup(oned: Any, user: Any, oid: int, gid: int) -> int:
    account = oned.world.get("user", oid)
    _refuse_managed_groups(account)
    oned.world.may(user, "MANAGE", "user", oid)
    oned.world.may(user, "MANAGE", "group", gid)
    if gid in account["groups"]:
        raise RefusalError(ACTION, "User is already in this group")
    account["groups"] = sorted([*account["groups"], gid])
    return oid


def user_delgroup(oned: Any, user: Any, oid: int, gid: int) -> int:
    account = oned.world.get("user", oid)
    _refuse_managed_groups(account)
    oned.world.may(user, "MANAGE", "user", oid)
    oned.world.may(user, "MANAGE", "group", gid)
    if gid not in account["groups"]:
        raise RefusalError(ACTION, "User is not part of this group")
    if gid == account["gid"]:
        raise RefusalError(ACTION, "Cannot remove user from the primary group")
    account["groups"].remove(gid)
    return oid


def user_chgrp(oned: Any, user: Any, oid: int, gid: int) -> int:
    """Implement ``one.user.chgrp``: change a user's primary group."""
    account = oned.world.get("user", oid)
    oned.world.get("group", gid)
    if gid not in account["groups"]:
        _refuse_managed_groups(account)
    if oid == 0:
        raise RefusalError(
            INTERNAL, "user [0] oneadmin cannot be moved outside of the group [0] oneadmin"
        )
    oned.world.may(user, "MANAGE", "user", oid)
    if gid != account["gid"]:
        # The user stays in its old primary group only if it was already a member of the new group.
        if gid not in account["groups"]:
            account["groups"] = sorted({*account["groups"], gid} - {account["gid"]})
        account["gid"] = gid
    return oid


def user_delete(oned: Any, user: Any, oid: int) -> int:
    """Implement ``one.user.delete``; the user's ACL rules and group admin roles go too."""
    oned.world.may(user, "MANAGE", "user", oid)
    if oid == 0:
        raise RefusalError(ACTION, "Cannot delete user. oneadmin cannot be deleted.")
    oned.world.drop("user", oid)
    _drop_rules_for(oned.world, _INDIVIDUAL | oid)
    for group in oned.world.pool("group").values():
        group["admins"] = [uid for uid in group["admins"] if uid != oid]
    return oid


# -- groups --------------------------------------------------------------------------------------


def group_allocate(oned: Any, user: Any, name: str) -> int:
    """Implement ``one.group.allocate``; the group gets the default VDC's ACL rules in zone 0."""
    oned.world.may(user, "CREATE", "group")
    check_name(name)
    refuse_name_in_use(oned.world, "group", name, ".")
    oid: int = oned.world.insert("group", None, name, admins=[], quotas={})
    _add_default_vdc_rules(oned.world, oid, _INDIVIDUAL)
    return oid


def group_xml(world: World, group: Any, extended: bool = True) -> str:
    member_ids = [
        user["id"] for user in world.pool("user").values() if group["id"] in user["groups"]
    ]
    xml = (
        f"<GROUP><ID>{group['id']}</ID><NAME>{group['name']}</NAME>{attrs.to_xml(group['template'])}"
        f"{world.ids('USERS', member_ids)}{world.ids('ADMINS', group['admins'])}"
    )
    if extended:
        xml += quotas_xml(world, group) + vlan_rules_xml(world, group) + default_quotas_xml("group")
    return xml + "</GROUP>"


def vlan_rules_xml(world: World, owner: Any) -> str:
    """Return a group's empty VLAN_RULES element, which exists only since OpenNebula 7.4."""
    return f"<VLAN_RULES><ID>{owner['id']}</ID></VLAN_RULES>" if world.release >= (7, 4) else ""


def default_quotas_xml(kind: str) -> str:
    return f"<DEFAULT_{kind.upper()}_QUOTAS>{_EMPTY_QUOTAS_XML}</DEFAULT_{kind.upper()}_QUOTAS>"


def group_delete(oned: Any, user: Any, oid: int) -> int:
    oned.world.may(user, "MANAGE", "group", oid)
    if oid < 100:
        raise RefusalError(
            ACTION, "Cannot delete group. System Groups (ID < 100) cannot be deleted."
        )
    if any(oid in account["groups"] for account in oned.world.pool("user").values()):
        raise RefusalError(ACTION, f"Cannot delete group. Group {oid} is not empty.")
    oned.world.drop("group", oid)
    _drop_rules_for(oned.world, _GROUP | oid)
    return oid


def group_addadmin(oned: Any, user: Any, gid: int, oid: int) -> int:
    group = oned.world.get("group", gid)
    account = oned.world.get("user", oid)
    oned.world.may(user, "MANAGE", "group", gid)
    if gid not in account["groups"]:
        raise RefusalError(INTERNAL, f"Cannot edit group. User {oid} is not part of Group {gid}.")
    if oid in group["admins"]:
        raise RefusalError(
            INTERNAL,
            f"Cannot edit group. User {oid} is already an administrator of Group {gid}.",
        )
    group["admins"].append(oid)
    return gid


def group_deladmin(oned: Any, user: Any, gid: int, oid: int) -> int:
    group = oned.world.get("group", gid)
    oned.world.get("user", oid)
    oned.world.may(user, "MANAGE", "group", gid)
    if oid not in group["admins"]:
        raise RefusalError(
            INTERNAL, f"Cannot edit group. User {oid} is not an administrator of Group {gid}."
        )
    group["admins"].remove(oid)
    return gid


# -- quotas --------------------------------------------------------------------------------------


def _quota_metrics(world: World, section: str) -> list[str]:
    """Return a quota section's metrics; for VM they depend on the release and oned.conf."""
    if section != "VM":
        return _QUOTA_SECTIONS[section][0]
    custom_attributes = attrs.get_all(EXTRA_ONED_CONF, "QUOTA_VM_ATTRIBUTE")
    custom_metrics = [
        f"{prefix}{name}" for name in custom_attributes for prefix in ("", "RUNNING_")
    ]
    return (
        _QUOTA_SECTIONS[section][0]
        + (_PCI_METRICS if world.release >= (7, 2) else [])
        + custom_metrics
    )


def _format_limit(text: str) -> str:
    """Format a quota limit as oned does: as a 32-bit float, and 0 if it is not a number."""
    try:
        limit = array("f", [float(text)])[0]
    except ValueError:
        limit = 0.0
    return str(int(limit)) if limit == int(limit) else f"{limit:.2f}"


def quota_handler(kind: str) -> Any:
    """Return the handler of ``one.user.quota`` or ``one.group.quota``; omitted limits are -1."""

    def set_quota(oned: Any, user: Any, oid: int, template_text: str) -> int:
        """Store each quota entry of a template for a user or group; oneadmin (0) is refused."""
        if oid == 0:
            raise RefusalError(ACTION, f"Cannot set quotas for oneadmin {kind}")
        oned.world.may(user, "ADMIN", kind, oid)
        owner = oned.world.get(kind, oid)
        template = attrs.parse(template_text)
        for section in _QUOTA_SECTIONS:
            for requested in attrs.get_all(template, section):
                cluster_ids = (
                    _quota_cluster_ids(oned.world, owner, requested) if section == "VM" else ""
                )
                _set_quota_entry(
                    owner, section, _quota_metrics(oned.world, section), requested, cluster_ids
                )
        return oid

    return set_quota


def _quota_cluster_ids(world: World, owner: Any, requested: dict[str, str]) -> str:
    """Return the sorted CLUSTER_IDS of a VM quota entry, or "" for the global entry.

    Like QuotaVirtualMachine::set since 7.0, refuse a cluster that is unknown or in another entry.
    """
    if world.release < (7, 0) or not requested.get("CLUSTER_IDS"):
        return ""
    cluster_ids = [
        str(cluster_id) for cluster_id in sorted(set(map(int, requested["CLUSTER_IDS"].split(","))))
    ]
    existing_entries = owner["quotas"].get("VM", {})
    for cluster_id in cluster_ids if ",".join(cluster_ids) not in existing_entries else ():
        if cluster_id not in world.pool("cluster"):
            raise RefusalError(ACTION, f"Cluster {cluster_id} does not exist")
        if any(cluster_id in entry_clusters.split(",") for entry_clusters in existing_entries):
            raise RefusalError(ACTION, f"Quota for cluster id {cluster_id} already exists")
    return ",".join(cluster_ids)


def _default_quota_owner(world: World) -> dict[str, Any]:
    """Return oned's default user quota, shaped like a user that has no VMs."""
    return {"id": -1, "quotas": world.data.setdefault("default_user_quotas", {})}


def userquota_info(oned: Any, user: Any) -> str:
    quotas = quotas_xml(oned.world, _default_quota_owner(oned.world))
    return f"<DEFAULT_USER_QUOTAS>{quotas}</DEFAULT_USER_QUOTAS>"


def userquota_update(oned: Any, user: Any, text: str) -> str:
    """Implement ``one.userquota.update``: store limits in the default user quota.

    A limit of -1 means "use the default", so it is refused here, as in Quota.cc (is_default). A
    metric that an entry omits becomes -2, unlimited.
    """
    oned.world.may(user, "ADMIN", "user", 0)
    for section in _QUOTA_SECTIONS:
        metrics = _quota_metrics(oned.world, section)
        for requested in attrs.get_all(attrs.parse(text), section):
            if "-1" in requested.values():
                raise RefusalError(ACTION, f"Negative limits or bad format in quota {section}")
            _set_quota_entry(
                _default_quota_owner(oned.world),
                section,
                metrics,
                dict.fromkeys(metrics, "-2") | requested,
            )
    return userquota_info(oned, user)


def _set_quota_entry(
    owner: Any, section: str, metrics: list[str], requested: dict[str, str], cluster_ids: str = ""
) -> None:
    """Store a quota entry for a user or group, or remove it if all its limits are defaults.

    A limit of -1 means the default, and -2 means unlimited. Entries of the VM section are keyed by
    ``cluster_ids`` ("" for the global entry), and the others by the ID of the datastore, network or
    image.
    """
    entry_id = cluster_ids if section == "VM" else requested.get("ID", "")
    limits = {metric: _format_limit(requested.get(metric) or "-1") for metric in metrics}
    if (section != "VM" and not entry_id) or any(
        float(value) < 0 and value not in ("-1", "-2") for value in limits.values()
    ):
        attributes = ",".join(f"{key}={requested[key]}" for key in sorted(requested))
        raise RefusalError(
            ACTION, f"Negative limits or bad format in quota {section} = [ {attributes} ]"
        )
    entries = owner["quotas"].setdefault(section, {})
    if cluster_ids:  # cluster quotas have no default, so -1 means unlimited
        limits = {metric: "-2" if value == "-1" else value for metric, value in limits.items()}
    if all(value == ("-2" if cluster_ids else "-1") for value in limits.values()):
        entries.pop(entry_id, None)
        if not entries:
            del owner["quotas"][section]
    else:
        entries[entry_id] = limits


def vm_usage(world: World, owner: Any) -> dict[str, float]:
    """Return the VM quota usage of a user or group; powered-off VMs do not count as running.

    ``owner`` is a group if it has ``admins``, and otherwise a user. State 8 is POWEROFF.
    """
    owner_key = "gid" if "admins" in owner else "uid"
    owned_vms = [vm for vm in world.live_vms() if vm[owner_key] == owner["id"]]
    running = [vm for vm in owned_vms if vm["state"] != 8]
    size_texts = [
        str(disk.get("SIZE", ""))
        for vm in owned_vms
        for disk in attrs.get_all(vm["machine"], "DISK")
    ]
    sizes = [
        int(text) for text in size_texts if text.isdecimal()
    ]  # VirtualMachineDisk::system_ds_size
    usage: dict[str, float] = {"SYSTEM_DISK_SIZE": sum(sizes)}
    for prefix, vms in (("", owned_vms), ("RUNNING_", running)):
        usage[f"{prefix}VMS"] = len(vms)
        usage[f"{prefix}CPU"] = sum(vm["cpu"] for vm in vms)
        usage[f"{prefix}MEMORY"] = sum(vm["memory"] for vm in vms)
    return usage


def _usage_by_section(world: World, owner: Any) -> dict[str, dict[str, dict[str, float]]]:
    """Return the quota usage of a user or group, keyed by section, object ID and metric.

    An example is ``usage["NETWORK"]["3"]["LEASES"]``. The VM section has the single ID "".
    ``owner`` is a group if it has ``admins``, and otherwise a user.
    """
    usage: dict[str, dict[str, dict[str, float]]] = {"VM": {"": vm_usage(world, owner)}}
    owner_key = "gid" if "admins" in owner else "uid"
    for vm in world.live_vms():
        if vm[owner_key] != owner["id"]:
            continue
        for attribute, section, metric in (("NIC", "NETWORK", "LEASES"), ("DISK", "IMAGE", "RVMS")):
            for object_id in {
                device.get(f"{section}_ID") for device in attrs.get_all(vm["machine"], attribute)
            } - {None}:
                entry_usage = usage.setdefault(section, {}).setdefault(str(object_id), {metric: 0})
                entry_usage[metric] += 1
    for image in world.pool("image").values():
        if image[owner_key] == owner["id"]:
            stores = usage.setdefault("DATASTORE", {})
            entry_usage = stores.setdefault(str(image["datastore"]), {"IMAGES": 0, "SIZE": 0})
            entry_usage["IMAGES"] += 1
            entry_usage["SIZE"] += image["size"]
    return usage


def exceeded_quota(world: World, user: Any, demand: dict[str, dict[str, dict[str, float]]]) -> str:
    """Return the error for the first quota that a new VM or image would exceed, or "" if none.

    ``demand`` is what it needs, keyed by quota section, object ID and metric. The user's quota
    is checked first, with -1 falling back to the default quota, and then that of its primary group.
    The oneadmin user and group (ID 0) have no quotas.
    """
    for owner_kind, owner in (("user", user), ("group", world.get("group", user["gid"]))):
        defaults = _default_quota_owner(world)["quotas"] if owner_kind == "user" else {}
        usage = (
            _usage_by_section(world, owner) if (owner["quotas"] or defaults) and owner["id"] else {}
        )
        for section in usage and demand:
            for entry_id, amounts in demand[section].items():
                own_limits = owner["quotas"].get(section, {}).get(entry_id, {})
                limits = defaults.get(section, {}).get(entry_id, {}) | {
                    metric: limit for metric, limit in own_limits.items() if limit != "-1"
                }
                entry_usage = usage.get(section, {}).get(entry_id, {})
                for metric, limit in limits.items():
                    increase = amounts.get(metric.removeprefix("RUNNING_"), 0)
                    if float(limit) >= 0 and entry_usage.get(metric, 0) + increase > float(limit):
                        id_suffix = f" with ID: {entry_id}" if entry_id else ""
                        message = (
                            f"limit of {limit} reached for {metric} quota in {section}{id_suffix}"
                        )
                        return f"{owner_kind} [{owner['id']}] {message}"
    return ""


def quotas_xml(world: World, owner: Any) -> str:
    """Return the XML of a user's or group's quota limits and usage."""
    usage = _usage_by_section(world, owner)
    xml = ""
    for section in ("DATASTORE", "NETWORK", "VM", "IMAGE"):
        metrics = _quota_metrics(world, section)
        tag = _QUOTA_SECTIONS[section][1]
        entries_xml = ""
        entries = owner["quotas"].get(section, {})
        # Resources in use are listed even if they have no limit, except for oneadmin.
        in_use = {
            entry_id
            for entry_id, used in usage.get(section, {}).items()
            if owner["id"] and any(used.values())
        }
        for entry_id in sorted(entries.keys() | in_use):
            limits = entries.get(entry_id) or dict.fromkeys(metrics, "-1")
            used = usage.get(section, {}).get(entry_id, {})
            values = {"CLUSTER_IDS" if section == "VM" else "ID": entry_id} if entry_id else {}
            for metric in metrics:
                values[metric] = limits.get(metric, "-1")
                values[f"{metric}_USED"] = f"{used.get(metric, 0):g}"
            entries_xml += attrs.vector_xml(section, values)
        xml += f"<{tag}>{entries_xml}</{tag}>"
    return xml


# -- ACL rules -----------------------------------------------------------------------------------


def _new_rule(world: World, user_bits: int, resource_bits: int, rights: int, zone: int) -> int:
    return world.insert("acl", None, "", rule=[user_bits, resource_bits, rights, zone])


def _add_default_vdc_rules(world: World, gid: int, zone: int) -> None:
    """Add the default VDC's ACL rules for a group: manage hosts, use networks and datastores."""
    for resource, rights in (("HOST", 2), ("NET", 1), ("DATASTORE", 1)):
        _new_rule(world, _GROUP | gid, _RESOURCE_BITS[resource] | _ALL, rights, zone)


def _drop_rules_for(world: World, user_bits: int) -> None:
    """Remove the ACL rules that apply to a deleted user or group."""
    for rule_id in [key for key, acl in world.pool("acl").items() if acl["rule"][0] == user_bits]:
        world.pool("acl").pop(rule_id)


def acl_allows(world: World, user: Any, op: str, kind: str, resource: Any) -> bool:
    """Return whether an ACL rule lets the user do ``op`` on a resource (None: a new object).

    In a rule's user and resource fields, the low 32 bits hold an ID. A flag above them says whether
    that is the ID of one object, a group or a cluster, or whether the rule applies to all.
    """
    for rule in world.pool("acl").values():
        user_bits, resource_bits, rights, _zone = rule["rule"]
        selected_id = user_bits & 0xFFFFFFFF
        applies_to_user = (
            user_bits & _ALL
            or (user_bits & _INDIVIDUAL and selected_id == user["id"])
            or (user_bits & _GROUP and selected_id in user["groups"])
        )
        if not (
            applies_to_user
            and resource_bits & _RESOURCE_BITS.get(KINDS[kind][1], 0)
            and rights & RIGHTS[op]
        ):
            continue
        selected_id = resource_bits & 0xFFFFFFFF
        if resource_bits & _ALL or (
            resource is not None
            and (
                (resource_bits & _INDIVIDUAL and selected_id == resource["id"])
                or (resource_bits & _GROUP and selected_id == resource.get("gid"))
                or (resource_bits & _CLUSTER and selected_id in resource.get("clusters", ()))
            )
        ):
            return True
    return False


def _format_acl_selector(bits: int) -> str:
    """Format ACL selector bits as ``@group``, ``#id``, ``%cluster`` or ``*``."""
    object_id = bits & 0xFFFFFFFF
    for bit, prefix in ((_GROUP, "@"), (_INDIVIDUAL, "#"), (_CLUSTER, "%")):
        if bits & bit:
            return f"{prefix}{object_id}"
    return "*" if bits & _ALL else "??"


def rule_text(rule: list[int]) -> str:
    """Format an ACL rule in its text form, such as ``@1 VM+NET/* USE #0``."""
    user_bits, resource_bits, rights, zone = rule
    kinds = "+".join(name for name, bit in _RESOURCE_BITS.items() if resource_bits & bit)
    allowed = "+".join(name for name, bit in RIGHTS.items() if rights & bit)
    return (
        f"{_format_acl_selector(user_bits)} {kinds}/{_format_acl_selector(resource_bits)}"
        f" {allowed} {_format_acl_selector(zone)}"
    )


def acl_addrule(
    oned: Any, user: Any, user_bits: str, resource_bits: str, rights: str, zone: str = ""
) -> int:
    """Implement ``one.acl.addrule``; refuse a duplicate or malformed rule.

    The arguments are hexadecimal bit masks, and ``rule`` is ``[user, resource, rights, zone]``. The
    zone defaults to zone 0.
    """
    oned.world.may(user, "MANAGE", "acl")
    rule = [
        _parse_hex(user_bits),
        _parse_hex(resource_bits),
        _parse_hex(rights),
        _parse_hex(zone) if zone else _INDIVIDUAL,
    ]
    if any(acl["rule"] == rule for acl in oned.world.pool("acl").values()):
        raise RefusalError(INTERNAL, f"Rule {rule_text(rule)} already exists")
    errors = []
    if not rule[0] & 0x700000000:
        errors.append("[user] is missing one of the INDIVIDUAL, GROUP or ALL bits")
    if not rule[1] & 0xF00000000:
        errors.append("[resource] is missing one of the INDIVIDUAL, GROUP, CLUSTER or ALL bits")
    if not rule[1] & ~0xFFFFFFFFF:
        errors.append("[resource] type is missing")
    if not rule[2]:
        errors.append("wrong [rights], it cannot be 0")
    if rule[2] > 15:
        errors.append("wrong [rights], it cannot be bigger than 0xF")
    if errors:
        message = f"Rule {rule_text(rule)} is malformed: " + "; ".join(errors)
        raise RefusalError(INTERNAL, message)
    return _new_rule(oned.world, *rule)


def _parse_hex(text: str) -> int:
    """Parse the leading hexadecimal digits of a text; return 0 if there are none."""
    match = re.match(r"(?:0x)?([0-9a-fA-F]+)", text)
    return int(match[1], 16) if match else 0


def acl_delrule(oned: Any, user: Any, oid: int) -> int:
    oned.world.may(user, "MANAGE", "acl")
    if str(oid) not in oned.world.pool("acl"):
        raise RefusalError(INTERNAL, f"Rule {oid} does not exist")
    oned.world.drop("acl", oid)
    return oid


def acl_info(oned: Any, user: Any) -> str:
    oned.world.may(user, "MANAGE", "acl")
    xml = ""
    for acl in sorted(oned.world.pool("acl").values(), key=lambda acl: acl["rule"][0]):
        user_bits, resource_bits, rights, zone = acl["rule"]
        xml += (
            f"<ACL><ID>{acl['id']}</ID><USER>{user_bits:x}</USER><RESOURCE>{resource_bits:x}</RESOURCE>"
            f"<RIGHTS>{rights:x}</RIGHTS><ZONE>{zone:x}</ZONE>"
            f"<STRING>{rule_text(acl['rule'])}</STRING></ACL>"
        )
    return f"<ACL_POOL>{xml}</ACL_POOL>"
