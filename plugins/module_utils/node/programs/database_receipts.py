"""Remove the receipts of the roles whose work is in OpenNebula's database, before a restore.

The next deployment then runs them. The file and its lock are those of b2ct/deploy/on_host.py.
Usage: b2ct-database-receipts FILE
"""

import fcntl
import json
import os
import sys
from pathlib import Path

from ..atomic import replace_file

ROLES = ("opennebula_frontend", "opennebula_objects", "identity")


def main() -> None:
    """Make the next deployment rerun the roles whose work is in OpenNebula's database.

    A deployment can skip a role that has a receipt, so the receipts of ``ROLES`` are removed from
    the file in the first argument. An entry without ``hash`` marks a role that has started but not
    finished, and is kept.
    """
    file = Path(sys.argv[1])
    try:
        folder_fd = os.open(file.parent, os.O_RDONLY)
        fcntl.flock(folder_fd, fcntl.LOCK_EX)
        receipts = dict(json.loads(file.read_text(encoding="utf-8")))
    except (FileNotFoundError, ValueError, TypeError):
        return  # without receipts that can be read, every role runs
    if str(receipts.get("format", 1)) != "1":
        sys.exit(
            f"{file} was written by a newer b2ct: it has format {receipts['format']}; update b2ct"
        )
    kept = {
        role: receipt
        for role, receipt in receipts.items()
        if role.rpartition("/")[2] not in ROLES or "hash" not in receipt
    }
    if kept != receipts:
        replace_file(file, json.dumps(kept), 0o600)
        print("removed the receipts of the roles whose work is in the database")
