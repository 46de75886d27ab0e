"""The role ``grid``: the ARC compute element on the Slurm controller."""

from __future__ import annotations

from typing import Any

from b2ct.derived.batch_resolved import batch_node
from b2ct.derived.sources import proxy_for
from b2ct.model import ResolvedNode, Site
from b2ct.model.ports import GRID_PORT
from b2ct.model.service import Ports


def group_members(site: Site) -> tuple[str, ...]:
    """Return the Slurm controller, if the site accepts grid jobs."""
    controller = batch_node(site)
    return (controller,) if site.grid and controller else ()


def ce_host_name(site: Site) -> str:
    """Return the host name under which clients reach the compute element (CE)."""
    if site.grid and site.grid.name:
        return site.grid.name
    return f"{batch_node(site)}.{site.site.domain}"


def ce_origin(site: Site) -> str:
    """Return the CE's URL without its path, which is the default token audience."""
    return f"https://{ce_host_name(site)}:{GRID_PORT}"


def accounts(site: Site) -> list[dict[str, str]]:
    """Return the grid accounts in the role's format, with the default audience filled in."""
    return [
        {"audience": ce_origin(site)} | account.model_dump(exclude={"share"}, exclude_none=True)
        for account in (site.grid.accounts if site.grid else ())
    ]


def ports(site: Site, node: ResolvedNode) -> tuple[Ports, ...]:
    """Return the port of the CE's REST interface, on the Slurm controller."""
    if site.grid is None or node.name != batch_node(site):
        return ()
    return (Ports("grid jobs", (GRID_PORT,), tuple(map(str, site.grid.clients))),)


def host_variables(site: Site, node: ResolvedNode) -> dict[str, Any]:
    """Return the CE's variables if the node is the Slurm controller."""
    if site.grid is None or node.name != batch_node(site):
        return {}
    variables: dict[str, Any] = {
        "grid_name": ce_host_name(site),
        "grid_accounts": accounts(site),
        "grid_organisations": {
            account.partition: site.workers[account.partition].organisation
            for account in site.grid.accounts
        },
        "grid_proxies": {
            account.issuer: proxy_for(site, account.issuer) for account in site.grid.accounts
        },
        "grid_banned": list(site.grid.banned),
        "grid_batch_users": [user.name for user in site.batch.users],
    }
    if site.clouds:
        # Keep grid jobs out of remote clouds: a job holds its organisation's credentials, and APEL
        # counts only the site's own VMs.
        variables["grid_constraint"] = "home"
    if site.ban_list:
        proxy = proxy_for(site, site.ban_list.url)
        variables["grid_ban_list"] = site.ban_list.model_dump() | {"proxy": proxy}
    return variables
