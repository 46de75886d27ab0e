"""Run one script of OpenNebula's storage drivers safely.

    storage_step SCRIPT ARGUMENT...

The drivers start their scripts through this program (route_steps.rb). It refuses live migrations
that would lose data, and gives a step that needs the shared storage a host that has it.
"""

import sys
from collections.abc import Callable

from ...client import OneError
from . import bridges, imports, market, migration, stored_vms, volumes
from .step import Step, StepError

#: What runs each script of a transfer driver. route_steps.rb says for which drivers.
_TRANSFER_ACTIONS = {
    "monitor": bridges.run_on_live_bridge,
    "premigrate": migration.live,
    "failmigrate": migration.live,
    "mv": migration.cold,
    "clone": volumes.clone,
    "ln": volumes.clone,
    "resize": volumes.resize,
    "delete": stored_vms.run,
    "mvds": stored_vms.run,
    "cpds": stored_vms.run,
}
_CEPH_ACTIONS = {
    "cp": imports.staged,
    "mkfs": imports.staged,
    "delete": stored_vms.delete_from_ceph,
}


def _runner(step: Step) -> "Callable[[Step], int]":
    if step.driver == "http":
        return market.run
    if step.driver == "ceph" and step.action in _CEPH_ACTIONS:
        return _CEPH_ACTIONS[step.action]
    if (step.driver, step.action) == ("lvm", "cp"):
        return imports.staged
    return bridges.run_on_live_bridge if step.is_of_datastore else _TRANSFER_ACTIONS[step.action]


def main() -> int:
    """Run the program, and return the exit code."""
    step = Step(sys.argv[1], sys.argv[2:])
    try:
        return _runner(step)(step)
    except (StepError, OneError) as error:
        # Oned shows a line without a prefix such as ERROR: as the error of the VM or image.
        print(f"b2ct: {error}", file=sys.stderr)
        return 1
