"""Count what the virtual machines use. Run it as oneadmin on the active front-end.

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
from .answers import Answers
from .count import GAP_S, Count
from .purging import purge
from .store import STORE, noted, open_store, sums


def status(store: sqlite3.Connection, oned: Client, now: int) -> "dict[str, Any]":
    """Return the seconds since the last count and report, the silent hosts, and the losses."""
    counted = noted(store, "counted")
    sent = noted(store, "sent")
    silent = set()
    for one in Answers(oned).listed():
        if one.lcm == RUNNING and text_of(one.last, "VM_MAD") in ("kvm", "qemu"):
            began, stop, seen = store.execute(
                "SELECT max(record), max(stop), (SELECT max(time) FROM sample WHERE vm = :vm)"
                " FROM span WHERE vm = :vm",
                {"vm": one.vm_id},
            ).fetchone()
            if began and max(began, seen or 0, noted(store, "begun")) < stop - GAP_S:
                silent.add(text_of(one.last, "HOSTNAME"))
    ages = {"counted_s": now - counted, "sent_s": now - sent if sent else None}
    (losses,) = store.execute("SELECT max(value) FROM meta WHERE key = 'left out'").fetchone()
    return {**ages, "silent": sorted(silent), "left_out": json.loads(losses or "[]")}


def run() -> None:
    """Run a command."""
    gc.disable()  # it would search the large trees of XML again and again; they have no cycles
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("command", choices=("collect", "purge", "sums", "status"))
    parser.add_argument(
        "--days", type=int, default=0, help="for purge: days that ended VMs are kept"
    )
    options = parser.parse_args()
    os.umask(0o077)
    if options.command == "sums":
        print(json.dumps(sums(open_store(STORE, False))))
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
            Count(open_store(STORE), oned, int(time.time())).run()


def main() -> None:
    """Run the program; a failure ends it with a message."""
    try:
        run()
    except sqlite3.Error as problem:
        sys.exit(f"{STORE}: {problem}; if it is lost or damaged, restore the backup's part usage")
    except (OneError, OSError, subprocess.CalledProcessError) as problem:
        sys.exit(printable(problem))
