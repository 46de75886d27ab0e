"""Whether the other nodes can spare one, now. Ask it right before a node stops or restarts."""

from __future__ import annotations

from collections.abc import Iterator

from b2ct.clusters import pair
from b2ct.clusters.cluster import CRM_MON, read_cluster
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.maintain.site import RunningSite, step_of
from b2ct.model import DatabaseMode


def can_spare(running: RunningSite, name: str) -> list[str]:
    """Return the reasons against it. What the node itself still does, or lacks, is none."""
    asks = (_cluster, _arbitrator, _galera, _pair)
    return [f"{name} is needed: {why}" for ask in asks for why in ask(running, name)]


def _cluster(running: RunningSite, name: str) -> Iterator[str]:
    members = running.site.cluster_nodes if running.site.cluster else ()
    voters = (*members, running.site.cluster_arbitrator)
    others = [member for member in members if member != name]
    if name not in voters or not others:
        return
    answer = running.hosts.run(others[0], CRM_MON)
    try:
        state = read_cluster("" if answer.code else answer.text)
    except ValueError:
        yield f"Pacemaker does not answer on {others[0]}"
        return
    # A member that has just left site.yml still counts for the quorum.
    yield from state.missing({}, sorted({*others, *state.offline} - {name}))


def _arbitrator(running: RunningSite, name: str) -> Iterator[str]:
    site = running.site
    if not site.cluster_arbitrator or name not in site.cluster_nodes:
        return
    others = (member for member in site.cluster_nodes if member != name)
    scripts = dict.fromkeys(others, step_of("qdevice", "member.sh", "has-vote"))
    for member, answer in running.hosts.run_each(scripts).items():
        if answer.code != 0:
            yield f"{member} lacks the vote of the arbitrator {site.cluster_arbitrator}"


def _galera(running: RunningSite, name: str) -> Iterator[str]:
    site = running.site
    voters = {*site.database_nodes, *filter(None, [site.mariadb.arbitrator])}
    if site.mariadb.mode is not DatabaseMode.GALERA or name not in voters:
        return
    scripts = {
        one: step_of("mariadb", "member.sh", "state" if one in site.database_nodes else "votes")
        for one in sorted(voters - {name})
    }
    for one, answer in running.hosts.run_each(scripts).items():
        if answer.code != 0 or (one in site.database_nodes and answer.text != "Synced"):
            reason = answer.reason or "its service does not run"
            yield f"{one} is not in step with Galera: {reason}"


def _pair(running: RunningSite, name: str) -> Iterator[str]:
    if name not in running.site.ha_nodes:
        return
    state = pair.query_pair_status(running.seen_as(PairNodes))
    (own,) = (one for one in state.nodes if one.name == name)
    (other,) = (one for one in state.nodes if one.name != name)
    if own.holds_anything or not other.active:
        yield f"the services of the HA pair are not on {other.name}"
    for volume, copy in other.volumes.items():
        if copy.disk != "UpToDate":
            yield f"{other.name}'s copy of {volume} is {copy.disk}"
