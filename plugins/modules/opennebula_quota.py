#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_quota``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_quota
short_description: Manages the quotas of a user or a group in OpenNebula
version_added: "0.1.0"
description:
  - Sets limits, and keeps those that are not listed, which oned's own call would reset.
  - A limit is a number, C(unlimited), or C(default) for oned's default quota.
  - With C(state=absent) the listed limits, or all when none is listed, become C(default).
    Those of a cluster change only if it is listed.
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.entries
  - b2ct.cloud.opennebula.owners
options:
  user:
    description: Name of the user.
    type: str
  group:
    description: Name of the group.
    type: str
  all_users:
    description:
      - Manage oned's default quota instead, which holds where a user's own limit is C(default).
      - There C(default) is the same as C(unlimited).
    type: bool
    choices: [true]
  vm:
    description:
      - Limits for VMs, such as C(VMS), C(CPU), C(MEMORY) (in MB), C(RUNNING_VMS) and
        C(SYSTEM_DISK_SIZE) (in MB).
    type: dict
  clusters:
    description:
      - Limits like those of O(vm) by cluster name, for the VMs that run there. Needs
        OpenNebula 7.
      - There C(default) is the same as C(unlimited).
    type: dict
    version_added: "0.4.0"
  datastores:
    description: Limits by datastore name, C(SIZE) (in MB) and C(IMAGES).
    type: dict
  networks:
    description: Limits by virtual network name, C(LEASES).
    type: dict
  images:
    description: Limits by image name, C(RVMS).
    type: dict
"""

EXAMPLES = r"""
- name: Limit the experiment
  b2ct.cloud.opennebula_quota:
    group: belle
    vm: {CPU: 200, MEMORY: 409600, VMS: 100}
    datastores:
      images: {SIZE: 200000, IMAGES: unlimited}
    networks:
      public: {LEASES: 20}

- name: Limit several users in one call
  b2ct.cloud.opennebula_quota:
    entries:
      - {user: ada, vm: {VMS: 10}}
      - {user: grace, vm: {VMS: 20}}
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [limit CPU of group 'belle' to 200]
id:
  description: ID of the object; null when it does not exist (yet).
  returned: success, without O(entries)
  type: int
  sample: 100
problems:
  description: The error of each failed entry.
  returned: when all O(entries) were tried
  type: list
  elements: str
  version_added: "0.5.0"
"""

from collections.abc import Iterable
from typing import Any, ClassVar
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import quotas
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import (
    OWNERS_OPTION,
    ChangePlan,
    Kind,
    Step,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.entries import run_with_entries


class Quota(Kind):
    """The quota limits of a user, a group, or all users."""

    options: ClassVar[dict[str, Any]] = {}  # neither a name nor a template
    absent_is_change = True
    dropped_hint = quotas.UNKNOWN_METRIC_HINT

    @property
    def owner_kind(self) -> str:
        return "user" if self.params["user"] else "group"

    @property
    def label(self) -> str:
        if self.params["all_users"]:
            return "all users"
        return f"{self.owner_kind} {self.params[self.owner_kind]!r}"

    def find(self) -> Element | None:
        """Return the XML with the current limits; None in check mode if the owner is missing."""
        # An older oned would apply a cluster's limits to the whole cloud.
        if self.params["clusters"] and self.is_before_7:
            raise OneError("quotas for a cluster need OpenNebula 7", "remove clusters")
        if self.params["all_users"]:
            return self.client.info("one.userquota.info")
        owner_id = self.lookup.id_of(self.owner_kind, self.params[self.owner_kind])
        if owner_id < 0:
            return None
        pool_entry = self.lookup.quotas(self.owner_kind, owner_id)
        if pool_entry is not None and not self.plan(pool_entry).steps:
            return pool_entry
        # A change resends the other limits too, so read their latest values.
        return self.client.info(f"one.{self.owner_kind}.info", owner_id)

    def find_again(self, element: Element | None, response: Any) -> Element | None:  # noqa: ANN401
        return self.find()  # no name has changed, so the cached pools stay valid

    def plan(self, element: Element | None) -> ChangePlan:
        """Return the plan with one step for each quota entry whose limits differ."""
        if element is None:  # in check mode, before its user or group exists
            return ChangePlan([Step(f"limit {self.label}", "")], {}, {})
        plan = ChangePlan([])
        for option, (section, kind) in quotas.SECTIONS.items():
            current = quotas.current_limits(element, section)
            for object_id, limits in self._requested_limits(option, kind, current).items():
                plan.steps += self._update_steps(
                    element, plan, (section, object_id), limits, current.get(object_id, {})
                )
        return plan

    def _requested_limits(
        self, option: str, kind: str | None, current: dict[str, dict[str, str]]
    ) -> dict[str, dict[str, str]]:
        """Return a quota option's requested limits by object ID, which is "" for VM limits.

        ``kind`` is the type of the limited objects, or None for the option ``vm``. With ``state:
        absent``, each named limit becomes "-1", the default. If the task names no limits at all,
        that applies to all current ones except those of clusters.
        """
        limits_by_name = self.params[option]
        is_absent = self.params["state"] == "absent"
        if limits_by_name is None:
            no_option_given = all(self.params[name] is None for name in quotas.SECTIONS)
            if not (is_absent and no_option_given) or kind == "cluster":
                return {}
            return {object_id: dict.fromkeys(limits, "-1") for object_id, limits in current.items()}
        limits_by_object = {"": limits_by_name} if kind is None else limits_by_name
        requested = {}
        for name, limits in limits_by_object.items():
            object_id = "" if kind is None else str(self.lookup.id_of(kind, str(name)))
            if not isinstance(limits, dict):
                raise OneError(f"{option} of {self.label} must map names to limits")
            if selector_keys := {"ID", "CLUSTER_IDS"} & {str(key).upper() for key in limits}:
                raise OneError(
                    f"{option}: {min(selector_keys)} of {self.label} is not a limit",
                    "write the limits below the name of their cluster, datastore, network or image",
                )
            if kind == "cluster":
                self._refuse_shared_quota(str(name), object_id, current)
            requested[object_id] = {
                str(key).upper(): "-1"
                if is_absent
                else quotas.parse_limit(value, f"{option}: {key}")
                for key, value in limits.items()
            }
        return requested

    def _refuse_shared_quota(
        self, cluster_name: str, cluster_id: str, existing_id_lists: Iterable[str]
    ) -> None:
        """Raise OneError if a cluster already shares one quota with other clusters."""
        for id_list in existing_id_lists:
            if id_list != cluster_id and cluster_id in id_list.split(","):
                raise OneError(
                    f"{self.label} has one quota for the clusters {id_list} together, and oned"
                    f" allows no second one for {cluster_name!r}",
                    f"remove that quota with one{self.owner_kind} quota, or leave this cluster out",
                )

    def _update_steps(
        self,
        element: Element,
        plan: ChangePlan,
        section_and_id: tuple[str, str],
        requested: dict[str, str],
        current: dict[str, str],
    ) -> list[Step]:
        """Return the step that updates one quota entry, and add the change to the plan's diff.

        The list is empty if no limit differs. A requested "-1" means unset. The entry's other
        limits are sent along, because oned resets what a call omits.
        """
        section, object_id = section_and_id
        unset = quotas.unset_value(
            "default" if self.params["all_users"] else self.owner_kind, section
        )
        requested = {
            metric: unset if limit == "-1" else limit for metric, limit in requested.items()
        }
        differing = {
            metric: limit
            for metric, limit in requested.items()
            if not quotas.limits_equal(limit, current.get(metric, unset))
        }
        if not differing:
            return []
        summary = ", ".join(
            f"{metric} to {quotas.SPECIAL_NAMES.get(limit, limit)}"
            for metric, limit in sorted(differing.items())
        )
        object_label = f" ({section.lower()} {object_id})" if object_id else ""
        for key, value in differing.items():
            diff_key = f"{section.lower()}{object_label}.{key}"
            plan.before[diff_key] = quotas.SPECIAL_NAMES.get(
                current.get(key, unset), current.get(key)
            )
            plan.after[diff_key] = quotas.SPECIAL_NAMES.get(value, value)
        description = f"limit {summary} for {self.label}{object_label}"
        template_text = quotas.quota_template(section, object_id, {**current, **requested})
        if self.params["all_users"]:
            return [Step(description, "one.userquota.update", (template_text,))]
        return [
            Step(
                description,
                f"one.{self.owner_kind}.quota",
                (number_of(element, "ID"), template_text),
            )
        ]


def main() -> None:
    """Run the module."""
    run_with_entries(
        Quota,
        OWNERS_OPTION
        | {"user": {"type": "str"}, "group": {"type": "str"}}
        | {"all_users": {"type": "bool", "choices": [True]}}
        | {option: {"type": "dict"} for option in quotas.SECTIONS},
        required_one_of=[("user", "group", "all_users")],
        mutually_exclusive=[("user", "group", "all_users"), ("all_users", "clusters")],
    )


if __name__ == "__main__":
    main()
