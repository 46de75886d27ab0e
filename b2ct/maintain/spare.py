"""Check whether the other nodes can do without a node, right before it stops or restarts."""

from __future__ import annotations

from collections.abc import Iterator

from b2ct.clusters import pair
from b2ct.clusters.cluster import CRM_MON
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.maintain.site import RunningSite, role_script_command
from b2ct.model import DatabaseMode
from b2ct.shared.cluster_state import parse_crm_mon


def reasons_node_is_needed(running: RunningSite, name: str) -> list[str]:
    """Return the reasons why the other nodes cannot do without this node now.

    The node's own activity or faults do not count.
    """
    checks = (_pacemaker_blockers, _qdevice_blockers, _galera_blockers, _ha_pair_blockers)
    return [f"{name} is needed: {reason}" for check in checks for reason in check(running, name)]


def _pacemaker_blockers(running: RunningSite, name: str) -> Iterator[str]:
    """Yield why the Pacemaker cluster cannot spare one of its members or its arbitrator.

    The cluster must have quorum, and all other members must be online.
    """
    members = running.site.cluster_nodes if running.site.cluster else ()
    voters = (*members, running.site.cluster_arbitrator)
    others = [member for member in members if member != name]
    if name not in voters or not others:
        return
    result = running.hosts.run(others[0], CRM_MON)
    try:
        state = parse_crm_mon("" if result.code else result.text)
    except ValueError:
        yield f"Pacemaker does not answer on {others[0]}"
        return
    # A member that has just left site.yml still counts for the quorum.
    yield from state.missing({}, sorted({*others, *state.offline} - {name}))


def _qdevice_blockers(running: RunningSite, name: str) -> Iterator[str]:
    """Yield a reason for each other cluster member that lacks the arbitrator's vote."""
    site = running.site
    if not site.cluster_arbitrator or name not in site.cluster_nodes:
        return
    others = (member for member in site.cluster_nodes if member != name)
    scripts = dict.fromkeys(others, role_script_command("qdevice", "member.sh", "has-vote"))
    for member, result in running.hosts.run_each(scripts).items():
        if result.code != 0:
            yield f"{member} lacks the vote of the arbitrator {site.cluster_arbitrator}"


def _galera_blockers(running: RunningSite, name: str) -> Iterator[str]:
    """Yield a reason for each other Galera member that is not synced or not running."""
    site = running.site
    voters = {*site.database_nodes, *filter(None, [site.mariadb.arbitrator])}
    if site.mariadb.mode is not DatabaseMode.GALERA or name not in voters:
        return
    scripts = {
        member: role_script_command(
            "mariadb", "member.sh", "state" if member in site.database_nodes else "votes"
        )
        for member in sorted(voters - {name})
    }
    for member, result in running.hosts.run_each(scripts).items():
        if result.code != 0 or (member in site.database_nodes and result.text != "Synced"):
            reason = result.reason or "its service does not run"
            yield f"{member} is not in step with Galera: {reason}"


def _ha_pair_blockers(running: RunningSite, name: str) -> Iterator[str]:
    """Yield why a node's HA peer cannot run alone: it is not active, or its data are old."""
    if name not in running.site.ha_nodes:
        return
    state = pair.query_pair_status(running.seen_as(PairNodes))
    (this_node,) = (node for node in state.nodes if node.name == name)
    (peer,) = (node for node in state.nodes if node.name != name)
    if this_node.holds_anything or not peer.active:
        yield f"the services of the HA pair are not on {peer.name}"
    for volume, replica in peer.volumes.items():
        if replica.disk != "UpToDate":
            yield f"{peer.name}'s copy of {volume} is {replica.disk}"
