"""The VM life cycle in the fake oned: states and their durations, actions, and hooks.

No real VM is started. A test scripts each VM with a :class:`VmBehaviour`. With a callback, it can
start its own process when a VM runs, such as an ssh server at the VM's address.
"""

from __future__ import annotations

import base64
import copy
import re
import subprocess
import threading
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from . import attributes as attrs
from .core import ACTION, INTERNAL, RefusalError, World, now, stamp
from .datastores import SYSTEM, takes_images_of
from .things import HOST_CPU, HOST_MEMORY, host_state

#: State names by their ``STATE`` and ``LCM_STATE`` values.
STATES = {
    0: "INIT", 1: "PENDING", 2: "HOLD", 3: "ACTIVE", 4: "STOPPED", 5: "SUSPENDED", 6: "DONE",
    8: "POWEROFF", 9: "UNDEPLOYED", 10: "CLONING", 11: "CLONING_FAILURE",
}  # fmt: skip
LCM_STATES = {
    0: "LCM_INIT", 1: "PROLOG", 2: "BOOT", 3: "RUNNING", 11: "EPILOG", 12: "SHUTDOWN",
    16: "UNKNOWN", 18: "SHUTDOWN_POWEROFF", 20: "BOOT_POWEROFF", 23: "CLEANUP_DELETE",
    36: "BOOT_FAILURE", 39: "PROLOG_FAILURE", 4: "MIGRATE", 7: "SAVE_MIGRATE", 35: "BOOT_MIGRATE",
    37: "BOOT_MIGRATE_FAILURE", 43: "PROLOG_MIGRATE_POWEROFF", 45: "PROLOG_MIGRATE_SUSPEND",
    44: "PROLOG_MIGRATE_POWEROFF_FAILURE", 46: "PROLOG_MIGRATE_SUSPEND_FAILURE", 69: "BACKUP",
    60: "PROLOG_MIGRATE_UNKNOWN", 6: "SAVE_SUSPEND", 21: "BOOT_SUSPENDED",
    29: "SHUTDOWN_UNDEPLOY", 30: "EPILOG_UNDEPLOY", 31: "PROLOG_UNDEPLOY", 32: "BOOT_UNDEPLOY",
    42: "EPILOG_UNDEPLOY_FAILURE",
}  # fmt: skip
_STATE_IDS = {name: state_id for state_id, name in STATES.items()}
#: Delay between a VM becoming ACTIVE and the life-cycle manager starting PROLOG.
_PROLOG_DELAY_S = 0.4
_LCM_STATE_IDS = {name: state_id for state_id, name in LCM_STATES.items()}
#: ACTION codes of history records: the action that ended the record.
_HISTORY_ACTIONS = {"poweroff": 19, "poweroff-hard": 20, "terminate": 27, "terminate-hard": 28,
                    "delete": 13, "monitor": 44, "undeploy": 5, "undeploy-hard": 6}  # fmt: skip
_SUPPORTED_ACTIONS = {"terminate", "terminate-hard", "hold", "release", "resume", "reboot",
                      "reboot-hard", "poweroff", "poweroff-hard", "suspend", "undeploy",
                      "undeploy-hard"}  # fmt: skip


@dataclass(frozen=True)
class VmBehaviour:
    """The scripted timing and failures of a new VM.

    Each time is in seconds after the previous step; None means that the step never ends.
    """

    placed: float | None = 0.0
    copied: float | None = 0.0
    booted: float | None = 0.0
    #: Seconds after which the running VM powers itself off.
    off: float | None = None
    #: Seconds that a shutdown takes.
    shutdown: float | None = 0.0
    #: The step that fails: ``copy``, ``boot``, ``save`` or ``undeploy``. ``words`` is the driver's
    #: error message.
    fails: str = ""
    words: str = "no space left on device"
    #: Seconds that each step of a migration takes, and how many migrations fail.
    moved: float | None = 0.0
    failing_moves: int = 0
    #: The SCHED_MESSAGE of a VM that is never placed.
    message: str = "Cannot dispatch VM: No hosts enabled to run VMs"


def state_name(vm: Any) -> str:
    """Return the state name that oned's errors use: the LCM state if the VM is ACTIVE."""
    return LCM_STATES[vm["lcm"]] if vm["state"] == _STATE_IDS["ACTIVE"] else STATES[vm["state"]]


def start_lifecycle(vm: Any, behaviour: VmBehaviour) -> None:
    """Store a new VM's scripted behaviour and, if the VM is PENDING, schedule its placement.

    The behaviour, which says how long each step takes and which fails, is kept as ``vm["fate"]``.
    """
    vm["fate"] = asdict(behaviour)
    if state_name(vm) == "PENDING":
        _await_placement(vm, vm["created"])


def _await_placement(vm: Any, time: float) -> None:
    """Schedule a PENDING VM's placement; set SCHED_MESSAGE if it will never be placed.

    The VM's scripted behaviour (``vm["fate"]``) gives the delay after ``time``, and the message.
    """
    _end_state_after(vm, vm["fate"]["placed"], time)
    if vm["due"] is None:
        attrs.put(vm["template"], "SCHED_MESSAGE", f"{stamp()}: {vm['fate']['message']}")


def _end_state_after(vm: Any, seconds: float | None, since: float) -> None:
    """Set the time at which the VM's current state ends; None means never."""
    vm["due"] = None if seconds is None else since + seconds


def _enter_state(events: list[Any], vm: Any, state: str, lcm: str = "LCM_INIT") -> None:
    """Change the VM's state, and append a copy of the VM to ``events`` for the hooks."""
    vm["before"] = [vm["state"], vm["lcm"]]
    vm["state"] = _STATE_IDS[state]
    vm["lcm"] = _LCM_STATE_IDS[lcm]
    events.append(copy.deepcopy(vm))
    # Only the copy for the hooks shows the previous state.
    vm["before"] = [vm["state"], vm["lcm"]]


def advance_vms(world: World, events: list[Any]) -> None:
    """Run every VM's due scheduled actions, and end each state whose time is up.

    For each new state, a copy of the VM is appended to ``events``, from which the hooks are run.
    """
    time = now()
    for vm in world.pool("vm").values():
        _run_due_actions(world, vm, events, time)
        while vm["due"] is not None and vm["due"] <= time:
            _finish_state(world, vm, events, vm["due"])


def _finish_state(world: World, vm: Any, events: list[Any], time: float) -> None:
    """Move the VM from its current state, which ended at ``time``, to the next state.

    ``vm["fate"]`` is the test's ``VmBehaviour``: how long each step takes and which step fails.
    ``vm["due"]`` is when the new state ends, and ``vm["move"]`` a migration in progress. The
    history record gets oned's start and end times for the prolog (P), running (R) and epilog (E)
    phases.
    """
    behaviour = vm["fate"]
    state = state_name(vm)
    record = vm["history"][-1] if vm["history"] else {}
    vm["due"] = None
    if vm.get("move"):
        from .migration import finish_migration_step

        finish_migration_step(vm, events, time)
    elif state == "CLONING":
        hold = attrs.get(vm["machine"], "SUBMIT_ON_HOLD") == "YES"
        _enter_state(events, vm, "HOLD" if hold else "PENDING")
        if not hold:
            _await_placement(vm, time)
    elif state == "PENDING":
        _place_on_host(world, vm, events, time)
    elif state == "LCM_INIT":
        _enter_state(events, vm, "ACTIVE", "PROLOG_UNDEPLOY" if record["SEQ"] else "PROLOG")
        _end_state_after(vm, behaviour["copied"], time)
    elif state == "PROLOG_UNDEPLOY":
        record["PETIME"] = record["RSTIME"] = int(time)
        _enter_state(events, vm, "ACTIVE", "BOOT_UNDEPLOY")
        _end_state_after(vm, behaviour["booted"], time)
    elif state == "SHUTDOWN_UNDEPLOY":
        record["RETIME"] = record["ESTIME"] = int(time)
        _enter_state(events, vm, "ACTIVE", "EPILOG_UNDEPLOY")
        _end_state_after(vm, behaviour["copied"], time)
    elif state == "EPILOG_UNDEPLOY" and behaviour["fails"] == "undeploy":
        _set_error(vm, "Error executing image transfer script")
        _enter_state(events, vm, "ACTIVE", "EPILOG_UNDEPLOY_FAILURE")
    elif state == "EPILOG_UNDEPLOY":
        record["EETIME"] = record["ETIME"] = int(time)
        _enter_state(events, vm, "UNDEPLOYED")
    elif state == "PROLOG":
        record["PETIME"] = int(time)
        if behaviour["fails"] == "copy":
            _set_error(vm, "Error executing image transfer script")
            _enter_state(events, vm, "ACTIVE", "PROLOG_FAILURE")
            record["ETIME"] = int(time)
            return
        # The real oned also records the start of BOOT as the start of running.
        record["RSTIME"] = int(time)
        _enter_state(events, vm, "ACTIVE", "BOOT")
        _end_state_after(vm, behaviour["booted"], time)
    elif state == "SAVE_SUSPEND":
        _enter_state(
            events, vm, *(("ACTIVE", "RUNNING") if behaviour["fails"] == "save" else ("SUSPENDED",))
        )
    elif state in ("BOOT_POWEROFF", "BOOT_SUSPENDED") and behaviour["fails"] == "boot":
        _set_error(vm, "Error deploying virtual machine")
        _enter_state(events, vm, state.removeprefix("BOOT_"))
    elif state in ("BOOT", "BOOT_POWEROFF", "BOOT_SUSPENDED", "BOOT_UNDEPLOY"):
        if behaviour["fails"] == "boot":
            _set_error(vm, "Error deploying virtual machine")
            _enter_state(events, vm, "ACTIVE", "BOOT_FAILURE")
            record["RETIME"] = int(time)
            return
        _enter_state(events, vm, "ACTIVE", "RUNNING")
        _end_state_after(vm, behaviour["off"], time)
    elif state == "RUNNING":
        record["ACTION"] = _HISTORY_ACTIONS["monitor"]
        _enter_state(events, vm, "ACTIVE", "SHUTDOWN_POWEROFF")
        vm["due"] = time
    elif state == "SHUTDOWN_POWEROFF":
        record["RETIME"] = int(time)
        _enter_state(events, vm, "POWEROFF")
    elif state == "SHUTDOWN":
        record["RETIME"] = record["ESTIME"] = int(time)
        _enter_state(events, vm, "ACTIVE", "EPILOG")
        vm["due"] = time
    elif state in ("EPILOG", "CLEANUP_DELETE"):
        if state == "EPILOG":
            record["EETIME"] = int(time)
        _mark_done(vm, events, time)


def _system_datastore(world: World, vm: Any, host: Any) -> Any:
    """Return a system datastore in the host's cluster that suits the VM's images, or None.

    If the VM's TEMPLATE (``vm["machine"]``) sets TM_MAD_SYSTEM, the datastore must have that
    driver. Otherwise it must be able to use the images of all the VM's disks.
    """
    image_datastores = [
        world.get("datastore", int(disk["DATASTORE_ID"]))
        for disk in attrs.get_all(vm["machine"], "DISK")
        if "DATASTORE_ID" in disk
    ]
    requested_driver = attrs.get(vm["machine"], "TM_MAD_SYSTEM")
    for datastore in world.pool("datastore").values():
        if datastore["kind"] != SYSTEM or host["clusters"][0] not in datastore["clusters"]:
            continue
        if requested_driver == attrs.get(datastore["template"], "TM_MAD") or (
            not requested_driver
            and all(
                takes_images_of(datastore, image_datastore) for image_datastore in image_datastores
            )
        ):
            return datastore
    return None


def _place_on_host(world: World, vm: Any, events: list[Any], time: float) -> None:
    """Act as the scheduler: deploy the VM on the first MONITORED host (state 2) that fits.

    ``SCHED_REQUIREMENTS`` is ignored. If no host fits, set SCHED_MESSAGE and try again shortly.
    """
    reason = "No hosts enabled to run VMs"
    for host in world.pool("host").values():
        cpu, memory = world.load(host["id"])
        if host_state(host) != 2:
            continue
        if vm.get("clusters") is not None and host["clusters"][0] not in vm["clusters"]:
            reason = "No host meets capacity and SCHED_REQUIREMENTS"
        elif cpu + vm["cpu"] * 100 > HOST_CPU or memory + vm["memory"] * 1024 > HOST_MEMORY:
            reason = "No host with enough capacity to deploy the VM"
        elif (datastore := _system_datastore(world, vm, host)) is None:
            reason = "No system datastore meets capacity and SCHED_DS_REQUIREMENTS"
        else:
            break
    else:
        attrs.put(vm["template"], "SCHED_MESSAGE", f"{stamp()}: Cannot dispatch VM: {reason}")
        vm["due"] = now() + 0.2
        return
    attrs.take(vm["template"], "SCHED_MESSAGE")
    record = dict.fromkeys(
        ("ETIME", "PSTIME", "PETIME", "RSTIME", "RETIME", "ESTIME", "EETIME", "ACTION"), 0
    )
    record |= {
        "SEQ": len(vm["history"]),
        "HOSTNAME": host["name"],
        "HID": host["id"],
        "CID": host["clusters"][0],
        "STIME": int(time),
        "PSTIME": int(time),
        "VM_MAD": attrs.get(host["template"], "VM_MAD"),
        "TM_MAD": attrs.get(datastore["template"], "TM_MAD"),
        "DS_ID": datastore["id"],
    }
    if world.release >= (7, 0):
        record |= {"PLAN_ID": -1, "ACTION_ID": 0}
    if not attrs.get(vm["machine"], "TM_MAD_SYSTEM"):
        attrs.put(vm["machine"], "TM_MAD_SYSTEM", record["TM_MAD"])
    vm["history"].append(record)
    _enter_state(events, vm, "ACTIVE")
    _end_state_after(vm, _PROLOG_DELAY_S, time)


def _set_error(vm: Any, message: str) -> None:
    """Set the VM's ERROR attribute to ``message`` plus the driver error that the test chose."""
    attrs.put(vm["template"], "ERROR", f"{stamp()}: {message}: {vm['fate']['words']}")


def _mark_done(vm: Any, events: list[Any], time: float) -> None:
    """Put the VM in the DONE state and close its last history record."""
    vm["due"] = None
    vm["etime"] = int(time)
    if vm["history"]:
        record = vm["history"][-1]
        record["ETIME"] = record["ETIME"] or int(time)
        if record["RSTIME"]:
            record["RETIME"] = record["RETIME"] or int(time)
    _enter_state(events, vm, "DONE")


# -- VM actions -----------------------------------------------------------------------------------


def vm_action(oned: Any, user: Any, action_name: str, oid: int) -> int:
    """Implement ``one.vm.action``, except for stop and resched."""
    oned.world.may(user, "MANAGE", "vm", oid)
    _perform_action(oned.world.get("vm", oid), action_name, oned.events)
    return oid


def _perform_action(vm: Any, action_name: str, events: list[Any]) -> None:
    """Start an action on the VM; refuse it, as oned does, if the VM's state forbids it.

    ``vm["fate"]`` has the step durations that the test chose; a hard action skips the shutdown
    time. Rebooting a running VM is accepted and changes nothing.
    """
    if action_name not in _SUPPORTED_ACTIONS:
        raise RefusalError(ACTION, f'Action "{action_name}" is not supported')
    state = state_name(vm)
    time = now()
    hard = action_name.endswith("-hard")
    if action_name.startswith("terminate"):
        if not _terminate(vm, hard, events, time):
            raise RefusalError(
                ACTION,
                f'Error performing action "{action_name}": Could not terminate VM {vm["id"]},'
                f" wrong state {state}.",
            )
        return
    if action_name == "hold" and state == "PENDING":
        vm["due"] = None
        _enter_state(events, vm, "HOLD")
    elif (action_name, state) in (("release", "HOLD"), ("resume", "UNDEPLOYED")):
        _enter_state(events, vm, "PENDING")
        _await_placement(vm, time)
    elif action_name.startswith("undeploy") and state == "POWEROFF":
        vm["history"][-1] |= {"ACTION": _HISTORY_ACTIONS["undeploy"], "ESTIME": int(time)}
        _enter_state(events, vm, "ACTIVE", "EPILOG_UNDEPLOY")
        _end_state_after(vm, vm["fate"]["copied"], time)
    elif action_name.startswith("undeploy") and (
        state in ("RUNNING", "UNKNOWN") or (hard and state == "SHUTDOWN_UNDEPLOY")
    ):
        vm["history"][-1]["ACTION"] = _HISTORY_ACTIONS[action_name]
        _enter_state(events, vm, "ACTIVE", "SHUTDOWN_UNDEPLOY")
        _end_state_after(vm, 0.0 if hard else vm["fate"]["shutdown"], time)
    elif action_name == "suspend" and state == "RUNNING":
        _enter_state(events, vm, "ACTIVE", "SAVE_SUSPEND")
        vm["due"] = time
    elif action_name == "resume" and state in ("POWEROFF", "SUSPENDED"):
        last_record = vm["history"][-1]
        last_record["ETIME"] = int(time)
        reset_fields = dict.fromkeys(("ETIME", "PSTIME", "PETIME", "RETIME", "ACTION"), 0)
        start_fields = {"SEQ": last_record["SEQ"] + 1, "STIME": int(time), "RSTIME": int(time)}
        vm["history"].append(last_record | reset_fields | start_fields)
        _enter_state(events, vm, "ACTIVE", f"BOOT_{state}")
        _end_state_after(vm, vm["fate"]["booted"], time)
    elif action_name.startswith("poweroff") and (
        state in ("RUNNING", "UNKNOWN") or (hard and state == "SHUTDOWN_POWEROFF")
    ):
        vm["history"][-1]["ACTION"] = _HISTORY_ACTIONS[action_name]
        _enter_state(events, vm, "ACTIVE", "SHUTDOWN_POWEROFF")
        _end_state_after(vm, 0.0 if hard else vm["fate"]["shutdown"], time)
    elif not (action_name.startswith("reboot") and state == "RUNNING"):
        raise RefusalError(
            ACTION,
            f'Error performing action "{action_name}":'
            f" This action is not available for state {state}",
        )


def _terminate(vm: Any, hard: bool, events: list[Any], time: float) -> bool:
    """Terminate the VM; return False if its state forbids that.

    For example, a VM that is copying its image or booting can only be deleted.
    """
    state = state_name(vm)
    if state in ("INIT", "PENDING", "HOLD", "CLONING", "CLONING_FAILURE"):
        _mark_done(vm, events, time)
    elif state in ("RUNNING", "UNKNOWN") or (hard and state == "SHUTDOWN"):
        vm["history"][-1]["ACTION"] = _HISTORY_ACTIONS["terminate-hard" if hard else "terminate"]
        _enter_state(events, vm, "ACTIVE", "SHUTDOWN")
        _end_state_after(vm, 0.0 if hard else vm["fate"]["shutdown"], time)
    elif state in ("POWEROFF", "UNDEPLOYED"):
        vm["history"][-1] |= {"ACTION": _HISTORY_ACTIONS["terminate"], "ESTIME": int(time)}
        _enter_state(events, vm, "ACTIVE", "EPILOG")
        vm["due"] = time
    elif state.endswith("_FAILURE"):
        _delete(vm, events, time)
    else:
        return state == "DONE"
    return True


def _delete(vm: Any, events: list[Any], time: float) -> None:
    """Close the VM's history record as deleted and enter CLEANUP_DELETE, which ends at once."""
    vm["history"][-1] |= {"ACTION": _HISTORY_ACTIONS["delete"], "ETIME": int(time)}
    _enter_state(events, vm, "ACTIVE", "CLEANUP_DELETE")
    vm["due"] = time


def vm_recover(oned: Any, user: Any, oid: int, operation: int) -> int:
    """Implement ``one.vm.recover`` for operations 3 (delete) and 2 (retry, migrations only)."""
    if operation == 2 and oned.world.get("vm", oid).get("move"):
        oned.world.may(user, "ADMIN", "vm", oid)
        oned.world.get("vm", oid)["due"] = now()
        return oid
    if operation != 3:
        raise RefusalError(ACTION, "Wrong recovery operation code")
    oned.world.may(user, "ADMIN", "vm", oid)
    vm = oned.world.get("vm", oid)
    if vm["state"] == _STATE_IDS["ACTIVE"]:
        _delete(vm, oned.events, now())
    elif state_name(vm) != "DONE":
        _mark_done(vm, oned.events, now())
    return oid


# -- scheduled actions -----------------------------------------------------------------------------


def add_scheduled_actions(vm: Any, actions: list[dict[str, str]], first_id: int) -> None:
    """Add a template's ``SCHED_ACTION`` entries to the VM; ``+N`` counts from its creation."""
    for action_id, action in enumerate(actions, first_id):
        action_name = action.get("ACTION", "")
        time = action.get("TIME", "")
        if action_name not in _SUPPORTED_ACTIONS:
            raise RefusalError(INTERNAL, f"{action_name} is not supported.")
        if not re.fullmatch(r"\+?\d+", time):
            raise RefusalError(
                INTERNAL, f"Unable to parse the time value or value is empty: {time}"
            )
        run_at = int(time) + (int(vm["created"]) if time.startswith("+") else 0)
        vm["scheduled"].append({"ID": action_id, "ACTION": action_name, "TIME": run_at, "DONE": -1})


def _run_due_actions(world: World, vm: Any, events: list[Any], time: float) -> None:
    """Run the VM's scheduled actions that are due; store a refusal in the action's MESSAGE.

    An action's DONE is the time at which it ran, or -1. Each action is tried only once.
    """
    for action in vm["scheduled"]:
        if vm["state"] == _STATE_IDS["DONE"] or action["DONE"] > 0 or action["TIME"] >= time:
            continue
        action["DONE"] = int(time)
        try:
            _perform_action(vm, action["ACTION"], events)
        except RefusalError as refusal:
            action["MESSAGE"] = f"{stamp()} : {refusal.text}"


# -- hooks -----------------------------------------------------------------------------------------


def run_hooks(oned: Any, vm: Any, xml: str) -> None:
    """Run the hooks for a VM's new state, each in a thread, like OpenNebula's hook manager.

    ``xml`` is the VM's XML, which a hook gets in base64 in place of the argument ``$TEMPLATE``.
    """
    for hook in list(oned.world.pool("hook").values()):
        template = hook["template"]
        trigger = [attrs.get(template, key).upper() for key in ("RESOURCE", "STATE", "LCM_STATE")]
        if hook["kind"] != "state" or trigger != ["VM", STATES[vm["state"]], LCM_STATES[vm["lcm"]]]:
            continue
        command = attrs.get(template, "COMMAND")
        if not command.startswith("/"):
            command = f"{oned.hooks}/{command}"
        encoded_xml = base64.b64encode(xml.encode()).decode()
        arguments = " ".join(
            encoded_xml if argument == "$TEMPLATE" else argument
            for argument in attrs.get(template, "ARGUMENTS").split()
        )
        use_stdin = attrs.get(template, "ARGUMENTS_STDIN").upper() in ("YES", "TRUE")
        command_line = command if use_stdin or not arguments else f"{command} {arguments}"
        threading.Thread(
            target=_run_hook,
            args=(oned, hook["name"], vm["id"], command_line, arguments if use_stdin else ""),
            daemon=True,
        ).start()


def _run_hook(oned: Any, hook_name: str, vm_id: int, command_line: str, stdin: str) -> None:
    """Run a hook's command, and record its exit code and output in ``oned.hook_runs``."""
    folder = Path(oned.hooks) if oned.hooks else None
    result = subprocess.run(
        command_line,
        shell=True,
        input=stdin,
        cwd=folder,
        capture_output=True,
        text=True,
        check=False,
    )
    oned.hook_runs.append((hook_name, vm_id, result.returncode, result.stdout + result.stderr))
