"""Compare site.yml with the nodes and oned. No state is stored, so any workstation can do it."""

from __future__ import annotations

from collections.abc import Callable, Collection
from pathlib import Path

from b2ct.changes import objects, placement
from b2ct.changes.nodes import DeployedNodes
from b2ct.changes.report import ChangedSetting, changed_settings
from b2ct.load import LoadedSite
from b2ct.model import Role
from b2ct.remote.fleet import Target


def find_unsafe_changes(
    loaded: LoadedSite,
    selected: Collection[str],
    target_of: Callable[[str], Target],
    sockets: Path,
    unreachable: Collection[str] = (),
    *,
    restoring: bool = False,
) -> tuple[ChangedSetting, ...]:
    """Return the changes in site.yml that are unsafe for the deployed site.

    If no front-end has a deployed cloud, all nodes are searched for the VMs of an earlier one.

    Control and database nodes hold the site's data, so they are queried even if not selected.

    :param restoring: a restore is about to bring the data to empty nodes.
    """
    site = loaded.site
    nodes = DeployedNodes(site, target_of, sockets, set(unreachable))
    nodes.read_states({*selected, *site.with_role(Role.CONTROL), *site.database_nodes})
    if placement.lacks_cloud(nodes):
        nodes.read_states(site.nodes, find_vms=True)
    edits = [*nodes.edits(), *placement.second_frontend_edits(nodes)]
    if not restoring:
        edits += placement.data_left_behind(nodes)
        edits += objects.unsafe_edits(nodes)
    return changed_settings(loaded, edits)
