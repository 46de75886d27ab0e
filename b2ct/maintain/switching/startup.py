"""Switch the nodes of a site on, and start what ran before its shutdown."""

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
from b2ct.maintain.site import RunningSite, until_none
from b2ct.maintain.switching.alone import start_alone, survivor
from b2ct.maintain.switching.power import ABOVE_MACHINES, BELOW_FRONTEND, FRONTEND, Power
from b2ct.maintain.switching.power_vms import open_zone, start_machines
from b2ct.maintain.switching.volumes import activate_volumes
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.remote.liveness import against_off
from b2ct.text.console import say

#: The areas of checks that must pass with half an HA pair. Failures in the others become notes.
_NEEDED_ALONE: Final = ("mariadb", "san")


def startup(
    running: RunningSite, without: Collection[str], limit_s: float, *, consent: bool = False
) -> Work:
    """Plan to start all nodes but those ``without``, and their machines.

    :param consent: one node of the HA pair may start without the other.
    """
    names = [name for name in running.site.nodes if name not in without]
    power = Power(running, names, limit_s)
    work = Work(remedy="switch it off, or leave out --is-off")
    # Its database could run, and a second cluster would be made beside it.
    work.obstacles = against_off(running.hosts, without, power=False)
    silent = list(_silent(running, names))
    by_board = [name for name in silent if (it := running.site.resolved[name].board) and it.url]
    # Now, because it may ask for a password.
    folder = running.loaded.path.parent
    secrets = load_secrets(folder, running.site, running.vault) if by_board else None
    details = [f"through their BMCs: {', '.join(by_board)}"] if by_board else []
    if by_hand := [name for name in silent if name not in by_board]:
        details.append(f"switch on yourself, after network and storage: {', '.join(by_hand)}")
    alone = survivor(running.site, without)
    if alone and not consent:
        details.append(f"{alone} waits for its HA peer; to start it alone, add --consent")
    switch = partial(_switch_on, power, by_board, secrets, work)
    work.steps.append(Step("Switch the nodes on, and wait until all answer", switch, details))
    work.steps += power.starting(BELOW_FRONTEND)
    if alone and consent:
        work.steps.append(start_alone(running, alone, limit_s))
    work.steps += power.starting([FRONTEND])
    # One machine that fails must not keep the batch queue and the alerts from starting.
    failed: list[str] = []
    if running.site.with_role(Role.HYPERVISOR):
        hosts = partial(until_none, partial(_open, running), limit_s)
        work.steps.append(Step("Wait for OpenNebula, and enable its zone", hosts))
        machines = partial(_machines, power, without, failed)
        work.steps.append(Step("Enable the hosts, and start the VMs that ran", machines))
    work.steps += power.starting(ABOVE_MACHINES)
    job = running.job("startup")
    work.steps[1:] = [replace(step, job=job) for step in work.steps[1:]]
    check = partial(running.check, names)
    if alone and consent:
        check = partial(check, _NEEDED_ALONE)
    checks = partial(until_none, check, limit_s)
    work.steps.append(Step("Check the site", lambda: failed or checks(), looks=True, job=job))
    if without:
        again = running.command("startup")
        work.notes.append(f"when {short_list(list(without))} can start, run again: {again}")
    return work


def _silent(running: RunningSite, names: Collection[str]) -> dict[str, str]:
    answers = running.hosts.run_each(dict.fromkeys(names, "true"))
    return {name: answer.reason for name, answer in answers.items() if answer.code != 0}


def _switch_on(
    power: Power, by_board: Sequence[str], secrets: Secrets | None, work: Work
) -> list[str]:
    """Ask the boards of silent nodes again and again: one may still be shutting down."""
    running = power.running
    usable = set(by_board)

    def switch(name: str) -> None:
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
            # Not again: boards lock an account after some wrong passwords.
            usable.discard(name)
            say(f"  switch {name} on yourself, or run the command again: {error.message}")

    def missing() -> list[str]:
        silent = _silent(running, power.nodes)
        with ThreadPoolExecutor(len(usable) or 1) as pool:
            list(pool.map(switch, usable & silent.keys()))
        if not silent:
            return []
        reasons = [f"{name}: {reason}" for name, reason in silent.items()]
        hint = "to go on without a node, add --is-off NODE"
        return [f"no answer from {short_list(list(silent))}", *reasons, hint]

    return until_none(missing, power.limit_s) or _take_over(power) or _settle_keys(power, work)


def _settle_keys(power: Power, work: Work) -> list[str]:
    """The record is on the nodes, so the plan may not have known of other unfinished work."""
    running = power.running
    notes = reminders(running.record, running.loaded.path.parent)
    work.notes += [note for note in notes if note not in work.notes]
    work.notes += finish_interrupted_keys(running, power.nodes)
    return []


def _take_over(power: Power) -> list[str]:
    """Turn the record's shutdown into a startup. A node that is left out keeps an entry."""
    running = power.running
    running.record.read()
    shutdown = running.job("shutdown")
    late = running.site.nodes.keys() - power.nodes
    running.job("startup").note()
    for name in running.site.nodes:
        if name not in late:
            running.job("startup", name).end()
        elif shutdown.is_begun:
            running.job("startup", name, words=()).note()
    # A workstation that is a node may be about to switch itself off.
    stopped_nodes = power.nodes if "stopped" in shutdown.facts else ()
    failed = power.run("base", dict.fromkeys(stopped_nodes, ("start",)))
    if not failed:
        running.shut_down_note.unlink(missing_ok=True)
        shutdown.end()
    return failed


def _open(running: RunningSite) -> list[str]:
    try:
        with running.oned() as oned:
            open_zone(oned)
    except B2ctError as error:
        return ["; ".join(filter(None, (error.message, error.hint)))]
    return []


def _machines(power: Power, without: Collection[str], failed: list[str]) -> None:
    failed += activate_volumes(power.running, power.nodes)
    with power.running.oned() as oned:
        failed += start_machines(oned, without, power.limit_s, power.running.site.nodes)
