"""Stop a whole site, and switch its nodes off."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from functools import partial

from b2ct.check.report import short_list
from b2ct.errors import B2ctError
from b2ct.maintain.evacuation import drain
from b2ct.maintain.site import BOOT_ID, RunningSite, is_this_machine, until_none
from b2ct.maintain.switching.power import ABOVE_MACHINES, BELOW_MACHINES, Power, script
from b2ct.maintain.switching.power_vms import (
    Closer,
    Patience,
    about_locks,
    is_closed,
    is_removed,
    noted,
    placed,
)
from b2ct.maintain.work import Step, Work
from b2ct.model import Role
from b2ct.opennebula.vms.guests import GUESTS
from b2ct.opennebula.vms.state import State
from b2ct.remote.hosts import in_sections, sections
from b2ct.remote.liveness import Life, against_off, life_of, not_asked
from b2ct.text.console import human_count


def shutdown(
    running: RunningSite, without: Collection[str], patience: Patience, limit_s: float
) -> Work:
    """Plan to switch off all nodes but those ``without``, which count as off."""
    site = running.site
    job = running.job("shutdown")
    work = Work(job=job, lasts=True, obstacles=against_off(running.hosts, without))
    answers = _ask(running, [name for name in site.nodes if name not in without], work)
    if not answers:
        if running.shut_down_note.exists():
            work.notes.append("no node answers, and this workstation has shut the site down")
        elif not work.obstacles:
            work.problems.append("no node answers: it is unknown whether the site is off")
        return work
    power = Power(running, tuple(answers), limit_s)
    hosts = [name for name in site.with_role(Role.HYPERVISOR) if name in answers]
    work.steps += power.stopping(ABOVE_MACHINES)
    if site.with_role(Role.HYPERVISOR):
        guests = {name: answers[name]["guests"].split() for name in hosts}
        _plan_machines(power, guests, patience, work)
        check = partial(drain.check_empty, running, hosts)
        work.steps.append(Step("Check that no VM runs", check))
    wait = partial(running.wait_for_transfers, tuple(answers), limit_s)
    work.steps.append(Step("Wait until no VM or image is being copied", wait))
    work.steps += power.stopping(BELOW_MACHINES)
    stopped = partial(job.note, stopped="yes")
    work.steps.append(Step("Note on the nodes that the services have stopped", stopped))
    here = [name for name, said in answers.items() if is_this_machine(said["boot"])]
    # Control nodes last: the others may be reached through them.
    control = [name for name in site.with_role(Role.CONTROL) if name in answers]
    # One that is out of reach must not keep the others on.
    missed: list[str] = []
    other_nodes = [name for name in answers if name not in control]
    for group in (other_nodes, control):
        if remote_nodes := [name for name in group if name not in here]:
            power_off = partial(_off, power, remote_nodes, missed)
            work.steps.append(Step(f"Switch off {short_list(remote_nodes)}", power_off))
    if here:
        soon = partial(power.run, "base", dict.fromkeys(here, ("off-soon",)))
        work.steps.append(Step(f"Switch off {here[0]}, this workstation, in a minute", soon))
    is_off = running.shut_down_note.touch
    work.steps.append(Step("Note here that the site is off", is_off, only_if=lambda: missed))
    work.notes.append("wait until the nodes' lights are off; then switch off storage and network")
    return work


def _ask(running: RunningSite, names: Sequence[str], work: Work) -> dict[str, dict[str, str]]:
    """Return what the nodes say that answer. Others count as off if a run has told them to."""
    questions = {
        "boot": f"cat {BOOT_ID}",
        "guests": f"{GUESTS} 2>/dev/null",
    }
    every = running.hosts.run_each(dict.fromkeys(names, in_sections(questions)))
    answers = {name: sections(one.text) for name, one in every.items() if one.code == 0}
    going_off = running.job("shutdown").facts.get("off", "").split() if answers else names
    for name, result in every.items():
        if name in answers:
            continue
        if name not in going_off or life_of(result) is Life.ALIVE or "resolve" in result.error:
            work.obstacles.append(not_asked(name, result, f"--is-off {name}"))
    return answers


def _plan_machines(
    power: Power, guests: Mapping[str, Sequence[str]], patience: Patience, work: Work
) -> None:
    """Add the step for the machines; ``guests`` are those of each hypervisor that answers."""
    try:
        with power.running.oned() as oned:
            closed = is_closed(oned)
            hosts, machines = placed(oned)
    except B2ctError as error:
        # An earlier run may have stopped it.
        if any(guests.values()):
            work.obstacles.append(f"VMs run, and OpenNebula cannot be asked: {error.message}")
        return
    if closed and not any(noted(host).action for host in hosts.values()):
        upgrade = power.running.job("upgrade").entry
        how = f"{upgrade}" if upgrade else "enable it: onezone enable 0"
        work.obstacles.append(f"OpenNebula's zone is disabled; {how}")
    known = {f"one-{one.number}" for one in machines if one.state in {State.RUNNING, State.BUSY}}
    work.obstacles += [
        f"{name} runs {guest}, which does not run for OpenNebula; shut it down yourself"
        for name, own in guests.items()
        for guest in own
        if guest not in known
    ]
    running = [one for one in machines if one.state is State.RUNNING]
    work.obstacles += [
        f"{one} runs on {hosts[one.host].name}, which cannot be asked"
        for one in running
        if hosts[one.host].name not in guests
    ]
    work.notes += [
        f"{one} is left as it is ({one.state}), and will not be started"
        for one in machines
        if one.state in {State.UNKNOWN, State.FAILED}
    ]
    work.notes += [
        f"{one} has a TPM, so OpenNebula shuts it down, and destroys it if that takes 3 minutes"
        for one in running
        if one.has_tpm
    ]
    work.notes += about_locks(machines)
    workers = [one for one in running if is_removed(one)]
    title = f"Shut down {human_count(len(running), 'VM')}, and disable hosts and zone"
    close = partial(_close, power, patience, {one.number for one in workers})
    work.steps.append(
        Step(title, close, [f"{one}: is terminated, with its jobs" for one in workers])
    )


def _close(power: Power, patience: Patience, workers: Collection[int]) -> list[str]:
    with power.running.oned() as oned:
        return Closer(oned, power.press, patience, workers).run(power.limit_s)


def _off(power: Power, names: Sequence[str], missed: list[str]) -> list[str]:
    hosts = power.running.hosts
    job = power.running.job("shutdown")
    pings = hosts.run_each(dict.fromkeys(names, "true"))
    errors = {name: ping.error for name, ping in pings.items()}
    missed += [
        f"{name} may still be on, although its services have stopped: {error}"
        for name, error in errors.items()
        if error
    ]
    if reached := [name for name in names if not errors[name]]:
        already_off = job.facts.get("off", "").split()
        job.note(off=" ".join(sorted({*reached, *already_off})))
    done = hosts.run_each(dict.fromkeys(names, script("base", "off")))
    # The connection may end before the command does.
    if refused := [f"{name}: {it.text}" for name, it in done.items() if it.code and not it.error]:
        return refused

    def answering() -> list[str]:
        answers = hosts.run_each(dict.fromkeys(names, "true"))
        return [f"{name} still answers" for name in names if life_of(answers[name]) is Life.ALIVE]

    return until_none(answering, power.limit_s)
