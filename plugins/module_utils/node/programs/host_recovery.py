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
from ..hypervisors import MAX_PARALLEL_HOSTS, HostError, run_on
from ..outages import listed_hosts, survey_host, vm_started_at
from ..user_text import number_of, text_of
from ..vms import (
    ACTIVE,
    FAILURES,
    POWEROFF,
    RELAUNCH,
    RUNNING,
    SUSPENDED,
    Vm,
    read_vm,
    read_vms,
)
from .host_failure import (
    HOST_ERROR,
    exclusive_lock,
    handle_failed_host,
    log,
    parse_arguments,
    runs_elsewhere,
)

VOLUMES_PROGRAM = "/usr/local/sbin/b2ct-volumes"
#: Host states: monitored, and disabled.
_HOST_UP = {"1", "2", "4", "7"}
#: The history action of a VM that vanished without a request to oned (include/VMActions.h).
_MONITOR_ACTION = 44
#: A VM that has been off for longer stays off: its owner may count on that by now.
_RESUME_WITHIN_S = 24 * 3600
#: Prints the deployment files that were written since the boot; fails without the VM's folder.
_FIND_DEPLOYED = (
    "find {}/ -maxdepth 1 -name 'deployment.*' -newermt @$(sed -n 's/^btime //p' /proc/stat)"
)


def hook_options(oned: Client) -> "argparse.Namespace | None":
    """Return the options of the host-failure hook; None if the site has not enabled it."""
    if not listed_hosts("fenced") and not listed_hosts("cluster"):
        return None
    for hook in oned.info("one.hookpool.info", -2, -1, -1).findall("HOOK/TEMPLATE"):
        is_b2ct_hook = f"/{text_of(hook, 'COMMAND')}".endswith("/b2ct/host_failure")
        if is_b2ct_hook and text_of(hook, "STATE") == "ERROR":
            return parse_arguments(text_of(hook, "ARGUMENTS").split())
    return None


def volume_action(oned: Client, vm_id: int, host_id: int) -> str:
    """Return what b2ct-volumes should do for a VM that was on a host before its reboot.

    A rebooted host holds back its VMs' LVM volumes, because they may be active elsewhere by now.
    The result is ``activate`` if the VM still belongs there, ``forget`` if it does not, and ``""``
    if it is too early to tell.
    """
    try:
        vm = read_vm(oned, vm_id)
    except RefusedError as refusal:
        if refusal.code != NO_EXISTS:
            raise
        return "forget"
    is_on_host = number_of(vm.last, "HID") == host_id
    if vm.state != ACTIVE:
        return "activate" if is_on_host and vm.state in (POWEROFF, SUSPENDED) else "forget"
    if is_on_host:
        return "activate" if vm.lcm in FAILURES else ""
    # An unfinished migration may still need the folder.
    return "forget" if vm.lcm == RUNNING else ""


def release_volumes(oned: Client, host: Element, folder: str) -> None:
    """Activate a VM's held LVM volumes on a rebooted host, or make the host forget them.

    That depends on whether the VM still belongs there. ``folder`` is ``DATASTORE_ID/VM_ID``.
    """
    vm_id = int(folder.partition("/")[2])
    with exclusive_lock():
        action = volume_action(oned, vm_id, number_of(host, "ID"))
        if action:
            run_on(text_of(host, "NAME"), f"{VOLUMES_PROGRAM} {action} {folder}", "", limit_s=120)
            log(f"{text_of(host, 'NAME')}: {action} the volumes of virtual machine {vm_id}")


def held_folders(host: Element) -> "list[str] | None":
    """Return ``DATASTORE_ID/VM_ID`` for each VM whose LVM volumes a host holds back.

    After a reboot, a host keeps them inactive until the front-end decides. Return None if the host
    is unreachable.
    """
    try:
        output = run_on(text_of(host, "NAME"), f"{VOLUMES_PROGRAM} held", "")
    except HostError as error:
        log(str(error), syslog.LOG_WARNING)
        return None
    return re.findall(r"^[0-9]{1,9}/[0-9]{1,9}$", output, re.MULTILINE)


def stopped_unexpectedly(vm: Vm) -> bool:
    """Return whether a VM has stopped recently, without a request to oned."""
    is_recent = time.time() - number_of(vm.last, "RETIME") < _RESUME_WITHIN_S
    is_unrequested = number_of(vm.last, "ACTION") == _MONITOR_ACTION
    return vm.state == POWEROFF and is_unrequested and is_recent


def resume_after_reboot(oned: Client, vm_id: int) -> None:
    """Resume a VM that has B2CT_RELAUNCH, if its host's reboot has stopped it.

    oned records a guest's own shutdown in the same way. The host's boot time tells them apart. A
    deployment file written since the boot shows that the VM was resumed in between.
    """
    vm = read_vm(oned, vm_id)
    if not vm.flag(RELAUNCH) or not stopped_unexpectedly(vm):
        return
    host_name = text_of(vm.last, "HOSTNAME")
    survey_result = survey_host(host_name)
    if not survey_result or vm_id in survey_result.guests:
        return
    if not vm_started_at(vm) < survey_result.booted < number_of(vm.last, "RETIME"):
        return
    datastore = oned.info("one.datastore.info", number_of(vm.last, "DS_ID"), False)
    folder = shlex.quote(f"{text_of(datastore, 'BASE_PATH')}/{vm_id}")
    # A resume from UNKNOWN leaves no trace in the history.
    if run_on(host_name, _FIND_DEPLOYED.format(folder), "") or runs_elsewhere(oned, vm):
        return
    oned.call("one.vm.action", "resume", vm_id)
    log(f"virtual machine {vm_id} is resumed: {host_name} has rebooted")


def run_logging_errors(subject: str, work: "Callable[[], bool | None]") -> bool:
    """Run a step, and return whether it succeeded: it neither raised nor returned False.

    An error is only logged, prefixed with ``subject``, so that it stops no other step.
    """
    try:
        return work() is not False
    except (OneError, HostError) as error:
        log(f"{subject}: {getattr(error, 'reason', error)}", syslog.LOG_ERR)
        return False


def release_all(oned: Client, hosts: "list[Element]") -> "set[int]":
    """Activate or forget the LVM volumes that these hosts have held back since a reboot.

    Return the IDs of the VMs for which that may have failed, including all VMs of an unreachable
    host.
    """
    lvm_names = listed_hosts("lvm")
    lvm_hosts = [host for host in hosts if text_of(host, "NAME") in lvm_names]
    with ThreadPoolExecutor(MAX_PARALLEL_HOSTS) as threads:
        folders_per_host = list(threads.map(held_folders, lvm_hosts))
    failed_vm_ids: set[int] = set()  # novermin
    for host, folders in zip(lvm_hosts, folders_per_host):
        if folders is None:
            failed_vm_ids.update(number_of(entry, ".") for entry in host.findall("VMS/ID"))
        for folder in folders or ():
            if not run_logging_errors(folder, partial(release_volumes, oned, host, folder)):
                failed_vm_ids.add(int(folder.partition("/")[2]))
    return failed_vm_ids


def recover(oned: Client) -> bool:
    """Do one round of recovery from host failures, and return whether all of it worked.

    Activate the LVM volumes that rebooted hosts hold back. If the site has the host-failure hook,
    also resume the VMs that a reboot has stopped, and do the hook's work for each host in ERROR.
    """
    hosts = oned.info("one.hostpool.info").findall("HOST")
    hosts_up = {number_of(host, "ID"): host for host in hosts if text_of(host, "STATE") in _HOST_UP}
    options = hook_options(oned)
    # List the VMs first: a VM that stops later may not have its volumes activated in this run.
    stopped = []
    if options and not options.no_relaunch:
        pool = read_vms(oned, lambda _, message: log(message, syslog.LOG_WARNING), state=POWEROFF)
        stopped = [vm for vm in pool if vm.flag(RELAUNCH)]
    failed_vm_ids = release_all(oned, list(hosts_up.values()))
    results = [not failed_vm_ids]
    for vm in stopped:
        if number_of(vm.last, "HID") in hosts_up and vm.vm_id not in failed_vm_ids:
            resume = partial(resume_after_reboot, oned, vm.vm_id)
            results.append(run_logging_errors(f"virtual machine {vm.vm_id}", resume))
    for host in hosts:
        if options and text_of(host, "STATE") in HOST_ERROR:
            work = partial(handle_failed_host, oned, number_of(host, "ID"), options, 0)
            results.append(run_logging_errors(text_of(host, "NAME"), work))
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
        selected = [host for host in hosts if text_of(host, "NAME") in names]
        return 1 if release_all(oned, selected) else 0
    except (OneError, OSError, ValueError) as error:
        log(f"host recovery: {getattr(error, 'reason', error)}", syslog.LOG_ERR)
        return 1
