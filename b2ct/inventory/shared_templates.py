"""VM templates that users other than oneadmin instantiate."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.model import Site
from b2ct.model.opennebula.cloud import BUILTIN_USERS, CloudTemplate


def with_owners(site: Site, template: CloudTemplate) -> CloudTemplate:
    """Return a VM template with the owners of its images and networks filled in.

    Otherwise OpenNebula looks for them among the objects of the user who starts the VM. A template
    without a mode, owner or group is only for oneadmin, and is returned unchanged.
    """
    if not (template.mode or template.owner or template.group):
        return template
    objects_by_key: dict[str, Mapping[str, Any]] = {
        "IMAGE": site.opennebula.images,
        "NETWORK": virtual_networks(site),
    }

    def add_owner(vector: Any, key: str) -> Any:  # noqa: ANN401 - one vector or a list, as in site.yml
        """Add ``<key>_UNAME`` to a DISK or NIC attribute, or to each one in a list.

        It stays unchanged if it already has an owner or ID, or names no object of the site. The
        default owner is oneadmin.
        """
        if isinstance(vector, list):
            return [add_owner(entry, key) for entry in vector]
        if not isinstance(vector, dict) or vector.keys() & {
            f"{key}_UNAME",
            f"{key}_UID",
            f"{key}_ID",
        }:
            return vector
        site_object = objects_by_key[key].get(str(vector.get(key)))
        return (
            vector | {f"{key}_UNAME": site_object.owner or BUILTIN_USERS[0]}
            if site_object
            else vector
        )

    attributes = dict(template.attributes)
    for vector_name, key in (("DISK", "IMAGE"), ("NIC", "NETWORK"), ("NIC_ALIAS", "NETWORK")):
        if vector_name in attributes:
            attributes[vector_name] = add_owner(attributes[vector_name], key)
    return template.model_copy(update={"attributes": attributes})
