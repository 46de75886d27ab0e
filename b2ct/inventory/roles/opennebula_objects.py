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
from b2ct.inventory.roles.hardware import host_filter
from b2ct.inventory.shared import shared_list
from b2ct.inventory.shared_templates import with_owners
from b2ct.inventory.virtual_networks import group_rules, network_variable
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.opennebula.cloud import (
    CERTIFICATE_DRIVER,
    DIRECTORY_DRIVERS,
    OWN_USERS,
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
PASSWORDS = "vault_opennebula_user_passwords"
#: The disk is a virtio device: the fastest, and all cloud images have its driver.
_VIRTIO = {"DEV_PREFIX": "vd"}
#: What writes a guest's memory to a disk, now or later, is left to admins.
_NO_SAVING = {"VM_ADMIN_OPERATIONS": "suspend,stop,snapshot,sched-action"}
_HOSTS = "opennebula_objects_hosts"
_OWNED = {"owner", "group", "mode", "attributes"}


def site_variables(site: Site) -> dict[str, Any]:
    """Return the objects of each kind, in the order of site.yml."""
    cloud = with_workers(site)
    every_rule = cloud.acls + (site.marketplace.acls() if site.marketplace else ())
    acls = {rule.scope: rule for rule in every_rule}.values()  # a service's own rule wins
    variables: dict[str, Any] = {
        "opennebula_objects_clusters": _named(cloud.clusters.items()),
        _HOSTS: _hosts(site),
        "opennebula_objects_datastores": _datastores(site),
        "opennebula_objects_networks": [
            network_variable(site, _plain(name, network, _OWNED), network)
            for name, network in virtual_networks(site).items()
        ],
        "opennebula_objects_security_groups": [
            {**_plain(name, group, _OWNED | {"description"}), "rules": group_rules(group.rules)}
            for name, group in cloud.security_groups.items()
        ],
        "opennebula_objects_images": [_image(name, image) for name, image in cloud.images.items()],
        "opennebula_objects_templates": [
            _template(site, name, template) for name, template in cloud.templates.items()
        ],
        "opennebula_objects_groups": [
            _plain(name, group, {"admins", "attributes"}) for name, group in cloud.groups.items()
        ],
        "opennebula_objects_users": [_user(site, name, user) for name, user in cloud.users.items()],
        "opennebula_objects_quotas": _quotas(cloud) + _default_quotas(site),
        "opennebula_objects_acls": [rule.model_dump(mode="json") for rule in acls],
        "opennebula_objects_hooks": _named(cloud.hooks.items()) + _host_failure_hook(site),
        "opennebula_objects_backup_jobs": _named(cloud.backup_jobs.items()),
    }
    found = {
        name: [_with_secrets(one) for one in listed] for name, listed in variables.items() if listed
    }
    if _HOSTS in found and not any("secret_attributes" in one for one in found[_HOSTS]):
        found[_HOSTS] = shared_list(_HOSTS, found[_HOSTS])
    return found | (_passwords(site) if site.with_role(Role.CONTROL) else {})


def secrets(site: Site, node: ResolvedNode) -> dict[str, Secret]:
    """Return the secrets among the site's variables that the role reads on a node."""
    return _passwords(site) if Role.CONTROL in node.roles else {}


def _passwords(site: Site) -> dict[str, Secret]:
    with_password = tuple(
        name
        for name, user in with_workers(site).users.items()
        if user.auth_driver == "core" and not user.subject and name not in OWN_USERS
    )
    if with_password:
        return {"opennebula_objects_user_passwords": Secret(PASSWORDS, keys=with_password)}
    if site.opennebula.users.keys() - set(OWN_USERS):
        # Such as the subjects of certificates, which only a new user needs.
        return {"opennebula_objects_user_passwords": Secret(PASSWORDS, optional=True)}
    return {}


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return which control node manages the objects: the active front-end, else the first one."""
    if Role.CONTROL not in node.roles:
        return {}
    variables: dict[str, Any] = {"opennebula_objects_whole_site": True}
    found = front_end_pair(site)
    if found is not None:
        return variables | {"opennebula_objects_failover_address": str(found.address.ip)}
    first = site.with_role(Role.CONTROL)[0]
    return variables | {"opennebula_objects_here": node.name == first}


def _named(objects: Iterable[tuple[str, Any]]) -> list[dict[str, Any]]:
    return [_plain(name, one) for name, one in objects]


def _plain(name: str, one: Any, only: set[str] | None = None) -> dict[str, Any]:  # noqa: ANN401
    """Return an object as the role expects it: its settings in site.yml, and its name."""
    settings = one.model_dump(mode="json", exclude_none=True, include=only)
    return {"name": name, **{key: value for key, value in settings.items() if value != {}}}


def _host_failure_hook(site: Site) -> list[dict[str, Any]]:
    """Return the derived hook, if any. Without consent, the role adds it only to a new cloud."""
    hook = host_failure.derived_hook(site)
    if hook is None:
        return []
    entry = _plain(host_failure.HOOK_NAME, hook)
    if not site.opennebula.fence_failed_hosts:
        entry["consent_hint"] = host_failure.CONSENT_HINT
    return [entry]


def _with_secrets(one: dict[str, Any]) -> dict[str, Any]:
    """Return an object with its attributes from the vault, and their keys for the modules."""
    keys = secret_keys(one.get("attributes"))
    if not keys:
        return one
    return one | {"attributes": with_secrets(one["attributes"]), "secret_attributes": keys}


def _datastores(site: Site) -> list[dict[str, Any]]:
    stores = datastores(site)
    found = []
    cached = cached_datastores(site) if cache_percent(site) else []
    on_san = [name for name, store in stores.items() if store.follows_san]
    excluded = {name: excluded_system_drivers(site, name) for name in stores}
    derived = [name for name, store in stores.items() if store.follows_nfs or excluded[name]]
    for name in dict.fromkeys([*site.opennebula.datastores, *cached, *on_san, *derived]):
        store = stores[name]
        entry = _plain(name, store.section, _OWNED | {"clusters"})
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
        if excluded[name]:
            entry["excluded_system_drivers"] = excluded[name]
        if store.bridges and not _has_own_bridges(site, name):
            entry["only_registered_bridges"] = True
        found.append(entry)
    return found


def _has_own_bridges(site: Site, datastore: str) -> bool:
    section = site.opennebula.datastores.get(datastore)
    return section is not None and "BRIDGE_LIST" in section.attributes


def _template(site: Site, name: str, template: CloudTemplate) -> dict[str, Any]:
    entry = _plain(name, with_owners(site, template))
    if drivers := required_system_drivers(site, template.attributes):
        entry["system_drivers"] = drivers
    return entry


def _user(site: Site, name: str, user: CloudAccount) -> dict[str, Any]:
    """Return a user, without the defaults for what OpenNebula or a directory decides."""
    keys = {"groups", "auth_driver", "enabled", "attributes"}
    if name in OWN_USERS:
        keys &= user.model_fields_set
        if name == "serveradmin":
            # The role opennebula_frontend gives serveradmin the guard's driver.
            keys.discard("auth_driver")
    elif user.auth_driver in DIRECTORY_DRIVERS and "groups" not in user.model_fields_set:
        keys.discard("groups")
    if any(one.owner == name for one in site.machine_secrets.values()):
        user = user.model_copy(update={"attributes": user.attributes | _NO_SAVING})
    return _plain(name, user, keys) | ({"auth_driver": CERTIFICATE_DRIVER} if user.subject else {})


def _hosts(site: Site) -> list[dict[str, Any]]:
    settings = site.opennebula.hosts
    hosts = [
        _plain(name, settings.get(name, CloudHost.model_validate({})))
        for name in site.with_role(Role.HYPERVISOR)
    ]
    for host in hosts:
        if pci := host_filter(site, host["name"]):
            host["attributes"] = host.get("attributes", {}) | pci
    return hosts


def _image(name: str, image: CloudImage) -> dict[str, Any]:
    """Return an image, with its size in MiB."""
    if image.existing:
        return _plain(name, image, {"existing", "owner"})
    plain = _plain(name, image)
    del plain["existing"]
    if image.size is not None:
        plain["size"] = image.size >> 20
    if image.cloud_image is not None:
        plain["attributes"] = {**_VIRTIO, **plain.get("attributes", {})}
    return plain


def _default_quotas(site: Site) -> list[dict[str, Any]]:
    """Close the workers' own networks to users without a quota there, also to future ones.

    Permissions cannot do that: the default VDC lets each group use every virtual network.
    """
    closed = {network: {"LEASES": 0} for network in worker_only_networks(site)}
    return [{"all_users": True, "networks": closed}] if closed else []


def _quotas(cloud: CloudObjects) -> list[dict[str, Any]]:
    found = []
    for kind, objects in (("group", cloud.groups), ("user", cloud.users)):
        for name, one in objects.items():
            quota: Quota | None = one.quota
            if quota is not None:
                limits = quota.model_dump(mode="json")
                found.append({kind: name, **{key: part for key, part in limits.items() if part}})
    return found
