"""Templates that other users than oneadmin start."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from b2ct.derived.cloud_resolved import virtual_networks
from b2ct.model import Site
from b2ct.model.opennebula.cloud import OWN_USERS, CloudTemplate


def with_owners(site: Site, template: CloudTemplate) -> CloudTemplate:
    """Return a template in which the site's images and networks have the names of their owners.

    Otherwise OpenNebula looks for them among the objects of the user who starts the machine.
    """
    if not (template.mode or template.owner or template.group):
        return template
    known: dict[str, Mapping[str, Any]] = {
        "IMAGE": site.opennebula.images,
        "NETWORK": virtual_networks(site),
    }

    def named(part: Any, key: str) -> Any:  # noqa: ANN401 - one vector or a list, as in site.yml
        if isinstance(part, list):
            return [named(one, key) for one in part]
        if not isinstance(part, dict) or part.keys() & {f"{key}_UNAME", f"{key}_UID", f"{key}_ID"}:
            return part
        found = known[key].get(str(part.get(key)))
        return part | {f"{key}_UNAME": found.owner or OWN_USERS[0]} if found else part

    attributes = dict(template.attributes)
    for name, key in (("DISK", "IMAGE"), ("NIC", "NETWORK"), ("NIC_ALIAS", "NETWORK")):
        if name in attributes:
            attributes[name] = named(attributes[name], key)
    return template.model_copy(update={"attributes": attributes})
