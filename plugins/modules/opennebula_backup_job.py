#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_backup_job``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_backup_job
short_description: Manages a backup job in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes the jobs that back up VMs. Removing a job keeps its
    backups.
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.template
  - b2ct.cloud.opennebula.owned
options:
  datastore:
    description: Name of the datastore of the type backup.
    type: str
  machines:
    description:
      - IDs of all its VMs, in backup order. One that is terminated is
        left out with a warning.
      - Not changed when omitted.
    type: list
    elements: int
  keep:
    description: How many backups of each VM are kept; 0 keeps all.
    type: int
  time:
    description:
      - When it starts, such as C(02:30), in the time zone of the host that runs the module.
      - Sets the job's oldest weekly schedule that has no end, or adds one. Other schedules stay.
    type: str
  days:
    description: The days of O(time).
    type: list
    elements: str
    choices: [Sun, Mon, Tue, Wed, Thu, Fri, Sat]
    default: [Sun, Mon, Tue, Wed, Thu, Fri, Sat]
"""

EXAMPLES = r"""
- name: Back up two VMs every night
  b2ct.cloud.opennebula_backup_job:
    name: nightly
    datastore: backups
    machines: [12, 14]
    time: '02:30'
    keep: 7
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [create backup job 'nightly']
id:
  description: ID of the object; null when it does not exist (yet).
  returned: success
  type: int
  sample: 100
"""

import re
from datetime import datetime, timedelta
from functools import cached_property
from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.node.vms import read_vms
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import template as texts
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import (
    ChangePlan,
    Step,
    run,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.owned import Owned

#: Weekdays in the order of their numbers in DAYS, and the REPEAT value for weekly
#: (ScheduledAction.h).
_WEEKDAYS = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
_REPEAT_WEEKLY = "0"


class BackupJob(Owned):
    """A backup job."""

    noun = "backup job"
    any_case_keys = frozenset(
        {"BACKUP_VOLATILE", "EXECUTION", "FS_FREEZE", "INCREMENT_MODE", "MODE"}
    )

    def settings(self, element: Element) -> dict[str, Any]:
        return {**super().settings(element), "priority": number_of(element, "PRIORITY")}

    def requested_settings(self) -> dict[str, Any]:
        """Return the requested settings, with the template's ``PRIORITY`` as ``priority``."""
        priority = str(super().requested_template().get("PRIORITY", "")).strip()
        if priority and not re.fullmatch("[0-9]{1,2}", priority):
            raise OneError(f"{self.label} has the PRIORITY {priority!r}", "write 0 to 99")
        return {**super().requested_settings(), **({"priority": int(priority)} if priority else {})}

    def steps_for_setting(self, key: str, before: Any, after: Any, object_id: int) -> list[Step]:  # noqa: ANN401 - of any setting
        if key != "priority":
            return super().steps_for_setting(key, before, after, object_id)
        description = f"change the priority of {self.label} from {before} to {after}"
        return [Step(description, f"{self.prefix}.priority", (object_id, after))]

    def requested_template(self) -> dict[str, Any]:
        """Return the job's attributes, from ``template`` and the module's other options."""
        requested = super().requested_template()
        requested.pop("PRIORITY", None)  # oned drops it from an update
        disk_ids = requested.get("DISK_IDS")
        if isinstance(disk_ids, str) and re.fullmatch(
            r"[0-9]+(, *[0-9]+)*", disk_ids
        ):  # oned sorts them
            requested["DISK_IDS"] = ",".join(map(str, sorted(set(map(int, disk_ids.split(","))))))
        if self.params["datastore"] is not None:
            datastore_id = self.lookup.id_of("datastore", self.params["datastore"])
            requested["DATASTORE_ID"] = str(datastore_id)
        if self.params["keep"] is not None:
            requested["KEEP_LAST"] = str(self.params["keep"])
        if self.params["machines"] is not None:
            requested["BACKUP_VMS"] = self._existing_vm_ids
        return requested

    @cached_property
    def _existing_vm_ids(self) -> str:
        """The requested VM IDs that exist, separated by commas. Warns about the others.

        oned removes a VM from its backup job when the VM is terminated.
        """
        existing_ids = set[int]()
        requested_ids = self.params["machines"]
        vms = read_vms(self.client, lambda vm_id, _: existing_ids.add(vm_id), extended=False)
        existing_ids.update([vm.vm_id for vm in vms])
        for vm_id in sorted(set(requested_ids) - existing_ids):
            self.lookup.warn(f"{self.label} leaves out VM {vm_id}, which does not exist")
        return ",".join(
            str(vm_id) for vm_id in dict.fromkeys(requested_ids) if vm_id in existing_ids
        )

    def requested_extras(self) -> dict[str, Any]:
        """Validate ``time`` and ``days``, and return the requested schedule for the diff."""
        if self.params["time"] is None:
            return {}
        if not re.match(r"([01]\d|2[0-3]):[0-5]\d\Z", self.params["time"]) or not self._day_numbers:
            raise OneError(
                f"the time {self.params['time']!r} is not valid, or has no days",
                "write it in quotes, such as '02:30'",
            )
        return {"schedule": [f"{self.params['time']} on days {self._day_numbers}"]}

    @property
    def _day_numbers(self) -> str:
        """The requested weekdays as oned's ``DAYS`` value, such as ``0,3``."""
        return ",".join(
            str(day_number)
            for day_number, day in enumerate(_WEEKDAYS)
            if day in self.params["days"]
        )

    def plan_extras(self, element: Element) -> ChangePlan:
        """Return the plan that adds or updates the job's weekly scheduled action.

        Its ``TIME`` is the next occurrence of the requested time on one of the requested weekdays.
        """
        # b2ct's action is the oldest weekly one. It is updated in place, so that it stays the
        # oldest.
        weekly = filter(_is_weekly, element.findall("TEMPLATE/SCHED_ACTION"))
        own_actions = sorted(weekly, key=lambda own_action: number_of(own_action, "ID"))[:1]
        before = {"schedule": list(map(_describe_schedule, own_actions))}
        after = self.requested_extras()
        if not after or before == after:
            return ChangePlan([])
        hour, minute = map(int, self.params["time"].split(":"))
        now = datetime.now()
        first_run = now.replace(hour=hour, minute=minute, second=0, microsecond=0)
        while (
            first_run <= now
            or _WEEKDAYS[first_run.isoweekday() % 7] not in self.params["days"]
            # skipped by the switch to daylight saving time
            or datetime.fromtimestamp(first_run.timestamp()) != first_run
        ):
            first_run += timedelta(days=1)
        action = {
            "TIME": str(int(first_run.timestamp())),
            "REPEAT": _REPEAT_WEEKLY,
            "DAYS": self._day_numbers,
        }
        job_id = number_of(element, "ID")
        template_text = texts.compose({"SCHED_ACTION": action})
        method = f"{self.prefix}.{'schedupdate' if own_actions else 'schedadd'}"
        arguments = (
            job_id,
            *(number_of(own_action, "ID") for own_action in own_actions),
            template_text,
        )
        return ChangePlan([Step(f"schedule {self.label}", method, arguments)], before, after)


def _is_weekly(action: Element) -> bool:
    """Return whether a scheduled action repeats weekly without an end."""
    return text_of(action, "REPEAT") == _REPEAT_WEEKLY and number_of(action, "END_TYPE") <= 0


def _describe_schedule(action: Element) -> str:
    """Describe a weekly scheduled action, such as ``02:30 on days 0,3``.

    oned advances ``TIME`` by whole days, so only its time of day matters. It is clamped to a range
    that ``datetime`` accepts.
    """
    timestamp = min(max(number_of(action, "TIME"), 0), 1 << 33)
    return f"{datetime.fromtimestamp(timestamp):%H:%M} on days {text_of(action, 'DAYS')}"


def main() -> None:
    """Run the module."""
    run(
        BackupJob,
        {
            "datastore": {"type": "str"},
            "machines": {"type": "list", "elements": "int"},
            "keep": {"type": "int"},
            "time": {"type": "str"},
            "days": {"type": "list", "elements": "str", "choices": _WEEKDAYS, "default": _WEEKDAYS},
        },
    )


if __name__ == "__main__":
    main()
