"""Empty a building before it is switched off, or restart machines after it was lost."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from functools import partial

from b2ct.check.nodes.buildings import restore_quorum_command, services_lost_with
from b2ct.check.report import short_list
from b2ct.clusters import pair, switch
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.errors import B2ctError
from b2ct.maintain.evacuation import drain
from b2ct.maintain.site import RunningSite, step_of
from b2ct.maintain.work import Step, Work
from b2ct.model import Role, SanDriver, Site
from b2ct.opennebula.vms.drain import away_from
from b2ct.opennebula.vms.placement import Consents, Goal
from b2ct.opennebula.vms.state import AT_REST, Cloud
from b2ct.remote import liveness
from b2ct.text.suggest import did_you_mean
from iso_builder.progress import silent


def nodes_of(site: Site, building: str) -> tuple[str, ...]:
    """Return the nodes of a building; refuse an unknown one."""
    if not site.buildings:
        raise B2ctError("no node names its building", "give each node building: NAME in site.yml")
    if building not in site.buildings:
        known = f"there are: {', '.join(site.buildings)}"
        hint = did_you_mean(building, site.buildings) or known
        raise B2ctError(f"unknown building {building!r}", hint)
    return site.buildings[building]


def hypervisors_of(site: Site, building: str) -> tuple[str, ...]:
    """Return the hypervisors of a building."""
    return tuple(one for one in nodes_of(site, building) if one in site.with_role(Role.HYPERVISOR))


def leave_pair(running: RunningSite, nodes: Collection[str], limit_s: float | None = None) -> None:
    """Move the services of the failover pair, if they are on one of these nodes."""
    members = running.seen_as(PairNodes)
    state = pair.query_pair_status(members)
    if state.active is None or state.active.name in nodes:
        running.wait_for_transfers(nodes, limit_s)
        switch.switch_over(members, None, silent)


def _is_idle(running: RunningSite, nodes: Collection[str]) -> bool:
    try:
        running.wait_for_transfers(nodes, 0)
    except B2ctError:
        return False
    return True


def evacuate(running: RunningSite, building: str, moving: drain.Moving) -> Work:
    """Plan to move out of a building all that can be moved."""
    site = running.site
    nodes = nodes_of(running.site, building)
    hosts = hypervisors_of(site, building)
    work = drain.drain(running, hosts, moving, partly=True) if hosts else Work()
    inside = [name for name in site.ha_nodes if name in nodes]
    if len(inside) == 1:
        title = f"Move the services of the failover pair away from {inside[0]}"
        leave = Step(title, partial(leave_pair, running, inside, moving.limit_s))
        if _is_idle(running, inside):
            # First, because it is quick, and no machine could be moved without the services.
            work.steps.insert(0, leave)
        else:
            work.steps.append(leave)
            work.goes_on = True  # a VM that stays must not keep the services in the building
    lost = [service for _, service, _ in services_lost_with(site, nodes)]
    alone = {
        "OpenNebula's front-end": () if site.ha else site.with_role(Role.CONTROL)[:1],
        "all caches": site.with_role(Role.CACHE),
    }
    lost += [service for service, on in alone.items() if on and set(on) <= set(nodes)]
    work.notes += [f"switching {building} off takes down {service}" for service in lost]
    return work


def after_loss(running: RunningSite, building: str, moving: drain.Moving, *, is_off: bool) -> Work:
    """Plan to start the important machines of a lost building elsewhere.

    :param is_off: the admin has seen that its hosts are off, so fencing may fail.
    """
    names = hypervisors_of(running.site, building)
    cloud = drain.look(running)
    hosts = [host for host in cloud.hosts.values() if host.name in names]
    work = Work(remedy="wait some minutes; if the building is not lost, leave out --lost")
    work.obstacles = liveness.against_off(running.hosts, names, power=False)
    work.obstacles += [f"OpenNebula still uses {host.name}" for host in hosts if host.state == "on"]
    if not hosts:
        return work
    consents = Consents(
        interrupt=False,
        remove_workers=moving.consents.remove_workers,
        fenced={host.number for host in hosts},
    )
    moves, stuck = replace(moving, consents=consents).step(running, cloud, partial(_tagged, names))
    work.steps = [
        Step(f"Fence {short_list(names)}", partial(fence, running, names, is_off=is_off)),
        Step(f"Disable {short_list(names)}", partial(drain.disable, running, names)),
        moves,
    ]
    members = running.site.cluster_nodes if running.site.cluster else ()
    lost_members = [name for name in members if name in names]
    survivors = [name for name in members if name not in names]
    if lost_members and survivors:
        title = f"Confirm the fencing of {short_list(lost_members)} to Pacemaker"
        work.steps.insert(1, Step(title, partial(confirm, running, lost_members, survivors)))
    others = sorted(away_from(names, cloud).keys() - _tagged(names, cloud).keys())
    work.notes = [f"it stays: {line}" for line in stuck]
    work.notes += [f"it stays: {cloud.machines[one]}: it lacks B2CT_RELAUNCH" for one in others]
    return work


def _tagged(names: Collection[str], cloud: Cloud) -> Goal:
    goal = {}
    for vm_id, target_ids in away_from(names, cloud).items():
        vm = cloud.machines[vm_id]
        if vm.relaunch and vm.state not in AT_REST:
            goal[vm_id] = target_ids
    return goal


def fence(running: RunningSite, names: Sequence[str], *, is_off: bool) -> list[str]:
    """Switch hosts off: one that only seems dead would write to the disks of its machines."""
    failed = liveness.fence(running.hosts, running.frontend().name, names)
    # Also after a success: the device may be that of another machine.
    fenced = [name for name in names if name not in failed]
    alive = liveness.against_off(running.hosts, failed)
    alive += liveness.against_off(running.hosts, fenced, power=False)
    if not alive and (is_off or not failed):
        return []
    seen = "if you have seen that they are off, and that they stay off, add --is-off"
    problems = [f"{name} cannot be fenced: {reason}" for name, reason in failed.items()]
    return problems + (alive or [seen])


def confirm(running: RunningSite, names: Sequence[str], survivors: Sequence[str]) -> list[str]:
    """Tell Pacemaker that members are off: until it knows, GFS2 stays frozen on the others."""
    # The admin's word may be old by now, if an earlier run did the fencing.
    if alive := liveness.against_off(running.hosts, names, power=False):
        return alive
    for member in survivors:
        quorum = running.hosts.run(member, "crm_node --quorum")
        if quorum.code == 0:
            break
    else:
        return [
            f"Pacemaker answers on none of {short_list(survivors)}; start it, and run this again"
        ]
    for name in names:
        script = step_of("cluster", "member.sh", "is-off", name)
        running.run(member, f"confirm the fencing of {name}", script)
    san = running.site.san
    if quorum.text.strip() == "1" or san is None or san.driver is not SanDriver.GFS2:
        return []
    return [
        f"the remaining members have no quorum, so GFS2 stays frozen; on {member}, run"
        f" {restore_quorum_command(running.site, len(survivors))}, and then run this again"
    ]
