"""Release workers to the scheduler a few at a time, and preempt opportunistic ones.

The workers are the VMs of the named users. Those beyond a limit wait on hold, and so do
opportunistic ones for which no host has capacity. VMs that an admin has locked are skipped.
"""

import argparse
import time

from ...client import Client, OneError
from ...user_text import number_of, text_of
from ...vms import HOLD, MAX_PENDING, PENDING, Vm
from .backfill import Backfill
from .cloud import DispatcherClient

#: Seconds between rounds: after a round that held or released workers, and otherwise.
BUSY_PAUSE_S = 1
IDLE_PAUSE_S = 5
#: The lifetime of a worker, and that of its jobs' credentials, count from its creation.
MAX_HOLD_S = 6 * 3600


def dispatch(cloud: DispatcherClient, users: "list[str]", backfill: Backfill) -> bool:
    """Hold and release worker VMs to keep within the limits; return whether any changed.

    Each of ``users`` owns one kind of workers, and may have an equal share of ``MAX_PENDING``
    pending. ``backfill`` limits the opportunistic users further, to the free capacity.
    """
    pending = [vm for vm in cloud.list_vms(state=PENDING) if not vm.locked]
    held = [vm for vm in cloud.list_vms(state=HOLD) if not vm.locked]
    # Pending workers come first in each queue, so they stay pending if the limit allows.
    queues = {
        user: _owned_by(user, pending) + _releasable(cloud, _owned_by(user, held)) for user in users
    }
    # Each kind gets its own share, so that workers that fit nowhere do not keep others on hold.
    share = max(MAX_PENDING // len(users), 1)
    allowed = {user: queue[:share] for user, queue in queues.items()}
    allowed.update(backfill.adjust(pending, allowed, time.monotonic()))
    allowed_ids = {vm.vm_id for vms in allowed.values() for vm in vms}
    to_toggle = [
        vm
        for queue in queues.values()
        for vm in queue
        if (vm.state == PENDING) != (vm.vm_id in allowed_ids)
    ]
    for vm in sorted(to_toggle, key=lambda vm: vm.state):
        cloud.act("hold" if vm.state == PENDING else "release", vm)
    return bool(to_toggle)


def _owned_by(user: str, vms: "list[Vm]") -> "list[Vm]":
    return [vm for vm in vms if vm.owner_name == user]


def _releasable(cloud: DispatcherClient, held: "list[Vm]") -> "list[Vm]":
    """Return a user's held VMs that may be released; terminate those held for too long."""
    # A ban also puts a user's VMs on hold; they must stay there.
    if not held or text_of(cloud.oned.info("one.user.info", held[0].owner), "ENABLED") != "1":
        return []
    releasable = []
    for vm in held:
        if time.time() - number_of(vm.element, "STIME") < MAX_HOLD_S:
            releasable.append(vm)
        elif cloud.act("terminate", vm):
            print(f"{vm} has waited too long, and is removed")
    return releasable


def main() -> int:
    """Release and preempt workers in rounds, until the service is stopped."""
    parser = argparse.ArgumentParser(description=__doc__, allow_abbrev=False)
    parser.add_argument("users", nargs="+", metavar="USER")
    parser.add_argument("--opportunistic", action="append", default=[], metavar="USER")
    options = parser.parse_args()
    cloud = DispatcherClient()
    backfill = Backfill(cloud, options.opportunistic)
    while True:
        try:
            cloud.oned = Client()  # oneadmin's password may have changed
            is_busy = dispatch(cloud, options.users, backfill)
        except OneError as error:
            cloud.warn(f"no workers are dispatched: {error.reason}")
            is_busy = False
        time.sleep(BUSY_PAUSE_S if is_busy else IDLE_PAUSE_S)
