"""Migrations, after VirtualMachineAPI.cc and LifeCycleActions.cc of 7.4.

They check neither requirements, nor VM groups, nor whether the target is disabled. The call returns
before the state changes, when only the history names the target. ``held`` are the hosts that count
the machine meanwhile: both if it runs, only the target if it is off, while its disks are copied.
"""

from __future__ import annotations

from typing import Any

from . import attributes as at
from .core import ACTION, AUTHORIZATION, RefusalError, now
from .lifecycle import _enter, _fail, _wait, state_name
from .things import HOST_CPU, HOST_MEMORY, pci_devices


def is_pinned(template: at.Template) -> bool:
    return at.get(template, "TOPOLOGY", {}).get("PIN_POLICY", "NONE").upper() != "NONE"


def vm_migrate(oned: Any, user: Any, oid: int, hid: int, live: bool, enforce: bool = False,
               datastore: int = -1, off: int = 0) -> int:  # fmt: skip
    world = oned.world
    host = world.get("host", hid)
    one = world.get("vm", oid)
    world.may(user, "ADMIN", "vm", oid)
    if one.get("lock"):
        raise RefusalError(AUTHORIZATION, f"User [{user['id']}] : VM is locked.")
    state = state_name(one)
    last = one["history"][-1]
    cpu, memory = world.load(hid)
    wanted = at.get_all(one["machine"], "PCI")
    free = [device for device in pci_devices(world, host) if device["VMID"] == "-1"]
    for refused, words in (
        (state not in ("POWEROFF", "SUSPENDED", "RUNNING", "UNKNOWN") or one.get("move"),
         f"Migrate action is not available for state {state}"),
        (live and is_pinned(one["machine"]),
         "VM with a pinned NUMA topology cannot be live-migrated"),
        (last["HID"] == hid, f"VM is already running on host [{hid}]"),
        (enforce and cpu + one["cpu"] * 100 > HOST_CPU, "Not enough CPU"),
        (enforce and memory + one["memory"] * 1024 > HOST_MEMORY, "Not enough memory"),
        (len(wanted) > len(free), "Unavailable PCI device."),
        (wanted and not off and state != "POWEROFF",
         f"Cannot migrate VM [{oid}], use poweroff or poweroff-hard flag"),
        (host["clusters"][0] not in world.get("datastore", last["DS_ID"])["clusters"]
         or host["clusters"][0] not in (one["clusters"] or host["clusters"]),
         f"Cannot migrate VM [{oid}] to host [{hid}]. Host is in cluster {host['clusters']}"),
    ):  # fmt: skip
        if refused:
            raise RefusalError(ACTION, words)
    _record(one, {"HID": hid, "HOSTNAME": host["name"], "CID": host["clusters"][0]})
    one["held"] = [last["HID"]]
    one["move"] = {"was": state, "live": live and state == "RUNNING", "from": dict(last)}
    _wait(one, one["fate"]["moved"], now())
    return oid


def _record(one: Any, place: dict[str, Any]) -> None:
    times = {"STIME": int(now()), "ETIME": 0, "RSTIME": 0, "RETIME": 0}
    one["history"].append(one["history"][-1] | place | times | {"SEQ": len(one["history"])})


def _hand_over(one: Any, time: float) -> None:
    """Close the earlier records; a machine that runs goes on in the last one."""
    *earlier, last = one["history"]
    for record in earlier:
        record["ETIME"] = record["ETIME"] or int(time)
        if record["RSTIME"]:
            record["RETIME"] = record["RETIME"] or int(time)
    if one["move"]["was"] in ("RUNNING", "UNKNOWN"):
        last["RSTIME"] = int(time)


def go_on(one: Any, events: list[Any], time: float) -> None:
    """End the present step of a migration."""
    move = one["move"]
    state = state_name(one)
    target = one["history"][-1]["HID"]
    runs = move["was"] in ("RUNNING", "UNKNOWN")
    last_step = "BOOT_MIGRATE" if runs else "PROLOG_MIGRATE_" + move["was"].removesuffix("ED")
    if state == "RUNNING":
        one["held"].append(target)
        _enter(events, one, "ACTIVE", "MIGRATE" if move["live"] else "SAVE_MIGRATE")
    elif state not in ("MIGRATE", last_step):
        one["held"] = []
        _enter(events, one, "ACTIVE", last_step)
    else:
        _end(one, events, state, time)
        return
    _wait(one, one["fate"]["moved"], time)


def _end(one: Any, events: list[Any], state: str, time: float) -> None:
    move = one["move"]
    fails = one["fate"]["failing_moves"] > 0
    one["fate"]["failing_moves"] -= fails
    one["held"] = []
    if fails and state != "MIGRATE":
        _fail(one, "Error migrating VM")
        _enter(events, one, "ACTIVE", f"{state}_FAILURE")
        return
    if fails:  # it runs on where it was, with the driver's reason as its error
        _fail(one, "MIGRATE")
        _record(one, move["from"])
    _hand_over(one, time)
    one["move"] = None
    if move["was"] in ("RUNNING", "UNKNOWN"):
        _enter(events, one, "ACTIVE", "RUNNING")
    else:
        _enter(events, one, move["was"])


def vmgroup_pool(oned: Any, user: Any, *_: int) -> str:
    """Return the groups that a test has inserted, with ``roles`` and ``template``."""
    groups = (
        f"<VM_GROUP>{oned.world.head(one)}{oned.world.permissions(one)}"
        f"<ROLES>{''.join(at.vector_xml('ROLE', role) for role in one['roles'])}</ROLES>"
        f"{at.to_xml(one['template'])}</VM_GROUP>"
        for one in oned.world.pool("vmgroup").values()
    )
    return f"<VM_GROUP_POOL>{''.join(groups)}</VM_GROUP_POOL>"
