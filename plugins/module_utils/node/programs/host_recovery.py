"""Finish the recovery from host failures. A timer runs this every minute on the active front-end.

oned runs the host-failure hook only when a host enters ERROR, and forgets it in a restart or a
failover. A host that reboots quickly never enters ERROR at all. So this program works from the
current state alone:

- On a rebooted host, it activates the logical volumes of the VMs that are still assigned to it.
- If oned has the hook, it resumes the marked VMs that a reboot has stopped, and does the hook's
  work for each host in ERROR.

With --volumes HOST..., it only activates volumes, for a command that is about to start VMs there.
"""

import argparse
import re
import shlex
import syslog
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from xml.etree.ElementTree import Element

from ..client import NO_EXISTS, Client, OneError, RefusedError
from ..hypervisors import AT_ONCE, HostError, run_on
from ..outages import listed_hosts, started, survey
from ..user_text import number_of, text_of
from ..vms import (
    ACTIVE,
    FAILURES,
    POWEROFF,
    RELAUNCH,
    RUNNING,
    SUSPENDED,
    Machine,
    read_machine,
    read_machines,
)
from .host_failure import HOST_ERROR, exclusively, handle, log, parse, runs_elsewhere

VOLUMES = "/usr/local/sbin/b2ct-volumes"
#: Host states: monitored, and disabled.
_HOST_UP = {"1", "2", "4", "7"}
#: The history action of a VM that vanished without a request to oned (include/VMActions.h).
_MONITOR_ACTION = 44
#: A VM that has been off for longer stays off: its owner may count on that by now.
_RESUME_WITHIN_S = 24 * 3600
#: Prints the deployment files that were written since the boot; fails without the VM's folder.
_DEPLOYED = (
    "find {}/ -maxdepth 1 -name 'deployment.*' -newermt @$(sed -n 's/^btime //p' /proc/stat)"
)


def hook_options(oned: Client) -> "argparse.Namespace | None":
    """Return the options of the host-failure hook; None if the site has not enabled it."""
    if not listed_hosts("fenced") and not listed_hosts("cluster"):
        return None
    for hook in oned.info("one.hookpool.info", -2, -1, -1).findall("HOOK/TEMPLATE"):
        is_ours = f"/{text_of(hook, 'COMMAND')}".endswith("/b2ct/host_failure")
        if is_ours and text_of(hook, "STATE") == "ERROR":
            return parse(text_of(hook, "ARGUMENTS").split())
    return None


def volume_action(oned: Client, number: int, host_id: int) -> str:
    """Return the b2ct-volumes action for a VM that was on a host before its reboot, or ""."""
    try:
        machine = read_machine(oned, number)
    except RefusedError as refusal:
        if refusal.code != NO_EXISTS:
            raise
        return "forget"
    is_here = number_of(machine.last, "HID") == host_id
    if machine.state != ACTIVE:
        return "activate" if is_here and machine.state in (POWEROFF, SUSPENDED) else "forget"
    if is_here:
        return "activate" if machine.lcm in FAILURES else ""
    # An unfinished migration may still need the folder.
    return "forget" if machine.lcm == RUNNING else ""


def release_volumes(oned: Client, host: Element, folder: str) -> None:
    """Activate the volumes of a VM that belongs on a host, or remove the host's links to them."""
    number = int(folder.partition("/")[2])
    with exclusively():
        action = volume_action(oned, number, number_of(host, "ID"))
        if action:
            run_on(text_of(host, "NAME"), f"{VOLUMES} {action} {folder}", "", limit_s=120)
            log(f"{text_of(host, 'NAME')}: {action} the volumes of virtual machine {number}")


def held_folders(host: Element) -> "list[str] | None":
    """Return DATASTORE/VM for each VM whose volumes wait on a host; None if it is unreachable."""
    try:
        answer = run_on(text_of(host, "NAME"), f"{VOLUMES} held", "")
    except HostError as error:
        log(str(error), syslog.LOG_WARNING)
        return None
    return re.findall(r"^[0-9]{1,9}/[0-9]{1,9}$", answer, re.MULTILINE)


def vanished(machine: Machine) -> bool:
    """Return whether a VM has stopped recently, without a request to oned."""
    is_recent = time.time() - number_of(machine.last, "RETIME") < _RESUME_WITHIN_S
    is_unasked = number_of(machine.last, "ACTION") == _MONITOR_ACTION
    return machine.state == POWEROFF and is_unasked and is_recent


def resume_after_reboot(oned: Client, number: int) -> None:
    """Resume a marked VM if its host's reboot has stopped it.

    oned records a guest's own shutdown in the same way. The host's boot time tells them apart.
    """
    machine = read_machine(oned, number)
    if not machine.flag(RELAUNCH) or not vanished(machine):
        return
    name = text_of(machine.last, "HOSTNAME")
    alive = survey(name)
    if not alive or number in alive.guests:
        return
    if not started(machine) < alive.booted < number_of(machine.last, "RETIME"):
        return
    store = oned.info("one.datastore.info", number_of(machine.last, "DS_ID"), False)
    folder = shlex.quote(f"{text_of(store, 'BASE_PATH')}/{number}")
    # A resume from UNKNOWN leaves no trace in the history.
    if run_on(name, _DEPLOYED.format(folder), "") or runs_elsewhere(oned, machine):
        return
    oned.call("one.vm.action", "resume", number)
    log(f"virtual machine {number} is resumed: {name} has rebooted")


def attempt(subject: str, work: "Callable[[], bool | None]") -> bool:
    """Do one piece of work, and return whether it succeeded. A failure stops no other piece."""
    try:
        return work() is not False
    except (OneError, HostError) as error:
        log(f"{subject}: {getattr(error, 'reason', error)}", syslog.LOG_ERR)
        return False


def release_all(oned: Client, hosts: "list[Element]") -> "set[int]":
    """Release the held volumes of these hosts; return the VMs for which that may have failed."""
    lvm_names = listed_hosts("lvm")
    lvm_hosts = [host for host in hosts if text_of(host, "NAME") in lvm_names]
    with ThreadPoolExecutor(AT_ONCE) as threads:
        held = list(threads.map(held_folders, lvm_hosts))
    inactive: set[int] = set()  # novermin
    for host, folders in zip(lvm_hosts, held):
        if folders is None:
            inactive.update(number_of(entry, ".") for entry in host.findall("VMS/ID"))
        for folder in folders or ():
            if not attempt(folder, partial(release_volumes, oned, host, folder)):
                inactive.add(int(folder.partition("/")[2]))
    return inactive


def recover(oned: Client) -> bool:
    """Do all that is due, and return whether it succeeded."""
    hosts = oned.info("one.hostpool.info").findall("HOST")
    ready = {number_of(host, "ID"): host for host in hosts if text_of(host, "STATE") in _HOST_UP}
    options = hook_options(oned)
    # Listed first: a VM that stops later may not have its volumes activated in this run.
    stopped = []
    if options and not options.no_relaunch:
        pool = read_machines(oned, lambda _, why: log(why, syslog.LOG_WARNING), state=POWEROFF)
        stopped = [machine for machine in pool if machine.flag(RELAUNCH)]
    inactive = release_all(oned, list(ready.values()))
    results = [not inactive]
    for machine in stopped:
        if number_of(machine.last, "HID") in ready and machine.number not in inactive:
            resume = partial(resume_after_reboot, oned, machine.number)
            results.append(attempt(f"virtual machine {machine.number}", resume))
    for host in hosts:
        if options and text_of(host, "STATE") in HOST_ERROR:
            work = partial(handle, oned, number_of(host, "ID"), options, 0)
            results.append(attempt(text_of(host, "NAME"), work))
    return all(results)


def main() -> int:
    """Run once, and return the exit code."""
    parser = argparse.ArgumentParser(prog="b2ct-host-recovery")
    parser.add_argument("--volumes", nargs="+", metavar="HOST")
    names = parser.parse_args().volumes
    syslog.openlog("b2ct-host-failure", syslog.LOG_PID, syslog.LOG_DAEMON)
    try:
        oned = Client()
        if not names:
            return 0 if recover(oned) else 1
        hosts = oned.info("one.hostpool.info").findall("HOST")
        named = [host for host in hosts if text_of(host, "NAME") in names]
        return 1 if release_all(oned, named) else 0
    except (OneError, OSError, ValueError) as error:
        log(f"host recovery: {getattr(error, 'reason', error)}", syslog.LOG_ERR)
        return 1
