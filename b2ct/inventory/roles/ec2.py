"""The role ``ec2``: an EC2 interface on the front-end."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from b2ct.derived.workers_resolved import ec2_users
from b2ct.inventory.roles.opennebula_objects import PASSWORDS
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.opennebula.cloud import OWN_USERS
from b2ct.model.service import Secret
from b2ct.node.serveradmin import FILTER

SECRETS: Final = "vault_ec2_secrets"


def group_members(site: Site) -> tuple[str, ...]:
    """Return the control nodes; it runs on the one that runs oned."""
    return site.with_role(Role.CONTROL) if ec2_users(site) else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the users with their secrets, and whose images and templates are the site's."""
    if Role.CONTROL not in node.roles or not (users := ec2_users(site)):
        return {}
    kinds: dict[str, Mapping[str, Any]] = {
        "image": site.opennebula.images,
        "template": site.opennebula.templates,
    }
    return {
        "opennebula_frontend_ec2": True,
        "ec2_endpoint": FILTER,
        "ec2_users": list(users),
        "ec2_secrets": Secret(SECRETS, keys=users),
        "ec2_passwords": Secret(PASSWORDS, keys=users),
        "ec2_owners": [OWN_USERS[0]],
        "ec2_objects": {
            kind: {name: entry.owner for name, entry in objects.items() if entry.owner}
            for kind, objects in kinds.items()
        },
    }
