"""Erasing old machines from OpenNebula, after they were counted."""

import sqlite3
import subprocess
import time

from ...client import Client, OneError
from ...user_text import number_of
from ...vms import DONE
from .answers import Answers
from .count import DAY, Count


def uncounted(store: sqlite3.Connection, answers: Answers, end: int) -> "list[tuple[int, int]]":
    """Return time of creation and ID of the machines that ended before a time, and are unknown."""
    missing = []
    for one in answers.paged(DONE):
        key = number_of(one.element, "STIME"), one.vm_id
        known = store.execute("SELECT 1 FROM machine WHERE created = ? AND vm = ?", key).fetchone()
        if len(one.last) and not known and number_of(one.element, "ETIME") < end:
            missing.append(key)
    return missing


def purge(store: sqlite3.Connection, oned: Client, now: int, days: int) -> None:
    """Count, and then erase from OpenNebula the machines that ended more than some days ago."""
    if days < 1:
        raise OneError("VMs must stay for at least one day")
    end = now - days * DAY
    count = Count(store, oned, now)
    count.run(since=min(uncounted(store, count.answers, end), default=(0, 0))[0])
    # What is too large to be read has been named, and would otherwise stay for ever.
    missing = [
        vm for _, vm in uncounted(store, count.answers, end) if vm not in count.answers.left_out
    ]
    if missing:
        raise OneError(
            f"nothing is purged: oned has no history of VM {missing[0]} to count",
            "check its database with onedb fsck",
        )
    limit = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(end))
    subprocess.run(["onedb", "purge-done", "--end", limit], check=True, stdout=subprocess.DEVNULL)
    print(f"purged the VMs that ended before {limit}")
