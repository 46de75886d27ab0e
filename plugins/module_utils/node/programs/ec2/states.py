"""Maps the VM states of oned (include/VirtualMachine.h) to EC2's instance states."""

from ... import vms as vm
from ...vms import Vm

CODES = {
    "pending": 0, "running": 16, "shutting-down": 32, "terminated": 48, "stopping": 64,
    "stopped": 80,
}  # fmt: skip
SHUTDOWN_POWEROFF = 18
_STOPPED = (vm.STOPPED, vm.SUSPENDED, vm.POWEROFF, vm.UNDEPLOYED)
#: Values of ``LCM_STATE``. In any other, except failures and termination, the guest is running.
_STARTING = frozenset((0, 1, 2, 9, 15, 19, 20, 21, 22, 31, 32, 60))
_STOPPING = frozenset((5, 6, 10, SHUTDOWN_POWEROFF, 29, 30))
#: Oned is changing the disks or NICs of a VM that is off, or migrating it.
_BUSY_WHILE_OFF = frozenset(
    (27, 28, 33, 34, 43, 45, 51, 52, 53, 54, 56, 63, 64, 65, 67, 68, 70, 71)
)


def has_failed(instance: Vm) -> bool:
    """Return whether a VM is in a failure state, from which an admin must recover it."""
    return instance.lcm in vm.FAILURES or instance.state == vm.CLONING_FAILURE


def is_busy(instance: Vm) -> bool:
    """Return whether a VM is in a transient state, in which oned refuses actions."""
    is_settled = instance.lcm in (vm.RUNNING, vm.UNKNOWN) or has_failed(instance)
    return instance.state == vm.ACTIVE and not is_settled


def state_of(instance: Vm) -> str:
    """Return a VM's EC2 state name.

    EC2 has no failure state, so a failed VM is shown as stopped, for the client to terminate. An
    ephemeral VM that has powered off counts as shutting down, because it is to be terminated.
    """
    if instance.state == vm.DONE:
        return "terminated"
    if instance.lcm in vm.ENDING or (instance.state == vm.POWEROFF and instance.flag(vm.EPHEMERAL)):
        return "shutting-down"
    if instance.state in _STOPPED or instance.lcm in _BUSY_WHILE_OFF or has_failed(instance):
        return "stopped"
    if instance.lcm in _STARTING:
        return "pending"
    return "stopping" if instance.lcm in _STOPPING else "running"
