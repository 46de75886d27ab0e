"""Compare a site with its nodes and its oned. Nothing is stored, so any workstation can do it."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path

from b2ct.changes import objects, placement
from b2ct.changes.nodes import Nodes
from b2ct.changes.report import ChangedSetting, located
from b2ct.load import LoadedSite
from b2ct.model import Role
from b2ct.remote.fleet import Target


def compare(
    loaded: LoadedSite,
    selected: Collection[str],
    target_of: Callable[[str], Target],
    sockets: Path,
    unreachable: Collection[str] = (),
    *,
    restoring: bool = False,
) -> tuple[ChangedSetting, ...]:
    """Return the changes that are not safe. Nodes with the site's data are asked in any run.

    :param restoring: a restore is about to bring the data to empty nodes.
    """
    site = loaded.site
    nodes = Nodes(site, target_of, sockets, set(unreachable))
    nodes.ask({*selected, *site.with_role(Role.CONTROL), *site.database_nodes})
    if placement.lacks_cloud(nodes):
        nodes.ask(site.nodes, find_vms=True)
    edits = [*nodes.edits(), *placement.second_front_end(nodes)]
    if not restoring:
        edits += placement.data_left_behind(nodes)
        edits += objects.edits(nodes)
    return located(loaded, edits)
