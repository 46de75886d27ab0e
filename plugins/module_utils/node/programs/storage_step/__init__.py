"""Run one script of OpenNebula's storage drivers safely.

    storage_step SCRIPT ARGUMENT...

The drivers start their scripts through this program (route_steps.rb). It refuses steps that would
lose data, lets an interrupted step be repeated, and gives each step a host that has the storage.
"""

import sys
from collections.abc import Callable

from ...client import OneError
from ...disk_headers import DamagedError
from ...storage_drivers import LVM_DRIVERS, SHARED_FS_DRIVERS
from . import (
    bridges,
    ceph,
    deleting,
    formats,
    imports,
    intake,
    lvm,
    market,
    migration,
    saving,
    shared_files,
    snapshots,
    volumes,
)
from .hosts import StepError
from .step import Step

#: The handler of each transfer driver script. route_steps.rb selects the drivers that use it.
_TRANSFER_ACTIONS = {
    "premigrate": migration.migrate_live,
    "failmigrate": migration.migrate_live,
    "mv": migration.migrate_cold,
    "clone": volumes.create,
    "ln": volumes.create,
    "mkimage": volumes.create,
    "mkswap": volumes.create,
    "resize": volumes.resize,
    "delete": deleting.delete,
    "mvds": saving.save_persistent_disk,
    "cpds": saving.save_as,
    "snap_revert": snapshots.revert_file,
}
_CEPH_ACTIONS = {
    "clone": ceph.clone,
    "ln": ceph.clone,
    "mkimage": ceph.create_volatile,
    "mkswap": ceph.create_volatile,
    "resize": ceph.resize,
    "snap_revert": ceph.revert,
}
_IMAGE_ACTIONS = {"stat": intake.stat, "cp": intake.copy}


def _needs_only_formats(step: Step) -> bool:
    """Return whether a script is routed here only because it would guess a disk's format."""
    if step.action not in ("clone", "ln", "resize"):
        return step.action.startswith(("prebackup", "restore"))
    is_shared_clone = step.driver in SHARED_FS_DRIVERS and step.action == "clone"
    return step.driver not in (*LVM_DRIVERS, "ceph") and not is_shared_clone


def _handler_for(step: Step) -> "Callable[[Step], int]":
    """Return the function that handles this driver's action on a VM's disk or folder."""
    if step.driver == "ceph" and step.action in _CEPH_ACTIONS:
        return _CEPH_ACTIONS[step.action]
    if step.driver == "fs_lvm_ssh" and step.action.startswith("snap_"):
        return snapshots.change_thin_volume
    if step.driver in SHARED_FS_DRIVERS and step.action == "clone":
        return shared_files.clone
    return _TRANSFER_ACTIONS[step.action]


def _dispatch(step: Step) -> int:
    """Pass a call of a storage driver's script to its handler, and return the exit code.

    The ``http`` driver is the marketplace's. A step that belongs to a VM holds that VM's lock, and
    first cleans up after any earlier step that was killed.
    """
    if step.driver == "http":
        return market.run(step)
    if step.is_datastore_action and step.action in _IMAGE_ACTIONS:
        return _IMAGE_ACTIONS[step.action](step)
    if (step.driver, step.action) == ("ceph", "mkfs"):
        return imports.run_with_staging(step, bridges.read_action(sys.stdin.buffer.read()))
    if step.is_datastore_action or step.action == "monitor":
        return bridges.run_on_live_bridge(step)
    if formats.may_guess(step):
        formats.record_on_host(step)
    if _needs_only_formats(step):
        return step.run()
    # ``delete`` waits for the lock: oned does not retry the deletion after a cancelled step.
    with step.notes.locked(wait=step.action == "delete"):
        lvm.clean_up_after_earlier_step(step.notes)
        step.notes.run_due_cleanup()
        return _handler_for(step)(step)


def main() -> int:
    """Run one script of OpenNebula's storage drivers, and return its exit code."""
    try:
        return _dispatch(Step(sys.argv[1], sys.argv[2:]))
    except (StepError, DamagedError, OneError, OSError) as error:
        # oned shows a line without a prefix such as ERROR: as the error of the VM or image.
        print(f"b2ct: {error}", file=sys.stderr)
        return 1
