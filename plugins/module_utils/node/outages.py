"""Evidence that the VMs of a host have stopped. A host that does not answer proves nothing."""

import calendar
import json
import re
import time
from pathlib import Path
from typing import NamedTuple
from xml.etree.ElementTree import Element

from .hypervisors import HostError, run_on
from .user_text import UnreadableError, number_of, read_xml, text_of
from .vms import Machine

SETTINGS = "/etc/b2ct/host-failure.json"
#: Host attribute: when the front-end last fenced it. In oned's database, it survives a failover.
FENCED_AT = "B2CT_FENCED_AT"
#: It must match the sudo rule of the role opennebula_node.
_HISTORY = "date +%s; sudo -n /usr/sbin/stonith_admin --history '*' --output-as=xml"
#: The process list also works while libvirt is down. The brackets keep grep from finding itself.
_SURVEY = "cat /proc/uptime; ps -eww -o args= | grep -o 'guest=[o]ne-[0-9]*' || :"
_COMPLETED = re.compile(r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d)(?:\.\d+)? ?(?:Z|([+-])(\d\d):(\d\d))")


class Survey(NamedTuple):
    """What a host reports over SSH: its boot time by this node's clock, and its running VMs."""

    booted: float
    guests: "frozenset[int]"


def listed_hosts(key: str) -> "list[str]":
    """Return a list from the settings: the ``fenced``, ``cluster`` or ``lvm`` hosts."""
    try:
        return list(json.loads(Path(SETTINGS).read_text(encoding="utf-8"))[key])
    except FileNotFoundError:  # a deployment has updated the program, but not reached this role
        return []


def started(machine: Machine) -> int:
    """Return when a VM came to its host or last booted there, whichever is later."""
    return max(number_of(machine.last, "STIME"), number_of(machine.last, "RSTIME"), 0)


def survey(name: str) -> "Survey | None":
    """Ask a host for its state; return None if it is unreachable."""
    asked = time.time()
    try:
        answer = run_on(name, _SURVEY, "")
        uptime = float(answer.partition(" ")[0])
    except (HostError, ValueError):
        return None
    guests = frozenset(map(int, re.findall(r"guest=one-(\d+)", answer)))
    return Survey(asked - uptime, guests)


def last_fencing(history: str, name: str) -> int:
    """Return when Pacemaker's history says that a node was last fenced; 0 if it never was."""
    times = [0]
    for event in read_xml(history).iter("fence_event"):
        completed = _COMPLETED.fullmatch(event.get("completed", ""))
        is_off = event.get("status") == "success" and event.get("action") in ("off", "reboot")
        if completed and is_off and event.get("target") == name:
            clock, sign, hours, minutes = completed.groups()
            offset = int(sign + hours) * 3600 + int(sign + minutes) * 60 if sign else 0
            times.append(calendar.timegm(time.strptime(clock, "%Y-%m-%d %H:%M:%S")) - offset)
    return max(times)


def fenced_by_cluster(name: str) -> float:
    """Return when Pacemaker last fenced a host, by this node's clock; 0 if that is unknown."""
    members = listed_hosts("cluster")
    if name not in members:
        return 0
    for member in members:
        if member == name:
            continue
        asked = time.time()
        try:
            now, _, history = run_on(member, _HISTORY, "").partition("\n")
            fenced = last_fencing(history, name)
            # Members share their history, so one answer is enough.
            return asked - (int(now) - fenced) if fenced else 0
        except (HostError, UnreadableError, ValueError):
            continue
    return 0


def fenced_at(host: Element) -> float:
    """Return when a host was fenced in its current outage, by Pacemaker or b2ct; 0 if it wasn't."""
    own = number_of(host, f"TEMPLATE/{FENCED_AT}", 0)
    latest = max(own if own <= time.time() else 0, fenced_by_cluster(text_of(host, "NAME")))
    # A host that has reported since then may run VMs again.
    return latest if latest > number_of(host, "MONITORING/TIMESTAMP", 0) else 0
