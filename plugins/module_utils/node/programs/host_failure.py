"""OpenNebula hook for a host in ERROR: ensure that its VMs are off, and relaunch marked ones.

Usage (oned passes the arguments on the command line or on standard input):
    host_failure HOST_AS_BASE64 [--cycles N] [--no-relaunch]

If Pacemaker has already fenced the host, the hook leaves its power alone. Otherwise it waits N
minutes, and fences the host with b2ct-fence unless it has recovered or answers over SSH. Then it
reschedules the VMs that have B2CT_RELAUNCH = "YES" in their template and all their disks on shared
storage, unless another host reports that it runs them. The program host_recovery repeats all this
from a timer, so it is safe to interrupt.

If the front-end loses its own network, all hosts seem to fail. So the hook fences no host if more
than a quarter of the hosts (and more than one) have failed, or if no other host or router answers.
"""

import argparse
import base64
import contextlib
import json
import re
import socket
import subprocess
import sys
import syslog
import time

from ..client import MERGE, BadAnswerError, Client, OneError, RefusedError
from ..commands import capture
from ..locking import locked
from ..outages import FENCED_AT, fenced_at, survey_host, vm_started_at
from ..storage_drivers import disks_left_behind
from ..user_text import number_of, printable, read_xml, text_of
from ..vms import ACTIVE, RELAUNCH, UNKNOWN, Vm, read_vm

FENCE_COMMAND = ["sudo", "-n", "/usr/local/sbin/b2ct-fence"]
#: States of a host in ERROR, monitored or not.
HOST_ERROR = {"3", "5"}
#: States set by the admin: disabled (monitored or not) and offline.
HOST_OUT_OF_SERVICE = {"4", "7", "8"}
CYCLE_S = 60
#: Seconds within which oned must show the VMs of a failed host as UNKNOWN.
UNKNOWN_TIMEOUT_S = 300
#: Seconds after its boot in which a host may still be starting its cluster, storage and probes.
BOOT_GRACE_S = 600
#: Only root and oneadmin can open this folder, so nobody else can hold the lock.
LOCK_DIR = "/var/lib/one/remotes/hooks/b2ct"


def log(message: str, priority: int = syslog.LOG_NOTICE) -> None:
    """Write a message to oned's log and to the journal."""
    print(printable(message))
    syslog.syslog(priority, printable(message))


def exclusive_lock() -> "contextlib.AbstractContextManager[None]":
    """Return the lock that keeps other hook and timer runs from acting on a host."""
    return locked(LOCK_DIR)


def pingable(names: "list[str]") -> "set[str]":
    """Return the hosts that answer a ping; all are pinged in parallel."""
    quiet = subprocess.DEVNULL
    pings = {
        name: subprocess.Popen(["ping", "-c3", "-W3", name], stdout=quiet, stderr=quiet)
        for name in names
    }
    return {name for name, ping in pings.items() if ping.wait() == 0}


def routers(host_name: str) -> "list[str]":
    """Return the routers of the network over which this node reaches a host."""
    try:
        # IPv4 first, if the host has both.
        address = min(socket.getaddrinfo(host_name, None))[4][0]
        (route,) = json.loads(capture(["ip", "-j", "route", "get", str(address)]).stdout)
        family = ["-6"] if ":" in str(address) else []
        result = capture(["ip", "-j", *family, "route", "show", "default", "dev", route["dev"]])
        default_routes = json.loads(result.stdout)
    except (OSError, ValueError):  # the name or the network is unknown
        return []
    gateways = [entry["gateway"] for entry in (route, *default_routes) if "gateway" in entry]
    scoped = (
        f"{gateway}%{route['dev']}" if gateway.startswith("fe80:") else gateway
        for gateway in gateways
    )
    return list(dict.fromkeys(scoped))


def refuse_if_isolated(oned: Client, name: str) -> None:
    """Raise an error if this node's own network may be the cause of the host's failure.

    That is assumed if more than a quarter of the hosts (and more than one) have failed, or if
    neither another host nor a router answers a ping.
    """
    states = {
        text_of(host, "NAME"): text_of(host, "STATE")
        for host in oned.info("one.hostpool.info").findall("HOST")
        if text_of(host, "STATE") not in HOST_OUT_OF_SERVICE
    }
    local_name = socket.gethostname().partition(".")[0]
    others = [host_name for host_name in states if host_name.partition(".")[0] != local_name]
    reachable = pingable(others)
    failed = [
        host_name
        for host_name in states
        if states[host_name] in HOST_ERROR or (host_name in others and host_name not in reachable)
    ]
    if len(failed) > max(1, len(states) // 4):
        evidence = (
            f"{len(failed)} of {len(states)} hosts have failed ({', '.join(sorted(failed)[:9])})"
        )
    elif not reachable and not pingable(routers(name)):
        evidence = "neither another host nor the router answers"
    else:
        return
    raise OneError(
        f"{name} was not fenced: {evidence}, so this node's own network may be the cause; see"
        ' "Hypervisor failures" in docs/core/set-up-high-availability.md'
    )


def fence(name: str) -> None:
    """Fence the host, or raise an error."""
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9.-]*", name):
        raise OneError(f"{name!r} is not the name of a host")
    result = capture([*FENCE_COMMAND, name.partition(".")[0], "off"])
    if result.returncode != 0:
        raise OneError(f"{name} could not be fenced: {result.stderr.strip()[-300:]}")


def _may_run_on(oned: Client, host_id: int, vm: Vm) -> bool:
    """Return whether a host runs a VM; an unreachable one may, unless it was fenced since."""
    host = oned.info("one.host.info", host_id, False)
    survey_result = survey_host(text_of(host, "NAME"))
    if survey_result:
        return vm.vm_id in survey_result.guests or not survey_result.is_complete
    return fenced_at(host) <= vm_started_at(vm)


def runs_elsewhere(oned: Client, vm: Vm) -> bool:
    """Return whether another host may run a VM, as it can after a failed live migration.

    oned lists such a VM among that host's ``ZOMBIES``, and keeps the list while the host is down.
    """
    for host in oned.info("one.hostpool.info").findall("HOST"):
        host_id = number_of(host, "ID")
        is_listed = str(vm.vm_id) in text_of(host, "TEMPLATE/ZOMBIES").split(", ")
        if is_listed and host_id != number_of(vm.last, "HID") and _may_run_on(oned, host_id, vm):
            name = text_of(host, "NAME")
            log(f"virtual machine {vm.vm_id} stays: {name} may run it", syslog.LOG_ERR)
            return True
    return False


def _disk_obstacle(oned: Client, vm: Vm, datastore_id: int) -> str:
    """Return why a VM's disks keep it from moving to another host; ``""`` if they don't."""
    shared = text_of(oned.info("one.datastore.info", datastore_id, False), "TEMPLATE/SHARED")
    if shared.upper() != "YES":
        return "its disks are on its host"
    local_disks = disks_left_behind(vm)
    return f"its disk {local_disks[0]} is on its host" if local_disks else ""


def reschedule(oned: Client, vm_id: int, host_id: int) -> bool:
    """Reschedule a VM of a failed host if it has B2CT_RELAUNCH and can move.

    Return False if the caller should try again, because oned does not yet show the VM as UNKNOWN.
    Return True in all other cases, whether the VM was rescheduled or stays.
    """
    vm = read_vm(oned, vm_id)
    if not vm.flag(RELAUNCH) or number_of(vm.element, "RESCHED") == 1:
        return True
    datastore_id = number_of(vm.last, "DS_ID")
    if vm.state != ACTIVE or not 0 <= datastore_id < 1 << 31:
        log(f"virtual machine {vm_id} stays: it did not run")
        return True
    if number_of(vm.last, "HID") != host_id:
        return True
    obstacle = _disk_obstacle(oned, vm, datastore_id)
    if obstacle:
        log(f"virtual machine {vm_id} stays: {obstacle}", syslog.LOG_WARNING)
        return True
    if vm.lcm != UNKNOWN:
        return False
    if not runs_elsewhere(oned, vm):
        oned.call("one.vm.action", "resched", vm_id)
        log(f"virtual machine {vm_id} is rescheduled")
    return True


def relaunch(oned: Client, vm_ids: "list[int]", host_id: int, timeout_s: int) -> bool:
    """Reschedule the VMs that have B2CT_RELAUNCH; return whether that worked for all.

    Each must first turn UNKNOWN in oned. Raise an error if one has not done so within
    ``timeout_s``.
    """
    waiting = set(vm_ids)
    all_succeeded = True
    for remaining_s in range(timeout_s, -1, -5):
        for vm_id in sorted(waiting):
            try:
                if not reschedule(oned, vm_id, host_id):
                    continue
            except (RefusedError, BadAnswerError) as error:
                log(f"virtual machine {vm_id} stays: {error.reason}", syslog.LOG_ERR)
                all_succeeded = False
            waiting.discard(vm_id)
        if not waiting:
            return all_succeeded
        time.sleep(min(remaining_s, 5))
    listed = ", ".join(map(str, sorted(waiting)))
    raise OneError(f"oned still considers these virtual machines as running: {listed}")


def active_vm_starts(oned: Client, vm_ids: "list[int]") -> "dict[int, int]":
    """Return the start time of each of these VMs that is active; 0 if it cannot be read."""
    starts = {}
    for vm_id in vm_ids:
        try:
            vm = read_vm(oned, vm_id)
        except (RefusedError, BadAnswerError):  # relaunch reports it
            starts[vm_id] = 0
            continue
        if vm.state == ACTIVE:
            starts[vm_id] = vm_started_at(vm)
    return starts


def ensure_vms_stopped(oned: Client, host_id: int, may_fence: bool) -> "list[int] | None":
    """Return the IDs of a failed host's VMs that are certainly off, fencing it if needed.

    A host that answers over SSH is not fenced: only the VMs that its reboot has stopped are
    returned. Any other host must have been fenced since its last VM started. Return None if that
    needs fencing now, but ``may_fence`` is false.
    """
    host = oned.info("one.host.info", host_id, False)
    name = text_of(host, "NAME")
    if text_of(host, "STATE") not in HOST_ERROR:
        log(f"{name} has recovered; nothing was changed")
        return []
    vm_ids = [int(entry.text or "") for entry in host.findall("VMS/ID")]
    starts = active_vm_starts(oned, vm_ids)
    if not starts:
        return []
    survey_result = survey_host(name)
    if survey_result:
        log(f"{name} answers over SSH, so it is not fenced")
        is_booting = time.time() - survey_result.booted < BOOT_GRACE_S
        stopped_ids = [
            vm_id
            for vm_id in starts.keys() - survey_result.guests
            if starts[vm_id] < survey_result.booted
        ]
        return [] if is_booting else stopped_ids
    if fenced_at(host) <= max(starts.values()):
        # Check in each cycle, so that after a general outage the last host to return still gets its
        # full time.
        refuse_if_isolated(oned, name)
        if not may_fence:
            return None
        fence(name)
        oned.call("one.host.update", host_id, f'{FENCED_AT}="{int(time.time())}"', MERGE)
        log(f"{name} was fenced; it had {len(vm_ids)} virtual machines")
    return vm_ids


def handle_failed_host(
    oned: Client, host_id: int, options: argparse.Namespace, timeout_s: int
) -> bool:
    """Make sure that a failed host's VMs are off, and relaunch those with B2CT_RELAUNCH.

    The host gets ``options.cycles`` minutes to recover before it is fenced. Return whether all of
    those VMs could be rescheduled.

    :param timeout_s: how long to wait for VMs that oned does not yet show as UNKNOWN.
    """
    cycles = options.cycles
    while True:
        with exclusive_lock():
            stopped = ensure_vms_stopped(oned, host_id, cycles <= 0)
            if stopped is not None:
                return options.no_relaunch or relaunch(oned, stopped, host_id, timeout_s)
        time.sleep(CYCLE_S)
        cycles -= 1


def parse_arguments(arguments: "list[str]") -> argparse.Namespace:
    """Read the hook's arguments."""
    parser = argparse.ArgumentParser(prog="host_failure")
    parser.add_argument("host")
    parser.add_argument("--cycles", type=int, default=2)
    parser.add_argument("--no-relaunch", action="store_true")
    return parser.parse_args(arguments)


def main() -> int:
    """Run the hook, and return the exit code."""
    options = parse_arguments([*sys.argv[1:], *sys.stdin.read().split()])
    syslog.openlog("b2ct-host-failure", syslog.LOG_PID, syslog.LOG_DAEMON)
    try:
        host = read_xml(base64.b64decode(options.host).decode("utf-8", "replace"))
        host_id = int(text_of(host, "ID"))
        return 0 if handle_failed_host(Client(), host_id, options, UNKNOWN_TIMEOUT_S) else 1
    except (OneError, OSError, ValueError) as error:
        log(f"host failure hook: {getattr(error, 'reason', error)}", syslog.LOG_ERR)
        return 1
