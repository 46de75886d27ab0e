#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_group``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_group
short_description: Manages a group in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes groups. M(b2ct.cloud.opennebula_user) sets the groups of a user. A
    group's administrators must be members of it.
  - A group with O(admins) gets the view C(groupadmin) of the web interface for them, unless it has
    C(GROUP_ADMIN_VIEWS) or is C(oneadmin).
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.entries
  - b2ct.cloud.opennebula.template
options:
  name:
    description: Name of the group. Either this or O(entries) is required.
    type: str
    required: false
  admins:
    description: Names of all administrators of the group. Not changed when omitted.
    type: list
    elements: str
  may_create:
    description:
      - Kinds of resources that the members may create, as in M(b2ct.cloud.opennebula_acl).
      - When omitted, a group without such a rule gets that of C(onegroup create), for C(VM),
        C(IMAGE), C(TEMPLATE), C(DOCUMENT), C(SECGROUP), C(VROUTER), C(VMGROUP) and C(BACKUPJOB).
        The built-in groups are left alone.
    type: list
    elements: str
    choices: [VM, HOST, NET, IMAGE, USER, TEMPLATE, GROUP, DATASTORE, CLUSTER, DOCUMENT, ZONE,
      SECGROUP, VDC, VROUTER, MARKETPLACE, MARKETPLACEAPP, VMGROUP, VNTEMPLATE, BACKUPJOB]
    version_added: "0.7.0"
  service:
    description: The group is for service accounts, so it gets no rule unless O(may_create) is set.
    type: bool
    version_added: "0.7.0"
"""

EXAMPLES = r"""
- name: Create the group of the experiment
  b2ct.cloud.opennebula_group:
    name: belle
    template:
      FIREEDGE: {VIEWS: cloud, DEFAULT_VIEW: cloud}
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [create group 'belle']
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

from typing import Any
from xml.etree.ElementTree import Element

from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import number_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula import rules
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import (
    BulkKind,
    ChangePlan,
    Step,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.entries import run_with_entries
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.xml import ids_of

_ADMIN_VIEWS_KEY = "GROUP_ADMIN_VIEWS"
_DEFAULT_ADMIN_VIEWS = {_ADMIN_VIEWS_KEY: "groupadmin", "GROUP_ADMIN_DEFAULT_VIEW": "groupadmin"}
#: GROUP_DEFAULT_ACLS of ``onegroup create`` (src/oca/ruby/opennebula/group.rb, 6.10 to 7.4).
_MAY_CREATE = ("VM", "IMAGE", "TEMPLATE", "DOCUMENT", "SECGROUP", "VROUTER", "VMGROUP", "BACKUPJOB")
_FIRST_CUSTOM_ID = 100


class Group(BulkKind):
    """A group."""

    noun = "group"

    def settings(self, element: Element) -> dict[str, Any]:
        names = [self.lookup.name("user", user_id) for user_id in ids_of(element, "ADMINS/ID")]
        return {"admins": sorted(names)}

    def requested_settings(self) -> dict[str, Any]:
        if self.params["admins"] is None:
            return {}
        return {"admins": sorted(set(self.params["admins"]))}

    def requested_changes(self, element: Element) -> dict[str, Any]:
        """Return the requested attributes, plus the admin views that ``onegroup create`` adds.

        The views are added only if the task names admins, and neither the group nor the task has
        such views yet. Sunstone has its own before OpenNebula 7.
        """
        requested = self.requested_template()
        current = self.template(element)
        # Skip group 0: FireEdge shows these views instead of the others, so oneadmin would lose the
        # admin view.
        if not self.params["admins"] or number_of(element, "ID") == 0:
            return requested
        for interface in ("FIREEDGE", "SUNSTONE") if self.is_before_7 else ("FIREEDGE",):
            current_views = current.get(interface, {})
            requested_views = requested.get(interface, {})
            if (
                isinstance(current_views, dict)
                and isinstance(requested_views, dict)
                and _ADMIN_VIEWS_KEY not in {**current_views, **requested_views}
            ):
                requested[interface] = {**_DEFAULT_ADMIN_VIEWS, **current_views, **requested_views}
        return requested

    def allocate_arguments(self) -> tuple[Any, ...]:
        return (self.params["name"],)

    def plan_extras(self, element: Element) -> ChangePlan:
        """Return the plan for the ACL rule that lets the members create resources."""
        group_id = number_of(element, "ID")
        current = rules.creation_rules(self.lookup.rules(), group_id)
        plan = ChangePlan([])
        requested = self.params["may_create"]
        if requested is None and (current or self.params["service"] or group_id < _FIRST_CUSTOM_ID):
            return plan
        types = _MAY_CREATE if requested is None else requested
        wanted = [name for name in rules.RESOURCES if name in types]
        if wanted and wanted not in current.values():
            rule = {"users": f"@{group_id}", "resources": wanted, "zone": "*"}
            scope = rules.encode_scope(rule, self.lookup.id_of)
            arguments = rules.arguments_of(scope, rules.RIGHTS["CREATE"])
            description = f"let {self.label} create {'+'.join(wanted)}"
            plan.steps.append(Step(description, "one.acl.addrule", arguments))
            plan.after["may_create"] = wanted
        for rule_id, granted in current.items():
            if granted != wanted:
                description = f"remove rule {rule_id}: {self.label} may create {'+'.join(granted)}"
                plan.steps.append(Step(description, "one.acl.delrule", (rule_id,)))
                plan.before["may_create"] = granted
        return plan

    def steps_for_setting(self, key: str, before: Any, after: Any, object_id: int) -> list[Step]:  # noqa: ANN401
        """Return the steps that add and remove the group's administrators."""
        steps = []
        for name in after:
            if name not in before:
                user_id = self.lookup.id_of("user", name)
                description = f"make user {name!r} an administrator of {self.label}"
                steps.append(Step(description, "one.group.addadmin", (object_id, user_id)))
        for name in before:
            if name not in after:
                user_id = self.lookup.id_of("user", name)
                description = f"remove user {name!r} from the administrators of {self.label}"
                steps.append(Step(description, "one.group.deladmin", (object_id, user_id)))
        return steps


def main() -> None:
    """Run the module."""
    names = {"type": "list", "elements": "str"}
    types = {**names, "choices": list(rules.RESOURCES)}
    run_with_entries(Group, {"admins": names, "may_create": types, "service": {"type": "bool"}})


if __name__ == "__main__":
    main()
