"""Record the VMs' resource usage. Run it as oneadmin on the active front-end.

Wall time comes from oned's history records, CPU time from the samples of b2ct-cpu-probe. Reading a
record or a sample again changes nothing, so a run may be killed or repeated at any time.
"""

import argparse
import fcntl
import gc
import json
import os
import sqlite3
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

from ...client import Client, OneError
from ...user_text import printable, text_of
from ...vms import RUNNING
from .answers import UsageReader
from .count import GAP_S, UsageCollector
from .purging import purge
from .store import STORE, monthly_totals, open_store, read_meta


def status(store: sqlite3.Connection, oned: Client, now: int) -> "dict[str, Any]":
    """Return the health of usage accounting, as JSON data.

    ``counted_s`` and ``sent_s`` are the seconds since the last collection and since the last report
    was sent. ``silent`` lists the hosts on which a running VM has had no CPU sample for ``GAP_S``.
    ``left_out`` has messages about the data that the last collection skipped.
    """
    counted_at = read_meta(store, "counted")
    sent_at = read_meta(store, "sent")
    unsampled_hosts = set()
    for vm in UsageReader(oned).list_vms():
        if vm.lcm == RUNNING and text_of(vm.last, "VM_MAD") in ("kvm", "qemu"):
            started_at, counted_until, last_sample_at = store.execute(
                "SELECT max(record), max(stop), (SELECT max(time) FROM sample WHERE vm = :vm)"
                " FROM span WHERE vm = :vm",
                {"vm": vm.vm_id},
            ).fetchone()
            if (
                started_at
                and max(started_at, last_sample_at or 0, read_meta(store, "begun"))
                < counted_until - GAP_S
            ):
                unsampled_hosts.add(text_of(vm.last, "HOSTNAME"))
    ages = {"counted_s": now - counted_at, "sent_s": now - sent_at if sent_at else None}
    (skipped_json,) = store.execute("SELECT max(value) FROM meta WHERE key = 'left out'").fetchone()
    return {**ages, "silent": sorted(unsampled_hosts), "left_out": json.loads(skipped_json or "[]")}


def run() -> None:
    """Parse the command line, and run ``collect``, ``purge``, ``sums`` or ``status``."""
    gc.disable()  # it would rescan the large XML trees repeatedly, and they have no cycles
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("command", choices=("collect", "purge", "sums", "status"))
    parser.add_argument(
        "--days", type=int, default=0, help="for purge: days that ended VMs are kept"
    )
    options = parser.parse_args()
    os.umask(0o077)
    if options.command == "sums":
        print(json.dumps(monthly_totals(open_store(STORE, False))))
        return
    oned = Client(timeout=600)
    if options.command == "status":
        print(json.dumps(status(open_store(STORE, False), oned, int(time.time()))))
        return
    folder = Path(STORE).parent
    if folder.stat().st_uid != os.getuid():
        raise OneError(f"{folder} is another user's", "run this as oneadmin, where oned runs")
    with Path(f"{STORE}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if options.command == "purge":
            purge(open_store(STORE, False), oned, int(time.time()), options.days)
        else:
            UsageCollector(open_store(STORE), oned, int(time.time())).run()


def main() -> None:
    """Record or report the VMs' usage; a failure ends the program with a message."""
    try:
        run()
    except sqlite3.Error as error:
        sys.exit(f"{STORE}: {error}; if it is lost or damaged, restore the backup's part usage")
    except (OneError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(printable(error))
