"""Evidence that a host's VMs have stopped. That the host is unreachable proves nothing."""

import calendar
import json
import re
import time
from pathlib import Path
from typing import NamedTuple
from xml.etree.ElementTree import Element

from .hypervisors import HostError, run_on
from .user_text import UnreadableError, number_of, read_xml, text_of
from .vms import Vm

SETTINGS = "/etc/b2ct/host-failure.json"
#: Host attribute: when the front-end last fenced the host. It is in oned's database, so it survives
#: a failover.
FENCED_AT = "B2CT_FENCED_AT"
#: This command must match the sudo rule of the role opennebula_node.
_FENCE_HISTORY_COMMAND = "date +%s; sudo -n /usr/sbin/stonith_admin --history '*' --output-as=xml"
#: The process list also works while libvirt is down. The brackets keep grep from finding itself.
_SURVEY_COMMAND = (
    "cat /proc/uptime; processes=$(ps -eww -o args=) || echo incomplete;"
    " printf '%s\\n' \"$processes\" | grep -o 'guest=[o]ne-[0-9]*' || :"
)
_COMPLETION_TIME = re.compile(
    r"(\d{4}-\d\d-\d\d \d\d:\d\d:\d\d)(?:\.\d+)? ?(?:Z|([+-])(\d\d):(\d\d))"
)


class HostSurvey(NamedTuple):
    """What a host reports over SSH.

    ``booted`` is its boot time by this node's clock, and ``guests`` are the IDs of its running VMs.
    Unless ``is_complete``, its process list has failed, and more VMs may run.
    """

    booted: float
    guests: "frozenset[int]"
    is_complete: bool = True


def listed_hosts(key: str) -> "list[str]":
    """Return a list of host names from /etc/b2ct/host-failure.json.

    ``key`` is ``fenced``, ``cluster`` or ``lvm``.
    """
    try:
        return list(json.loads(Path(SETTINGS).read_text(encoding="utf-8"))[key])
    except FileNotFoundError:  # a deployment has updated the program, but not reached this role
        return []


def vm_started_at(vm: Vm) -> int:
    """Return when a VM arrived on its host or last booted there, whichever is later."""
    return max(number_of(vm.last, "STIME"), number_of(vm.last, "RSTIME"), 0)


def survey_host(host_name: str) -> "HostSurvey | None":
    """Query a host's boot time and running VMs over SSH; None if it is unreachable."""
    asked_at = time.time()
    try:
        output = run_on(host_name, _SURVEY_COMMAND, "")
        uptime = float(output.partition(" ")[0])
    except (HostError, ValueError):
        return None
    guests = frozenset(map(int, re.findall(r"guest=one-(\d+)", output)))
    return HostSurvey(asked_at - uptime, guests, "incomplete" not in output)


def last_fencing(history: str, node_name: str) -> int:
    """Return when Pacemaker's history says that a node was last fenced; 0 if it never was."""
    times = [0]
    for event in read_xml(history).iter("fence_event"):
        completed = _COMPLETION_TIME.fullmatch(event.get("completed", ""))
        is_off = event.get("status") == "success" and event.get("action") in ("off", "reboot")
        if completed and is_off and event.get("target") == node_name:
            local_time, sign, hours, minutes = completed.groups()
            offset = int(sign + hours) * 3600 + int(sign + minutes) * 60 if sign else 0
            times.append(calendar.timegm(time.strptime(local_time, "%Y-%m-%d %H:%M:%S")) - offset)
    return max(times)


def fenced_by_cluster(host_name: str) -> float:
    """Return when Pacemaker last fenced a host, by this node's clock; 0 if that is unknown.

    The other cluster members are asked over SSH. Each also prints its current time, so that a
    difference between the clocks cancels out.
    """
    members = listed_hosts("cluster")
    if host_name not in members:
        return 0
    for member in members:
        if member == host_name:
            continue
        asked_at = time.time()
        try:
            member_now, _, history = run_on(member, _FENCE_HISTORY_COMMAND, "").partition("\n")
            fence_time = last_fencing(history, host_name)
            # Members share their history, so one answer is enough.
            return asked_at - (int(member_now) - fence_time) if fence_time else 0
        except (HostError, UnreadableError, ValueError):
            continue
    return 0


def fenced_at(host: Element) -> float:
    """Return when a host was fenced in its current outage, by Pacemaker or b2ct; else 0.

    A recorded time that lies in the future is ignored.
    """
    fenced_by_b2ct = number_of(host, f"TEMPLATE/{FENCED_AT}", 0)
    latest = max(
        fenced_by_b2ct if fenced_by_b2ct <= time.time() else 0,
        fenced_by_cluster(text_of(host, "NAME")),
    )
    # A host that has reported since then may run VMs again.
    return latest if latest > number_of(host, "MONITORING/TIMESTAMP", 0) else 0
