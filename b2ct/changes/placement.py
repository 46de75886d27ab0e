"""Edits that give the front-end, CA, database or batch queue to a node without their data."""

from __future__ import annotations

from collections.abc import Iterator

from b2ct.changes.nodes import Nodes
from b2ct.check.report import short_list
from b2ct.derived.pair import front_end_pair
from b2ct.node.programs.deployed.rules import Edit


def _members(nodes: Nodes, group: str) -> list[str]:
    return [name for name, target in nodes.targets.items() if group in target.groups]


def _front_ends(nodes: Nodes) -> list[str]:
    """Return the nodes on which site.yml lets oned run."""
    if front_end_pair(nodes.site):
        return list(nodes.site.ha_nodes)
    keys = ("opennebula_frontend_active", "opennebula_frontend_failover_address")
    control = _members(nodes, "control")
    return [
        name
        for name in control
        if any(nodes.targets[name].variables.get(variable) for variable in keys)
    ]


def lacks_cloud(nodes: Nodes) -> bool:
    """Whether all front-ends have answered, and none has the files of a cloud."""
    states = [nodes.states.get(name) for name in _front_ends(nodes)]
    return bool(states) and all(state and not state.has_cloud for state in states)


def _moved(nodes: Nodes, old: str, new: str, used_by: str) -> Edit:
    edit = Edit(("nodes", new, "roles"), old, f"{new} as the first control node", used_by)
    if old in _members(nodes, "control"):
        return edit._replace(remedy=f"to keep it, list {old} above the other control nodes")
    return edit


def second_front_end(nodes: Nodes) -> Iterator[Edit]:
    """Yield an edit if oned runs on another node than site.yml says."""
    fronts = _front_ends(nodes)
    if not fronts or any(nodes.states[name].runs_oned for name in fronts if name in nodes.states):
        return
    for name, state in nodes.states.items():
        if state.runs_oned:
            yield _moved(nodes, name, fronts[0], f"oned on {name}")


def data_left_behind(nodes: Nodes) -> Iterator[Edit]:
    """Yield the edits after which a service would start without its data."""
    for rule in (_cloud, _authority, _database, _batch):
        yield from rule(nodes)


def _cloud(nodes: Nodes) -> Iterator[Edit]:
    """An empty cloud counts its VM IDs from 0 again, and overwrites the old VMs' disks."""
    fronts = _front_ends(nodes)
    # A stopped pair has its files on volumes that are not mounted.
    if not lacks_cloud(nodes) or any(nodes.states[name].has_drbd_data for name in fronts):
        return
    former = [name for name, state in nodes.states.items() if state.has_cloud]
    old = former[0] if former else "the former front-end"
    for name, state in nodes.states.items():
        if state.vms or state.has_cloud:
            yield _moved(nodes, old, fronts[0], f"{state.vms or 'the cloud'} on {name}")


def _authority(nodes: Nodes) -> Iterator[Edit]:
    for name, state in nodes.states.items():
        new = nodes.targets[name].variables.get("tls_authority", "")
        successor = nodes.states.get(new)
        if not state.is_site_ca or successor is None or successor.is_site_ca:
            continue
        if successor.ca_key != state.ca_key:
            yield _moved(nodes, name, new, f"the site CA on {name}")


def _database(nodes: Nodes) -> Iterator[Edit]:
    servers = nodes.site.database_nodes
    if not servers:
        return
    known_servers = nodes.states.keys() & _members(nodes, "database")
    if not set(servers) <= known_servers:
        return
    if any(nodes.states[name].has_drbd_data for name in servers):
        return
    holders = [name for name, state in nodes.states.items() if state.database]
    keepers = [name for name in holders if name in servers]
    singles = [name for name in keepers if nodes.states[name].database == "single"]
    if holders and not keepers:
        old = short_list(holders)
        yield Edit(("mariadb", "nodes"), old, short_list(servers), f"OpenNebula's tables on {old}")
    elif singles and len(keepers) > 1:
        used_by = f"separate databases on {short_list(keepers)}"
        yield Edit(("mariadb", "mode"), "single", "galera", used_by)


def _batch(nodes: Nodes) -> Iterator[Edit]:
    for new in _members(nodes, "batch"):
        successor = nodes.states.get(new)
        if successor is None or (successor.exports_homes and successor.used_homes):
            continue
        for old, state in nodes.states.items():
            if state.exports_homes and state.used_homes - successor.used_homes:
                yield Edit(("batch", "node"), old, new, f"the home directories on {old}")
