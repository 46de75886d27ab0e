"""The role ``opennebula_objects``: hosts, networks, images, users and other objects."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from b2ct.derived import host_failure
from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.derived.datastores import (
    BUILT_IN_DATASTORES,
    datastores,
    excluded_system_drivers,
    required_system_drivers,
)
from b2ct.derived.pair import front_end_pair
from b2ct.derived.starts import CACHE_ATTRIBUTE, cache_percent, cached_datastores
from b2ct.derived.workers_resolved import with_workers, worker_only_networks
from b2ct.inventory.roles.hardware import host_pci_filter
from b2ct.inventory.shared import shared_list
from b2ct.inventory.shared_templates import with_owners
from b2ct.inventory.virtual_networks import network_variable, security_group_rules
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.opennebula.cloud import (
    BUILTIN_USERS,
    CERTIFICATE_DRIVER,
    DIRECTORY_DRIVERS,
    CloudAccount,
    CloudHost,
    CloudImage,
    CloudObjects,
    CloudTemplate,
    Quota,
)
from b2ct.model.service import Secret
from b2ct.model.vault_values import secret_keys, with_secrets

#: The variable of the vault that maps users to their passwords.
USER_PASSWORDS = "vault_opennebula_user_passwords"
#: Attach the disk as a virtio device: that is the fastest, and all cloud images have the driver.
_VIRTIO = {"DEV_PREFIX": "vd"}
#: Only admins may run operations that write a guest's memory to disk, now or on a schedule.
_NO_MEMORY_SAVING = {"VM_ADMIN_OPERATIONS": "suspend,stop,snapshot,sched-action"}
#: The lists that grow with the nodes or the users.
_LONG_LISTS = {
    f"opennebula_objects_{kind}" for kind in ("hosts", "groups", "users", "quotas", "acls")
}
_COMMON_FIELDS = {"owner", "group", "mode", "attributes"}


def site_variables(site: Site) -> dict[str, Any]:
    """Return the lists of OpenNebula objects by kind, each in the order of site.yml.

    Empty lists are left out. A list that grows with the site is stored only once for all nodes
    (``shared_list``), unless it refers to secrets, which a shared value cannot.
    """
    cloud = with_workers(site)
    all_acls = cloud.acls + (site.marketplace.acls() if site.marketplace else ())
    acls = {rule.scope: rule for rule in all_acls}.values()  # a service's own rule wins
    variables: dict[str, Any] = {
        "opennebula_objects_clusters": _object_entries(cloud.clusters.items()),
        "opennebula_objects_hosts": _host_entries(site),
        "opennebula_objects_datastores": _datastore_entries(site),
        "opennebula_objects_networks": [
            network_variable(site, _object_entry(name, network, _COMMON_FIELDS), network)
            for name, network in virtual_networks(site).items()
        ],
        "opennebula_objects_security_groups": [
            {
                **_object_entry(name, group, _COMMON_FIELDS | {"description"}),
                "rules": security_group_rules(group.rules),
            }
            for name, group in cloud.security_groups.items()
        ],
        "opennebula_objects_images": [
            _image_entry(name, image) for name, image in cloud.images.items()
        ],
        "opennebula_objects_templates": [
            _template_entry(site, name, template) for name, template in cloud.templates.items()
        ],
        "opennebula_objects_groups": _group_entries(site, cloud),
        "opennebula_objects_users": [
            _user_entry(site, name, user) for name, user in cloud.users.items()
        ],
        "opennebula_objects_quotas": _quota_entries(cloud) + _default_quotas(site),
        "opennebula_objects_acls": [rule.model_dump(mode="json") for rule in acls],
        "opennebula_objects_hooks": _object_entries(cloud.hooks.items()) + _host_failure_hook(site),
        "opennebula_objects_backup_jobs": _object_entries(cloud.backup_jobs.items()),
    }
    non_empty: dict[str, Any] = {
        name: [_with_secrets(entry) for entry in entries]
        for name, entries in variables.items()
        if entries
    }
    for name in _LONG_LISTS & non_empty.keys():
        if not any("secret_attributes" in entry for entry in non_empty[name]):
            non_empty[name] = shared_list(name, non_empty[name])
    default_quota = cloud.default_quota.model_dump(mode="json", exclude_defaults=True)
    if default_quota:
        non_empty["opennebula_objects_default_quota"] = default_quota
    return non_empty | (_password_variables(site) if site.with_role(Role.CONTROL) else {})


def secrets(site: Site, node: ResolvedNode) -> dict[str, Secret]:
    """Return the site-wide secrets that the role reads on a node: the users' passwords."""
    return _password_variables(site) if Role.CONTROL in node.roles else {}


def _password_variables(site: Site) -> dict[str, Secret]:
    """Return the role variable that refers to the OpenNebula users' passwords in the vault.

    Users who log in with a password must each have an entry. If there are only other users, the
    secret is optional. With built-in users alone, no variable is needed.
    """
    with_password = tuple(
        name
        for name, user in with_workers(site).users.items()
        if user.auth_driver == "core" and not user.subject and name not in BUILTIN_USERS
    )
    if with_password:
        return {"opennebula_objects_user_passwords": Secret(USER_PASSWORDS, keys=with_password)}
    if site.opennebula.users.keys() - set(BUILTIN_USERS):
        # Optional values, such as certificate subject DNs, which only a new user needs.
        return {"opennebula_objects_user_passwords": Secret(USER_PASSWORDS, optional=True)}
    return {}


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return which control node manages the objects: the active front-end, else the first."""
    if Role.CONTROL not in node.roles:
        return {}
    variables: dict[str, Any] = {"opennebula_objects_whole_site": True}
    ha_pair = front_end_pair(site)
    if ha_pair is not None:
        return variables | {"opennebula_objects_failover_address": str(ha_pair.address.ip)}
    first_control = site.with_role(Role.CONTROL)[0]
    return variables | {"opennebula_objects_here": node.name == first_control}


def _object_entries(objects: Iterable[tuple[str, Any]]) -> list[dict[str, Any]]:
    return [_object_entry(name, section) for name, section in objects]


def _object_entry(name: str, section: Any, only: set[str] | None = None) -> dict[str, Any]:  # noqa: ANN401
    """Return an OpenNebula object as the role expects it: its name and site.yml settings.

    Unset settings and empty mappings are left out. ``only`` limits the result to the named
    settings.
    """
    settings = section.model_dump(mode="json", exclude_none=True, include=only)
    return {"name": name, **{key: value for key, value in settings.items() if value != {}}}


def _host_failure_hook(site: Site) -> list[dict[str, Any]]:
    """Return a list with the OpenNebula hook that fences failed hosts, or an empty list.

    A SAN implies the hook even if the admin has not set ``fence_failed_hosts``. The entry then has
    a ``consent_hint``, and the role adds the hook only to a new cloud.
    """
    hook = host_failure.derived_hook(site)
    if hook is None:
        return []
    entry = _object_entry(host_failure.HOOK_NAME, hook)
    if not site.opennebula.fence_failed_hosts:
        entry["consent_hint"] = host_failure.CONSENT_HINT
    return [entry]


def _with_secrets(entry: dict[str, Any]) -> dict[str, Any]:
    """Return an object's entry with vault references in its attributes turned into secrets.

    ``secret_attributes`` tells the Ansible modules which attributes are secret.
    """
    keys = secret_keys(entry.get("attributes"))
    if not keys:
        return entry
    return entry | {"attributes": with_secrets(entry["attributes"]), "secret_attributes": keys}


def _datastore_entries(site: Site) -> list[dict[str, Any]]:
    """Return an entry for each datastore that site.yml lists or that b2ct must adjust.

    b2ct adjusts a datastore for the image cache, for excluded system drivers, or if its transfer
    driver is derived from the site's SAN or NFS settings (``follows_san``, ``follows_nfs``).
    ``update_tm_mad`` limits when the role sets that driver: only while the datastore is unused, or
    only on creation. The datastores in ``change_with`` change their driver together.
    """
    stores = datastores(site)
    entries = []
    cached = cached_datastores(site) if cache_percent(site) else []
    on_san = [name for name, store in stores.items() if store.follows_san]
    excluded_drivers = {name: excluded_system_drivers(site, name) for name in stores}
    derived = [
        name for name, store in stores.items() if store.follows_nfs or excluded_drivers[name]
    ]
    for name in dict.fromkeys([*site.opennebula.datastores, *cached, *on_san, *derived]):
        store = stores[name]
        entry = _object_entry(name, store.section, _COMMON_FIELDS | {"clusters"})
        if name in cached:
            entry["attributes"] = CACHE_ATTRIBUTE | entry.get("attributes", {})
        for key in ("TYPE", "DS_MAD", "TM_MAD"):
            entry.get("attributes", {}).pop(key, None)
        entry["type"] = store.type.value
        if store.section.ds_mad is not None and store.ds_mad is not None:
            entry["ds_mad"] = store.ds_mad
        if store.follows_san:
            attributes = entry.get("attributes", {})
            entry["driver_attributes"] = {key: attributes.pop(key) for key in store.san_attributes}
            entry |= {
                "tm_mad": store.tm_mad,
                "update_tm_mad": "while_unused",
                "change_with": on_san,
            }
        elif store.follows_nfs:
            entry |= {"tm_mad": store.tm_mad, "update_tm_mad": "while_unused"}
        elif not store.keeps_tm_mad:
            entry["tm_mad"] = store.tm_mad
        elif name not in BUILT_IN_DATASTORES:
            entry |= {"tm_mad": store.tm_mad, "update_tm_mad": "on_create"}
        if excluded_drivers[name]:
            entry["excluded_system_drivers"] = excluded_drivers[name]
        if store.bridges and not _has_own_bridge_list(site, name):
            entry["only_registered_bridges"] = True
        entries.append(entry)
    return entries


def _has_own_bridge_list(site: Site, datastore: str) -> bool:
    """Return whether site.yml sets a datastore's ``BRIDGE_LIST`` itself."""
    section = site.opennebula.datastores.get(datastore)
    return section is not None and "BRIDGE_LIST" in section.attributes


def _template_entry(site: Site, name: str, template: CloudTemplate) -> dict[str, Any]:
    """Return a VM template's entry, with the owners of its images and networks filled in.

    ``system_drivers`` is added if its Ceph or LVM images suit only some system datastore drivers.
    """
    entry = _object_entry(name, with_owners(site, template))
    if drivers := required_system_drivers(site, template.attributes):
        entry["system_drivers"] = drivers
    return entry


def _group_entries(site: Site, cloud: CloudObjects) -> list[dict[str, Any]]:
    """Return an entry for each group. One that exists only for workers is marked as ``service``."""
    groups_of_people = set(site.opennebula.groups)
    for user in site.opennebula.users.values():
        groups_of_people.update(user.groups)
    if site.identity and site.identity.ldap:
        groups_of_people.update(site.identity.ldap.groups.values())
    return [
        _object_entry(name, group, {"admins", "may_create", "attributes"})
        | ({} if name in groups_of_people else {"service": True})
        for name, group in cloud.groups.items()
    ]


def _user_entry(site: Site, name: str, user: CloudAccount) -> dict[str, Any]:
    """Return a user's entry, without the defaults that would override OpenNebula or LDAP.

    Built-in users get only what site.yml sets, and LDAP users get groups only if it lists them. A
    user with a subject DN logs in by certificate. An owner of ``machine_secrets`` may not suspend
    or snapshot VMs, which would write the secrets from RAM to disk.
    """
    fields = {"groups", "auth_driver", "enabled", "attributes"}
    if name in BUILTIN_USERS:
        fields &= user.model_fields_set
        if name == "serveradmin":
            # The role opennebula_frontend gives serveradmin the guard's driver.
            fields.discard("auth_driver")
    elif user.auth_driver in DIRECTORY_DRIVERS and "groups" not in user.model_fields_set:
        fields.discard("groups")
    if any(grant.owner == name for grant in site.machine_secrets.values()):
        user = user.model_copy(update={"attributes": user.attributes | _NO_MEMORY_SAVING})
    entry = _object_entry(name, user, fields)
    if user.subject:
        entry["auth_driver"] = CERTIFICATE_DRIVER
    if name in site.workers:
        entry["service"] = True
    return entry


def _host_entries(site: Site) -> list[dict[str, Any]]:
    """Return an entry for each hypervisor, with its site.yml settings and PCI filter."""
    settings = site.opennebula.hosts
    hosts = [
        _object_entry(name, settings.get(name, CloudHost.model_validate({})))
        for name in site.with_role(Role.HYPERVISOR)
    ]
    for host in hosts:
        if pci_filter := host_pci_filter(site, host["name"]):
            host["attributes"] = host.get("attributes", {}) | pci_filter
    return hosts


def _image_entry(name: str, image: CloudImage) -> dict[str, Any]:
    """Return an image's entry for the role, with its size in MiB.

    An ``existing`` image was created by hand, and the role only checks that it is there. A cloud
    image is attached with virtio by default.
    """
    if image.existing:
        return _object_entry(name, image, {"existing", "owner"})
    entry = _object_entry(name, image)
    del entry["existing"]
    if image.size is not None:
        entry["size"] = image.size >> 20
    if image.cloud_image is not None:
        entry["attributes"] = {**_VIRTIO, **entry.get("attributes", {})}
    return entry


def _default_quotas(site: Site) -> list[dict[str, Any]]:
    """Return a default quota of 0 leases on the workers' own networks, for all users.

    That also keeps out future users. Permissions cannot: the default VDC lets every group use every
    virtual network.
    """
    zero_leases = {network: {"LEASES": 0} for network in worker_only_networks(site)}
    return [{"all_users": True, "networks": zero_leases}] if zero_leases else []


def _quota_entries(cloud: CloudObjects) -> list[dict[str, Any]]:
    """Return an entry for each group and user that has a quota."""
    entries = []
    for kind, objects in (("group", cloud.groups), ("user", cloud.users)):
        for name, account in objects.items():
            quota: Quota | None = account.quota
            if quota is not None:
                limits = quota.model_dump(mode="json")
                entries.append(
                    {kind: name, **{key: limit for key, limit in limits.items() if limit}}
                )
    return entries
