#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_acl``."""

# ruff: noqa: E402 - Ansible expects the documentation before the imports

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_acl
short_description: Manages an ACL rule in OpenNebula
version_added: "0.1.0"
description:
  - Grants and revokes rights. A rule is identified by its users, resources and zone. When its
    rights change, the new rule is added before the old one is removed.
  - With C(state=absent) all rules for the same users, resources and zone are removed.
author:
  - The b2ct maintainers
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.entries
  - b2ct.cloud.opennebula.owners
options:
  users:
    description:
      - Who gets the rights. C(*) for everybody, C(@group), or C(#user), by name or ID.
      - Required without O(entries).
    type: str
  resources:
    description: Kinds of resources. Required without O(entries).
    type: list
    elements: str
    choices: [VM, HOST, NET, IMAGE, USER, TEMPLATE, GROUP, DATASTORE, CLUSTER, DOCUMENT, ZONE,
      SECGROUP, VDC, VROUTER, MARKETPLACE, MARKETPLACEAPP, VMGROUP, VNTEMPLATE, BACKUPJOB]
  which:
    description:
      - Resources to which the rule applies. C(*) for all, C(@group) for those of a group,
        C(%cluster) for those in a cluster, C(#name) for a single one (with one kind of resource).
    type: str
    default: '*'
  rights:
    description: The rights. Required unless C(state=absent).
    type: list
    elements: str
    choices: [USE, MANAGE, ADMIN, CREATE]
  zone:
    description: C(*) for all zones, or C(#) and a number.
    type: str
    default: '#0'
"""

EXAMPLES = r"""
- name: Let the operators manage the hosts of the cluster
  b2ct.cloud.opennebula_acl:
    users: '@operators'
    resources: [HOST]
    which: '%production'
    rights: [USE, MANAGE]
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: ['add the rule @100 HOST/%101 USE+MANAGE #0']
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

from typing import Any, ClassVar
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.client import OneError
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of, text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import rules
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import (
    OWNERS,
    Kind,
    Plan,
    Step,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.entries import run_with_entries


class Acl(Kind):
    """An ACL rule."""

    options: ClassVar[dict[str, Any]] = {}  # neither a name nor a template
    absent_is_change = True

    @property
    def label(self) -> str:
        what = "+".join(self._resources)
        return f"rule {self.params['users']} {what}/{self.params['which']}"

    @property
    def _resources(self) -> list[str]:
        return [name for name in rules.RESOURCES if name in self.params["resources"]]

    def find(self) -> Element | None:
        return self.directory.rules()

    def before(self, step: Step) -> None:
        self.directory.forget_rules()

    def find_again(self, element: Element | None, answer: Any) -> Element | None:  # noqa: ANN401
        return self.find()  # no name has changed, so the cached pools stay valid

    def plan(self, element: Element | None) -> Plan:
        wanted = rules.scope(self.params, self.directory.number)
        who, what, zone = wanted
        like = [
            rule
            for rule in ([] if element is None else element.findall("ACL"))
            if rules.scope_of(rule) == wanted
        ]
        gone = self.params["state"] == "absent"
        if not gone and not self.params["rights"]:
            raise OneError(f"{self.label} grants no rights", "list at least one in rights")
        rights = 0 if gone else rules.rights(self.params)
        if rules.is_complete(wanted):
            self._refuse_second(wanted, rights)
        plan = Plan([])
        if rights and not any(rules.rights_of(rule) == rights for rule in like):
            text = f"{self.label} {_words(rights)} {self.params['zone']}"
            arguments = tuple(f"{number:x}" for number in (who, what, rights, zone))
            plan.steps.append(Step(f"add {text}", "one.acl.addrule", arguments))
            plan.after["added"] = text
        for rule in like:
            if rules.rights_of(rule) != rights:
                text = text_of(rule, "STRING")
                number = number_of(rule, "ID")
                words = f"remove rule {number}: {text}"
                plan.steps.append(Step(words, "one.acl.delrule", (number,)))
                plan.before[f"rule {number}"] = text
        return plan

    def _refuse_second(self, scope: tuple[int, ...], rights: int) -> None:
        """Two entries of one scope would replace each other in each run."""
        first, its_rights = self.directory.requested_rules.setdefault(scope, (self.label, rights))
        if its_rights != rights:
            raise OneError(
                f"{self.label} has the same users and resources as {first}",
                "write one entry with all rights",
            )


def _words(rights: int) -> str:
    return "+".join(name for name, bit in rules.RIGHTS.items() if rights & bit)


def main() -> None:
    """Run the module."""
    run_with_entries(
        Acl,
        {
            **OWNERS,
            "users": {"type": "str", "required": True},
            "resources": {
                "type": "list",
                "elements": "str",
                "required": True,
                "choices": list(rules.RESOURCES),
            },
            "which": {"type": "str", "default": "*"},
            "rights": {"type": "list", "elements": "str", "choices": list(rules.RIGHTS)},
            "zone": {"type": "str", "default": "#0"},
        },
    )


if __name__ == "__main__":
    main()
