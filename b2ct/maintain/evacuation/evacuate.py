"""Evacuate a building before it is powered off, or restart its VMs after it was lost."""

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
from b2ct.maintain.site import RunningSite, role_script_command
from b2ct.maintain.work import Step, Work
from b2ct.model import Role, SanDriver, Site
from b2ct.opennebula.vms.drain import evacuation_goal
from b2ct.opennebula.vms.placement import Consents, Goal
from b2ct.opennebula.vms.state import AT_REST, CloudSnapshot
from b2ct.remote import liveness
from b2ct.shared.suggest import did_you_mean
from iso_builder.progress import silent


def nodes_of(site: Site, building: str) -> tuple[str, ...]:
    """Return the nodes of a building; raise if the building is unknown."""
    if not site.buildings:
        raise B2ctError("no node names its building", "give each node building: NAME in site.yml")
    if building not in site.buildings:
        choices = f"there are: {', '.join(site.buildings)}"
        hint = did_you_mean(building, site.buildings) or choices
        raise B2ctError(f"unknown building {building!r}", hint)
    return site.buildings[building]


def hypervisors_of(site: Site, building: str) -> tuple[str, ...]:
    """Return the hypervisors of a building."""
    return tuple(
        name for name in nodes_of(site, building) if name in site.with_role(Role.HYPERVISOR)
    )


def fail_over_from(
    running: RunningSite, nodes: Collection[str], limit_s: float | None = None
) -> None:
    """Fail over the HA pair, unless its services already run outside these nodes.

    First wait up to ``limit_s`` for the VM and image transfers on these nodes to finish.
    """
    pair_nodes = running.seen_as(PairNodes)
    state = pair.query_pair_status(pair_nodes)
    if state.active is None or state.active.name in nodes:
        running.wait_for_transfers(nodes, limit_s)
        switch.switch_over(pair_nodes, None, silent)


def _has_no_transfers(running: RunningSite, nodes: Collection[str]) -> bool:
    """Return whether no VM or image transfer keeps oned busy on these nodes right now."""
    try:
        running.wait_for_transfers(nodes, 0)
    except B2ctError:
        return False
    return True


def evacuate(running: RunningSite, building: str, migration: drain.MigrationOptions) -> Work:
    """Plan to move the VMs and the HA pair's services out of a building, where possible.

    If transfers keep oned busy, the failover comes last instead of first. The notes list the
    services that will go down with the building.
    """
    site = running.site
    nodes = nodes_of(running.site, building)
    hosts = hypervisors_of(site, building)
    work = drain.drain(running, hosts, migration, partly=True) if hosts else Work()
    ha_nodes_inside = [name for name in site.ha_nodes if name in nodes]
    if len(ha_nodes_inside) == 1:
        title = f"Move the services of the failover pair away from {ha_nodes_inside[0]}"
        failover_step = Step(
            title, partial(fail_over_from, running, ha_nodes_inside, migration.limit_s)
        )
        if _has_no_transfers(running, ha_nodes_inside):
            # Fail over first: it is quick, and no VM can be migrated without the services.
            work.steps.insert(0, failover_step)
        else:
            work.steps.append(failover_step)
            # A VM that stays must not keep the services in the building.
            work.continue_on_error = True
    lost_services = [service for _, service, _ in services_lost_with(site, nodes)]
    nodes_by_service = {
        "OpenNebula's front-end": () if site.ha else site.with_role(Role.CONTROL)[:1],
        "all caches": site.with_role(Role.CACHE),
    }
    lost_services += [
        service
        for service, service_nodes in nodes_by_service.items()
        if service_nodes and set(service_nodes) <= set(nodes)
    ]
    work.notes += [f"switching {building} off takes down {service}" for service in lost_services]
    return work


def recover_building(
    running: RunningSite, building: str, migration: drain.MigrationOptions, *, is_off: bool
) -> Work:
    """Plan to restart the B2CT_RELAUNCH VMs of a lost building on other hosts.

    :param is_off: the admin has seen that its hosts are off, so fencing may fail.
    """
    names = hypervisors_of(running.site, building)
    cloud = drain.read_cloud_state(running)
    hosts = [host for host in cloud.hosts.values() if host.name in names]
    work = Work(remedy="wait some minutes; if the building is not lost, leave out --lost")
    work.obstacles = liveness.evidence_not_off(running.hosts, names, power=False)
    work.obstacles += [f"OpenNebula still uses {host.name}" for host in hosts if host.state == "on"]
    if not hosts:
        return work
    consents = Consents(
        interrupt=False,
        remove_workers=migration.consents.remove_workers,
        fenced={host.number for host in hosts},
    )
    relaunch = replace(migration, consents=consents)
    plan = relaunch.plan(running, cloud, partial(_relaunch_goal, names))
    work.steps = [
        Step(f"Fence {short_list(names)}", partial(fence, running, names, is_off=is_off)),
        Step(f"Disable {short_list(names)}", partial(drain.disable, running, names)),
        plan.step,
    ]
    members = running.site.cluster_nodes if running.site.cluster else ()
    lost_members = [name for name in members if name in names]
    survivors = [name for name in members if name not in names]
    if lost_members and survivors:
        title = f"Confirm the fencing of {short_list(lost_members)} to Pacemaker"
        work.steps.insert(
            1, Step(title, partial(confirm_fencing, running, lost_members, survivors))
        )
    untagged_ids = sorted(
        evacuation_goal(names, cloud).keys() - _relaunch_goal(names, cloud).keys()
    )
    work.notes = [f"it stays: {line}" for line in plan.stuck]
    work.notes += [
        f"it stays: {cloud.vms[vm_id]}: it lacks B2CT_RELAUNCH" for vm_id in untagged_ids
    ]
    return work


def _relaunch_goal(names: Collection[str], cloud: CloudSnapshot) -> Goal:
    """Return the target hosts for the active VMs on some hosts that have B2CT_RELAUNCH."""
    goal = {}
    for vm_id, target_ids in evacuation_goal(names, cloud).items():
        vm = cloud.vms[vm_id]
        if vm.relaunch and vm.state not in AT_REST:
            goal[vm_id] = target_ids
    return goal


def fence(running: RunningSite, names: Sequence[str], *, is_off: bool) -> list[str]:
    """Power hosts off, and return the problems.

    A host that only seems dead would keep writing to the disks of its VMs. With ``is_off``, the
    admin has seen that the hosts are off, so a failed fencing is accepted.
    """
    failed = liveness.fence(running.hosts, running.frontend().name, names)
    # Check successfully fenced hosts too: the fence device may belong to another server.
    fenced = [name for name in names if name not in failed]
    signs_of_activity = liveness.evidence_not_off(running.hosts, failed)
    signs_of_activity += liveness.evidence_not_off(running.hosts, fenced, power=False)
    if not signs_of_activity and (is_off or not failed):
        return []
    hint = "if you have seen that they are off, and that they stay off, add --is-off"
    problems = [f"{name} cannot be fenced: {reason}" for name, reason in failed.items()]
    return problems + (signs_of_activity or [hint])


def confirm_fencing(
    running: RunningSite, names: Sequence[str], survivors: Sequence[str]
) -> list[str]:
    """Tell Pacemaker that members are off; until then, GFS2 stays frozen on the survivors.

    ``names`` are the fenced members. Return the problems, including a lack of quorum among the
    ``survivors``, which also keeps GFS2 frozen.
    """
    # Check again: the admin's confirmation may be outdated if an earlier run did the fencing.
    if signs_of_activity := liveness.evidence_not_off(running.hosts, names, power=False):
        return signs_of_activity
    for member in survivors:
        quorum = running.hosts.run(member, "crm_node --quorum")
        if quorum.code == 0:
            break
    else:
        return [
            f"Pacemaker answers on none of {short_list(survivors)}; start it, and run this again"
        ]
    for name in names:
        script = role_script_command("cluster", "member.sh", "is-off", name)
        running.run(member, f"confirm the fencing of {name}", script)
    san = running.site.san
    if quorum.text.strip() == "1" or san is None or san.driver is not SanDriver.GFS2:
        return []
    return [
        f"the remaining members have no quorum, so GFS2 stays frozen; on {member}, run"
        f" {restore_quorum_command(running.site, len(survivors))}, and then run this again"
    ]
