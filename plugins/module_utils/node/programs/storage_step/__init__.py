"""Run one script of OpenNebula's storage drivers safely.

    storage_step SCRIPT ARGUMENT...

The drivers start their scripts through this program (route_steps.rb). It refuses steps that would
lose data, lets an interrupted step be repeated, and gives each step a host that has the storage.
"""

import sys
from collections.abc import Callable

from ...client import OneError
from ...storage_drivers import SHARED_FOLDER
from . import (
    bridges,
    ceph,
    deleting,
    imports,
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

#: What runs each script of a transfer driver. route_steps.rb says for which drivers.
_TRANSFER_ACTIONS = {
    "premigrate": migration.live,
    "failmigrate": migration.live,
    "mv": migration.cold,
    "clone": volumes.create,
    "ln": volumes.create,
    "mkimage": volumes.create,
    "mkswap": volumes.create,
    "resize": volumes.resize,
    "delete": deleting.delete,
    "mvds": saving.release,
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
_STAGED_IMPORTS = (("ceph", "cp"), ("ceph", "mkfs"), ("lvm", "cp"))


def _vm_action(step: Step) -> "Callable[[Step], int]":
    if step.driver == "ceph" and step.action in _CEPH_ACTIONS:
        return _CEPH_ACTIONS[step.action]
    if step.driver == "fs_lvm_ssh" and step.action.startswith("snap_"):
        return snapshots.change_thin_volume
    if step.driver in SHARED_FOLDER and step.action == "clone":
        return shared_files.clone
    return _TRANSFER_ACTIONS[step.action]


def _run(step: Step) -> int:
    if step.driver == "http":
        return market.run(step)
    if (step.driver, step.action) in _STAGED_IMPORTS:
        return imports.staged(step)
    if step.is_of_datastore or step.action == "monitor":
        return bridges.run_on_live_bridge(step)
    # Oned does not repeat the deletion that follows a cancelled step.
    with step.notes.locked(wait=step.action == "delete"):
        lvm.clean_up_after_earlier_step(step.notes)
        step.notes.run_due_cleanup()
        return _vm_action(step)(step)


def main() -> int:
    """Run the program, and return the exit code."""
    try:
        return _run(Step(sys.argv[1], sys.argv[2:]))
    except (StepError, OneError, OSError) as error:
        # Oned shows a line without a prefix such as ERROR: as the error of the VM or image.
        print(f"b2ct: {error}", file=sys.stderr)
        return 1
