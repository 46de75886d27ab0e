"""The role ``ban_list``: bans from a list on the web."""

from __future__ import annotations

from typing import Any

from b2ct.derived.sources import proxy_for
from b2ct.derived.workers_resolved import with_workers
from b2ct.model import ResolvedNode, Role, Site


def group_members(site: Site) -> tuple[str, ...]:
    """Return the control nodes if the site has a ban list, else nothing.

    The service is installed on all of them, and runs on the one that runs oned.
    """
    return site.with_role(Role.CONTROL) if site.ban_list else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the ban list's URL and settings, and each user's enabled state and subject DN."""
    if site.ban_list is None or Role.CONTROL not in node.roles:
        return {}
    users = with_workers(site).users
    return {
        "ban_list_url": site.ban_list.url,
        "ban_list_max_age_days": site.ban_list.max_age_days,
        "ban_list_proxy": proxy_for(site, site.ban_list.url),
        "ban_list_users": {name: user.enabled is not False for name, user in users.items()},
        "ban_list_subjects": {name: user.subject for name, user in users.items() if user.subject},
    }
