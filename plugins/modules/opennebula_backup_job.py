#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_backup_job``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_backup_job
short_description: Manages a backup job in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes the jobs that back up VMs. Removing a job keeps its
    backups.
author:
  - The b2ct maintainers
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
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import Plan, Step, run
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.owned import Owned

#: In the order of their numbers in DAYS; and REPEAT for days of the week (ScheduledAction.h).
_DAYS = ["Sun", "Mon", "Tue", "Wed", "Thu", "Fri", "Sat"]
_WEEKLY = "0"


class BackupJob(Owned):
    """A backup job."""

    noun = "backup job"
    any_case = frozenset({"BACKUP_VOLATILE", "EXECUTION", "FS_FREEZE", "INCREMENT_MODE", "MODE"})

    def settings(self, element: Element) -> dict[str, Any]:
        return {**super().settings(element), "priority": number_of(element, "PRIORITY")}

    def requested(self) -> dict[str, Any]:
        priority = str(super().requested_template().get("PRIORITY", "")).strip()
        if priority and not re.fullmatch("[0-9]{1,2}", priority):
            raise OneError(f"{self.label} has the PRIORITY {priority!r}", "write 0 to 99")
        return {**super().requested(), **({"priority": int(priority)} if priority else {})}

    def change(self, key: str, before: Any, after: Any, number: int) -> list[Step]:  # noqa: ANN401 - of any setting
        if key != "priority":
            return super().change(key, before, after, number)
        words = f"change the priority of {self.label} from {before} to {after}"
        return [Step(words, f"{self.prefix}.priority", (number, after))]

    def requested_template(self) -> dict[str, Any]:
        requested = super().requested_template()
        requested.pop("PRIORITY", None)  # oned drops it from an update
        disks = requested.get("DISK_IDS")
        if isinstance(disks, str) and re.fullmatch(r"[0-9]+(, *[0-9]+)*", disks):  # oned sorts them
            requested["DISK_IDS"] = ",".join(map(str, sorted(set(map(int, disks.split(","))))))
        if self.params["datastore"] is not None:
            number = self.directory.number("datastore", self.params["datastore"])
            requested["DATASTORE_ID"] = str(number)
        if self.params["keep"] is not None:
            requested["KEEP_LAST"] = str(self.params["keep"])
        if self.params["machines"] is not None:
            requested["BACKUP_VMS"] = self._machines
        return requested

    @cached_property
    def _machines(self) -> str:
        """Those that exist: oned takes a machine out of its job when it is terminated."""
        living = set[int]()
        named = self.params["machines"]
        pool = read_vms(self.client, lambda number, _: living.add(number), extended=False)
        living.update([one.vm_id for one in pool])
        for number in sorted(set(named) - living):
            self.directory.warn(f"{self.label} leaves out VM {number}, which does not exist")
        return ",".join(str(number) for number in dict.fromkeys(named) if number in living)

    def requested_extras(self) -> dict[str, Any]:
        if self.params["time"] is None:
            return {}
        if not re.match(r"([01]\d|2[0-3]):[0-5]\d\Z", self.params["time"]) or not self._days:
            raise OneError(
                f"the time {self.params['time']!r} is not valid, or has no days",
                "write it in quotes, such as '02:30'",
            )
        return {"schedule": [f"{self.params['time']} on days {self._days}"]}

    @property
    def _days(self) -> str:
        return ",".join(str(at) for at, day in enumerate(_DAYS) if day in self.params["days"])

    def more(self, element: Element) -> Plan:
        # It is changed in its place, so it stays older than those that somebody adds.
        weekly = filter(_is_weekly, element.findall("TEMPLATE/SCHED_ACTION"))
        own = sorted(weekly, key=lambda one: number_of(one, "ID"))[:1]
        before = {"schedule": list(map(_schedule, own))}
        after = self.requested_extras()
        if not after or before == after:
            return Plan([])
        hour, minute = map(int, self.params["time"].split(":"))
        now = datetime.now()
        first = now.replace(hour=hour, minute=minute, second=0, microsecond=0)
        while (
            first <= now
            or _DAYS[first.isoweekday() % 7] not in self.params["days"]
            or datetime.fromtimestamp(first.timestamp()) != first  # summer time skips this hour
        ):
            first += timedelta(days=1)
        action = {"TIME": str(int(first.timestamp())), "REPEAT": _WEEKLY, "DAYS": self._days}
        number = number_of(element, "ID")
        text = texts.compose({"SCHED_ACTION": action})
        method = f"{self.prefix}.{'schedupdate' if own else 'schedadd'}"
        arguments = (number, *(number_of(one, "ID") for one in own), text)
        return Plan([Step(f"schedule {self.label}", method, arguments)], before, after)


def _is_weekly(action: Element) -> bool:
    return text_of(action, "REPEAT") == _WEEKLY and number_of(action, "END_TYPE") <= 0


def _schedule(action: Element) -> str:
    """Describe a weekly action; oned moves its TIME on by whole days."""
    moment = min(max(number_of(action, "TIME"), 0), 1 << 33)
    return f"{datetime.fromtimestamp(moment):%H:%M} on days {text_of(action, 'DAYS')}"


def main() -> None:
    """Run the module."""
    run(
        BackupJob,
        {
            "datastore": {"type": "str"},
            "machines": {"type": "list", "elements": "int"},
            "keep": {"type": "int"},
            "time": {"type": "str"},
            "days": {"type": "list", "elements": "str", "choices": _DAYS, "default": _DAYS},
        },
    )


if __name__ == "__main__":
    main()
