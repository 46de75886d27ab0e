"""The nodes that run rOCCI-server, which can reach only the oned on its own node."""

from __future__ import annotations

from b2ct.derived.pair import front_end_pair
from b2ct.model import Role, Site


def rocci_nodes(site: Site) -> tuple[str, ...]:
    """Return both nodes of an HA front-end, or else ``rocci.node`` or the first control node."""
    if not site.rocci.enabled:
        return ()
    if front_end_pair(site) is not None:
        return site.ha_nodes
    return (site.rocci.node,) if site.rocci.node else site.with_role(Role.CONTROL)[:1]
