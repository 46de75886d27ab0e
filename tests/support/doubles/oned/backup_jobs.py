"""Backup jobs, after BackupJob.cc, BackupJobAPI.cc and ScheduledAction.cc of 7.4. None runs."""

from __future__ import annotations

from typing import Any

from . import attributes as at
from .core import ACTION, INTERNAL, RefusalError, World, check_name

_DEFAULTS = {"KEEP_LAST": "0", "BACKUP_VOLATILE": "NO", "FS_FREEZE": "NONE", "MODE": "FULL",
             "EXECUTION": "SEQUENTIAL", "BACKUP_VMS": ""}  # fmt: skip
#: oned replaces any other value with the default.
_WORDS = {"BACKUP_VOLATILE": ["YES"], "FS_FREEZE": ["AGENT", "SUSPEND"], "MODE": ["INCREMENT"],
          "EXECUTION": ["PARALLEL"]}  # fmt: skip
_LISTS = ("UPDATED_VMS", "OUTDATED_VMS", "BACKING_UP_VMS", "ERROR_VMS")


def allocate(oned: Any, user: Any, text: str) -> int:
    world = oned.world
    template = oned.world.read_template(text)
    world.may(user, "CREATE", "backupjob")
    name = at.get(template, "NAME")
    check_name(name)
    world.refuse_taken("backupjob", name, user["id"])
    wanted = at.get(template, "PRIORITY")
    updated(world, {"id": -1, "template": template}, [])
    level = int(wanted) if wanted.isdecimal() and int(wanted) < 100 else 50
    fields = {"template": template, "priority": level, "actions": [], "last": 0}
    return world.insert("backupjob", user, name, **fields)


def updated(world: World, one: Any, before: at.Template) -> None:
    """Fill in the defaults, and refuse a machine of another job."""
    template = one["template"]
    for key in ("NAME", "PRIORITY", "SCHED_ACTION"):
        at.take(template, key)
    for key, default in _DEFAULTS.items():
        value = at.get(template, key).upper()
        at.put(template, key, value if value and value in _WORDS.get(key, [value]) else default)
    if disks := at.get(template, "DISK_IDS"):
        at.put(template, "DISK_IDS", ",".join(map(str, sorted(set(map(int, disks.split(",")))))))
    for other in world.pool("backupjob").values():
        for number in _machines(world, other) if other["id"] != one["id"] else ():
            if number in _machines(world, one):
                raise RefusalError(
                    INTERNAL,
                    f"Unable to add VM {number} to Backup Job {one['id']}."
                    f" It's already in Backup Job {other['id']}",
                )


def _machines(world: World, one: Any) -> list[str]:
    """Return its machines; one that is terminated has left it."""
    done = {ident for ident, vm in world.pool("vm").items() if vm["state"] == 6}
    return [it for it in at.get(one["template"], "BACKUP_VMS").split(",") if it and it not in done]


def priority(oned: Any, user: Any, oid: int, level: int) -> int:
    oned.world.may(user, "ADMIN" if level > 50 else "MANAGE", "backupjob", oid)
    oned.world.get("backupjob", oid)["priority"] = level
    return oid


def schedadd(oned: Any, user: Any, oid: int, text: str) -> int:
    oned.world.may(user, "MANAGE", "backupjob", oid)
    wanted = at.get(oned.world.read_template(text), "SCHED_ACTION")
    if not wanted:
        raise RefusalError(ACTION, "No SCHED_ACTION attribute in template")
    if wanted.get("REPEAT", "-1") != "-1" and not wanted.get("DAYS"):
        raise RefusalError(ACTION, "Repeat set, but DAYS are empty")
    action = {"ID": oned.world.next_id("action"), "PARENT_ID": oid, "TYPE": "BACKUPJOB",
              "ACTION": "backup", "ARGS": "", "TIME": wanted["TIME"],
              "REPEAT": wanted.get("REPEAT", -1), "DAYS": wanted.get("DAYS", ""), "END_TYPE": -1,
              "END_VALUE": -1, "DONE": -1, "MESSAGE": "", "WARNING": 0}  # fmt: skip
    oned.world.get("backupjob", oid)["actions"].append(action)
    return action["ID"]


def schedupdate(oned: Any, user: Any, oid: int, number: int, text: str) -> int:
    oned.world.may(user, "MANAGE", "backupjob", oid)
    actions = oned.world.get("backupjob", oid)["actions"]
    action = next((one for one in actions if one["ID"] == number), None)
    if action is None:
        raise RefusalError(INTERNAL, f"SCHED_ACTION with id = {number} doesn't exist")
    wanted = at.get(oned.world.read_template(text), "SCHED_ACTION")
    action.update({key: wanted[key] for key in ("TIME", "REPEAT", "DAYS") if key in wanted})
    return number


def xml(world: World, one: Any, extended: bool = True) -> str:
    """Describe a job; a pool has only the IDs of its schedules. Tests fill the lists."""
    template = list(one["template"])
    at.take(template, "BACKUP_VMS")
    at.put(template, "BACKUP_VMS", ",".join(_machines(world, one)))
    for action in one["actions"] if extended else ():
        template.append(["SCHED_ACTION", {key: str(value) for key, value in action.items()}])
    return (
        f"<BACKUPJOB>{world.head(one)}{world.permissions(one)}"
        f"<PRIORITY>{one.get('priority', 50)}</PRIORITY>"
        f"<LAST_BACKUP_TIME>{one['last']}</LAST_BACKUP_TIME>"
        "<LAST_BACKUP_DURATION>0</LAST_BACKUP_DURATION>"
        f"{world.ids('SCHED_ACTIONS', (action['ID'] for action in one['actions']))}"
        f"{''.join(world.ids(tag, one.get(tag, ())) for tag in _LISTS)}"
        f"{at.to_xml(template)}</BACKUPJOB>"
    )
