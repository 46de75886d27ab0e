"""The role ``opennebula_objects``: hosts, networks, images, users and other objects."""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from typing import Any

from b2ct.base.store import stored_image
from b2ct.errors import B2ctError
from b2ct.inventory.virtual_networks import group_rules, network_variable
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.cloud import (
    OWN_USERS,
    WORKER_IMAGE,
    CloudHost,
    CloudImage,
    CloudObjects,
    Quota,
    is_published,
)
from b2ct.model.cloud_resolved import (
    default_tm_mad,
    virtual_networks,
)
from b2ct.model.pair import front_end_pair
from b2ct.model.service import Secret
from b2ct.model.workers_resolved import with_workers

#: The variable of the vault that maps users to their passwords.
PASSWORDS = "vault_opennebula_user_passwords"
#: The disk is a virtio device: the fastest, and all cloud images have its driver.
_VIRTIO = {"DEV_PREFIX": "vd"}
_OWNED = {"owner", "group", "mode", "attributes"}


def site_variables(site: Site) -> dict[str, Any]:
    """Return the objects of each kind, in the order of site.yml."""
    cloud = with_workers(site)
    variables: dict[str, Any] = {
        "opennebula_objects_clusters": _named(cloud.clusters.items()),
        "opennebula_objects_hosts": _hosts(site),
        "opennebula_objects_datastores": [
            {**one, "tm_mad": one.get("tm_mad", default_tm_mad(site))}
            for one in _named(cloud.datastores.items())
        ],
        "opennebula_objects_networks": [
            network_variable(site, _plain(name, network, _OWNED), network)
            for name, network in virtual_networks(site).items()
        ],
        "opennebula_objects_security_groups": [
            {**_plain(name, group, _OWNED | {"description"}), "rules": group_rules(group.rules)}
            for name, group in cloud.security_groups.items()
        ],
        "opennebula_objects_images": [
            _image(site, name, image) for name, image in cloud.images.items()
        ],
        "opennebula_objects_templates": _named(cloud.templates.items()),
        "opennebula_objects_groups": [
            _plain(name, group, {"admins", "attributes"}) for name, group in cloud.groups.items()
        ],
        "opennebula_objects_users": [
            _plain(name, user, {"groups", "auth_driver", "enabled", "attributes"})
            for name, user in cloud.users.items()
        ],
        "opennebula_objects_quotas": _quotas(cloud),
        "opennebula_objects_acls": [rule.model_dump(mode="json") for rule in cloud.acls],
        "opennebula_objects_hooks": _named(cloud.hooks.items()),
    }
    return {name: value for name, value in variables.items() if value}


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return which control node manages the objects: the active front-end, else the first one."""
    if Role.CONTROL not in node.roles:
        return {}
    variables: dict[str, Any] = {}
    with_password = tuple(
        name
        for name, user in with_workers(site).users.items()
        if user.auth_driver == "core" and name not in OWN_USERS
    )
    if with_password:
        variables["opennebula_objects_user_passwords"] = Secret(PASSWORDS, keys=with_password)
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


def _hosts(site: Site) -> list[dict[str, Any]]:
    settings = site.opennebula.hosts
    return [
        _plain(name, settings.get(name, CloudHost.model_validate({})))
        for name in site.with_role(Role.HYPERVISOR)
    ]


def _image(site: Site, name: str, image: CloudImage) -> dict[str, Any]:
    """Return an image; one from a cloud image with the file that this machine's store has."""
    plain = _plain(name, image)
    if image.size is not None:
        plain["size"] = image.size >> 20
    if image.cloud_image is not None:
        plain["attributes"] = {**_VIRTIO, **plain.get("attributes", {})}
        plain |= _file(site, image.cloud_image)
    return plain


def _file(site: Site, cloud_image: str) -> dict[str, Any]:
    """Return the file of a cloud image and its SHA256, if this machine has it."""
    if cloud_image == WORKER_IMAGE:
        from b2ct.image.worker import worker_image  # which reads the variables of other roles

        with suppress(B2ctError):
            found = worker_image(site)
            return {"file": str(found.system), "sha256": found.sha256}
        return {}
    if is_published(cloud_image):
        from b2ct.image.publishers import published_image  # which few sites need

        image = published_image(cloud_image)
        return {"file": str(image.system), "sha256": image.sha256} if image is not None else {}
    record = stored_image(cloud_image)
    return {"file": record.path, "sha256": record.sha256} if record is not None else {}


def _quotas(cloud: CloudObjects) -> list[dict[str, Any]]:
    found = []
    for kind, objects in (("group", cloud.groups), ("user", cloud.users)):
        for name, one in objects.items():
            quota: Quota | None = one.quota
            if quota is not None:
                limits = quota.model_dump(mode="json")
                found.append({kind: name, **{key: part for key, part in limits.items() if part}})
    return found
