#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_acl``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_acl
short_description: Manages an ACL rule in OpenNebula
version_added: "0.1.0"
description:
  - Grants and revokes rights. A rule is identified by its users, resources and zone. When its
    rights change, the new rule is added before the old one is removed.
  - With C(state=absent) all rules for the same users, resources and zone are removed.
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
    OWNERS_OPTION,
    ChangePlan,
    Kind,
    Step,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.entries import run_with_entries


class Acl(Kind):
    """An ACL rule."""

    options: ClassVar[dict[str, Any]] = {}  # neither a name nor a template
    absent_is_change = True

    @property
    def label(self) -> str:
        resources = "+".join(self._resources)
        return f"rule {self.params['users']} {resources}/{self.params['which']}"

    @property
    def _resources(self) -> list[str]:
        return [name for name in rules.RESOURCES if name in self.params["resources"]]

    def find(self) -> Element | None:
        """Return all ACL rules; :meth:`plan` picks those of the task's scope."""
        return self.lookup.rules()

    def find_again(self, element: Element | None, response: Any) -> Element | None:  # noqa: ANN401
        return self.find()  # no name has changed, so the cached pools stay valid

    def plan(self, element: Element | None) -> ChangePlan:
        """Return the plan that adds the rule, and removes rules that it supersedes.

        Those have the same scope (users, resources and zone), but other rights. With ``state:
        absent``, all rules of the scope are removed. ``element`` is oned's whole ACL pool.
        """
        scope = rules.encode_scope(self.params, self.lookup.id_of)
        same_scope = [
            rule
            for rule in ([] if element is None else element.findall("ACL"))
            if rules.scope_of(rule) == scope
        ]
        is_absent = self.params["state"] == "absent"
        if not is_absent and not self.params["rights"]:
            raise OneError(f"{self.label} grants no rights", "list at least one in rights")
        rights = 0 if is_absent else rules.encode_rights(self.params)
        if rules.is_complete(scope):
            self._refuse_duplicate_scope(scope, rights)
        plan = ChangePlan([])
        if rights and not any(rules.rights_of(rule) == rights for rule in same_scope):
            text = f"{self.label} {_rights_text(rights)} {self.params['zone']}"
            arguments = rules.arguments_of(scope, rights)
            plan.steps.append(Step(f"add {text}", "one.acl.addrule", arguments))
            plan.after["added"] = text
        for rule in same_scope:
            if rules.rights_of(rule) != rights:
                text = text_of(rule, "STRING")
                rule_id = number_of(rule, "ID")
                description = f"remove rule {rule_id}: {text}"
                plan.steps.append(Step(description, "one.acl.delrule", (rule_id,)))
                plan.before[f"rule {rule_id}"] = text
        return plan

    def _refuse_duplicate_scope(self, scope: tuple[int, ...], rights: int) -> None:
        """Raise OneError if an earlier entry has the same scope but other rights.

        The two entries would replace each other's rule in every run.
        """
        earlier_label, earlier_rights = self.lookup.requested_rules.setdefault(
            scope, (self.label, rights)
        )
        if earlier_rights != rights:
            raise OneError(
                f"{self.label} has the same users and resources as {earlier_label}",
                "write one entry with all rights",
            )


def _rights_text(rights: int) -> str:
    """Return a rights bit mask as text, such as ``USE+MANAGE``."""
    return "+".join(name for name, bit in rules.RIGHTS.items() if rights & bit)


def main() -> None:
    """Run the module."""
    run_with_entries(
        Acl,
        {
            **OWNERS_OPTION,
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
