"""Plan an OpenNebula upgrade: the installed releases, the obstacles, and the remaining steps."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from b2ct.check.report import short_list
from b2ct.clusters import pair
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.deploy.installed import version_command
from b2ct.maintain.backups.restore_choice import set_version_hint
from b2ct.maintain.site import RunningSite, role_script_command
from b2ct.maintain.updates.upgrade_space import upgrade_space_problems
from b2ct.maintain.updates.upgrade_steps import (
    MIGRATION_QUERY,
    STEP_TIMEOUT_S,
    Fact,
    Upgrade,
    UpgradePlan,
)
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.model.opennebula.lines import major_minor
from b2ct.opennebula.vms.state import read_hosts
from b2ct.remote.hosts import in_sections, parse_sections
from b2ct.remote.record import Job
from b2ct.text.console import say


def upgrade(running: RunningSite, limit_s: float, *, back: bool = False) -> Work:
    """Plan an upgrade, or the rest of one; with ``back``, plan its rollback.

    The job's facts are the milestones of an unfinished upgrade; see :class:`Fact`. Setting another
    release line in site.yml also asks for a rollback, which is possible only until the zone is
    enabled again (``OPENED``). Planning may refresh the nodes' package lists.
    """
    site = running.site
    job = running.job("upgrade")
    work = Work(job=job)
    facts = job.facts
    control_nodes = site.with_role(Role.CONTROL)
    versions, unreachable, started_on = _query_installations(running)
    work.obstacles = [unreachable[name] for name in control_nodes if name in unreachable]
    if work.obstacles:
        return work
    # The steps that remain after SERVING also end the next upgrade, so a new one may start.
    all_on_target_line = all(
        major_minor(version) == major_minor(site.opennebula.version)
        for version in versions.values()
    )
    frontend = UpgradePlan.from_json(facts[Fact.PLAN]).front if Fact.PLAN in facts else ""
    is_resumable = frontend in started_on
    frontend_is_lost = frontend and not is_resumable and Fact.SERVING not in facts
    if frontend_is_lost:
        work.notes.append(
            f"{frontend} was installed again, so the upgrade can neither go on nor back;"
            " give it up, and restore a backup from before it:"
            f" {running.command('restore')} --consent"
        )
    if is_resumable and (all_on_target_line or back or Fact.SERVING not in facts):
        plan = UpgradePlan.from_json(facts[Fact.PLAN])
    elif back:
        return work
    else:
        new_plan = _plan_new_upgrade(running, versions, unreachable, work)
        if new_plan is None:
            if frontend_is_lost:
                # The unfinished upgrade of a lost front-end blocks every other remedy.
                work.remedy = f"run: {running.command('give-up')} upgrade"
            return work
        plan = new_plan
        facts = {}
    work.notes += [
        f"{reason}; run the command again when it is back" for reason in unreachable.values()
    ]
    upgrader = Upgrade(
        running, plan, facts, frozenset(versions), frozenset(unreachable), limit_s, work.notes
    )
    wants_rollback = back or plan.line != site.opennebula.version
    if wants_rollback and Fact.OPENED not in facts and upgrader.was_opened():
        facts[Fact.OPENED] = "yes"
    if Fact.BACK in facts or (wants_rollback and Fact.OPENED not in facts):
        work.steps = [
            *_failback_steps(upgrader),
            Step(f"Go back to OpenNebula {plan.old}", upgrader.go_back),
        ]
    elif wants_rollback:
        work.obstacles.append(f"the upgrade to {plan.line} is not finished, and cannot be undone")
        work.remedy = f'set opennebula.version to "{plan.line}", and run the command again'
    else:
        work.obstacles += running.compare_settings()
        work.steps = [*_failback_steps(upgrader), *_remaining_steps(upgrader)]
    return work


def give_up(running: RunningSite, _job: Job) -> Work:
    """Plan to go back to the old release, unless users may have worked with the new one."""
    work = upgrade(running, STEP_TIMEOUT_S, back=True)
    work.notes.append("set opennebula.version in site.yml to the release line that is installed")
    return work


def _query_installations(live_site: RunningSite) -> tuple[dict[str, str], dict[str, str], set[str]]:
    """Query the control nodes and hypervisors about their OpenNebula installation.

    Return the installed versions by node, a message for each unreachable node, and the nodes that
    have the state folder of an upgrade.
    """
    query = in_sections({"version": version_command(), "migration": MIGRATION_QUERY})
    nodes = live_site.site.with_role(Role.CONTROL, Role.HYPERVISOR)
    versions = {}
    unreachable = {}
    started_on = set()
    for name, result in live_site.hosts.run_each(dict.fromkeys(nodes, query)).items():
        if result.code != 0:
            unreachable[name] = f"{name} cannot be asked: {result.reason.splitlines()[-1]}"
            continue
        outputs = parse_sections(result.text)
        if outputs["version"]:
            versions[name] = outputs["version"]
        if outputs["migration"]:
            started_on.add(name)
    return versions, unreachable, started_on


def _plan_new_upgrade(
    running: RunningSite, versions: dict[str, str], unreachable: dict[str, str], work: Work
) -> UpgradePlan | None:
    """Return the plan of a new upgrade; None if nothing is due, or there is an obstacle.

    A node is due if it has an older release line than site.yml, or if its repository has newer
    packages. If a control node is due, all nodes with OpenNebula are upgraded. ``versions`` and
    ``unreachable`` hold the installed version or the error of each node.
    """
    site = running.site
    line = running.site.opennebula.version
    if newer_nodes := [
        name for name, installed in versions.items() if major_minor(installed) > major_minor(line)
    ]:
        newest = max(versions.values(), key=major_minor)
        work.obstacles.append(
            f"OpenNebula {newest} on {short_list(newer_nodes)} is newer than {line}"
        )
        work.remedy = f"OpenNebula has no downgrade; {set_version_hint(newest)}"
        return None
    frontend = running.frontend().name
    if frontend not in versions:
        work.obstacles.append(f"OpenNebula is not installed on {frontend}")
        work.remedy = f"install it with: {running.command('deploy')}"
        return None
    due_nodes = [
        name for name, installed in versions.items() if major_minor(installed) < major_minor(line)
    ]
    say("Looking for a newer release.")
    newer_command = role_script_command("opennebula_repository", "packages.sh", "newer")
    scripts = {name: newer_command for name in versions if name not in due_nodes}
    for name, result in running.hosts.run_each(scripts, STEP_TIMEOUT_S).items():
        if result.code != 0:
            work.obstacles.append(f"{name} cannot read its repositories: {result.reason}")
        elif result.text:
            due_nodes.append(name)
    version_result = running.hosts.run(
        frontend, role_script_command("opennebula_frontend", "upgrade.sh", "version")
    )
    if version_result.code != 0:
        work.obstacles.append(f"{frontend}: {version_result.reason}")
    if work.obstacles or not due_nodes:
        work.notes += unreachable.values()
        return None
    includes_control = not set(due_nodes).isdisjoint(site.with_role(Role.CONTROL))
    with running.oned() as oned:
        hosts_in_use = {
            host.name for host in read_hosts(oned).values() if host.state in {"on", "error"}
        }
        zone_state = oned.info("one.zonepool.info").findtext("ZONE/STATE")
    work.obstacles += [
        f"{reason}; to go on without it: onehost offline {name}"
        for name, reason in unreachable.items()
        if name in hosts_in_use
    ]
    if zone_state != "0":
        work.obstacles.append("OpenNebula's zone is disabled; enable it: onezone enable 0")
    if includes_control and site.ha:
        work.obstacles += pair.query_pair_status(running.seen_as(PairNodes)).problems
    nodes = [name for name in versions if includes_control or name in due_nodes]
    work.obstacles += upgrade_space_problems(running, nodes, frontend)
    old_version = versions[frontend if includes_control else due_nodes[0]]
    return UpgradePlan(old=old_version, line=line, front=frontend, nodes=nodes)


def _failback_steps(upgrader: Upgrade) -> Iterator[Step]:
    """Yield a step that makes the upgrade's original front-end active again, if needed.

    The dump is on the node that was active, and a restart of both nodes may have swapped their
    roles.
    """
    if upgrader.facts and Fact.OPENED not in upgrader.facts and not upgrader.is_frontend_active():
        yield Step(
            f"Move the services of the HA pair back to {upgrader.plan.front}", upgrader.fail_back
        )


def _remaining_steps(upgrader: Upgrade) -> Iterator[Step]:
    """Yield the steps of an upgrade that its recorded facts do not show as done."""
    plan = upgrader.plan
    facts = upgrader.facts
    if Fact.PLAN not in facts:
        if upgrader.control:
            yield Step("Check the database", upgrader.check_database, read_only=True)
        yield Step(
            f"Keep the packages and the configuration of {plan.old}",
            upgrader.keep,
            precheck=partial(upgrade_space_problems, upgrader.running, upgrader.nodes, plan.front),
        )
    if Fact.OPENED not in facts:
        for step in _undoable_steps(upgrader):
            yield Step(step.title, partial(upgrader.run_or_roll_back, step.do), step.details)
    if Fact.SERVING not in facts:
        yield Step("Accept changes again", upgrader.open)
        if upgrader.hypervisors:
            details = [short_list(upgrader.hypervisors)]
            yield Step("Upgrade the hypervisors", upgrader.upgrade_hypervisors, details)
        yield Step("Copy the drivers to the hosts", upgrader.copy_drivers)
        yield Step("Enable the hosts that were enabled before", upgrader.return_to_service)
    yield Step("Deploy OpenNebula's part of site.yml", upgrader.deploy)
    yield Step("Check the nodes", upgrader.check, read_only=True)


def _undoable_steps(upgrader: Upgrade) -> Iterator[Step]:
    """Yield the remaining steps whose failure rolls the upgrade back."""
    facts = upgrader.facts
    if Fact.STOPPED not in facts:
        details = [short_list(upgrader.nodes)]
        yield Step(f"Download the newest packages of {upgrader.plan.line}", upgrader.fetch, details)
        if not upgrader.control:
            return
        yield Step(
            "Disable the hosts, refuse changes, and wait for busy VMs", upgrader.freeze_cloud
        )
    if Fact.READY not in facts:
        yield Step("Stop OpenNebula; virtual machines keep running", upgrader.stop)
        if not upgrader.has_migrated():
            yield Step("Dump the database", upgrader.dump)
            yield Step("Install the packages", upgrader.install, [short_list(upgrader.control)])
            yield Step("Migrate the configuration", upgrader.configure)
        yield Step("Migrate the database", upgrader.migrate)
        yield Step("Apply the settings of site.yml", upgrader.apply_settings)
    yield Step("Start OpenNebula", upgrader.start)
