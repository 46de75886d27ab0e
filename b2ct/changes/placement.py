"""Find edits that move the front-end, CA, database or batch queue to a node without their data."""

from __future__ import annotations

from collections.abc import Iterator

from b2ct.changes.nodes import DeployedNodes
from b2ct.check.report import short_list
from b2ct.derived.pair import front_end_pair
from b2ct.shared.node.programs.deployed.rules import Edit


def _group_members(nodes: DeployedNodes, group: str) -> list[str]:
    """Return the queried nodes that are in an Ansible inventory group."""
    return [name for name, target in nodes.targets.items() if group in target.groups]


def _front_ends(nodes: DeployedNodes) -> list[str]:
    """Return the nodes on which site.yml lets oned run.

    These are the nodes of the HA pair if OpenNebula moves with it. Otherwise they are the control
    nodes that are active or have a failover address.
    """
    if front_end_pair(nodes.site):
        return list(nodes.site.ha_nodes)
    frontend_variables = ("opennebula_frontend_active", "opennebula_frontend_failover_address")
    control_nodes = _group_members(nodes, "control")
    return [
        name
        for name in control_nodes
        if any(nodes.targets[name].variables.get(variable) for variable in frontend_variables)
    ]


def lacks_cloud(nodes: DeployedNodes) -> bool:
    """Return whether all front-ends answered, and none has a deployed cloud's files."""
    states = [nodes.states.get(name) for name in _front_ends(nodes)]
    return bool(states) and all(state and not state.has_cloud for state in states)


def _frontend_move_edit(nodes: DeployedNodes, old: str, new: str, used_by: str) -> Edit:
    """Return an edit that says that the first control node changes from ``old`` to ``new``."""
    edit = Edit(("nodes", new, "roles"), old, f"{new} as the first control node", used_by)
    if old in _group_members(nodes, "control"):
        return edit._replace(remedy=f"to keep it, list {old} above the other control nodes")
    return edit


def second_frontend_edits(nodes: DeployedNodes) -> Iterator[Edit]:
    """Yield an edit if oned runs on a node that site.yml does not make a front-end.

    The deployment would then start a second oned. Nothing is yielded if oned already runs on an
    intended front-end.
    """
    frontends = _front_ends(nodes)
    if not frontends or any(
        nodes.states[name].runs_oned for name in frontends if name in nodes.states
    ):
        return
    for name, state in nodes.states.items():
        if state.runs_oned:
            yield _frontend_move_edit(nodes, name, frontends[0], f"oned on {name}")


def data_left_behind(nodes: DeployedNodes) -> Iterator[Edit]:
    """Yield the edits after which a service would start without its data."""
    for rule in (_empty_cloud_edits, _ca_move_edits, _database_edits, _batch_move_edits):
        yield from rule(nodes)


def _empty_cloud_edits(nodes: DeployedNodes) -> Iterator[Edit]:
    """Yield edits if the front-ends are empty while other nodes have VMs or the old cloud.

    An empty cloud would number its VMs from 0 again, and overwrite the old VMs' disks.
    """
    frontends = _front_ends(nodes)
    # A stopped HA pair has its files on DRBD volumes that are not mounted.
    if not lacks_cloud(nodes) or any(nodes.states[name].has_drbd_data for name in frontends):
        return
    former_frontends = [name for name, state in nodes.states.items() if state.has_cloud]
    old_frontend = former_frontends[0] if former_frontends else "the former front-end"
    for name, state in nodes.states.items():
        if state.vms or state.has_cloud:
            yield _frontend_move_edit(
                nodes, old_frontend, frontends[0], f"{state.vms or 'the cloud'} on {name}"
            )


def _ca_move_edits(nodes: DeployedNodes) -> Iterator[Edit]:
    """Yield an edit if the site CA would move to a node that lacks its key.

    The Ansible variable ``tls_authority`` names the node that is to hold the CA.
    """
    for name, state in nodes.states.items():
        new_ca_node = nodes.targets[name].variables.get("tls_authority", "")
        new_state = nodes.states.get(new_ca_node)
        if not state.is_site_ca or new_state is None or new_state.is_site_ca:
            continue
        if new_state.ca_key != state.ca_key:
            yield _frontend_move_edit(nodes, name, new_ca_node, f"the site CA on {name}")


def _database_edits(nodes: DeployedNodes) -> Iterator[Edit]:
    """Yield an edit if the database moves to empty servers, or Galera would join separate ones.

    Nothing is yielded unless all database servers have answered, or if one has DRBD data: its
    tables may be on a volume that is not mounted.
    """
    servers = nodes.site.database_nodes
    if not servers:
        return
    known_servers = nodes.states.keys() & _group_members(nodes, "database")
    if not set(servers) <= known_servers:
        return
    if any(nodes.states[name].has_drbd_data for name in servers):
        return
    nodes_with_data = [name for name, state in nodes.states.items() if state.database]
    servers_with_data = [name for name in nodes_with_data if name in servers]
    standalone_servers = [
        name for name in servers_with_data if nodes.states[name].database == "single"
    ]
    if nodes_with_data and not servers_with_data:
        old_nodes = short_list(nodes_with_data)
        yield Edit(
            ("mariadb", "nodes"),
            old_nodes,
            short_list(servers),
            f"OpenNebula's tables on {old_nodes}",
        )
    elif standalone_servers and len(servers_with_data) > 1:
        used_by = f"separate databases on {short_list(servers_with_data)}"
        yield Edit(("mariadb", "mode"), "single", "galera", used_by)


def _batch_move_edits(nodes: DeployedNodes) -> Iterator[Edit]:
    """Yield an edit if the batch queue moves to a node that lacks home directories in use."""
    for new_node in _group_members(nodes, "batch"):
        new_state = nodes.states.get(new_node)
        if new_state is None or (new_state.exports_homes and new_state.used_homes):
            continue
        for old_node, state in nodes.states.items():
            if state.exports_homes and state.used_homes - new_state.used_homes:
                yield Edit(
                    ("batch", "node"), old_node, new_node, f"the home directories on {old_node}"
                )
