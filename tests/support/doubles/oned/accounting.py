"""History and monitoring data of all machines, after VirtualMachinePool.cc of 7.4."""

from __future__ import annotations

from typing import Any

from . import attributes as at
from .core import now
from .vms import _record, vm_xml


def _machines(oned: Any, user: Any, whose: int) -> list[Any]:
    pool = [one for one in oned.world.pool("vm").values() if whose < 0 or one["uid"] == whose]
    return [one for one in pool if oned.world.is_admin(user) or one["uid"] == user["id"]]


def history(oned: Any, user: Any, whose: int, start: int, end: int) -> str:
    """Return the records that overlap a period, uncut. Each has the machine as it is today."""
    records = (
        _record(one, record, True).removesuffix("</HISTORY>")
        + f"{vm_xml(oned.world, one | {'history': []})}</HISTORY>"
        for one in _machines(oned, user, whose)
        for record in one["history"]
        if not 0 < record["ETIME"] <= start and (end == -1 or record["STIME"] < end)
    )
    return f"<HISTORY_RECORDS>{''.join(records)}</HISTORY_RECORDS>"


def monitor(one: Any, time: int, **values: object) -> None:
    """Add a sample. It repeats the values that no probe has sent (HostMonitorManager.cc)."""
    samples = one.setdefault("samples", [])
    samples.append((samples[-1] if samples else {}) | values | {"ID": one["id"], "TIMESTAMP": time})


def monitoring(oned: Any, user: Any, whose: int, seconds: int = -1) -> str:
    """Return the samples of the last seconds; with 0 the last of each machine, with -1 all."""
    samples = (
        at.to_xml([[key, str(value)] for key, value in sample.items()], "MONITORING")
        for one in _machines(oned, user, whose)
        for sample in one.get("samples", [])[0 if seconds else -1 :]
        if seconds <= 0 or sample["TIMESTAMP"] > now() - seconds
    )
    return f"<MONITORING_DATA>{''.join(samples)}</MONITORING_DATA>"
