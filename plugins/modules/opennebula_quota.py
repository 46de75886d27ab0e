#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_quota``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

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
author:
  - The b2ct maintainers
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
    OWNERS,
    Kind,
    Plan,
    Step,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.entries import run_with_entries


class Quota(Kind):
    """The limits of a user or a group."""

    options: ClassVar[dict[str, Any]] = {}  # neither a name nor a template
    absent_is_change = True
    dropped_hint = (
        "oned keeps only its own metrics and those of QUOTA_VM_ATTRIBUTE in oned.conf; correct the"
        " name"
    )

    @property
    def whose(self) -> str:
        return "user" if self.params["user"] else "group"

    @property
    def label(self) -> str:
        if self.params["all_users"]:
            return "all users"
        return f"{self.whose} {self.params[self.whose]!r}"

    def find(self) -> Element | None:
        # An older oned would take the limits of a cluster for those of the whole cloud.
        if self.params["clusters"] and self.is_before_7:
            raise OneError("quotas for a cluster need OpenNebula 7", "remove clusters")
        if self.params["all_users"]:
            return self.client.info("one.userquota.info")
        number = self.directory.number(self.whose, self.params[self.whose])
        if number < 0:
            return None
        listed = self.directory.quotas(self.whose, number)
        if listed is not None and not self.plan(listed).steps:
            return listed
        # A change sends the other limits, too, so it needs their latest values.
        return self.client.info(f"one.{self.whose}.info", number)

    def find_again(self, element: Element | None, answer: Any) -> Element | None:  # noqa: ANN401
        return self.find()  # no name has changed, so the cached pools stay valid

    def plan(self, element: Element | None) -> Plan:
        if element is None:  # in check mode, before its user or group exists
            return Plan([Step(f"limit {self.label}", "")], {}, {})
        plan = Plan([])
        for option, (word, kind) in quotas.SECTIONS.items():
            present = quotas.present(element, word)
            for ident, limits in self._requested(option, kind, present).items():
                plan.steps += self._compare(
                    element, plan, (word, ident), limits, present.get(ident, {})
                )
        return plan

    def _requested(
        self, option: str, kind: str | None, present: dict[str, dict[str, str]]
    ) -> dict[str, dict[str, str]]:
        """Return the requested limits by object ID, which is empty for virtual machines."""
        limits_by_name = self.params[option]
        gone = self.params["state"] == "absent"
        if limits_by_name is None:
            nothing_named = all(self.params[name] is None for name in quotas.SECTIONS)
            if not (gone and nothing_named) or kind == "cluster":
                return {}
            return {ident: dict.fromkeys(limits, "-1") for ident, limits in present.items()}
        sections = {"": limits_by_name} if kind is None else limits_by_name
        requested = {}
        for name, limits in sections.items():
            ident = "" if kind is None else str(self.directory.number(kind, str(name)))
            if not isinstance(limits, dict):
                raise OneError(f"{option} of {self.label} must map names to limits")
            if chooser := {"ID", "CLUSTER_IDS"} & {str(key).upper() for key in limits}:
                raise OneError(
                    f"{option}: {min(chooser)} of {self.label} is not a limit",
                    "write the limits below the name of their cluster, datastore, network or image",
                )
            if kind == "cluster":
                self._refuse_shared(str(name), ident, present)
            requested[ident] = {
                str(key).upper(): "-1" if gone else quotas.limit(value, f"{option}: {key}")
                for key, value in limits.items()
            }
        return requested

    def _refuse_shared(self, name: str, ident: str, present: Iterable[str]) -> None:
        for ids in present:
            if ids != ident and ident in ids.split(","):
                raise OneError(
                    f"{self.label} has one quota for the clusters {ids} together, and oned allows"
                    f" no second one for {name!r}",
                    f"remove that quota with one{self.whose} quota, or leave this cluster out",
                )

    def _compare(
        self,
        element: Element,
        plan: Plan,
        what: tuple[str, str],
        requested: dict[str, str],
        present: dict[str, str],
    ) -> list[Step]:
        word, ident = what
        unset = quotas.unset("default" if self.params["all_users"] else self.whose, word)
        requested = {k: unset if v == "-1" else v for k, v in requested.items()}
        differing = {
            k: v for k, v in requested.items() if not quotas.equal(v, present.get(k, unset))
        }
        if not differing:
            return []
        shown = ", ".join(f"{k} to {quotas.NAMES.get(v, v)}" for k, v in sorted(differing.items()))
        where = f" ({word.lower()} {ident})" if ident else ""
        for key, value in differing.items():
            name = f"{word.lower()}{where}.{key}"
            plan.before[name] = quotas.NAMES.get(present.get(key, unset), present.get(key))
            plan.after[name] = quotas.NAMES.get(value, value)
        words = f"limit {shown} for {self.label}{where}"
        text = quotas.entry(word, ident, {**present, **requested})
        if self.params["all_users"]:
            return [Step(words, "one.userquota.update", (text,))]
        return [Step(words, f"one.{self.whose}.quota", (number_of(element, "ID"), text))]


def main() -> None:
    """Run the module."""
    run_with_entries(
        Quota,
        OWNERS
        | {"user": {"type": "str"}, "group": {"type": "str"}}
        | {"all_users": {"type": "bool", "choices": [True]}}
        | {option: {"type": "dict"} for option in quotas.SECTIONS},
        required_one_of=[("user", "group", "all_users")],
        mutually_exclusive=[("user", "group", "all_users"), ("all_users", "clusters")],
    )


if __name__ == "__main__":
    main()
