"""The role ``marketplace``: users' appliances on the front-end."""

from __future__ import annotations

from typing import Any

from b2ct.derived.pair import front_end_url
from b2ct.model import ResolvedNode, Role, Site


def group_members(site: Site) -> tuple[str, ...]:
    """Return the control nodes if the site has a marketplace, else nothing.

    The service is installed on all of them, and runs on the one that runs oned.
    """
    return site.with_role(Role.CONTROL) if site.marketplace else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the marketplace's URL and disk space limits, for a control node."""
    if site.marketplace is None or Role.CONTROL not in node.roles:
        return {}
    return {
        "opennebula_frontend_marketplace": True,
        "marketplace_url": front_end_url(site),
        "marketplace_size_mib": site.marketplace.size >> 20,
        "marketplace_keep_free_mib": site.marketplace.keep_free >> 20,
    }
