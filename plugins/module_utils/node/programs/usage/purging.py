"""Purge old terminated VMs from OpenNebula's database, once their usage is recorded."""

import sqlite3
import subprocess
import time

from ...client import Client, OneError
from ...user_text import number_of
from ...vms import DONE
from .answers import UsageReader
from .count import DAY_S, UsageCollector


def unrecorded_vms(
    store: sqlite3.Connection, reader: UsageReader, end: int
) -> "list[tuple[int, int]]":
    """Return (creation time, ID) of ended VMs that are missing from the usage database.

    Only VMs that ended before ``end`` count. One without a history record never ran, and is
    ignored.
    """
    missing = []
    for vm in reader.list_vms_paged(DONE):
        key = number_of(vm.element, "STIME"), vm.vm_id
        recorded = store.execute(
            "SELECT 1 FROM machine WHERE created = ? AND vm = ?", key
        ).fetchone()
        if len(vm.last) and not recorded and number_of(vm.element, "ETIME") < end:
            missing.append(key)
    return missing


def purge(store: sqlite3.Connection, oned: Client, now: int, days: int) -> None:
    """Collect usage, then purge the VMs that ended more than ``days`` ago from OpenNebula.

    The history is reread from the creation of the oldest VM that the usage database lacks. If a VM
    is still missing after that, nothing is purged.
    """
    if days < 1:
        raise OneError("VMs must stay for at least one day")
    cutoff = now - days * DAY_S
    collector = UsageCollector(store, oned, now)
    collector.run(since=min(unrecorded_vms(store, collector.reader, cutoff), default=(0, 0))[0])
    # VMs too large to read have been reported already, and must not block the purge forever.
    unrecorded_ids = [
        vm_id
        for _, vm_id in unrecorded_vms(store, collector.reader, cutoff)
        if vm_id not in collector.reader.left_out
    ]
    if unrecorded_ids:
        raise OneError(
            f"nothing is purged: oned has no history of VM {unrecorded_ids[0]} to count",
            "check its database with onedb fsck",
        )
    cutoff_text = time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(cutoff))
    subprocess.run(
        ["onedb", "purge-done", "--end", cutoff_text], check=True, stdout=subprocess.DEVNULL
    )
    print(f"purged the VMs that ended before {cutoff_text}")
