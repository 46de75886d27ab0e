"""A machine, as far as it matters for being idle."""

import contextlib
import re
import time

from ... import vms
from ...storage_drivers import disks_left_behind
from ...user_text import text_of
from .notes import NOTE, WOKEN, Notebook

#: By ``STATE`` and ``LCM_STATE``.
STATES = {
    (vms.PENDING, 0): "pending",
    (vms.ACTIVE, vms.RUNNING): "running",
    (vms.POWEROFF, 0): "off",
    (vms.UNDEPLOYED, 0): "undeployed",
}
OFF = ("off", "undeployed")


class Machine:
    """The values that decide on a machine. Its description is not kept: it can have any size."""

    def __init__(self, read: vms.Machine, notebook: Notebook, now: int) -> None:
        self.number = read.number
        self.name = read.name
        self.label = str(read)
        self.owner = read.owner
        self.owner_name = read.owner_name
        self.locked = read.locked
        self.code = read.state
        self.lcm = read.lcm
        self.state = STATES.get((read.state, read.lcm), "")
        self.records = read.records
        self.last = read.last
        self.cpu = read.cpu
        self.memory = read.memory
        self.size = _size(read)
        self.has_local_disks = bool(disks_left_behind(read))
        self.exemption = _exemption(read, now)
        self.place = notebook.place(read)
        self.note = notebook.latest(read)

    def __str__(self) -> str:
        return self.label

    @property
    def is_woken(self) -> bool:
        """Whether it is to be put back."""
        return self.note.step in WOKEN

    @property
    def has_claim(self) -> bool:
        """Whether others must wait for it, because b2ct has certainly woken it."""
        return self.is_woken and self.note.serial > 0


def _exemption(machine: vms.Machine, now: int) -> str:
    """Return why it is left alone, if it is. A value that cannot be read exempts it."""
    value = machine.attribute("B2CT_EXEMPT")
    with contextlib.suppress(ValueError):
        if value and time.strptime(value, "%Y-%m-%d")[:3] < time.localtime(now)[:3]:
            value = ""
    reasons = {
        "it has B2CT_EXEMPT": value.upper() not in ("", "NO"),
        "it has B2CT_RELAUNCH": machine.flag(vms.RELAUNCH),
        "a newer b2ct has written its note": re.match(r"[2-9] ", machine.attribute(NOTE)),
        "it is a worker": machine.flag(vms.EPHEMERAL),
        "it is part of a service": machine.attribute("SERVICE_ID"),
        "it is a virtual router": text_of(machine.element, "TEMPLATE/VROUTER_ID"),
    }
    return next((reason for reason, holds in reasons.items() if holds), "")


def _size(machine: vms.Machine) -> int:
    """Return how many bytes its files can have; oned knows no size of a system snapshot."""
    keys = ("SIZE", "DISK_SNAPSHOT_TOTAL_SIZE")
    disks = sum(vms.size_of(disk, key) for disk in machine.files for key in keys)
    snapshots = len(machine.element.findall("TEMPLATE/SNAPSHOT"))
    return (disks + (disks + machine.memory) * snapshots) << 20
