"""History and monitoring data of all VMs, modelled on VirtualMachinePool.cc of 7.4."""

from __future__ import annotations

from typing import Any

from . import attributes as attrs
from .core import now
from .vms import _history_xml, vm_xml


def _visible_vms(oned: Any, user: Any, owner_id: int) -> list[Any]:
    """Return the VMs that ``user`` may see, of one owner or, if ``owner_id`` < 0, of all."""
    pool = [vm for vm in oned.world.pool("vm").values() if owner_id < 0 or vm["uid"] == owner_id]
    return [vm for vm in pool if oned.world.is_admin(user) or vm["uid"] == user["id"]]


def history(oned: Any, user: Any, owner_id: int, start: int, end: int) -> str:
    """Return the XML of the history records that overlap the period from ``start`` to ``end``.

    Records are not cut to the period, and each contains the VM as it is now. An ``end`` of -1 means
    no limit, and an ETIME of 0 a record that is still open.
    """
    records = (
        _history_xml(vm, record, True).removesuffix("</HISTORY>")
        + f"{vm_xml(oned.world, vm | {'history': []})}</HISTORY>"
        for vm in _visible_vms(oned, user, owner_id)
        for record in vm["history"]
        if not 0 < record["ETIME"] <= start and (end == -1 or record["STIME"] < end)
    )
    return f"<HISTORY_RECORDS>{''.join(records)}</HISTORY_RECORDS>"


def monitor(vm: Any, timestamp: int, **values: object) -> None:
    """Add a monitoring sample to a VM.

    Values that are not given carry over from the previous sample, as in HostMonitorManager.cc.
    """
    samples = vm.setdefault("samples", [])
    samples.append(
        (samples[-1] if samples else {}) | values | {"ID": vm["id"], "TIMESTAMP": timestamp}
    )


def monitoring(oned: Any, user: Any, owner_id: int, seconds: int = -1) -> str:
    """Return the XML of the VMs' monitoring samples of the last ``seconds``.

    As in oned, 0 selects only the last sample of each VM, and -1 all samples.
    """
    samples = (
        attrs.to_xml([[key, str(value)] for key, value in sample.items()], "MONITORING")
        for vm in _visible_vms(oned, user, owner_id)
        for sample in vm.get("samples", [])[0 if seconds else -1 :]
        if seconds <= 0 or sample["TIMESTAMP"] > now() - seconds
    )
    return f"<MONITORING_DATA>{''.join(samples)}</MONITORING_DATA>"
