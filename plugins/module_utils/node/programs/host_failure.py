"""OpenNebula hook for a host in ERROR: ensure that its VMs are off, and relaunch marked ones.

Usage (oned passes the arguments on the command line or on standard input):
    host_failure HOST_AS_BASE64 [--cycles N] [--no-relaunch]

If Pacemaker has already fenced the host, the hook leaves its power alone. Otherwise it waits N
minutes, and fences the host with b2ct-fence unless it has recovered or answers over SSH. Then it
reschedules the VMs that have B2CT_RELAUNCH = "YES" in their template and all their disks on shared
storage, unless another host reports that it runs them. The program host_recovery repeats all this
from a timer, so it is safe to interrupt.

If the front-end loses its own network, all hosts seem to fail. So the hook fences no host if more
than a quarter of the hosts (and more than one) have failed, or if no other machine answers.
"""

import argparse
import base64
import contextlib
import fcntl
import json
import os
import re
import socket
import subprocess
import sys
import syslog
import time
from collections.abc import Iterator

from ..client import BadAnswerError, Client, OneError, RefusedError
from ..outages import FENCED_AT, fenced_at, started, survey
from ..storage_drivers import disks_left_behind
from ..user_text import number_of, printable, read_xml, text_of
from ..vms import ACTIVE, RELAUNCH, UNKNOWN, Machine, read_machine

FENCE = ["sudo", "-n", "/usr/local/sbin/b2ct-fence"]
#: States of a host in ERROR, monitored or not.
HOST_ERROR = {"3", "5"}
#: States set by the admin: disabled (monitored or not) and offline.
HOST_ASIDE = {"4", "7", "8"}
CYCLE_S = 60
#: Seconds until oned must have noticed that the virtual machines of a failed host are gone.
UNKNOWN_S = 300
#: Seconds after its boot in which a host may still be starting its cluster, storage and probes.
BOOT_S = 600
#: Only root and oneadmin can open this folder, so nobody else can hold the lock.
LOCK = "/var/lib/one/remotes/hooks/b2ct"
_MERGE = 1


def log(message: str, priority: int = syslog.LOG_NOTICE) -> None:
    """Write a message to oned's log and to the journal."""
    print(printable(message))
    syslog.syslog(priority, printable(message))


def run(*argv: str) -> "subprocess.CompletedProcess[str]":
    """Run a program; the arguments capture_output and text are newer than Python 3.6."""
    pipe = subprocess.PIPE
    return subprocess.run(argv, stdout=pipe, stderr=pipe, universal_newlines=True, check=False)


@contextlib.contextmanager
def exclusively() -> "Iterator[None]":
    """Wait until no other hook or timer run is acting on a host."""
    descriptor = os.open(LOCK, os.O_RDONLY)
    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
        yield
    finally:
        os.close(descriptor)


def answering(names: "list[str]") -> "set[str]":
    """Return the machines that answer a ping; all are pinged in parallel."""
    quiet = subprocess.DEVNULL
    pings = {
        name: subprocess.Popen(["ping", "-c3", "-W3", name], stdout=quiet, stderr=quiet)
        for name in names
    }
    return {name for name, ping in pings.items() if ping.wait() == 0}


def routers(name: str) -> "list[str]":
    """Return the routers of the network over which this machine reaches a host."""
    try:
        # IPv4 first, if the host has both.
        address = min(socket.getaddrinfo(name, None))[4][0]
        (route,) = json.loads(run("ip", "-j", "route", "get", str(address)).stdout)
        family = ["-6"] if ":" in str(address) else []
        shown = run("ip", "-j", *family, "route", "show", "default", "dev", route["dev"])
        defaults = json.loads(shown.stdout)
    except (OSError, ValueError):  # the name or the network is unknown
        return []
    gateways = [one["gateway"] for one in (route, *defaults) if "gateway" in one]
    scoped = (f"{one}%{route['dev']}" if one.startswith("fe80:") else one for one in gateways)
    return list(dict.fromkeys(scoped))


def refuse_if_isolated(oned: Client, name: str) -> None:
    """Raise an error if this machine's own network may be the cause of the failure."""
    hosts = {
        text_of(host, "NAME"): text_of(host, "STATE")
        for host in oned.info("one.hostpool.info").findall("HOST")
        if text_of(host, "STATE") not in HOST_ASIDE
    }
    here = socket.gethostname().partition(".")[0]
    others = [one for one in hosts if one.partition(".")[0] != here]
    up = answering(others)
    lost = [one for one in hosts if hosts[one] in HOST_ERROR or (one in others and one not in up)]
    if len(lost) > max(1, len(hosts) // 4):
        sign = f"{len(lost)} of {len(hosts)} hosts have failed ({', '.join(sorted(lost)[:9])})"
    elif not up and not answering(routers(name)):
        sign = "neither another host nor the router answers"
    else:
        return
    raise OneError(
        f"{name} was not fenced: {sign}, so this node's own network may be the cause; see"
        ' "Hypervisor failures" in docs/core/set-up-high-availability.md'
    )


def fence(name: str) -> None:
    """Fence the host, or raise an error."""
    if not re.fullmatch(r"[A-Za-z0-9][A-Za-z0-9.-]*", name):
        raise OneError(f"{name!r} is not the name of a host")
    done = run(*FENCE, name.partition(".")[0], "off")
    if done.returncode != 0:
        raise OneError(f"{name} could not be fenced: {done.stderr.strip()[-300:]}")


def runs_elsewhere(oned: Client, machine: Machine) -> bool:
    """Return whether another host reports a VM, as it can after a failed live migration."""
    for host in oned.info("one.hostpool.info").findall("HOST"):
        is_there = str(machine.number) in text_of(host, "TEMPLATE/ZOMBIES").split(", ")
        if is_there and text_of(host, "ID") != text_of(machine.last, "HID"):
            name = text_of(host, "NAME")
            log(f"virtual machine {machine.number} stays: {name} runs it", syslog.LOG_ERR)
            return True
    return False


def _disk_obstacle(oned: Client, machine: Machine, store: int) -> str:
    shared = text_of(oned.info("one.datastore.info", store, False), "TEMPLATE/SHARED")
    if shared.upper() != "YES":
        return "its disks are on its host"
    local_disks = disks_left_behind(machine)
    return f"its disk {local_disks[0]} is on its host" if local_disks else ""


def reschedule(oned: Client, number: int, host_id: int) -> bool:
    """Reschedule a VM if it is marked. Return False while oned thinks that it runs."""
    machine = read_machine(oned, number)
    if not machine.flag(RELAUNCH) or number_of(machine.element, "RESCHED") == 1:
        return True
    store = number_of(machine.last, "DS_ID")
    if machine.state != ACTIVE or not 0 <= store < 1 << 31:
        log(f"virtual machine {number} stays: it did not run")
        return True
    if number_of(machine.last, "HID") != host_id:
        return True
    obstacle = _disk_obstacle(oned, machine, store)
    if obstacle:
        log(f"virtual machine {number} stays: {obstacle}", syslog.LOG_WARNING)
        return True
    if machine.lcm != UNKNOWN:
        return False
    if not runs_elsewhere(oned, machine):
        oned.call("one.vm.action", "resched", number)
        log(f"virtual machine {number} is rescheduled")
    return True


def relaunch(oned: Client, numbers: "list[int]", host_id: int, patience_s: int) -> bool:
    """Reschedule the marked VMs, and return whether that has worked for all."""
    waiting = set(numbers)
    complete = True
    for remaining_s in range(patience_s, -1, -5):
        for number in sorted(waiting):
            try:
                if not reschedule(oned, number, host_id):
                    continue
            except (RefusedError, BadAnswerError) as error:
                log(f"virtual machine {number} stays: {error.reason}", syslog.LOG_ERR)
                complete = False
            waiting.discard(number)
        if not waiting:
            return complete
        time.sleep(min(remaining_s, 5))
    listed = ", ".join(map(str, sorted(waiting)))
    raise OneError(f"oned still considers these virtual machines as running: {listed}")


def active_machines(oned: Client, numbers: "list[int]") -> "dict[int, int]":
    """Return the start time of each of these VMs that is active; 0 if it cannot be read."""
    starts = {}
    for number in numbers:
        try:
            machine = read_machine(oned, number)
        except (RefusedError, BadAnswerError):  # relaunch reports it
            starts[number] = 0
            continue
        if machine.state == ACTIVE:
            starts[number] = started(machine)
    return starts


def stopped_machines(oned: Client, host_id: int, may_fence: bool) -> "list[int] | None":
    """Return the VMs of a failed host that certainly do not run.

    Return None if that cannot be known without fencing, and ``may_fence`` is false.
    """
    host = oned.info("one.host.info", host_id, False)
    name = text_of(host, "NAME")
    if text_of(host, "STATE") not in HOST_ERROR:
        log(f"{name} has recovered; nothing was changed")
        return []
    numbers = [int(entry.text or "") for entry in host.findall("VMS/ID")]
    starts = active_machines(oned, numbers)
    if not starts:
        return []
    alive = survey(name)
    if alive:
        log(f"{name} answers over SSH, so it is not fenced")
        is_booting = time.time() - alive.booted < BOOT_S
        gone = [number for number in starts.keys() - alive.guests if starts[number] < alive.booted]
        return [] if is_booting else gone
    if fenced_at(host) <= max(starts.values()):
        # In each cycle: after a general outage, the last host to return still gets its full time.
        refuse_if_isolated(oned, name)
        if not may_fence:
            return None
        fence(name)
        oned.call("one.host.update", host_id, f'{FENCED_AT}="{int(time.time())}"', _MERGE)
        log(f"{name} was fenced; it had {len(numbers)} virtual machines")
    return numbers


def handle(oned: Client, host_id: int, options: argparse.Namespace, patience_s: int) -> bool:
    """Deal with a failed host, and return whether all its marked VMs were rescheduled.

    :param patience_s: how long to wait for VMs that oned does not yet show as UNKNOWN.
    """
    cycles = options.cycles
    while True:
        with exclusively():
            stopped = stopped_machines(oned, host_id, cycles <= 0)
            if stopped is not None:
                return options.no_relaunch or relaunch(oned, stopped, host_id, patience_s)
        time.sleep(CYCLE_S)
        cycles -= 1


def parse(arguments: "list[str]") -> argparse.Namespace:
    """Read the hook's arguments."""
    parser = argparse.ArgumentParser(prog="host_failure")
    parser.add_argument("host")
    parser.add_argument("--cycles", type=int, default=2)
    parser.add_argument("--no-relaunch", action="store_true")
    return parser.parse_args(arguments)


def main() -> int:
    """Run the hook, and return the exit code."""
    options = parse([*sys.argv[1:], *sys.stdin.read().split()])
    syslog.openlog("b2ct-host-failure", syslog.LOG_PID, syslog.LOG_DAEMON)
    try:
        host = read_xml(base64.b64decode(options.host).decode("utf-8", "replace"))
        return 0 if handle(Client(), int(text_of(host, "ID")), options, UNKNOWN_S) else 1
    except (OneError, OSError, ValueError) as error:
        log(f"host failure hook: {getattr(error, 'reason', error)}", syslog.LOG_ERR)
        return 1
