"""The facts about a VM that the idle policy needs."""

import contextlib
import re
import time

from ... import vms
from ...storage_drivers import disks_left_behind
from ...user_text import text_of
from .notes import NOTE, WOKEN_STEPS, NoteStore

#: The policy's state names by ``STATE`` and ``LCM_STATE``.
STATE_NAMES = {
    (vms.PENDING, 0): "pending",
    (vms.ACTIVE, vms.RUNNING): "running",
    (vms.POWEROFF, 0): "off",
    (vms.UNDEPLOYED, 0): "undeployed",
}
OFF_STATES = ("off", "undeployed")


class IdleVm:
    """The attributes of a VM that the idle policy needs.

    The VM's XML is not kept, because it can be huge. ``note`` records the idle program's last step
    for the VM.
    """

    def __init__(self, vm: vms.Vm, notebook: NoteStore, now: int) -> None:
        self.vm_id = vm.vm_id
        self.name = vm.name
        self.label = str(vm)
        self.owner = vm.owner
        self.owner_name = vm.owner_name
        self.locked = vm.locked
        self.state_code = vm.state
        self.lcm = vm.lcm
        self.state = STATE_NAMES.get((vm.state, vm.lcm), "")
        self.records = vm.records
        self.last = vm.last
        self.cpu = vm.cpu
        self.memory = vm.memory
        self.size = _max_file_bytes(vm)
        self.has_local_disks = bool(disks_left_behind(vm))
        self.exemption = _exemption_reason(vm, now)
        self.note_location = notebook.location(vm)
        self.note = notebook.latest(vm)

    def __str__(self) -> str:
        return self.label

    @property
    def is_woken(self) -> bool:
        """Whether the VM's note says that b2ct woke it and must shut it down again."""
        return self.note.step in WOKEN_STEPS

    @property
    def holds_wake_slot(self) -> bool:
        """Whether the VM counts towards the limit on VMs that are woken at the same time.

        That needs a signed note (one with a serial), which proves that b2ct woke it.
        """
        return self.is_woken and self.note.serial > 0


def _exemption_reason(vm: vms.Vm, now: int) -> str:
    """Return why a VM is exempt from the idle policy, or ``""``.

    B2CT_EXEMPT may be a last day, as YYYY-MM-DD. Any other value but NO exempts the VM, even an
    unreadable one.
    """
    value = vm.attribute("B2CT_EXEMPT")
    with contextlib.suppress(ValueError):
        if value and time.strptime(value, "%Y-%m-%d")[:3] < time.localtime(now)[:3]:
            value = ""
    reasons = {
        "it has B2CT_EXEMPT": value.upper() not in ("", "NO"),
        "it has B2CT_RELAUNCH": vm.flag(vms.RELAUNCH),
        "a newer b2ct has written its note": re.match(r"[2-9] ", vm.attribute(NOTE)),
        "it is a worker": vm.flag(vms.EPHEMERAL),
        "it is part of a service": vm.attribute("SERVICE_ID"),
        "it is a virtual router": text_of(vm.element, "TEMPLATE/VROUTER_ID"),
    }
    return next((reason for reason, applies in reasons.items() if applies), "")


def _max_file_bytes(vm: vms.Vm) -> int:
    """Return an upper bound for the size of a VM's files, in bytes.

    oned does not know a system snapshot's size, so each counts as all disks plus the memory.
    """
    keys = ("SIZE", "DISK_SNAPSHOT_TOTAL_SIZE")
    disk_mib = sum(vms.size_of(disk, key) for disk in vm.files for key in keys)
    snapshot_count = len(vm.element.findall("TEMPLATE/SNAPSHOT"))
    return (disk_mib + (disk_mib + vm.memory) * snapshot_count) << 20
