"""Make a restored database safe for hosts that kept running after the dump. Stop oned first.

Usage: reconcile DATABASE    (its name in MariaDB, or SQLite's file from /)

Standard input has the output of the program survey by node, and null for a node that was not
queried. In one transaction the program raises the ID counters, holds the addresses of VMs that are
not in the dump, locks what must not be started or removed, and repeats newer bans. It prints a line
for each thing that the admin must know.

It writes directly to the tables, because oned's scheduler, scheduled actions and users act as soon
as oned starts. A lock blocks all of them, and oneadmin, too (AclManager.cc).
"""

import json
import sys

from .bans import repeat_bans
from .compare import Reconciler
from .database import Database


def main() -> None:
    """Make a restored database safe for hosts that kept running, and print the findings.

    The argument names the database. Standard input has JSON with what the program survey found on
    each node.
    """
    database = Database(sys.argv[1])
    reconciler = Reconciler(database, json.loads(sys.stdin.buffer.read().decode()))
    lines = [
        *reconciler.raise_counters(),
        *reconciler.hold_addresses(),
        *reconciler.lock_changed_vms(),
        *reconciler.report_unknown_vms(),
        *repeat_bans(database, reconciler.nodes),
    ]
    lines += reconciler.check_images()
    lines += reconciler.left_out
    database.commit()
    print("\n".join(lines))
