"""Plan an upgrade of OpenNebula: what the nodes have, what is in the way, and what is left."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial

from b2ct.check.report import short_list
from b2ct.clusters import pair
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.deploy.installed import version_command
from b2ct.maintain.backups.restore_choice import set_line
from b2ct.maintain.site import RunningSite, step_of
from b2ct.maintain.updates.upgrade_space import lacks_room
from b2ct.maintain.updates.upgrade_steps import ASK_MIGRATION, LONG_S, Fact, Plan, Upgrade
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.model.opennebula.lines import numbers
from b2ct.opennebula.vms.state import read_hosts
from b2ct.remote.hosts import in_sections, sections
from b2ct.remote.record import Job
from b2ct.text.console import say


def upgrade(running: RunningSite, limit_s: float, *, back: bool = False) -> Work:
    """Plan an upgrade, or the rest of one. This may refresh the nodes' lists of packages."""
    site = running.site
    job = running.job("upgrade")
    work = Work(job=job)
    facts = job.facts
    control = site.with_role(Role.CONTROL)
    versions, silent, begun_on = _query_installations(running)
    work.obstacles = [silent[name] for name in control if name in silent]
    if work.obstacles:
        return work
    # What is left after SERVING is also the end of the next upgrade.
    fit = all(numbers(one) == numbers(site.opennebula.version) for one in versions.values())
    front = Plan.of(facts[Fact.PLAN]).front if Fact.PLAN in facts else ""
    goes_on = front in begun_on
    is_lost = front and not goes_on and Fact.SERVING not in facts
    if is_lost:
        work.notes.append(
            f"{front} was installed again, so the upgrade can neither go on nor back;"
            " give it up, and restore a backup from before it:"
            f" {running.command('restore')} --consent"
        )
    if goes_on and (fit or back or Fact.SERVING not in facts):
        plan = Plan.of(facts[Fact.PLAN])
    elif back:
        return work
    else:
        found = _begin(running, versions, silent, work)
        if found is None:
            if is_lost:
                # The unfinished upgrade of a lost front-end blocks every other remedy.
                work.remedy = f"run: {running.command('give-up')} upgrade"
            return work
        plan = found
        facts = {}
    work.notes += [f"{why}; run the command again when it is back" for why in silent.values()]
    one = Upgrade(running, plan, facts, frozenset(versions), frozenset(silent), limit_s, work.notes)
    wants_back = back or plan.line != site.opennebula.version
    if wants_back and Fact.OPENED not in facts and one.was_opened():
        facts[Fact.OPENED] = "yes"
    if Fact.BACK in facts or (wants_back and Fact.OPENED not in facts):
        work.steps = [*_to_its_node(one), Step(f"Go back to OpenNebula {plan.old}", one.go_back)]
    elif wants_back:
        work.obstacles.append(f"the upgrade to {plan.line} is not finished, and cannot be undone")
        work.remedy = f'set opennebula.version to "{plan.line}", and run the command again'
    else:
        work.obstacles += running.compare_settings()
        work.steps = [*_to_its_node(one), *_steps(one)]
    return work


def give_up(running: RunningSite, _job: Job) -> Work:
    """Plan to go back to the old release, unless users may have worked with the new one."""
    work = upgrade(running, LONG_S, back=True)
    work.notes.append("set opennebula.version in site.yml to the release line that is installed")
    return work


def _query_installations(live_site: RunningSite) -> tuple[dict[str, str], dict[str, str], set[str]]:
    """Query the control nodes and hypervisors about their OpenNebula installation.

    Return the installed versions by node, a message for each unreachable node, and the nodes that
    have the state folder of an upgrade.
    """
    query = in_sections({"version": version_command(), "migration": ASK_MIGRATION})
    nodes = live_site.site.with_role(Role.CONTROL, Role.HYPERVISOR)
    versions = {}
    unreachable = {}
    started_on = set()
    for name, result in live_site.hosts.run_each(dict.fromkeys(nodes, query)).items():
        if result.code != 0:
            unreachable[name] = f"{name} cannot be asked: {result.reason.splitlines()[-1]}"
            continue
        outputs = sections(result.text)
        if outputs["version"]:
            versions[name] = outputs["version"]
        if outputs["migration"]:
            started_on.add(name)
    return versions, unreachable, started_on


def _begin(
    running: RunningSite, versions: dict[str, str], silent: dict[str, str], work: Work
) -> Plan | None:
    """Return the plan of a new upgrade; None if nothing is to do, or something is in the way."""
    site = running.site
    line = running.site.opennebula.version
    if later := [name for name, one in versions.items() if numbers(one) > numbers(line)]:
        newest = max(versions.values(), key=numbers)
        work.obstacles.append(f"OpenNebula {newest} on {short_list(later)} is newer than {line}")
        work.remedy = f"OpenNebula has no downgrade; {set_line(newest)}"
        return None
    front = running.frontend().name
    if front not in versions:
        work.obstacles.append(f"OpenNebula is not installed on {front}")
        work.remedy = f"install it with: {running.command('deploy')}"
        return None
    due = [name for name, one in versions.items() if numbers(one) < numbers(line)]
    say("Looking for a newer release.")
    newer = step_of("opennebula_repository", "packages.sh", "newer")
    asked = {name: newer for name in versions if name not in due}
    for name, answer in running.hosts.run_each(asked, LONG_S).items():
        if answer.code != 0:
            work.obstacles.append(f"{name} cannot read its repositories: {answer.reason}")
        elif answer.text:
            due.append(name)
    version = running.hosts.run(front, step_of("opennebula_frontend", "upgrade.sh", "version"))
    if version.code != 0:
        work.obstacles.append(f"{front}: {version.reason}")
    if work.obstacles or not due:
        work.notes += silent.values()
        return None
    whole = not set(due).isdisjoint(site.with_role(Role.CONTROL))
    with running.oned() as oned:
        used = {one.name for one in read_hosts(oned).values() if one.state in {"on", "error"}}
        zone = oned.info("one.zonepool.info").findtext("ZONE/STATE")
    work.obstacles += [
        f"{why}; to go on without it: onehost offline {name}"
        for name, why in silent.items()
        if name in used
    ]
    if zone != "0":
        work.obstacles.append("OpenNebula's zone is disabled; enable it: onezone enable 0")
    if whole and site.ha:
        work.obstacles += pair.query_pair_status(running.seen_as(PairNodes)).problems
    nodes = [name for name in versions if whole or name in due]
    work.obstacles += lacks_room(running, nodes, front)
    old_version = versions[front if whole else due[0]]
    return Plan(old=old_version, line=line, front=front, nodes=nodes)


def _to_its_node(one: Upgrade) -> Iterator[Step]:
    """The dump is on the node that was active, and a restart of both may have changed that."""
    if one.facts and Fact.OPENED not in one.facts and not one.is_on_its_node():
        yield Step(f"Move the services of the HA pair back to {one.plan.front}", one.move_back)


def _steps(one: Upgrade) -> Iterator[Step]:
    plan = one.plan
    facts = one.facts
    if Fact.PLAN not in facts:
        if one.control:
            yield Step("Check the database", one.check_database, looks=True)
        yield Step(
            f"Keep the packages and the configuration of {plan.old}",
            one.keep,
            only_if=partial(lacks_room, one.running, one.nodes, plan.front),
        )
    if Fact.OPENED not in facts:
        for step in _undoable(one):
            yield Step(step.title, partial(one.or_go_back, step.do), step.details)
    if Fact.SERVING not in facts:
        yield Step("Accept changes again", one.open)
        if one.hypervisors:
            listed = [short_list(one.hypervisors)]
            yield Step("Upgrade the hypervisors", one.upgrade_hypervisors, listed)
        yield Step("Copy the drivers to the hosts", one.copy_drivers)
        yield Step("Enable the hosts that were enabled before", one.serve)
    yield Step("Deploy OpenNebula's part of site.yml", one.deploy)
    yield Step("Check the nodes", one.check, looks=True)


def _undoable(one: Upgrade) -> Iterator[Step]:
    facts = one.facts
    if Fact.STOPPED not in facts:
        listed = [short_list(one.nodes)]
        yield Step(f"Download the newest packages of {one.plan.line}", one.fetch, listed)
        if not one.control:
            return
        yield Step("Disable the hosts, refuse changes, and wait for busy VMs", one.close)
    if Fact.READY not in facts:
        yield Step("Stop OpenNebula; virtual machines keep running", one.stop)
        if not one.has_migrated():
            yield Step("Dump the database", one.dump)
            yield Step("Install the packages", one.install, [short_list(one.control)])
            yield Step("Migrate the configuration", one.configure)
        yield Step("Migrate the database", one.migrate)
        yield Step("Apply the settings of site.yml", one.apply_settings)
    yield Step("Start OpenNebula", one.start)
