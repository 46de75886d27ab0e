#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_default_quota``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_default_quota
short_description: Keeps the default quota of OpenNebula's users finite
version_added: "0.7.0"
description:
  - The default quota applies to each user who has no limit of their own. This module sets it for
    VMs, each image or file datastore, and each virtual network.
  - A limit that the task does not list is left alone, unless it is unlimited. It then gets the
    built-in value. Users who already work without that limit get C(unlimited) as their own.
  - A user who is unlimited on all networks, or in all datastores, stays so on a new one.
  - A limit is a number, C(unlimited), or C(default) for the built-in value.
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.owners
options:
  state:
    description: The default quota always exists.
    type: str
    choices: [present]
    default: present
  vm:
    description:
      - Limits for VMs. The built-in values are 10 C(VMS), 20 C(CPU), 51200 MB of C(MEMORY), and a
        C(SYSTEM_DISK_SIZE) of 512000 MB.
    type: dict
    default: {}
  each_datastore:
    description: The built-in values are 20 C(IMAGES), with a C(SIZE) of 512000 MB.
    type: dict
    default: {}
  each_network:
    description: The built-in value is 20 C(LEASES).
    type: dict
    default: {}
  quotas:
    description: Entries of M(b2ct.cloud.opennebula_quota). Their limits are left alone.
    type: list
    elements: dict
    default: []
  exempt_users:
    description: Service accounts. They get C(unlimited) where they have no limit of their own.
    type: list
    elements: str
    default: []
"""

EXAMPLES = r"""
- name: Allow each user 64 CPUs, and keep the other built-in limits
  b2ct.cloud.opennebula_default_quota:
    vm: {CPU: 64}
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [limit CPU to 64 for all users]
"""

from collections.abc import Iterator, Mapping
from functools import cached_property
from typing import Any, ClassVar, NamedTuple
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.node.vms import ANY_STATE
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import quotas
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import (
    OWNERS_OPTION,
    ChangePlan,
    Kind,
    Step,
    run,
)

_DEFAULT = "-1"
_UNLIMITED = "-2"
#: option -> (section of a quota template, built-in limits)
_BUILT_IN = {
    "vm": ("VM", {"VMS": "10", "CPU": "20", "MEMORY": "51200", "SYSTEM_DISK_SIZE": "512000"}),
    "each_datastore": ("DATASTORE", {"IMAGES": "20", "SIZE": "512000"}),
    "each_network": ("NETWORK", {"LEASES": "20"}),
}
#: Image and file datastores. A limit on a backup datastore would stop the admin's backup jobs.
_LIMITED_DATASTORE_TYPES = (0, 2)
#: As the last ID of a pool query, this asks for a page of two objects.
_SMALLEST_PAGE = -2


class Limit(NamedTuple):
    """Identifies one limit of a quota. ``object_id`` is "" in the section ``VM``."""

    section: str
    object_id: str
    metric: str

    def __str__(self) -> str:
        if self.object_id:
            return f"{self.metric} ({self.section.lower()} {self.object_id})"
        return self.metric

    def value_in(self, quota: Element, unset: str) -> str:
        """Return this limit's value in the XML of a quota."""
        limits = quotas.current_limits(quota, self.section).get(self.object_id, {})
        return limits.get(self.metric, unset)

    def is_lifted_in_all(self, others: list[Limit], quota: Element) -> bool:
        """Return whether a user's quota lifts this metric on all other datastores or networks."""
        values = set()
        for other in others:
            if (other.section, other.metric) == (self.section, self.metric):
                values.add(other.value_in(quota, _DEFAULT))
        return values == {_UNLIMITED}

    def is_in_use(self, quota: Element) -> bool:
        """Return whether a user's quota shows any use of the limited datastore or network."""
        path = f"{self.section}_QUOTA/{self.section}[ID='{self.object_id}']/{self.metric}_USED"
        return number_of(quota, path) > 0


class DefaultQuota(Kind):
    """The limits of all users who have none of their own."""

    options: ClassVar[dict[str, Any]] = {}  # neither a name nor a template
    dropped_hint = quotas.UNKNOWN_METRIC_HINT

    @property
    def label(self) -> str:
        return "the default quota"

    def find(self) -> Element | None:
        return self.client.info("one.userquota.info")

    def plan(self, element: Element | None) -> ChangePlan:
        """Return the plan. Exemptions come first, so that an interrupted run cuts nobody off."""
        assert element is not None
        plan = ChangePlan([])
        changed = {}
        finite = []
        introduced = []
        established = []
        for limit, value, is_chosen in self._wanted_limits():
            current = limit.value_in(element, _UNLIMITED)
            if current != _UNLIMITED:
                established.append(limit)
            if not is_chosen and current not in (_UNLIMITED, value):
                continue  # the admin has set it by hand
            if value != _UNLIMITED:
                finite.append(limit)
            if quotas.limits_equal(value, current):
                continue
            changed[limit] = value
            plan.before[str(limit)] = quotas.SPECIAL_NAMES.get(current, current)
            plan.after[str(limit)] = quotas.SPECIAL_NAMES.get(value, value)
            if not is_chosen:
                introduced.append(limit)
        for user in self.lookup.all_of("user"):
            plan.steps += self._exemption(user, finite, introduced, established)
        if changed:
            summary = ", ".join(f"{limit} to {value}" for limit, value in plan.after.items())
            arguments = (_quota_template(element, changed),)
            plan.steps.append(
                Step(f"limit {summary} for all users", "one.userquota.update", arguments)
            )
        return plan

    def _wanted_limits(self) -> Iterator[tuple[Limit, str, bool]]:
        """Yield each limit with its value, and whether the task has chosen that value."""
        for option, (section, built_in) in _BUILT_IN.items():
            chosen = {}
            for name, text in self.params[option].items():
                metric = str(name).upper()
                value = quotas.parse_limit(text, f"{option}: {name}")
                chosen[metric] = built_in.get(metric, _UNLIMITED) if value == _DEFAULT else value
            for object_id in self._limited_objects(section):
                for metric, value in {**built_in, **chosen}.items():
                    limit = Limit(section, object_id, metric)
                    if ("", limit) not in self._listed_limits:
                        yield limit, value, metric in chosen

    def _limited_objects(self, section: str) -> list[str]:
        """Return the IDs of a section's objects. oned counts a reservation in its parent."""
        if section == "VM":
            return [""]
        if section == "DATASTORE":
            stores = self.lookup.all_of("datastore")
            objects = [s for s in stores if number_of(s, "TYPE") in _LIMITED_DATASTORE_TYPES]
        else:
            networks = self.lookup.all_of("network")
            objects = [network for network in networks if not text_of(network, "PARENT_NETWORK_ID")]
        return [text_of(element, "ID") for element in objects]

    @cached_property
    def _listed_limits(self) -> set[tuple[str, Limit]]:
        """The limits in the option ``quotas``, each with its user's name, or "" for all users."""
        listed = set()
        for entry in self.params["quotas"]:
            if entry.get("group"):
                continue
            user = entry.get("user") or ""
            for metric in entry.get("vm") or ():
                listed.add((user, Limit("VM", "", metric.upper())))
            for option in ("datastores", "networks"):
                section, kind = quotas.SECTIONS[option]
                for name, metrics in (entry.get(option) or {}).items():
                    try:
                        object_id = str(self.lookup.id_of(str(kind), str(name)))
                    except OneError:  # opennebula_quota reports the entry
                        continue
                    listed |= {(user, Limit(section, object_id, key.upper())) for key in metrics}
        return listed

    def _exemption(
        self, user: Element, finite: list[Limit], introduced: list[Limit], established: list[Limit]
    ) -> list[Step]:
        """Return the step that frees a service account or an existing user from limits.

        ``introduced`` are those of the ``finite`` limits that the admin has not asked for, and that
        this run sets first. With a VM limit among them, the cloud had no default quota.
        ``established`` are the limits that were finite before this run.
        """
        user_id = number_of(user, "ID")
        name = text_of(user, "NAME")
        quota = self.lookup.quotas("user", user_id)
        if user_id == 0 or quota is None:
            return []
        if name in self.params["exempt_users"]:
            candidates = finite
        elif any(limit.section == "VM" for limit in introduced) and self._has_had_vm(user_id):
            candidates = introduced
        else:
            candidates = [limit for limit in introduced if limit.is_in_use(quota)]
        new_limits = [limit for limit in finite if limit not in established]
        inherited = [limit for limit in new_limits if limit.is_lifted_in_all(established, quota)]
        exempt = {
            limit: _UNLIMITED
            for limit in candidates + inherited
            if limit.value_in(quota, _DEFAULT) == _DEFAULT
            and (name, limit) not in self._listed_limits
        }
        if not exempt:
            return []
        description = f"keep {', '.join(map(str, exempt))} unlimited for user {name!r}"
        return [Step(description, "one.user.quota", (user_id, _quota_template(quota, exempt)))]

    def _has_had_vm(self, user_id: int) -> bool:
        pool = self.client.info("one.vmpool.info", user_id, 0, _SMALLEST_PAGE, ANY_STATE)
        return pool.find("VM") is not None


def _quota_template(quota: Element, changed: Mapping[Limit, str]) -> str:
    """Return the template that changes some limits of a quota, and keeps the others."""
    entries: dict[tuple[str, str], dict[str, str]] = {}
    for (section, object_id, metric), value in changed.items():
        current = quotas.current_limits(quota, section).get(object_id, {})
        entries.setdefault((section, object_id), current)[metric] = value
    return "\n".join(quotas.quota_template(*entry, limits) for entry, limits in entries.items())


def main() -> None:
    """Run the module."""
    run(
        DefaultQuota,
        {
            **OWNERS_OPTION,
            **{option: {"type": "dict", "default": {}} for option in _BUILT_IN},
            "state": {"type": "str", "default": "present", "choices": ["present"]},
            "quotas": {"type": "list", "elements": "dict", "default": []},
            "exempt_users": {"type": "list", "elements": "str", "default": []},
        },
    )


if __name__ == "__main__":
    main()
