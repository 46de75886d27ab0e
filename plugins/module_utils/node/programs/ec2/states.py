"""EC2's state for each state of oned (include/VirtualMachine.h)."""

from ... import vms as vm
from ...vms import Machine

CODES = {
    "pending": 0, "running": 16, "shutting-down": 32, "terminated": 48, "stopping": 64,
    "stopped": 80,
}  # fmt: skip
CLONING_FAILURE = 11
SHUTDOWN_POWEROFF = 18
_STOPPED = (vm.STOPPED, vm.SUSPENDED, vm.POWEROFF, vm.UNDEPLOYED)
#: Values of ``LCM_STATE``; in any other that is no failure or end, the guest runs.
_STARTING = frozenset((0, 1, 2, 9, 15, 19, 20, 21, 22, 31, 32, 60))
_STOPPING = frozenset((5, 6, 10, SHUTDOWN_POWEROFF, 29, 30))
#: Oned works on the disks or NICs of a machine that is off, or moves it.
_BUSY_WHILE_OFF = frozenset(
    (27, 28, 33, 34, 43, 45, 51, 52, 53, 54, 56, 63, 64, 65, 67, 68, 70, 71)
)


def has_failed(machine: Machine) -> bool:
    """Return whether a machine waits for an admin."""
    return machine.lcm in vm.FAILURES or machine.state == CLONING_FAILURE


def is_busy(machine: Machine) -> bool:
    """Return whether oned refuses actions only until it has finished something."""
    is_settled = machine.lcm in (vm.RUNNING, vm.UNKNOWN) or has_failed(machine)
    return machine.state == vm.ACTIVE and not is_settled


def state_of(machine: Machine) -> str:
    """Return the state in EC2, which has none for a failure: the client should remove that one."""
    if machine.state == vm.DONE:
        return "terminated"
    if machine.lcm in vm.ENDING or (machine.state == vm.POWEROFF and machine.flag(vm.EPHEMERAL)):
        return "shutting-down"
    if machine.state in _STOPPED or machine.lcm in _BUSY_WHILE_OFF or has_failed(machine):
        return "stopped"
    if machine.lcm in _STARTING:
        return "pending"
    return "stopping" if machine.lcm in _STOPPING else "running"
