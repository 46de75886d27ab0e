"""Power on the nodes of a site, and start the services and VMs that ran before its shutdown."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from functools import partial
from typing import Final

from b2ct.check.report import short_list
from b2ct.deploy.unfinished import reminders
from b2ct.errors import B2ctError
from b2ct.load import VAULT_FILE, Secrets, load_secrets
from b2ct.maintain.access.rotate import finish_interrupted_keys
from b2ct.maintain.site import RunningSite, wait_until_ok
from b2ct.maintain.switching.alone import start_alone_step, surviving_ha_node
from b2ct.maintain.switching.power import AFTER_VMS, BEFORE_FRONTEND, FRONTEND, PowerControl
from b2ct.maintain.switching.power_vms import reenable_zone, start_noted_vms
from b2ct.maintain.switching.volumes import activate_volumes
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.remote.liveness import evidence_not_off
from b2ct.text.console import say

#: The areas of checks that must pass with half an HA pair. Failures in the others become notes.
_AREAS_NEEDED_ALONE: Final = ("mariadb", "san")


def startup(
    running: RunningSite, off_nodes: Collection[str], limit_s: float, *, consent: bool = False
) -> Work:
    """Plan to start all nodes except ``off_nodes``, and their VMs.

    The job is recorded on the nodes, so the first step, which powers them on, runs without one.

    :param consent: one node of the HA pair may start without the other.
    """
    names = [name for name in running.site.nodes if name not in off_nodes]
    power = PowerControl(running, names, limit_s)
    work = Work(remedy="switch it off, or leave out --is-off")
    # A node that is wrongly declared off could run its database, and a second Galera cluster would
    # be bootstrapped beside it.
    work.obstacles = evidence_not_off(running.hosts, off_nodes, power=False)
    unreachable = list(_unreachable_nodes(running, names))
    bmc_nodes = [
        name for name in unreachable if (bmc := running.site.resolved[name].board) and bmc.url
    ]
    # Load the secrets now, because the vault may prompt for a password.
    folder = running.loaded.path.parent
    secrets = load_secrets(folder, running.site, running.vault) if bmc_nodes else None
    details = [f"through their BMCs: {', '.join(bmc_nodes)}"] if bmc_nodes else []
    if manual_nodes := [name for name in unreachable if name not in bmc_nodes]:
        details.append(f"switch on yourself, after network and storage: {', '.join(manual_nodes)}")
    lone_ha_node = surviving_ha_node(running.site, off_nodes)
    if lone_ha_node and not consent:
        details.append(f"{lone_ha_node} waits for its HA peer; to start it alone, add --consent")
    power_on = partial(_power_on_nodes, power, bmc_nodes, secrets, work)
    work.steps.append(Step("Switch the nodes on, and wait until all answer", power_on, details))
    work.steps += power.start_steps(BEFORE_FRONTEND)
    if lone_ha_node and consent:
        work.steps.append(start_alone_step(running, lone_ha_node, limit_s))
    work.steps += power.start_steps([FRONTEND])
    # Collect these problems: a VM that fails must not keep the batch queue and the alerts from
    # starting.
    vm_problems: list[str] = []
    if running.site.with_role(Role.HYPERVISOR):
        wait_for_zone = partial(wait_until_ok, partial(_try_enable_zone, running), limit_s)
        work.steps.append(Step("Wait for OpenNebula, and enable its zone", wait_for_zone))
        start_vms = partial(_start_vms, power, off_nodes, vm_problems)
        work.steps.append(Step("Enable the hosts, and start the VMs that ran", start_vms))
    work.steps += power.start_steps(AFTER_VMS)
    job = running.job("startup")
    work.steps[1:] = [replace(step, job=job) for step in work.steps[1:]]
    check = partial(running.check, names)
    if lone_ha_node and consent:
        check = partial(check, _AREAS_NEEDED_ALONE)
    check_until_ok = partial(wait_until_ok, check, limit_s)
    work.steps.append(
        Step("Check the site", lambda: vm_problems or check_until_ok(), read_only=True, job=job)
    )
    if off_nodes:
        startup_command = running.command("startup")
        work.notes.append(
            f"when {short_list(list(off_nodes))} can start, run again: {startup_command}"
        )
    return work


def _unreachable_nodes(running: RunningSite, names: Collection[str]) -> dict[str, str]:
    """Return the error of each node that cannot be reached over SSH."""
    results = running.hosts.run_each(dict.fromkeys(names, "true"))
    return {name: result.reason for name, result in results.items() if result.code != 0}


def _power_on_nodes(
    power: PowerControl, bmc_nodes: Sequence[str], secrets: Secrets | None, work: Work
) -> list[str]:
    """Power nodes on, wait until all answer, and start the job; return the problems.

    The BMCs of unreachable nodes are asked repeatedly, because a node may still be shutting down.
    """
    running = power.running
    usable_bmcs = set(bmc_nodes)

    def power_on(name: str) -> None:
        """Power on a node through its BMC, if it is off."""
        from b2ct.bmc.admit import bmc_password
        from b2ct.bmc.redfish import open_server

        assert secrets is not None
        node = running.site.resolved[name]
        folder = running.loaded.path.parent
        try:
            password = bmc_password(node, secrets, folder / VAULT_FILE)
            with open_server(running.site, node, password, folder) as server:
                if server.is_off() and server.switch_on():
                    say(f"  {name} is switched on")
        except B2ctError as error:
            # Do not retry: a BMC locks the account after a few wrong passwords.
            usable_bmcs.discard(name)
            say(f"  switch {name} on yourself, or run the command again: {error.message}")

    def power_on_unreachable() -> list[str]:
        """Power on the unreachable nodes that have a usable BMC; return what is pending."""
        unreachable = _unreachable_nodes(running, power.nodes)
        with ThreadPoolExecutor(len(usable_bmcs) or 1) as pool:
            list(pool.map(power_on, usable_bmcs & unreachable.keys()))
        if not unreachable:
            return []
        reasons = [f"{name}: {reason}" for name, reason in unreachable.items()]
        hint = "to go on without a node, add --is-off NODE"
        return [f"no answer from {short_list(list(unreachable))}", *reasons, hint]

    return (
        wait_until_ok(power_on_unreachable, power.limit_s)
        or _start_startup_job(power)
        or _finish_key_writes(power, work)
    )


def _finish_key_writes(power: PowerControl, work: Work) -> list[str]:
    """Finish an interrupted rotation's key writes; add reminders of unfinished operations.

    Cluster members with different keys might fail to join. The record of operations is on the
    nodes, so it may have been unreadable when the startup was planned. The results are only notes:
    the returned list of problems is always empty.
    """
    running = power.running
    notes = reminders(running.record, running.loaded.path.parent)
    work.notes += [note for note in notes if note not in work.notes]
    work.notes += finish_interrupted_keys(running, power.nodes)
    return []


def _start_startup_job(power: PowerControl) -> list[str]:
    """Replace the shutdown with a startup in the record of unfinished operations.

    Each node that stays off after a shutdown gets a startup entry of its own, as a reminder. The
    base role's ``start`` cancels a delayed power-off that is still pending. Return the failures.
    """
    running = power.running
    running.record.read()
    shutdown_job = running.job("shutdown")
    off_nodes = running.site.nodes.keys() - power.nodes
    running.job("startup").note()
    for name in running.site.nodes:
        if name not in off_nodes:
            running.job("startup", name).end()
        elif shutdown_job.is_started:
            running.job("startup", name, words=()).note()
    # A workstation that is a node may be about to switch itself off.
    stopped_nodes = power.nodes if "stopped" in shutdown_job.facts else ()
    failures = power.run("base", dict.fromkeys(stopped_nodes, ("start",)))
    if not failures:
        running.shutdown_flag_file.unlink(missing_ok=True)
        shutdown_job.end()
    return failures


def _try_enable_zone(running: RunningSite) -> list[str]:
    """Enable the zone if a shutdown disabled it; return the error if oned is not ready."""
    try:
        with running.oned() as oned:
            reenable_zone(oned)
    except B2ctError as error:
        return ["; ".join(filter(None, (error.message, error.hint)))]
    return []


def _start_vms(power: PowerControl, off_nodes: Collection[str], problems: list[str]) -> None:
    """Activate the volumes, and start the VMs that ran; append failures to ``problems``."""
    problems += activate_volumes(power.running, power.nodes)
    with power.running.oned() as oned:
        problems += start_noted_vms(oned, off_nodes, power.limit_s, power.running.site.nodes)
