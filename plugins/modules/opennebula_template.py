#!/usr/bin/python
"""The module ``b2ct.cloud.opennebula_template``."""

from __future__ import annotations

DOCUMENTATION = r"""
module: opennebula_template
short_description: Manages a VM template in OpenNebula
version_added: "0.1.0"
description:
  - Creates, changes and removes VM templates. No attribute of a template is
    required.
options:
  name:
    description: Name of the template. Either this or O(entries) is required.
    type: str
    required: false
  system_drivers:
    description:
      - Set C(SCHED_DS_REQUIREMENTS) to the system datastores with these transfer drivers. An empty
        list undoes that. A value that somebody else has set is kept.
    type: list
    elements: str
extends_documentation_fragment:
  - b2ct.cloud.opennebula
  - b2ct.cloud.opennebula.entries
  - b2ct.cloud.opennebula.template
  - b2ct.cloud.opennebula.owned
"""

EXAMPLES = r"""
- name: Create the template of the worker nodes
  b2ct.cloud.opennebula_template:
    name: worker
    mode: '644'
    template:
      CPU: 4
      MEMORY: 8192
      DISK:
        - {IMAGE: worker}
        - {TYPE: fs, SIZE: 40960}
      NIC: {NETWORK: private}
      CONTEXT: {NETWORK: true}

- name: Create a template that is written in OpenNebula's own syntax
  b2ct.cloud.opennebula_template:
    name: login
    template: "{{ lookup('ansible.builtin.file', 'login.tmpl') }}"
"""

RETURN = r"""
changes:
  description: The changes that were made, or in check mode would be made.
  returned: always
  type: list
  elements: str
  sample: [create template 'worker']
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

from ansible_collections.b2ct.cloud.plugins.module_utils.node.storage_drivers import (
    system_requirement,
)
from ansible_collections.b2ct.cloud.plugins.module_utils.node.user_text import text_of
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.engine import BulkKind
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.entries import run_with_entries
from ansible_collections.b2ct.cloud.plugins.module_utils.opennebula.owned import Owned

_REQUIREMENT_KEY = "SCHED_DS_REQUIREMENTS"
#: A copy of the requirement that this module has set, to tell it from an admin's.
_DERIVED_KEY = "B2CT_DS_REQUIREMENTS"


class Template(BulkKind, Owned):
    """A VM template."""

    noun = "template"
    decrypt_arguments = (False, True)  # a true first argument would add the images' attributes

    def requested_template(self) -> dict[str, Any]:
        """Return the attributes of a new template: the changes that an empty one would need."""
        return self.requested_changes(Element("VMTEMPLATE"))

    def requested_changes(self, element: Element) -> dict[str, Any]:
        """Return the requested attributes, plus a requirement derived from ``system_drivers``.

        A ``SCHED_DS_REQUIREMENTS`` that an admin has set is left alone.
        """
        requested = super().requested_template()
        drivers = self.params["system_drivers"]
        current = text_of(element, f"TEMPLATE/{_REQUIREMENT_KEY}")
        is_managed = current in ("", text_of(element, f"TEMPLATE/{_DERIVED_KEY}"))
        if drivers is None or not is_managed or not (drivers or current):
            return requested
        # The scheduler cannot parse an empty requirement.
        requirement = system_requirement(drivers or ["*"])
        return {**dict.fromkeys((_REQUIREMENT_KEY, _DERIVED_KEY), requirement), **requested}


def main() -> None:
    """Run the module."""
    run_with_entries(Template, {"system_drivers": {"type": "list", "elements": "str"}})


if __name__ == "__main__":
    main()
