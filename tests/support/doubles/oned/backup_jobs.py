"""Backup jobs, modelled on BackupJob.cc, BackupJobAPI.cc and ScheduledAction.cc of 7.4.

The jobs are only stored; they never run.
"""

from __future__ import annotations

from typing import Any

from . import attributes as attrs
from .core import ACTION, INTERNAL, RefusalError, World, check_name

_DEFAULTS = {"KEEP_LAST": "0", "BACKUP_VOLATILE": "NO", "FS_FREEZE": "NONE", "MODE": "FULL",
             "EXECUTION": "SEQUENTIAL", "BACKUP_VMS": ""}  # fmt: skip
#: The accepted values besides the default. oned replaces any other value with the default.
_ALLOWED_VALUES = {"BACKUP_VOLATILE": ["YES"], "FS_FREEZE": ["AGENT", "SUSPEND"],
                   "MODE": ["INCREMENT"],
                   "EXECUTION": ["PARALLEL"]}  # fmt: skip
_VM_LIST_TAGS = ("UPDATED_VMS", "OUTDATED_VMS", "BACKING_UP_VMS", "ERROR_VMS")


def allocate(oned: Any, user: Any, text: str) -> int:
    """Handle one.backupjob.allocate: create a job from a template, and return its ID.

    A priority that is missing or not from 0 to 99 becomes the default, 50.
    """
    world = oned.world
    template = oned.world.read_template(text)
    world.may(user, "CREATE", "backupjob")
    name = attrs.get(template, "NAME")
    check_name(name)
    world.refuse_taken("backupjob", name, user["id"])
    priority_text = attrs.get(template, "PRIORITY")
    updated(world, {"id": -1, "template": template}, [])
    job_priority = (
        int(priority_text) if priority_text.isdecimal() and int(priority_text) < 100 else 50
    )
    fields = {"template": template, "priority": job_priority, "actions": [], "last": 0}
    return world.insert("backupjob", user, name, **fields)


def updated(world: World, job: Any, before: attrs.Template) -> None:
    """Normalize a new or updated job's template, and refuse a VM that is in another job.

    Missing or invalid settings get their defaults. Name, priority and schedule are removed, because
    they are stored apart from the template.
    """
    template = job["template"]
    for key in ("NAME", "PRIORITY", "SCHED_ACTION"):
        attrs.take(template, key)
    for key, default in _DEFAULTS.items():
        value = attrs.get(template, key).upper()
        attrs.put(
            template,
            key,
            value if value and value in _ALLOWED_VALUES.get(key, [value]) else default,
        )
    if disks := attrs.get(template, "DISK_IDS"):
        attrs.put(template, "DISK_IDS", ",".join(map(str, sorted(set(map(int, disks.split(",")))))))
    for other_job in world.pool("backupjob").values():
        for vm_id in _vm_ids(world, other_job) if other_job["id"] != job["id"] else ():
            if vm_id in _vm_ids(world, job):
                raise RefusalError(
                    INTERNAL,
                    f"Unable to add VM {vm_id} to Backup Job {job['id']}."
                    f" It's already in Backup Job {other_job['id']}",
                )


def _vm_ids(world: World, job: Any) -> list[str]:
    """Return the IDs of a job's VMs, except those that have been terminated."""
    terminated = {vm_id for vm_id, vm in world.pool("vm").items() if vm["state"] == 6}
    return [
        vm_id
        for vm_id in attrs.get(job["template"], "BACKUP_VMS").split(",")
        if vm_id and vm_id not in terminated
    ]


def priority(oned: Any, user: Any, oid: int, level: int) -> int:
    """Handle one.backupjob.priority; a priority above 50 needs the ADMIN right."""
    oned.world.may(user, "ADMIN" if level > 50 else "MANAGE", "backupjob", oid)
    oned.world.get("backupjob", oid)["priority"] = level
    return oid


def schedadd(oned: Any, user: Any, oid: int, text: str) -> int:
    """Handle one.backupjob.schedadd: add a scheduled action to a job, and return its ID."""
    oned.world.may(user, "MANAGE", "backupjob", oid)
    schedule = attrs.get(oned.world.read_template(text), "SCHED_ACTION")
    if not schedule:
        raise RefusalError(ACTION, "No SCHED_ACTION attribute in template")
    if schedule.get("REPEAT", "-1") != "-1" and not schedule.get("DAYS"):
        raise RefusalError(ACTION, "Repeat set, but DAYS are empty")
    action = {"ID": oned.world.next_id("action"), "PARENT_ID": oid, "TYPE": "BACKUPJOB",
              "ACTION": "backup", "ARGS": "", "TIME": schedule["TIME"],
              "REPEAT": schedule.get("REPEAT", -1), "DAYS": schedule.get("DAYS", ""),
              "END_TYPE": -1,
              "END_VALUE": -1, "DONE": -1, "MESSAGE": "", "WARNING": 0}  # fmt: skip
    oned.world.get("backupjob", oid)["actions"].append(action)
    return action["ID"]


def schedupdate(oned: Any, user: Any, oid: int, action_id: int, text: str) -> int:
    """Handle one.backupjob.schedupdate: change the times of a job's scheduled action."""
    oned.world.may(user, "MANAGE", "backupjob", oid)
    actions = oned.world.get("backupjob", oid)["actions"]
    action = next((candidate for candidate in actions if candidate["ID"] == action_id), None)
    if action is None:
        raise RefusalError(INTERNAL, f"SCHED_ACTION with id = {action_id} doesn't exist")
    schedule = attrs.get(oned.world.read_template(text), "SCHED_ACTION")
    action.update({key: schedule[key] for key in ("TIME", "REPEAT", "DAYS") if key in schedule})
    return action_id


def xml(world: World, job: Any, extended: bool = True) -> str:
    """Return a job's XML; unless ``extended``, it has only the IDs of its scheduled actions.

    The lists of VMs by backup state are empty unless a test fills them.
    """
    template = list(job["template"])
    attrs.take(template, "BACKUP_VMS")
    attrs.put(template, "BACKUP_VMS", ",".join(_vm_ids(world, job)))
    for action in job["actions"] if extended else ():
        template.append(["SCHED_ACTION", {key: str(value) for key, value in action.items()}])
    return (
        f"<BACKUPJOB>{world.head(job)}{world.permissions(job)}"
        f"<PRIORITY>{job.get('priority', 50)}</PRIORITY>"
        f"<LAST_BACKUP_TIME>{job['last']}</LAST_BACKUP_TIME>"
        "<LAST_BACKUP_DURATION>0</LAST_BACKUP_DURATION>"
        f"{world.ids('SCHED_ACTIONS', (action['ID'] for action in job['actions']))}"
        f"{''.join(world.ids(tag, job.get(tag, ())) for tag in _VM_LIST_TAGS)}"
        f"{attrs.to_xml(template)}</BACKUPJOB>"
    )
