"""VM migration in the fake oned, modelled on VirtualMachineAPI.cc and LifeCycleActions.cc (7.4).

A migration does not check requirements, VM groups, or whether the target is disabled. The call
returns before the state changes, when only the history names the target. A VM's ``held`` lists the
hosts whose load includes the VM meanwhile: both hosts if it runs, and only the target while the
disks of a powered-off VM are copied.
"""

from __future__ import annotations

from typing import Any

from . import attributes as attrs
from .core import ACTION, AUTHORIZATION, RefusalError, now
from .lifecycle import _end_state_after, _enter_state, _set_error, state_name
from .things import HOST_CPU, HOST_MEMORY, pci_devices


def is_pinned(template: attrs.Template) -> bool:
    """Return whether a VM template pins its vCPUs with a NUMA PIN_POLICY."""
    return attrs.get(template, "TOPOLOGY", {}).get("PIN_POLICY", "NONE").upper() != "NONE"


def vm_migrate(oned: Any, user: Any, oid: int, host_id: int, live: bool, enforce: bool = False,
               datastore: int = -1, poweroff_mode: int = 0) -> int:  # fmt: skip
    """Implement ``one.vm.migrate``: apply oned's checks, then start the migration.

    The history names the target at once, but the source host (in ``vm["held"]``) still counts the
    VM's load. ``vm["move"]`` records the migration in progress, and ``vm["fate"]["moved"]`` is the
    test's duration for each of its steps.
    """
    world = oned.world
    host = world.get("host", host_id)
    vm = world.get("vm", oid)
    world.may(user, "ADMIN", "vm", oid)
    if vm.get("lock"):
        raise RefusalError(AUTHORIZATION, f"User [{user['id']}] : VM is locked.")
    state = state_name(vm)
    last_record = vm["history"][-1]
    cpu, memory = world.load(host_id)
    requested_pci = attrs.get_all(vm["machine"], "PCI")
    free_pci = [device for device in pci_devices(world, host) if device["VMID"] == "-1"]
    for refused, message in (
        (state not in ("POWEROFF", "SUSPENDED", "RUNNING", "UNKNOWN") or vm.get("move"),
         f"Migrate action is not available for state {state}"),
        (live and is_pinned(vm["machine"]),
         "VM with a pinned NUMA topology cannot be live-migrated"),
        (last_record["HID"] == host_id, f"VM is already running on host [{host_id}]"),
        (enforce and cpu + vm["cpu"] * 100 > HOST_CPU, "Not enough CPU"),
        (enforce and memory + vm["memory"] * 1024 > HOST_MEMORY, "Not enough memory"),
        (len(requested_pci) > len(free_pci), "Unavailable PCI device."),
        (requested_pci and not poweroff_mode and state != "POWEROFF",
         f"Cannot migrate VM [{oid}], use poweroff or poweroff-hard flag"),
        (host["clusters"][0] not in world.get("datastore", last_record["DS_ID"])["clusters"]
         or host["clusters"][0] not in (vm["clusters"] or host["clusters"]),
         f"Cannot migrate VM [{oid}] to host [{host_id}]. Host is in cluster {host['clusters']}"),
    ):  # fmt: skip
        if refused:
            raise RefusalError(ACTION, message)
    _add_history_record(vm, {"HID": host_id, "HOSTNAME": host["name"], "CID": host["clusters"][0]})
    vm["held"] = [last_record["HID"]]
    vm["move"] = {"was": state, "live": live and state == "RUNNING", "from": dict(last_record)}
    _end_state_after(vm, vm["fate"]["moved"], now())
    return oid


def _add_history_record(vm: Any, placement: dict[str, Any]) -> None:
    """Append a history record that copies the last record, with a new placement and times."""
    times = {"STIME": int(now()), "ETIME": 0, "RSTIME": 0, "RETIME": 0}
    vm["history"].append(vm["history"][-1] | placement | times | {"SEQ": len(vm["history"])})


def _close_earlier_records(vm: Any, time: float) -> None:
    """After a migration, set the end times of all of the VM's history records but the last.

    If the VM was running before the migration, its run time (RSTIME) starts anew in the last
    record.
    """
    *earlier, last_record = vm["history"]
    for record in earlier:
        record["ETIME"] = record["ETIME"] or int(time)
        if record["RSTIME"]:
            record["RETIME"] = record["RETIME"] or int(time)
    if vm["move"]["was"] in ("RUNNING", "UNKNOWN"):
        last_record["RSTIME"] = int(time)


def finish_migration_step(vm: Any, events: list[Any], time: float) -> None:
    """End the current step of a VM's migration, and start the next step if there is any.

    A live migration has one step, MIGRATE. A cold migration of a running VM goes through
    SAVE_MIGRATE and BOOT_MIGRATE; a powered-off or suspended VM only has its disks copied.
    ``vm["held"]`` lists the hosts that count the VM's load; if it is empty, only the target does.
    """
    migration = vm["move"]
    state = state_name(vm)
    target_host_id = vm["history"][-1]["HID"]
    was_running = migration["was"] in ("RUNNING", "UNKNOWN")
    last_step = (
        "BOOT_MIGRATE" if was_running else "PROLOG_MIGRATE_" + migration["was"].removesuffix("ED")
    )
    if state == "RUNNING":
        vm["held"].append(target_host_id)
        _enter_state(events, vm, "ACTIVE", "MIGRATE" if migration["live"] else "SAVE_MIGRATE")
    elif state not in ("MIGRATE", last_step):
        vm["held"] = []
        _enter_state(events, vm, "ACTIVE", last_step)
    else:
        _finish_migration(vm, events, state, time)
        return
    _end_state_after(vm, vm["fate"]["moved"], time)


def _finish_migration(vm: Any, events: list[Any], state: str, time: float) -> None:
    """End a migration: fail it if the VM has scripted failures left, else complete it.

    ``state`` is the last step. A failed cold migration stays in that step's FAILURE state.
    Otherwise the VM returns to the state that it had before the migration (``was``).
    """
    migration = vm["move"]
    fails = vm["fate"]["failing_moves"] > 0
    vm["fate"]["failing_moves"] -= fails
    vm["held"] = []
    if fails and state != "MIGRATE":
        _set_error(vm, "Error migrating VM")
        _enter_state(events, vm, "ACTIVE", f"{state}_FAILURE")
        return
    if fails:  # a failed live migration leaves the VM running on its source host, with ERROR set
        _set_error(vm, "MIGRATE")
        _add_history_record(vm, migration["from"])
    _close_earlier_records(vm, time)
    vm["move"] = None
    if migration["was"] in ("RUNNING", "UNKNOWN"):
        _enter_state(events, vm, "ACTIVE", "RUNNING")
    else:
        _enter_state(events, vm, migration["was"])


def vmgroup_pool(oned: Any, user: Any, *_: int) -> str:
    """Return the XML of the VM groups that a test inserted with ``roles`` and ``template``."""
    groups = (
        f"<VM_GROUP>{oned.world.head(vm_group)}{oned.world.permissions(vm_group)}"
        f"<ROLES>{''.join(attrs.vector_xml('ROLE', role) for role in vm_group['roles'])}</ROLES>"
        f"{attrs.to_xml(vm_group['template'])}</VM_GROUP>"
        for vm_group in oned.world.pool("vmgroup").values()
    )
    return f"<VM_GROUP_POOL>{''.join(groups)}</VM_GROUP_POOL>"
