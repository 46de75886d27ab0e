"""Update and restart the nodes one at a time, while the others keep serving."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from functools import partial
from typing import Final

from b2ct.check.report import short_list
from b2ct.clusters import pair
from b2ct.clusters.pair_nodes import PairNodes
from b2ct.errors import B2ctError
from b2ct.maintain.evacuation import drain
from b2ct.maintain.evacuation.evacuate import fail_over_from
from b2ct.maintain.site import (
    BOOT_ID,
    RunningSite,
    is_workstation,
    role_script_command,
    wait_until_ok,
)
from b2ct.maintain.spare import reasons_node_is_needed
from b2ct.maintain.switching.power import BEFORE_VMS, HELD_QUERY, PowerControl
from b2ct.maintain.updates.staying import StayingVms, can_restart
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.opennebula.vms.drain import disable_hosts, evacuation_goal, return_goal
from b2ct.opennebula.vms.placement import Consents, Move
from b2ct.remote.hosts import in_sections, parse_sections
from b2ct.remote.liveness import query_failure_message
from b2ct.remote.record import Job
from b2ct.text.console import human_count, say

_PACKAGES_TIMEOUT_S: Final = 3600.0


@dataclass(frozen=True)
class _NodeUpdateState:
    """A node's pending updates. ``held`` means that it is kept out of its clusters.

    ``boot`` is the current boot ID. The job keeps these facts for a rerun: ``boot``, the boot ID
    before the restart; ``resume``, set if the node gets its VMs back; and ``installing``, set once
    the package installation starts.
    """

    name: str
    packages: Sequence[str]
    needs_restart: bool
    held: bool
    boot: str
    job: Job

    @property
    def has_restarted(self) -> bool:
        """Whether the node has rebooted since its update started to install packages.

        The job recorded the boot ID at that time; ``self.boot`` is the current one.
        """
        return (self.job.facts.get("boot") or self.boot) != self.boot


def update(running: RunningSite, names: Sequence[str], migration: drain.MigrationOptions) -> Work:
    """Plan a rolling update of some nodes. Planning refreshes their package lists.

    Unfinished updates of other nodes are completed too. A ``held`` node is one that its unfinished
    update still keeps out of its clusters.
    """
    site = running.site
    work = Work()
    nodes = _query_nodes(running, tuple(site.nodes), names, work)
    unfinished = [node.name for node in nodes if node.job.is_started]
    due_nodes = [
        node for node in nodes if node.name in names and (node.packages or node.needs_restart)
    ]
    due_nodes += [node for node in nodes if node.name in unfinished and node not in due_nodes]
    if not due_nodes:
        return work
    active = pair.query_pair_status(running.seen_as(PairNodes)).active if site.ha else None
    frontends = {active.name} if active else set(site.with_role(Role.CONTROL))
    # Unfinished updates come first, and the front-end last; otherwise HA nodes go ahead.
    due_nodes.sort(
        key=lambda node: (
            not node.job.is_started,
            node.name in frontends,
            node.name not in site.ha_nodes,
        )
    )
    work.obstacles += [
        f"{node.name} is this workstation" for node in due_nodes if is_workstation(node.boot)
    ]
    hypervisors = [node.name for node in due_nodes if node.name in site.with_role(Role.HYPERVISOR)]
    removals: list[Move] = []
    planned_checks: set[tuple[str, ...]] = set()
    staying_by_node = _plan_vm_moves(running, hypervisors, migration, work, removals)
    # Full redundancy is needed before a node is taken out. A node that is already out would fail
    # the checks.
    for node in due_nodes:
        if not node.job.is_started:
            nodes_to_check = tuple(site.nodes)
        elif node.held or node.has_restarted:
            nodes_to_check = ()
        else:
            nodes_to_check = tuple(name for name in site.nodes if name != node.name)
        if nodes_to_check and nodes_to_check not in planned_checks:
            planned_checks.add(nodes_to_check)
            check = partial(_check_site, running, node, nodes_to_check)
            work.steps.append(Step("Check the site", check, read_only=True))
        staying_vms = staying_by_node.get(node.name, StayingVms(node.name))
        work.steps += _NodeUpdate(running, node, migration, work, removals, staying_vms).steps()
    if not site.ha and (due_frontends := frontends & {node.name for node in due_nodes}):
        work.notes.append(f"while {min(due_frontends)} restarts, nobody can start or stop VMs")
    return work


def _check_site(running: RunningSite, node: _NodeUpdateState, names: Sequence[str]) -> list[str]:
    """Check some nodes and return the failures, unless ``node`` is broken in mid-install.

    A half-installed package may have stopped a service there, which would fail the others' checks.
    """
    if "installing" in node.job.facts and running.check([node.name]):
        return []
    return running.check(names)


def _plan_vm_moves(
    running: RunningSite,
    names: Sequence[str],
    migration: drain.MigrationOptions,
    work: Work,
    removals: list[Move],
) -> dict[str, StayingVms]:
    """Plan the drain of some hypervisors, and return the VMs that stay on each.

    Obstacles are added to ``work``, and moves that terminate workers to ``removals``. A host whose
    update has already started adds no obstacles, and is planned only if the admin allows removing
    workers or interrupting VMs.
    """
    not_started = [name for name in names if not running.job("update", name).is_started]
    consents = migration.site_consents(running)
    staying = {}
    hosts_to_plan = names if consents.remove_workers or consents.interrupt else not_started
    if hosts_to_plan:
        cloud = drain.read_cloud_state(running)
        for name in hosts_to_plan:
            staying[name] = StayingVms.on_host(name, cloud, consents)
            host_migration = replace(migration, may_stay=staying[name].allows)
            plan = host_migration.plan(running, cloud, partial(evacuation_goal, [name]))
            removals += [
                detail
                for detail in plan.step.details
                if isinstance(detail, Move) and detail.removed
            ]
            if name in not_started:
                work.obstacles += plan.stuck
            host_vms = (cloud.vms[vm_id] for vm_id in evacuation_goal([name], cloud))
            if plan.stuck and not consents.interrupt and any(map(can_restart, host_vms)):
                work.remedy = "remove the causes; or add --interrupt, to restart what cannot move"
    return staying


def give_up(running: RunningSite, job: Job) -> Work:
    """Plan to put a node back into service without its updates.

    ``job.subject`` is the node's name. This is refused between the start of the installation and
    the reboot, when packages may be half installed.
    """
    work = Work()
    name = job.subject
    if name not in running.record.answering:
        return Work(notes=[f"{name} does not answer; it stays out of service"])
    for node in _query_nodes(running, [name], (), work):
        if "installing" in job.facts and not node.has_restarted:
            work.obstacles.append(f"the packages of {name} may be half installed")
        options = drain.MigrationOptions(Consents(), jobs=2, limit_s=_PACKAGES_TIMEOUT_S)
        node_update = _NodeUpdate(
            running, node, options, work, removals=(), staying=StayingVms(name)
        )
        work.steps += node_update.return_steps(checked=False)
    return work


def _query_nodes(
    running: RunningSite, node_names: Sequence[str], nodes_to_update: Sequence[str], work: Work
) -> list[_NodeUpdateState]:
    """Query the state of ``node_names``; only ``nodes_to_update`` also list their updates.

    Each unreachable node becomes an obstacle of ``work``.
    """
    say("Looking for updates.")
    updates_command = partial(role_script_command, "base", "updates.sh")
    queries = {
        "held": HELD_QUERY,
        "boot": f"cat {BOOT_ID}",
    }
    package_queries = {
        "packages": f"{updates_command('refresh')} >&2 && {updates_command('list')} || exit",
        "restart": updates_command("restart-needed"),
    }
    scripts = {
        name: in_sections(queries | (package_queries if name in nodes_to_update else {}))
        for name in node_names
    }
    nodes = []
    for name, result in running.hosts.run_each(scripts, _PACKAGES_TIMEOUT_S).items():
        if result.code != 0:
            work.obstacles.append(query_failure_message(name, result))
            continue
        outputs = {"packages": "", "restart": ""} | parse_sections(result.text)
        packages = outputs["packages"].split()
        needs_restart = bool(outputs["restart"])
        job = running.job("update", name)
        nodes.append(
            _NodeUpdateState(
                name, packages, needs_restart, bool(outputs["held"]), outputs["boot"], job
            )
        )
    return nodes


@dataclass(frozen=True)
class _NodeUpdate:
    """The steps that update and restart one node."""

    running: RunningSite
    node: _NodeUpdateState
    migration: drain.MigrationOptions
    work: Work
    #: All moves of the plan, for any node, that remove workers.
    removals: Sequence[Move]
    staying: StayingVms

    @property
    def _is_hypervisor(self) -> bool:
        return self.node.name in self.running.site.with_role(Role.HYPERVISOR)

    @property
    def _power(self) -> PowerControl:
        return PowerControl(self.running, [self.node.name], self.migration.limit_s, alone=True)

    def steps(self) -> Iterator[Step]:
        """Return the node's remaining update steps, each attached to its job."""
        # Skip the steps up to the restart once it has happened: the node may now lack what they
        # need.
        update_steps = () if self.node.has_restarted else self._update_steps()
        if self.node.has_restarted and (self.node.packages or self.node.needs_restart):
            note = f"{self.node.name} has further updates; run the command again for them"
            self.work.notes.append(note)
        return (replace(step, job=self.node.job) for step in (*update_steps, *self.return_steps()))

    def _update_steps(self) -> Iterator[Step]:
        """Yield the steps that take the node out of service, update it, and restart it."""
        name = self.node.name
        precheck = self._reasons_not_to_stop
        if name in self.running.site.ha_nodes:
            yield Step(f"{name}: stand by", self._stand_by)
        if self._is_hypervisor:
            own_removals = [move for move in self.removals if move.source.name == name]
            yield Step(
                f"{name}: move its VMs away", self._drain, [*own_removals, *self.staying.plan_lines]
            )
            if self.staying.running:
                count = human_count(len(self.staying.running), "VM")
                shut_down = partial(self.staying.shut_down, self._power)
                yield Step(
                    f"{name}: shut down {count}",
                    shut_down,
                    precheck=partial(reasons_node_is_needed, self.running, name),
                )
        # Stop the services before the update, because package scripts restart the cluster daemons.
        yield from (replace(step, precheck=precheck) for step in self._power.stop_steps(BEFORE_VMS))
        count = human_count(len(self.node.packages), "package")
        details = [short_list(self.node.packages)] if self.node.packages else []
        yield Step(f"{name}: update {count}", self._install, details, precheck=precheck)
        yield Step(f"{name}: restart", self._restart, precheck=precheck)

    def return_steps(self, *, checked: bool = True) -> Iterator[Step]:
        """Yield the steps that start the node's services, and put it back into service.

        A give-up passes ``checked=False``: the node's checks are skipped, and VMs that fail to
        start only become notes.
        """
        yield from self._power.start_steps(BEFORE_VMS)
        if checked:
            yield Step(
                f"{self.node.name}: wait until its checks pass",
                self._wait_for_checks,
                read_only=True,
            )
        resume = partial(self._resume, strict=checked)
        yield Step(f"{self.node.name}: back into service", resume)

    def _stand_by(self) -> None:
        """Make the node the standby of the HA pair, failing over if it is active.

        Raise if no node is active while an interrupted update still keeps this one out of the HA
        pair (``held``).
        """
        running = self.running
        name = self.node.name
        if self.node.held and not pair.query_pair_status(running.seen_as(PairNodes)).active:
            # After a restart, the other node does not start the services without this one.
            message = f"no node has the services of the HA pair, and {name} is held out of it"
            raise B2ctError(message, f"first run: {running.command('startup')}")
        running.wait_for_transfers([name], self.migration.limit_s)
        fail_over_from(running, [name])

    def _drain(self) -> list[str]:
        """Disable the host and migrate its VMs away; return why some VMs stay.

        The job's note ``resume`` makes the update enable the host again at its end. A host that was
        drained before does not get it, and stays drained.
        """
        name = self.node.name
        job = self.node.job
        if not drain.is_drained(self.running, name):
            job.note(resume="yes")
        with self.running.oned() as oned:
            disable_hosts(oned, [name])
        migration = replace(self.migration, may_stay=self.staying.allows)
        return migration.move(self.running, partial(evacuation_goal, [name]), self.removals)

    def _reasons_not_to_stop(self) -> list[str]:
        """Wait for running transfers; then return why the node must not stop now.

        Stopping a database server outside the HA pair interrupts oned, so in that case the
        transfers of all control nodes are awaited.
        """
        name = self.node.name
        site = self.running.site
        hosts_oned_database = name in site.database_nodes and name not in site.ha_nodes
        affected = site.with_role(Role.CONTROL) if hosts_oned_database else [name]
        self.running.wait_for_transfers(affected, self.migration.limit_s)
        guest_problems = drain.check_empty(self.running, [name] if self._is_hypervisor else [])
        return guest_problems or reasons_node_is_needed(self.running, name)

    def _install(self) -> None:
        """Install the package updates, and note if the node will boot an older kernel.

        The current boot ID is recorded first, so that a rerun can tell whether the node has
        restarted. Dollar signs are doubled because systemd would expand them.
        """
        self.node.job.note(installing="yes", boot=self.node.boot)
        # A systemd unit keeps running if the connection breaks, and a second run waits for its
        # lock.
        run_as_unit = (
            "systemd-run --quiet --wait --collect --property=SyslogIdentifier=b2ct-updates"
        )
        install = role_script_command("base", "updates.sh", "install").replace("$", "$$")
        show_log = "journalctl --identifier=b2ct-updates --lines=200 --since=@$begun --output=cat"
        on_failure = f"{{ {show_log}; exit 1; }}"
        script = (
            f"begun=$(date +%s); {run_as_unit} flock /run/b2ct-updates {install} || {on_failure}"
        )
        self.running.run(self.node.name, "install the updates", script, _PACKAGES_TIMEOUT_S)
        left_out_query = role_script_command("base", "updates.sh", "left-out")
        if left_out := self.running.run(self.node.name, "be asked", left_out_query).split():
            self.work.notes.append(
                f"{self.node.name} keeps its version of {short_list(left_out)}, because no"
                " repository has what the new one needs"
            )
        kernel_query = role_script_command("base", "updates.sh", "skipped-kernel")
        if skip_reasons := self.running.run(self.node.name, "be asked", kernel_query):
            self.work.notes.append(
                f"{self.node.name} boots an older kernel, because"
                f" {', '.join(skip_reasons.splitlines())}"
            )

    def _restart(self) -> list[str]:
        """Reboot the node and wait for a new boot ID; return a problem if it does not return.

        A broken connection (``result.error``) is expected during the reboot, and is no failure.
        """
        name = self.node.name
        # Read the boot ID again: the node may have restarted since the plan was made.
        old_boot_id = self.running.run(name, "be asked", f"cat {BOOT_ID}")
        result = self.running.hosts.run(name, "systemctl reboot")
        if result.code != 0 and not result.error:
            raise B2ctError(f"{name}: cannot restart: {result.reason}")

        def not_back() -> list[str]:
            probe = self.running.hosts.run(name, f"cat {BOOT_ID}")
            is_back = probe.code == 0 and probe.text != old_boot_id
            return [] if is_back else [f"{name} is not back: {probe.error or 'it still runs'}"]

        return wait_until_ok(not_back, self.migration.limit_s)

    def _wait_for_checks(self) -> list[str]:
        """Repeat the node's checks until they pass or time out; return the failures."""
        return wait_until_ok(partial(self.running.check, [self.node.name]), self.migration.limit_s)

    def _resume(self, *, strict: bool) -> list[str]:
        """Start a hypervisor's stopped VMs, move the others back, and enable the host.

        VMs that fail to start are returned as problems if ``strict``, and otherwise become notes.
        """
        names = [self.node.name]
        was_drained_by_us = "resume" in self.node.job.facts
        if not self._is_hypervisor:
            return []
        if was_drained_by_us and (
            unmonitored := drain.wait_for_monitoring(self.running, names, self.migration.limit_s)
        ):
            return unmonitored
        # Start these VMs before others take their capacity. A VM that fails does not keep the host
        # out of service.
        start_failures = self.staying.start(self._power)
        if was_drained_by_us:
            return_options = replace(self.migration, keeps_workers=True)
            not_returned = return_options.move(self.running, partial(return_goal, names))
            self.work.notes += [f"it stays away: {line}" for line in not_returned]
            drain.enable(self.running, names)
        if strict:
            return start_failures
        self.work.notes += start_failures
        return []
