"""Shut down a whole site, and power off its nodes."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import partial

from b2ct.check.report import short_list
from b2ct.errors import B2ctError
from b2ct.maintain.evacuation import drain
from b2ct.maintain.site import BOOT_ID, RunningSite, is_workstation, wait_until_ok
from b2ct.maintain.switching.power import AFTER_VMS, BEFORE_VMS, PowerControl, power_command
from b2ct.maintain.switching.power_vms import (
    ShutdownPolicy,
    VmShutdown,
    is_disposable_worker,
    is_zone_disabled,
    locked_vm_notes,
    read_hosts_and_vms,
    shutdown_note,
)
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.opennebula.vms.guests import LIST_GUESTS
from b2ct.opennebula.vms.state import VmState
from b2ct.remote.hosts import in_sections, parse_sections
from b2ct.remote.liveness import Liveness, evidence_not_off, liveness_of, query_failure_message
from b2ct.text.console import human_count


def shutdown(
    running: RunningSite, off_nodes: Collection[str], policy: ShutdownPolicy, limit_s: float
) -> Work:
    """Plan to shut down the site and power off its nodes; ``off_nodes`` are already off.

    The job stays open until the next startup. A workstation that is itself a node powers off last,
    after a delay.
    """
    site = running.site
    job = running.job("shutdown")
    work = Work(job=job, keeps_job_open=True, obstacles=evidence_not_off(running.hosts, off_nodes))
    node_reports = _query_nodes(
        running, [name for name in site.nodes if name not in off_nodes], work
    )
    if not node_reports:
        if running.shutdown_flag_file.exists():
            work.notes.append("no node answers, and this workstation has shut the site down")
        elif not work.obstacles:
            work.problems.append("no node answers: it is unknown whether the site is off")
        return work
    power = PowerControl(running, tuple(node_reports), limit_s)
    hypervisors = [name for name in site.with_role(Role.HYPERVISOR) if name in node_reports]
    work.steps += power.stop_steps(AFTER_VMS)
    if site.with_role(Role.HYPERVISOR):
        guests = {name: node_reports[name]["guests"].split() for name in hypervisors}
        _plan_vm_shutdown(power, guests, policy, work)
        check = partial(drain.check_empty, running, hypervisors)
        work.steps.append(Step("Check that no VM runs", check))
    wait = partial(running.wait_for_transfers, tuple(node_reports), limit_s)
    work.steps.append(Step("Wait until no VM or image is being copied", wait))
    work.steps += power.stop_steps(BEFORE_VMS)
    record_stopped = partial(job.note, stopped="yes")
    work.steps.append(Step("Note on the nodes that the services have stopped", record_stopped))
    local_nodes = [name for name, report in node_reports.items() if is_workstation(report["boot"])]
    # Control nodes last: the others may be reached through them.
    control_nodes = [name for name in site.with_role(Role.CONTROL) if name in node_reports]
    # Collect these problems: an unreachable node must not keep the others powered on.
    power_off_problems: list[str] = []
    other_nodes = [name for name in node_reports if name not in control_nodes]
    for group in (other_nodes, control_nodes):
        if remote_nodes := [name for name in group if name not in local_nodes]:
            power_off = partial(_power_off, power, remote_nodes, power_off_problems)
            work.steps.append(Step(f"Switch off {short_list(remote_nodes)}", power_off))
    if local_nodes:
        delayed_power_off = partial(power.run, "base", dict.fromkeys(local_nodes, ("off-soon",)))
        work.steps.append(
            Step(f"Switch off {local_nodes[0]}, this workstation, in a minute", delayed_power_off)
        )
    mark_site_off = running.shutdown_flag_file.touch
    work.steps.append(
        Step("Note here that the site is off", mark_site_off, precheck=lambda: power_off_problems)
    )
    work.notes.append("wait until the nodes' lights are off; then switch off storage and network")
    return work


def _query_nodes(
    running: RunningSite, names: Sequence[str], work: Work
) -> dict[str, dict[str, str]]:
    """Return the boot ID and the guests of each reachable node.

    An unreachable node is an obstacle, unless an earlier run has told it to power off, or no node
    answers at all. Even then it is one if it shows signs of life, or if its name does not resolve,
    which says nothing about its power.
    """
    queries = {
        "boot": f"cat {BOOT_ID}",
        "guests": f"{LIST_GUESTS} 2>/dev/null",
    }
    results = running.hosts.run_each(dict.fromkeys(names, in_sections(queries)))
    node_reports = {
        name: parse_sections(result.text) for name, result in results.items() if result.code == 0
    }
    expected_off = running.job("shutdown").facts.get("off", "").split() if node_reports else names
    for name, result in results.items():
        if name in node_reports:
            continue
        if (
            name not in expected_off
            or liveness_of(result) is Liveness.ALIVE
            or "resolve" in result.error
        ):
            work.obstacles.append(query_failure_message(name, result, f"--is-off {name}"))
    return node_reports


def _plan_vm_shutdown(
    power: PowerControl,
    guests_by_host: Mapping[str, Sequence[str]],
    policy: ShutdownPolicy,
    work: Work,
) -> None:
    """Add the step that shuts down the VMs, with its obstacles and notes.

    ``guests_by_host`` holds the libvirt guests of each reachable hypervisor.
    """
    try:
        with power.running.oned() as oned:
            zone_disabled = is_zone_disabled(oned)
            hosts, vms = read_hosts_and_vms(oned)
    except B2ctError as error:
        # An earlier run may have stopped oned.
        if any(guests_by_host.values()):
            work.obstacles.append(f"VMs run, and OpenNebula cannot be asked: {error.message}")
        return
    if zone_disabled and not any(shutdown_note(host).action for host in hosts.values()):
        upgrade = power.running.job("upgrade").entry
        explanation = f"{upgrade}" if upgrade else "enable it: onezone enable 0"
        work.obstacles.append(f"OpenNebula's zone is disabled; {explanation}")
    expected_guests = {
        f"one-{vm.number}" for vm in vms if vm.state in {VmState.RUNNING, VmState.BUSY}
    }
    work.obstacles += [
        f"{name} runs {guest}, which does not run for OpenNebula; shut it down yourself"
        for name, guests in guests_by_host.items()
        for guest in guests
        if guest not in expected_guests
    ]
    running_vms = [vm for vm in vms if vm.state is VmState.RUNNING]
    work.obstacles += [
        f"{vm} runs on {hosts[vm.host].name}, which cannot be asked"
        for vm in running_vms
        if hosts[vm.host].name not in guests_by_host
    ]
    work.notes += [
        f"{vm} is left as it is ({vm.state}), and will not be started"
        for vm in vms
        if vm.state in {VmState.UNKNOWN, VmState.FAILED}
    ]
    work.notes += [
        f"{vm} has a TPM, so OpenNebula shuts it down, and destroys it if that takes 3 minutes"
        for vm in running_vms
        if vm.has_tpm
    ]
    work.notes += locked_vm_notes(vms)
    workers = [vm for vm in running_vms if is_disposable_worker(vm)]
    title = f"Shut down {human_count(len(running_vms), 'VM')}, and disable hosts and zone"
    shut_down = partial(_shut_down_vms, power, policy, {vm.number for vm in workers})
    work.steps.append(
        Step(title, shut_down, [f"{vm}: is terminated, with its jobs" for vm in workers])
    )


def _shut_down_vms(
    power: PowerControl, policy: ShutdownPolicy, workers: Collection[int]
) -> list[str]:
    """Shut down all VMs, terminating the ``workers``; return what still runs at the end."""
    with power.running.oned() as oned:
        return VmShutdown(oned, power.press_power_buttons, policy, workers).run(power.limit_s)


def _power_off(power: PowerControl, names: Sequence[str], unreachable: list[str]) -> list[str]:
    """Power off some nodes, and wait until they stop answering; return the problems.

    Nodes that cannot be reached are reported in ``unreachable`` instead. The others are first
    recorded in the job as ``off``, so that a rerun does not expect them to answer.
    """
    hosts = power.running.hosts
    job = power.running.job("shutdown")
    pings = hosts.run_each(dict.fromkeys(names, "true"))
    errors = {name: ping.error for name, ping in pings.items()}
    unreachable += [
        f"{name} may still be on, although its services have stopped: {error}"
        for name, error in errors.items()
        if error
    ]
    if reached := [name for name in names if not errors[name]]:
        already_off = job.facts.get("off", "").split()
        job.note(off=" ".join(sorted({*reached, *already_off})))
    results = hosts.run_each(dict.fromkeys(names, power_command("base", "off")))
    # The connection may end before the command does.
    if refused := [
        f"{name}: {result.text}"
        for name, result in results.items()
        if result.code and not result.error
    ]:
        return refused

    def still_answering() -> list[str]:
        probes = hosts.run_each(dict.fromkeys(names, "true"))
        return [
            f"{name} still answers" for name in names if liveness_of(probes[name]) is Liveness.ALIVE
        ]

    return wait_until_ok(still_answering, power.limit_s)
