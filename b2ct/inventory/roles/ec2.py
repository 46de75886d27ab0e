"""The role ``ec2``: an EC2 interface on the front-end."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from b2ct.derived.workers_resolved import ec2_users
from b2ct.inventory.roles.opennebula_objects import USER_PASSWORDS
from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.opennebula.cloud import BUILTIN_USERS
from b2ct.model.service import Secret
from b2ct.shared.node.serveradmin import FILTER_ENDPOINT

EC2_SECRETS_VARIABLE: Final = "vault_ec2_secrets"


def group_members(site: Site) -> tuple[str, ...]:
    """Return the control nodes if the site has EC2 users, else nothing.

    The EC2 API is installed on all of them, and runs on the one that runs oned.
    """
    return site.with_role(Role.CONTROL) if ec2_users(site) else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the EC2 users with their secrets, and the owners of images and templates."""
    if Role.CONTROL not in node.roles or not (users := ec2_users(site)):
        return {}
    objects_by_kind: dict[str, Mapping[str, Any]] = {
        "image": site.opennebula.images,
        "template": site.opennebula.templates,
    }
    return {
        "opennebula_frontend_ec2": True,
        "ec2_endpoint": FILTER_ENDPOINT,
        "ec2_users": list(users),
        "ec2_secrets": Secret(EC2_SECRETS_VARIABLE, keys=users),
        "ec2_passwords": Secret(USER_PASSWORDS, keys=users),
        "ec2_owners": [BUILTIN_USERS[0]],
        "ec2_objects": {
            kind: {name: entry.owner for name, entry in objects.items() if entry.owner}
            for kind, objects in objects_by_kind.items()
        },
    }
