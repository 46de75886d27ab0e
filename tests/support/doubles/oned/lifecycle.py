"""The life of a virtual machine: its states and their times, what ends it, and hooks.

Nothing is started. The test says what happens to each machine, as a :class:`Fate`; with a callback
it can start a process of its own when a machine runs, such as an ssh server at its address.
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

from . import attributes as at
from .core import ACTION, INTERNAL, RefusalError, World, now, stamp
from .datastores import SYSTEM, takes_images_of
from .things import HOST_CPU, HOST_MEMORY, host_state

#: Numbers of states, as ``STATE`` and ``LCM_STATE`` have them.
STATES = {
    0: "INIT", 1: "PENDING", 2: "HOLD", 3: "ACTIVE", 4: "STOPPED", 5: "SUSPENDED", 6: "DONE",
    8: "POWEROFF", 9: "UNDEPLOYED", 10: "CLONING", 11: "CLONING_FAILURE",
}  # fmt: skip
LCM = {
    0: "LCM_INIT", 1: "PROLOG", 2: "BOOT", 3: "RUNNING", 11: "EPILOG", 12: "SHUTDOWN",
    16: "UNKNOWN", 18: "SHUTDOWN_POWEROFF", 20: "BOOT_POWEROFF", 23: "CLEANUP_DELETE",
    36: "BOOT_FAILURE", 39: "PROLOG_FAILURE", 4: "MIGRATE", 7: "SAVE_MIGRATE", 35: "BOOT_MIGRATE",
    37: "BOOT_MIGRATE_FAILURE", 43: "PROLOG_MIGRATE_POWEROFF", 45: "PROLOG_MIGRATE_SUSPEND",
    44: "PROLOG_MIGRATE_POWEROFF_FAILURE", 46: "PROLOG_MIGRATE_SUSPEND_FAILURE", 69: "BACKUP",
    60: "PROLOG_MIGRATE_UNKNOWN", 6: "SAVE_SUSPEND", 21: "BOOT_SUSPENDED",
    29: "SHUTDOWN_UNDEPLOY", 30: "EPILOG_UNDEPLOY", 31: "PROLOG_UNDEPLOY", 32: "BOOT_UNDEPLOY",
    42: "EPILOG_UNDEPLOY_FAILURE",
}  # fmt: skip
_STATE = {name: number for number, name in STATES.items()}
#: The life-cycle manager needs a moment after the machine has become active.
_TO_PROLOG_S = 0.4
_LCM = {name: number for number, name in LCM.items()}
#: The numbers that the history has for what ended a record.
_HISTORY = {"poweroff": 19, "poweroff-hard": 20, "terminate": 27, "terminate-hard": 28,
            "delete": 13, "monitor": 44, "undeploy": 5, "undeploy-hard": 6}  # fmt: skip
_SCHEDULABLE = {"terminate", "terminate-hard", "hold", "release", "resume", "reboot",
                "reboot-hard", "poweroff", "poweroff-hard", "suspend", "undeploy",
                "undeploy-hard"}  # fmt: skip


@dataclass(frozen=True)
class Fate:
    """What happens to a new machine. Times are seconds after the step before; None is never."""

    placed: float | None = 0.0
    copied: float | None = 0.0
    booted: float | None = 0.0
    #: Seconds after which it powers itself off.
    off: float | None = None
    #: Seconds that a shutdown takes.
    shutdown: float | None = 0.0
    #: ``copy``, ``boot``, ``save`` or ``undeploy``: the step that fails, with the driver's words.
    fails: str = ""
    words: str = "no space left on device"
    #: Seconds that each step of a migration takes, and how many migrations fail.
    moved: float | None = 0.0
    failing_moves: int = 0
    #: What the scheduler says of a machine that it does not place.
    message: str = "Cannot dispatch VM: No hosts enabled to run VMs"


def state_name(one: Any) -> str:
    """Return the state as refusals have it: the LCM state of an active machine."""
    return LCM[one["lcm"]] if one["state"] == _STATE["ACTIVE"] else STATES[one["state"]]


def begin(one: Any, fate: Fate) -> None:
    """Give a new machine its fate."""
    one["fate"] = asdict(fate)
    if state_name(one) == "PENDING":
        _pend(one, one["created"])


def _pend(one: Any, time: float) -> None:
    _wait(one, one["fate"]["placed"], time)
    if one["due"] is None:
        at.put(one["template"], "SCHED_MESSAGE", f"{stamp()}: {one['fate']['message']}")


def _wait(one: Any, seconds: float | None, since: float) -> None:
    """Say when the present state ends."""
    one["due"] = None if seconds is None else since + seconds


def _enter(events: list[Any], one: Any, state: str, lcm: str = "LCM_INIT") -> None:
    one["before"] = [one["state"], one["lcm"]]
    one["state"] = _STATE[state]
    one["lcm"] = _LCM[lcm]
    events.append(copy.deepcopy(one))
    # Only the hooks of the new state see the one before.
    one["before"] = [one["state"], one["lcm"]]


def advance(world: World, events: list[Any]) -> None:
    """Let every machine go on as far as the time allows; add a copy of it for each new state."""
    time = now()
    for one in world.pool("vm").values():
        _scheduled(world, one, events, time)
        while one["due"] is not None and one["due"] <= time:
            _next(world, one, events, one["due"])


def _next(world: World, one: Any, events: list[Any], time: float) -> None:
    """End the present state, which was due at a time."""
    fate = one["fate"]
    state = state_name(one)
    record = one["history"][-1] if one["history"] else {}
    one["due"] = None
    if one.get("move"):
        from .migration import go_on

        go_on(one, events, time)
    elif state == "CLONING":
        hold = at.get(one["machine"], "SUBMIT_ON_HOLD") == "YES"
        _enter(events, one, "HOLD" if hold else "PENDING")
        if not hold:
            _pend(one, time)
    elif state == "PENDING":
        _place(world, one, events, time)
    elif state == "LCM_INIT":
        _enter(events, one, "ACTIVE", "PROLOG_UNDEPLOY" if record["SEQ"] else "PROLOG")
        _wait(one, fate["copied"], time)
    elif state == "PROLOG_UNDEPLOY":
        record["PETIME"] = record["RSTIME"] = int(time)
        _enter(events, one, "ACTIVE", "BOOT_UNDEPLOY")
        _wait(one, fate["booted"], time)
    elif state == "SHUTDOWN_UNDEPLOY":
        record["RETIME"] = record["ESTIME"] = int(time)
        _enter(events, one, "ACTIVE", "EPILOG_UNDEPLOY")
        _wait(one, fate["copied"], time)
    elif state == "EPILOG_UNDEPLOY" and fate["fails"] == "undeploy":
        _fail(one, "Error executing image transfer script")
        _enter(events, one, "ACTIVE", "EPILOG_UNDEPLOY_FAILURE")
    elif state == "EPILOG_UNDEPLOY":
        record["EETIME"] = record["ETIME"] = int(time)
        _enter(events, one, "UNDEPLOYED")
    elif state == "PROLOG":
        record["PETIME"] = int(time)
        if fate["fails"] == "copy":
            _fail(one, "Error executing image transfer script")
            _enter(events, one, "ACTIVE", "PROLOG_FAILURE")
            record["ETIME"] = int(time)
            return
        # The real one takes the beginning of BOOT for the beginning of running, too.
        record["RSTIME"] = int(time)
        _enter(events, one, "ACTIVE", "BOOT")
        _wait(one, fate["booted"], time)
    elif state == "SAVE_SUSPEND":
        _enter(events, one, *(("ACTIVE", "RUNNING") if fate["fails"] == "save" else ("SUSPENDED",)))
    elif state in ("BOOT_POWEROFF", "BOOT_SUSPENDED") and fate["fails"] == "boot":
        _fail(one, "Error deploying virtual machine")
        _enter(events, one, state.removeprefix("BOOT_"))
    elif state in ("BOOT", "BOOT_POWEROFF", "BOOT_SUSPENDED", "BOOT_UNDEPLOY"):
        if fate["fails"] == "boot":
            _fail(one, "Error deploying virtual machine")
            _enter(events, one, "ACTIVE", "BOOT_FAILURE")
            record["RETIME"] = int(time)
            return
        _enter(events, one, "ACTIVE", "RUNNING")
        _wait(one, fate["off"], time)
    elif state == "RUNNING":
        record["ACTION"] = _HISTORY["monitor"]
        _enter(events, one, "ACTIVE", "SHUTDOWN_POWEROFF")
        one["due"] = time
    elif state == "SHUTDOWN_POWEROFF":
        record["RETIME"] = int(time)
        _enter(events, one, "POWEROFF")
    elif state == "SHUTDOWN":
        record["RETIME"] = record["ESTIME"] = int(time)
        _enter(events, one, "ACTIVE", "EPILOG")
        one["due"] = time
    elif state in ("EPILOG", "CLEANUP_DELETE"):
        if state == "EPILOG":
            record["EETIME"] = int(time)
        _done(one, events, time)


def _system_datastore(world: World, one: Any, host: Any) -> Any:
    """Give a system datastore of a host's cluster that takes a machine's images; None if none."""
    images = [
        world.get("datastore", int(disk["DATASTORE_ID"]))
        for disk in at.get_all(one["machine"], "DISK")
        if "DATASTORE_ID" in disk
    ]
    asked = at.get(one["machine"], "TM_MAD_SYSTEM")
    for store in world.pool("datastore").values():
        if store["kind"] != SYSTEM or host["clusters"][0] not in store["clusters"]:
            continue
        if asked == at.get(store["template"], "TM_MAD") or (
            not asked and all(takes_images_of(store, other) for other in images)
        ):
            return store
    return None


def _place(world: World, one: Any, events: list[Any], time: float) -> None:
    """Do the scheduler's work: the first host that fits. It reads no ``SCHED_REQUIREMENTS``."""
    words = "No hosts enabled to run VMs"
    for host in world.pool("host").values():
        cpu, memory = world.load(host["id"])
        if host_state(host) != 2:
            continue
        if one.get("clusters") is not None and host["clusters"][0] not in one["clusters"]:
            words = "No host meets capacity and SCHED_REQUIREMENTS"
        elif cpu + one["cpu"] * 100 > HOST_CPU or memory + one["memory"] * 1024 > HOST_MEMORY:
            words = "No host with enough capacity to deploy the VM"
        elif (store := _system_datastore(world, one, host)) is None:
            words = "No system datastore meets capacity and SCHED_DS_REQUIREMENTS"
        else:
            break
    else:
        at.put(one["template"], "SCHED_MESSAGE", f"{stamp()}: Cannot dispatch VM: {words}")
        one["due"] = now() + 0.2
        return
    at.take(one["template"], "SCHED_MESSAGE")
    record = dict.fromkeys(
        ("ETIME", "PSTIME", "PETIME", "RSTIME", "RETIME", "ESTIME", "EETIME", "ACTION"), 0
    )
    record |= {
        "SEQ": len(one["history"]),
        "HOSTNAME": host["name"],
        "HID": host["id"],
        "CID": host["clusters"][0],
        "STIME": int(time),
        "PSTIME": int(time),
        "VM_MAD": at.get(host["template"], "VM_MAD"),
        "TM_MAD": at.get(store["template"], "TM_MAD"),
        "DS_ID": store["id"],
    }
    if world.release >= (7, 0):
        record |= {"PLAN_ID": -1, "ACTION_ID": 0}
    if not at.get(one["machine"], "TM_MAD_SYSTEM"):
        at.put(one["machine"], "TM_MAD_SYSTEM", record["TM_MAD"])
    one["history"].append(record)
    _enter(events, one, "ACTIVE")
    _wait(one, _TO_PROLOG_S, time)


def _fail(one: Any, words: str) -> None:
    at.put(one["template"], "ERROR", f"{stamp()}: {words}: {one['fate']['words']}")


def _done(one: Any, events: list[Any], time: float) -> None:
    one["due"] = None
    one["etime"] = int(time)
    if one["history"]:
        record = one["history"][-1]
        record["ETIME"] = record["ETIME"] or int(time)
        if record["RSTIME"]:
            record["RETIME"] = record["RETIME"] or int(time)
    _enter(events, one, "DONE")


# -- what a caller does to a machine --------------------------------------------------------------


def vm_action(oned: Any, user: Any, word: str, oid: int) -> int:
    """Do ``one.vm.action``, of which stop and resched are not known here."""
    oned.world.may(user, "MANAGE", "vm", oid)
    _act(oned.world.get("vm", oid), word, oned.events)
    return oid


def _act(one: Any, word: str, events: list[Any]) -> None:
    if word not in _SCHEDULABLE:
        raise RefusalError(ACTION, f'Action "{word}" is not supported')
    state = state_name(one)
    time = now()
    hard = word.endswith("-hard")
    if word.startswith("terminate"):
        if not _terminate(one, hard, events, time):
            raise RefusalError(
                ACTION,
                f'Error performing action "{word}": Could not terminate VM {one["id"]},'
                f" wrong state {state}.",
            )
        return
    if word == "hold" and state == "PENDING":
        one["due"] = None
        _enter(events, one, "HOLD")
    elif (word, state) in (("release", "HOLD"), ("resume", "UNDEPLOYED")):
        _enter(events, one, "PENDING")
        _pend(one, time)
    elif word.startswith("undeploy") and state == "POWEROFF":
        one["history"][-1] |= {"ACTION": _HISTORY["undeploy"], "ESTIME": int(time)}
        _enter(events, one, "ACTIVE", "EPILOG_UNDEPLOY")
        _wait(one, one["fate"]["copied"], time)
    elif word.startswith("undeploy") and (
        state in ("RUNNING", "UNKNOWN") or (hard and state == "SHUTDOWN_UNDEPLOY")
    ):
        one["history"][-1]["ACTION"] = _HISTORY[word]
        _enter(events, one, "ACTIVE", "SHUTDOWN_UNDEPLOY")
        _wait(one, 0.0 if hard else one["fate"]["shutdown"], time)
    elif word == "suspend" and state == "RUNNING":
        _enter(events, one, "ACTIVE", "SAVE_SUSPEND")
        one["due"] = time
    elif word == "resume" and state in ("POWEROFF", "SUSPENDED"):
        last = one["history"][-1]
        last["ETIME"] = int(time)
        unset = dict.fromkeys(("ETIME", "PSTIME", "PETIME", "RETIME", "ACTION"), 0)
        begun = {"SEQ": last["SEQ"] + 1, "STIME": int(time), "RSTIME": int(time)}
        one["history"].append(last | unset | begun)
        _enter(events, one, "ACTIVE", f"BOOT_{state}")
        _wait(one, one["fate"]["booted"], time)
    elif word.startswith("poweroff") and (
        state in ("RUNNING", "UNKNOWN") or (hard and state == "SHUTDOWN_POWEROFF")
    ):
        one["history"][-1]["ACTION"] = _HISTORY[word]
        _enter(events, one, "ACTIVE", "SHUTDOWN_POWEROFF")
        _wait(one, 0.0 if hard else one["fate"]["shutdown"], time)
    elif not (word.startswith("reboot") and state == "RUNNING"):
        raise RefusalError(
            ACTION,
            f'Error performing action "{word}": This action is not available for state {state}',
        )


def _terminate(one: Any, hard: bool, events: list[Any], time: float) -> bool:
    """End a machine; not while its image is copied or it boots, which only a delete ends."""
    state = state_name(one)
    if state in ("INIT", "PENDING", "HOLD", "CLONING", "CLONING_FAILURE"):
        _done(one, events, time)
    elif state in ("RUNNING", "UNKNOWN") or (hard and state == "SHUTDOWN"):
        one["history"][-1]["ACTION"] = _HISTORY["terminate-hard" if hard else "terminate"]
        _enter(events, one, "ACTIVE", "SHUTDOWN")
        _wait(one, 0.0 if hard else one["fate"]["shutdown"], time)
    elif state in ("POWEROFF", "UNDEPLOYED"):
        one["history"][-1] |= {"ACTION": _HISTORY["terminate"], "ESTIME": int(time)}
        _enter(events, one, "ACTIVE", "EPILOG")
        one["due"] = time
    elif state.endswith("_FAILURE"):
        _delete(one, events, time)
    else:
        return state == "DONE"
    return True


def _delete(one: Any, events: list[Any], time: float) -> None:
    one["history"][-1] |= {"ACTION": _HISTORY["delete"], "ETIME": int(time)}
    _enter(events, one, "ACTIVE", "CLEANUP_DELETE")
    one["due"] = time


def vm_recover(oned: Any, user: Any, oid: int, operation: int) -> int:
    """Do ``one.vm.recover``, of which 3, delete, is known here, and 2, retry, for migrations."""
    if operation == 2 and oned.world.get("vm", oid).get("move"):
        oned.world.may(user, "ADMIN", "vm", oid)
        oned.world.get("vm", oid)["due"] = now()
        return oid
    if operation != 3:
        raise RefusalError(ACTION, "Wrong recovery operation code")
    oned.world.may(user, "ADMIN", "vm", oid)
    one = oned.world.get("vm", oid)
    if one["state"] == _STATE["ACTIVE"]:
        _delete(one, oned.events, now())
    elif state_name(one) != "DONE":
        _done(one, oned.events, now())
    return oid


# -- scheduled actions -----------------------------------------------------------------------------


def schedule(one: Any, wanted: list[dict[str, str]], first: int) -> None:
    """Take the ``SCHED_ACTION`` of a template; a time that begins with + counts from now."""
    for number, action in enumerate(wanted, first):
        word = action.get("ACTION", "")
        time = action.get("TIME", "")
        if word not in _SCHEDULABLE:
            raise RefusalError(INTERNAL, f"{word} is not supported.")
        if not re.fullmatch(r"\+?\d+", time):
            raise RefusalError(
                INTERNAL, f"Unable to parse the time value or value is empty: {time}"
            )
        when = int(time) + (int(one["created"]) if time.startswith("+") else 0)
        one["scheduled"].append({"ID": number, "ACTION": word, "TIME": when, "DONE": -1})


def _scheduled(world: World, one: Any, events: list[Any], time: float) -> None:
    for action in one["scheduled"]:
        if one["state"] == _STATE["DONE"] or action["DONE"] > 0 or action["TIME"] >= time:
            continue
        action["DONE"] = int(time)
        try:
            _act(one, action["ACTION"], events)
        except RefusalError as refusal:
            action["MESSAGE"] = f"{stamp()} : {refusal.text}"


# -- hooks -----------------------------------------------------------------------------------------


def run_hooks(oned: Any, one: Any, xml: str) -> None:
    """Run the hooks of a machine's new state, each in a thread, as OpenNebula's hook manager."""
    for hook in list(oned.world.pool("hook").values()):
        template = hook["template"]
        wanted = [at.get(template, key).upper() for key in ("RESOURCE", "STATE", "LCM_STATE")]
        if hook["kind"] != "state" or wanted != ["VM", STATES[one["state"]], LCM[one["lcm"]]]:
            continue
        command = at.get(template, "COMMAND")
        if not command.startswith("/"):
            command = f"{oned.hooks}/{command}"
        encoded = base64.b64encode(xml.encode()).decode()
        arguments = " ".join(
            encoded if word == "$TEMPLATE" else word
            for word in at.get(template, "ARGUMENTS").split()
        )
        typed = at.get(template, "ARGUMENTS_STDIN").upper() in ("YES", "TRUE")
        line = command if typed or not arguments else f"{command} {arguments}"
        threading.Thread(
            target=_run_hook,
            args=(oned, hook["name"], one["id"], line, arguments if typed else ""),
            daemon=True,
        ).start()


def _run_hook(oned: Any, name: str, vm: int, line: str, typed: str) -> None:
    folder = Path(oned.hooks) if oned.hooks else None
    done = subprocess.run(
        line, shell=True, input=typed, cwd=folder, capture_output=True, text=True, check=False
    )
    oned.hook_runs.append((name, vm, done.returncode, done.stdout + done.stderr))
