"""The role ``usage``: accounting of the virtual machines."""

from __future__ import annotations

from typing import Any

from b2ct.model import ResolvedNode, Role, Site
from b2ct.model.nodes.proxy import matches_destination


def group_members(site: Site) -> tuple[str, ...]:
    """Return the control nodes if the site has usage accounting, else nothing.

    Hypervisors do not need the role, because OpenNebula copies the accounting probe to them.
    """
    return site.with_role(Role.CONTROL) if site.usage else ()


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the ``usage`` settings for a control node, and the proxy for reaching APEL."""
    if site.usage is None or Role.CONTROL not in node.roles:
        return {}
    apel = site.usage.apel
    proxy = site.site.proxy
    variables = {
        "purge_after_days": site.usage.purge_after_days or 0,
        "apel": apel.model_dump(mode="json", exclude_none=True) if apel else {},
    }
    if (
        apel
        and proxy
        and not matches_destination(f"//{apel.server}", (site.site.domain, *proxy.direct))
    ):
        variables["proxy"] = proxy.url
    return {f"usage_{name}": value for name, value in variables.items()}
